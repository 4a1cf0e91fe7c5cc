//! Digests of the rows and samples of a sheet, so that no task searches the whole sheet.

use std::collections::{BTreeSet, VecDeque};
use std::sync::{Arc, Mutex, PoisonError};

use icu_normalizer::ComposingNormalizerBorrowed;
use model::files::upload;
use model::jobs::index_set::IndexSet;
use model::{JobId, row};
use sha2::{Digest as _, Sha256};

/// The sheets that a head holds, and their rows. A row takes 52 bytes and the name of its sample.
const SHEETS_MAX: usize = 256;
const ROWS_MAX: usize = 2_000_000;
const NAME_BYTES_MAX: usize = 40;

pub(super) type Digest = [u8; 12];

/// The rows of a job. One without a sheet has none.
#[derive(Clone, Default)]
pub struct SheetIndex {
    columns: Digest,
    /// Of the bytes of each row.
    exact: Vec<Digest>,
    /// The sum of these, which does not depend on their order.
    content: u128,
    rows: Column,
    samples: Column,
    /// The beginnings of the samples, one after the other, and where each ends.
    names: String,
    name_ends: Vec<usize>,
}

/// One of the jobs of a step, for [`SheetIndex::group`].
pub struct Holder<'a> {
    /// Its rows.
    pub rows: &'a SheetIndex,
    /// Its tasks.
    pub tasks: &'a IndexSet,
    /// Those that have succeeded.
    pub succeeded: &'a IndexSet,
}

/// Collects rows.
pub struct SheetBuilder {
    sheet: SheetIndex,
    /// `None` for entries.
    sample_column: Option<usize>,
}

/// A digest for each row, and the indices of the rows in the order of these.
#[derive(Clone, Default)]
struct Column {
    digests: Vec<Digest>,
    order: Vec<u32>,
}

/// Where a sheet is stored. Its rows never change.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum SheetKey {
    /// In the spec of this job.
    Job(JobId),
    /// In an upload, with these columns.
    Upload(upload::Digest, Vec<String>),
    /// The same sheet, with the values of this column as its samples.
    Column(Box<SheetKey>, String),
}

/// The sheets that were indexed last.
#[derive(Default)]
pub struct SheetCache(Mutex<VecDeque<(SheetKey, Arc<SheetIndex>)>>);

impl SheetBuilder {
    /// For rows with these columns, or without any for entries.
    pub fn new(columns: &[String]) -> SheetBuilder {
        SheetBuilder {
            sheet: SheetIndex {
                columns: digest(&columns.join(" ")),
                ..SheetIndex::default()
            },
            sample_column: (!columns.is_empty()).then(|| row::sample_column(columns)),
        }
    }

    /// Takes the values of this column as the samples. `None` if there is no such column.
    pub fn by_column(columns: &[String], column: &str) -> Option<SheetBuilder> {
        Some(SheetBuilder {
            sample_column: Some(columns.iter().position(|name| name == column)?),
            ..SheetBuilder::new(columns)
        })
    }

    /// Adds the next row, as it is stored.
    pub fn push(&mut self, row: &str) {
        let sample = match self.sample_column {
            Some(column) => row.split(row::SEPARATOR).nth(column).unwrap_or_default(),
            None => row,
        };
        let sheet = &mut self.sheet;
        let exact = digest(row);
        sheet.content = sheet.content.wrapping_add(as_number(exact));
        sheet.exact.push(exact);
        if row.is_ascii() {
            sheet.rows.digests.push(exact);
        } else {
            sheet.rows.digests.push(composed_digest(row));
        }
        sheet.samples.digests.push(composed_digest(sample));
        sheet.names += &sample[..sample.floor_char_boundary(NAME_BYTES_MAX)];
        sheet.name_ends.push(sheet.names.len());
    }

    /// The index of all rows.
    pub fn finish(mut self) -> Arc<SheetIndex> {
        self.sheet.rows.sort();
        self.sheet.samples.sort();
        Arc::new(self.sheet)
    }
}

impl SheetIndex {
    /// The number of its rows.
    pub fn row_count(&self) -> usize {
        self.exact.len()
    }

    /// The beginning of the sample of a row.
    pub fn name(&self, index: u32) -> Option<&str> {
        let at = index as usize;
        let end = *self.name_ends.get(at)?;
        let start = at.checked_sub(1).map_or(0, |before| self.name_ends[before]);
        Some(&self.names[start..end])
    }

    /// The task of a producer that has a row of this sheet, or else its sample, in the first of
    /// these sheets that has one. Without rows on either side, it is the one with the same index.
    ///
    /// # Errors
    /// The number of the rows with its sample.
    pub fn find_among<'a>(
        &self,
        sheets: impl IntoIterator<Item = &'a SheetIndex>,
        index: u32,
    ) -> Result<u32, usize> {
        let mut count = 0;
        for other in sheets {
            match self.find_in(other, index) {
                Ok(found) => return Ok(found),
                Err(matches) => count = count.max(matches),
            }
        }
        Err(count)
    }

    /// The tasks of a step that have the sample of a row of this sheet. A task has the row of the
    /// first of these jobs in which it has succeeded, or else of the first that has it.
    pub fn group(&self, index: u32, holders: &[Holder<'_>]) -> IndexSet {
        let Some(sample) = self.sample(index) else {
            return IndexSet::default();
        };
        let mut group = BTreeSet::new();
        for (position, holder) in holders.iter().enumerate() {
            for &task in holder.rows.samples.with(&sample) {
                let success = holders.iter().position(|job| job.succeeded.contains(task));
                let first = || holders.iter().position(|job| job.tasks.contains(task));
                if success.or_else(first) == Some(position) {
                    group.insert(task);
                }
            }
        }
        group.into_iter().collect()
    }

    /// True if another sheet has the sample of a row.
    pub fn has_sample_in(&self, index: u32, other: &SheetIndex) -> bool {
        let sample = self.sample(index);
        sample.is_some_and(|sample| !other.samples.with(&sample).is_empty())
    }

    /// True if another sheet has just this row at this index.
    pub fn has_same_row(&self, index: u32, other: &SheetIndex) -> bool {
        self.exact_row(index) == other.exact_row(index)
    }

    /// Equal only for the same bytes in the same columns.
    pub(super) fn exact_row(&self, index: u32) -> Option<(Digest, Digest)> {
        Some((*self.exact.get(index as usize)?, self.columns))
    }

    pub(super) fn sample(&self, index: u32) -> Option<Digest> {
        self.samples.digests.get(index as usize).copied()
    }

    pub(super) fn has_rows_of(&self, other: &SheetIndex) -> bool {
        self.columns == other.columns && self.content == other.content
    }

    fn find_in(&self, other: &SheetIndex, index: u32) -> Result<u32, usize> {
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
    fn sort(&mut self) {
        let Column { digests, order } = self;
        *order = Vec::from_iter((0..).take(digests.len()));
        order.sort_unstable_by_key(|row| digests[*row as usize]);
    }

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
    /// The sheet, if it is still held.
    pub fn get(&self, key: &SheetKey) -> Option<Arc<SheetIndex>> {
        let sheets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let (_, sheet) = sheets.iter().rfind(|(other, _)| other == key)?;
        Some(sheet.clone())
    }

    /// Holds a sheet, in place of the oldest ones.
    pub fn insert(&self, key: SheetKey, sheet: Arc<SheetIndex>) {
        let mut sheets = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        sheets.retain(|(other, _)| *other != key);
        sheets.push_back((key, sheet));
        while sheets.len() > SHEETS_MAX
            || sheets.iter().map(|(_, one)| one.row_count()).sum::<usize>() > ROWS_MAX
        {
            sheets.pop_front();
        }
    }
}

fn as_number(digest: Digest) -> u128 {
    let bytes = digest.iter();
    bytes.fold(0, |all, byte| all << 8 | u128::from(*byte))
}

/// macOS writes `ü` as two characters, and other systems as one.
fn composed_digest(text: &str) -> Digest {
    digest(&ComposingNormalizerBorrowed::new_nfc().normalize(text))
}

fn digest(text: &str) -> Digest {
    Sha256::digest(text)
        .first_chunk()
        .copied()
        .unwrap_or_default()
}
