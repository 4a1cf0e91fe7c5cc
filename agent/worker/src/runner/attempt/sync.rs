//! Keeps the files of an attempt through a power loss (ADR 58).

use std::io;

use agent_core::outcome::AttemptOutcome;
use model::jobs::attempt::Outcome;
use runtime::attempt_meta::AttemptMeta;
use tokio::task::spawn_blocking;

use super::AttemptRunner;
use crate::files::{self, Durability};

impl AttemptRunner {
    /// Writes the summary, and makes the files durable. The next task of its chain need not wait.
    pub(super) async fn sync_files(&mut self, result: AttemptOutcome) {
        Box::pin(self.unmount_results()).await;
        let report = self.exit_report(result);
        self.pass_on_resources(report.start_info.is_some());
        if self.assignment.chain().is_some()
            && report.start_info.is_some()
            && !self.has_prolog
            && self.shared.runtime.uses_workdir()
        {
            let is_followed = self.shared.table().is_followed(self.attempt_ref.attempt);
            self.shared.exits.wait(is_followed).await;
        }
        let mut synced = Ok(());
        if self.shared.runtime.uses_workdir()
            && self.recorded_bytes != Some(0)
            && !report.is_given_back()
        {
            let (dir, ids) = (&self.attempt_dir, self.shared.options.default_ids);
            if self.recorded_bytes.is_none() {
                let written = files::summary::write_summary(dir, &self.assignment, &report, ids);
                Box::pin(self.in_directory(written)).await;
            }
            synced = self.sync_directory().await;
        }
        if let Some(failed) = self
            .run
            .on_synced(synced.map_err(|error| error.to_string()))
        {
            let (report, ids) = (self.exit_report(failed), self.shared.options.default_ids);
            files::summary::write_summary(&self.attempt_dir, &self.assignment, &report, ids).await;
            self.shared.health.report_failure();
        }
    }

    /// Lets the next task of its chain start. Can be repeated.
    pub(super) fn pass_on_resources(&self, has_started: bool) {
        self.release_cpus();
        // One that has not started would do so after a crash. And only the persisted exit then
        // shows that the next task may have had its prolog.
        if has_started && !self.has_prolog {
            self.shared.table().end_turn(self.attempt_ref.attempt);
        }
    }

    /// True if outputs, a checkpoint or an epilog follow the exit.
    pub(super) fn has_later_stages(&self) -> bool {
        self.run.stages.outputs || self.run.stages.checkpoint || self.has_epilog()
    }

    pub(super) fn has_epilog(&self) -> bool {
        let mut hooks = self.shared.options.hooks.iter();
        *self
            .has_epilog
            .get_or_init(|| hooks.any(|it| it.has("epilog")))
    }

    /// Outputs and an epilog can take long. A reboot meanwhile must not cost the job its success.
    pub(super) async fn sync_before_stages(&self, result: &mut AttemptOutcome) {
        if result.outcome == Outcome::Succeeded
            && self.has_later_stages()
            && let Some(shims) = self.shared.runtime.shims()
        {
            if let Err(error) = self.sync_directory().await {
                result.lose_files(&error.to_string());
                return;
            }
            let shim = shims.shim(&self.attempt_dir);
            // Without the record, it only fails after a reboot.
            let _ = spawn_blocking(move || shim.record_synced()).await;
        }
    }

    /// After a reboot, mounts the inputs again, which the outputs may include.
    pub(super) async fn restore_directory(&self, result: &mut AttemptOutcome) {
        if self.run.start_requested || !self.shared.runtime.uses_workdir() {
            return;
        }
        let (storage, dir) = (
            self.shared.options.storage.clone(),
            self.attempt_dir.clone(),
        );
        let meta = AttemptMeta::of(&self.assignment, self.shared.options.default_ids);
        let restored = async { spawn_blocking(move || storage.restore(&dir, &meta)).await? };
        if let Err(error) = restored.await {
            result.lose_files(&error.to_string());
        }
    }

    /// That of the lists beside its directory.
    pub(super) fn durability(&self) -> Durability {
        let layers = &self.shared.options.storage.layers;
        let syncs_file_system = self.assignment.chain().is_some()
            && layers.is_local(&self.attempt_dir.dir)
            && self.shared.runtime.shims().is_some();
        if syncs_file_system {
            Durability::WithTask
        } else {
            Durability::Now
        }
    }

    async fn sync_directory(&self) -> io::Result<()> {
        let options = &self.shared.options;
        let meta = AttemptMeta::of(&self.assignment, options.default_ids);
        let is_short_task = self.assignment.array.is_some() && self.exit.is_short;
        let is_one_of_many = is_short_task || self.assignment.chain().is_some();
        options
            .storage
            .sync(
                &self.attempt_dir.dir,
                meta,
                is_one_of_many,
                self.sync_failures,
            )
            .await
    }
}
