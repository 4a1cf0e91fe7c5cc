//! Serves the requests of other nodes about uploads. A worker reaches only those of the attempts
//! that are assigned to it.

use std::sync::Arc;
use std::time::Duration;

use blobs::{REQUEST_TIMEOUT, Response};
use bytes::Bytes;
use model::command::{ChangeUpload, UploadChange};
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
                self.write_local(user, blob, content).await?;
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
        if !attachments.is_build {
            check_uploads(&state, job)?;
        }
        let upload = |id: Option<Digest>| {
            let id = id.filter(|id| attachments.ids().any(|own| own == *id));
            id.and_then(|id| state.uploads().get(&job.owner, id))
                .ok_or_else(denied)
        };
        let require_blob = |blob| {
            let mut uploads = attachments.ids().flat_map(|id| upload(Some(id)));
            let is_own = uploads.any(|upload| upload.blobs().any(|own| own == blob));
            // This head may not have applied the parts of a new environment yet.
            is_own
                .then_some(())
                .ok_or_else(|| UploadError::unavailable("the job has no such blob"))
        };
        Ok(match operation {
            UploadOperation::Describe(id) => {
                UploadResponse::Upload(upload(Some(id))?.clone()).into()
            }
            UploadOperation::Read(blob) => {
                require_blob(blob)?;
                self.read_local(&job.owner, blob).await?.into()
            }
            UploadOperation::Entry => self
                .entry(
                    job,
                    upload(attachments.entries)?,
                    attempt.attempt.task.index,
                )
                .await?
                .into(),
            UploadOperation::Write(blob) if attachments.is_build => {
                require_blob(blob)?;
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
        let committed = self
            .raft
            .propose(command)
            .await
            .map_err(UploadError::unavailable)?;
        match committed.reply {
            Reply::Rejected(
                Rejection::Invalid { message, .. } | Rejection::QuotaExceeded { message, .. },
            ) => Err(UploadError::Rejected(message)),
            Reply::Rejected(other) => Err(UploadError::Rejected(format!("{other:?}"))),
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

fn denied() -> UploadError {
    UploadError::Rejected("the node may not access this upload, or no longer".into())
}
