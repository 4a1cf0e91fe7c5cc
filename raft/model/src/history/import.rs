//! Finished jobs of another scheduler that are added to the history
//! (`docs/adr/0041-original-api-and-import.md`).

use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::ops::Range;

use serde::{Deserialize, Serialize};

use crate::id::JobId;
use crate::jobs::attempt::Outcome;
use crate::jobs::spec::JobSpec;
use crate::limits::{IMPORTED_JOB_ID_MAX, NAME_BYTES_MAX, TEXT_BYTES_MAX};
use crate::name::is_valid_name;
use crate::unit::Timestamp;
use crate::users::UserName;

/// See [`crate::Command::ImportJobs`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ImportJobs {
    /// Ids up to this one are reserved first, see [`Imports::reserve`].
    pub last_source_id: u64,
    /// Compare-and-swap: [`Imports::jobs`] when the history had none of these jobs. `apply` cannot
    /// read the history.
    pub imported_before: u64,
    /// The jobs, in ascending order of their ids.
    pub jobs: Vec<ImportedJob>,
}

/// A finished job of another scheduler.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ImportedJob {
    /// Its id there.
    pub source_id: u64,
    /// The user who submitted it, who need not have an account.
    pub owner: UserName,
    /// The spec of a plain job without a dependency.
    pub spec: JobSpec,
    /// When it was submitted.
    pub submitted_at: Timestamp,
    /// When it started; `None` if it did not run.
    pub started_at: Option<Timestamp>,
    /// When it finished.
    pub finished_at: Timestamp,
    /// The outcome.
    pub outcome: Outcome,
    /// The exit code.
    pub exit_code: Option<u8>,
    /// The name of the node that ran it; may be empty.
    pub node_name: String,
    /// Why it finished; may be empty.
    pub message: String,
}

/// The job ids that are reserved for imported jobs.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Imports {
    /// Consecutive ranges of source ids, from 1.
    pub ranges: Arc<Vec<ImportRange>>,
    /// Number of imported jobs.
    pub jobs: u64,
}

/// Consecutive source ids that have consecutive job ids.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ImportRange {
    /// The source ids.
    pub source: Range<u64>,
    /// The job id of the first one.
    pub first: JobId,
}

impl ImportedJob {
    /// The first field besides the spec that is invalid at this time, and why.
    pub fn invalid_field(&self, now: Timestamp) -> Option<(&'static str, String)> {
        let start = self.started_at.unwrap_or(self.submitted_at);
        let at_most = |bytes: usize| format!("at most {bytes} bytes");
        Some(if !(1..=IMPORTED_JOB_ID_MAX).contains(&self.source_id) {
            ("id", format!("must be 1 to {IMPORTED_JOB_ID_MAX}"))
        } else if !is_valid_name(&self.owner.0) {
            ("owner", "is not a valid user name".into())
        } else if ![self.submitted_at, start, self.finished_at, now].is_sorted() {
            let message = "submission, start and end must be in this order, and in the past";
            ("finished_at", message.into())
        } else if matches!(self.outcome, Outcome::NotStarted | Outcome::Requeued) {
            ("state", "must be a final state of a job".into())
        } else if self.spec.array.is_some() || self.spec.dependency.is_some() {
            ("spec", "must have no array and no dependency".into())
        } else if self.node_name.len() > NAME_BYTES_MAX {
            ("node", at_most(NAME_BYTES_MAX))
        } else if self.message.len() > TEXT_BYTES_MAX {
            ("message", at_most(TEXT_BYTES_MAX))
        } else {
            return None;
        })
    }
}

impl Imports {
    /// The job id that is reserved for a source id.
    pub fn job_id(&self, source: u64) -> Option<JobId> {
        let range = self.ranges.iter().find(|it| it.source.contains(&source))?;
        Some(JobId(range.first.0 + (source - range.source.start)))
    }

    /// Number of reserved ids.
    pub fn reserved(&self) -> u64 {
        self.ranges.last().map_or(0, |range| range.source.end - 1)
    }

    /// Reserves a job id for each source id up to `last`, and returns the id of the next job. A
    /// source id is its own job id, unless the cluster has issued that. Those follow the others.
    pub fn reserve(&mut self, last: u64, next_job: u64) -> u64 {
        let (start, end) = (self.reserved() + 1, last.saturating_add(1));
        if start >= end {
            return next_job;
        }
        let (first_free, first_moved) = (next_job.clamp(start, end), next_job.max(end));
        self.push(start..first_free, JobId(first_moved));
        self.push(first_free..end, JobId(first_free));
        first_moved + (first_free - start)
    }

    fn push(&mut self, source: Range<u64>, first: JobId) {
        if source.is_empty() {
            return;
        }
        let previous = self.job_id(source.start - 1);
        let ranges = Arc::make_mut(&mut self.ranges);
        match ranges.last_mut() {
            Some(last) if previous == Some(JobId(first.0 - 1)) => last.source.end = source.end,
            Some(_) | None => ranges.push(ImportRange { source, first }),
        }
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;

    use super::*;

    #[test]
    fn reserved_ids_are_unique_and_unchanged_unless_they_were_issued() {
        let (mut imports, mut next, mut used) = (Imports::default(), 1, BTreeSet::new());
        // Submitted jobs, then the last id of an import.
        for (submitted, last) in [(0, 4), (0, 9), (3, 20), (0, 15), (50, 30), (0, 200)] {
            used.extend(next..next + submitted);
            let (free, first) = (next + submitted, imports.reserved() + 1);
            next = imports.reserve(last, free);
            for source in first..=last {
                let id = imports.job_id(source).unwrap().0;
                assert!(used.insert(id), "{source} became {id}");
                assert_eq!(id == source, source >= free);
            }
            assert!(used.iter().copied().eq(1..next));
        }
        assert_eq!(imports.ranges[0].source, 1..10);
        assert_eq!((imports.job_id(0), imports.job_id(201)), (None, None));
    }
}
