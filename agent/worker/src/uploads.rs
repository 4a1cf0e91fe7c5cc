//! Reads the uploads of attempts from the heads, and keeps blobs and environments for later ones.

mod checkpoint;
mod environment;
mod image_source;
mod layer;
mod manifest;
mod row;
mod saved_image;
mod spool;

use std::collections::{BTreeMap, BTreeSet};
use std::fmt;
use std::io::{self, Read};
use std::path::PathBuf;
use std::sync::{Arc, Mutex, PoisonError, Weak};
use std::time::Duration;

use blobs::{Client, Response, Store};
use bytes::{Buf, Bytes};
use futures_util::{StreamExt, stream};
use model::LogIndex;
use model::files::image_pin::ImagePin;
use model::files::upload::{Blob, Digest, Upload};
use model::jobs::assignment::{Assignment, AttemptRef};
use model::users::UserName;
use safepath::{CopyOptions, PathError, Root};
use tokio::runtime::Handle;
use tokio::sync::{OwnedMutexGuard, mpsc, watch};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use transport::message::{HeadAddr, UploadError, UploadOperation, UploadRequest, UploadResponse};

use crate::secrets::SecretsClient;

/// How long a blob stays in the cache without a use.
const BLOB_RETENTION: Duration = Duration::from_secs(3_600);
/// How long a request is repeated while connected heads cannot serve it.
const UNAVAILABLE_TIMEOUT: Duration = Duration::from_secs(300);
const RETRY_INTERVAL: Duration = Duration::from_millis(250);
/// How often missing blobs are sent. Each further round follows the loss of a head.
const ROUNDS_MAX: usize = 5;
/// Blobs of one attempt that are fetched at once.
const FETCHES_MAX: usize = 2;

/// The locks of the blobs and environments that are being fetched.
type Fetches = BTreeMap<(UserName, Digest), Weak<tokio::sync::Mutex<()>>>;

/// The blobs and environments of one node.
pub struct UploadCache {
    dir: PathBuf,
    store: Store,
    client: Arc<Client>,
    /// Knows the connected heads.
    secrets: Arc<SecretsClient>,
    runtime: Handle,
    fetches: Mutex<Fetches>,
    /// Held while an attempt is recorded as a user of an environment, or one is found unused.
    environment_users: Mutex<()>,
}

/// The access of one attempt to its uploads.
#[derive(Clone)]
pub(crate) struct AttemptUploads {
    pub(crate) cache: Arc<UploadCache>,
    pub(crate) assignment: Arc<Assignment>,
    /// Changes or closes when the transfer must end.
    pub(crate) abort: watch::Receiver<Option<String>>,
}

/// The content of an upload, for a thread that may block.
pub(crate) struct UploadReader {
    blobs: mpsc::Receiver<Result<Bytes, UploadError>>,
    /// The blobs that have not been received.
    remaining: usize,
    current: Bytes,
}

impl fmt::Debug for UploadCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("UploadCache")
            .field("dir", &self.dir)
            .finish_non_exhaustive()
    }
}

impl UploadCache {
    /// Opens a cache that leaves `min_free` bytes of its disk free.
    ///
    /// # Errors
    /// If the directory exists and cannot be read.
    pub fn open(
        dir: PathBuf,
        min_free: u64,
        client: Arc<Client>,
        secrets: Arc<SecretsClient>,
    ) -> io::Result<Arc<UploadCache>> {
        Ok(Arc::new(UploadCache {
            store: Store::open(dir.clone(), min_free)?.into_cache(),
            dir,
            client,
            secrets,
            runtime: Handle::current(),
            fetches: Mutex::default(),
            environment_users: Mutex::default(),
        }))
    }

    /// Removes what was not used for long, or if space is short, all that is not in use. `active`
    /// returns a test for the names of the node's current attempts. Blocks.
    pub(crate) fn gc<F: Fn(&str) -> bool>(
        &self,
        environment_age: Duration,
        active: impl Fn() -> F,
    ) {
        let is_full = self.store.is_full();
        self.store
            .retain(|_, _, unused| !is_full && unused < BLOB_RETENTION);
        self.gc_environments(environment_age, active);
        self.gc_verified_layers();
    }

    /// Requests the entry of a task whose array has its entries in an upload.
    pub(crate) async fn entry(&self, assignment: &Assignment) -> Result<String, UploadError> {
        let response = self.call(assignment, UploadOperation::Entry, &[]).await?;
        Ok(String::from_utf8_lossy(&response.content).into_owned())
    }

    /// The pin of the image of a job, which becomes `found` unless it has one.
    pub(crate) async fn pin_image(
        &self,
        assignment: &Assignment,
        found: Option<ImagePin>,
    ) -> Result<Option<ImagePin>, UploadError> {
        let operation =
            UploadOperation::PinImage(assignment.spec.image.clone(), found.map(Box::new));
        match self.call(assignment, operation, &[]).await?.message {
            UploadResponse::Pin(pin) => Ok(pin),
            _ => Err(UploadError::unavailable("unexpected response from a head")),
        }
    }

    /// Sends a request to one head after the other. Waits as long as none is connected.
    async fn call(
        &self,
        assignment: &Assignment,
        operation: UploadOperation,
        content: &[u8],
    ) -> Result<Response, UploadError> {
        let fencing_token = assignment.fencing_token;
        let request = UploadRequest {
            user: assignment.owner.clone(),
            attempt: Some(AttemptRef {
                attempt: assignment.attempt,
                fencing_token,
            }),
            index: LogIndex(fencing_token.0),
            operation,
        };
        let mut deadline = None;
        loop {
            let mut heads = self.secrets.head_addrs();
            // The tasks of an array begin with different heads.
            let first = assignment.attempt.task.index as usize % heads.len().max(1);
            heads.rotate_left(first);
            let mut failure = None;
            for (node, addr) in heads {
                let head = HeadAddr {
                    node,
                    addr: addr.to_string(),
                };
                match self.client.call(&head, &request, content).await {
                    result @ (Ok(_) | Err(UploadError::Rejected(_))) => return result,
                    Err(error) => failure = Some(error),
                }
            }
            if let Some(error) = failure
                && *deadline.get_or_insert(Instant::now() + UNAVAILABLE_TIMEOUT) < Instant::now()
            {
                return Err(error);
            }
            sleep(RETRY_INTERVAL).await;
        }
    }

    /// Waits until no other attempt fetches this blob or environment.
    async fn lock(&self, user: &UserName, digest: Digest) -> OwnedMutexGuard<()> {
        let lock = {
            let mut fetches = self.fetches.lock().unwrap_or_else(PoisonError::into_inner);
            fetches.retain(|_, lock| lock.strong_count() > 0);
            let slot = fetches.entry((user.clone(), digest)).or_default();
            let lock = slot.upgrade().unwrap_or_default();
            *slot = Arc::downgrade(&lock);
            lock
        };
        lock.lock_owned().await
    }
}

impl AttemptUploads {
    /// Requests the record of an upload. Blocks.
    pub(crate) fn describe(&self, id: Digest) -> io::Result<Upload> {
        match self.call(UploadOperation::Describe(id), &[])? {
            UploadResponse::Upload(upload) => Ok(upload),
            _ => Err(io::Error::other("unexpected response from a head")),
        }
    }

    /// Requests the entry of the task from the upload of its array. Blocks.
    pub(crate) fn entry(&self) -> io::Result<String> {
        self.block_on(self.cache.entry(&self.assignment))?
            .map_err(to_io)
    }

    /// Unpacks the files of the attempt. With `is_cached`, their blobs stay for the next. Blocks.
    pub(crate) fn unpack(
        &self,
        root: &Root,
        is_cached: bool,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        for id in &self.assignment.spec.attachments().files {
            let upload = self.describe(*id).map_err(PathError::Reader)?;
            root.unpack(self.read(&upload, is_cached), "".as_ref(), options)?;
        }
        Ok(())
    }

    /// Waits until no other attempt of the owner fetches what has this key. Blocks.
    pub(crate) fn lock(&self, key: Digest) -> Result<OwnedMutexGuard<()>, PathError> {
        self.block_on(self.cache.lock(&self.assignment.owner, key))
            .map_err(PathError::Reader)
    }

    /// Begins to fetch the content of an upload. That ends when the reader is dropped.
    pub(crate) fn read(&self, upload: &Upload, is_cached: bool) -> UploadReader {
        self.read_blobs(upload.blobs().collect(), is_cached)
    }

    fn read_blobs(&self, wanted: Vec<Blob>, is_cached: bool) -> UploadReader {
        let (sender, blobs) = mpsc::channel(1);
        let remaining = wanted.len();
        let this = self.clone();
        self.cache.runtime.spawn(async move {
            let forward = async {
                // Each fetch is a task, so that it holds no lock while the reader is slow.
                let fetches = stream::iter(wanted)
                    .map(|blob| tokio::spawn(this.clone().fetch(blob, is_cached)));
                let mut fetches = fetches.buffered(FETCHES_MAX);
                while let Some(Ok(result)) = fetches.next().await
                    && sender.send(result).await.is_ok()
                {}
            };
            this.until_aborted(forward).await
        });
        UploadReader {
            blobs,
            remaining,
            current: Bytes::new(),
        }
    }

    async fn fetch(self, blob: Blob, is_cached: bool) -> Result<Bytes, UploadError> {
        let _fetching = self.cache.lock(&self.assignment.owner, blob.digest).await;
        let this = self.clone();
        if let Ok(Some(content)) =
            spawn_blocking(move || this.cache.store.read(&this.assignment.owner, blob)).await
        {
            return Ok(content);
        }
        let call = self
            .cache
            .call(&self.assignment, UploadOperation::Read(blob), &[]);
        let content = self
            .until_aborted(call)
            .await
            .map_err(UploadError::unavailable)??
            .content;
        if is_cached {
            let copy = content.clone();
            // Without room in the cache, the next attempt fetches the blob again.
            let _ =
                spawn_blocking(move || self.cache.store.write(&self.assignment.owner, blob, &copy))
                    .await;
        }
        Ok(content)
    }

    /// Repeats an offer, and sends the blobs that the heads lack, until they lack none. Blocks.
    fn send_missing(
        &self,
        offer: &UploadOperation,
        blobs: &[Blob],
        mut read: impl FnMut(usize) -> io::Result<Vec<u8>>,
    ) -> io::Result<()> {
        for _ in 0..ROUNDS_MAX {
            let UploadResponse::Missing(missing) = self.call(offer.clone(), &[])? else {
                break;
            };
            if missing.is_empty() {
                return Ok(());
            }
            let mut missing = BTreeSet::from_iter(missing);
            for (index, blob) in blobs.iter().enumerate() {
                if missing.remove(blob) {
                    self.call(UploadOperation::Write(*blob), &read(index)?)?;
                }
            }
        }
        Err(io::Error::other("the heads do not keep it"))
    }

    fn call(&self, operation: UploadOperation, content: &[u8]) -> io::Result<UploadResponse> {
        let response = self.block_on(self.cache.call(&self.assignment, operation, content))?;
        Ok(response.map_err(to_io)?.message)
    }

    /// Waits for `work`, unless the transfer must end.
    pub(crate) fn block_on<T>(&self, work: impl Future<Output = T>) -> io::Result<T> {
        self.cache.runtime.block_on(self.until_aborted(work))
    }

    async fn until_aborted<T>(&self, work: impl Future<Output = T>) -> io::Result<T> {
        let mut abort = self.abort.clone();
        tokio::select! {
            result = work => Ok(result),
            _ = abort.wait_for(Option::is_some) => Err(aborted()),
        }
    }
}

impl Read for UploadReader {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while self.current.is_empty() && self.remaining > 0 {
            self.current = self
                .blobs
                .blocking_recv()
                .ok_or_else(aborted)?
                .map_err(to_io)?;
            self.remaining -= 1;
        }
        let count = self.current.len().min(buffer.len());
        self.current.copy_to_slice(&mut buffer[..count]);
        Ok(count)
    }
}

fn aborted() -> io::Error {
    io::Error::other("not complete within the time limit, which includes this transfer")
}

/// An outage has a kind of its own, because it is not the fault of the job.
fn to_io(error: UploadError) -> io::Error {
    match error {
        UploadError::Unavailable(_) => io::Error::new(io::ErrorKind::HostUnreachable, error),
        UploadError::NoSpace | UploadError::Rejected(_) => io::Error::other(error),
    }
}
