//! When a shim stops its job without `goagent`.

use model::Millis;
use shim::deadline::{Deadlines, NEVER};

/// How much later than `goagent` the shim acts on a time limit, so that the job does not receive
/// two signals.
pub const DEADLINE_MARGIN: Millis = Millis::seconds(2);

/// When `goagent` is going to stop an attempt, in milliseconds since boot.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum StopTime {
    /// It has no time limit, or is suspended.
    Never,
    /// At its time limit.
    TimeLimit {
        /// When it reaches the limit.
        at: Millis,
        /// Time between SIGTERM and SIGKILL.
        grace_period: Millis,
    },
    /// It is being stopped, and its grace period ends at this time.
    Kill(Millis),
}

impl StopTime {
    /// For an attempt that reaches its time limit at `at`, if ever.
    pub fn time_limit(at: Option<Millis>, grace_period: Millis) -> StopTime {
        at.map_or(StopTime::Never, |at| StopTime::TimeLimit {
            at,
            grace_period,
        })
    }
}

impl From<StopTime> for Deadlines {
    fn from(time: StopTime) -> Deadlines {
        match time {
            StopTime::Never => Deadlines::NONE,
            StopTime::TimeLimit { at, grace_period } => Deadlines {
                terminate_at: at.plus(DEADLINE_MARGIN).0,
                kill_at: at.plus(DEADLINE_MARGIN).plus(grace_period).0,
            },
            StopTime::Kill(at) => Deadlines {
                terminate_at: NEVER,
                kill_at: at.0,
            },
        }
    }
}
