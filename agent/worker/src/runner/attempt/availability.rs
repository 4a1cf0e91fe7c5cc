//! Gives an attempt back if the node no longer has what it was placed for, and enforces its share
//! of a GPU.

use std::time::Duration;

use agent_core::next_action::Action;
use agent_core::outcome::AttemptOutcome;
use model::jobs::assignment::NotStarted;
use model::jobs::attempt::Outcome;
use tokio::time::Instant;

use super::AttemptRunner;

/// After inputs that take longer, the volumes are checked again.
const RECENT_CHECK: Duration = Duration::from_secs(1);

impl AttemptRunner {
    /// True if [`AttemptRunner::check_availability`] must precede an action.
    pub(super) fn needs_check(&self, action: &Action) -> bool {
        let Some(watcher) = &self.shared.options.watcher else {
            return false;
        };
        if matches!(action, Action::CopyOutputs(_)) {
            return self
                .assignment
                .spec
                .volume_uses()
                .any(|(_, is_transfer)| is_transfer);
        }
        // Each transfer checks its volume again.
        if *action == Action::Create
            && self.assignment.mounts.is_empty()
            && (self.volumes_checked_at).is_some_and(|at| at.elapsed() < RECENT_CHECK)
        {
            return false;
        }
        let is_due = match matches!(action, Action::FetchInputs | Action::Create) {
            true => self.assignment.spec.volume_uses().next().is_some(),
            false => {
                matches!(action, Action::WaitForGang | Action::Start)
                    && (watcher.is_shared() || !self.assignment.gpus.is_empty())
            }
        };
        is_due && !self.run.start_requested && self.persisted.progress.running().is_none()
    }

    /// `None` if a new stop request has interrupted it. The error is how the attempt ends.
    pub(super) async fn check_availability(
        &mut self,
        action: &Action,
    ) -> Option<Result<(), AttemptOutcome>> {
        let (options, assignment) = (&self.shared.options, &self.assignment);
        let watcher = options.watcher.as_ref()?;
        self.registration = None;
        // Behind the barrier, other ranks may have started.
        let cause = match *action == Action::Start && assignment.spec.width() > 1 {
            true => NotStarted::NodeFault,
            false => NotStarted::Withheld,
        };
        let given_back = |reason| AttemptOutcome::unstarted(cause, format!("given back: {reason}"));
        let check = async {
            if matches!(action, Action::CopyOutputs(_)) {
                // After a reboot, only the heads know which mounts the node should have.
                watcher.wait_for_volumes().await;
            } else if matches!(action, Action::FetchInputs | Action::Create) {
                watcher
                    .check_volumes(assignment)
                    .await
                    .map_err(given_back)?;
                let created = watcher.provide_dirs(assignment, options.default_ids).await;
                created.map_err(|reason| AttemptOutcome::new(Outcome::StartFailed, reason))?;
                self.volumes_checked_at = Some(Instant::now());
            } else {
                self.registration = watcher
                    .admit(assignment, &self.attempt_dir)
                    .await
                    .map_err(given_back)?;
            }
            Ok(())
        };
        tokio::select! {
            result = check => Some(result),
            _ = self.stops.changed() => None,
        }
    }

    /// Counts the processes of a running attempt as a job's, also after a restart.
    pub(super) fn register(&mut self) {
        let Some(watcher) = &self.shared.options.watcher else {
            return;
        };
        if self.registration.is_none() {
            self.registration = watcher.register(&self.assignment, &self.attempt_dir);
        }
        if watcher.is_shared() {
            crate::memory::make_first_victim(&*self.shared.runtime, &self.attempt_dir);
        }
    }

    /// Returns when the attempt uses more than its share of a GPU.
    pub(super) fn wait_gpu_share_exceeded(&self) -> impl Future<Output = ()> + use<> {
        let watched = self
            .assignment
            .spec
            .gpu_share()
            .zip(self.shared.options.watcher.clone());
        let attempt = self.attempt_ref.attempt;
        async move {
            match watched {
                Some((share, watcher)) => {
                    Box::pin(watcher.wait_gpu_memory_above(attempt, share)).await
                }
                None => std::future::pending().await,
            }
        }
    }
}
