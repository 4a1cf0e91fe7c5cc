//! End of an attempt: completes the logs, gives the files to the user, reports the exit, measures
//! the directory and removes the container.

use std::fs::File;
use std::pin::pin;
use std::time::{Duration, UNIX_EPOCH};

use agent_core::clock;
use agent_core::outcome::{AttemptOutcome, exit_report, limit_exceeded};
use agent_core::progress::AttemptProgress;
use agent_core::runtime_error::RuntimeError;
use model::Timestamp;
use model::files::results::Results;
use model::jobs::assignment::{AttemptEvent, ExitReport, StopCause};
use model::jobs::attempt::{Outcome, StartInfo};
use model::jobs::plan::{AttemptPlan, Reuse};
use model::jobs::prefetch::SHORT_TASK;
use runtime::attempt_meta::AttemptMeta;
use runtime::blocking;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::AttemptRunner;
use super::limits::exceeded_limit;
use crate::files;
use crate::files::summary::Summary;
use crate::state_db::StateDbError;

/// Tries to change the owner of a job directory.
const CHOWN_TRIES: u32 = 3;

/// How long a task that has exited leaves its CPU to the start of the prepared one.
const NEXT_START_TIME: Duration = Duration::from_millis(4);

/// How long results that are about to leave the node do not count against disk quotas.
const SETTLE_TIME: Duration = Duration::from_secs(1);

/// Logs up to this size are kept with the record of a task.
const RECORDED_LOG_BYTES_MAX: u64 = 4 << 10;

/// What the report of an exit has beside the outcome.
#[derive(Default)]
pub(super) struct ExitDetails {
    pub(super) at: Option<Timestamp>,
    /// True if the program has run for at most [`SHORT_TASK`].
    pub(super) is_short: bool,
    /// The start, if only the report of the exit will have it.
    pub(super) unreported_start: Option<StartInfo>,
    pub(super) outputs_copied: Option<bool>,
    pub(super) results: Option<Box<Results>>,
    /// For the receipt of published results.
    pub(super) image_digest: String,
    /// Set while the node has a copy of those.
    pub(super) local_copy: Option<tokio_util::sync::DropGuard>,
}

impl AttemptRunner {
    pub(super) async fn finalize(
        &mut self,
        mut result: AttemptOutcome,
    ) -> Result<(), StateDbError> {
        // Taken first, because the steps below may take long.
        let at = result.exited_at.unwrap_or_else(clock::now);
        self.exit.at = Some(at);
        let started = result.started.as_ref();
        self.exit.is_short = started.is_some_and(|started| at <= started.at.plus(SHORT_TASK));
        if self.is_done_with_slot(&result) && self.shared.runtime.hand_over(&self.attempt_dir).await
        {
            self.pass_on_resources(true);
            tokio::time::sleep(NEXT_START_TIME).await;
        }
        // After a restart, only the status file may know of the start.
        if self.run.stages.outputs
            && self.persisted.progress == AttemptProgress::Accepted
            && let Some(started) = &result.started
        {
            self.set_running(started.clone(), clock::now().since(started.at));
            self.exit.unreported_start = Some(started.clone());
        }
        self.restore_directory(&mut result).await;
        let steps = Box::pin(self.step_results(&mut result)).await;
        self.include_earlier_steps(&mut result);
        self.remove_scratch(&mut result).await;
        if let Some(started) = &result.started {
            self.sample_final_usage(started).await;
            // A silent task has files only outside its directory. It is not measured if it has
            // written less than its limit.
            let limit = self.assignment.spec.disk_limit;
            let has_written_much = limit.is_some_and(|limit| self.usage.io_written >= limit);
            if has_written_much {
                result = self.apply_disk_limit(result).await;
            }
            self.recorded_bytes = self.end_silently(&result, at).await;
            if !has_written_much && self.recorded_bytes.is_none() {
                result = self.apply_disk_limit(result).await;
            }
            self.pass_on_slot(&result).await;
            if let Some(array) = self.recorded_bytes.and(self.array_files.clone()) {
                let dir = self.attempt_dir.clone();
                // What remains is removed with the array.
                let _ = blocking("remove", move || Ok(array.reuse_dir(&dir))).await;
                self.run.on_finalized(result, self.persisted.stop);
                return Ok(());
            }
            result = self.finalize_output(result).await;
        }
        let spec = &self.assignment.spec;
        if let Some(limit) = exceeded_limit(result.outcome, spec, self.disk_excess) {
            result.message += &format!(": {limit}");
        }
        if let Some(reason) = self.chown_job_dir().await {
            result.add_note(&format!(
                "the job directory is only accessible to root: {reason}"
            ));
        }
        Box::pin(self.remove_clean_checkpoint()).await;
        self.exit.results = self.read_results(&mut result).await;
        if !steps.is_empty() {
            self.exit.results.get_or_insert_default().steps = steps;
        }
        Box::pin(self.check_mounted_results(&mut result)).await;
        Box::pin(self.record_inputs(&mut result)).await;
        if self.assignment.spec.staging.is_some() {
            if let Some(started) = &result.started {
                self.exit.image_digest.clone_from(&started.image_digest);
            }
            self.exit.at = Some(clock::now());
        }
        Box::pin(self.sync_before_stages(&mut result)).await;
        if self.only_delivers_to_volumes(&result) {
            // It keeps its turn, so that the exits of a chain stay in their order.
            self.shared.runtime.release(&self.attempt_dir).await;
        }
        self.exit.outputs_copied = self.run.stages.outputs.then_some(false);
        self.run.on_finalized(result, self.persisted.stop);
        Ok(())
    }

    fn is_done_with_slot(&self, result: &AttemptOutcome) -> bool {
        let has_exited = matches!(result.outcome, Outcome::Succeeded | Outcome::Failed);
        has_exited && !self.has_later_stages() && self.assignment.spec.main_step() == 0
    }

    /// True for a task that others may follow, and that needs its slot for no later stage.
    fn only_delivers_to_volumes(&self, result: &AttemptOutcome) -> bool {
        result.outcome == Outcome::Succeeded
            && self.run.stages.outputs
            && self.assignment.spec.staging.is_some()
            && !self.has_epilog()
            && AttemptPlan::of(&self.assignment).prefetch == Reuse::Allowed
    }

    /// Lets a later task of its chain have its slot, unless more must happen in it.
    async fn pass_on_slot(&self, result: &AttemptOutcome) {
        if self.is_done_with_slot(result) {
            self.shared.runtime.release(&self.attempt_dir).await;
            self.pass_on_resources(true);
        }
    }

    /// Replaces the directory by a record, if the task has succeeded and written no file. Returns
    /// the bytes of its logs then.
    async fn end_silently(&self, result: &AttemptOutcome, at: Timestamp) -> Option<u64> {
        let array = self.array_files.clone()?;
        if result.outcome != Outcome::Succeeded || self.missing_output().await.is_some() {
            return None;
        }
        let report = exit_report(result.clone(), &self.persisted.progress, at, self.usage);
        let (shared, dir) = (self.shared.clone(), self.attempt_dir.clone());
        let summary = Summary::of(&self.assignment, &report);
        let log_bytes_max = self.recorded_log_bytes_max();
        let replaced = blocking("record", move || {
            let bytes = array
                .replace_dir(&dir, &summary, log_bytes_max)
                .unwrap_or(None);
            shared
                .disk_usage
                .add_logs(dir.attempt.task.job, array.meta(), bytes.unwrap_or(0));
            Ok(bytes)
        });
        replaced.await.ok()?
    }

    /// Only the sync of a prefetched task covers the files of its array. An epilog may read logs.
    fn recorded_log_bytes_max(&self) -> u64 {
        if self.assignment.chain().is_none() || self.has_later_stages() {
            return 0;
        }
        let spec = &self.assignment.spec;
        let limits = [spec.output_limit, spec.disk_limit].into_iter().flatten();
        limits.fold(RECORDED_LOG_BYTES_MAX, |max, limit| max.min(limit.0))
    }

    pub(super) fn exit_report(&self, result: AttemptOutcome) -> ExitReport {
        let at = self.exit.at.unwrap_or_else(clock::now);
        let mut report = exit_report(result, &self.persisted.progress, at, self.usage);
        report.results.clone_from(&self.exit.results);
        if let Some(saved) = &self.run.checkpoint {
            report.results.get_or_insert_default().checkpoint = Some(saved.clone());
        }
        if let Some(started) = &mut report.start_info {
            started.pin = started.pin.take().or(self.pins.found.clone());
        }
        if self.exit.outputs_copied.is_some()
            && self.assignment.spec.staging.is_some()
            && !self.assignment.spec.attachments().is_build
        {
            report.results.get_or_insert_default().outputs_copied = self.exit.outputs_copied;
        }
        report
    }

    /// Persists and reports the exit.
    pub(super) async fn report_exit(&mut self, result: AttemptOutcome) -> Result<(), StateDbError> {
        let report = self.exit_report(result);
        self.persisted.progress = AttemptProgress::Finished(report.clone());
        self.save().await?;
        self.shared
            .set_report(self.attempt_ref, AttemptEvent::Exited(report));
        Ok(())
    }

    /// Reads the result files. Adds the job's own error and any warning to the message.
    async fn read_results(&self, result: &mut AttemptOutcome) -> Option<Box<Results>> {
        if result.started.is_none() || !self.shared.runtime.uses_workdir() {
            return None;
        }
        let meta = AttemptMeta::of(&self.assignment, self.shared.options.default_ids);
        let attempt_dir = self.attempt_dir.clone();
        let read = blocking("read results", move || {
            Ok(files::results::read(&attempt_dir, &meta))
        });
        let files = read.await.ok()?;
        let error = files.error.filter(|_| result.outcome != Outcome::Succeeded);
        for note in error.into_iter().chain(files.warning) {
            result.add_note(&note);
        }
        (files.results != Results::default()).then(|| Box::new(files.results))
    }

    /// Changes the owner of files that the container's root has written. Returns the reason if that
    /// is impossible.
    async fn chown_job_dir(&mut self) -> Option<String> {
        if !self.assignment.spec.run_as_root || !self.shared.runtime.uses_workdir() {
            return None;
        }
        // A root process that is still running could write where the user has access.
        if self.run.container_missing || self.is_running().await {
            return Some("the container may still be running".into());
        }
        let mut reason = String::new();
        for _ in 0..CHOWN_TRIES {
            let (shared, attempt_dir) = (self.shared.clone(), self.attempt_dir.clone());
            let chowned = blocking("chown", move || {
                let result = shared.options.storage.chown_to_user(&attempt_dir);
                result.map_err(|error| RuntimeError::Unavailable {
                    call: "change the owner of the job directory",
                    reason: error.to_string(),
                })
            });
            match chowned.await {
                Ok(()) => return None,
                Err(error) => {
                    self.wait_before_retry("change of the job directory's owner", &error)
                        .await;
                    reason = error.to_string();
                }
            }
        }
        Some(reason)
    }

    /// Removes the container before its start. If it has started or is missing, the next inspect
    /// shows that.
    pub(super) async fn remove_unstarted(
        &mut self,
        result: AttemptOutcome,
    ) -> Result<(), StateDbError> {
        match self
            .shared
            .runtime
            .remove_unstarted(&self.attempt_dir)
            .await
        {
            Ok(true) => self.finalize(result).await,
            Ok(false) => Ok(()),
            Err(error) => {
                self.wait_before_retry("remove", &error).await;
                Ok(())
            }
        }
    }

    /// Why output of the current or an earlier step is missing.
    pub(super) async fn missing_output(&self) -> Option<String> {
        let missing = match self.shared.runtime.missing_output(&self.attempt_dir).await {
            Ok(missing) => missing,
            Err(RuntimeError::NotFound) => None,
            Err(error) => Some(error.to_string()),
        };
        missing.or_else(|| self.steps()?.missing_output.clone())
    }

    /// Truncates the logs to the output limit. Adds a note to the message if logs are missing.
    async fn finalize_output(&self, mut result: AttemptOutcome) -> AttemptOutcome {
        if let Some(reason) = self.missing_output().await {
            let message = &mut result.message;
            message.push_str(&format!(" (the logs may be incomplete: {reason})"));
        }
        let (attempt_dir, limit) = (self.attempt_dir.clone(), self.assignment.spec.output_limit);
        if limit.is_none() || !self.shared.runtime.uses_workdir() {
            return result;
        }
        let truncated = blocking("truncate output", move || {
            files::truncate_output(&attempt_dir, limit).map_err(|source| RuntimeError::Io {
                path: attempt_dir.dir.clone(),
                source,
            })
        });
        match truncated.await {
            Ok(true) => limit_exceeded(result, StopCause::OutputLimit),
            Ok(false) => result,
            Err(error) => {
                tracing::warn!(
                    attempt = %self.attempt_ref.attempt,
                    %error,
                    "cannot truncate the logs"
                );
                result
            }
        }
    }

    /// Unmounts the attempt's volumes and secrets.
    async fn unmount_volumes(&self) {
        let spec = &self.assignment.spec;
        if self.assignment.mounts.is_empty()
            && spec.secrets.is_empty()
            && spec.execution().mounts.is_empty()
        {
            return;
        }
        let (shared, attempt_dir) = (self.shared.clone(), self.attempt_dir.clone());
        let assignment = self.assignment.clone();
        let unmounted = blocking("unmount", move || {
            shared.options.volumes.unmount(&attempt_dir, &assignment);
            Ok(())
        });
        if let Err(error) = unmounted.await {
            tracing::warn!(attempt = %self.attempt_ref.attempt, %error, "cannot unmount volumes");
        }
    }

    /// Unmounts its inputs and measures its directory. After the report, because both can be slow.
    async fn measure(&self, has_removed_results: bool) {
        let (shared, attempt_dir) = (self.shared.clone(), self.attempt_dir.clone());
        let (assignment, progress) = (self.assignment.clone(), self.persisted.progress.clone());
        let measured = blocking("measure disk usage", move || {
            if let AttemptProgress::Finished(report) = progress
                && assignment.array.is_some()
                && let Err(error) = shared
                    .options
                    .storage
                    .arrays
                    .recover(&attempt_dir, &Summary::of(&assignment, &report))
            {
                tracing::warn!(%error, "cannot write the record of a task");
            }
            if let Err(error) = shared.options.storage.layers.unmount(&attempt_dir.dir) {
                tracing::warn!(attempt = %attempt_dir.attempt, %error, "cannot unmount the inputs");
            }
            if has_removed_results {
                shared.disk_usage.measure_after_removal(&attempt_dir);
            } else {
                shared.disk_usage.measure(&attempt_dir);
            }
            if let Some(time) = clock::read_with(shared.time_of_head()).corrected_time() {
                let time = UNIX_EPOCH + Duration::from_millis(time.0);
                let _ = File::open(&attempt_dir.dir).and_then(|dir| dir.set_modified(time));
            }
            Ok(())
        });
        if let Err(error) = measured.await {
            tracing::error!(
                attempt = %self.attempt_ref.attempt,
                %error,
                "measuring the disk usage failed"
            );
        }
    }

    /// Waits until the exit is committed, and settles a publication. That removes results from the
    /// node, so the measurement waits a moment for it.
    async fn settle_and_measure(&mut self, is_measured: bool) {
        let inputs = self.inputs.take();
        let local_copy = self.exit.local_copy.take();
        let has_published = local_copy.is_some();
        let mut exit_acked = self.exit_acked.clone();
        let mut settled = pin!(async {
            // Cannot fail: the entry that owns the sender is removed last.
            let _ = exit_acked.wait_for(|acked| *acked).await;
            self.settle_publication().await
        });
        let is_settled = has_published && timeout(SETTLE_TIME, &mut settled).await.is_ok();
        if is_measured {
            self.measure(is_settled).await;
        }
        // The measurement includes them.
        drop(inputs);
        if !is_settled && settled.await {
            let (shared, dir) = (self.shared.clone(), self.attempt_dir.clone());
            let _ = spawn_blocking(move || shared.disk_usage.measure_again(&dir)).await;
        }
        // The next task needs the quota too.
        drop(local_copy);
    }

    pub(super) async fn clean_up(&mut self) -> Result<(), StateDbError> {
        let is_given_back = match &self.persisted.progress {
            AttemptProgress::Finished(report) => report.is_given_back(),
            AttemptProgress::Accepted | AttemptProgress::Running(_) => false,
        };
        while !is_given_back && let Err(error) = self.shared.runtime.remove(&self.attempt_dir).await
        {
            self.wait_before_retry("remove", &error).await;
        }
        let has_directory = self.shared.runtime.uses_workdir();
        if has_directory {
            self.unmount_volumes().await;
            Box::pin(self.unmount_results()).await;
        }
        self.shared.table().mark_removed(self.attempt_ref.attempt);
        if is_given_back {
            self.discard_preparations().await;
        }
        let is_measured = !is_given_back && has_directory && self.recorded_bytes.is_none();
        Box::pin(self.settle_and_measure(is_measured)).await;
        Box::pin(self.settle_checkpoints()).await;
        if let Some(array) = self.array_files.take() {
            array.leave(self.attempt_ref.attempt);
            if self.recorded_bytes == Some(0)
                && let Err(error) = array.sync().await
            {
                tracing::warn!(%error, "cannot sync the records of an array");
            }
        }
        self.shared
            .state_db
            .remove(self.attempt_ref.attempt)
            .await?;
        self.shared.table().remove(self.attempt_ref.attempt);
        Ok(())
    }
}
