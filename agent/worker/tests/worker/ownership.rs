//! Tests that a node returns output, files and usage of an attempt only for its owner, even to a
//! faulty or compromised head that guesses job ids, and that readers cannot block each other.

use std::fs::{self, File, Permissions};
use std::net::Ipv4Addr;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Duration;

use model::cluster::certificate::LIFETIME_DEFAULT;
use model::jobs::assignment::{Assignment, AttemptRef};
use model::jobs::attempt::Usage;
use model::nodes::{NodeInfo, NodeRole, RuntimeKind};
use model::{ClusterId, FencingToken, JobId, NodeId};
use runtime::attempt_meta::meta_path;
use runtime::mock::MockRuntime;
use serde::de::DeserializeOwned;
use tokio::sync::mpsc;
use transport::message::{
    ArchiveKind, FileError, FileOperation, FilesRequest, FilesResponse, HeadAddr, LogRequest,
    LogResponse, LogStart, LogStream, StreamRequest, ToWorker, UsageResponse,
};
use transport::tls::{Ca, NodeKey};
use transport::{Connection, Endpoint, Identity};
use worker::{AttemptDirs, HeadClient, HeadClientConfig, Lease, Runner, RunnerOptions, StateDb};

use crate::fixture::script_assignment;

/// Longer than any step takes on a slow machine.
const TEST_TIMEOUT: Duration = Duration::from_secs(60);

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

/// A node with the mock runtime, and its data connection as the only head sees it.
struct Fixture {
    runner: Arc<Runner>,
    head: Connection,
    _session: transport::Stream,
    _endpoint: Endpoint,
    _dir: tempfile::TempDir,
    client_task: tokio::task::JoinHandle<()>,
}

impl Drop for Fixture {
    fn drop(&mut self) {
        self.client_task.abort();
    }
}

impl Fixture {
    async fn new() -> Fixture {
        let dir = tempfile::tempdir().unwrap();
        let ca = Ca::create(ClusterId([1; 16])).unwrap();
        let listen_addr = (Ipv4Addr::LOCALHOST, 0).into();
        let endpoint = Endpoint::bind(listen_addr, &identity(&ca, 1, NodeRole::Head)).unwrap();
        let addr = endpoint.local_addr().unwrap().to_string();
        let (runner, client) = node(dir.path(), &identity(&ca, 2, NodeRole::Worker), addr);
        let client_task = tokio::spawn(client.run());
        let connected = async {
            let control = endpoint.accept().await.unwrap();
            let mut session = control.accept().await.unwrap();
            session.sender.send(&ToWorker::ConnectData).await.unwrap();
            (endpoint.accept().await.unwrap(), session)
        };
        let (head, session) = tokio::time::timeout(TEST_TIMEOUT, connected).await.unwrap();
        Fixture {
            runner,
            head,
            _session: session,
            _endpoint: endpoint,
            _dir: dir,
            client_task,
        }
    }

    /// Returns the response, and the raw frames that follow it if `read_frames` is set.
    async fn request<T: DeserializeOwned>(
        &self,
        request: StreamRequest,
        read_frames: bool,
    ) -> (T, Vec<u8>) {
        let exchange = async {
            let mut stream = self.head.open().await.unwrap();
            stream.sender.send(&request).await.unwrap();
            let response = stream.receiver.receive::<T>().await.unwrap().unwrap();
            let mut bytes = Vec::new();
            while read_frames && let Some(frame) = stream.receiver.receive_bytes().await.unwrap() {
                bytes.extend_from_slice(&frame);
            }
            (response, bytes)
        };
        tokio::time::timeout(TEST_TIMEOUT, exchange).await.unwrap()
    }

    async fn output(&self, request: StreamRequest) -> Option<Vec<u8>> {
        match self.request(request, true).await {
            (LogResponse::Found { .. }, bytes) => Some(bytes),
            (LogResponse::Missing, _) => None,
            (LogResponse::Busy(message), _) => panic!("{message}"),
        }
    }

    async fn usage(&self, request: StreamRequest) -> Option<Usage> {
        self.request::<UsageResponse>(request, false).await.0.0
    }
}

fn node(dir: &Path, identity: &Identity, head: String) -> (Arc<Runner>, Arc<HeadClient>) {
    let runtime = MockRuntime::new(&dir.join("mock"), None).unwrap();
    let (state_db, recovered) = StateDb::open(&dir.join("state_db")).unwrap();
    let secrets_client = worker::SecretsClient::new();
    let options = RunnerOptions {
        watcher: None,
        uploads: None,
        storage: AttemptDirs::new(dir.join("attempts"), ClusterId([1; 16])),
        default_ids: (65_534, 65_534),
        usage_interval: Duration::from_secs(60),
        secrets: secrets_client.clone(),
        volumes: worker::Volumes::none(),
        cores: None,
        scratch: Default::default(),
        calls: None,
        hooks: None,
        proxy: Default::default(),
    };
    let (failed, _) = mpsc::channel(1);
    let (term, lease) = (recovered.term, recovered.lease);
    let runner = Runner::start(
        Arc::new(runtime),
        state_db.clone(),
        options,
        recovered,
        failed.clone(),
    );
    let runner = Arc::new(runner);
    let client = HeadClient::new(HeadClientConfig {
        instance: 1,
        degraded: None,
        endpoint: Arc::new(Endpoint::dialer(identity).unwrap()),
        info: NodeInfo {
            capacity: None,
            runtime: RuntimeKind::Mock,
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
        },
        runner: runner.clone(),
        state_db,
        lease: Lease::resume(lease),
        term,
        heads: vec![HeadAddr {
            node: NodeId(1),
            addr: head,
        }],
        diagnostics: Box::new(Default::default),
        save_heads: Box::new(|_| {}),
        secrets: secrets_client,
        storage_errors: failed,
    });
    (runner, client)
}

fn alices_job(job: u64, script: &str) -> Assignment {
    script_assignment(JobId(job).task().attempt(1), FencingToken(job), script)
}

fn output_request(assignment: &Assignment, follow: bool) -> LogRequest {
    LogRequest {
        requester: assignment.owner.clone(),
        attempt: assignment.attempt,
        stream: LogStream::Stdout,
        start: LogStart::Offset(0),
        follow,
    }
}

fn output_of(user: &str, call: LogRequest) -> StreamRequest {
    let owner = user.into();
    StreamRequest::Log {
        owner,
        request: call,
    }
}

fn usage_of(user: &str, assignment: &Assignment) -> StreamRequest {
    StreamRequest::Usage {
        owner: user.into(),
        attempt: assignment.attempt,
    }
}

#[tokio::test]
async fn running_attempt_is_readable_by_its_owner_only() {
    let fixture = Fixture::new().await;
    let job = alices_job(7, "echo hidden\nsleep 600");
    fixture
        .runner
        .assign(vec![job.clone()], || true)
        .await
        .unwrap();
    let output_arrives = async {
        while fixture
            .output(output_of("alice", output_request(&job, false)))
            .await
            .unwrap()
            != b"hidden\n"
        {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, output_arrives)
        .await
        .unwrap();
    for other in ["bob", "", "Alice"] {
        for follow in [false, true] {
            let request = output_of(other, output_request(&job, follow));
            assert_eq!(fixture.output(request).await, None, "{other}");
        }
        assert_eq!(fixture.usage(usage_of(other, &job)).await, None, "{other}");
    }
    assert!(fixture.usage(usage_of("alice", &job)).await.is_some());
}

#[tokio::test]
async fn removed_attempt_is_readable_by_its_owner_only() {
    let fixture = Fixture::new().await;
    let job = alices_job(8, "echo hidden");
    let attempt_ref = AttemptRef {
        attempt: job.attempt,
        fencing_token: job.fencing_token,
    };
    fixture
        .runner
        .assign(vec![job.clone()], || true)
        .await
        .unwrap();
    let removed = async {
        while fixture.runner.is_running(job.attempt) {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
        fixture.runner.ack_exited(&[attempt_ref]);
        while !fixture.runner.attempts().is_empty() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, removed).await.unwrap();
    let request = output_of("alice", output_request(&job, true));
    assert_eq!(fixture.output(request).await.unwrap(), b"hidden\n");
    let request = output_of("bob", output_request(&job, true));
    assert_eq!(fixture.output(request).await, None);
    let request = StreamRequest::Files(FilesRequest {
        root: Default::default(),
        requester: "bob".into(),
        attempt: job.attempt,
        owner: "bob".into(),
        path: String::new(),
        operation: FileOperation::Read,
    });
    let (response, _) = fixture.request::<FilesResponse>(request, false).await;
    let FilesResponse::Error { code, .. } = response else {
        panic!("{response:?}");
    };
    assert_eq!(code, FileError::NoDirectory);
    // An owner file that cannot be parsed grants nobody access.
    let attempt_dir = fixture.runner.attempt_dir(attempt_ref);
    std::fs::write(attempt_dir.dir.with_extension("meta"), "alice").unwrap();
    let request = output_of("alice", output_request(&job, true));
    assert_eq!(fixture.output(request).await, None);
}

#[tokio::test]
async fn one_users_streams_do_not_block_others() {
    let fixture = Fixture::new().await;
    let mut bob_job = alices_job(10, "echo seen\nsleep 600");
    bob_job.owner = "bob".into();
    let jobs = vec![bob_job.clone()];
    fixture.runner.assign(jobs, || true).await.unwrap();

    let (mut open, mut rejected) = (Vec::new(), 0);
    for _ in 0..300 {
        let mut stream = fixture.head.open().await.unwrap();
        // Alice follows a job that Bob shares with her.
        let mut request = output_request(&bob_job, true);
        request.requester = "alice".into();
        let request = output_of("bob", request);
        stream.sender.send(&request).await.unwrap();
        let response = stream.receiver.receive::<LogResponse>();
        match tokio::time::timeout(TEST_TIMEOUT, response).await.unwrap() {
            Ok(Some(LogResponse::Found { .. })) => open.push(stream),
            Ok(Some(LogResponse::Busy(message))) => {
                assert!(message.contains("alice"), "{message}");
                rejected += 1;
            }
            other => panic!("{other:?}"),
        }
    }
    assert_eq!((open.len(), rejected), (32, 268));
    let output_arrives = async {
        while fixture
            .output(output_of("bob", output_request(&bob_job, false)))
            .await
            .unwrap()
            != b"seen\n"
        {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, output_arrives)
        .await
        .unwrap();
    assert!(fixture.usage(usage_of("bob", &bob_job)).await.is_some());
}

fn files_request(assignment: &Assignment, path: &str, operation: FileOperation) -> StreamRequest {
    StreamRequest::Files(FilesRequest {
        root: Default::default(),
        requester: assignment.owner.clone(),
        attempt: assignment.attempt,
        owner: assignment.owner.clone(),
        path: path.into(),
        operation,
    })
}

/// Starts a job that writes output, and returns its directory.
async fn start_with_directory(fixture: &Fixture, job: &Assignment) -> PathBuf {
    let jobs = vec![job.clone()];
    fixture.runner.assign(jobs, || true).await.unwrap();
    let attempt_dir = fixture.runner.attempt_dir(AttemptRef {
        attempt: job.attempt,
        fencing_token: job.fencing_token,
    });
    let created = async {
        while !attempt_dir.stderr().exists() {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(TEST_TIMEOUT, created).await.unwrap();
    attempt_dir.dir
}

#[tokio::test]
async fn only_a_few_archives_of_one_user_are_packed_at_once() {
    let fixture = Fixture::new().await;
    let job = alices_job(11, "echo seen\nsleep 600");
    let dir = start_with_directory(&fixture, &job).await;
    // Packing it takes hours.
    let sparse = File::create(dir.join("sparse")).unwrap();
    sparse.set_len(1 << 40).unwrap();
    let archive = files_request(&job, "", FileOperation::Archive(ArchiveKind::Tar));
    let mut open = Vec::new();
    for accepted in [true, true, false] {
        let mut stream = fixture.head.open().await.unwrap();
        stream.sender.send(&archive).await.unwrap();
        let response = stream.receiver.receive::<FilesResponse>();
        let response = tokio::time::timeout(TEST_TIMEOUT, response).await.unwrap();
        let response = response.unwrap().unwrap();
        assert_eq!(response == FilesResponse::Archive, accepted, "{response:?}");
        open.push(stream);
    }
    let list = FileOperation::List {
        after: None,
        limit: 10,
    };
    let request = files_request(&job, "", list);
    let (response, _) = fixture.request::<FilesResponse>(request, false).await;
    assert!(
        matches!(response, FilesResponse::Listed { .. }),
        "{response:?}"
    );
}

#[tokio::test]
async fn private_file_of_a_running_root_job_is_rejected_with_the_reason() {
    let fixture = Fixture::new().await;
    let job = alices_job(12, "echo seen\nsleep 600");
    let dir = start_with_directory(&fixture, &job).await;
    let mut meta = fixture.runner.attempt_meta(job.attempt).unwrap().unwrap();
    meta.closed = true;
    meta.write(&meta_path(&dir)).unwrap();
    let file = dir.join("private");
    fs::write(&file, "secret").unwrap();
    fs::set_permissions(&file, Permissions::from_mode(0o600)).unwrap();
    let request = files_request(&job, "private", FileOperation::Read);
    let (response, _) = fixture.request::<FilesResponse>(request, false).await;
    let FilesResponse::Error { code, message } = response else {
        panic!("{response:?}");
    };
    assert_eq!(code, FileError::PermissionDenied);
    assert!(message.contains("runs as root"), "{message}");
}
