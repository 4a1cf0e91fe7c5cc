//! Accounting and audit records. Both are append-only.

use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use serde::{Deserialize, Serialize};

use crate::account::UserName;
use crate::attempt::{AttemptResult, Outcome};
use crate::id::AttemptId;
use crate::resource::{ResourceTime, Resources};
use crate::unit::{Bytes, Millis, Timestamp};

/// Rows of one usage report. Everything beyond is summed as [`OTHERS`].
pub const USAGE_ROWS_MAX: usize = 10_000;
/// The row for everything beyond [`USAGE_ROWS_MAX`]. Not a valid name of a user, project or queue.
pub const OTHERS: &str = "(others)";
/// Milliseconds per day.
const DAY_MS: u64 = 86_400_000;

/// The accounting record of one attempt, written by the log entry that finishes it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UsageRecord {
    /// The attempt.
    pub attempt: AttemptId,
    /// The job's owner.
    pub owner: UserName,
    /// The project that it is charged to.
    pub project: String,
    /// The queue of the job.
    pub queue: String,
    /// The job's display name.
    pub name: String,
    /// The requested resources.
    pub requested: Resources,
    /// The image.
    pub image: String,
    /// When the job was submitted.
    pub submitted_at: Timestamp,
    /// When the task became pending for this attempt.
    pub eligible_at: Timestamp,
    /// The cost: requested resources multiplied by runtime.
    pub charged: ResourceTime,
    /// The result of the attempt.
    pub result: AttemptResult,
}

/// An entry of the audit log: who requested what, from where, with which result.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AuditEvent {
    /// The cluster time at which it was committed.
    pub time: Timestamp,
    /// Who sent the request.
    pub actor: Actor,
    /// The HTTP method and path.
    pub request: String,
    /// The result.
    pub result: AuditResult,
}

/// Who sent a request.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Actor {
    /// The authenticated user; empty if there was none.
    pub user: String,
    /// The id (public half) of the token; empty if there was none.
    pub token: String,
    /// The IP address of the client.
    pub source_ip: String,
}

/// The result of an audited request.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AuditResult {
    /// It succeeded.
    Done,
    /// It was authorized, but the command was rejected for this reason.
    Rejected(String),
    /// The API denied it.
    Denied {
        /// The error code of the response.
        reason: String,
        /// How many identical requests were denied since the last such event.
        times: u32,
    },
    /// An action on a node succeeded, repeatedly.
    Repeated {
        /// How often since the last such event.
        times: u32,
    },
    /// An action on a node was started, but did not succeed.
    Failed {
        /// The error code of the response, or that there was no response.
        reason: String,
        /// How often since the last such event.
        times: u32,
    },
}

/// What a usage report groups by.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub enum UsageBy {
    /// [`UsageRecord::owner`].
    #[default]
    User,
    /// [`UsageRecord::project`].
    Project,
    /// [`UsageRecord::queue`].
    Queue,
    /// [`UsageRecord::image`].
    Image,
    /// The name of the node.
    Node,
    /// The outcome.
    State,
    /// The day (UTC) on which the attempt finished, counted from 1970-01-01.
    Day,
}

/// A query for a usage report.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct UsageQuery {
    /// The grouping.
    pub by: UsageBy,
    /// Only records written at or after this time.
    pub since: Timestamp,
    /// Only records written before this time.
    pub until: Timestamp,
    /// Only records of this user.
    pub owner: Option<UserName>,
    /// Only records of this project.
    pub project: Option<String>,
}

/// One row of a usage report: sums over accounting records.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct UsageTotals {
    /// Number of attempts.
    pub attempts: u64,
    /// Number of attempts that neither succeeded nor were cancelled.
    pub failed: u64,
    /// Total cost.
    pub charged: ResourceTime,
    /// Total runtime multiplied by the number of GPUs.
    pub gpu_time: Millis,
    /// CPU time used, in microseconds.
    pub cpu_micros: u64,
    /// Peak memory of a single attempt.
    pub memory_peak: Bytes,
    /// Bytes read from block devices.
    pub io_read: Bytes,
    /// Bytes written to block devices.
    pub io_written: Bytes,
    /// Total time from pending to start, or to the end for attempts that never started.
    pub wait_time: Millis,
    /// Total runtime.
    pub elapsed: Millis,
}

impl UsageQuery {
    /// Adds a record to its row if it matches the query.
    pub fn add(&self, totals: &mut BTreeMap<String, UsageTotals>, record: &UsageRecord) {
        let owner_matches = self
            .owner
            .as_ref()
            .is_none_or(|owner| *owner == record.owner);
        let project_matches =
            (self.project.as_ref()).is_none_or(|project| *project == record.project);
        if owner_matches && project_matches {
            let key = self.key(record);
            let is_full = totals.len() >= USAGE_ROWS_MAX;
            match totals.get_mut(&*key) {
                Some(total) => total.add(record),
                // Limits the number of rows, because users choose some of the keys.
                None if is_full => {
                    totals.entry(OTHERS.into()).or_default().add(record);
                }
                None => totals.entry(key.into_owned()).or_default().add(record),
            }
        }
    }

    fn key<'a>(&self, record: &'a UsageRecord) -> Cow<'a, str> {
        Cow::Borrowed(match self.by {
            UsageBy::User => &record.owner.0,
            UsageBy::Project => &record.project,
            UsageBy::Queue => &record.queue,
            UsageBy::Image => &record.image,
            UsageBy::Node => &record.result.node_name,
            UsageBy::State => record.result.outcome.as_str(),
            UsageBy::Day => return Cow::Owned((record.result.finished_at.0 / DAY_MS).to_string()),
        })
    }
}

impl UsageTotals {
    /// Adds the rows of another report.
    pub fn merge(totals: &mut BTreeMap<String, UsageTotals>, other: BTreeMap<String, UsageTotals>) {
        for (key, total) in other {
            let is_full = totals.len() >= USAGE_ROWS_MAX && !totals.contains_key(&key);
            let key = if is_full { OTHERS.into() } else { key };
            let row = totals.entry(key).or_default();
            *row = row.plus(&total);
        }
    }

    fn add(&mut self, record: &UsageRecord) {
        let (result, usage) = (&record.result, &record.result.usage);
        let started_at = result.started.as_ref().map(|started| started.at);
        let wait_time = started_at
            .unwrap_or(result.finished_at)
            .since(record.eligible_at);
        self.attempts += 1;
        let is_failure = !matches!(result.outcome, Outcome::Succeeded | Outcome::Cancelled);
        self.failed += u64::from(is_failure);
        self.charged = self.charged.plus(&record.charged);
        // A suspended attempt keeps its GPUs.
        let allocated = result.elapsed().plus(result.suspended_for);
        let gpu_time = allocated.0.saturating_mul(record.requested.gpus.into());
        self.gpu_time = self.gpu_time.plus(Millis(gpu_time));
        self.cpu_micros = self.cpu_micros.saturating_add(usage.cpu_micros);
        self.memory_peak = self.memory_peak.max(usage.memory_peak);
        self.io_read = Bytes(self.io_read.0.saturating_add(usage.io_read.0));
        self.io_written = Bytes(self.io_written.0.saturating_add(usage.io_written.0));
        self.wait_time = self.wait_time.plus(wait_time);
        self.elapsed = self.elapsed.plus(result.elapsed());
    }

    /// The sum of both rows.
    pub fn plus(&self, other: &UsageTotals) -> UsageTotals {
        UsageTotals {
            attempts: self.attempts + other.attempts,
            failed: self.failed + other.failed,
            charged: self.charged.plus(&other.charged),
            gpu_time: self.gpu_time.plus(other.gpu_time),
            cpu_micros: self.cpu_micros.saturating_add(other.cpu_micros),
            memory_peak: self.memory_peak.max(other.memory_peak),
            io_read: Bytes(self.io_read.0.saturating_add(other.io_read.0)),
            io_written: Bytes(self.io_written.0.saturating_add(other.io_written.0)),
            wait_time: self.wait_time.plus(other.wait_time),
            elapsed: self.elapsed.plus(other.elapsed),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::attempt::{ExitStatus, Usage};
    use crate::id::{FencingToken, JobId, NodeId};

    fn record(outcome: Outcome) -> UsageRecord {
        UsageRecord {
            attempt: JobId(1).task().attempt(1),
            owner: "ada".into(),
            project: String::new(),
            queue: String::new(),
            name: String::new(),
            requested: Resources::default(),
            image: String::new(),
            submitted_at: Timestamp(0),
            eligible_at: Timestamp(0),
            charged: ResourceTime::default(),
            result: AttemptResult {
                number: 1,
                node: NodeId(2),
                node_name: String::new(),
                fencing_token: FencingToken(3),
                placed_at: Timestamp(0),
                started: None,
                finished_at: Timestamp(0),
                suspended_for: Millis(0),
                extension: Millis(0),
                outcome,
                exit: ExitStatus::default(),
                memory_limit: Bytes(0),
                usage: Usage::default(),
                message: String::new(),
                results: None,
            },
        }
    }

    #[test]
    fn gpu_time_is_runtime_times_gpus() {
        let (mut record, mut totals) = (record(Outcome::Succeeded), BTreeMap::new());
        record.requested.gpus = 2;
        record.result.finished_at = Timestamp(1_000);
        UsageQuery::default().add(&mut totals, &record);
        record.result.started = Some(Default::default());
        UsageQuery::default().add(&mut totals, &record);
        assert_eq!(totals["ada"].plus(&totals["ada"]).gpu_time, Millis(4_000));
    }

    #[test]
    fn cancelled_attempts_do_not_count_as_failed() {
        let mut totals = BTreeMap::new();
        for outcome in [Outcome::Succeeded, Outcome::Cancelled, Outcome::TimedOut] {
            UsageQuery::default().add(&mut totals, &record(outcome));
        }
        let ada = &totals["ada"];
        assert_eq!((ada.attempts, ada.failed), (3, 1));
    }
}
