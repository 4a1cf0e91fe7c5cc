//! A simulated worker: a node that has joined, with a key, a certificate and an address of its own.

use std::net::Ipv4Addr;
use std::sync::Arc;

use agent_core::join_token::JoinToken;
use anyhow::bail;
use api_types::nodes::join_token::{JoinTokenRequest, JoinTokenResponse};
use model::nodes::{NodeInfo, NodeRole, RuntimeKind};
use model::resource::Resources;
use model::unit::{Bytes, MilliCpus};
use transport::message::{HeadAddr, JoinRequest, JoinResponse};
use transport::tls::NodeKey;
use transport::{Endpoint, Identity};

use super::socket::Socket;
use crate::rest::HeadClient;

/// The address of the first worker.
const FIRST_ADDRESS: Ipv4Addr = Ipv4Addr::new(127, 1, 0, 1);
const CAPACITY: Resources = Resources {
    cpu: MilliCpus(64_000),
    memory: Bytes(256 << 30),
    gpus: 0,
    ..Resources::ZERO
};

pub(super) struct Worker {
    pub(super) endpoint: Endpoint,
    pub(super) info: NodeInfo,
    pub(super) heads: Vec<HeadAddr>,
}

impl Worker {
    /// Creates a join token, and joins with it through the head at `addr`, as `goagent join` does.
    pub(super) async fn join(
        client: &HeadClient,
        addr: &str,
        number: u32,
    ) -> anyhow::Result<Worker> {
        let request = JoinTokenRequest {
            role: api_types::nodes::NodeRole::Worker,
            ttl_seconds: None,
        };
        let created: JoinTokenResponse = client.post("/join-tokens", &request).await?;
        let (token, key) = (JoinToken::decode(&created.token)?, NodeKey::generate()?);
        let ip = Ipv4Addr::from_bits(FIRST_ADDRESS.to_bits() + number);
        let info = NodeInfo {
            version: env!("CARGO_PKG_VERSION").into(),
            address: ip.to_string(),
            ..NodeInfo::default()
        };
        let request = JoinRequest {
            token: token.id,
            secret: token.secret,
            name: format!("simulated-{number}"),
            request_pem: key.csr_pem()?,
            names: vec![ip.to_string()],
            info: info.clone(),
        };
        let connection = transport::join::dial(addr, token.ca).await?;
        let mut stream = connection.open().await?;
        stream.sender.send(&request).await?;
        stream.sender.finish()?;
        let response = stream.receiver.receive::<JoinResponse>().await?;
        connection.close("done");
        let Some(JoinResponse::Accepted(accepted)) = response else {
            bail!("{} could not join: {response:?}", request.name);
        };
        // A used token counts towards `JOIN_TOKENS_MAX` until it expires.
        let path = format!("/join-tokens/{}", created.id);
        client.delete(&path).await?;
        let identity = Identity {
            cluster: accepted.cluster,
            node: accepted.node,
            role: NodeRole::Worker,
            cert_pem: accepted.certificate_pem,
            key_pem: key.pem(),
            ca_pem: accepted.ca_pem,
        };
        Ok(Worker {
            endpoint: Endpoint::with_socket(Arc::new(Socket::bind(ip)?), None, &identity)?,
            info: NodeInfo {
                capacity: Some(CAPACITY),
                runtime: RuntimeKind::Mock,
                ..info
            },
            heads: accepted.heads,
        })
    }
}
