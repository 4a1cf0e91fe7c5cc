//! Decides when the shim stops the job on its own. No I/O: times are arguments, in milliseconds of
//! CLOCK_BOOTTIME.

use shim::deadline::{Deadlines, NEVER};
use shim::status::StopReason;

/// Time between SIGHUP and SIGKILL for a job without a client.
const HANGUP_GRACE_MS: u64 = 10_000;

/// The deadlines of an attempt at one moment.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Limits {
    pub(crate) deadlines: Deadlines,
    pub(crate) lease_expires_at: u64,
    pub(crate) hang_up_at: u64,
}

/// A way to stop the job.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Action {
    /// SIGTERM to the program.
    Terminate,
    /// SIGHUP to the program.
    HangUp,
    /// SIGKILL to all processes.
    Kill,
}

/// What to do next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Next {
    Act(Action, StopReason),
    WaitUntil(u64),
}

/// The actions that were taken.
#[derive(Debug, Default)]
pub(crate) struct AttemptTimer {
    taken: Vec<Action>,
    hung_up_at: Option<u64>,
}

impl AttemptTimer {
    /// Returns an action that is due, once; else the time of the next one.
    pub(crate) fn next(&mut self, limits: Limits, now: u64) -> Next {
        let Deadlines {
            terminate_at,
            kill_at,
        } = limits.deadlines;
        let grace_ends_at = self.hung_up_at.map_or(NEVER, |at| at + HANGUP_GRACE_MS);
        let schedule = [
            (
                limits.lease_expires_at,
                Action::Kill,
                StopReason::LeaseExpired,
            ),
            (kill_at, Action::Kill, StopReason::Deadline),
            (grace_ends_at, Action::Kill, StopReason::Detached),
            (terminate_at, Action::Terminate, StopReason::Deadline),
            (limits.hang_up_at, Action::HangUp, StopReason::Detached),
        ];
        let remaining = schedule
            .into_iter()
            .filter(|it| !self.taken.contains(&it.1));
        let Some((at, action, reason)) = remaining.min_by_key(|it| it.0) else {
            return Next::WaitUntil(NEVER);
        };
        if at > now {
            return Next::WaitUntil(at);
        }
        self.taken.push(action);
        if action == Action::HangUp {
            self.hung_up_at = Some(now);
        }
        Next::Act(action, reason)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: Limits = Limits {
        deadlines: Deadlines::NONE,
        lease_expires_at: NEVER,
        hang_up_at: NEVER,
    };

    #[test]
    fn time_limit_terminates_once_and_then_kills() {
        let deadlines = Deadlines {
            terminate_at: 100,
            kill_at: 200,
        };
        let (mut timer, limits) = (AttemptTimer::default(), Limits { deadlines, ..NONE });
        assert_eq!(timer.next(limits, 99), Next::WaitUntil(100));
        let terminate = Next::Act(Action::Terminate, StopReason::Deadline);
        assert_eq!(timer.next(limits, 100), terminate);
        assert_eq!(timer.next(limits, 150), Next::WaitUntil(200));
        let kill = Next::Act(Action::Kill, StopReason::Deadline);
        assert_eq!(timer.next(limits, 200), kill);
        assert_eq!(timer.next(limits, 300), Next::WaitUntil(NEVER));
    }

    #[test]
    fn client_after_the_hangup_does_not_save_the_job() {
        let mut timer = AttemptTimer::default();
        let detached = Limits {
            hang_up_at: 50,
            ..NONE
        };
        let hang_up = Next::Act(Action::HangUp, StopReason::Detached);
        assert_eq!(timer.next(detached, 60), hang_up);
        assert_eq!(timer.next(NONE, 70), Next::WaitUntil(60 + HANGUP_GRACE_MS));
    }
}
