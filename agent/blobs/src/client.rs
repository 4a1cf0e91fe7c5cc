//! Sends requests about uploads to heads.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use transport::message::{HeadAddr, UploadError, UploadRequest, UploadResponse};
use transport::{ConnectionPool, Endpoint, Protocol, TransportError};

/// Longest time for a request with one blob.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);

/// The connections of one node. A head accepts only one from each, so its parts share the client.
pub struct Client {
    connections: ConnectionPool,
}

/// What a head responds.
pub struct Response {
    /// The message.
    pub message: UploadResponse,
    /// The content of a blob or an entry, or nothing.
    pub content: Bytes,
}

impl From<UploadResponse> for Response {
    fn from(message: UploadResponse) -> Response {
        Response {
            message,
            content: Bytes::new(),
        }
    }
}

impl From<Bytes> for Response {
    fn from(content: Bytes) -> Response {
        Response {
            message: UploadResponse::Done,
            content,
        }
    }
}

impl Client {
    /// Creates a client, which connects when it is first used.
    pub fn new(endpoint: Arc<Endpoint>) -> Arc<Client> {
        Arc::new(Client {
            connections: ConnectionPool::new(endpoint, Protocol::Uploads),
        })
    }

    /// Sends a request to one head.
    ///
    /// # Errors
    /// That of the head, or [`UploadError::Unavailable`] if it does not respond.
    pub async fn call(
        &self,
        head: &HeadAddr,
        request: &UploadRequest,
        content: &[u8],
    ) -> Result<Response, UploadError> {
        let exchange = Box::pin(async {
            let connection = self.connections.get(head.node, &head.addr).await?;
            let mut stream = connection.open().await?;
            stream.sender.send(request).await?;
            stream.sender.send_bytes(content).await?;
            stream.sender.finish()?;
            let result = stream.receiver.receive::<Result<_, UploadError>>().await?;
            let content = stream.receiver.receive_bytes().await?;
            result
                .zip(content)
                .ok_or(TransportError::Malformed("the response ended early"))
        });
        let finished = tokio::time::timeout(REQUEST_TIMEOUT, exchange).await;
        let finished = finished.map_err(|_| UploadError::unavailable("a head does not respond"))?;
        let (result, content) = finished.map_err(UploadError::unavailable)?;
        Ok(Response {
            message: result?,
            content,
        })
    }
}
