//! Quotas of users and projects, and their usage over time.
//!
//! Usage by unfinished jobs is derived from the state. Usage over time is stored per day and summed
//! over a sliding window. A job under such a quota reserves its maximum cost when it is placed, so
//! that past and reserved usage together never exceed the quota.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};

use crate::name::UserName;
use crate::resource::{ResourceTime, Resources};
use crate::unit::{Bytes, MilliCpus, Millis, Timestamp};

/// Milliseconds per day.
const DAY_MS: u64 = 86_400_000;

/// The quota of a user or project. `None`: unlimited.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Quota {
    /// Total CPU of placed tasks.
    pub cpu: Option<MilliCpus>,
    /// Total memory of placed tasks.
    pub memory: Option<Bytes>,
    /// Number of placed tasks.
    pub running: Option<u32>,
    /// Number of pending tasks; further submissions are rejected.
    pub pending: Option<u32>,
    /// Requested CPU time in the window of [`crate::cluster::policy::JobPolicy`], in
    /// core-milliseconds.
    pub cpu_time: Option<u64>,
    /// Requested memory multiplied by time in the window, in MiB-milliseconds.
    pub memory_time: Option<u64>,
    /// Disk space of job directories: what finished attempts use, plus the disk limits of placed
    /// jobs.
    pub disk: Option<Bytes>,
    /// Number of GPUs of placed tasks, of any model.
    pub gpus: Option<u32>,
    /// Number of licenses of placed tasks, of any name.
    pub licenses: Option<u32>,
    /// GPUs multiplied by time in the window, in GPU-milliseconds.
    #[serde(default, with = "versioned::Since::<2>")]
    pub gpu_time: Option<u64>,
}

impl Quota {
    /// True if any limit applies when a job starts.
    pub fn applies_at_start(&self) -> bool {
        self.cpu.is_some()
            || self.memory.is_some()
            || self.running.is_some()
            || self.disk.is_some()
            || self.gpus.is_some()
            || self.licenses.is_some()
            || self.gpu_time.is_some()
            || self.limits_usage_over_time()
    }

    /// True if the usage of every job over time is limited.
    pub fn limits_usage_over_time(&self) -> bool {
        self.cpu_time.is_some() || self.memory_time.is_some()
    }
}

/// Usage by day since 1970-01-01 (UTC), oldest first. An attempt counts on the day it finished.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct UsageHistory {
    /// Day and usage; days without usage are omitted.
    pub days: Vec<(u32, DailyUsage)>,
}

/// Sums over the attempts that finished on one day.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DailyUsage {
    /// Their cost.
    pub charged: ResourceTime,
    /// Their resources, regardless of how long they ran. The original's fair share uses this.
    pub requested: Resources,
    /// Their runtime.
    pub elapsed: Millis,
}

impl DailyUsage {
    fn plus(&self, other: &DailyUsage) -> DailyUsage {
        DailyUsage {
            charged: self.charged.plus(&other.charged),
            requested: self.requested.plus(&other.requested),
            elapsed: self.elapsed.plus(other.elapsed),
        }
    }
}

impl UsageHistory {
    /// The sum over the window that ends now.
    pub fn within(&self, now: Timestamp, window_days: u32) -> ResourceTime {
        let start = first_day(now, window_days);
        let days = self.days.iter().filter(|(day, _)| *day >= start);
        days.fold(ResourceTime::default(), |sum, (_, usage)| {
            sum.plus(&usage.charged)
        })
    }

    /// The sum from today back to the first day without usage, at most over the window.
    pub fn since_last_gap(&self, now: Timestamp, window_days: u32) -> DailyUsage {
        let days = (first_day(now, window_days)..=day(now)).rev();
        let positions = days.map_while(|day| self.days.binary_search_by_key(&day, |it| it.0).ok());
        positions.fold(DailyUsage::default(), |sum, at| sum.plus(&self.days[at].1))
    }

    /// Adds usage to the current day and removes days outside the window. Removes only as many days
    /// as exceed the length of the window, so that a temporarily wrong clock does not wipe the
    /// history.
    pub(crate) fn add(&mut self, now: Timestamp, window_days: u32, usage: &DailyUsage) {
        let (start, today) = (first_day(now, window_days), day(now));
        match self.days.binary_search_by_key(&today, |(day, _)| *day) {
            Ok(index) => self.days[index].1 = self.days[index].1.plus(usage),
            Err(index) => self.days.insert(index, (today, *usage)),
        }
        let surplus = self.days.len().saturating_sub(window_days as usize);
        let outside = self.days.iter().take_while(|(day, _)| *day < start).count();
        self.days.drain(..surplus.min(outside));
    }
}

fn day(time: Timestamp) -> u32 {
    u32::try_from(time.0 / DAY_MS).unwrap_or(u32::MAX)
}

fn first_day(now: Timestamp, window_days: u32) -> u32 {
    day(now).saturating_sub(window_days.saturating_sub(1))
}

/// The user or project that a quota applies to.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub enum QuotaSubject {
    /// A user.
    User(UserName),
    /// A project.
    Project(String),
}

impl fmt::Display for QuotaSubject {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            QuotaSubject::User(name) => write!(f, "user {name}"),
            QuotaSubject::Project(name) => write!(f, "project {name}"),
        }
    }
}
