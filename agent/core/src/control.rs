//! Decisions about a running attempt: when to freeze and thaw it, when to send its warning signal,
//! and when it has reached its time limit.
//!
//! No I/O and no clock: `now` is the time since boot. The caller persists [`Running`] whenever it
//! has changed, before it makes an adjustment or reports an event.

use model::jobs::assignment::StopCause;
use model::jobs::control::{ControlEvent, DesiredState, SignalCounts};
use model::jobs::idle::IdlePolicy;
use model::jobs::signal::Signal;
use model::jobs::spec::JobSpec;
use model::limits::{EARLY_WARNING_DELAY, SUSPENDED_GRACE_PERIOD_MAX};
use model::unit::Millis;

use crate::progress::{Running, StopCondition};

/// Interval at which a suspended attempt is frozen again, in case something else has thawed it.
pub const REFREEZE_INTERVAL: Millis = Millis::seconds(5);

/// What to do next.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Adjustment {
    /// Freeze the processes, then call [`AttemptReconciler::on_freeze`].
    Freeze,
    /// Thaw the processes, then call [`AttemptReconciler::on_thawed`].
    Thaw,
    /// Send this signal, then call [`Running::on_warned`].
    Warn(Signal),
    /// Send the signal of a further cancellation, then call [`AttemptReconciler::on_signalled`].
    Signal(Signal),
    /// Stop the attempt: it has reached its time limit.
    TimeOut,
    /// Wait for a new desired state or stop request, at most this long.
    Wait(Option<Millis>),
}

/// What this process knows of the freezer of an attempt. It is lost in a restart.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct AttemptReconciler {
    freezer: Freezer,
    /// The id of a suspension that was given up, and why.
    failure: Option<(u64, String)>,
    /// The [`DesiredState::signals`] that were sent.
    signalled: SignalCounts,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
enum Freezer {
    #[default]
    Unknown,
    Thawed,
    /// With the time at which that was last checked.
    Frozen(Millis),
}

impl AttemptReconciler {
    /// Returns the next adjustment. `is_stopping`: the attempt has a stop request.
    pub fn next_adjustment(
        &mut self,
        running: &mut Running,
        spec: &JobSpec,
        is_stopping: bool,
        now: Millis,
    ) -> Adjustment {
        if is_stopping {
            self.give_up(running, "the task is being stopped");
        }
        let suspend = self.suspension(running).is_some();
        if let Some(since) = running.control.suspended_since.take_if(|_| !suspend) {
            running.control.suspended_for = running.control.suspended_for.plus(now.minus(since));
        }
        let limit = running.time_limit(spec).filter(|_| !is_stopping);
        let left = limit.map(|limit| limit.minus(running.elapsed(now)));
        match self.freezer {
            _ if left == Some(Millis(0)) && !running.is_suspended() => return Adjustment::TimeOut,
            Freezer::Frozen(at) if suspend && now < at.plus(REFREEZE_INTERVAL) => {
                return Adjustment::Wait(Some(at.plus(REFREEZE_INTERVAL).minus(now)));
            }
            _ if suspend => {
                // Until the result is known: the caller may be interrupted.
                self.freezer = Freezer::Unknown;
                return Adjustment::Freeze;
            }
            Freezer::Frozen(_) | Freezer::Unknown if running.control.desired.is_some() => {
                self.freezer = Freezer::Unknown;
                return Adjustment::Thaw;
            }
            Freezer::Frozen(_) | Freezer::Unknown | Freezer::Thawed => {}
        }
        if let Some(index) = self.due_signal(running).filter(|_| is_stopping) {
            return Adjustment::Signal(Signal::ALL[index]);
        }
        let mut warning = spec
            .warning_signal
            .filter(|_| running.control.warned_of != limit);
        if let Some((warning, limit)) = warning.as_mut().zip(limit)
            && warning.before >= limit
        {
            warning.before = limit.minus(EARLY_WARNING_DELAY.min(Millis(limit.0 / 2)));
        }
        match left.zip(warning) {
            Some((left, warning)) if left <= warning.before => Adjustment::Warn(warning.signal),
            Some((left, warning)) => Adjustment::Wait(Some(left.minus(warning.before))),
            None => Adjustment::Wait(left),
        }
    }

    /// Records the result of [`Adjustment::Freeze`]. After an error, the suspension is given up.
    pub fn on_freeze(&mut self, running: &mut Running, result: Result<(), String>, now: Millis) {
        match result {
            Ok(()) => {
                self.freezer = Freezer::Frozen(now);
                running.control.suspended_since.get_or_insert(now);
            }
            Err(reason) => self.give_up(running, &reason),
        }
    }

    /// Records that [`Adjustment::Thaw`] has succeeded.
    pub fn on_thawed(&mut self) {
        self.freezer = Freezer::Thawed;
    }

    /// Records that [`Adjustment::Signal`] was executed.
    pub fn on_signalled(&mut self, running: &Running) {
        if let Some((index, desired)) = self.due_signal(running).zip(running.control.desired) {
            self.signalled[index] = desired.signals[index];
        }
    }

    fn due_signal(&self, running: &Running) -> Option<usize> {
        let mut counts = running
            .control
            .desired?
            .signals
            .into_iter()
            .zip(self.signalled);
        counts.position(|(wanted, sent)| wanted != sent)
    }

    /// Returns the event that is not committed yet. `extension`: the time that the job requests.
    pub fn event(&self, running: &Running, extension: Millis) -> Option<ControlEvent> {
        let desired = running.control.desired.unwrap_or_default();
        let is_frozen = matches!(self.freezer, Freezer::Frozen(_));
        match (desired.suspension, &self.failure) {
            (Some(id), Some((failed, reason))) if id == *failed => {
                Some(ControlEvent::NotFrozen(id, reason.clone()))
            }
            (Some(id), _) if is_frozen && !desired.is_frozen => Some(ControlEvent::Frozen(id)),
            _ if running.steps.ended.len() > desired.steps_ended.into() => {
                Some(ControlEvent::StepsEnded(running.steps.ended.clone()))
            }
            _ if extension > desired.extension_requested => {
                Some(ControlEvent::ExtensionRequested(extension))
            }
            _ => None,
        }
    }

    /// The id of the requested suspension, unless it was given up.
    fn suspension(&self, running: &Running) -> Option<u64> {
        let failed = self.failure.as_ref().map(|(id, _)| *id);
        running
            .control
            .desired?
            .suspension
            .filter(|id| Some(*id) != failed)
    }

    fn give_up(&mut self, running: &Running, reason: &str) {
        if let Some(id) = self.suspension(running) {
            self.failure = Some((id, reason.into()));
        }
    }
}

impl Running {
    /// Adopts a desired state, unless it has a newer one. After `stop`, it keeps the time limit at
    /// which it was stopped.
    pub fn set_desired(
        &mut self,
        mut desired: Option<DesiredState>,
        spec: &JobSpec,
        stop: Option<StopCondition>,
        now: Millis,
    ) {
        if let Some((desired, stop)) = desired.as_mut().zip(stop)
            && stop.cause == StopCause::TimeLimit
        {
            desired.time_limit = self.time_limit(spec);
        }
        let revision = |state: Option<DesiredState>| state.map(|state| state.revision);
        if revision(desired) > revision(self.control.desired) {
            let elapsed = self.elapsed(now);
            self.control.time_limit_min =
                self.time_limit(spec).map_or(elapsed, |it| it.min(elapsed));
            self.control.desired = desired;
        }
    }

    /// How long the attempt has run, without suspensions.
    pub fn elapsed(&self, now: Millis) -> Millis {
        let until = self.control.suspended_since.unwrap_or(now);
        until
            .minus(Millis(self.boot_ms))
            .minus(self.control.suspended_for)
    }

    /// The current time limit.
    pub fn time_limit(&self, spec: &JobSpec) -> Option<Millis> {
        let limit = self
            .control
            .desired
            .map_or(spec.time_limit, |it| it.time_limit);
        Some(limit?.max(self.control.time_limit_min))
    }

    /// When it reaches its time limit; `None` without one, and while it is suspended.
    pub fn time_limit_at(&self, spec: &JobSpec) -> Option<Millis> {
        let limit = self.time_limit(spec).filter(|_| !self.is_suspended())?;
        let start = Millis(self.boot_ms).plus(self.control.suspended_for);
        Some(start.plus(limit))
    }

    /// True if the processes are frozen and the time stands still.
    pub fn is_suspended(&self) -> bool {
        self.control.suspended_since.is_some()
    }

    /// The report that is due for an attempt that has been idle for this long, if any.
    pub fn idle_event(&self, idle_for: Millis, policy: &IdlePolicy) -> Option<ControlEvent> {
        let status = self.control.desired.unwrap_or_default().idle;
        // The time of the level, so that the event stays the same until it is committed.
        let (_, time) = policy.level(idle_for);
        let is_due = !self.is_suspended() && policy.is_new_report(status, time);
        is_due.then_some(ControlEvent::Idle(time))
    }

    /// The request for this much memory, until it is answered.
    pub fn memory_event(&self, needed: Option<model::Bytes>) -> Option<ControlEvent> {
        let growth = self.control.desired.and_then(|desired| desired.growth);
        needed
            .filter(|bytes| growth.is_none_or(|growth| *bytes > growth.needed.max(growth.granted)))
            .map(ControlEvent::MemoryNeeded)
    }

    /// The report that the attempt is kept after this exit code, until it is committed.
    pub fn kept_event(&self, code: Option<u8>) -> Option<ControlEvent> {
        code.filter(|_| self.control.desired.is_none_or(|desired| !desired.is_kept))
            .map(ControlEvent::Kept)
    }

    /// The report that the grace period of the time limit has begun, until it is committed.
    pub fn timed_out_event(
        &self,
        spec: &JobSpec,
        stop: Option<StopCondition>,
    ) -> Option<ControlEvent> {
        let is_committed = self
            .control
            .desired
            .is_some_and(|desired| desired.is_timed_out);
        let is_due = stop?.cause == StopCause::TimeLimit && !is_committed;
        self.time_limit(spec)
            .filter(|_| is_due)
            .map(ControlEvent::TimedOut)
    }

    /// Records that [`Adjustment::Warn`] was executed.
    pub fn on_warned(&mut self, spec: &JobSpec) {
        self.control.warned_of = self.time_limit(spec);
    }

    /// The stop request that replaces `stop` if the attempt is suspended and the grace period too
    /// long for that.
    pub fn shortened_stop(&self, stop: StopCondition) -> Option<StopCondition> {
        let grace = SUSPENDED_GRACE_PERIOD_MAX;
        (self.is_suspended() && stop.grace > grace).then_some(StopCondition { grace, ..stop })
    }
}

#[cfg(test)]
mod tests {
    use model::jobs::assignment::StopCause;
    use model::jobs::attempt::StartInfo;

    use super::*;

    /// An attempt that started at 0 s, with a time limit of 100 s and a warning 10 s before.
    struct Fixture(AttemptReconciler, Running, JobSpec);

    impl Fixture {
        fn new() -> Fixture {
            let running = Running {
                started: StartInfo::default(),
                boot_ms: 0,
                control: Default::default(),
                steps: Default::default(),
            };
            let spec = JobSpec {
                time_limit: Some(Millis::seconds(100)),
                warning_signal: "USR1@10".parse().ok(),
                ..JobSpec::default()
            };
            Fixture(AttemptReconciler::default(), running, spec)
        }

        /// The revision is the time.
        fn desire(&mut self, at: u64, suspension: Option<u64>, limit: u64) {
            let desired = DesiredState {
                revision: at,
                suspension,
                time_limit: Some(Millis::seconds(limit)),
                ..DesiredState::default()
            };
            self.1
                .set_desired(Some(desired), &self.2, None, Millis::seconds(at));
        }

        /// Makes adjustments up to a wait or the time limit, and returns them.
        fn steps(&mut self, at: u64) -> Vec<Adjustment> {
            let (Fixture(reconciler, running, spec), now) = (self, Millis::seconds(at));
            let mut steps = Vec::new();
            loop {
                let adjustment = reconciler.next_adjustment(running, spec, false, now);
                steps.push(adjustment);
                match adjustment {
                    Adjustment::Signal(_) => reconciler.on_signalled(running),
                    Adjustment::Freeze => reconciler.on_freeze(running, Ok(()), now),
                    Adjustment::Thaw => reconciler.on_thawed(),
                    Adjustment::Warn(_) => running.on_warned(spec),
                    Adjustment::TimeOut | Adjustment::Wait(_) => return steps,
                }
            }
        }
    }

    fn wait(seconds: u64) -> Adjustment {
        Adjustment::Wait(Some(Millis::seconds(seconds)))
    }

    #[test]
    fn time_stands_still_while_suspended_also_after_a_restart() {
        let mut attempt = Fixture::new();
        attempt.desire(30, Some(1), 100);
        assert_eq!(attempt.0.event(&attempt.1, Millis(0)), None);
        assert_eq!(attempt.steps(30), [Adjustment::Freeze, wait(5)]);
        assert_eq!(
            attempt.0.event(&attempt.1, Millis(0)),
            Some(ControlEvent::Frozen(1))
        );
        attempt.0 = AttemptReconciler::default();
        attempt.desire(20, None, 100);
        assert_eq!(attempt.steps(500), [Adjustment::Freeze, wait(5)]);
        attempt.desire(1_000, None, 100);
        assert_eq!(attempt.steps(1_000), [Adjustment::Thaw, wait(60)]);
        assert_eq!(
            attempt.steps(1_060),
            [Adjustment::Warn(Signal::Usr1), wait(10)]
        );
        attempt.desire(1_070, Some(2), 100);
        assert_eq!(attempt.steps(1_070), [Adjustment::TimeOut]);
    }

    #[test]
    fn warning_that_is_due_at_the_start_leaves_time_for_a_handler() {
        let mut attempt = Fixture::new();
        attempt.2.warning_signal = "USR1@100".parse().ok();
        assert_eq!(attempt.steps(0), [wait(10)]);
        assert_eq!(
            attempt.steps(10),
            [Adjustment::Warn(Signal::Usr1), wait(90)]
        );
    }

    #[test]
    fn failed_freeze_is_reported_and_not_repeated() {
        let mut attempt = Fixture::new();
        attempt.desire(30, Some(1), 100);
        attempt.0.on_freeze(
            &mut attempt.1,
            Err("no freezer".into()),
            Millis::seconds(30),
        );
        assert_eq!(attempt.steps(40), [Adjustment::Thaw, wait(50)]);
        let failed = ControlEvent::NotFrozen(1, "no freezer".into());
        assert_eq!(attempt.0.event(&attempt.1, Millis(0)), Some(failed));
        attempt.desire(50, Some(2), 100);
        assert_eq!(attempt.steps(50), [Adjustment::Freeze, wait(5)]);
    }

    #[test]
    fn longer_limit_is_announced_again_and_shorter_one_leaves_the_grace_period() {
        let mut attempt = Fixture::new();
        assert_eq!(
            attempt.steps(90),
            [Adjustment::Warn(Signal::Usr1), wait(10)]
        );
        attempt.desire(95, None, 200);
        assert_eq!(attempt.steps(95), [Adjustment::Thaw, wait(95)]);
        attempt.desire(150, None, 1);
        assert_eq!(attempt.steps(150), [Adjustment::TimeOut]);
        assert_eq!(attempt.1.time_limit(&attempt.2), Some(Millis::seconds(150)));
    }

    #[test]
    fn stop_thaws_with_a_short_grace_period() {
        let mut attempt = Fixture::new();
        let stop = StopCondition {
            cause: StopCause::Cancel,
            grace: Millis::seconds(3_600),
            signal: Signal::Term,
        };
        assert_eq!(attempt.1.shortened_stop(stop), None);
        attempt.desire(30, Some(1), 100);
        attempt.steps(30);
        let grace = attempt.1.shortened_stop(stop).map(|stop| stop.grace);
        assert_eq!(grace, Some(SUSPENDED_GRACE_PERIOD_MAX));
        let adjustment =
            attempt
                .0
                .next_adjustment(&mut attempt.1, &attempt.2, true, Millis::seconds(31));
        assert_eq!(adjustment, Adjustment::Thaw);
    }
}
