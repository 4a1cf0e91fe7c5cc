//! Executes the adjustments of [`AttemptReconciler`]: freezes and thaws a running attempt, and
//! sends its warning signal.

use std::sync::Arc;
use std::time::Duration;

use agent_core::clock;
use agent_core::control::{Adjustment, AttemptReconciler};
use agent_core::progress::{AttemptProgress, ControlProgress, PersistedAttempt};
use agent_core::runtime_error::RuntimeError;
use model::jobs::control::DesiredState;
use model::unit::Millis;
use tokio::sync::{Mutex, watch};
use tokio::time::sleep;

use super::AttemptRunner;

/// Pause before a failed thaw or warning signal is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

/// The part of an [`AttemptRunner`] that follows the desired state.
pub(super) struct ControlState {
    reconciler: AttemptReconciler,
    pub(super) desired: watch::Receiver<Option<DesiredState>>,
    /// The extension that the job requests.
    pub(super) extension: watch::Sender<Millis>,
    /// How long the attempt has been idle; `None` before its first sample.
    pub(super) idle_for: watch::Sender<Option<Millis>>,
    /// Its use of memory when that last exceeded what it has.
    pub(super) memory_needed: watch::Sender<Option<model::Bytes>>,
    /// The exit code of its program, if it is kept for debugging.
    pub(super) kept_with: watch::Sender<Option<u8>>,
    /// True while it waits for other ranks, and so has no process to freeze or to signal.
    pub(super) has_exited: bool,
    /// Locked by whoever uses the freezer. True while the processes must stay frozen.
    pub(super) suspended: Arc<Mutex<bool>>,
    /// What the state database contains.
    saved: ControlProgress,
}

impl ControlState {
    pub(super) fn new(
        desired: watch::Receiver<Option<DesiredState>>,
        persisted: &PersistedAttempt,
    ) -> ControlState {
        let running = persisted.progress.running();
        let saved = running.map(|it| it.control).unwrap_or_default();
        ControlState {
            reconciler: AttemptReconciler::default(),
            desired,
            extension: watch::Sender::new(Millis(0)),
            idle_for: watch::Sender::new(None),
            memory_needed: watch::Sender::new(None),
            kept_with: watch::Sender::new(None),
            has_exited: false,
            suspended: Arc::new(Mutex::new(saved.suspended_since.is_some())),
            saved,
        }
    }
}

impl AttemptRunner {
    /// Thaws a suspended attempt that must stop, so that it receives signals. Returns false if it
    /// has changed the stop request instead, which must be persisted first.
    pub(super) async fn prepare_stop(&mut self) -> bool {
        let Some((stop, running)) = self.persisted.stop.zip(self.persisted.progress.running())
        else {
            return true;
        };
        if let Some(shorter) = running.shortened_stop(stop) {
            self.shared.table().request_stop(self.attempt_ref, shorter);
            return false;
        }
        if running.is_suspended() {
            // `follow_desired_state` repeats it.
            let _ = self.set_frozen(false).await;
        }
        true
    }

    /// Follows the desired state until the attempt has reached its time limit; between steps only
    /// while it is suspended. Returns the adjustment that was due then. Cancel safe.
    pub(super) async fn follow_desired_state(&mut self) -> Adjustment {
        let (spec, is_stopping) = (self.assignment.spec.clone(), self.persisted.stop.is_some());
        let mut extension = self.control.extension.subscribe();
        let mut idle_for = self.control.idle_for.subscribe();
        let mut memory_needed = self.control.memory_needed.subscribe();
        let mut kept_with = self.control.kept_with.subscribe();
        loop {
            let AttemptProgress::Running(running) = &mut self.persisted.progress else {
                return std::future::pending().await;
            };
            let stop = self.persisted.stop;
            let (reconciler, now) = (&mut self.control.reconciler, clock::boottime());
            running.set_desired(*self.control.desired.borrow_and_update(), &spec, stop, now);
            let adjustment = reconciler.next_adjustment(running, &spec, is_stopping, now);
            let event = reconciler.event(running, *extension.borrow_and_update());
            let event = running
                .timed_out_event(&spec, stop)
                .or(event)
                .or(running.memory_event(*memory_needed.borrow_and_update()))
                .or(running.kept_event(*kept_with.borrow_and_update()));
            let idle = (*idle_for.borrow_and_update()).filter(|_| !is_stopping);
            let policy = || self.shared.usage.idle_policy_of(&spec);
            let event = event.or_else(|| running.idle_event(idle?, &policy()?));
            let progress = running.control;
            if progress != self.control.saved {
                // The process then exits. Until it does, the limits are still enforced.
                if let Err(error) = self.save().await {
                    let _ = self.shared.failed.try_send(error);
                }
                self.control.saved = progress;
            }
            if !is_stopping {
                self.publish_time_limit(adjustment == Adjustment::Freeze);
            }
            if self
                .shared
                .table()
                .set_control_event(self.attempt_ref, event)
            {
                self.shared.notify_outbox();
            }
            match adjustment {
                Adjustment::TimeOut => return adjustment,
                Adjustment::Wait(_) | Adjustment::Warn(_) | Adjustment::Signal(_)
                    if self.is_between_steps() && progress.suspended_since.is_none() =>
                {
                    return adjustment;
                }
                Adjustment::Wait(time) => tokio::select! {
                    () = sleep(time.map_or(Duration::MAX, |it| Duration::from_millis(it.0))) => {}
                    Ok(()) = self.control.desired.changed() => {}
                    _ = extension.changed() => {}
                    _ = idle_for.changed() => {}
                    _ = memory_needed.changed() => {}
                    _ = kept_with.changed() => {}
                },
                Adjustment::Freeze
                | Adjustment::Thaw
                | Adjustment::Warn(_)
                | Adjustment::Signal(_) => self.execute(adjustment).await,
            }
        }
    }

    async fn execute(&mut self, adjustment: Adjustment) {
        let result = match adjustment {
            _ if self.control.has_exited => Ok(()),
            Adjustment::Warn(signal) | Adjustment::Signal(signal) => {
                self.shared.runtime.signal(&self.attempt_dir, signal).await
            }
            _ => self.set_frozen(adjustment == Adjustment::Freeze).await,
        };
        // The attempt is suspended before its next step instead.
        if result.is_err() && self.init_step().is_some() && self.has_shim_exited() {
            return sleep(RETRY_INTERVAL).await;
        }
        if let Err(error) = &result {
            tracing::warn!(attempt = %self.attempt_ref.attempt, %error, "{adjustment:?} failed");
        }
        let AttemptProgress::Running(running) = &mut self.persisted.progress else {
            return;
        };
        let reconciler = &mut self.control.reconciler;
        match (adjustment, result) {
            (Adjustment::Freeze, result) => {
                let result = result.map_err(|error| match error {
                    RuntimeError::Unavailable { reason, .. } => reason,
                    other => other.to_string(),
                });
                reconciler.on_freeze(running, result, clock::boottime());
            }
            (_, Err(_)) => sleep(RETRY_INTERVAL).await,
            (Adjustment::Warn(_), Ok(())) => running.on_warned(&self.assignment.spec),
            (Adjustment::Signal(_), Ok(())) => reconciler.on_signalled(running),
            (_, Ok(())) => reconciler.on_thawed(),
        }
    }

    /// The call runs in a task of its own, so that the freezer stays locked until it has ended even
    /// if this future is dropped.
    async fn set_frozen(&self, frozen: bool) -> Result<(), RuntimeError> {
        let mut suspended = self.control.suspended.clone().lock_owned().await;
        if self.is_between_steps() {
            *suspended = frozen;
            return Ok(());
        }
        let (runtime, attempt_dir) = (self.shared.runtime.clone(), self.attempt_dir.clone());
        let call = tokio::spawn(async move {
            let result = runtime.set_frozen(&attempt_dir, frozen).await;
            *suspended = frozen && result.is_ok();
            result
        });
        call.await.unwrap_or_else(|panic| {
            let reason = panic.to_string();
            Err(RuntimeError::Unavailable {
                call: "freeze",
                reason,
            })
        })
    }
}
