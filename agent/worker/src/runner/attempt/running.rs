//! Watches a running attempt: its exit, its limits and stop requests.

use std::time::Duration;

use agent_core::container::Signal;
use agent_core::progress::AttemptProgress;
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::{AttemptEvent, StopCause};
use model::sessions::PortBinding;
use model::unit::Millis;
use tokio::time::{Instant, sleep, sleep_until};

use super::{AttemptRunner, BACKOFF};
use crate::files;

/// Interval at which SIGKILL is repeated until the attempt has exited.
const KILL_INTERVAL: Duration = Duration::from_secs(2);

impl AttemptRunner {
    /// Returns when the attempt has exited, or when the next action must be decided. Until the
    /// exit, no branch awaits anything in its handler, so that limits and SIGKILL are polled.
    pub(super) async fn watch(&mut self) {
        if !self.prepare_stop().await {
            return;
        }
        let attempt_dir = self.attempt_dir.clone();
        // Limits on space also hold during a grace period, and grant none: the job could go on
        // writing.
        let is_killed = self
            .persisted
            .stop
            .is_some_and(|stop| stop.grace == Millis(0));
        let spec = self.assignment.spec.clone();
        let mut log_limit = std::pin::pin!(files::wait_log_limit(&attempt_dir, spec.output_limit));
        let mut disk_limit = std::pin::pin!(self.wait_disk_limit());
        let mut ports = std::pin::pin!(self.ports());
        let mut usage = std::pin::pin!(self.sample_usage());
        let mut exit = std::pin::pin!(self.wait_exit());
        let mut kill = std::pin::pin!(self.kill_loop());
        let mut extension = std::pin::pin!(self.serve_extension());
        let mut cpus = std::pin::pin!(self.follow_cpus());
        let mut memory = std::pin::pin!(self.wait_memory_refusal());
        self.register();
        let mut share = std::pin::pin!(self.wait_gpu_share_exceeded());
        let mut kept = std::pin::pin!(self.wait_kept());
        let mut stops = self.stops.clone();
        loop {
            let ports_reported = self.ports_reported;
            tokio::select! {
                () = &mut exit => return,
                () = &mut kill => return,
                _ = stops.changed() => return,
                () = &mut log_limit, if !is_killed => {
                    self.stop_for(StopCause::OutputLimit, Millis(0));
                    return;
                }
                excess = &mut disk_limit, if !is_killed => {
                    self.disk_excess = excess;
                    self.stop_for(StopCause::DiskLimit, Millis(0));
                    return;
                }
                () = &mut memory, if !is_killed => {
                    self.stop_for(StopCause::Memory, Millis(0));
                    return;
                }
                () = &mut share, if !is_killed => {
                    self.stop_for(StopCause::GpuShare, Millis(0));
                    return;
                }
                _ = self.follow_desired_state() => {
                    // It may have exited in time while this process was frozen.
                    if self.has_shim_exited() {
                        return exit.await;
                    }
                    self.stop_for(StopCause::TimeLimit, spec.grace_period);
                    return;
                }
                ports = &mut ports, if !ports_reported => self.report_ports(ports),
                () = &mut usage => {}
                () = &mut cpus => {}
                code = &mut kept => {
                    self.run.kept_with = Some(code);
                    return;
                }
                () = &mut extension => {}
            }
        }
    }

    /// Waits until the attempt has exited or its container is missing. Repeated if the runtime
    /// fails.
    fn wait_exit(&self) -> impl Future<Output = ()> + use<> {
        let (shared, attempt_dir) = (self.shared.clone(), self.attempt_dir.clone());
        async move {
            let mut failures = 0;
            loop {
                match shared.runtime.wait(&attempt_dir).await {
                    Ok(_) | Err(RuntimeError::NotFound) => return,
                    Err(error) => {
                        tracing::warn!(attempt = %attempt_dir.attempt, %error, "wait failed");
                        shared.health.report_failure();
                        failures += 1;
                        sleep(BACKOFF.delay(failures)).await;
                    }
                }
            }
        }
    }

    /// Returns the port bindings. Repeated until the runtime responds.
    fn ports(&self) -> impl Future<Output = Vec<PortBinding>> + use<> {
        let (shared, attempt_dir) = (self.shared.clone(), self.attempt_dir.clone());
        async move {
            let mut failures = 0;
            loop {
                match shared.runtime.ports(&attempt_dir).await {
                    Ok(ports) => return ports,
                    Err(error) => {
                        tracing::warn!(
                            attempt = %attempt_dir.attempt,
                            %error,
                            "reading port bindings failed"
                        );
                        failures += 1;
                        sleep(BACKOFF.delay(failures)).await;
                    }
                }
            }
        }
    }

    fn report_ports(&mut self, ports: Vec<PortBinding>) {
        self.ports_reported = true;
        if let AttemptProgress::Running(running) = &self.persisted.progress {
            let event = AttemptEvent::PortsBound(running.started.clone(), ports);
            self.shared.set_report(self.attempt_ref, event);
        }
    }

    /// Handles a stop request: SIGTERM, grace period, then SIGKILL at intervals. Never returns; the
    /// exit is observed by `wait_exit`.
    fn kill_loop(&mut self) -> impl Future<Output = ()> + use<> {
        let (shared, attempt_dir) = (self.shared.clone(), self.attempt_dir.clone());
        let stop = self.persisted.stop;
        let since = stop.map(|_| *self.stopping_since.get_or_insert_with(Instant::now));
        // Neither a longer grace period of a cancellation nor a restart extends the time limit.
        let deadline = self.time_limit_deadline(self.assignment.spec.grace_period);
        let stop = stop.zip(since).map(|(stop, since)| {
            let grace_end = since + Duration::from_millis(stop.grace.0);
            (stop, deadline.map_or(grace_end, |it| it.min(grace_end)))
        });
        // The shim enforces the lease itself, and must not record its expiry as a deadline.
        if let Some((_, at)) = stop.filter(|(stop, _)| stop.cause != StopCause::LeaseExpired) {
            self.publish_kill_time(at);
        }
        let only_waits = self
            .assignment
            .spec
            .only_waits(attempt_dir.attempt.task.index);
        async move {
            let Some((stop, kill_at)) = stop else {
                return std::future::pending().await;
            };
            if stop.grace > Millis(0) {
                if only_waits && stop.cause == StopCause::TimeLimit {
                    // Keeps it until the program of the gang has ended (ADR 56).
                    let _ = shared.runtime.signal(&attempt_dir, Signal::Quit).await;
                }
                let sent = shared.runtime.signal(&attempt_dir, stop.signal).await;
                if let Err(error) = sent {
                    let (attempt, signal) = (attempt_dir.attempt, stop.signal.as_str());
                    tracing::warn!(%attempt, %error, "{signal} failed");
                    shared.health.report_failure();
                }
                sleep_until(kill_at).await;
            }
            loop {
                let sent = shared.runtime.signal(&attempt_dir, Signal::Kill).await;
                if let Err(error) = sent {
                    tracing::warn!(attempt = %attempt_dir.attempt, %error, "SIGKILL failed");
                    shared.health.report_failure();
                    let cgroup = shared.runtime.cgroup(&attempt_dir);
                    runtime::force::kill(attempt_dir.attempt, cgroup).await;
                }
                sleep(KILL_INTERVAL).await;
            }
        }
    }
}
