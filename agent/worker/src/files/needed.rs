//! The jobs whose results a node must not remove: those yet to be kept, and inputs of waiting jobs.
//!
//! Only the heads know them, so a node removes no result without an answer. It stores the last one
//! for a disk that fills up while no head responds.

use std::collections::BTreeSet;
use std::path::Path;
use std::time::{Duration, SystemTime};
use std::{fs, io};

use model::JobId;
use model::files::need::{Answer, removable};
use serde::{Deserialize, Serialize};

use super::attempt_dirs::AttemptDirs;

/// The space that a node frees by a stored answer, which lacks the jobs that were kept since. It
/// gets no new jobs without a head, so it needs only enough to go on.
const STORED_ANSWER_FREE_BYTES: u64 = 256 << 20;

/// An answer of a head.
#[derive(Serialize, Deserialize)]
pub struct NeededResults {
    asked_at: SystemTime,
    jobs: BTreeSet<JobId>,
    /// False if it was read from its file.
    #[serde(skip)]
    is_current: bool,
}

impl NeededResults {
    /// The answer to a request that was sent at this time.
    pub fn new(asked_at: SystemTime, jobs: BTreeSet<JobId>) -> NeededResults {
        NeededResults {
            asked_at,
            jobs,
            is_current: true,
        }
    }

    /// `None` if the file is missing or damaged. Blocks.
    pub fn load(file: &Path) -> Option<NeededResults> {
        serde_json::from_slice(&fs::read(file).ok()?).ok()
    }

    /// Replaces the stored answer. Blocks.
    ///
    /// # Errors
    /// If the disk fails. The earlier answer is then removed if it lacks one of these jobs.
    pub fn store(&self, file: &Path) -> io::Result<()> {
        let written = runtime::write_atomically(file, &serde_json::to_vec(self)?, 0o600);
        if written.is_err()
            && let Some(earlier) = NeededResults::load(file)
            && !earlier.jobs.is_superset(&self.jobs)
        {
            fs::remove_file(file)?;
        }
        written
    }

    /// Removes the directories that are not needed and older than `age`. Returns how many. Blocks.
    pub(crate) fn remove_expired(
        &self,
        storage: &AttemptDirs,
        age: Duration,
        is_active: impl Fn(&str) -> bool,
    ) -> io::Result<usize> {
        let Some(rule) = removable(Some(self.answer()), age) else {
            return Ok(0);
        };
        storage.gc(rule.age_min, |name| {
            is_active(name) || is_of(rule.except, name)
        })
    }

    /// While space is short, removes copies of inputs, and then directories that are not needed and
    /// older than `age`. Returns how many directories. Blocks.
    pub fn free_space(
        needed: Option<&NeededResults>,
        storage: &AttemptDirs,
        age: Duration,
        is_active: impl Fn(&str) -> bool,
    ) -> usize {
        storage.evict_inputs();
        let Some(rule) = removable(needed.map(NeededResults::answer), age) else {
            return 0;
        };
        let mut storage = storage.clone();
        if needed.is_some_and(|needed| !needed.is_current) {
            storage.min_free = storage.min_free.min(STORED_ANSWER_FREE_BYTES);
        }
        let removed = storage.gc_to_min_free(rule.age_min, |name| {
            is_active(name) || is_of(rule.except, name)
        });
        if removed > 0 {
            tracing::warn!(
                removed,
                "low disk space: removed the oldest attempt directories"
            );
        }
        removed
    }

    fn answer(&self) -> Answer<'_> {
        Answer {
            jobs: &self.jobs,
            age: self.asked_at.elapsed().unwrap_or(Duration::MAX),
        }
    }
}

/// True if the directory of an attempt or of an array belongs to one of these jobs.
pub(crate) fn is_of(jobs: &BTreeSet<JobId>, name: &str) -> bool {
    let job = name.split_once('-').map_or(name, |(job, _)| job);
    job.parse::<JobId>().is_ok_and(|job| jobs.contains(&job))
}
