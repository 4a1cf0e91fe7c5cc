//! Lifetime of connections and endpoints: idle timeout, close, drop, restart, custom sockets.

use std::io;
use std::net::SocketAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};
use std::time::Duration;

use tokio::io::ReadBuf;
use tokio::net::UdpSocket;
use transport::{Datagrams, Endpoint, Protocol, TransportError};

use crate::fixture::{Cluster, listen, loopback, pair, timeout};

/// A UDP socket that can drop everything it sends, without an error.
#[derive(Debug)]
struct LossySocket {
    socket: UdpSocket,
    drop_sent: AtomicBool,
}

impl LossySocket {
    async fn new() -> Arc<LossySocket> {
        let socket = UdpSocket::bind(loopback()).await.unwrap();
        let drop_sent = AtomicBool::new(false);
        Arc::new(LossySocket { socket, drop_sent })
    }
}

impl Datagrams for LossySocket {
    fn local_addr(&self) -> SocketAddr {
        self.socket.local_addr().unwrap()
    }

    fn send(&self, to: SocketAddr, bytes: &[u8]) {
        if !self.drop_sent.load(Ordering::SeqCst) {
            // A datagram that does not fit into the send buffer is dropped; QUIC retransmits.
            let _ = self.socket.try_send_to(bytes, to);
        }
    }

    fn poll_receive(
        &self,
        cx: &mut Context<'_>,
        buffer: &mut [u8],
    ) -> Poll<io::Result<(usize, SocketAddr)>> {
        let mut buffer = ReadBuf::new(buffer);
        let from = ready!(self.socket.poll_recv_from(cx, &mut buffer))?;
        Poll::Ready(Ok((buffer.filled().len(), from)))
    }
}

#[tokio::test]
async fn silent_peer_times_out_and_idle_peer_does_not() {
    let cluster = Cluster::new(1);
    let (head, addr) = listen(&cluster.head(1));
    let lossy = LossySocket::new().await;
    let dialer = Endpoint::with_socket(lossy.clone(), Some([1; 32]), &cluster.worker(2)).unwrap();
    let idle = Endpoint::dialer(&cluster.worker(3)).unwrap();
    let _client = timeout(dialer.connect(&addr, None, Protocol::Worker))
        .await
        .unwrap();
    let server = timeout(head.accept()).await.unwrap();
    let idle_client = timeout(idle.connect(&addr, None, Protocol::Worker))
        .await
        .unwrap();
    let idle_server = timeout(head.accept()).await.unwrap();

    lossy.drop_sent.store(true, Ordering::SeqCst);
    let error = timeout(server.closed()).await;
    assert_eq!(error, TransportError::Closed("timed out".into()));
    assert!(idle_client.is_open() && idle_server.is_open());
}

/// Keep-alive packets between the heartbeats would double the traffic of an idle cluster.
#[test]
fn default_heartbeats_make_keep_alive_packets_unnecessary() {
    let heartbeat = Duration::from_millis(model::cluster::policy::Timeouts::default().heartbeat.0);
    assert!(heartbeat < transport::limits::KEEP_ALIVE_INTERVAL);
    assert!(2 * transport::limits::KEEP_ALIVE_INTERVAL < transport::limits::IDLE_TIMEOUT);
}

#[tokio::test]
async fn endpoint_accepts_on_a_custom_socket() {
    let cluster = Cluster::new(1);
    let head =
        Endpoint::with_socket(LossySocket::new().await, Some([2; 32]), &cluster.head(1)).unwrap();
    let addr = head.local_addr().unwrap().to_string();
    let dialer = Endpoint::dialer(&cluster.head(2)).unwrap();
    let client = timeout(dialer.connect(&addr, None, Protocol::Raft))
        .await
        .unwrap();
    let server = timeout(head.accept()).await.unwrap();
    assert_eq!(server.peer().unwrap().node.0, 2);
    assert_eq!(client.peer().unwrap().node.0, 1);
}

#[tokio::test]
async fn close_reason_reaches_the_peer() {
    let cluster = Cluster::new(1);
    let pair = pair(&cluster.head(1), &cluster.worker(2), Protocol::Worker).await;
    let mut stream = timeout(pair.client.open()).await.unwrap();
    pair.server.close("the head restarts");
    let reason = TransportError::Closed("the head restarts".into());
    assert_eq!(timeout(pair.client.closed()).await, reason);
    assert_eq!(
        timeout(stream.receiver.receive::<u8>()).await,
        Err(reason.clone())
    );
    assert_eq!(
        timeout(stream.sender.send(&1_u8)).await,
        Err(reason.clone())
    );
    assert_eq!(
        timeout(pair.client.open()).await.err(),
        Some(reason.clone())
    );
    assert_eq!(timeout(pair.client.accept()).await.err(), Some(reason));
}

#[tokio::test]
async fn dropped_connection_is_closed() {
    let cluster = Cluster::new(1);
    let pair = pair(&cluster.head(1), &cluster.worker(2), Protocol::Worker).await;
    drop(pair.server);
    assert_eq!(
        timeout(pair.client.closed()).await,
        TransportError::Closed(String::new())
    );
}

#[tokio::test]
async fn closed_endpoint_notifies_peers_and_frees_the_port() {
    let cluster = Cluster::new(1);
    let (head, addr) = listen(&cluster.head(1));
    let dialer = Endpoint::dialer(&cluster.head(2)).unwrap();
    let client = timeout(dialer.connect(&addr, None, Protocol::Raft))
        .await
        .unwrap();
    let server = timeout(head.accept()).await.unwrap();
    head.close();
    assert_eq!(
        timeout(client.closed()).await,
        TransportError::Closed("node is shutting down".into())
    );
    assert!(timeout(head.accept()).await.is_none());
    timeout(head.wait_idle()).await;
    drop((head, server));
    // quinn closes the socket in a background task.
    let rebound = timeout(async {
        loop {
            match Endpoint::bind(addr.parse().unwrap(), &cluster.head(1)) {
                Ok(endpoint) => return endpoint,
                Err(_) => tokio::task::yield_now().await,
            }
        }
    });
    assert_eq!(rebound.await.local_addr().unwrap().to_string(), addr);
}

#[test]
fn restarted_peer_resets_old_connections() {
    let cluster = Cluster::new(1);
    let runtime = || tokio::runtime::Runtime::new().unwrap();
    let (peer_runtime, runtime) = (runtime(), runtime());
    let identity = cluster.head(1);
    let (head, addr) = peer_runtime.block_on(async { listen(&identity) });
    let dialer = runtime.block_on(async { Endpoint::dialer(&cluster.worker(2)).unwrap() });
    let client = runtime.block_on(timeout(dialer.connect(&addr, None, Protocol::Worker)));
    let client = client.unwrap();
    // One message in each direction, so that the handshake is complete on both sides.
    let mut stream = runtime.block_on(timeout(client.open())).unwrap();
    runtime
        .block_on(timeout(stream.sender.send(&1_u8)))
        .unwrap();
    let peer_state = peer_runtime.block_on(async {
        let server = timeout(head.accept()).await.unwrap();
        let mut stream = timeout(server.accept()).await.unwrap();
        timeout(stream.sender.send(&2_u8)).await.unwrap();
        (server, stream)
    });
    let response = runtime.block_on(timeout(stream.receiver.receive::<u8>()));
    assert_eq!(response.unwrap(), Some(2));
    // Stops the runtime like a crash: no connection is closed properly.
    peer_runtime.shutdown_timeout(Duration::from_secs(60));
    drop((head, peer_state));
    runtime.block_on(async {
        let _restarted = Endpoint::bind(addr.parse().unwrap(), &identity).unwrap();
        let reset = TransportError::Closed("reset by peer".into());
        // The reset may already have arrived, as the response to a late acknowledgement.
        if let Err(error) = timeout(stream.sender.send(&1_u8)).await {
            assert_eq!(error, reset);
        }
        assert_eq!(timeout(client.closed()).await, reset);
    });
}

#[tokio::test]
async fn every_address_of_a_host_name_is_tried() {
    // `localhost` may resolve to `::1` first; the head listens on 127.0.0.1 only.
    let cluster = Cluster::new(1);
    let (_head, addr) = listen(&cluster.head(1));
    let port = addr.rsplit(':').next().unwrap();
    let dialer = Endpoint::dialer(&cluster.head(2)).unwrap();
    let client = timeout(dialer.connect(&format!("localhost:{port}"), None, Protocol::Raft)).await;
    assert!(client.unwrap().is_open());
}

#[tokio::test]
async fn unresponsive_address_is_unreachable() {
    let cluster = Cluster::new(1);
    // A bound socket that nobody reads: no response, and no ICMP error either.
    let silent = std::net::UdpSocket::bind(loopback()).unwrap();
    let addr = silent.local_addr().unwrap().to_string();
    let dialer = Endpoint::dialer(&cluster.head(2)).unwrap();
    let error = timeout(dialer.connect(&addr, None, Protocol::Raft))
        .await
        .unwrap_err();
    assert!(
        matches!(error, TransportError::Unreachable { .. }),
        "{error:?}"
    );
    for invalid in [
        "",
        "no-port",
        "127.0.0.1",
        "nowhere.invalid:1",
        "127.0.0.1:0",
    ] {
        let error = timeout(dialer.connect(invalid, None, Protocol::Raft))
            .await
            .unwrap_err();
        assert!(
            matches!(error, TransportError::Unreachable { .. }),
            "{invalid}: {error:?}"
        );
    }
}
