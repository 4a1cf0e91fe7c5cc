//! Why results must not be deleted, and what a node knows of that.

use alloc::collections::BTreeSet;
use core::time::Duration;

use crate::id::JobId;
use crate::unit::Timestamp;

/// See [`crate::State::need_for`], and the rules for a path and for a node beside it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Need {
    /// The job is kept, and its copy is not complete.
    Copy,
    /// Its nodes may have the only intact files.
    DamagedCopy,
    /// This unfinished job takes its results.
    Consumer(JobId),
    /// This correction has inherited them.
    Heir(JobId),
    /// Their owner can count on them until this time; `None` if their node names no time.
    Unexpired(Option<Timestamp>),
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

/// True if one of two paths may be, or be in, the other. A name with a placeholder or an escape may
/// stand for any name.
pub(crate) fn may_overlap(one: &str, other: &str) -> bool {
    let is_name = |name: &&str| !matches!(*name, "" | ".");
    let is_open = |name: &str| name.contains(['{', '*', '\\']);
    let mut pairs = one
        .split('/')
        .filter(is_name)
        .zip(other.split('/').filter(is_name));
    pairs.all(|(one, other)| one == other || is_open(one) || is_open(other))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn paths_overlap_by_whole_names() {
        for other in ["out", "./out/", "out//a/b", ".", "", "out/{row.sample}"] {
            assert!(may_overlap("out/a", other), "{other}");
        }
        for other in ["o", "out/ab", "tmp/a", "{task}/b"] {
            assert!(!may_overlap("out/a", other), "{other}");
        }
    }
}
