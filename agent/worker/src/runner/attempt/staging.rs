//! When the inputs of an attempt are fetched and its outputs copied, and for how long.

use std::convert::Infallible;
use std::sync::atomic::Ordering;
use std::time::Duration;

use agent_core::outcome::{AttemptOutcome, input_failed, not_started};
use agent_core::runtime_error::RuntimeError;
use model::files::fingerprint::InputsDigest;
use model::files::staging::Staging;
use model::jobs::attempt::Outcome;
use model::limits::OUTPUT_TIMEOUT_MIN;
use model::since;
use runtime::attempt_meta::AttemptMeta;
use tokio::time::{Instant, timeout};
use transport::message::SecretFile;

use super::AttemptRunner;
use crate::availability::Owner;
use crate::files::disk_usage::QuotaReservation;
use crate::files::layers::{Layer, Layers, Link};
use crate::runner::prestart::create_dirs;
use crate::staging::{self, InputStorage, TRANSFER_TIMEOUT, Transfer, TransferError};
use crate::state_db::StateDbError;

/// How long outputs may delay the news that their task has started.
const START_REPORT_DELAY: Duration = Duration::from_secs(1);
/// How long the destinations of outputs may delay a start.
const PROBE_TIMEOUT: Duration = Duration::from_secs(5);

/// The inputs of an attempt, once they are in its directory.
pub(super) struct FetchedInputs {
    /// How long that took. It counts against the time limit.
    duration: Duration,
    /// Counts them against the disk quotas until the directory has been measured.
    _quota: QuotaReservation,
    /// What was left out or replaced, until the log has it.
    notes: Vec<String>,
    /// What it has read on volumes.
    digest: InputsDigest,
}

impl AttemptRunner {
    /// Milliseconds of the time limit that fetching the inputs has used.
    pub(super) fn input_millis(&self) -> u64 {
        let duration = self.inputs.as_ref().map(|inputs| inputs.duration);
        duration.map_or(0, |duration| {
            u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
        })
    }

    /// Records what a program that has succeeded has read on volumes. It fails if a path that it
    /// watches has changed.
    pub(super) async fn record_inputs(&mut self, result: &mut AttemptOutcome) {
        if result.outcome != Outcome::Succeeded {
            return;
        }
        let mut read = Some(self.fetched_digest().await);
        if !self
            .assignment
            .spec
            .attachments()
            .lineage()
            .watched()
            .is_empty()
        {
            let owner = Owner::of(&self.assignment, self.shared.options.default_ids);
            let uploads = self.shared.options.uploads.clone();
            let check = move |own: &Transfer| own.check_watched(&owner, uploads.as_ref(), read);
            match self.run_to_end(check).await {
                Ok(all) => read = all,
                Err(message) => {
                    result.outcome = Outcome::InputFailed;
                    result.add_note(&message);
                    return;
                }
            }
        }
        let is_recorded = self.shared.cluster_version.load(Ordering::Relaxed) >= since::STUDIES;
        if is_recorded && read.is_some_and(|read| read != InputsDigest::default()) {
            self.exit.results.get_or_insert_default().inputs = read;
        }
    }

    async fn fetched_digest(&self) -> InputsDigest {
        if let Some(inputs) = &self.inputs {
            return inputs.digest;
        }
        if self.staging().is_none() {
            return InputsDigest::default();
        }
        // The daemon has restarted.
        let storage = self.shared.options.storage.clone();
        let attempt = self.attempt_ref.attempt;
        let stored = tokio::task::spawn_blocking(move || storage.read_by(attempt)).await;
        stored.ok().flatten().unwrap_or_default()
    }

    /// Writes the notes about the inputs to the log. Creating the container would remove them.
    pub(super) async fn log_input_notes(&mut self) {
        if let Some(inputs) = &mut self.inputs {
            for note in std::mem::take(&mut inputs.notes) {
                Box::pin(self.log_error(format!("goagent: {note}"))).await;
            }
        }
    }

    /// Fetches the inputs, or finishes the attempt if that fails. Returns early on a stop request.
    pub(super) async fn fetch_inputs(&mut self) -> Result<(), StateDbError> {
        let prepared = tokio::select! {
            prepared = self.prepare_inputs() => prepared,
            () = self.wait_new_stop() => return Ok(()),
        };
        let secrets = match prepared {
            Ok(secrets) => secrets,
            Err(RuntimeError::Secret { reason }) => {
                return self
                    .finalize(input_failed(format!("inputs: {reason}")))
                    .await;
            }
            Err(error) => return self.handle_start_error("prepare inputs", Err(error)).await,
        };
        let warnings = match self.probe_outputs(&secrets).await {
            Some(Ok(warnings)) => warnings,
            Some(Err(error)) => return self.fail_early(Outcome::OutputFailed, error).await,
            None => return Ok(()),
        };
        match self.prepare_publishing().await {
            Some(Ok(())) => {}
            Some(Err(error)) => return self.fail_early(Outcome::OutputFailed, error).await,
            None => return Ok(()),
        }
        if self.assignment.spec.attachments().build.is_some() {
            // Like the pull of an image, it serves later jobs too, and is outside the time limit.
            let uploads = self.shared.options.uploads.clone();
            let prepare = move |transfer: &Transfer| transfer.prepare_environment(uploads.as_ref());
            match self.transfer(TRANSFER_TIMEOUT, prepare).await {
                Some(Ok(())) => {}
                Some(Err(error)) => return self.fail_early(Outcome::InputFailed, error).await,
                None => return Ok(()),
            }
        }
        let access = self.assignment.staging.as_ref();
        let quotas = access.map(|access| access.disk_quotas.clone());
        let mut quota = self
            .shared
            .disk_usage
            .reservation(quotas.unwrap_or_default());
        let storage = self.shared.options.storage.clone();
        let uploads = self.shared.options.uploads.clone();
        let limit = self.assignment.spec.time_limit;
        let limit = limit.map_or(TRANSFER_TIMEOUT, |limit| Duration::from_millis(limit.0));
        let owner = self
            .has_input_layer()
            .await
            .then(|| AttemptMeta::of(&self.assignment, self.shared.options.default_ids));
        let calls = self.shared.options.calls.clone();
        let can_mount = self.can_mount_results();
        let started = Instant::now();
        let fetched = self.transfer(limit, move |transfer| {
            let node = InputStorage {
                cache: uploads.as_ref(),
                calls: calls.as_deref(),
                storage: &storage,
                layer_owner: owner.as_ref(),
                can_mount,
            };
            let (notes, digest) = transfer.fetch_inputs(&secrets, &node, &mut quota)?;
            Ok((quota, [warnings, notes].concat(), digest))
        });
        match fetched.await {
            Some(Ok((_quota, notes, digest))) => {
                let duration = started.elapsed();
                self.run.stages.inputs = false;
                self.inputs = Some(FetchedInputs {
                    duration,
                    _quota,
                    notes,
                    digest,
                });
                Ok(())
            }
            Some(Err(error)) => self.fail_early(Outcome::InputFailed, error).await,
            None => Ok(()),
        }
    }

    /// Returns warnings for the log; `None` after a stop request. A slow destination is no error.
    async fn probe_outputs(
        &self,
        secrets: &[SecretFile],
    ) -> Option<Result<Vec<String>, TransferError>> {
        if self
            .staging()
            .is_none_or(|staging| staging.outputs.is_empty())
        {
            return Some(Ok(Vec::new()));
        }
        let secrets = secrets.to_vec();
        let uploads = self.shared.options.uploads.clone();
        let probe = move |transfer: &Transfer| transfer.probe_outputs(&secrets, uploads.as_ref());
        let probed = timeout(PROBE_TIMEOUT, self.transfer(TRANSFER_TIMEOUT, probe)).await;
        probed.unwrap_or(Some(Ok(Vec::new())))
    }

    /// Creates the directory of a prefetched task over a layer that the node has.
    pub(super) async fn mount_ahead(&mut self) {
        self.run.mounts_ahead = false;
        let spec = &self.assignment.spec;
        let has_only_uploads =
            spec.staging.is_none() && spec.attachments().lineage().inputs.is_empty();
        if !has_only_uploads
            || self.assignment.invalid_reason().is_some()
            || !self.has_input_layer().await
        {
            return;
        }
        let (shared, dir, assignment) = (
            self.shared.clone(),
            self.attempt_dir.clone(),
            self.assignment.clone(),
        );
        let mount = move || {
            let (storage, ids) = (&shared.options.storage, shared.options.default_ids);
            if dir.dir.exists() || storage.is_low_on_space() {
                return None;
            }
            storage.create(&dir, &assignment, ids).ok()?;
            let key = Layers::key(&assignment, &AttemptMeta::of(&assignment, ids));
            storage
                .layers
                .link(&dir.dir, Link::Uploads, key)
                .ok()
                .filter(Layer::is_complete)?;
            storage.layers.mount(&dir.dir, true).ok()
        };
        let is_mounted = matches!(tokio::task::spawn_blocking(mount).await, Ok(Some(())));
        if is_mounted && self.assignment.spec.attachments().build.is_none() {
            let _quota = self.shared.disk_usage.reservation(Vec::new());
            self.run.stages.inputs = false;
            self.inputs = Some(FetchedInputs {
                notes: Vec::new(),
                digest: InputsDigest::default(),
                duration: Duration::ZERO,
                _quota,
            });
        }
    }

    /// False if the attempt gets its own copy of its uploads and results. ADR 58 has the reasons.
    async fn has_input_layer(&self) -> bool {
        let (shared, spec) = (&self.shared, &self.assignment.spec);
        let takes_results = !spec.attachments().lineage().inputs.is_empty();
        if spec.attachments().files.is_empty() && !takes_results {
            return false;
        }
        // A layer has the one list of uploads for all its tasks.
        if spec.attachments().lineage().row_upload().is_some() {
            return false;
        }
        let layers = &shared.options.storage.layers;
        // An earlier try has decided.
        if layers.linked(&self.attempt_dir.dir).is_ok() {
            return true;
        }
        let has_quota = self
            .assignment
            .staging
            .iter()
            .any(|access| !access.disk_quotas.is_empty());
        if spec.run_as_root
            || has_quota && self.assignment.array.is_none()
            || !layers.is_local(&self.attempt_dir.dir)
        {
            return false;
        }
        shared.probe_overlays().await
    }

    async fn fail_early(
        &mut self,
        outcome: Outcome,
        error: TransferError,
    ) -> Result<(), StateDbError> {
        // There is no container yet, so the task can be requeued.
        let result = if error.is_node_fault {
            not_started(&error.message)
        } else {
            AttemptOutcome::new(outcome, error.message)
        };
        self.finalize(result).await
    }

    /// Copies the outputs, and saves the image. Returns early on a stop request.
    pub(super) async fn copy_outputs(&mut self, outcome: Outcome) {
        let mut copied = self.transfer_outputs(outcome).await;
        if outcome == Outcome::Succeeded
            && self.assignment.spec.images().save_as.is_some()
            && matches!(copied, Some(Ok(())))
        {
            let shared = self.shared.clone();
            let save = move |transfer: &Transfer| {
                transfer.save_image(shared.options.uploads.as_ref(), &*shared.runtime)
            };
            copied = self.transfer(TRANSFER_TIMEOUT, save).await;
        }
        if outcome == Outcome::Succeeded && matches!(copied, Some(Ok(()))) {
            copied = self.publish_results().await;
        }
        if let Some(copied) = copied {
            self.exit.outputs_copied = Some(copied.is_ok());
            self.exit.at = Some(agent_core::clock::now());
            self.run.on_outputs(copied.map_err(|error| error.message));
        }
    }

    async fn transfer_outputs(&mut self, outcome: Outcome) -> Option<Result<(), TransferError>> {
        if self.assignment.spec.attachments().is_build {
            if outcome != Outcome::Succeeded {
                return Some(Ok(()));
            }
            let uploads = self.shared.options.uploads.clone();
            let store = move |transfer: &Transfer| transfer.store_environment(uploads.as_ref());
            return self.transfer(TRANSFER_TIMEOUT, store).await;
        }
        if self
            .staging()
            .is_none_or(|staging| staging.outputs.is_empty())
        {
            return Some(Ok(()));
        }
        let limit = self.output_time_limit();
        let started = Instant::now();
        let secrets = tokio::select! {
            secrets = self.output_secrets(started + limit) => secrets,
            () = self.wait_new_stop() => return None,
        };
        match secrets {
            Ok(secrets) => {
                let limit = limit.saturating_sub(started.elapsed());
                let uploads = self.shared.options.uploads.clone();
                let exit = self.run.exit_status();
                let is_step = self.assignment.spec.attachments().lineage().step.is_some();
                let copy = move |transfer: &Transfer| {
                    let copied =
                        transfer.copy_outputs(outcome, &exit, &secrets, uploads.as_ref())?;
                    if is_step && copied.result.is_ok() {
                        return Ok((copied, transfer.output_marks(uploads.as_ref())?));
                    }
                    Ok((copied, Vec::new()))
                };
                let (copied, marks) = match self.transfer(limit, copy).await? {
                    Ok(copied) => copied,
                    Err(error) => return Some(Err(error)),
                };
                if !marks.is_empty() {
                    self.exit.results.get_or_insert_default().output_marks = marks;
                }
                for note in copied.notes {
                    Box::pin(self.log_error(format!("goagent: {note}"))).await;
                }
                Some(copied.result)
            }
            Err(error) => Some(Err(format!("outputs: {error}").into())),
        }
    }

    pub(super) fn output_time_limit(&self) -> Duration {
        let deadline = self.time_limit_deadline(self.assignment.spec.grace_period);
        let remaining = deadline.map_or(TRANSFER_TIMEOUT, |deadline| deadline - Instant::now());
        remaining.max(Duration::from_millis(OUTPUT_TIMEOUT_MIN.0))
    }

    /// Returns the secrets that the outputs need. Waits for a head until the deadline.
    async fn output_secrets(&self, deadline: Instant) -> Result<Vec<SecretFile>, RuntimeError> {
        if !self.staging().is_some_and(Staging::outputs_need_secrets) {
            return Ok(Vec::new());
        }
        loop {
            match self.shared.options.secrets.staging(self.attempt_ref).await {
                Err(RuntimeError::NoHeadAvailable { .. }) if Instant::now() < deadline => {}
                result => return result,
            }
        }
    }

    fn staging(&self) -> Option<&Staging> {
        self.assignment.spec.staging.as_deref()
    }

    /// Creates the working directory, and returns the secrets that the inputs need.
    async fn prepare_inputs(&self) -> Result<Vec<SecretFile>, RuntimeError> {
        if let Some(reason) = self.assignment.invalid_reason() {
            return Err(RuntimeError::InvalidRequest { reason });
        }
        let (attempt_dir, assignment) = (self.attempt_dir.clone(), self.assignment.clone());
        let created = create_dirs(self.shared.clone(), attempt_dir, assignment, None);
        self.in_directory(created).await?;
        if self
            .staging()
            .is_none_or(|staging| staging.secrets.is_empty())
        {
            return Ok(Vec::new());
        }
        match self.shared.options.secrets.staging(self.attempt_ref).await {
            // Only the probe would need them now.
            Err(_) if self.staging().is_some_and(|own| own.inputs.is_empty()) => Ok(Vec::new()),
            secrets => secrets,
        }
    }

    /// Runs a transfer; `None` after a stop request.
    pub(super) async fn transfer<T: Send + 'static>(
        &self,
        limit: Duration,
        work: impl FnOnce(&Transfer) -> Result<T, TransferError> + Send + 'static,
    ) -> Option<Result<T, TransferError>> {
        let stopped = async {
            tokio::select! {
                () = self.wait_new_stop() => {}
                never = self.report_late_start() => match never {},
            }
        };
        self.transfer_until(limit, stopped, work).await
    }

    /// Tells the heads that a task has started, if its outputs delay the report of its exit.
    async fn report_late_start(&self) -> Infallible {
        if let Some(started) = &self.exit.unreported_start {
            tokio::time::sleep(START_REPORT_DELAY).await;
            // The record of the exit meets the same error.
            if self.save().await.is_ok() {
                self.report_start(started.clone());
            }
        }
        std::future::pending().await
    }

    pub(super) async fn transfer_until<T: Send + 'static>(
        &self,
        limit: Duration,
        stopped: impl Future<Output = ()>,
        work: impl FnOnce(&Transfer) -> Result<T, TransferError> + Send + 'static,
    ) -> Option<Result<T, TransferError>> {
        let ids = match AttemptMeta::of(&self.assignment, self.shared.options.default_ids).ids() {
            Ok(ids) => ids,
            Err(error) => return Some(Err(error.to_string().into())),
        };
        let attempt = (self.assignment.clone(), self.attempt_dir.clone(), ids);
        staging::run(
            attempt,
            self.durability(),
            self.shared.options.watcher.clone(),
            limit.min(TRANSFER_TIMEOUT),
            stopped,
            work,
        )
        .await
    }

    /// Waits for a stop request that is not persisted yet.
    pub(super) async fn wait_new_stop(&self) {
        let mut stops = self.stops.clone();
        // Cannot fail: the attempt table owns the sender until the attempt is removed.
        let _ = stops.wait_for(|stop| *stop != self.persisted.stop).await;
    }
}
