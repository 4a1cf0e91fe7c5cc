//! Client for secrets: requests an attempt's secrets from the heads before it starts.
//!
//! Secrets are passed on and dropped: they are never persisted, logged or part of an error. Any
//! connected head may respond. One that does not know the attempt yet is skipped and asked again
//! after a moment.

use std::collections::BTreeMap;
use std::net::SocketAddr;
use std::sync::Arc;
use std::time::Duration;

use agent_core::runtime_error::RuntimeError;
use model::NodeId;
use model::jobs::assignment::AttemptRef;
use runtime::CredentialProvider;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};
use transport::message::{
    RegistryCredentials, SecretFile, SecretRequest, SecretRequestKind, SecretResponse,
    StreamRequest,
};
use transport::{Connection, TransportError};

/// Timeout for the response of one head.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(5);
/// Timeout for the whole request, including retries.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(30);
/// Delay before all heads are asked again.
const RETRY_INTERVAL: Duration = Duration::from_millis(100);

/// Client for secrets, with the currently connected heads.
#[derive(Debug)]
pub struct SecretsClient {
    heads: watch::Sender<BTreeMap<NodeId, Connection>>,
}

/// Registration of a connected head; ends when dropped.
pub(crate) struct HeadGuard {
    client: Arc<SecretsClient>,
    head: NodeId,
}

impl Drop for HeadGuard {
    fn drop(&mut self) {
        self.client.heads.send_modify(|heads| {
            heads.remove(&self.head);
        });
    }
}

impl SecretsClient {
    /// Creates a client without heads.
    pub fn new() -> Arc<SecretsClient> {
        let heads = watch::Sender::new(BTreeMap::new());
        Arc::new(SecretsClient { heads })
    }

    /// Registers a connected head for as long as the returned guard lives.
    pub(crate) fn enter(self: &Arc<Self>, head: NodeId, connection: Connection) -> HeadGuard {
        self.heads.send_modify(|heads| {
            heads.insert(head, connection);
        });
        let client = self.clone();
        HeadGuard { client, head }
    }

    /// The connected heads with their addresses.
    pub(crate) fn head_addrs(&self) -> Vec<(NodeId, SocketAddr)> {
        let heads = self.heads.borrow();
        let addr = |(head, connection): (&NodeId, &Connection)| (*head, connection.remote_addr());
        heads.iter().map(addr).collect()
    }

    /// Returns the secrets that the attempt gets as files.
    ///
    /// # Errors
    /// [`RuntimeError::Secret`] if access is denied; [`RuntimeError::NoHeadAvailable`].
    pub async fn files(&self, attempt: AttemptRef) -> Result<Vec<SecretFile>, RuntimeError> {
        self.request_files(attempt, SecretRequestKind::Files).await
    }

    /// Returns the secrets that the inputs and outputs of the attempt name.
    pub(crate) async fn staging(
        &self,
        attempt: AttemptRef,
    ) -> Result<Vec<SecretFile>, RuntimeError> {
        self.request_files(attempt, SecretRequestKind::Inputs).await
    }

    /// Requests the encrypted variables of an attempt.
    pub(crate) async fn variables(
        &self,
        attempt: AttemptRef,
    ) -> Result<Vec<(String, String)>, RuntimeError> {
        let files = self
            .request_files(attempt, SecretRequestKind::Environment)
            .await?;
        let variable =
            |file: SecretFile| (file.name, String::from_utf8_lossy(&file.value.0).into());
        Ok(files.into_iter().map(variable).collect())
    }

    async fn request_files(
        &self,
        attempt: AttemptRef,
        kind: SecretRequestKind,
    ) -> Result<Vec<SecretFile>, RuntimeError> {
        match self
            .request(SecretRequest { attempt, kind }, "secrets")
            .await?
        {
            SecretResponse::Files(files) => Ok(files),
            other => Err(to_error(other)),
        }
    }

    async fn request(
        &self,
        request: SecretRequest,
        what: &'static str,
    ) -> Result<SecretResponse, RuntimeError> {
        let response = timeout(REQUEST_TIMEOUT, self.request_any(request)).await;
        response.map_err(|_| RuntimeError::NoHeadAvailable {
            what,
            seconds: REQUEST_TIMEOUT.as_secs(),
        })
    }

    async fn request_any(&self, request: SecretRequest) -> SecretResponse {
        let mut changes = self.heads.subscribe();
        loop {
            let heads = changes.borrow_and_update().clone();
            for (head, connection) in heads {
                match timeout(RESPONSE_TIMEOUT, request_from(&connection, request)).await {
                    Ok(Ok(SecretResponse::UnknownAttempt)) | Err(_) => {}
                    Ok(Ok(response)) => return response,
                    Ok(Err(error)) => tracing::debug!(%head, %error, "secret request failed"),
                }
            }
            tokio::select! {
                _ = changes.changed() => {}
                () = sleep(RETRY_INTERVAL) => {}
            }
        }
    }
}

#[async_trait::async_trait]
impl CredentialProvider for SecretsClient {
    async fn credentials(
        &self,
        attempt: AttemptRef,
        step: usize,
    ) -> Result<Option<RegistryCredentials>, RuntimeError> {
        let kind = SecretRequestKind::Registry(step);
        let response = self
            .request(SecretRequest { attempt, kind }, "registry credentials")
            .await?;
        match response {
            SecretResponse::Registry(credentials) => Ok(credentials),
            other => Err(to_error(other)),
        }
    }
}

async fn request_from(
    connection: &Connection,
    request: SecretRequest,
) -> Result<SecretResponse, TransportError> {
    let mut stream = connection.open().await?;
    stream.sender.send(&StreamRequest::Secrets(request)).await?;
    stream.sender.finish()?;
    let response = stream.receiver.receive::<SecretResponse>().await?;
    response.ok_or_else(|| TransportError::Closed("the head sent no response".into()))
}

/// Turns a rejection or an unexpected response into an error.
fn to_error(response: SecretResponse) -> RuntimeError {
    let reason = match response {
        SecretResponse::Rejected(reason) => reason,
        SecretResponse::Files(_) | SecretResponse::Registry(_) | SecretResponse::UnknownAttempt => {
            "unexpected response from a head".into()
        }
    };
    RuntimeError::Secret { reason }
}
