//! When an attempt publishes results on a volume, and how it ends its use of those of others.

use std::future::pending;
use std::time::Duration;

use agent_core::outcome::AttemptOutcome;
use agent_core::progress::AttemptProgress;
use model::jobs::attempt::Outcome;
use model::nodes::RuntimeKind;
use tokio::time::timeout;

use super::AttemptRunner;
use crate::staging::{Transfer, TransferError};

/// For a step that copies no results. It takes longer only if the volume hangs.
const VOLUME_TIMEOUT: Duration = Duration::from_secs(600);
/// Without an answer of the heads, the results stay on both the node and the volume.
const ACCEPTANCE_TIMEOUT: Duration = Duration::from_secs(3_600);
/// How long a task waits for the space of earlier ones, whose volume may hang.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(60);

impl AttemptRunner {
    /// Tries the destination before the program runs. `None` after a stop request.
    pub(super) async fn prepare_publishing(&self) -> Option<Result<(), TransferError>> {
        let Some(keep_on) = self.assignment.spec.keep_on() else {
            return Some(Ok(()));
        };
        // The tasks of a chain are short and few, and must not wait for the heads.
        if self.assignment.chain().is_none() {
            let removed = self.shared.local_copies.removed(&keep_on.volume);
            tokio::select! {
                _ = timeout(REMOVAL_TIMEOUT, removed) => {}
                () = self.wait_new_stop() => return None,
            }
        }
        let shared = self.shared.clone();
        let prepare = move |transfer: &Transfer| {
            transfer.prepare_publishing(&shared.options.storage, shared.options.uploads.as_ref())
        };
        self.transfer(VOLUME_TIMEOUT, prepare).await
    }

    /// Publishes the results of a program that has succeeded. `None` after a stop request.
    pub(super) async fn publish_results(&mut self) -> Option<Result<(), TransferError>> {
        let spec = self.assignment.spec.clone();
        let Some(keep_on) = spec.keep_on() else {
            return Some(Ok(()));
        };
        let storage = self.shared.options.storage.clone();
        let image_digest = self.exit.image_digest.clone();
        let publish = move |transfer: &Transfer| transfer.publish(&storage, &image_digest);
        let published = self.transfer(self.output_time_limit(), publish).await?;
        Some(published.map(|publication| {
            self.exit.results.get_or_insert_default().published = Some(publication);
            self.exit.local_copy = Some(self.shared.local_copies.add(&keep_on.volume));
        }))
    }

    /// After the exit is committed: frees the node, or takes back a folder that does not count.
    /// Returns true if it has tried that.
    pub(super) async fn settle_publication(&self) -> bool {
        let AttemptProgress::Finished(report) = &self.persisted.progress else {
            return false;
        };
        // A power loss can take the record of the start of a prefetched task.
        let may_have_run = report.start_info.is_some()
            || self.assignment.chain().is_some() && !report.is_given_back();
        if self.assignment.spec.keep_on().is_none() || !may_have_run {
            return false;
        }
        let Some(calls) = &self.shared.options.calls else {
            return false;
        };
        let answer = timeout(ACCEPTANCE_TIMEOUT, calls.acceptance(self.attempt_ref)).await;
        let Ok(Some(is_accepted)) = answer else {
            return false;
        };
        let shared = self.shared.clone();
        let settle = move |transfer: &Transfer| {
            transfer.settle_publication(&shared.options.storage, is_accepted)
        };
        if let Err(error) = self.run_to_end(settle).await {
            let attempt = self.attempt_ref.attempt;
            tracing::warn!(%attempt, error, "results stay on both the node and their volume");
        }
        true
    }

    /// Root could read a placeholder, and a plugin may not pass on the mounts above these.
    pub(super) fn can_mount_results(&self) -> bool {
        runtime::is_root()
            && !self.assignment.spec.run_as_root
            && self.shared.runtime.kind() != RuntimeKind::Plugin
    }

    /// A program has not succeeded if its inputs have changed while it read them.
    pub(super) async fn check_mounted_results(&self, result: &mut AttemptOutcome) {
        if result.outcome != Outcome::Succeeded || !self.reads_in_place() {
            return;
        }
        let storage = self.shared.options.storage.clone();
        let check = move |transfer: &Transfer| transfer.check_mounted(&storage);
        if let Err(message) = self.run_to_end(check).await {
            result.outcome = Outcome::InputFailed;
            result.add_note(&message);
        }
    }

    /// Can be repeated.
    pub(super) async fn unmount_results(&self) {
        if !self.reads_in_place() {
            return;
        }
        let storage = self.shared.options.storage.clone();
        let unmount = move |transfer: &Transfer| transfer.unmount_results(&storage);
        match self.run_to_end(unmount).await.as_deref() {
            Ok([]) => {}
            Ok([moved, ..]) => {
                let note = format!(
                    "goagent: {:.200} is a result on a volume that the job has only moved, so its \
                     node has no copy; to make it a result, keep it with --keep and --keep-on",
                    moved.to_string_lossy()
                );
                self.log_error(note).await;
            }
            Err(error) => {
                let attempt = self.attempt_ref.attempt;
                tracing::warn!(%attempt, error, "cannot unmount results");
            }
        }
    }

    pub(super) fn reads_in_place(&self) -> bool {
        !self
            .assignment
            .spec
            .attachments()
            .lineage()
            .volumes
            .is_empty()
    }

    /// Runs a step that no stop request interrupts.
    pub(super) async fn run_to_end<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Transfer) -> Result<T, TransferError> + Send + 'static,
    ) -> Result<T, String> {
        let ended = Box::pin(self.transfer_until(VOLUME_TIMEOUT, pending(), work)).await;
        ended
            .ok_or("it was interrupted")?
            .map_err(|error| error.message)
    }
}
