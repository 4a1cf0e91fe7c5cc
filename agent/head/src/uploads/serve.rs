//! Serves the requests of other nodes about uploads. A worker reaches only those of the attempts
//! that are assigned to it.

mod checkpoint;

use std::sync::Arc;
use std::time::Duration;

use blobs::{REQUEST_TIMEOUT, Response};
use bytes::Bytes;
use model::command::{ChangeUpload, UploadChange};
use model::files::image_pin::ImagePin;
use model::files::stored_image::ImageDraft;
use model::files::upload::{Digest, Installed, Part, Upload, entries_in};
use model::jobs::Job;
use model::jobs::assignment::AttemptRef;
use model::limits::{ENTRY_BYTES_MAX, UPLOAD_PARTS_MAX};
use model::nodes::NodeRole;
use model::store::ReplicatedStore;
use model::{Command, LogIndex, NodeId, Rejection, Reply, State};
use tokio::task::JoinSet;
use tokio::time::{sleep, timeout};
use transport::limits::UPLOAD_STREAMS_MAX;
use transport::message::{UploadError, UploadOperation, UploadRequest, UploadResponse};
use transport::{Connection, Stream, TransportError};

use super::Uploads;

/// A connection without requests is closed after this time.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// How long a request waits until this head has applied the entry that it names.
const APPLY_TIMEOUT: Duration = Duration::from_secs(3);

impl Uploads {
    /// Serves one node's connection until it is closed or idle.
    pub async fn serve(self: Arc<Self>, connection: Connection) {
        let Some(peer) = connection.peer() else {
            return;
        };
        let mut requests = JoinSet::new();
        loop {
            tokio::select! {
                stream = connection.accept(), if requests.len() < UPLOAD_STREAMS_MAX as usize => {
                    let Ok(stream) = stream else { return };
                    let exchange = self.clone().exchange(peer.node, peer.role, stream);
                    requests.spawn(timeout(REQUEST_TIMEOUT, exchange));
                }
                Some(_) = requests.join_next() => {}
                () = sleep(IDLE_TIMEOUT) => return connection.close("idle"),
            }
        }
    }

    async fn exchange(
        self: Arc<Self>,
        node: NodeId,
        role: NodeRole,
        mut stream: Stream,
    ) -> Result<(), TransportError> {
        // Heads take no permit: one that holds a permit may be waiting for this one.
        let _permit = match role {
            NodeRole::Worker => self.worker_requests.acquire().await.ok(),
            NodeRole::Head => None,
        };
        let Some(request) = stream
            .receiver
            .receive_authorized::<UploadRequest>()
            .await?
        else {
            return Ok(());
        };
        let content = stream.receiver.receive_bytes().await?.unwrap_or_default();
        let result = Box::pin(async {
            self.wait_applied(request.index).await?;
            match request.attempt {
                Some(attempt) => {
                    self.serve_attempt(node, attempt, request.operation, content)
                        .await
                }
                None if role == NodeRole::Head => self.serve_head(request, content).await,
                None => Err(denied()),
            }
        })
        .await;
        stream
            .sender
            .send(&result.as_ref().map(|response| &response.message))
            .await?;
        let content = result.map(|response| response.content).unwrap_or_default();
        stream.sender.send_bytes(&content).await?;
        stream.sender.finish()?;
        // The content is in memory until the node has received it.
        stream.sender.stopped().await;
        Ok(())
    }

    async fn serve_head(
        &self,
        request: UploadRequest,
        content: Bytes,
    ) -> Result<Response, UploadError> {
        let user = &request.user;
        Ok(match request.operation {
            UploadOperation::Read(blob) => self.read_local(user, blob).await?.into(),
            UploadOperation::Write(blob) if self.raft.read().uploads().has_blob(user, blob) => {
                self.write_new(user, blob, content).await?;
                UploadResponse::Done.into()
            }
            UploadOperation::Missing(id) => {
                UploadResponse::Missing(self.missing_here(user, id).await?).into()
            }
            UploadOperation::Backlog => {
                let backlog = self.current_backlog();
                UploadResponse::Backlog(backlog.blobs, backlog.has_no_room).into()
            }
            UploadOperation::Find(blobs) => {
                UploadResponse::Missing(self.lacking_here(user, blobs).await?).into()
            }
            _ => return Err(denied()),
        })
    }

    async fn serve_attempt(
        &self,
        node: NodeId,
        attempt: AttemptRef,
        operation: UploadOperation,
        content: Bytes,
    ) -> Result<Response, UploadError> {
        let state = self.raft.read();
        let job = state.job_of_attempt(node, attempt).ok_or_else(denied)?;
        let attachments = job.spec.attachments();
        let is_saving = matches!(
            operation,
            UploadOperation::SaveCheckpoint(..) | UploadOperation::Write(_)
        );
        if !attachments.is_build && !is_saving {
            check_uploads(&state, job)?;
        }
        let checkpoints = state.task_checkpoints(&job.owner, attempt.attempt.task);
        let uploads = || {
            let checkpoints = checkpoints.into_iter().flat_map(|own| own.both());
            let checkpoints = checkpoints.filter_map(|own| own.upload());
            attachments
                .needed(&job.owner)
                .chain(checkpoints.map(|id| (job.owner.clone(), id)))
                .filter_map(|(owner, id)| Some((state.uploads().get(&owner, id)?, owner, id)))
        };
        let upload = |id: Option<Digest>| {
            uploads()
                .find_map(|(upload, _, own)| (Some(own) == id).then_some(upload))
                .ok_or_else(denied)
        };
        // This head may not have applied the parts of a new environment or image yet.
        let unknown = || UploadError::unavailable("the job has no such blob");
        let owner_of = |blob| {
            uploads()
                .find_map(|(upload, owner, _)| {
                    upload.blobs().any(|own| own == blob).then_some(owner)
                })
                .ok_or_else(unknown)
        };
        Ok(match operation {
            UploadOperation::Describe(id) => {
                UploadResponse::Upload(upload(Some(id))?.clone()).into()
            }
            UploadOperation::Read(blob) => self.read_local(&owner_of(blob)?, blob).await?.into(),
            UploadOperation::PinImage(reference, found) => {
                self.pin_image(job, reference, found).await?.into()
            }
            UploadOperation::SaveImage(draft) => self.save_image(&state, job, draft).await?.into(),
            UploadOperation::SaveCheckpoint(archive, parts) => self
                .save_checkpoint(job, attempt, archive, parts)
                .await?
                .into(),
            UploadOperation::Entry => self
                .entry(
                    job,
                    upload(attachments.entries)?,
                    attempt.attempt.task.index,
                )
                .await?
                .into(),
            UploadOperation::Write(blob)
                if attachments.is_build
                    || attachments.images().save_as.is_some()
                    || job.spec.checkpoint().is_some() =>
            {
                if !state.uploads().has_blob(&job.owner, blob) {
                    return Err(unknown());
                }
                self.write_majority(&job.owner, blob, content).await?;
                UploadResponse::Done.into()
            }
            UploadOperation::Built(installed, parts) if attachments.is_build => self
                .record_build(job, upload(attachments.environment)?, installed, parts)
                .await?
                .into(),
            _ => return Err(denied()),
        })
    }

    async fn entry(&self, job: &Job, upload: &Upload, index: u32) -> Result<Bytes, UploadError> {
        let invalid = || UploadError::Rejected(format!("the upload has no valid entry {index}"));
        let (blob, position) = upload.locate_entry(index).ok_or_else(invalid)?;
        let content = self.read_local(&job.owner, blob).await?;
        let columns = job.spec.attachments().columns.len();
        let entry = entries_in(&content).nth(position).filter(|entry| {
            entry.len() <= ENTRY_BYTES_MAX
                && (columns == 0 || entry.split(model::row::SEPARATOR).count() == columns)
        });
        Ok(Bytes::copy_from_slice(
            entry.ok_or_else(invalid)?.as_bytes(),
        ))
    }

    async fn record_build(
        &self,
        job: &Job,
        upload: &Upload,
        installed: Installed,
        parts: Vec<Part>,
    ) -> Result<UploadResponse, UploadError> {
        let id = job.spec.attachments().environment.ok_or_else(denied)?;
        if parts.len() > UPLOAD_PARTS_MAX {
            return Err(UploadError::Rejected("the environment is too large".into()));
        }
        if *upload.parts != parts {
            self.change(
                job,
                id,
                UploadChange::Built {
                    build: job.id,
                    installed,
                    parts,
                },
            )
            .await?;
        }
        let missing = self.missing_on_majority(&job.owner, id).await?;
        if missing.is_empty() {
            self.change(job, id, UploadChange::Complete).await?;
        }
        Ok(UploadResponse::Missing(missing))
    }

    async fn change(&self, job: &Job, id: Digest, change: UploadChange) -> Result<(), UploadError> {
        let command = Command::ChangeUpload(Box::new(ChangeUpload {
            user: job.owner.clone(),
            id,
            change,
        }));
        self.commit(command).await
    }

    async fn pin_image(
        &self,
        job: &Job,
        reference: String,
        found: Option<Box<ImagePin>>,
    ) -> Result<UploadResponse, UploadError> {
        if !job.spec.references().any(|own| *own == reference) {
            return Err(denied());
        }
        if let Some(pin) = found.filter(|_| !job.spec.images().pins.contains_key(&reference)) {
            self.commit(Command::PinImage(job.id, (reference.clone(), *pin).into()))
                .await?;
        }
        let state = self.raft.read();
        Ok(UploadResponse::Pin(
            state
                .job(job.id)
                .ok_or_else(denied)?
                .spec
                .images()
                .pins
                .get(&reference)
                .copied(),
        ))
    }

    async fn save_image(
        &self,
        state: &State,
        job: &Job,
        draft: ImageDraft,
    ) -> Result<UploadResponse, UploadError> {
        let name = job
            .spec
            .images()
            .save_as
            .as_ref()
            .filter(|_| job.cancel.is_none())
            .ok_or_else(denied)?;
        let image = api::NewImage::new(state, &job.owner, name, draft).map_err(rejected)?;
        if let Some(create) = image.create {
            self.commit(create).await?;
        }
        let (blob, config) = image.config;
        self.write_majority(&job.owner, blob, config).await?;
        let missing = self.missing_on_majority(&job.owner, image.id).await?;
        if missing.is_empty() {
            self.commit(image.complete).await?;
        }
        Ok(UploadResponse::Missing(missing))
    }

    async fn commit(&self, command: Command) -> Result<(), UploadError> {
        let committed = self
            .raft
            .propose(command)
            .await
            .map_err(UploadError::unavailable)?;
        match committed.reply {
            Reply::Rejected(rejection) => Err(rejected(rejection)),
            _ => self.wait_applied(committed.index).await,
        }
    }

    async fn wait_applied(&self, index: LogIndex) -> Result<(), UploadError> {
        let applied = self.raft.wait_applied(LogIndex(index.0.saturating_sub(1)));
        match timeout(APPLY_TIMEOUT, applied).await {
            Ok(applied) if applied >= index => Ok(()),
            Ok(_) | Err(_) => Err(UploadError::unavailable("the head is behind the leader")),
        }
    }
}

/// Fails if an upload of a job is lost, or its environment is being built again after a loss.
fn check_uploads(state: &State, job: &Job) -> Result<(), UploadError> {
    let ids = job.spec.attachments().ids();
    for upload in ids.filter_map(|id| state.uploads().get(&job.owner, id)) {
        if let Some(message) = upload.loss_message() {
            return Err(UploadError::Rejected(message));
        }
        if let Some(built) = upload.environment().filter(|_| !upload.is_complete) {
            let build = built.build;
            return Err(match state.job(build) {
                Some(_) => UploadError::unavailable(format!("job {build} still builds it")),
                None => UploadError::Rejected(format!(
                    "its build, job {build}, has failed: submit with its file again"
                )),
            });
        }
    }
    Ok(())
}

fn rejected(rejection: Rejection) -> UploadError {
    UploadError::Rejected(match rejection {
        Rejection::Invalid { message, .. }
        | Rejection::QuotaExceeded { message, .. }
        | Rejection::Forbidden { what: message } => message,
        other => format!("{other:?}"),
    })
}

fn denied() -> UploadError {
    UploadError::Rejected("the node may not access this upload, or no longer".into())
}
