//! Authorization matrix: every message from every kind of client on every protocol.

use std::collections::{BTreeSet, HashSet};
use std::time::{Duration, SystemTime};

use model::files::disk_usage::DiskUsage;
use model::jobs::assignment::AttemptRef;
use model::nodes::{NodeInfo, RuntimeKind};
use model::{FencingToken, JobId, NodeId};
use serde::{Deserialize, Serialize};
use transport::authz::{Authorize, PeerRole};
use transport::message::{
    FileOperation, FilesRequest, HeartbeatAck, Hello, ImageObject, ImageRequest, JobSessionKind,
    JobSessionRequest, JoinRequest, LogRequest, LogStart, LogStream, RenewRequest, SamplesRequest,
    SecretRequest, SecretRequestKind, StreamRequest, ToHead, ToWorker, WorkerCommand,
};
use transport::{Endpoint, FrameReceiver, Identity, Protocol, TransportError, codec};

use crate::fixture::{Cluster, connect_raw, listen, timeout};

/// Stands in for the Raft messages, which this crate does not know.
#[derive(Serialize, Deserialize)]
struct RaftMessage;

impl Authorize for RaftMessage {
    const PROTOCOL: Protocol = Protocol::Raft;

    fn sender(&self) -> PeerRole {
        PeerRole::Head
    }
}

/// A message of any type.
enum Message {
    Join(JoinRequest),
    Renew(RenewRequest),
    Image(ImageRequest),
    Stream(StreamRequest),
    ToHead(ToHead),
    ToWorker(ToWorker),
    RaftMessage(RaftMessage),
}

impl Message {
    fn all() -> Vec<Message> {
        let mut all = Message::requests();
        all.extend(Message::session_messages());
        all
    }

    fn requests() -> Vec<Message> {
        let attempt = JobId(1).task().attempt(1);
        let output = LogRequest {
            requester: "bob".into(),
            attempt,
            stream: LogStream::Stdout,
            start: LogStart::Offset(0),
            follow: false,
        };
        let files = FilesRequest {
            root: Default::default(),
            requester: "bob".into(),
            attempt,
            owner: "alice".into(),
            path: String::new(),
            operation: FileOperation::Read,
        };
        let secrets = SecretRequest {
            attempt: AttemptRef {
                attempt,
                fencing_token: FencingToken(1),
            },
            kind: SecretRequestKind::Files,
        };
        let join = JoinRequest {
            token: "t".into(),
            secret: "s".into(),
            name: "n".into(),
            request_pem: "p".into(),
            names: Vec::new(),
            info: node_info(),
        };
        vec![
            Message::Join(join),
            Message::Image(ImageRequest {
                step: 0,
                attempt: secrets.attempt,
                credential_id: None,
                object: ImageObject::Root,
                offset: None,
            }),
            Message::Stream(StreamRequest::Session(Hello {
                info: node_info(),
                instance: 0,
            })),
            Message::Stream(StreamRequest::OomKill(secrets.attempt)),
            Message::Stream(StreamRequest::Secrets(secrets)),
            Message::Stream(StreamRequest::Files(files)),
            Message::Stream(StreamRequest::Log {
                owner: "alice".into(),
                request: output,
            }),
            Message::Stream(StreamRequest::Usage {
                owner: "alice".into(),
                attempt,
            }),
            Message::Stream(StreamRequest::JobSession(JobSessionRequest {
                owner: "alice".into(),
                attempt,
                kind: JobSessionKind::Forward { port: 80 },
            })),
            Message::ToWorker(ToWorker::ConnectData),
            Message::Stream(StreamRequest::Samples(SamplesRequest::Latest(Vec::new()))),
            Message::Stream(StreamRequest::Diagnostics),
            Message::Stream(StreamRequest::Images),
            Message::Stream(StreamRequest::ImageIds(Vec::new())),
            Message::Stream(StreamRequest::RequestId("7f3a".into())),
        ]
    }

    fn session_messages() -> Vec<Message> {
        let ack = HeartbeatAck {
            app_idle_timeout: Default::default(),
            time: None,
            number: 1,
            leader: None,
            heartbeat_ms: 250,
            idle: Default::default(),
            certificate: Default::default(),
            cluster_version: None,
            heads: Vec::new(),
        };
        let command = ToWorker::Command {
            term: 1,
            command: WorkerCommand::Stop(Vec::new()),
        };
        vec![
            Message::ToHead(ToHead::Heartbeat(1)),
            Message::ToHead(ToHead::Attempts {
                term: 1,
                attempts: Vec::new(),
            }),
            Message::ToHead(ToHead::StatusUpdates(Vec::new())),
            Message::ToHead(ToHead::Condition(None)),
            Message::ToHead(ToHead::DiskUsage(DiskUsage::default())),
            Message::ToHead(ToHead::Certificate(Default::default())),
            Message::ToWorker(ToWorker::HeartbeatAck(ack)),
            Message::ToWorker(command),
            Message::RaftMessage(RaftMessage),
            Message::Renew(RenewRequest {
                node: NodeId(5),
                request_pem: String::new(),
                names: Vec::new(),
            }),
        ]
    }

    /// Name in the expected results. A new message needs one here, and a sample in
    /// [`Message::all`].
    fn name(&self) -> &'static str {
        match self {
            Message::Join(_) => "join",
            Message::Renew(_) => "renew",
            Message::Image(_) => "image",
            Message::Stream(StreamRequest::Session(_)) => "session",
            Message::Stream(StreamRequest::Secrets(_)) => "secrets",
            Message::Stream(StreamRequest::Files(_)) => "files",
            Message::Stream(StreamRequest::Log { .. }) => "log",
            Message::Stream(StreamRequest::Usage { .. } | StreamRequest::OomKill(_)) => "usage",
            Message::Stream(StreamRequest::Samples(_)) => "samples",
            Message::Stream(StreamRequest::Diagnostics) => "diagnostics",
            Message::Stream(StreamRequest::Images | StreamRequest::ImageIds(_)) => "node images",
            Message::Stream(StreamRequest::RequestId(_)) => "request id",
            Message::ToHead(ToHead::Heartbeat(_)) => "heartbeat",
            Message::ToHead(ToHead::Attempts { .. }) => "attempts",
            Message::ToHead(ToHead::StatusUpdates(_)) => "status updates",
            Message::ToHead(ToHead::Condition(_)) => "condition",
            Message::ToHead(ToHead::DiskUsage(_)) => "disk usage",
            Message::ToHead(ToHead::Certificate(_) | ToHead::Warnings(_)) => "certificate",
            Message::ToWorker(ToWorker::HeartbeatAck(_)) => "heartbeat ack",
            Message::ToWorker(ToWorker::Command { .. }) => "command",
            Message::ToWorker(ToWorker::ConnectData) => "connect data",
            Message::Stream(StreamRequest::JobSession(_)) => "job session",
            Message::RaftMessage(_) => "raft",
        }
    }

    fn frame(&self) -> codec::Frame {
        match self {
            Message::Join(message) => codec::encode(versioned::NEWEST, message),
            Message::Renew(message) => codec::encode(versioned::NEWEST, message),
            Message::Image(message) => codec::encode(versioned::NEWEST, message),
            Message::Stream(message) => codec::encode(versioned::NEWEST, message),
            Message::ToHead(message) => codec::encode(versioned::NEWEST, message),
            Message::ToWorker(message) => codec::encode(versioned::NEWEST, message),
            Message::RaftMessage(message) => codec::encode(versioned::NEWEST, message),
        }
        .unwrap()
    }

    /// True if a receiver that expects this type of message accepts it.
    async fn is_accepted(&self, receiver: &mut FrameReceiver) -> bool {
        let accepted = match self {
            Message::Renew(_) => receiver
                .receive_authorized::<RenewRequest>()
                .await
                .map(|message| message.is_some()),
            Message::Join(_) => receiver
                .receive_authorized::<JoinRequest>()
                .await
                .map(|message| message.is_some()),
            Message::Image(_) => receiver
                .receive_authorized::<ImageRequest>()
                .await
                .map(|message| message.is_some()),
            Message::Stream(_) => receiver
                .receive_authorized::<StreamRequest>()
                .await
                .map(|message| message.is_some()),
            Message::ToHead(_) => receiver
                .receive_authorized::<ToHead>()
                .await
                .map(|message| message.is_some()),
            Message::ToWorker(_) => receiver
                .receive_authorized::<ToWorker>()
                .await
                .map(|message| message.is_some()),
            Message::RaftMessage(_) => receiver
                .receive_authorized::<RaftMessage>()
                .await
                .map(|message| message.is_some()),
        };
        match accepted {
            Ok(accepted) => accepted,
            Err(TransportError::Forbidden(_)) => false,
            Err(error) => panic!("{}: {error}", self.name()),
        }
    }
}

fn node_info() -> NodeInfo {
    NodeInfo {
        capacity: None,
        runtime: RuntimeKind::Docker,
        version: "1".into(),
        peer_addr: String::new(),
        api_addr: String::new(),
        ssh_addr: String::new(),
        retention_days: None,
        architecture: String::new(),
        shared_dir: String::new(),
        cluster_versions: Default::default(),
        address: String::new(),
        gpus: Vec::new(),
    }
}

const PROTOCOLS: [(Protocol, &str, &[u8]); 6] = [
    (Protocol::Data, "data", b"godocker-data/1"),
    (Protocol::Raft, "raft", b"godocker-raft/1"),
    (Protocol::Worker, "agent", b"godocker-worker/1"),
    (Protocol::Join, "join", b"godocker-join/1"),
    (Protocol::Images, "images", b"godocker-images/1"),
    (Protocol::Renew, "renew", b"godocker-renew/1"),
];

/// The messages that a head accepts from `dialer`, of all messages on all protocols.
async fn accepted_by_head(
    cluster: &Cluster,
    head: &Identity,
    dialer: Option<&Identity>,
) -> BTreeSet<String> {
    let (endpoint, addr) = listen(head);
    endpoint.revoke(HashSet::from([NodeId(9)]));
    let mut accepted = BTreeSet::new();
    for (_, name, alpn) in PROTOCOLS {
        for message in Message::all() {
            let Ok(dialer) = connect_raw(cluster, &addr, alpn, dialer).await else {
                continue;
            };
            let connection = tokio::select! {
                connection = endpoint.accept() => connection.unwrap(),
                _ = dialer.closed() => continue,
            };
            // On a data connection, the client gets the one stream of a joining node at most.
            let (mut send, _receive) = timeout(dialer.open_bi()).await.unwrap();
            let frame =
                codec::frame(message.frame().version, &message.frame().body, usize::MAX).unwrap();
            timeout(send.write_all(&frame)).await.unwrap();
            let mut stream = timeout(connection.accept()).await.unwrap();
            if timeout(message.is_accepted(&mut stream.receiver)).await {
                accepted.insert(format!("{} on {name}", message.name()));
            } else {
                let reason = timeout(dialer.closed()).await.to_string();
                assert!(reason.contains("not allowed"), "{reason}");
            }
        }
    }
    accepted
}

fn set(names: &[&str]) -> BTreeSet<String> {
    names.iter().map(|name| (*name).to_owned()).collect()
}

#[tokio::test]
async fn head_accepts_only_messages_of_the_client_role() {
    let (cluster, foreign) = (Cluster::new(1), Cluster::new(1));
    let head = cluster.head(1);
    let worker_messages = [
        "session on agent",
        "secrets on agent",
        "image on images",
        "heartbeat on agent",
        "attempts on agent",
        "status updates on agent",
        "condition on agent",
        "disk usage on agent",
        "certificate on agent",
    ];
    let head_messages = [&worker_messages[..], &["raft on raft"]].concat();
    let hour = Duration::from_secs(3_600);
    let two = [cluster.head_name(2), cluster.head_name(3)];
    let cases: [(&str, Option<Identity>, &[&str]); 9] = [
        (
            "a node without certificate",
            None,
            &["join on join", "renew on renew"],
        ),
        ("a worker", Some(cluster.worker(5)), &worker_messages),
        ("another worker", Some(cluster.worker(6)), &worker_messages),
        ("a head", Some(cluster.head(2)), &head_messages),
        ("a removed worker", Some(cluster.worker(9)), &[]),
        ("an expired head", Some(cluster.expired_head(2)), &[]),
        ("a worker of another cluster", Some(foreign.worker(5)), &[]),
        ("a head of another cluster", Some(foreign.head(2)), &[]),
        (
            "a certificate with two node names",
            Some(cluster.forged(&two, SystemTime::now() + hour)),
            &[],
        ),
    ];
    for (who, dialer, expected) in cases {
        let accepted = accepted_by_head(&cluster, &head, dialer.as_ref()).await;
        assert_eq!(accepted, set(expected), "{who}");
    }
}

/// The messages that a node accepts from the head it connected to.
#[tokio::test]
async fn node_accepts_only_messages_head_messages() {
    let cluster = Cluster::new(1);
    let mut accepted = BTreeSet::new();
    for (protocol, name, _) in PROTOCOLS {
        for message in Message::all() {
            let (head, addr) = listen(&cluster.head(1));
            let dialer = match protocol {
                Protocol::Raft => cluster.head(2),
                Protocol::Images | Protocol::Uploads | Protocol::Calls => cluster.worker(6),
                Protocol::Worker | Protocol::Data => cluster.worker(5),
                // Only `transport::join` connects with it, and it receives no requests.
                Protocol::Join | Protocol::Renew => continue,
            };
            let dialer = Endpoint::dialer(&dialer).unwrap();
            let client = timeout(dialer.connect(&addr, None, protocol))
                .await
                .unwrap();
            let server = timeout(head.accept()).await.unwrap();
            let mut stream = timeout(server.open()).await.unwrap();
            match &message {
                // Raw bytes would have the first version.
                Message::Stream(request) => timeout(stream.sender.send(request)).await,
                other => timeout(stream.sender.send_bytes(&other.frame().body)).await,
            }
            .unwrap();
            let mut incoming = timeout(client.accept()).await.unwrap();
            if timeout(message.is_accepted(&mut incoming.receiver)).await {
                accepted.insert(format!("{} on {name}", message.name()));
            }
        }
    }
    let expected = [
        "heartbeat ack on agent",
        "files on data",
        "raft on raft",
        "command on agent",
        "connect data on agent",
        "job session on data",
        "log on data",
        "usage on data",
        "samples on data",
        "diagnostics on data",
        "node images on data",
        "request id on data",
    ];
    assert_eq!(accepted, set(&expected));
}
