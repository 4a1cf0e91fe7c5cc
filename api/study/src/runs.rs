//! What has become of the runs that the keys of a study name.

use crate::Place;

/// What has become of the runs of a study.
pub trait Runs {
    /// The state of one run.
    fn outcome(&self, place: Place) -> Outcome;

    /// A number that changes when somebody edits the results of a run; 0 before that.
    fn edits(&self, place: Place) -> u64;

    /// True if the folders that now have the outputs of a run are not those that it has filled.
    fn has_other_folders(&self, place: Place) -> bool;

    /// When a job has finished, in milliseconds.
    fn end(&self, job: u64) -> Option<u64>;
}

/// The state of a run.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// It has not finished.
    Running,
    /// It has its results.
    Succeeded,
    /// It has succeeded, and its results can no longer be read.
    Lost,
    /// It has succeeded with other inputs than its key names.
    Misread,
    /// It has ended in this state.
    Unsuccessful(String),
    /// The cluster no longer knows its job.
    Forgotten,
}
