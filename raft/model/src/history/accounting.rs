//! Accounting and audit records. Both are append-only.

use alloc::borrow::Cow;
use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
pub use primitives::UsageBy;
use serde::{Deserialize, Serialize};

use crate::id::AttemptId;
use crate::jobs::attempt::{AttemptResult, Outcome};
use crate::resource::{ResourceTime, Resources};
use crate::unit::{Bytes, Millis, Timestamp};
use crate::users::UserName;

/// Rows of one usage report. Everything beyond is summed as [`OTHERS`].
pub const USAGE_ROWS_MAX: usize = 10_000;
/// The row for everything beyond [`USAGE_ROWS_MAX`]. Not a valid name of a user, project or queue.
pub const OTHERS: &str = "(others)";
/// Sums of one user in a segment of the history that keep their image and node. Changing it needs a
/// new cluster version.
pub const USER_SUMS_MAX: usize = 128;
/// Milliseconds per hour.
const HOUR_MS: u64 = 3_600_000;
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
    /// See [`crate::jobs::attempt::Attempt::eligible_at`].
    pub eligible_at: Timestamp,
    /// The cost: requested resources multiplied by runtime.
    pub charged: ResourceTime,
    /// The time that is charged or suspended, multiplied by the number of GPUs.
    pub gpu_time: Millis,
    /// The result of the attempt.
    pub result: AttemptResult,
}

/// The sum of usage records whose jobs are purged. They were written in the same hour.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UsageSum {
    /// When the first of them was written.
    pub at: Timestamp,
    /// What they have in common.
    pub labels: UsageLabels<'static>,
    /// The totals.
    pub totals: UsageTotals,
}

/// The values of a usage record that reports filter and group by; see [`UsageBy`].
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct UsageLabels<'a> {
    owner: Cow<'a, str>,
    project: Cow<'a, str>,
    queue: Cow<'a, str>,
    image: Cow<'a, str>,
    node: Cow<'a, str>,
    outcome: Outcome,
    day: u64,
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
    /// What the request has changed, and whom that concerns.
    #[serde(default, with = "versioned::Since::<5>")]
    pub details: AuditDetails,
}

/// See [`AuditEvent::details`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct AuditDetails {
    /// The affected users.
    pub users: Vec<String>,
    /// The first changes.
    pub changes: Vec<AuditChange>,
    /// The number of the others.
    pub omitted: u32,
}

/// The change of one field of an object. It contains no secret.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct AuditChange {
    /// Its kind and name, such as `user ada`.
    pub object: String,
    /// As in the API. Empty for the object as a whole.
    pub field: String,
    /// `None` if it had no value.
    pub old: Option<String>,
    /// `None` if it has none now.
    pub new: Option<String>,
}

/// Who sent a request.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Actor {
    /// The authenticated user; empty if there was none.
    pub user: String,
    /// The id (public half) of the token, or the fingerprint of the SSH key; else empty.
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
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UsageTotals {
    /// Number of attempts.
    pub attempts: u64,
    /// Number of attempts that neither succeeded nor were cancelled or requeued.
    pub failed: u64,
    /// Total cost.
    pub charged: ResourceTime,
    /// Total [`UsageRecord::gpu_time`].
    pub gpu_time: Millis,
    /// CPU time used, in microseconds.
    pub cpu_micros: u64,
    /// Peak memory of a single attempt.
    pub memory_peak: Bytes,
    /// Bytes read from block devices.
    pub io_read: Bytes,
    /// Bytes written to block devices.
    pub io_written: Bytes,
    /// Total time from [`UsageRecord::eligible_at`] to the start, or to the end without one.
    pub wait_time: Millis,
    /// Total runtime.
    pub elapsed: Millis,
    /// MiB-milliseconds that were charged above the peak of each attempt. Not stored: for a
    /// [`UsageSum`], the highest peak of its attempts counts.
    #[serde(skip)]
    pub memory_unused: u64,
    /// The part of `gpu_time` in which the GPUs were measured to be idle.
    #[serde(default, with = "versioned::Since::<3>")]
    pub gpu_unused: Millis,
}

impl UsageSum {
    /// Sums usage records, each with the time at which it was written. Beyond [`USER_SUMS_MAX`],
    /// the image and the node of a user's records become [`OTHERS`].
    pub fn of<'a>(records: impl Iterator<Item = (Timestamp, &'a UsageRecord)>) -> Vec<UsageSum> {
        let mut sums: BTreeMap<_, (Timestamp, UsageTotals)> = BTreeMap::new();
        let mut counts: BTreeMap<&UserName, usize> = BTreeMap::new();
        for (at, record) in records {
            let mut key = (at.0 / HOUR_MS, UsageLabels::of(record));
            if !sums.contains_key(&key) {
                let count = counts.entry(&record.owner).or_default();
                *count += 1;
                if *count > USER_SUMS_MAX {
                    (key.1.image, key.1.node) = (OTHERS.into(), OTHERS.into());
                }
            }
            let (_, totals) = sums.entry(key).or_insert((at, UsageTotals::default()));
            totals.add(record);
        }
        let sums = sums
            .into_iter()
            .map(|((_, labels), (at, totals))| UsageSum {
                at,
                labels: labels.into_owned(),
                totals: UsageTotals {
                    memory_unused: 0,
                    ..totals
                },
            });
        sums.collect()
    }
}

impl<'a> UsageLabels<'a> {
    fn of(record: &'a UsageRecord) -> UsageLabels<'a> {
        UsageLabels {
            owner: Cow::Borrowed(&record.owner.0),
            project: Cow::Borrowed(&record.project),
            queue: Cow::Borrowed(&record.queue),
            image: Cow::Borrowed(&record.image),
            node: Cow::Borrowed(&record.result.node_name),
            outcome: record.result.outcome,
            day: record.result.finished_at.0 / DAY_MS,
        }
    }

    fn into_owned(self) -> UsageLabels<'static> {
        let owned = |text: Cow<'a, str>| Cow::Owned(text.into_owned());
        UsageLabels {
            owner: owned(self.owner),
            project: owned(self.project),
            queue: owned(self.queue),
            image: owned(self.image),
            node: owned(self.node),
            outcome: self.outcome,
            day: self.day,
        }
    }

    fn key(&self, by: UsageBy) -> Cow<'_, str> {
        Cow::Borrowed(match by {
            UsageBy::User => &self.owner,
            UsageBy::Project => &self.project,
            UsageBy::Queue => &self.queue,
            UsageBy::Image => &self.image,
            UsageBy::Node => &self.node,
            UsageBy::State => self.outcome.as_str(),
            UsageBy::Day => return Cow::Owned(self.day.to_string()),
        })
    }
}

impl UsageQuery {
    /// Adds a record to its row if it matches the query.
    pub fn add(&self, totals: &mut BTreeMap<String, UsageTotals>, record: &UsageRecord) {
        self.update_row(totals, &UsageLabels::of(record), |row| row.add(record));
    }

    /// Like [`UsageQuery::add`], for a sum of records.
    pub fn add_sum(&self, totals: &mut BTreeMap<String, UsageTotals>, sum: &UsageSum) {
        let mut added = sum.totals.clone();
        added.memory_unused = unused_memory(&added.charged, added.memory_peak, added.elapsed);
        self.update_row(totals, &sum.labels, |row| *row = row.plus(&added));
    }

    fn update_row(
        &self,
        totals: &mut BTreeMap<String, UsageTotals>,
        labels: &UsageLabels<'_>,
        update: impl FnOnce(&mut UsageTotals),
    ) {
        let owner_matches = (self.owner.as_ref()).is_none_or(|owner| owner.0 == labels.owner);
        let project_matches =
            (self.project.as_ref()).is_none_or(|project| *project == labels.project);
        if owner_matches && project_matches {
            let key = labels.key(self.by);
            let is_full = totals.len() >= USAGE_ROWS_MAX;
            match totals.get_mut(&*key) {
                Some(total) => update(total),
                // Limits the number of rows, because users choose some of the keys.
                None if is_full => update(totals.entry(OTHERS.into()).or_default()),
                None => update(totals.entry(key.into_owned()).or_default()),
            }
        }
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
        self.attempts += 1;
        let is_failure = !matches!(
            result.outcome,
            Outcome::Succeeded | Outcome::Cancelled | Outcome::Requeued | Outcome::Preempted
        );
        self.failed += u64::from(is_failure);
        self.charged = self.charged.plus(&record.charged);
        self.gpu_time = self.gpu_time.plus(record.gpu_time);
        let idle_percent = 100_u8.saturating_sub(usage.gpu_percent.unwrap_or(100));
        self.gpu_unused = self.gpu_unused.plus(Millis(
            record.gpu_time.0.saturating_mul(idle_percent.into()) / 100,
        ));
        self.cpu_micros = self.cpu_micros.saturating_add(usage.cpu_micros);
        self.memory_peak = self.memory_peak.max(usage.memory_peak);
        self.io_read = Bytes(self.io_read.0.saturating_add(usage.io_read.0));
        self.io_written = Bytes(self.io_written.0.saturating_add(usage.io_written.0));
        self.wait_time = self
            .wait_time
            .plus(result.life().waited(record.eligible_at));
        self.elapsed = self.elapsed.plus(result.elapsed());
        let unused = unused_memory(&record.charged, usage.memory_peak, result.elapsed());
        self.memory_unused = self.memory_unused.saturating_add(unused);
    }

    /// The sum of both rows.
    pub fn plus(&self, other: &UsageTotals) -> UsageTotals {
        UsageTotals {
            attempts: self.attempts + other.attempts,
            failed: self.failed + other.failed,
            charged: self.charged.plus(&other.charged),
            gpu_time: self.gpu_time.plus(other.gpu_time),
            gpu_unused: self.gpu_unused.plus(other.gpu_unused),
            cpu_micros: self.cpu_micros.saturating_add(other.cpu_micros),
            memory_peak: self.memory_peak.max(other.memory_peak),
            io_read: Bytes(self.io_read.0.saturating_add(other.io_read.0)),
            io_written: Bytes(self.io_written.0.saturating_add(other.io_written.0)),
            wait_time: self.wait_time.plus(other.wait_time),
            elapsed: self.elapsed.plus(other.elapsed),
            memory_unused: self.memory_unused.saturating_add(other.memory_unused),
        }
    }
}

/// Charged MiB-milliseconds above a peak; 0 if none was measured.
fn unused_memory(charged: &ResourceTime, peak: Bytes, elapsed: Millis) -> u64 {
    if peak.0 == 0 {
        return 0;
    }
    charged
        .memory
        .saturating_sub(peak.0.div_ceil(1 << 20).saturating_mul(elapsed.0))
}
#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::{FencingToken, JobId, NodeId};
    use crate::jobs::attempt::{ExitStatus, Usage};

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
            gpu_time: Millis(0),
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
                cpu_limit: Default::default(),
                memory_limit: Bytes(0),
                usage: Usage::default(),
                message: String::new(),
                results: None,
                record: None,
            },
        }
    }

    #[test]
    fn cancelled_and_requeued_attempts_do_not_count_as_failed() {
        let mut totals = BTreeMap::new();
        for outcome in [
            Outcome::Succeeded,
            Outcome::Cancelled,
            Outcome::Requeued,
            Outcome::TimedOut,
        ] {
            UsageQuery::default().add(&mut totals, &record(outcome));
        }
        let ada = &totals["ada"];
        assert_eq!((ada.attempts, ada.failed), (4, 1));
    }

    #[test]
    fn one_high_peak_does_not_hide_the_unused_memory_of_others() {
        let mut totals = UsageTotals::default();
        for (charged_mib, peak_mib) in [(64, 1), (64, 0), (700, 700)] {
            let mut record = record(Outcome::Succeeded);
            record.result.started = Some(Default::default());
            record.result.finished_at = Timestamp(1_000);
            record.result.usage.memory_peak = Bytes(peak_mib << 20);
            record.charged.memory = charged_mib * 1_000;
            totals.add(&record);
        }
        assert_eq!(totals.memory_unused, 63_000);
    }

    #[test]
    fn sums_of_one_user_are_limited_and_lose_no_attempt() {
        let mut records: Vec<_> = (0..1_000).map(|_| record(Outcome::Failed)).collect();
        for (number, record) in records.iter_mut().enumerate() {
            record.image = number.to_string();
        }
        records[999].owner = "bob".into();
        let sums = UsageSum::of(records.iter().map(|record| (Timestamp(5), record)));
        assert_eq!(sums.len(), USER_SUMS_MAX + 2);
        let report = |by| {
            let (mut query, mut totals) = (UsageQuery::default(), BTreeMap::new());
            query.by = by;
            sums.iter().for_each(|sum| query.add_sum(&mut totals, sum));
            totals
        };
        assert_eq!(report(UsageBy::User)["ada"].failed, 999);
        assert_eq!(report(UsageBy::Image)["999"].attempts, 1);
    }
}
