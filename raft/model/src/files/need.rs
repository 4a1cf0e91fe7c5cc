//! Why results must not be deleted, and what a node knows of that.

use alloc::collections::BTreeSet;
use core::time::Duration;

use crate::id::JobId;

/// See [`crate::State::need_for`].
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Need {
    /// The job is kept, and its copy is not complete.
    Copy,
    /// Its nodes may have the only intact files.
    DamagedCopy,
    /// This unfinished job takes its results.
    Consumer(JobId),
}

/// The last answer of a head about [`crate::State::needed_results`].
#[derive(Clone, Copy)]
pub struct Answer<'a> {
    /// The needed jobs.
    pub jobs: &'a BTreeSet<JobId>,
    /// The time since the node has asked.
    pub age: Duration,
}

/// The directories that a node may remove.
pub struct Removable<'a> {
    /// The time that must have passed since the end of their attempts.
    pub age_min: Duration,
    /// The jobs whose directories stay at any age.
    pub except: &'a BTreeSet<JobId>,
}

/// What a node may remove of the directories that have this age; nothing without an answer.
pub fn removable(answer: Option<Answer<'_>>, age: Duration) -> Option<Removable<'_>> {
    let answer = answer?;
    Some(Removable {
        // The answer says nothing about attempts that have finished since.
        age_min: age.max(answer.age),
        except: answer.jobs,
    })
}
