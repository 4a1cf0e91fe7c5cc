//! The interface to the replicated store.
//!
//! `raft` implements it with openraft and RocksDB, the tests of `api` in memory.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;

use crate::change::EventBatch;
use crate::command::{Command, Reply};
use crate::history::PurgedJob;
use crate::history::accounting::{AuditEvent, UsageQuery, UsageTotals};
use crate::id::{JobId, LogIndex, NodeId, TaskId};
use crate::jobs::FinishedJob;
use crate::jobs::attempt::Outcome;
use crate::jobs::task::FinishedTask;
use crate::state::State;
use crate::unit::Timestamp;
use crate::users::UserName;

/// The replicated log and the state that results from it.
#[async_trait::async_trait]
pub trait ReplicatedStore: Send + Sync {
    /// Proposes a command and waits until it is committed and applied. A follower forwards it to
    /// the leader, without retrying.
    ///
    /// # Errors
    /// See [`StoreError`]. After [`StoreError::OutcomeUnknown`] the command may or may not be
    /// applied.
    async fn propose(&self, command: Command) -> Result<CommitResult, StoreError>;

    /// The local state; may be behind the leader's.
    fn read(&self) -> Arc<State>;

    /// The index of the last entry applied to [`ReplicatedStore::read`].
    fn applied(&self) -> LogIndex;

    /// ReadIndex: waits until the local state includes everything that was committed before this
    /// call. Subsequent reads are linearizable.
    ///
    /// # Errors
    /// [`StoreError::NoLeader`] if no quorum responds in time. The local state can still be read,
    /// but may be stale.
    async fn barrier(&self) -> Result<LogIndex, StoreError>;

    /// Waits until an entry after `index` is applied here, and returns the last applied index.
    async fn wait_applied(&self, index: LogIndex) -> LogIndex;

    /// Reads a finished job from disk; `None` if it has been purged.
    ///
    /// # Errors
    /// [`StoreError::HistoryUnavailable`].
    async fn finished_job(&self, id: JobId) -> Result<Option<FinishedJob>, StoreError>;

    /// Reads what remains of a purged job; `None` if it has not been purged.
    ///
    /// # Errors
    /// [`StoreError::HistoryUnavailable`].
    async fn purged_job(&self, id: JobId) -> Result<Option<PurgedJob>, StoreError>;

    /// Reads a finished task of an array from disk; `None` if it had no attempt or has been purged.
    ///
    /// # Errors
    /// [`StoreError::HistoryUnavailable`].
    async fn finished_task(&self, id: TaskId) -> Result<Option<FinishedTask>, StoreError>;

    /// Like [`ReplicatedStore::finished_task`], for each of these tasks.
    ///
    /// # Errors
    /// [`StoreError::HistoryUnavailable`].
    async fn finished_tasks(
        &self,
        ids: Vec<TaskId>,
    ) -> Result<Vec<Option<FinishedTask>>, StoreError> {
        let mut tasks = Vec::new();
        for id in ids {
            tasks.push(self.finished_task(id).await?);
        }
        Ok(tasks)
    }

    /// Finds finished jobs, most recently finished first.
    ///
    /// # Errors
    /// [`StoreError::HistoryUnavailable`].
    async fn finished_jobs(&self, search: FinishedJobQuery) -> Result<FinishedJobPage, StoreError>;

    /// Reads the events after `after`, oldest first, of at most `limit` entries; fewer if they have
    /// [`crate::limits::EVENTS_READ_MAX`] events. `None` if some of them are no longer retained.
    ///
    /// # Errors
    /// [`StoreError::Storage`].
    async fn events(
        &self,
        after: LogIndex,
        limit: usize,
    ) -> Result<Option<Vec<EventBatch>>, StoreError>;

    /// Sums accounting records, grouped as the query requests.
    ///
    /// # Errors
    /// [`StoreError::HistoryUnavailable`].
    async fn usage(&self, search: UsageQuery) -> Result<BTreeMap<String, UsageTotals>, StoreError>;

    /// Reads the audit log, newest first.
    ///
    /// # Errors
    /// [`StoreError::HistoryUnavailable`].
    async fn audit(&self, search: AuditQuery) -> Result<AuditPage, StoreError>;

    /// The leader, as far as this node knows.
    fn leader(&self) -> Option<NodeId>;
}

/// The result of a committed command.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CommitResult {
    /// The log index of its entry.
    pub index: LogIndex,
    /// The reply of the state machine.
    pub reply: Reply,
}

/// A query for finished jobs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FinishedJobQuery {
    /// Only jobs of this user.
    pub owner: Option<UserName>,
    /// Only jobs of this project.
    pub project: Option<String>,
    /// Only jobs of this queue.
    pub queue: Option<String>,
    /// Only jobs with this normalized image.
    pub image: Option<String>,
    /// Only jobs with one of these outcomes; empty: any.
    pub outcomes: Vec<Outcome>,
    /// Only jobs with this tag.
    pub tag: Option<String>,
    /// Only jobs whose name contains this text.
    pub name: Option<String>,
    /// Only jobs that finished at or after this time.
    pub since: Option<Timestamp>,
    /// Only jobs that finished before this time.
    pub until: Option<Timestamp>,
    /// The store may leave out kept jobs, which saves reading them.
    pub skips_kept: bool,
    /// Cursor: continue after this finish time and job id; see [`FinishedJobPage::next`].
    pub after: Option<(Timestamp, JobId)>,
    /// Maximum number of jobs to return.
    pub limit: usize,
}

impl FinishedJobQuery {
    /// True if the job matches all filters. The cursor is ignored.
    pub fn matches(&self, job: &FinishedJob) -> bool {
        let matches = |expected: &Option<String>, actual: &String| {
            expected.as_ref().is_none_or(|expected| expected == actual)
        };
        self.owner.as_ref().is_none_or(|owner| *owner == job.owner)
            && matches(&self.project, &job.spec.project)
            && matches(&self.queue, &job.spec.queue)
            && matches(&self.image, &job.spec.image)
            && (self.outcomes.is_empty() || self.outcomes.contains(&job.outcome))
            && (self.tag.as_ref()).is_none_or(|tag| job.spec.tags.contains(tag))
            && (self.name.as_ref())
                .is_none_or(|substring| job.spec.name.contains(substring.as_str()))
            && self.since.is_none_or(|since| job.finished_at >= since)
            && self.until.is_none_or(|until| job.finished_at < until)
    }
}

/// A page of finished jobs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FinishedJobPage {
    /// The jobs, most recently finished first.
    pub jobs: Vec<FinishedJob>,
    /// The cursor of the next page; `None` on the last page.
    pub next: Option<(Timestamp, JobId)>,
}

/// A query for the audit log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AuditQuery {
    /// Only events of this user.
    pub user: Option<String>,
    /// Only events that affect this user.
    pub about: Option<String>,
    /// Only events at this time or later.
    pub since: Option<Timestamp>,
    /// Only events before this time.
    pub until: Option<Timestamp>,
    /// Cursor: only events of entries before this one.
    pub before: Option<LogIndex>,
    /// Approximate number of events to return. Events of one entry are never split.
    pub limit: usize,
}

impl AuditQuery {
    /// True if an event passes the filters.
    pub fn matches(&self, event: &AuditEvent) -> bool {
        let is_about = |user: &String| {
            // Refused requests, and those before version 5, name the user only in their path.
            let words = Vec::from_iter(event.request.split(['/', ' ']));
            let is_named =
                |pair: &[&str]| matches!(pair[0], "users" | "members") && pair[1] == user;
            event.details.users.contains(user) || words.windows(2).any(is_named)
        };
        self.user
            .as_ref()
            .is_none_or(|user| *user == event.actor.user)
            && self.since.is_none_or(|since| since <= event.time)
            && self.until.is_none_or(|until| event.time < until)
            && self.about.as_ref().is_none_or(is_about)
    }
}

/// A page of the audit log.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AuditPage {
    /// The events with their log index, newest first.
    pub events: Vec<(LogIndex, AuditEvent)>,
    /// The cursor of the next page; `None` on the last page.
    pub next: Option<LogIndex>,
}

/// Why the store rejected or failed a request.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum StoreError {
    /// No leader with a quorum. Nothing was proposed; retry.
    NoLeader,
    /// Too many proposals are in flight. Nothing was proposed; retry later.
    Overloaded,
    /// The leader's disk is nearly full and the command would add jobs. Nothing was proposed; retry
    /// when there is space.
    NoSpace,
    /// Timeout: the command may or may not be applied later. Retry only with an idempotency key.
    OutcomeUnknown,
    /// The disk of this head failed; the head stops.
    Storage(String),
    /// This head has not received the requested part of the history yet, or cannot read it. Retry
    /// at another head.
    HistoryUnavailable,
    /// This head is shutting down.
    Stopped,
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StoreError::NoLeader => write!(f, "no leader with a quorum"),
            StoreError::Overloaded => write!(f, "too many commands in flight"),
            StoreError::NoSpace => write!(f, "the disk of the leader is nearly full"),
            StoreError::OutcomeUnknown => write!(f, "timeout, the outcome is unknown"),
            StoreError::Storage(what) => write!(f, "storage error: {what}"),
            StoreError::HistoryUnavailable => {
                write!(f, "this part of the history is not available on this head")
            }
            StoreError::Stopped => write!(f, "this head is shutting down"),
        }
    }
}

impl core::error::Error for StoreError {}
