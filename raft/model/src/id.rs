//! Identifiers of jobs, tasks, attempts, nodes and log entries.
//!
//! No id is random or reused. Job ids come from a counter in the state; node ids and fencing tokens
//! are log indexes. The text forms are what users type: job `12`, task `12_3`, attempt `12_3#1`.

use alloc::string::String;
use core::fmt;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

use crate::unit::Timestamp;

/// Declares a `u64` newtype with ordering, display and serde.
macro_rules! number_id {
    ($(#[$doc:meta])* $name:ident) => {
        $(#[$doc])*
        #[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default)]
        #[derive(Serialize, Deserialize)]
        pub struct $name(pub u64);

        impl fmt::Display for $name {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                self.0.fmt(f)
            }
        }
    };
}

number_id! {
    /// A job's id. Assigned from 1 in log order, never reused.
    JobId
}
number_id! {
    /// A node's id: the log index of the entry that admitted it. Never reused, so a node that was
    /// wiped and joins again gets a new id.
    NodeId
}
number_id! {
    /// A position in the replicated log. 0 is before the first entry.
    LogIndex
}
number_id! {
    /// A fencing token: the log index of the entry that placed the attempt. An agent rejects an
    /// assignment whose token is lower than one it has seen for the same task.
    FencingToken
}

/// The id of the head that `goagent init` creates.
pub const FIRST_HEAD_ID: NodeId = NodeId(1);

/// The cluster's random id, fixed by the first log entry. Containers and certificates carry it.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct ClusterId(pub [u8; 16]);

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.iter().try_for_each(|byte| write!(f, "{byte:02x}"))
    }
}

/// Index and time of one log entry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct EntryMeta {
    /// The position in the log.
    pub index: LogIndex,
    /// The leader's clock when it proposed the entry. `apply` never moves cluster time backwards.
    pub time: Timestamp,
}

/// The id of a task, one element of a job. A plain job has only task 0.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct TaskId {
    /// The job.
    pub job: JobId,
    /// The index in the job, from 0.
    pub index: u32,
}

/// A whole job (`12`), or one of its tasks (`12_3`).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JobRef {
    /// The job.
    pub job: JobId,
    /// The index of the task; `None` for the whole job.
    pub task: Option<u32>,
}

impl From<JobId> for JobRef {
    fn from(job: JobId) -> JobRef {
        JobRef { job, task: None }
    }
}

impl From<TaskId> for JobRef {
    fn from(id: TaskId) -> JobRef {
        JobRef {
            job: id.job,
            task: Some(id.index),
        }
    }
}

/// The id of an attempt: one try to run a task on one node.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct AttemptId {
    /// The task.
    pub task: TaskId,
    /// 1 for the first attempt, incremented by each requeue.
    pub number: u32,
}

impl JobId {
    /// The id of the only task of a plain job.
    pub fn task(self) -> TaskId {
        self.task_at(0)
    }

    /// The id of the task with this index.
    pub fn task_at(self, index: u32) -> TaskId {
        TaskId { job: self, index }
    }
}

impl TaskId {
    /// One integer for a task of an array, for clients of schedulers that give each task a job id:
    /// the job id, followed by the index in ten digits.
    pub fn number(self) -> u64 {
        let first = self.job.0.saturating_mul(10_000_000_000);
        first.saturating_add(self.index.into())
    }

    /// The id of this task's attempt with the given number.
    pub fn attempt(self, number: u32) -> AttemptId {
        AttemptId { task: self, number }
    }
}

impl AttemptId {
    /// Its directory, relative to the shared storage: `12/34/5/job/0/1/files` for `12345_0#1`. With
    /// two digits of the job id on each level, no directory has many entries.
    pub fn shared_path(self) -> String {
        let mut path = String::new();
        for pair in alloc::format!("{}", self.task.job).as_bytes().chunks(2) {
            path.extend(pair.iter().map(|digit| char::from(*digit)).chain(['/']));
        }
        alloc::format!("{path}job/{}/{}/files", self.task.index, self.number)
    }
}

impl fmt::Display for TaskId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}_{}", self.job, self.index)
    }
}

impl fmt::Display for JobRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.task {
            Some(index) => self.job.task_at(index).fmt(f),
            None => self.job.fmt(f),
        }
    }
}

impl fmt::Display for AttemptId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}#{}", self.task, self.number)
    }
}

/// A string is not a valid id.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ParseIdError {
    /// The string.
    pub text: String,
    /// The expected form, for example `12_3#1`.
    pub expected: &'static str,
}

impl fmt::Display for ParseIdError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "invalid id `{}`: expected {}", self.text, self.expected)
    }
}

impl core::error::Error for ParseIdError {}

fn parse_error<T>(text: &str, expected: &'static str) -> Result<T, ParseIdError> {
    Err(ParseIdError {
        text: text.into(),
        expected,
    })
}

impl FromStr for JobId {
    type Err = ParseIdError;
    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        match text.parse::<u64>() {
            Ok(number) if number > 0 => Ok(JobId(number)),
            Ok(_) | Err(_) => parse_error(text, "12 (a job)"),
        }
    }
}

impl FromStr for TaskId {
    type Err = ParseIdError;
    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let parsed = text
            .split_once('_')
            .and_then(|(job, index)| Some((job.parse().ok()?, index.parse().ok()?)));
        match parsed {
            Some((job, index)) => Ok(TaskId { job, index }),
            None => parse_error(text, "12_3 (a task)"),
        }
    }
}

impl FromStr for JobRef {
    type Err = ParseIdError;
    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        match text.contains('_') {
            true => text.parse::<TaskId>().map(JobRef::from),
            false => text.parse::<JobId>().map(JobRef::from),
        }
    }
}

impl FromStr for AttemptId {
    type Err = ParseIdError;
    fn from_str(text: &str) -> Result<Self, ParseIdError> {
        let parsed = text
            .split_once('#')
            .and_then(|(task, number)| Some((task.parse().ok()?, number.parse().ok()?)));
        match parsed {
            Some((task, number)) if number > 0 => Ok(AttemptId { task, number }),
            Some(_) | None => parse_error(text, "12_3#1 (an attempt)"),
        }
    }
}

/// An attempt with its fencing token, as a node lists them when it connects.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct AttemptRef {
    /// The attempt.
    pub attempt: AttemptId,
    /// The log index of the entry that placed it.
    pub fencing_token: FencingToken,
}
