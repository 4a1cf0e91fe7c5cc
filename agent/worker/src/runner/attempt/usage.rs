//! Samples the resource usage of a running attempt, and of its end.

use std::sync::Arc;
use std::time::Duration;

use agent_core::attempt_dir::AttemptDir;
use agent_core::clock;
use agent_core::init_steps::{InitStepPhase, total_usage};
use agent_core::usage_recorder::{IdleRule, Reading};
use model::cluster::policy::Network;
use model::jobs::assignment::Assignment;
use model::jobs::attempt::{ContainerUse, StartInfo, Usage};
use model::jobs::usage_series::Traffic;
use model::{Bytes, Millis};
use runtime::usage::merge;
use runtime::usage::processes::written_bytes;
use tokio::sync::{Mutex, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, MissedTickBehavior, interval_at, sleep};

use super::AttemptRunner;
use crate::runner::shared::Shared;
use crate::usage::FIRST_SAMPLE;

/// Samples at a shorter interval only refine the peaks of a point.
const POINT_INTERVAL_MIN: Duration = Duration::from_secs(1);

/// Takes the samples of one attempt.
struct Sampler {
    shared: Arc<Shared>,
    assignment: Arc<Assignment>,
    attempt_dir: AttemptDir,
    /// The start of the attempt, since boot.
    start: Millis,
    is_warm: bool,
    /// What the previous steps have used.
    previous: Usage,
    suspended: Arc<Mutex<bool>>,
    idle_for: watch::Sender<Option<Millis>>,
}

impl AttemptRunner {
    /// Samples the resource usage at intervals. Never returns.
    pub(super) fn sample_usage(&mut self) -> impl Future<Output = ()> + use<> {
        let running = self.persisted.progress.running();
        let running = running.map(|it| (&it.started, it.steps.usage));
        let sampler = running.map(|(started, previous)| Sampler {
            previous,
            shared: self.shared.clone(),
            assignment: self.assignment.clone(),
            attempt_dir: self.attempt_dir.clone(),
            start: *self.start_since_boot.get_or_insert(since_boot(started)),
            is_warm: started.reuse == Some(ContainerUse::Warm),
            suspended: self.control.suspended.clone(),
            idle_for: self.control.idle_for.clone(),
        });
        async move {
            let Some(sampler) = sampler else {
                return std::future::pending().await;
            };
            sleep(Duration::from_millis(FIRST_SAMPLE.minus(sampler.age()).0)).await;
            // Boxed, so that shorter attempts need no memory for it.
            Box::pin(sampler.run()).await;
        }
    }

    /// Reads the resource usage at the end of a step, and adds that of the previous ones.
    pub(super) async fn read_usage(&mut self) {
        let attempt = self.attempt_ref.attempt;
        let sampled = self.shared.table().usage(attempt);
        let sampled = sampled.and_then(|(_, usage)| usage);
        let now = self.shared.runtime.usage(&self.attempt_dir).await.ok();
        let previous = self.steps().map(|steps| steps.usage).unwrap_or_default();
        // In this phase, the container is that of a previous step.
        let now = now.filter(|_| {
            self.steps()
                .is_none_or(|it| it.phase != InitStepPhase::Ended)
        });
        let now = now.map(|now| total_usage(previous, now));
        for usage in [previous].into_iter().chain(sampled).chain(now) {
            self.usage = merge(self.usage, usage);
        }
        // A process also counts mapped pages that another cgroup is charged for.
        let spec = &self.assignment.spec;
        let limit = spec
            .auto_memory()
            .map_or(spec.resources.memory, |auto| auto.max);
        self.usage.memory_peak = self.usage.memory_peak.min(limit);
        self.shared.table().set_usage(attempt, self.usage);
    }

    /// Reads the resource usage for the last time.
    pub(super) async fn sample_final_usage(&mut self, started: &StartInfo) {
        self.read_usage().await;
        let start = self.start_since_boot.unwrap_or(since_boot(started));
        let reading = Reading {
            at: clock::boottime().minus(start),
            usage: self.usage,
            ..Reading::default()
        };
        self.usage.gpu_percent = self.shared.usage.finish(&self.attempt_dir, &reading).await;
    }
}

/// Converts the time of a start to the monotonic clock.
fn since_boot(started: &StartInfo) -> Millis {
    clock::boottime().minus(clock::now().since(started.at))
}

impl Sampler {
    fn age(&self) -> Millis {
        clock::boottime().minus(self.start)
    }

    async fn run(&self) {
        let (shared, dir) = (&self.shared, &self.attempt_dir);
        let interval = shared.options.usage_interval;
        let point_interval = interval.max(POINT_INTERVAL_MIN);
        let mut usage = shared.usage.open(dir, self.age(), self.is_warm).await;
        let sampled = shared.table().usage(dir.attempt).and_then(|it| it.1);
        usage = sampled.into_iter().fold(usage, merge);
        let mut next_point = Instant::now();
        let mut ticker = interval_at(next_point, interval);
        ticker.set_missed_tick_behavior(MissedTickBehavior::Skip);
        loop {
            let tick = ticker.tick().await;
            let Ok(mut now) = shared.runtime.usage(dir).await else {
                continue;
            };
            now.io_written = now.io_written.max(self.written().await.unwrap_or_default());
            usage = merge(usage, total_usage(self.previous, now));
            shared.table().set_usage(dir.attempt, usage);
            if tick >= next_point {
                next_point = tick + point_interval;
                self.record(usage, point_interval).await;
            }
        }
    }

    async fn record(&self, usage: Usage, interval: Duration) {
        let (table, assignment) = (&self.shared.usage, &self.assignment);
        let reading = Reading {
            at: self.age(),
            usage,
            traffic: self.traffic().await,
            gpus: self
                .shared
                .options
                .watcher
                .as_ref()
                .and_then(|watcher| watcher.gpu_usage(assignment.attempt)),
        };
        // The lock is held while the processes are being frozen.
        let is_thawed = self.suspended.try_lock().is_ok_and(|frozen| !*frozen);
        let rule = is_thawed.then(|| IdleRule {
            cpu: assignment.spec.resources.cpu,
            is_app: assignment.spec.is_app(),
            has_gpus: !assignment.gpus.is_empty(),
            policy: table.idle_policy_of(&assignment.spec).unwrap_or_default(),
            point_max: Millis::seconds(interval.as_secs().saturating_mul(2)),
        });
        if let Some(idle_for) = table.add(&self.attempt_dir, &reading, rule) {
            // An attempt that stays active has nothing to report.
            let wake = |previous: Option<Millis>| previous != Some(Millis(0)) || idle_for.0 > 0;
            (self.idle_for).send_if_modified(|current| wake(current.replace(idle_for)));
        }
    }

    /// What the processes have written. Cgroup v1 does not count what the kernel writes back later.
    async fn written(&self) -> Option<Bytes> {
        let cgroup = self
            .shared
            .runtime
            .cgroup(&self.attempt_dir)
            .filter(|cgroup| !cgroup.unified)?;
        spawn_blocking(move || Bytes(written_bytes(&cgroup.pids())))
            .await
            .ok()
    }

    async fn traffic(&self) -> Option<Traffic> {
        if self.assignment.spec.network != Some(Network::Bridge) {
            return None;
        }
        let cgroup = self.shared.runtime.cgroup(&self.attempt_dir)?;
        spawn_blocking(move || cgroup.traffic()).await.ok()?
    }
}
