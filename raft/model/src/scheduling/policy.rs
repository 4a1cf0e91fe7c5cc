//! The cluster-wide settings of the scheduler.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use core::fmt;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

use super::placement::Strategy;
use crate::limits;
use crate::unit::Millis;
use crate::users::UserName;

const DAY: Millis = Millis::seconds(24 * 3600);

/// See [`crate::cluster::policy::Policy::scheduler`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SchedulerPolicy {
    /// How pending jobs are ordered.
    pub kind: PolicyKind,
    /// The weights of [`PolicyKind::Multifactor`].
    pub weights: Weights,
    /// After this time, past usage counts half for fair share.
    pub half_life: Millis,
    /// The waiting time at which the age factor reaches its maximum.
    pub max_age: Millis,
    /// For how many blocked jobs at the head of the queue a start is planned. With 0, any job that
    /// fits starts, and large jobs can starve.
    pub backfill_depth: u32,
    /// A user's oldest job moves to the head of the queue after it has waited this long. That
    /// happens at most once in this time for each user.
    pub max_wait: Millis,
    /// How long backfill expects an attempt without a time limit to run.
    pub assumed_time_limit: Millis,
    /// The strategy of jobs that name none.
    pub strategy: Strategy,
    /// How long the leader waits for an answer of [`PolicyKind::Exec`].
    pub plugin_timeout: Millis,
    /// The priorities of users in [`PolicyKind::FairshareOriginal`], 0 to 100. Others have 50.
    pub user_priorities: BTreeMap<UserName, u8>,
}

/// A scheduling policy, written as `multifactor`, `fifo`, `fairshare-original` or `exec:PATH`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum PolicyKind {
    /// A weighted sum of fair share, age, size, and the priorities of queue and project.
    #[default]
    Multifactor,
    /// The order of submission.
    Fifo,
    /// The formula of the original GO-Docker.
    FairshareOriginal,
    /// The program at this absolute path on the leader decides. While it fails,
    /// [`PolicyKind::Multifactor`] does.
    Exec(String),
}

/// The most points that each factor adds to a priority. A nice value is subtracted from the sum.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Weights {
    /// For a user without usage.
    pub fair_share: u32,
    /// For a job that has waited for [`SchedulerPolicy::max_age`].
    pub age: u32,
    /// For a job as large as the cluster.
    pub size: u32,
    /// For a queue with the highest priority.
    pub queue: u32,
    /// For a project with the highest priority.
    pub project: u32,
}

impl Default for SchedulerPolicy {
    fn default() -> Self {
        SchedulerPolicy {
            kind: PolicyKind::default(),
            weights: Weights {
                fair_share: 10_000,
                age: 1_000,
                size: 100,
                queue: 10_000,
                project: 10_000,
            },
            half_life: Millis(7 * DAY.0),
            max_age: Millis(7 * DAY.0),
            backfill_depth: 8,
            max_wait: DAY,
            assumed_time_limit: DAY,
            strategy: Strategy::default(),
            plugin_timeout: Millis::seconds(1),
            user_priorities: BTreeMap::new(),
        }
    }
}

impl SchedulerPolicy {
    /// True if a job has waited long enough to be promoted to the head of the queue.
    pub fn is_overdue(&self, nice: u16, waited: Millis) -> bool {
        self.backfill_depth > 0 && nice == 0 && waited >= self.max_wait
    }

    /// Returns the first invalid field by its name in the API, with its limit.
    pub fn invalid_field(&self) -> Option<(&'static str, String)> {
        let times = [
            ("half_life_seconds", self.half_life),
            ("max_age_seconds", self.max_age),
            ("max_wait_seconds", self.max_wait),
            ("assumed_time_limit_seconds", self.assumed_time_limit),
        ];
        let allowed = Millis::seconds(1)..=limits::TIME_LIMIT_MAX;
        if let Some((field, _)) = times.iter().find(|(_, time)| !allowed.contains(time)) {
            return Some((field, format!("1 to {}", allowed.end().0 / 1000)));
        }
        if !limits::PLUGIN_TIMEOUTS.contains(&self.plugin_timeout) {
            let (min, max) = limits::PLUGIN_TIMEOUTS.into_inner();
            return Some(("plugin_timeout_ms", format!("{} to {}", min.0, max.0)));
        }
        if self.backfill_depth > limits::BACKFILL_DEPTH_MAX {
            let message = format!("at most {}", limits::BACKFILL_DEPTH_MAX);
            return Some(("backfill_depth", message));
        }
        let mut priorities = self.user_priorities.values();
        if priorities.any(|priority| *priority > limits::PRIORITY_MAX) {
            return Some(("user_priorities", format!("0 to {}", limits::PRIORITY_MAX)));
        }
        self.kind.error().map(|message| ("policy", message))
    }
}

impl PolicyKind {
    fn error(&self) -> Option<String> {
        let PolicyKind::Exec(path) = self else {
            return None;
        };
        let max = limits::PATH_BYTES_MAX;
        let is_valid = path.starts_with('/') && path.len() <= max;
        (!is_valid || path.chars().any(char::is_control))
            .then(|| format!("exec: requires an absolute path of at most {max} bytes"))
    }
}

impl FromStr for PolicyKind {
    type Err = String;

    fn from_str(text: &str) -> Result<PolicyKind, String> {
        let kind = match (text, text.strip_prefix("exec:")) {
            ("multifactor", _) => PolicyKind::Multifactor,
            ("fifo", _) => PolicyKind::Fifo,
            ("fairshare-original", _) => PolicyKind::FairshareOriginal,
            (_, Some(path)) => PolicyKind::Exec(path.into()),
            (_, None) => {
                return Err("must be multifactor, fifo, fairshare-original or exec:PATH".into());
            }
        };
        kind.error().map_or(Ok(kind), Err)
    }
}

impl fmt::Display for PolicyKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            PolicyKind::Multifactor => f.write_str("multifactor"),
            PolicyKind::Fifo => f.write_str("fifo"),
            PolicyKind::FairshareOriginal => f.write_str("fairshare-original"),
            PolicyKind::Exec(path) => write!(f, "exec:{path}"),
        }
    }
}
