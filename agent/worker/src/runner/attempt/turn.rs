//! A prefetched task prepares its start and waits for its turn, or is given back.

use std::time::Duration;

use agent_core::chain::Turn;
use agent_core::next_action::Action;
use agent_core::run_state::TurnState;
use model::AttemptId;
use model::jobs::assignment::Assignment;
use tokio::task::spawn_blocking;
use tokio::time::{sleep, timeout};

use super::AttemptRunner;
use crate::runner::prestart::{ask_heads, create_dirs};

/// Tasks are given back if their chain has not moved for this long.
const STALL_TIMEOUT: Duration = Duration::from_secs(1);
/// The next task prepares its start once the running one has lasted this long. Shorter tasks leave
/// no idle time for that.
const PREPARE_DELAY: Duration = Duration::from_millis(20);

impl AttemptRunner {
    /// Creates its directory and its sandbox, unless it has volumes or secrets.
    pub(super) async fn prepare_start(&mut self, front: AttemptId) {
        self.run.is_prepared = true;
        let (shared, dir, assignment) = (&self.shared, &self.attempt_dir, &self.assignment);
        if !shared.runtime.can_prepare(front)
            || !self.is_local(&Action::Create)
            || !assignment.spec.secrets.is_empty()
            || assignment.invalid_reason().is_some()
        {
            return;
        }
        let complete = ask_heads(shared, self.attempt_ref, Assignment::clone(assignment));
        let Ok(Ok(complete)) = timeout(PREPARE_DELAY, complete).await else {
            return;
        };
        self.has_dirs = self.inputs.is_some()
            || create_dirs(
                shared.clone(),
                dir.clone(),
                assignment.clone(),
                self.array_files.clone(),
            )
            .await
            .is_ok();
        if self.has_dirs {
            let complete = shared.options.proxy.add_to(complete);
            shared.runtime.prepare(&complete, dir, front).await;
        }
    }

    /// Removes what a task that was given back has created before its turn. What remains expires.
    pub(super) async fn discard_preparations(&self) {
        if let Err(error) = self.shared.runtime.discard(&self.attempt_dir).await {
            tracing::warn!(attempt = %self.attempt_ref.attempt, %error, "cannot remove a sandbox");
        }
        let has_uploads = !self.assignment.spec.attachments().files.is_empty();
        if self.shared.runtime.uses_workdir() && (has_uploads || self.has_dirs) {
            let (storage, dir) = (
                self.shared.options.storage.clone(),
                self.attempt_dir.clone(),
            );
            let has_dirs = self.has_dirs;
            let _ = spawn_blocking(move || {
                (has_dirs || storage.layers.linked(&dir.dir).is_ok())
                    .then(|| storage.remove(dir.attempt))
            })
            .await;
        }
    }

    pub(super) async fn wait_for_turn(&mut self) {
        self.run.turn = TurnState::Recalled;
        let mut before = None;
        while let Some(turn) = &mut self.turn
            && self.stops.borrow_and_update().is_none()
        {
            let now = *turn.borrow_and_update();
            if now == Turn::Now {
                self.run.turn = TurnState::Taken;
            }
            if !now.is_waiting() || before.replace(now) == Some(now) {
                return;
            }
            let front = match now {
                Turn::Next(front) if self.run.may_prepare() => Some(front),
                _ => None,
            };
            tokio::select! {
                () = sleep(PREPARE_DELAY), if front.is_some() => {
                    (self.run.turn, self.run.front) = (TurnState::Awaited, front);
                    return;
                }
                _ = turn.changed() => {}
                _ = self.stops.changed() => {}
                () = sleep(STALL_TIMEOUT) => {}
            }
        }
    }
}
