//! QUIC endpoint: opens and accepts authenticated connections between nodes.
//!
//! A connection is handed out only after the peer's certificate was verified and allowed on the
//! negotiated [`Protocol`].

mod acceptor;
mod connection;
mod datagrams;
mod dial;
mod handshakes;
mod stateless_reset;

use std::collections::HashSet;
use std::net::SocketAddr;
use std::sync::Arc;

use model::NodeId;
use model::cluster::certificate::NodeCertificate;
use tokio::sync::{Notify, mpsc, watch};

pub use connection::{Connection, FrameReceiver, FrameSender, Stream};
pub use datagrams::Datagrams;

pub(crate) use dial::{client_endpoint, dial};

use crate::error::TransportError;
use crate::limits;
use crate::protocol::Protocol;
use crate::tls::{ExpectedPeer, Identity};
use acceptor::Acceptor;

/// A QUIC endpoint on one UDP socket.
///
/// Dropping it stops accepting connections. Open connections live until they are closed or dropped.
pub struct Endpoint {
    quic: quinn::Endpoint,
    is_server: bool,
    identity: watch::Sender<Identity>,
    certificate: watch::Sender<NodeCertificate>,
    renewal: Notify,
    acceptor: Arc<Acceptor>,
    accepted: tokio::sync::Mutex<mpsc::Receiver<Connection>>,
    accept_task: tokio::task::JoinHandle<()>,
}

impl Endpoint {
    /// Binds to `addr`, to accept and to open connections. Must be called inside a tokio runtime.
    ///
    /// # Errors
    /// [`TransportError::Listen`], [`TransportError::Certificate`].
    pub fn bind(addr: SocketAddr, identity: &Identity) -> Result<Endpoint, TransportError> {
        let server = dial::server_config(identity)?;
        let bind_error = |error| listen_error(addr.to_string(), &error);
        let socket = std::net::UdpSocket::bind(addr).map_err(bind_error)?;
        let options = socket2::SockRef::from(&socket);
        options
            .set_recv_buffer_size(limits::SOCKET_BUFFER_BYTES)
            .map_err(bind_error)?;
        options
            .set_send_buffer_size(limits::SOCKET_BUFFER_BYTES)
            .map_err(bind_error)?;
        let (config, runtime) = (
            stateless_reset::config(identity),
            Arc::new(quinn::TokioRuntime),
        );
        let quic = quinn::Endpoint::new(config, Some(server), socket, runtime);
        let quic = quic.map_err(|error| listen_error(addr.to_string(), &error))?;
        Endpoint::from_quic(quic, identity, true)
    }

    /// Binds to any free port, only to open connections.
    ///
    /// # Errors
    /// [`TransportError::Listen`] if no port is available; [`TransportError::Certificate`].
    pub fn dialer(identity: &Identity) -> Result<Endpoint, TransportError> {
        Endpoint::from_quic(client_endpoint()?, identity, false)
    }

    /// Uses a custom datagram transport instead of a UDP socket, for the simulator. A fixed `seed`
    /// makes the connection ids reproducible.
    ///
    /// # Errors
    /// [`TransportError::Certificate`], [`TransportError::Listen`].
    pub fn with_socket(
        datagrams: Arc<dyn Datagrams>,
        seed: Option<[u8; 32]>,
        identity: &Identity,
    ) -> Result<Endpoint, TransportError> {
        let mut config = quinn::EndpointConfig::default();
        config.rng_seed(seed);
        let server = Some(dial::server_config(identity)?);
        let runtime = Arc::new(quinn::TokioRuntime);
        let socket = Arc::new(datagrams::Socket(datagrams));
        let quic = quinn::Endpoint::new_with_abstract_socket(config, server, socket, runtime);
        let quic = quic.map_err(|error| listen_error("the custom socket".into(), &error))?;
        Endpoint::from_quic(quic, identity, true)
    }

    fn from_quic(
        quic: quinn::Endpoint,
        identity: &Identity,
        is_server: bool,
    ) -> Result<Endpoint, TransportError> {
        let certificate = watch::Sender::new(identity.certificate()?);
        let acceptor = Arc::new(Acceptor::new(identity.cluster));
        let (sender, accepted) = mpsc::channel(limits::ACCEPTED_MAX);
        let accept_task = tokio::spawn(acceptor::accept_loop(
            acceptor.clone(),
            quic.clone(),
            sender,
        ));
        Ok(Endpoint {
            quic,
            is_server,
            identity: watch::Sender::new(identity.clone()),
            certificate,
            renewal: Notify::new(),
            acceptor,
            accepted: tokio::sync::Mutex::new(accepted),
            accept_task,
        })
    }

    /// The identity that new connections use.
    pub fn identity(&self) -> Identity {
        self.identity.borrow().clone()
    }

    /// The certificate of that identity, and its changes.
    pub fn certificate(&self) -> watch::Receiver<NodeCertificate> {
        self.certificate.subscribe()
    }

    /// Uses a new certificate for new connections. If the identity trusts another CA than before,
    /// the connections with all nodes are closed.
    ///
    /// # Errors
    /// [`TransportError::Certificate`]; nothing is changed then.
    pub fn set_identity(&self, identity: Identity) -> Result<(), TransportError> {
        let certificate = identity.certificate()?;
        if self.is_server {
            (self.quic).set_server_config(Some(dial::server_config(&identity)?));
        }
        let ca_pem = identity.ca_pem.clone();
        if self.identity.send_replace(identity).ca_pem != ca_pem {
            self.acceptor.end_epoch();
        }
        self.certificate.send_replace(certificate);
        Ok(())
    }

    /// Reports that the certificate is outdated, or that a peer has rejected it.
    pub fn request_renewal(&self) {
        self.renewal.notify_one();
    }

    /// Waits for [`Endpoint::request_renewal`]. For one task only.
    pub async fn renewal_requested(&self) {
        self.renewal.notified().await;
    }

    /// The local address of the socket.
    ///
    /// # Errors
    /// [`TransportError::Listen`] if the operating system does not report it.
    pub fn local_addr(&self) -> Result<SocketAddr, TransportError> {
        let addr = self.quic.local_addr();
        addr.map_err(|error| listen_error("the local address".into(), &error))
    }

    /// Connects to a head at `host:port`. `None` accepts any head of the cluster.
    ///
    /// The peer verifies our certificate after this returns. If it rejects us, the first use of the
    /// connection fails with [`TransportError::Forbidden`], [`TransportError::Untrusted`] or
    /// [`TransportError::OwnExpired`].
    ///
    /// # Errors
    /// [`TransportError::Unreachable`], [`TransportError::Untrusted`],
    /// [`TransportError::WrongNode`], [`TransportError::PeerExpired`];
    /// [`TransportError::Forbidden`] if the head was removed from the cluster.
    pub async fn connect(
        &self,
        addr: &str,
        expect: Option<NodeId>,
        protocol: Protocol,
    ) -> Result<Connection, TransportError> {
        let expect = expect.map_or(ExpectedPeer::AnyHead, ExpectedPeer::Node);
        let epoch = self.acceptor.epoch();
        let verified = crate::tls::client_config(&self.identity(), expect, protocol)?;
        let connection = dial(&self.quic, addr, verified, protocol).await?;
        self.acceptor.register(&connection, epoch)?;
        Ok(connection)
    }

    /// Accepts the next incoming connection. Returns `None` once the endpoint is closed. Cancel
    /// safe.
    pub async fn accept(&self) -> Option<Connection> {
        self.accepted.lock().await.recv().await
    }

    /// Replaces the set of removed nodes, and closes their connections.
    pub fn revoke(&self, nodes: HashSet<NodeId>) {
        self.acceptor.revoke(nodes);
    }

    /// Closes every connection and stops accepting.
    pub fn close(&self) {
        self.quic.close(0_u32.into(), b"node is shutting down");
    }

    /// Waits until every connection is closed and the peers have been notified.
    pub async fn wait_idle(&self) {
        self.quic.wait_idle().await;
    }
}

impl Drop for Endpoint {
    fn drop(&mut self) {
        self.accept_task.abort();
    }
}

fn listen_error(addr: String, error: &std::io::Error) -> TransportError {
    let reason = error.to_string();
    TransportError::Listen { addr, reason }
}
