//! Attempts that do not use the CPUs or GPUs that they have.
//!
//! The node measures for how long an attempt has been idle. It reports only changes of the
//! [`IdleLevel`], and only a few per attempt, because each takes a log entry.

use alloc::format;
use alloc::string::String;
use serde::{Deserialize, Serialize};

use crate::limits::{IDLE_REPORTS_MAX, IDLE_TIMEOUT_REPORTS_MAX, IDLE_WARNING_DEFAULT};
use crate::unit::{Millis, Timestamp};

/// What happens to idle attempts. A time of 0 means never.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct IdlePolicy {
    /// The owner is warned after this time.
    pub warning: Millis,
    /// The task is cancelled after this time.
    pub timeout: Millis,
}

/// Which time of the [`IdlePolicy`] an attempt has reached.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub enum IdleLevel {
    /// None.
    #[default]
    Active,
    /// [`IdlePolicy::warning`].
    Warned,
    /// [`IdlePolicy::timeout`].
    TimedOut,
}

/// What the node of an attempt has reported about its idleness.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct IdleStatus {
    /// The level of the last report.
    pub level: IdleLevel,
    /// Since when it has been idle at least; `None` while it is active.
    pub since: Option<Timestamp>,
    /// Number of committed reports.
    pub reports: u8,
}

impl Default for IdlePolicy {
    /// Warns after an hour, and never cancels.
    fn default() -> Self {
        IdlePolicy {
            warning: IDLE_WARNING_DEFAULT,
            timeout: Millis(0),
        }
    }
}

impl IdlePolicy {
    /// The policy for one job. If apps have a timeout, they are warned after half of it.
    #[must_use]
    pub fn for_job(self, is_app: bool, app_timeout: Millis) -> IdlePolicy {
        if !is_app || app_timeout.0 == 0 {
            return self;
        }
        IdlePolicy {
            warning: Millis(app_timeout.0 / 2),
            timeout: app_timeout,
        }
    }

    /// The level of an attempt that has been idle for this long, and the time at which it begins.
    pub fn level(&self, idle_for: Millis) -> (IdleLevel, Millis) {
        let levels = [
            (IdleLevel::TimedOut, self.timeout),
            (IdleLevel::Warned, self.warning),
        ];
        let mut reached = levels.into_iter();
        let reached = reached.find(|(_, time)| (Millis(1)..=idle_for).contains(time));
        reached.unwrap_or_default()
    }

    /// True if the report that an attempt has been idle for this long changes its status.
    pub fn is_new_report(&self, status: IdleStatus, idle_for: Millis) -> bool {
        let (level, _) = self.level(idle_for);
        let reports_max = match level {
            // Follows one of the others.
            IdleLevel::Active => u8::MAX,
            IdleLevel::Warned => IDLE_REPORTS_MAX,
            IdleLevel::TimedOut => IDLE_TIMEOUT_REPORTS_MAX,
        };
        level != status.level && status.reports < reports_max
    }
}

/// Describes an idle attempt: `its GPUs were idle for 90 min`.
pub(crate) fn describe(is_app: bool, has_gpus: bool, time: Millis) -> String {
    let resource = if has_gpus { "GPUs" } else { "CPUs" };
    let app = if is_app { "app and its " } else { "" };
    format!("its {app}{resource} were idle for {}", time_text(time))
}

/// Formats a time of the policy in the largest unit that divides it.
pub(crate) fn time_text(time: Millis) -> String {
    let seconds = time.0 / 1000;
    let mut units = [(3_600, "h"), (60, "min")].into_iter();
    let unit = units.find(|(length, _)| seconds.is_multiple_of(*length));
    let (length, name) = unit.unwrap_or((1, "s"));
    format!("{} {name}", seconds / length)
}
