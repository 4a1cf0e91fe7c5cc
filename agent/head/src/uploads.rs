//! The blobs of uploads on a head (`docs/adr/0045-uploads.md`).
//!
//! A new blob is written to a majority of the voters. In the background, each head fetches the
//! blobs of complete uploads that it lacks, and removes those that the state no longer has.

mod serve;

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use api::BackendError;
use api::backend::files::{FileError, UploadBackend};
use blobs::{Client, Response, Store};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
use model::files::upload::{Blob, Digest};
use model::store::{BoxFuture, ReplicatedStore};
use model::users::UserName;
use model::{NodeId, State};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use transport::message::{HeadAddr, UploadError, UploadOperation, UploadRequest, UploadResponse};

use crate::sessions::Sessions;

/// Interval at which the blobs are compared with the state, if its uploads have changed.
const SYNC_INTERVAL: Duration = Duration::from_secs(1);
/// The same if they have not, which finds blobs that were removed as damaged.
const FULL_SYNC_INTERVAL: Duration = Duration::from_secs(30);
/// Requests of workers that are served at once. Each holds one blob in memory.
const WORKER_REQUESTS_MAX: usize = 24;

/// The blobs of one head.
pub struct Uploads {
    raft: raft::RaftNode,
    sessions: Arc<Sessions>,
    client: Arc<Client>,
    store: Arc<Store>,
    worker_requests: Semaphore,
    /// The head that has last failed to store a blob. It is asked after the others.
    last_failed: AtomicU64,
}

impl Uploads {
    /// Creates the service. [`Uploads::run`] must run beside it.
    pub fn new(
        raft: raft::RaftNode,
        sessions: Arc<Sessions>,
        client: Arc<Client>,
        store: Store,
    ) -> Arc<Uploads> {
        Arc::new(Uploads {
            raft,
            sessions,
            client,
            store: Arc::new(store),
            last_failed: AtomicU64::new(0),
            worker_requests: Semaphore::new(WORKER_REQUESTS_MAX),
        })
    }

    /// Fetches and removes blobs as the state requires, until dropped.
    pub async fn run(self: Arc<Self>) {
        let mut synced = None;
        loop {
            sleep(SYNC_INTERVAL).await;
            let uploads = self.raft.read().uploads().clone();
            let is_current = synced.as_ref().is_some_and(|(earlier, at)| {
                let is_recent = Instant::now() < *at + FULL_SYNC_INTERVAL;
                uploads.is_same(earlier) && (is_recent || uploads.users().next().is_none())
            });
            // A head that is behind may have blobs of uploads that it does not know yet.
            if is_current || self.raft.barrier().await.is_err() {
                continue;
            }
            let this = self.clone();
            let sweep = move || {
                this.store
                    .retain(|user, blob, _| this.raft.read().uploads().has_blob(user, blob))
            };
            if let Err(error) = spawn_blocking(sweep).await {
                tracing::error!(%error, "cannot remove unused blobs");
            }
            self.fetch_backlog().await;
            synced = Some((uploads, Instant::now()));
        }
    }

    async fn fetch_backlog(&self) {
        let mut last_error = None;
        for (user, blob) in self.backlog().await {
            let copy = async {
                self.write_local(&user, blob, self.read_any(&user, blob).await?)
                    .await
            };
            last_error = copy.await.err().or(last_error);
            if last_error == Some(UploadError::NoSpace) {
                break;
            }
        }
        if let Some(error) = last_error {
            tracing::warn!(%error, "cannot fetch all uploads from the other heads");
        }
    }

    /// The blobs of complete uploads that this head lacks.
    async fn backlog(&self) -> Vec<(UserName, Blob)> {
        let state = self.raft.read();
        let store = self.store.clone();
        let list = move || {
            needed_blobs(&state)
                .filter(|(user, blob)| !store.has(user, *blob))
                .map(|(user, blob)| (user.clone(), blob))
                .collect()
        };
        spawn_blocking(list).await.unwrap_or_default()
    }

    /// True if a head responds, and no majority of the other voters has all blobs.
    pub(crate) async fn is_source(&self, node: NodeId) -> bool {
        if self.backlog_of(node).await.is_none() {
            return false;
        }
        let mut voters = self.voters();
        voters.remove(&node);
        let backlogs = join_all(voters.iter().map(|voter| self.backlog_of(*voter))).await;
        let caught_up = backlogs
            .into_iter()
            .flatten()
            .filter(|backlog| *backlog == 0)
            .count();
        self.raft.read().uploads().users().next().is_some() && caught_up <= voters.len() / 2
    }

    async fn backlog_of(&self, node: NodeId) -> Option<usize> {
        if node == self.raft.status().node {
            return Some(self.backlog().await.len());
        }
        let head = self.peers().into_iter().find(|head| head.node == node)?;
        match self
            .call(&head, &UserName::default(), UploadOperation::Backlog, &[])
            .await
            .ok()?
            .message
        {
            UploadResponse::Backlog(count) => Some(count),
            _ => None,
        }
    }

    /// Like [`Uploads::read_any`]. `None` if the blob is no longer needed, or all other voters
    /// respond and it still cannot be read.
    pub(crate) async fn read_unless_lost(
        &self,
        user: &UserName,
        blob: Blob,
    ) -> Result<Option<Bytes>, UploadError> {
        let error = match self.read_any(user, blob).await {
            Ok(content) => return Ok(Some(content)),
            Err(error) => error,
        };
        if !self.raft.read().uploads().has_blob(user, blob) {
            return Ok(None);
        }
        let backlogs = join_all(
            self.voters()
                .into_iter()
                .map(|voter| self.backlog_of(voter)),
        )
        .await;
        match self.read_any(user, blob).await {
            Ok(content) => Ok(Some(content)),
            Err(_) if backlogs.iter().all(|backlog| *backlog > Some(0)) => Ok(None),
            Err(_) => Err(error),
        }
    }

    /// Reads a blob here, or else from another head.
    async fn read_any(&self, user: &UserName, blob: Blob) -> Result<Bytes, UploadError> {
        let mut result = self.read_local(user, blob).await;
        for head in self.peers() {
            if result.is_ok() {
                break;
            }
            let response = self
                .call(&head, user, UploadOperation::Read(blob), &[])
                .await;
            result = response.map(|response| response.content);
        }
        result
    }

    async fn read_local(&self, user: &UserName, blob: Blob) -> Result<Bytes, UploadError> {
        let store = self.store.clone();
        let user = user.clone();
        let content = spawn_blocking(move || store.read(&user, blob))
            .await
            .ok()
            .flatten();
        content.ok_or_else(|| {
            UploadError::unavailable("no head that responds has this part of the upload")
        })
    }

    /// Verifies a blob, and writes it to a majority of the voters.
    async fn write_majority(
        &self,
        user: &UserName,
        blob: Blob,
        content: Bytes,
    ) -> Result<(), UploadError> {
        let received = content.clone();
        if spawn_blocking(move || blobs::blob_of(&received)).await.ok() != Some(blob) {
            return Err(UploadError::Rejected(
                "the content does not match its digest".into(),
            ));
        }
        let voters = self.voters();
        let mut heads = self.peers();
        heads.retain(|head| voters.contains(&head.node));
        heads.sort_by_key(|head| head.node.0 == self.last_failed.load(Ordering::Relaxed));
        let is_voter = voters.contains(&self.raft.status().node);
        // `None` is this head.
        let own = is_voter.then_some(None);
        let mut targets =
            Vec::from_iter(own.into_iter().chain(heads.into_iter().map(Some))).into_iter();
        let write = |target| self.write_to(target, user, blob, content.clone());
        let mut needed = voters.len() / 2 + 1;
        let mut writes = FuturesUnordered::from_iter(targets.by_ref().take(needed).map(write));
        let mut error = UploadError::unavailable("no majority of the heads responds");
        while let Some(result) = writes.next().await {
            match result {
                Ok(()) => needed -= 1,
                Err(failure) => {
                    error = failure;
                    writes.extend(targets.next().map(write));
                }
            }
        }
        if needed == 0 { Ok(()) } else { Err(error) }
    }

    async fn write_to(
        &self,
        head: Option<HeadAddr>,
        user: &UserName,
        blob: Blob,
        content: Bytes,
    ) -> Result<(), UploadError> {
        let Some(head) = head else {
            return self.write_local(user, blob, content).await;
        };
        let written = self
            .call(&head, user, UploadOperation::Write(blob), &content)
            .await;
        written
            .map(drop)
            .inspect_err(|_| self.last_failed.store(head.node.0, Ordering::Relaxed))
    }

    async fn write_local(
        &self,
        user: &UserName,
        blob: Blob,
        content: Bytes,
    ) -> Result<(), UploadError> {
        let store = self.store.clone();
        let user = user.clone();
        let written = spawn_blocking(move || store.write(&user, blob, &content)).await;
        written.map_err(UploadError::unavailable)?.map_err(|error| {
            if error.kind() == ErrorKind::StorageFull {
                return UploadError::NoSpace;
            }
            tracing::error!(%error, "cannot store a blob");
            UploadError::unavailable("a head cannot write to its disk")
        })
    }

    /// The blobs of an upload that no majority of the voters reports.
    async fn missing_on_majority(
        &self,
        user: &UserName,
        id: Digest,
    ) -> Result<Vec<Blob>, UploadError> {
        let voters = self.voters();
        let mut heads = self.peers();
        heads.retain(|head| voters.contains(&head.node));
        let own = self.missing_here(user, id)?;
        let mut lists = Vec::from_iter(voters.contains(&self.raft.status().node).then_some(own));
        let calls = heads
            .iter()
            .map(|head| self.call(head, user, UploadOperation::Missing(id), &[]));
        for response in join_all(calls).await.into_iter().flatten() {
            if let UploadResponse::Missing(blobs) = response.message {
                lists.push(blobs);
            }
        }
        let spare = lists.len().checked_sub(voters.len() / 2 + 1);
        let spare =
            spare.ok_or_else(|| UploadError::unavailable("no majority of the heads responds"))?;
        let mut lacking = BTreeMap::<Blob, usize>::new();
        for blob in lists.into_iter().flatten() {
            *lacking.entry(blob).or_default() += 1;
        }
        lacking.retain(|_, heads| *heads > spare);
        Ok(lacking.into_keys().collect())
    }

    fn missing_here(&self, user: &UserName, id: Digest) -> Result<Vec<Blob>, UploadError> {
        let state = self.raft.read();
        let upload = state
            .uploads()
            .get(user, id)
            .ok_or_else(|| UploadError::unavailable("the upload was removed"))?;
        let missing: BTreeSet<_> = upload
            .blobs()
            .filter(|blob| !self.store.has(user, *blob))
            .collect();
        Ok(Vec::from_iter(missing))
    }

    async fn call(
        &self,
        head: &HeadAddr,
        user: &UserName,
        operation: UploadOperation,
        content: &[u8],
    ) -> Result<Response, UploadError> {
        let request = UploadRequest {
            user: user.clone(),
            attempt: None,
            index: self.raft.applied(),
            operation,
        };
        self.client.call(head, &request, content).await
    }

    fn voters(&self) -> BTreeSet<NodeId> {
        let members = self.raft.status().members.into_iter();
        members
            .filter(|member| member.voter)
            .map(|member| member.node)
            .collect()
    }

    /// The other heads that have a session or a Raft connection with this one.
    fn peers(&self) -> Vec<HeadAddr> {
        let status = self.raft.status();
        let mut heads = self.sessions.head_addresses.borrow().clone();
        for member in status.members {
            if self.raft.is_connected_to(member.node) {
                heads.entry(member.node).or_insert(member.addr);
            }
        }
        heads.remove(&status.node);
        heads
            .into_iter()
            .map(|(node, addr)| HeadAddr { node, addr })
            .collect()
    }
}

/// The blobs of all complete uploads, each once.
pub(crate) fn needed_blobs(state: &State) -> impl Iterator<Item = (&UserName, Blob)> {
    state.uploads().users().flat_map(|user| {
        let complete = state
            .uploads()
            .of(user)
            .filter(|(_, upload)| upload.is_complete);
        let blobs: BTreeSet<_> = complete.flat_map(|(_, upload)| upload.blobs()).collect();
        blobs.into_iter().map(move |blob| (user, blob))
    })
}

impl UploadBackend for Uploads {
    fn missing(
        &self,
        user: UserName,
        id: Digest,
    ) -> BoxFuture<'_, Result<Vec<Blob>, BackendError>> {
        Box::pin(async move { self.missing_on_majority(&user, id).await.map_err(to_api) })
    }

    fn write(
        &self,
        user: UserName,
        blob: Blob,
        content: Bytes,
    ) -> BoxFuture<'_, Result<(), BackendError>> {
        Box::pin(async move {
            self.write_majority(&user, blob, content)
                .await
                .map_err(to_api)
        })
    }

    fn read(&self, user: UserName, blob: Blob) -> BoxFuture<'_, Result<Bytes, BackendError>> {
        Box::pin(async move { self.read_any(&user, blob).await.map_err(to_api) })
    }
}

fn to_api(error: UploadError) -> BackendError {
    match error {
        UploadError::Unavailable(reason) => BackendError::File(FileError::Retry, reason),
        UploadError::NoSpace => BackendError::File(FileError::NoSpace, error.to_string()),
        UploadError::Rejected(reason) => BackendError::File(FileError::Aborted, reason),
    }
}
