//! Client for the image caches of the heads.
//!
//! All workers ask the heads in the order of their ids, so that only one head downloads a layer. If
//! a head fails, the transfer continues at the same offset with the next one.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError, Weak};
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use model::NodeId;
use runtime::{ImageContent, ImageSource};
use transport::message::{Descriptor, ImageError, ImageRequest};
use transport::{Connection, Endpoint, FrameReceiver, Protocol, TransportError};

use crate::secrets::SecretsClient;

/// How long a head that has failed for a registry is asked after the others.
const FAILED_INTERVAL: Duration = Duration::from_secs(60);

/// Reads images from the heads. Clones share their connections.
#[derive(Clone)]
pub struct ImageClient(Arc<Shared>);

struct Shared {
    endpoint: Arc<Endpoint>,
    /// Knows the connected heads.
    secrets: Arc<SecretsClient>,
    registries: BTreeSet<String>,
    /// A connection is open while a transfer uses it. Locked while a new one is opened, because a
    /// head accepts only one of each node.
    connections: tokio::sync::Mutex<BTreeMap<NodeId, Weak<Connection>>>,
    /// When a head has last failed for a registry.
    failed: Mutex<BTreeMap<(NodeId, String), Instant>>,
}

/// One request, which the heads get in turn.
struct Transfer {
    shared: Arc<Shared>,
    registry: String,
    /// Its offset follows the received bytes.
    request: ImageRequest,
    /// The heads that were not asked yet, the next one last.
    heads: Vec<(NodeId, SocketAddr)>,
    /// The error to report when no head is left.
    error: ImageError,
}

/// The response of one head.
struct Response {
    head: NodeId,
    descriptor: Descriptor,
    receiver: FrameReceiver,
    _connection: Arc<Connection>,
}

impl ImageClient {
    /// Creates a client for these registries. It asks the heads that `secrets` is connected to.
    pub fn new(
        endpoint: Arc<Endpoint>,
        secrets: Arc<SecretsClient>,
        registries: BTreeSet<String>,
    ) -> ImageClient {
        ImageClient(Arc::new(Shared {
            endpoint,
            secrets,
            registries,
            connections: tokio::sync::Mutex::default(),
            failed: Mutex::default(),
        }))
    }
}

impl ImageSource for ImageClient {
    fn serves(&self, registry: &str) -> bool {
        self.0.registries.contains(registry)
    }

    fn read(
        &self,
        registry: &str,
        request: ImageRequest,
    ) -> BoxFuture<'static, Result<(Descriptor, ImageContent), ImageError>> {
        let mut transfer = Transfer {
            shared: self.0.clone(),
            registry: registry.to_owned(),
            request,
            heads: self.0.heads_for(registry),
            error: ImageError::NotServed,
        };
        Box::pin(async move {
            let response = transfer.open().await?;
            let descriptor = response.descriptor.clone();
            let next = |(mut transfer, mut response): (Transfer, Response)| async move {
                let chunk = transfer.next(&mut response).await?;
                Ok(chunk.map(|chunk| (chunk, (transfer, response))))
            };
            let content = stream::try_unfold((transfer, response), next);
            Ok((descriptor, content.boxed()))
        })
    }
}

impl Shared {
    /// The connected heads, the one to ask first last.
    fn heads_for(&self, registry: &str) -> Vec<(NodeId, SocketAddr)> {
        let mut failed = self.failed();
        failed.retain(|_, at| at.elapsed() < FAILED_INTERVAL);
        let mut heads = self.secrets.head_addrs();
        heads.sort_by_key(|(head, _)| (failed.contains_key(&(*head, registry.into())), *head));
        heads.reverse();
        heads
    }

    fn failed(&self) -> MutexGuard<'_, BTreeMap<(NodeId, String), Instant>> {
        self.failed.lock().unwrap_or_else(PoisonError::into_inner)
    }

    async fn connect(
        &self,
        head: NodeId,
        addr: SocketAddr,
    ) -> Result<Arc<Connection>, TransportError> {
        let mut connections = self.connections.lock().await;
        let known = connections.get(&head).and_then(Weak::upgrade);
        if let Some(connection) = known.filter(|connection| connection.is_open()) {
            return Ok(connection);
        }
        let addr = addr.to_string();
        let connection = self.endpoint.connect(&addr, Some(head), Protocol::Images);
        let connection = Arc::new(connection.await?);
        connections.insert(head, Arc::downgrade(&connection));
        Ok(connection)
    }
}

impl Transfer {
    /// Asks the remaining heads until one has the object.
    async fn open(&mut self) -> Result<Response, ImageError> {
        while let Some((head, addr)) = self.heads.pop() {
            let response = self.request(head, addr).await;
            // The head is unavailable, or has closed the connection because it has no cache.
            let response = response.inspect_err(|error| log_failure(head, error));
            match response.unwrap_or(Err(ImageError::NotServed)) {
                Ok(response) => return Ok(response),
                Err(error) => self.on_error(head, error)?,
            }
        }
        Err(self.error)
    }

    async fn request(
        &self,
        head: NodeId,
        addr: SocketAddr,
    ) -> Result<Result<Response, ImageError>, TransportError> {
        let connection = self.shared.connect(head, addr).await?;
        let mut stream = connection.open().await?;
        stream.sender.send(&self.request).await?;
        stream.sender.finish()?;
        let mut receiver = stream.receiver;
        let response: Option<Result<Descriptor, ImageError>> = receiver.receive().await?;
        Ok(response.ok_or_else(ended)?.map(|descriptor| Response {
            head,
            descriptor,
            receiver,
            _connection: connection,
        }))
    }

    /// Receives the next bytes; `None` at the end.
    async fn next(&mut self, response: &mut Response) -> Result<Option<Bytes>, ImageError> {
        let size = response.descriptor.size;
        let Some(offset) = self.request.offset.filter(|offset| *offset < size) else {
            return Ok(None);
        };
        loop {
            let (head, received) = (response.head, receive(&mut response.receiver).await);
            let received = received.inspect_err(|error| log_failure(head, error));
            match received.unwrap_or(Err(ImageError::Interrupted)) {
                Ok(chunk) => {
                    self.request.offset = Some(offset + chunk.len() as u64);
                    return Ok(Some(chunk));
                }
                Err(error) => self.on_error(head, error)?,
            }
            *response = self.open().await?;
        }
    }

    /// Returns the error unless another head may succeed.
    fn on_error(&mut self, head: NodeId, error: ImageError) -> Result<(), ImageError> {
        match error {
            ImageError::Denied | ImageError::NotFound | ImageError::RateLimited => {
                return Err(error);
            }
            // These are about one attempt or image, not about the head.
            ImageError::UnknownAttempt | ImageError::InvalidResponse | ImageError::TooLarge(_) => {}
            ImageError::NotServed
            | ImageError::Unreachable
            | ImageError::Storage
            | ImageError::Interrupted => {
                let key = (head, self.registry.clone());
                self.shared.failed().insert(key, Instant::now());
            }
        }
        if self.error == ImageError::NotServed {
            self.error = error;
        }
        Ok(())
    }
}

async fn receive(
    receiver: &mut FrameReceiver,
) -> Result<Result<Bytes, ImageError>, TransportError> {
    let frame = receiver.receive_bytes().await?.ok_or_else(ended)?;
    if frame.is_empty() {
        return Ok(Err(receiver.receive().await?.ok_or_else(ended)?));
    }
    Ok(Ok(frame))
}

fn ended() -> TransportError {
    TransportError::Closed("the response ended early".into())
}

fn log_failure(head: NodeId, error: &TransportError) {
    tracing::info!(%head, %error, "image request failed");
}
