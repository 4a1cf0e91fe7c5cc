//! Tells the shim of an attempt when to stop it, in case `goagent` is dead or frozen by then.

use std::time::Duration;

use agent_core::clock;
use agent_core::progress::AttemptProgress;
use model::unit::Millis;
use runtime::shim::{DEADLINE_MARGIN, Shim, ShimState, StopTime};
use tokio::time::Instant;

use super::AttemptRunner;

/// After a faster start, the deadlines of the launch are still later than the worker's own.
const FAST_START: Duration = Duration::from_millis(DEADLINE_MARGIN.0 / 2);

impl AttemptRunner {
    /// Saves a write if the deadlines that the attempt was launched with are close enough.
    pub(super) fn keep_launch_deadlines(&mut self, requested_at: Instant) {
        // The time to fetch inputs counts towards the time limit, which the launch does not know.
        if requested_at.elapsed() < FAST_START && self.input_millis() == 0 {
            self.stop_time = Some(self.time_limit());
        }
    }

    /// Passes the time limit on. Must be called before the attempt is frozen or thawed: a suspended
    /// attempt has no deadline.
    pub(super) fn publish_time_limit(&mut self, will_freeze: bool) {
        match will_freeze {
            true => self.publish(StopTime::Never),
            false => self.publish(self.time_limit()),
        }
    }

    /// Passes on the end of the grace period of a stop.
    pub(super) fn publish_kill_time(&mut self, at: Instant) {
        let left = at.saturating_duration_since(Instant::now()).as_millis();
        let left = Millis(u64::try_from(left).unwrap_or(u64::MAX));
        self.publish(StopTime::Kill(clock::boottime().plus(left)));
    }

    /// True if the shim has recorded the exit, which the runtime may not have reported yet.
    pub(super) fn has_shim_exited(&self) -> bool {
        let status = self.shim().and_then(|shim| shim.status().ok()?);
        status.is_some_and(|status| matches!(status.state, ShimState::Exited(_)))
    }

    fn time_limit(&self) -> StopTime {
        let AttemptProgress::Running(running) = &self.persisted.progress else {
            return StopTime::Never;
        };
        let spec = &self.assignment.spec;
        StopTime::time_limit(running.time_limit_at(spec), spec.grace_period)
    }

    /// A failed write is repeated by the next call.
    fn publish(&mut self, time: StopTime) {
        if self.stop_time == Some(time) {
            return;
        }
        let written = self.shim().map(|shim| shim.set_deadlines(time.into()));
        self.stop_time = Some(time);
        if let Some(Err(error)) = written {
            self.stop_time = None;
            let attempt = self.attempt_ref.attempt;
            tracing::warn!(%attempt, %error, "cannot write the deadlines for the shim");
        }
    }

    pub(super) fn shim(&self) -> Option<Shim> {
        Some(self.shared.runtime.shims()?.shim_of(self.attempt_ref))
    }
}
