//! When the inputs of an attempt are fetched and its outputs copied, and for how long.
//!
//! Neither step is persisted. After a restart of `goagent`, an attempt without a container fetches
//! its inputs again, and one whose exit is not persisted copies its outputs again.

use std::time::Duration;

use agent_core::outcome::{AttemptOutcome, input_failed, not_started};
use agent_core::runtime_error::RuntimeError;
use model::files::staging::Staging;
use model::jobs::attempt::Outcome;
use model::limits::OUTPUT_TIMEOUT_MIN;
use model::unit::Millis;
use runtime::attempt_meta::AttemptMeta;
use tokio::time::Instant;
use transport::message::SecretFile;

use super::AttemptRunner;
use crate::files::disk_usage::QuotaReservation;
use crate::runner::prestart::create_dirs;
use crate::staging::{self, TRANSFER_TIMEOUT, Transfer, TransferError};
use crate::state_db::StateDbError;

/// The inputs of an attempt, once they are in its directory.
pub(super) struct FetchedInputs {
    /// How long that took. It counts against the time limit.
    duration: Duration,
    /// Counts them against the disk quotas until the directory has been measured.
    _quota: QuotaReservation,
}

impl AttemptRunner {
    /// True if the attempt has inputs that were not fetched yet.
    pub(super) fn needs_inputs(&self) -> bool {
        let attachments = self.assignment.spec.attachments();
        let has_uploads = self.shared.runtime.uses_workdir()
            && (!attachments.files.is_empty() || attachments.build.is_some());
        let has_inputs = self
            .staging()
            .is_some_and(|staging| !staging.inputs.is_empty());
        self.inputs.is_none() && !self.is_between_steps() && (has_uploads || has_inputs)
    }

    /// Milliseconds of the time limit that fetching the inputs has used.
    pub(super) fn input_millis(&self) -> u64 {
        let duration = self.inputs.as_ref().map(|inputs| inputs.duration);
        duration.map_or(0, |duration| {
            u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
        })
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
        if self.assignment.spec.attachments().build.is_some() {
            // Like the pull of an image, it serves later jobs too, and is outside the time limit.
            let uploads = self.shared.options.uploads.clone();
            let prepare = move |transfer: &Transfer| transfer.prepare_environment(uploads.as_ref());
            match self.transfer(TRANSFER_TIMEOUT, prepare).await {
                Some(Ok(())) => {}
                Some(Err(error)) => return self.fail_inputs(error).await,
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
        let started = Instant::now();
        let fetched = self.transfer(limit, move |transfer| {
            transfer.fetch_inputs(&secrets, uploads.as_ref(), &storage, &mut quota)?;
            Ok(quota)
        });
        match fetched.await {
            Some(Ok(_quota)) => {
                let duration = started.elapsed();
                self.inputs = Some(FetchedInputs { duration, _quota });
                Ok(())
            }
            Some(Err(error)) => self.fail_inputs(error).await,
            None => Ok(()),
        }
    }

    async fn fail_inputs(&mut self, error: TransferError) -> Result<(), StateDbError> {
        // There is no container yet, so the task can be requeued.
        let result = if error.is_node_fault {
            not_started(&error.message)
        } else {
            input_failed(error.message)
        };
        self.finalize(result).await
    }

    /// Copies the outputs, and changes the outcome if that fails. Returns `None` if a stop request
    /// has interrupted it, which changes the outcome as well.
    pub(super) async fn copy_outputs(&self, mut result: AttemptOutcome) -> Option<AttemptOutcome> {
        if self.assignment.spec.attachments().is_build
            && result.outcome == Outcome::Succeeded
            && self.shared.runtime.uses_workdir()
        {
            let uploads = self.shared.options.uploads.clone();
            let store = move |transfer: &Transfer| transfer.store_environment(uploads.as_ref());
            if let Err(error) = self.transfer(TRANSFER_TIMEOUT, store).await? {
                result.add_note(&error.message);
                result.outcome = Outcome::OutputFailed;
            }
        }
        let has_outputs = self
            .staging()
            .is_some_and(|staging| !staging.outputs.is_empty());
        let has_ended = matches!(
            result.outcome,
            Outcome::Succeeded | Outcome::Failed | Outcome::OutOfMemory | Outcome::TimedOut
        );
        let is_start_error = matches!(
            result.outcome,
            Outcome::StartFailed | Outcome::ImagePullFailed
        );
        let has_ended = has_ended || is_start_error && self.is_between_steps();
        // After a stop without a grace period, the expiry of the lease would go unnoticed, and this
        // attempt could overwrite the outputs of the next one.
        let is_killed = self
            .persisted
            .stop
            .is_some_and(|stop| stop.grace == Millis(0));
        if !has_outputs || !has_ended || is_killed || self.container_missing {
            return Some(result);
        }
        let deadline = self.time_limit_deadline(self.assignment.spec.grace_period);
        let remaining = deadline.map_or(TRANSFER_TIMEOUT, |deadline| deadline - Instant::now());
        let limit = remaining.max(Duration::from_millis(OUTPUT_TIMEOUT_MIN.0));
        let started = Instant::now();
        let secrets = tokio::select! {
            secrets = self.output_secrets(started + limit) => secrets,
            () = self.wait_new_stop() => return None,
        };
        let copied = match secrets {
            Ok(secrets) => {
                let limit = limit.saturating_sub(started.elapsed());
                let copy = move |transfer: &Transfer| transfer.copy_outputs(&secrets);
                self.transfer(limit, copy).await?
            }
            Err(error) => Err(format!("outputs: {error}").into()),
        };
        if let Err(error) = copied {
            result.add_note(&error.message);
            if result.outcome == Outcome::Succeeded {
                result.outcome = Outcome::OutputFailed;
            }
        }
        Some(result)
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

    /// `None` also if the runtime has no job directories.
    fn staging(&self) -> Option<&Staging> {
        let staging = self.assignment.spec.staging.as_deref();
        staging.filter(|_| self.shared.runtime.uses_workdir())
    }

    /// Creates the working directory, and returns the secrets that the inputs need.
    async fn prepare_inputs(&self) -> Result<Vec<SecretFile>, RuntimeError> {
        if let Some(reason) = self.assignment.invalid_reason() {
            return Err(RuntimeError::InvalidRequest { reason });
        }
        let (attempt_dir, assignment) = (self.attempt_dir.clone(), self.assignment.clone());
        create_dirs(self.shared.clone(), attempt_dir, assignment, None).await?;
        if self
            .staging()
            .is_none_or(|staging| staging.secrets.is_empty())
        {
            return Ok(Vec::new());
        }
        self.shared.options.secrets.staging(self.attempt_ref).await
    }

    async fn transfer<T: Send + 'static>(
        &self,
        limit: Duration,
        work: impl FnOnce(&Transfer) -> Result<T, TransferError> + Send + 'static,
    ) -> Option<Result<T, TransferError>> {
        let ids = match AttemptMeta::of(&self.assignment, self.shared.options.default_ids).ids() {
            Ok(ids) => ids,
            Err(error) => return Some(Err(error.to_string().into())),
        };
        let attempt = (self.assignment.clone(), self.attempt_dir.clone(), ids);
        staging::run(
            attempt,
            limit.min(TRANSFER_TIMEOUT),
            self.wait_new_stop(),
            work,
        )
        .await
    }

    /// Waits for a stop request that is not persisted yet.
    async fn wait_new_stop(&self) {
        let mut stops = self.stops.clone();
        // Cannot fail: the attempt table owns the sender until the attempt is removed.
        let _ = stops.wait_for(|stop| *stop != self.persisted.stop).await;
    }
}
