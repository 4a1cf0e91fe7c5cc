//! Join requests by a genuine and by a malicious node.

use std::time::Duration;

use agent_core::join_token::JoinToken;
use anyhow::bail;
use model::nodes::NodeInfo;
use tests::client::CallResult;
use transport::Identity;
use transport::message::{JoinRequest, JoinResponse};
use transport::tls::NodeKey;

/// Timeout of a request, after which the next head is tried.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(5);

/// A node that joins repeatedly with the same key, so that the cluster admits it once.
pub(super) struct JoiningNode {
    token: JoinToken,
    request: JoinRequest,
    /// The heads' peer addresses.
    peers: Vec<String>,
}

impl JoiningNode {
    /// Creates a node with this join token.
    pub(super) fn new(token: JoinToken, peers: Vec<String>) -> anyhow::Result<JoiningNode> {
        let request = join_request(&token, "newcomer", &NodeKey::generate()?)?;
        Ok(JoiningNode {
            token,
            request,
            peers,
        })
    }

    /// Sends the join request to one head.
    pub(super) async fn join(&self, head: usize) -> CallResult<()> {
        let response = send_request(&self.peers[head], &self.token.ca, &self.request);
        match tokio::time::timeout(REQUEST_TIMEOUT, response).await {
            Ok(Ok(Some(JoinResponse::Accepted(_)))) => CallResult::Done(()),
            Ok(Ok(Some(JoinResponse::Rejected(reason)))) => CallResult::Rejected(reason),
            Ok(Ok(Some(JoinResponse::Retry(reason)))) => CallResult::Retry(reason),
            Ok(Ok(None)) => CallResult::Retry("no response".into()),
            Ok(Err(error)) => CallResult::Retry(error.to_string()),
            Err(_) => CallResult::Retry("timed out".into()),
        }
    }
}

/// Joins with a new key, and returns the node's identity.
pub(super) async fn become_node(token: JoinToken, name: String) -> anyhow::Result<Identity> {
    let key = NodeKey::generate()?;
    let request = join_request(&token, &name, &key)?;
    let response = send_request(&token.heads[0], &token.ca, &request).await?;
    let Some(JoinResponse::Accepted(accepted)) = response else {
        bail!("{name} was rejected: {response:?}");
    };
    Ok(Identity {
        cluster: accepted.cluster,
        node: accepted.node,
        role: token.role,
        cert_pem: accepted.certificate_pem,
        key_pem: key.pem(),
        ca_pem: accepted.ca_pem,
    })
}

fn join_request(token: &JoinToken, name: &str, key: &NodeKey) -> anyhow::Result<JoinRequest> {
    Ok(JoinRequest {
        token: token.id.clone(),
        secret: token.secret.clone(),
        name: name.into(),
        request_pem: key.csr_pem()?,
        names: Vec::new(),
        info: NodeInfo::default(),
    })
}

/// Sends a join request and returns the response.
pub(super) async fn send_request(
    peer: &str,
    ca: &[u8; 32],
    request: &JoinRequest,
) -> Result<Option<JoinResponse>, transport::TransportError> {
    let connection = transport::join::dial(peer, *ca).await?;
    let mut stream = connection.open().await?;
    stream.sender.send(request).await?;
    stream.sender.finish()?;
    let response = stream.receiver.receive().await?;
    connection.close("done");
    Ok(response)
}
