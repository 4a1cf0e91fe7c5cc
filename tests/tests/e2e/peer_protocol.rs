//! Peers that exceed their permissions or send malformed data are disconnected, and the head keeps
//! serving others.

use std::net::UdpSocket;

use anyhow::{Context, ensure};
use model::nodes::NodeRole;
use model::{ClusterId, NodeId};
use tests::cluster::{Cluster, Layout, NodeProcess};
use transport::{Endpoint, Identity, Protocol, TransportError};

struct HeadUnderTest {
    cluster: Cluster,
    peer: String,
    worker: Identity,
}

impl HeadUnderTest {
    fn new() -> anyhow::Result<HeadUnderTest> {
        transport::tls::install_crypto();
        let layout = Layout {
            heads: 1,
            workers: 1,
            runtime: "mock",
            extra_args: Vec::new(),
        };
        let cluster = Cluster::start(&layout)?;
        let peer = cluster
            .node("head-1")?
            .peer
            .clone()
            .context("the head has no peer address")?;
        let worker = read_identity(cluster.node("worker-1")?)?;
        Ok(HeadUnderTest {
            cluster,
            peer,
            worker,
        })
    }

    /// Checks that the head has neither restarted nor panicked, and still accepts jobs.
    fn check_serving(&self) -> anyhow::Result<()> {
        self.cluster.goctl(&["submit", "-q", "--", "true"])?;
        let log = self.cluster.log_of("head-1");
        ensure!(!log.contains("panicked"), "{log}");
        ensure!(
            log.matches("starting").count() == 1,
            "the head was restarted: {log}"
        );
        Ok(())
    }
}

/// Reads a worker's identity. `agent` can do that too, but would link all of it into this binary.
pub(crate) fn read_identity(worker: &NodeProcess) -> anyhow::Result<Identity> {
    let read = |name: &str| std::fs::read_to_string(worker.data_dir.join(name));
    let record: serde_json::Value = serde_json::from_str(&read("node.json")?)?;
    let cluster = record["cluster"].as_str().context("no cluster id")?;
    Ok(Identity {
        cluster: ClusterId(u128::from_str_radix(cluster, 16)?.to_be_bytes()),
        node: NodeId(worker.id),
        role: NodeRole::Worker,
        cert_pem: read("tls/node.crt")?,
        key_pem: read("tls/node.key")?,
        ca_pem: read("tls/ca.crt")?,
    })
}

#[tokio::test(flavor = "multi_thread")]
async fn worker_certificate_is_rejected_for_raft_and_join() -> anyhow::Result<()> {
    let head = HeadUnderTest::new()?;
    let endpoint = Endpoint::dialer(&head.worker)?;
    for protocol in [Protocol::Raft, Protocol::Join] {
        let reason = match endpoint
            .connect(&head.peer, Some(NodeId(1)), protocol)
            .await
        {
            Err(error) => error,
            Ok(connection) => connection.closed().await,
        };
        ensure!(
            matches!(reason, TransportError::Forbidden(_)),
            "{protocol:?}: {reason}"
        );
    }
    head.check_serving()
}

#[tokio::test(flavor = "multi_thread")]
async fn malformed_frames_close_only_their_connection() -> anyhow::Result<()> {
    let head = HeadUnderTest::new()?;
    let endpoint = Endpoint::dialer(&head.worker)?;
    for garbage in [
        &[] as &[u8],
        &[0xff; 1],
        &[0xff; 64],
        &[0; 4096],
        b"GET / HTTP/1.1\r\n\r\n",
    ] {
        let connection = endpoint
            .connect(&head.peer, Some(NodeId(1)), Protocol::Worker)
            .await?;
        let mut stream = connection.open().await?;
        stream.sender.send_bytes(garbage).await?;
        // The head closes connections that open no session.
        connection.closed().await;
    }
    head.check_serving()
}

#[test]
fn datagrams_other_than_quic_are_ignored() -> anyhow::Result<()> {
    let head = HeadUnderTest::new()?;
    let socket = UdpSocket::bind("127.0.0.1:0")?;
    for length in [0, 1, 20, 600, 1_200, 1_400] {
        for byte in [0x00, 0x40, 0xc0, 0xff] {
            socket.send_to(&vec![byte; length], &head.peer)?;
        }
    }
    head.check_serving()
}
