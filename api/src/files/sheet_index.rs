//! Digests of the rows and samples of a sheet, so that no task searches the whole sheet.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex, PoisonError};

use icu_normalizer::ComposingNormalizerBorrowed;
use model::JobId;
use sha2::{Digest as _, Sha256};

/// The sheets that a head holds, and their rows. A row takes 32 bytes.
const SHEETS_MAX: usize = 256;
const ROWS_MAX: usize = 2_000_000;

type Digest = [u8; 12];

pub(super) struct SheetIndex {
    columns: Digest,
    rows: Column,
    samples: Column,
}

/// A digest for each row, and the indices of the rows in the order of these.
#[derive(Default)]
struct Column {
    digests: Vec<Digest>,
    order: Vec<u32>,
}

/// The sheets that were indexed last. That of a job never changes.
#[derive(Default)]
pub(crate) struct SheetCache(Mutex<VecDeque<(JobId, Arc<SheetIndex>)>>);

impl SheetIndex {
    pub(super) fn new(columns: &[String]) -> SheetIndex {
        SheetIndex {
            columns: digest(&columns.join(" ")),
            rows: Column::default(),
            samples: Column::default(),
        }
    }

    pub(super) fn push(&mut self, row: &str, sample: &str) {
        self.rows.digests.push(digest(row));
        self.samples.digests.push(digest(sample));
    }

    /// The row of `other` for one of this sheet. Fails with the number of those with its sample.
    pub(super) fn find_in(&self, other: &SheetIndex, index: u32) -> Result<u32, usize> {
        let at = index as usize;
        let Some(row) = self.rows.digests.get(at).filter(|row| {
            !other.rows.digests.is_empty() && other.rows.digests.get(at) != Some(row)
        }) else {
            return Ok(index);
        };
        let sample = &self.samples.digests[at];
        match (other.rows.with(row), other.samples.with(sample)) {
            ([only], _) => Ok(*only),
            // Another lane of the sample is not its result.
            ([], _) if self.columns == other.columns && self.samples.with(sample).len() > 1 => {
                Err(0)
            }
            (_, [only]) => Ok(*only),
            (_, several) => Err(several.len()),
        }
    }
}

impl Column {
    fn with(&self, wanted: &Digest) -> &[u32] {
        let start = self
            .order
            .partition_point(|row| self.digests[*row as usize] < *wanted);
        let end = self
            .order
            .partition_point(|row| self.digests[*row as usize] <= *wanted);
        &self.order[start..end]
    }
}

impl SheetCache {
    pub(super) fn get(&self, job: JobId) -> Option<Arc<SheetIndex>> {
        let sheets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        sheets
            .iter()
            .rfind(|(id, _)| *id == job)
            .map(|(_, sheet)| sheet.clone())
    }

    pub(super) fn insert(&self, job: JobId, mut sheet: SheetIndex) -> Arc<SheetIndex> {
        for Column { digests, order } in [&mut sheet.rows, &mut sheet.samples] {
            order.extend((0..).take(digests.len()));
            order.sort_unstable_by_key(|row| digests[*row as usize]);
        }
        let sheet = Arc::new(sheet);
        let mut sheets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        sheets.retain(|(id, _)| *id != job);
        sheets.push_back((job, sheet.clone()));
        while sheets.len() > SHEETS_MAX
            || sheets
                .iter()
                .map(|(_, one)| one.rows.order.len())
                .sum::<usize>()
                > ROWS_MAX
        {
            sheets.pop_front();
        }
        sheet
    }
}

/// macOS writes `ü` as two characters, and other systems as one.
fn digest(text: &str) -> Digest {
    let text = ComposingNormalizerBorrowed::new_nfc().normalize(text);
    Sha256::digest(&*text)
        .first_chunk()
        .copied()
        .unwrap_or_default()
}
