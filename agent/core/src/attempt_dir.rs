//! The directory of an attempt's files on its node, and the name of everything that belongs to the
//! attempt.

use std::path::PathBuf;

use model::jobs::assignment::AttemptRef;
use model::{AttemptId, FencingToken};

/// Identifies an attempt and the directory of its files on this node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct AttemptDir {
    /// The attempt.
    pub attempt: AttemptId,
    /// The log index of its assignment.
    pub fencing_token: FencingToken,
    /// The attempt's own directory.
    pub dir: PathBuf,
}

impl AttemptDir {
    /// The name of the attempt's container and directory: job, task and attempt.
    pub fn name(&self) -> String {
        name(self.attempt)
    }

    /// The attempt with its fencing token.
    pub fn attempt_ref(&self) -> AttemptRef {
        AttemptRef {
            attempt: self.attempt,
            fencing_token: self.fencing_token,
        }
    }

    /// The job's working directory, mounted read-write.
    pub fn work(&self) -> PathBuf {
        self.dir.join("work")
    }

    /// The file with the attempt's standard output.
    pub fn stdout(&self) -> PathBuf {
        self.dir.join("stdout.log")
    }

    /// The file with the attempt's standard error.
    pub fn stderr(&self) -> PathBuf {
        self.dir.join("stderr.log")
    }

    /// The recorded resource usage of the attempt.
    pub fn usage(&self) -> PathBuf {
        self.dir.join("usage.json")
    }

    /// The summary of the finished attempt.
    pub fn summary(&self) -> PathBuf {
        self.dir.join("summary.json")
    }
}

/// The name of an attempt's container, directory and cgroup: job, task and attempt.
pub fn name(attempt: AttemptId) -> String {
    let AttemptId { task, number } = attempt;
    format!("{}-{}-{number}", task.job, task.index)
}
