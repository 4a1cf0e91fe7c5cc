//! Gives an attempt back if the node no longer has what it was placed for, and ends one that
//! exceeds its share of a GPU or can read the directory of another account.

use agent_core::next_action::Action;
use agent_core::outcome::AttemptOutcome;
use model::Millis;
use model::jobs::assignment::{NotStarted, StopCause};
use model::jobs::attempt::Outcome;

use super::AttemptRunner;
use crate::availability::{RETRY_INTERVAL, Refusal};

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
        let is_due = match matches!(action, Action::FetchInputs | Action::Create) {
            true => {
                self.assignment.spec.volume_uses().next().is_some()
                    || watcher.common_ids_of(&self.assignment).is_some()
            }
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
                watcher.knows_volumes().await;
            } else if matches!(action, Action::FetchInputs | Action::Create) {
                watcher
                    .check_volumes(assignment)
                    .await
                    .map_err(given_back)?;
                let failed = |reason| AttemptOutcome::new(Outcome::StartFailed, reason);
                let ids = assignment.runs_as(options.default_ids);
                watcher
                    .provide_dirs(assignment, &ids)
                    .await
                    .map_err(failed)?;
                self.hidden_dirs = match watcher.dirs_to_hide(assignment).await {
                    Ok(dirs) => Some(dirs),
                    Err(Refusal::Exposed(reason)) => return Err(failed(reason)),
                    Err(Refusal::Unknown(reason)) => {
                        // The task may be placed here again at once.
                        tokio::time::sleep(RETRY_INTERVAL).await;
                        return Err(given_back(reason));
                    }
                };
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

    /// Finds them again for a step that follows a restart. False if it must not be created now.
    pub(super) async fn recover_hidden_dirs(&mut self) -> bool {
        let watcher = self.shared.options.watcher.as_ref();
        let Some(watcher) = watcher.filter(|_| self.hidden_dirs.is_none()) else {
            return true;
        };
        match watcher.dirs_to_hide(&self.assignment).await {
            Ok(dirs) => self.hidden_dirs = Some(dirs),
            Err(Refusal::Exposed(_)) => self.stop_for(StopCause::Exposure, Millis(0)),
            Err(Refusal::Unknown(_)) => tokio::time::sleep(RETRY_INTERVAL).await,
        }
        self.hidden_dirs.is_some()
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

    /// Returns when the attempt can read a directory that was created for another account.
    pub(super) fn wait_exposure(&self) -> impl Future<Output = ()> + use<> {
        let watcher = self.shared.options.watcher.clone();
        let (assignment, dir) = (self.assignment.clone(), self.attempt_dir.clone());
        async move {
            match watcher {
                Some(watcher) => Box::pin(watcher.wait_exposure_to(&assignment, &dir)).await,
                None => std::future::pending().await,
            }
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
