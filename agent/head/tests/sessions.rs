//! Tests of a head's sessions with overloaded and hostile nodes.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::collections::BTreeSet;
use std::net::Ipv4Addr;
use std::sync::Arc;
use std::time::Duration;

use head::{LeaderStatus, Sessions};
use model::cluster::certificate::LIFETIME_DEFAULT;
use model::jobs::assignment::{AttemptEvent, ExitReport, StatusUpdate};
use model::jobs::attempt::{ExitStatus, Outcome, Usage};
use model::limits::TEXT_BYTES_MAX;
use model::nodes::{NodeInfo, NodeRole};
use model::unit::Millis;
use model::{ClusterId, FencingToken, JobId, NodeId, Timestamp};
use transport::message::{
    HeadAddr, Hello, LeaderLease, SecretRequest, SecretResponse, StreamRequest, ToHead, ToWorker,
};
use transport::tls::{Ca, NodeKey};
use transport::{Connection, Endpoint, Identity, Protocol, Stream};

/// Longer than any step takes on a slow machine.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

/// A leader with a fixed lease and no other heads.
struct FixedLeader;

impl LeaderStatus for FixedLeader {
    fn leader_lease(&self) -> Option<LeaderLease> {
        let (term, lease_ms) = (1, 60_000);
        Some(LeaderLease { term, lease_ms })
    }

    fn app_idle_timeout(&self) -> model::Millis {
        model::Millis(0)
    }

    fn idle_policy(&self) -> model::jobs::idle::IdlePolicy {
        Default::default()
    }

    fn certificate(&self) -> model::cluster::certificate::CertificateProfile {
        Default::default()
    }

    fn cluster_version(&self) -> Option<u8> {
        Some(model::format::CLUSTER_VERSION)
    }

    fn heartbeat(&self) -> Millis {
        Millis(1_000)
    }

    fn heads(&self) -> Vec<HeadAddr> {
        Vec::new()
    }

    fn secrets(&self, _: NodeId, _: SecretRequest) -> SecretResponse {
        SecretResponse::UnknownAttempt
    }
}

fn identity(ca: &Ca, node: u64, role: NodeRole) -> Identity {
    let key = NodeKey::generate().unwrap();
    let request = key.csr_pem().unwrap();
    let cert = ca.sign(
        &request,
        NodeId(node),
        role,
        &["127.0.0.1".into()],
        LIFETIME_DEFAULT,
    );
    Identity {
        cluster: ClusterId([1; 16]),
        node: NodeId(node),
        role,
        cert_pem: cert.unwrap(),
        key_pem: key.pem(),
        ca_pem: ca.cert_pem(),
    }
}

/// A head's endpoint and sessions, and the CA to connect nodes.
struct Fixture {
    sessions: Arc<Sessions>,
    ca: Ca,
    head: Arc<Endpoint>,
}

impl Fixture {
    fn new() -> Fixture {
        let ca = Ca::create(ClusterId([1; 16])).unwrap();
        let listen_addr = (Ipv4Addr::LOCALHOST, 0).into();
        let head = Endpoint::bind(listen_addr, &identity(&ca, 1, NodeRole::Head)).unwrap();
        let (head, sessions) = (Arc::new(head), Sessions::new());
        let (listener, session_server) = (head.clone(), sessions.clone());
        tokio::spawn(async move {
            while let Some(connection) = listener.accept().await {
                tokio::spawn(
                    session_server
                        .clone()
                        .serve(connection, Arc::new(FixedLeader)),
                );
            }
        });
        Fixture { sessions, ca, head }
    }

    async fn open(&self, node: u64, info: NodeInfo) -> (Connection, Stream, Endpoint) {
        let endpoint = Endpoint::dialer(&identity(&self.ca, node, NodeRole::Worker)).unwrap();
        let addr = self.head.local_addr().unwrap().to_string();
        let connection = endpoint
            .connect(&addr, None, Protocol::Worker)
            .await
            .unwrap();
        let mut stream = connection.open().await.unwrap();
        let hello = StreamRequest::Session(Hello { info, instance: 0 });
        stream.sender.send(&hello).await.unwrap();
        (connection, stream, endpoint)
    }
}

fn exit_update(job: u64, message: String) -> StatusUpdate {
    StatusUpdate {
        attempt: JobId(job).task().attempt(1),
        fencing_token: FencingToken(job),
        event: AttemptEvent::Exited(ExitReport {
            start_info: None,
            exited_at: Timestamp(1),
            outcome: Outcome::ImagePullFailed,
            status: ExitStatus::default(),
            usage: Usage::default(),
            message,
            results: None,
            not_started: None,
        }),
    }
}

/// Nothing commits status updates here, as with a slow log. The lease must still be renewed.
#[tokio::test]
async fn heartbeats_do_not_wait_for_status_updates() {
    let fixture = Fixture::new();
    let (_connection, mut stream, _endpoint) = fixture.open(2, NodeInfo::default()).await;
    let exchange = async {
        for job in 1..=3_000 {
            let reports = ToHead::StatusUpdates(vec![exit_update(job, String::new())]);
            stream.sender.send(&reports).await.unwrap();
        }
        stream.sender.send(&ToHead::Heartbeat(1)).await.unwrap();
        stream.receiver.receive::<ToWorker>().await.unwrap()
    };
    let response = tokio::time::timeout(TEST_TIMEOUT, exchange).await.unwrap();
    assert!(matches!(response, Some(ToWorker::HeartbeatAck(ack)) if ack.number == 1));
    let session = fixture.sessions.get(NodeId(2)).unwrap();
    assert_eq!(session.take_updates(10_000, usize::MAX).len(), 3_000);
}

/// Regression test: a long message of a registry once made a log entry too large to replicate.
#[tokio::test]
async fn long_messages_of_nodes_are_truncated() {
    let fixture = Fixture::new();
    let (_connection, mut stream, _endpoint) = fixture.open(2, NodeInfo::default()).await;
    let long_update = ToHead::StatusUpdates(vec![exit_update(7, "denied ".repeat(500_000))]);
    let senders = fixture.sessions.updates();
    let delivery = async {
        stream.sender.send(&long_update).await.unwrap();
        senders.wait().await;
    };
    tokio::time::timeout(TEST_TIMEOUT, delivery).await.unwrap();
    let session = fixture.sessions.get(NodeId(2)).unwrap();
    let reports = session.take_updates(1, usize::MAX);
    let AttemptEvent::Exited(exit) = &reports[0].event else {
        panic!("{reports:?}")
    };
    assert!(exit.message.len() <= TEXT_BYTES_MAX);
}

#[tokio::test]
async fn invalid_node_info_closes_the_connection() {
    let fixture = Fixture::new();
    let version = "x".repeat(100_000);
    let info = NodeInfo {
        version,
        ..NodeInfo::default()
    };
    let (connection, _stream, _endpoint) = fixture.open(2, info).await;
    let closed = tokio::time::timeout(TEST_TIMEOUT, connection.closed()).await;
    let reason = closed.unwrap().to_string();
    assert_eq!(reason, "closed: version: at most 128 bytes");
}

/// Otherwise the leader could mark the node as down while its lease is valid.
#[tokio::test]
async fn last_heartbeat_outlives_the_session() {
    let (fixture, node) = (Fixture::new(), NodeId(2));
    let (connection, mut stream, _endpoint) = fixture.open(node.0, NodeInfo::default()).await;
    stream.sender.send(&ToHead::Heartbeat(1)).await.unwrap();
    stream.receiver.receive::<ToWorker>().await.unwrap();
    let time = fixture.sessions.get(node).unwrap().last_heartbeat();
    let changes = fixture.sessions.changes();
    connection.close("test");
    while fixture.sessions.get(node).is_some() {
        changes.wait().await;
        changes.take();
    }
    assert_eq!(fixture.sessions.last_heartbeats(), [(node, time)]);
}

/// The leader loops read only the sessions that have changed.
#[tokio::test]
async fn subscriber_gets_all_sessions_and_then_only_those_that_change() {
    let fixture = Fixture::new();
    let (_first, mut idle, _first_endpoint) = fixture.open(2, NodeInfo::default()).await;
    let (_second, mut busy, _second_endpoint) = fixture.open(3, NodeInfo::default()).await;
    let send = async |stream: &mut Stream, message: ToHead| {
        stream.sender.send(&message).await.unwrap();
        // The response shows that the head has read everything before the heartbeat.
        stream.sender.send(&ToHead::Heartbeat(1)).await.unwrap();
        stream.receiver.receive::<ToWorker>().await.unwrap();
    };
    send(&mut idle, ToHead::Condition(None)).await;
    send(&mut busy, ToHead::Condition(None)).await;
    let (changes, updates) = (fixture.sessions.changes(), fixture.sessions.updates());
    let take = || [changes.take(), updates.take()];
    let (all, one) = (
        BTreeSet::from([2, 3].map(NodeId)),
        BTreeSet::from([NodeId(3)]),
    );
    assert_eq!(take(), [all.clone(), all]);

    let attempts = Vec::new();
    for report in [
        ToHead::Attempts { term: 1, attempts },
        ToHead::Condition(Some("no engine".into())),
        ToHead::DiskUsage(model::files::disk_usage::DiskUsage::default()),
    ] {
        send(&mut busy, report).await;
        assert_eq!(take(), [one.clone(), BTreeSet::new()]);
    }
    let exit = exit_update(1, String::new());
    send(&mut busy, ToHead::StatusUpdates(vec![exit])).await;
    assert_eq!(take(), [BTreeSet::new(), one.clone()]);
    fixture.sessions.suspend_leases(vec![NodeId(3)]);
    fixture.sessions.suspend_leases(Vec::new());
    assert_eq!(take(), [one, BTreeSet::new()]);
}

#[tokio::test]
async fn data_connection_is_opened_on_demand_and_ends_with_the_session() {
    let fixture = Fixture::new();
    let (control, mut stream, endpoint) = fixture.open(2, NodeInfo::default()).await;
    let addr = fixture.head.local_addr().unwrap().to_string();
    let test = async {
        stream.sender.send(&ToHead::Heartbeat(1)).await.unwrap();
        stream.receiver.receive::<ToWorker>().await.unwrap();
        let session = fixture.sessions.get(NodeId(2)).unwrap();
        let connect = async {
            let request = stream.receiver.receive().await;
            assert_eq!(request, Ok(Some(ToWorker::ConnectData)));
            endpoint.connect(&addr, None, Protocol::Data).await.unwrap()
        };
        let (opened, data) = tokio::join!(session.open_stream(), connect);
        // A second stream needs no new connection.
        for mut opened in [opened.unwrap(), session.open_stream().await.unwrap()] {
            opened.sender.send(&7_u8).await.unwrap();
            let mut accepted = data.accept().await.unwrap();
            assert_eq!(accepted.receiver.receive().await, Ok(Some(7_u8)));
        }
        control.close("test");
        assert_eq!(data.closed().await.to_string(), "closed: session ended");
    };
    tokio::time::timeout(TEST_TIMEOUT, test).await.unwrap();
}
