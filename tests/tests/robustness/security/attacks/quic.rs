//! Attacks on the heads' peer port by a host that is not a node.

use std::io;
use std::net::{SocketAddr, UdpSocket};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;

use model::cluster::certificate::LIFETIME_DEFAULT;
use model::nodes::{NodeInfo, NodeRole};
use model::{ClusterId, NodeId};
use transport::message::{JoinRequest, JoinResponse};
use transport::tls::{Ca, NodeKey};
use transport::{Datagrams, Endpoint, Identity, Protocol};

use super::{Attacker, repeat};
use crate::security::join::send_request;

/// Connections per head with the join protocol, more than a head accepts.
const IDLE_CONNECTIONS: usize = 70;
/// Handshakes in progress. Each times out after five seconds.
const HANDSHAKES: usize = 500;
const PAUSE: Duration = Duration::from_millis(50);

/// Opens connections with the join protocol, and sends nothing.
pub(super) async fn idle_joins(attacker: Attacker) -> anyhow::Result<()> {
    let parallel = IDLE_CONNECTIONS * attacker.heads();
    repeat(
        attacker,
        parallel,
        PAUSE * 20,
        |attacker, number| async move {
            let peer = &attacker.peers[number % attacker.heads()];
            if let Ok(connection) = transport::join::dial(peer, attacker.ca).await {
                connection.closed().await;
            }
            Ok(())
        },
    )
    .await
}

/// Sends join requests with unknown tokens and overlong names.
pub(super) async fn forged_join_tokens(attacker: Attacker) -> anyhow::Result<()> {
    let request_pem = NodeKey::generate()?.csr_pem()?;
    repeat(attacker, 8, PAUSE, move |attacker, number| {
        let request = JoinRequest {
            token: format!("{number:016x}"),
            secret: "s".repeat(43),
            name: "n".repeat(200 << 10),
            request_pem: request_pem.clone(),
            names: Vec::new(),
            info: NodeInfo::default(),
        };
        async move {
            let peer = &attacker.peers[number % attacker.heads()];
            let response = send_request(peer, &attacker.ca, &request).await;
            let admitted = matches!(response, Ok(Some(JoinResponse::Accepted(_))));
            anyhow::ensure!(!admitted, "a node joined with an invalid join token");
            Ok(())
        }
    })
    .await
}

/// A socket that sends but never receives, so that handshakes do not complete.
#[derive(Debug)]
struct SendOnly(UdpSocket);

impl Datagrams for SendOnly {
    fn local_addr(&self) -> SocketAddr {
        let unknown = SocketAddr::from(([0, 0, 0, 0], 0));
        self.0.local_addr().unwrap_or(unknown)
    }

    fn send(&self, to: SocketAddr, bytes: &[u8]) {
        // A full socket buffer drops the datagram.
        let _ = self.0.send_to(bytes, to);
    }

    fn poll_receive(
        &self,
        _: &mut Context<'_>,
        _: &mut [u8],
    ) -> Poll<io::Result<(usize, SocketAddr)>> {
        Poll::Pending
    }
}

/// Starts handshakes, but does not complete them.
pub(super) async fn half_open_handshakes(attacker: Attacker) -> anyhow::Result<()> {
    let identity = identity_of_another_cluster()?;
    let socket = UdpSocket::bind("0.0.0.0:0")?;
    socket.set_nonblocking(true)?;
    let endpoint = Endpoint::with_socket(Arc::new(SendOnly(socket)), None, &identity)?;
    let endpoint = Arc::new(endpoint);
    repeat(attacker, HANDSHAKES, PAUSE, move |attacker, number| {
        let endpoint = endpoint.clone();
        async move {
            let peer = &attacker.peers[number % attacker.heads()];
            let _ = endpoint.connect(peer, None, Protocol::Worker).await;
            Ok(())
        }
    })
    .await
}

fn identity_of_another_cluster() -> anyhow::Result<Identity> {
    let (cluster, node, role) = (ClusterId([7; 16]), NodeId(7), NodeRole::Worker);
    let (ca, key) = (Ca::create(cluster)?, NodeKey::generate()?);
    Ok(Identity {
        cluster,
        node,
        role,
        cert_pem: ca.sign(&key.csr_pem()?, node, role, &[], LIFETIME_DEFAULT)?,
        key_pem: key.pem(),
        ca_pem: ca.cert_pem(),
    })
}
