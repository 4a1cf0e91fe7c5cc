//! The image cache: a pull-through cache of registries, for nodes that cannot reach them.
//!
//! A worker names only its attempt and a digest. The repository and the credentials are those of
//! the attempt's job, and the registry confirms the access also if the content is cached.

mod challenge;
mod config;
mod limits;
mod registry;
mod store;

use std::collections::HashMap;
use std::pin::pin;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use api::RateLimit;
use futures_util::{TryFutureExt, TryStreamExt};
use model::NodeId;
use model::jobs::assignment::AttemptRef;
use model::jobs::image::Reference;
use model::store::ReplicatedStore;
use tokio::sync::OwnedSemaphorePermit;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};
use transport::message::{
    Descriptor, Digest, ImageError, ImageObject, ImageRequest, RegistryCredentials, SecretRequest,
    SecretRequestKind, SecretResponse,
};
use transport::{Connection, FrameSender, Stream, TransportError};

pub use config::ImageCacheConfig;

use crate::sessions::LeaderStatus;
use limits::{PinLimit, REQUEST_INTERVAL, REQUESTS_BURST, SendTimeout};
use registry::{Registry, Resource};
use store::{Reader, Store};

/// Timeout for the request on a new stream.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval at which a transfer checks that its attempt is still assigned to the node.
const ASSIGNMENT_CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// How long a head waits for an attempt that it does not know: its state may lag behind.
const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(2);
/// Interval at which it looks for that attempt.
const ATTEMPT_INTERVAL: Duration = Duration::from_millis(20);

/// The image cache of a head.
pub struct ImageCache {
    raft: raft::RaftNode,
    status: Arc<dyn LeaderStatus>,
    /// By the name that image references use.
    registries: HashMap<String, Registry>,
    store: Arc<Store>,
    /// Maximum bytes of the store.
    capacity: u64,
    /// Each request of a node may cause requests to a registry.
    request_rate: RateLimit<NodeId>,
    /// One connection per node, which limits the memory that a node can occupy.
    connections: Mutex<HashMap<NodeId, Connection>>,
}

impl ImageCache {
    /// Opens the cache in `config.dir`; `None` if this head serves no images. It leaves `min_free`
    /// bytes free on the disk. Blocks.
    ///
    /// # Errors
    /// The reason, if the directory or the CA certificates of the system cannot be read.
    pub fn open(
        config: &ImageCacheConfig,
        min_free: u64,
        raft: raft::RaftNode,
        status: Arc<dyn LeaderStatus>,
    ) -> Result<Option<Arc<ImageCache>>, String> {
        if config.registries.is_empty() || config.size_mib == 0 {
            return Ok(None);
        }
        let mut registries = HashMap::new();
        for (domain, uses_tls) in config.domains() {
            let registry = Registry::new(&domain, uses_tls)?;
            registries.insert(domain, registry);
        }
        let capacity = config.size_mib.saturating_mul(1 << 20);
        let store = Store::open(config.dir.clone(), capacity, min_free);
        Ok(Some(Arc::new(ImageCache {
            raft,
            status,
            registries,
            store: store.map_err(|error| format!("{}: {error}", config.dir.display()))?,
            capacity,
            request_rate: RateLimit::new(REQUESTS_BURST, REQUEST_INTERVAL),
            connections: Mutex::default(),
        })))
    }

    /// Serves one worker's connection until it closes.
    pub async fn serve(self: Arc<Self>, connection: Connection) {
        let Some(node) = connection.peer().map(|peer| peer.node) else {
            return;
        };
        let previous = self.connections().insert(node, connection.clone());
        if let Some(previous) = previous {
            previous.close("replaced by a new connection of the node");
        }
        let (mut requests, pins) = (JoinSet::new(), PinLimit::new(self.capacity));
        loop {
            tokio::select! {
                stream = connection.accept() => {
                    let Ok(stream) = stream else { break };
                    requests.spawn(self.clone().handle(node, pins.clone(), stream));
                }
                Some(_) = requests.join_next() => {}
            }
        }
        self.connections().retain(|_, other| other.is_open());
    }

    /// Handles one request. An error resets the stream, and the worker asks another head.
    async fn handle(
        self: Arc<Self>,
        node: NodeId,
        pins: PinLimit,
        stream: Stream,
    ) -> Result<(), TransportError> {
        let (mut sender, mut receiver) = (stream.sender, stream.receiver);
        let request = receiver.receive_authorized::<ImageRequest>();
        let Ok(Ok(Some(request))) = timeout(REQUEST_TIMEOUT, request).await else {
            return Ok(());
        };
        let opened = tokio::select! {
            opened = self.open_object(node, &pins, &request) => opened,
            () = sender.stopped() => return Ok(()),
        };
        let response = opened.as_ref().map(|(descriptor, _)| descriptor);
        sender.send(&response).await?;
        if let (Ok((_, Some((reader, _pin)))), Some(offset)) = (opened, request.offset) {
            let unassigned = self.unassigned(node, request.attempt);
            send_content(&mut sender, reader, offset, unassigned).await?;
        }
        sender.finish()
    }

    /// Checks the access, and opens the content if it is requested.
    async fn open_object(
        &self,
        node: NodeId,
        pins: &PinLimit,
        request: &ImageRequest,
    ) -> Result<(Descriptor, Option<(Reader, OwnedSemaphorePermit)>), ImageError> {
        self.throttle(node).await;
        let (image, credentials) = self.image_of(node, request).await?;
        let domain = image.domain();
        let registry = self.registries.get(domain).ok_or(ImageError::NotServed)?;
        let repository = registry.repository(image.path(), credentials);
        let resource = match (request.object, image.tag()) {
            (ImageObject::Root, Some(tag)) => Resource::Tag(tag.into()),
            (ImageObject::Root, None) => {
                let digest = image.digest().and_then(Digest::parse);
                Resource::Manifest(digest.ok_or(ImageError::NotFound)?)
            }
            (ImageObject::Manifest(digest), _) => Resource::Manifest(digest),
            (ImageObject::Blob(digest), _) => Resource::Blob(digest),
        };
        let descriptor = repository.describe(&resource).await?;
        if request.offset.is_none() {
            return Ok((descriptor, None));
        }
        let resource = match resource {
            // The tag may have moved since.
            Resource::Tag(_) => Resource::Manifest(descriptor.digest),
            Resource::Manifest(_) | Resource::Blob(_) => resource,
        };
        let download = async move {
            let response = repository.get(&resource).await?;
            Ok(response.bytes_stream().map_err(registry::unreachable))
        };
        let download = Box::pin(download).try_flatten_stream();
        let pin = pins.acquire(descriptor.size).await?;
        let reader = self.store.read(domain, &descriptor, download).await?;
        Ok((descriptor, Some((reader, pin))))
    }

    /// Waits until the rate limit of the node allows a request, and counts it.
    async fn throttle(&self, node: NodeId) {
        loop {
            let wait = self.request_rate.wait(&node, Instant::now());
            if wait.is_zero() {
                return self.request_rate.count(node, 1, Instant::now());
            }
            sleep(wait).await;
        }
    }

    /// Resolves when the attempt is no longer assigned to the node.
    async fn unassigned(&self, node: NodeId, attempt: AttemptRef) {
        while self.raft.read().job_of_attempt(node, attempt).is_some() {
            sleep(ASSIGNMENT_CHECK_INTERVAL).await;
        }
    }

    /// Returns the image and the registry credentials of an attempt that is assigned to the node.
    async fn image_of(
        &self,
        node: NodeId,
        request: &ImageRequest,
    ) -> Result<(Reference, Option<RegistryCredentials>), ImageError> {
        let (attempt, started) = (request.attempt, Instant::now());
        let image = loop {
            if let Some(job) = self.raft.read().job_of_attempt(node, attempt) {
                let image = job.spec.image_of_step(request.step);
                break Reference::parse(image).map_err(|_| ImageError::NotFound)?;
            }
            if started.elapsed() >= ATTEMPT_TIMEOUT {
                return Err(ImageError::UnknownAttempt);
            }
            sleep(ATTEMPT_INTERVAL).await;
        };
        let Some(id) = &request.credential_id else {
            return Ok((image, None));
        };
        let kind = SecretRequestKind::Registry(request.step);
        match self.status.secrets(node, SecretRequest { attempt, kind }) {
            SecretResponse::Registry(Some(credentials)) if credentials.credential_id == *id => {
                Ok((image, Some(credentials)))
            }
            SecretResponse::Registry(_)
            | SecretResponse::Files(_)
            | SecretResponse::Rejected(_)
            | SecretResponse::UnknownAttempt => Err(ImageError::UnknownAttempt),
        }
    }

    fn connections(&self) -> MutexGuard<'_, HashMap<NodeId, Connection>> {
        self.connections
            .lock()
            .unwrap_or_else(PoisonError::into_inner)
    }
}

/// Sends the content without its first `skip` bytes, or the error that ends it.
async fn send_content(
    sender: &mut FrameSender,
    mut reader: Reader,
    skip: u64,
    unassigned: impl Future<Output = ()>,
) -> Result<(), TransportError> {
    let (mut unassigned, mut send_timeout) = (pin!(unassigned), SendTimeout::default());
    let mut skip = usize::try_from(skip).unwrap_or(usize::MAX);
    loop {
        let next = tokio::select! {
            () = &mut unassigned => Err(ImageError::UnknownAttempt),
            next = reader.next() => next,
            () = sender.stopped() => return Ok(()),
        };
        let send = async {
            match &next {
                Ok(Some(chunk)) if skip >= chunk.len() => Ok(()),
                Ok(Some(chunk)) => sender.send_bytes(&chunk[skip..]).await,
                Ok(None) => Ok(()),
                Err(error) => {
                    sender.send_bytes(&[]).await?;
                    sender.send(error).await
                }
            }
        };
        let started = Instant::now();
        let sent = timeout(send_timeout.remaining(), send).await;
        sent.map_err(|_| TransportError::Closed("the worker reads too slowly".into()))??;
        let Ok(Some(chunk)) = next else {
            return Ok(());
        };
        send_timeout.record(chunk.len().saturating_sub(skip), started.elapsed());
        skip = skip.saturating_sub(chunk.len());
    }
}
