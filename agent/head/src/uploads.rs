//! The blobs of uploads on a head (`docs/adr/0045-uploads.md`).
//!
//! A new blob is written to a majority of the voters. The others fetch it in the background.

mod bucket;
mod bucket_watch;
mod census;
mod kept_store;
mod scrub;
mod serve;
mod sync;

use std::collections::{BTreeMap, BTreeSet};
use std::io::ErrorKind;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use api::BackendError;
use api::backend::files::{Backlog, Blobs, FileError, UploadBackend};
use blobs::{Client, Response, Store};
use bytes::Bytes;
use futures_util::StreamExt;
use futures_util::future::join_all;
use futures_util::stream::FuturesUnordered;
pub(crate) use model::files::census::needed_blobs;
use model::files::upload::{Blob, Digest};
use model::store::ReplicatedStore;
use model::users::UserName;
use model::{LogIndex, NodeId};
use tokio::sync::{OwnedRwLockReadGuard, RwLock, Semaphore, watch};
use tokio::task::spawn_blocking;
use transport::message::{HeadAddr, UploadError, UploadOperation, UploadRequest, UploadResponse};

pub use self::bucket::BucketConfig;
use self::bucket_watch::WatchedBucket;
pub(crate) use self::scrub::{ScrubSchedule, next_pass};
use crate::sessions::Sessions;

/// Requests of workers that are served at once. Each holds one blob in memory.
const WORKER_REQUESTS_MAX: usize = 24;

/// The blobs of one head.
pub struct Uploads {
    raft: raft::RaftNode,
    sessions: Arc<Sessions>,
    client: Arc<Client>,
    store: Arc<Store>,
    bucket: Option<Arc<WatchedBucket>>,
    pub(crate) bucket_config: BucketConfig,
    bucket_problem: watch::Sender<Option<String>>,
    worker_requests: Semaphore,
    /// The head that has last failed to store a blob. It is asked after the others.
    last_failed: AtomicU64,
    /// Set when a stored blob turns out to be damaged or gone.
    has_dropped_blob: AtomicBool,
    /// See [`Uploads::reported_backlog`]; `None` before the first pass.
    backlog: watch::Sender<Option<Backlog>>,
    /// Held for writing while unused blobs are removed.
    removal: Arc<RwLock<()>>,
}

impl Uploads {
    /// Creates the service. [`Uploads::run`] must run beside it.
    pub fn new(
        raft: raft::RaftNode,
        sessions: Arc<Sessions>,
        client: Arc<Client>,
        store: Store,
        bucket: &BucketConfig,
    ) -> Arc<Uploads> {
        Arc::new(Uploads {
            bucket: bucket.connect().map(WatchedBucket::new),
            bucket_config: bucket.clone(),
            bucket_problem: watch::Sender::default(),
            raft,
            sessions,
            client,
            store: Arc::new(store),
            last_failed: AtomicU64::new(0),
            has_dropped_blob: AtomicBool::new(false),
            backlog: watch::Sender::default(),
            removal: Arc::default(),
            worker_requests: Semaphore::new(WORKER_REQUESTS_MAX),
        })
    }

    /// Keeps the blobs of this head, also those of removed uploads, until the guard is dropped.
    pub(crate) async fn keep_blobs(&self) -> OwnedRwLockReadGuard<()> {
        self.removal.clone().read_owned().await
    }

    /// The blobs of this head.
    pub(crate) fn store(&self) -> &Store {
        &self.store
    }

    /// Reads a blob here, or else from another head.
    pub(crate) async fn read_any(&self, user: &UserName, blob: Blob) -> Result<Bytes, UploadError> {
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
        let was_stored = self.store.has(user, blob);
        let store = self.store.clone();
        let user = user.clone();
        let content = spawn_blocking(move || store.read(&user, blob))
            .await
            .ok()
            .flatten();
        if was_stored && content.is_none() {
            self.has_dropped_blob.store(true, Ordering::Relaxed);
        }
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
        self.write_verified(user, blob, content).await
    }

    async fn write_verified(
        &self,
        user: &UserName,
        blob: Blob,
        content: Bytes,
    ) -> Result<(), UploadError> {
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
            return self.write_new(user, blob, content).await;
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
        let own = self.missing_here(user, id).await?;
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

    async fn missing_here(&self, user: &UserName, id: Digest) -> Result<Vec<Blob>, UploadError> {
        let upload = self.raft.read().uploads().get(user, id).cloned();
        let upload = upload.ok_or_else(|| UploadError::unavailable("the upload was removed"))?;
        self.lacking_here(user, Vec::from_iter(upload.blobs()))
            .await
    }

    /// Those of the blobs that are not on the disk of this head, each once.
    async fn lacking_here(
        &self,
        user: &UserName,
        blobs: Vec<Blob>,
    ) -> Result<Vec<Blob>, UploadError> {
        let blobs = blobs.into_iter().map(|blob| (user.clone(), blob));
        let lacking = self.find_here(blobs.collect()).await;
        let lacking = lacking.ok_or_else(|| UploadError::unavailable("the head is stopping"))?;
        Ok(lacking.into_iter().map(|(_, blob)| blob).collect())
    }

    async fn call(
        &self,
        head: &HeadAddr,
        user: &UserName,
        operation: UploadOperation,
        content: &[u8],
    ) -> Result<Response, UploadError> {
        // A head that has left the Raft group applies no more entries, but still has its blobs.
        let needs_state = match operation {
            UploadOperation::Read(_) => false,
            UploadOperation::Find(_) => {
                let mut members = self.raft.status().members.into_iter();
                members.any(|member| member.node == head.node)
            }
            _ => true,
        };
        let request = UploadRequest {
            user: user.clone(),
            attempt: None,
            index: if needs_state {
                self.raft.applied()
            } else {
                LogIndex(0)
            },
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

#[async_trait::async_trait]
impl UploadBackend for Uploads {
    async fn missing(&self, user: UserName, id: Digest) -> Result<Vec<Blob>, BackendError> {
        self.missing_on_majority(&user, id).await.map_err(to_api)
    }

    async fn write(&self, user: UserName, blob: Blob, content: Bytes) -> Result<(), BackendError> {
        self.write_majority(&user, blob, content)
            .await
            .map_err(to_api)
    }

    async fn read(&self, user: UserName, blob: Blob) -> Result<Bytes, BackendError> {
        self.read_any(&user, blob).await.map_err(to_api)
    }

    async fn backlog_of(&self, head: NodeId) -> Option<Backlog> {
        self.request_backlog(head).await
    }

    async fn only_on(&self, head: NodeId, others: BTreeSet<NodeId>) -> Blobs {
        let needed = needed_blobs(&self.raft.read());
        let census = self.census(needed, &others).await;
        census.only_on_other(self.find_on(head, &census.unheld).await)
    }
}

fn to_api(error: UploadError) -> BackendError {
    match error {
        UploadError::Unavailable(reason) => BackendError::File(FileError::Retry, reason),
        UploadError::NoSpace => BackendError::File(FileError::NoSpace, error.to_string()),
        UploadError::Rejected(reason) => BackendError::File(FileError::Aborted, reason),
    }
}
