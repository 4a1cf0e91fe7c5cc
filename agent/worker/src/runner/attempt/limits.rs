//! Limits of a running attempt: time, disk and output.

use std::time::Duration;

use agent_core::clock;
use agent_core::outcome::{AttemptOutcome, has_ended_by_itself, limit_exceeded};
use agent_core::progress::{AttemptProgress, StopCondition};
use model::jobs::assignment::StopCause;
use model::jobs::attempt::Outcome;
use model::jobs::signal::Signal;
use model::jobs::spec::JobSpec;
use model::unit::Millis;
use tokio::time::Instant;

use super::AttemptRunner;
use crate::files::disk_limit::{DiskLimitExcess, excess_after_exit, wait_disk_limit};

impl AttemptRunner {
    /// When the attempt has run for its time limit and `extra`.
    pub(super) fn time_limit_deadline(&self, extra: Millis) -> Option<Instant> {
        let AttemptProgress::Running(running) = &self.persisted.progress else {
            return None;
        };
        let limit = running.time_limit(&self.assignment.spec)?.plus(extra);
        let left = limit.minus(running.elapsed(clock::boottime()));
        Some(Instant::now() + Duration::from_millis(left.0))
    }

    /// Waits until the attempt exceeds its disk limit.
    pub(super) fn wait_disk_limit(&self) -> impl Future<Output = DiskLimitExcess> + use<> {
        let (shared, attempt_dir) = (self.shared.clone(), self.attempt_dir.clone());
        let limit = self.assignment.spec.disk_limit;
        let suspended = self.control.suspended.clone();
        if limit.is_some()
            && suspended.try_lock().is_ok_and(|suspended| !*suspended)
            && let Some(cgroup) = shared.runtime.cgroup(&attempt_dir)
        {
            // An agent that crashed during a measurement has left the processes frozen.
            cgroup.thaw();
        }
        let (volumes, spec) = (&shared.options.volumes, &self.assignment.spec);
        let mounts = volumes.work_mount_points(&attempt_dir, &spec.execution().mounts);
        async move {
            let (storage, runtime) = (&shared.options.storage, &*shared.runtime);
            wait_disk_limit(storage, runtime, &attempt_dir, mounts, limit, suspended).await
        }
    }

    /// True if the files that a step or the program has left exceed the disk limit.
    pub(super) async fn has_left_too_much(&mut self) -> bool {
        let (storage, runtime) = (&self.shared.options.storage, &*self.shared.runtime);
        let Some(limit) = self
            .assignment
            .spec
            .disk_limit
            .filter(|_| runtime.uses_workdir())
        else {
            return false;
        };
        let excess = Box::pin(excess_after_exit(
            storage,
            runtime,
            &self.attempt_dir,
            limit,
        ))
        .await;
        self.disk_excess = excess.unwrap_or_default();
        excess.is_some()
    }

    /// Changes the outcome of an attempt that has ended by itself with too many files.
    pub(super) async fn apply_disk_limit(&mut self, result: AttemptOutcome) -> AttemptOutcome {
        if has_ended_by_itself(result.outcome) && self.has_left_too_much().await {
            return limit_exceeded(result, StopCause::DiskLimit);
        }
        result
    }

    pub(super) fn stop_for(&self, cause: StopCause, grace: Millis) {
        let condition = StopCondition {
            cause,
            grace,
            signal: Signal::Term,
        };
        self.shared
            .table()
            .request_stop(self.attempt_ref, condition);
    }
}

/// Names the limit that an attempt has exceeded, and the option that sets it.
pub(super) fn exceeded_limit(
    outcome: Outcome,
    spec: &JobSpec,
    disk_excess: DiskLimitExcess,
) -> Option<String> {
    if outcome == Outcome::OutputLimitExceeded {
        let limit = spec.output_limit?;
        return Some(format!("wrote more than {limit} (--output-limit)"));
    }
    let limit = spec
        .disk_limit
        .filter(|_| outcome == Outcome::DiskLimitExceeded)?;
    Some(format!("{} (--disk-limit)", disk_excess.describe(limit)))
}

#[cfg(test)]
mod tests {
    use model::Bytes;

    use super::*;

    #[test]
    fn message_names_the_exceeded_limit_and_its_option() {
        let spec = JobSpec {
            output_limit: Some(Bytes(100 << 10)),
            disk_limit: Some(Bytes::mebi(5)),
            ..JobSpec::default()
        };
        let named = |outcome, excess| exceeded_limit(outcome, &spec, excess).unwrap_or_default();
        let cases = [
            (
                Outcome::OutputLimitExceeded,
                "wrote more than 100K (--output-limit)",
            ),
            (
                Outcome::DiskLimitExceeded,
                "wrote more than 5M (--disk-limit)",
            ),
            (Outcome::Failed, ""),
        ];
        for (outcome, expected) in cases {
            assert_eq!(named(outcome, DiskLimitExcess::Size), expected);
        }
        let message = named(Outcome::DiskLimitExceeded, DiskLimitExcess::Unmeasurable);
        assert!(
            message.contains("open") && message.contains("5M"),
            "{message}"
        );
    }
}
