//! When an attempt saves its checkpoint, and removes those that it has replaced (ADR 68).

use std::time::Duration;

use agent_core::checkpoint::reason_to_skip;
use agent_core::progress::AttemptProgress;
use model::files::checkpoint::{Saved, Standing};
use model::jobs::attempt::Outcome;
use tokio::time::{sleep, timeout};

use super::AttemptRunner;
use crate::staging::{TRANSFER_TIMEOUT, Transfer};

/// How long an attempt waits for a leader. Without one, it could not report its end either.
const LEADER_TIMEOUT: Duration = Duration::from_secs(24 * 3_600);

impl AttemptRunner {
    /// No stop request interrupts this, because most checkpoints follow one.
    pub(super) async fn save_checkpoint(&mut self, outcome: Outcome) {
        let saved = match reason_to_skip(outcome, self.standing().await.as_ref()) {
            Some(reason) => Err(reason.into()),
            None => {
                let saved = self.copy_checkpoint().await;
                if let Err(cause) = &saved {
                    self.log_error(format!("goagent: no checkpoint was saved: {cause}"))
                        .await;
                }
                saved
            }
        };
        self.run.on_checkpoint(saved);
    }

    /// Must precede the outputs, which may include the whole working directory.
    pub(super) async fn remove_clean_checkpoint(&self) {
        if self
            .assignment
            .handover()
            .is_some_and(|own| own.clean.is_some())
            && let Err(error) = self.run_to_end(Transfer::remove_clean_checkpoint).await
        {
            let attempt = self.attempt_ref.attempt;
            tracing::warn!(%attempt, error, "the clean checkpoint stays in the job directory");
        }
    }

    /// After the exit is committed: removes from the volume what no attempt will get.
    pub(super) async fn settle_checkpoints(&self) {
        let spec = &self.assignment.spec;
        let has_started = matches!(&self.persisted.progress,
            AttemptProgress::Finished(report) if report.start_info.is_some());
        if spec.checkpoint().is_none() || spec.keep_on().is_none() || !has_started {
            return;
        }
        let removed = match self.standing().await {
            Some(Standing::Ended(staying)) => {
                self.run_to_end(move |transfer| transfer.remove_replaced_checkpoints(&staying))
                    .await
            }
            Some(Standing::Unknown) if self.has_succeeded().await => {
                self.run_to_end(Transfer::remove_all_checkpoints).await
            }
            Some(_) | None => Ok(()),
        };
        if let Err(error) = removed {
            let attempt = self.attempt_ref.attempt;
            tracing::warn!(%attempt, error, "replaced checkpoints stay on their volume");
        }
    }

    async fn copy_checkpoint(&self) -> Saved {
        let spec = self
            .assignment
            .spec
            .checkpoint()
            .ok_or("the job names no path")?;
        let limit = Duration::from_millis(spec.copy_time.0);
        let path = spec.path.clone();
        let uploads = self.shared.options.uploads.clone();
        let storage = self.shared.options.storage.clone();
        let save = move |transfer: &Transfer| {
            // The next attempt would go on from what was computed with other inputs.
            transfer.check_mounted(&storage)?;
            transfer.save_checkpoint(&path, uploads.as_ref())
        };
        match self
            .transfer_until(TRANSFER_TIMEOUT, sleep(limit), save)
            .await
        {
            Some(saved) => saved.map_err(|error| error.message),
            None => Err(format!(
                "the copy took more than {} s (--checkpoint-time)",
                limit.as_secs()
            )),
        }
    }

    async fn standing(&self) -> Option<Standing> {
        let calls = self.shared.options.calls.as_ref()?;
        let call = calls.standing(&self.assignment.owner, self.attempt_ref);
        timeout(LEADER_TIMEOUT, call).await.ok()?
    }

    async fn has_succeeded(&self) -> bool {
        let Some(calls) = &self.shared.options.calls else {
            return false;
        };
        timeout(LEADER_TIMEOUT, calls.acceptance(self.attempt_ref)).await == Ok(Some(true))
    }
}
