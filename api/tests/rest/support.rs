//! An in-memory head: the real state machine, a stopped clock, a mock backend, and a client that
//! calls the router without sockets. The tests of `goctl` include this module too.

// The paths are explicit because `goctl` includes this file by its path.
#[path = "support/backend.rs"]
pub mod backend;
#[path = "support/files.rs"]
pub mod files;
#[path = "support/store.rs"]
pub mod store;
#[path = "support/stream.rs"]
pub mod stream;

use std::collections::HashMap;
use std::sync::{Arc, Mutex};

use api_types::problem::{MEDIA_TYPE, Problem};
use axum::Router;
use axum::body::{Body, to_bytes};
use axum::http::{HeaderMap, Method, Request, StatusCode};
use model::cluster::policy::Timeouts;
use model::command::{
    Command, CommitPlan, InitCluster, Placement, PutUser, RedeemJoinToken, RegisterNode, Reply,
    SetPassword, UpdateAttempts, UpdateNodeStatus,
};
use model::jobs::assignment::{AttemptEvent, ExitReport, StatusUpdate};
use model::jobs::attempt::{ExitStatus, Outcome, StartInfo, Usage};
use model::nodes::{NodeInfo, NodeRole, NodeStatus, RuntimeKind};
use model::store::ReplicatedStore;
use model::users::Role;
use model::{Bytes, ClusterId, JobId, MilliCpus, NodeId, Resources, Timestamp};
use serde_json::Value;
use tower::ServiceExt;

use backend::MockBackend;
use store::MemoryStore;
use stream::ResponseStream;

/// The time of the stopped clock.
pub const NOW: Timestamp = Timestamp(1_764_000_000_000);
/// The password of all users.
pub const PASSWORD: &str = "open sesame";
/// The hash of [`PASSWORD`], so that only tests that log in spend time on Argon2.
const PASSWORD_HASH: &str = "$argon2id$v=19$m=19456,t=2,p=1$f9IdQHv8cmrP4jGXgFc1WA$\
    6SIRoh0UYbuW2gnlXv/INVsaFk6/07GKW9T1KbyLuNo";

/// One head with its API, the users `admin`, `op` (operator), `alice` and `bob`, and the node `n1`
/// with 4 CPUs.
pub struct TestHead {
    pub store: Arc<MemoryStore>,
    pub backend: Arc<MockBackend>,
    pub router: Router,
    pub node: NodeId,
    /// Tokens of `request` and `open`, by user.
    tokens: Mutex<HashMap<String, String>>,
}

/// A complete response.
#[derive(Debug)]
pub struct TestResponse {
    pub status: StatusCode,
    pub headers: HeaderMap,
    pub body: Vec<u8>,
}

impl TestResponse {
    #[track_caller]
    pub fn json(&self) -> Value {
        serde_json::from_slice(&self.body)
            .unwrap_or_else(|e| panic!("{e}: {}", String::from_utf8_lossy(&self.body)))
    }

    #[track_caller]
    pub fn expect(self, status: u16) -> Value {
        let text = String::from_utf8_lossy(&self.body).into_owned();
        assert_eq!(self.status.as_u16(), status, "{text}");
        if self.body.is_empty() {
            Value::Null
        } else {
            self.json()
        }
    }

    /// Parses the response as a problem document, and checks the fields that every problem must
    /// have.
    #[track_caller]
    pub fn problem(&self, status: u16, code: &str) -> Problem {
        let text = String::from_utf8_lossy(&self.body);
        assert_eq!(self.status.as_u16(), status, "{text}");
        assert_eq!(self.header("content-type"), Some(MEDIA_TYPE), "{text}");
        let problem: Problem = serde_json::from_slice(&self.body).unwrap();
        assert_eq!((problem.status, &*problem.code), (status, code), "{text}");
        assert_eq!(self.header("x-request-id"), Some(&*problem.request_id));
        assert!(problem.kind.starts_with("urn:godocker:problem:"), "{text}");
        let texts = [
            &problem.title,
            &problem.detail,
            problem.hint.as_ref().unwrap(),
        ];
        assert!(texts.into_iter().all(|text| !text.is_empty()), "{text}");
        assert!(self.body.len() < 32 << 10, "{} bytes", self.body.len());
        problem
    }

    #[track_caller]
    pub fn expect_status(&self, status: u16) {
        let text = String::from_utf8_lossy(&self.body);
        assert_eq!(self.status.as_u16(), status, "{text}");
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).and_then(|value| value.to_str().ok())
    }
}

impl TestHead {
    pub async fn new() -> TestHead {
        TestHead::of_version(model::format::MIXED_VERSION).await
    }

    /// With an older version, for a test that stores data of that before it raises the version.
    pub async fn of_version(version: u8) -> TestHead {
        let mut head = TestHead::empty();
        head.init_cluster(version).await;
        head.node = head.join("n1", NodeRole::Worker).await;
        head
    }

    /// A head that has not received the cluster's state yet.
    pub fn empty() -> TestHead {
        let store = Arc::new(MemoryStore::default());
        let backend = Arc::new(MockBackend::new(store.clone()));
        let router = api::router(backend.clone());
        let node = NodeId(0);
        TestHead {
            store,
            backend,
            router,
            node,
            tokens: Mutex::default(),
        }
    }

    async fn init_cluster(&self, version: u8) {
        let node_info = NodeInfo {
            api_addr: "head1.lab:8443".into(),
            peer_addr: "head1.lab:8444".into(),
            ..NodeInfo::default()
        };
        self.apply(Command::InitCluster(InitCluster {
            cluster: ClusterId([7; 16]),
            name: "lab".into(),
            head_name: "head1".into(),
            head_key: [1; 32],
            head_info: node_info,
            admin: "admin".into(),
            admin_password: PASSWORD_HASH.into(),
            timeouts: Timeouts::default(),
        }))
        .await;
        self.apply(Command::SetClusterVersion(version)).await;
        let users = [
            ("op", Role::Operator),
            ("alice", Role::User),
            ("bob", Role::User),
        ];
        for (name, role) in users {
            let put = PutUser {
                name: name.into(),
                role,
                ..PutUser::default()
            };
            self.apply(Command::PutUser(put)).await;
            self.set_password(name, false).await;
        }
    }

    pub async fn set_password(&self, name: &str, must_change: bool) {
        let set = SetPassword {
            user: name.into(),
            password: PASSWORD_HASH.into(),
            must_change,
            replaces: None,
        };
        self.apply(Command::SetPassword(set)).await;
    }

    /// Joins a node and registers it with 4 CPUs and 8 GiB.
    pub async fn join(&self, name: &str, role: NodeRole) -> NodeId {
        let (id, secret) = api::credentials::join_secret();
        let (id, hash) = (model::users::TokenId(id), api::credentials::digest(&secret));
        let node_info = NodeInfo {
            capacity: Some(Resources {
                cpu: MilliCpus(4000),
                memory: Bytes(8 << 30),
                gpus: 0,
                ..Resources::default()
            }),
            runtime: RuntimeKind::Mock,
            version: "0.1.0".into(),
            ..NodeInfo::default()
        };
        self.apply(Command::CreateJoinToken(model::command::CreateJoinToken {
            id: id.clone(),
            hash,
            role,
            by: "admin".into(),
            expires_at: Timestamp(u64::MAX),
        }))
        .await;
        let redeem = RedeemJoinToken {
            id,
            hash,
            key_hash: [2; 32],
            name: name.into(),
            info: node_info.clone(),
        };
        let Reply::Joined(node) = self.apply(Command::RedeemJoinToken(redeem)).await else {
            panic!("the node did not join");
        };
        self.apply(Command::RegisterNode(RegisterNode {
            node,
            info: node_info,
        }))
        .await;
        node
    }

    /// Proposes a command, which must not be rejected.
    pub async fn apply(&self, command: Command) -> Reply {
        let reply = self.store.propose(command).await.unwrap().reply;
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
        reply
    }

    /// Returns the user's token; creates it on first use.
    pub async fn cached_token(&self, user: &str) -> String {
        if let Some(token) = self.tokens.lock().unwrap().get(user) {
            return token.clone();
        }
        let token = self.token(user).await;
        self.tokens
            .lock()
            .unwrap()
            .insert(user.into(), token.clone());
        token
    }

    /// Creates a token for the user directly in the state, without the API.
    pub async fn token(&self, user: &str) -> String {
        self.token_until(user, Timestamp(u64::MAX)).await
    }

    pub async fn token_until(&self, user: &str, expires_at: Timestamp) -> String {
        let (text, token) = api::credentials::new_token(user.into(), "test", expires_at);
        self.apply(Command::CreateToken(token)).await;
        text
    }

    /// Sends a request with the user's token and an optional JSON body.
    pub async fn request(&self, user: &str, method: &str, path: &str, body: &str) -> TestResponse {
        let token = self.cached_token(user).await;
        let mut request = request(method, path).header("Authorization", format!("Bearer {token}"));
        if !body.is_empty() {
            request = request.header("Content-Type", "application/json");
        }
        self.send(request.body(Body::from(body.to_owned())).unwrap())
            .await
    }

    /// Opens a streaming response.
    pub async fn open(&self, user: &str, path: &str) -> ResponseStream {
        self.open_with(user, path, &[]).await
    }

    pub async fn open_with(
        &self,
        user: &str,
        path: &str,
        headers: &[(&str, &str)],
    ) -> ResponseStream {
        let token = self.cached_token(user).await;
        self.open_as_with(&token, path, headers).await
    }

    pub async fn open_as(&self, token: &str, path: &str) -> ResponseStream {
        self.open_as_with(token, path, &[]).await
    }

    async fn open_as_with(
        &self,
        token: &str,
        path: &str,
        headers: &[(&str, &str)],
    ) -> ResponseStream {
        let mut request = request("GET", path).header("Authorization", format!("Bearer {token}"));
        for (name, value) in headers {
            request = request.header(*name, *value);
        }
        let request = request.body(Body::empty()).unwrap();
        ResponseStream::new(self.router.clone().oneshot(request).await.unwrap())
    }

    /// Sends a request and reads the whole response.
    pub async fn send(&self, request: Request<Body>) -> TestResponse {
        let response = self.router.clone().oneshot(request).await.unwrap();
        let (parts, body) = response.into_parts();
        let body = to_bytes(body, 64 << 20).await.unwrap().to_vec();
        TestResponse {
            status: parts.status,
            headers: parts.headers,
            body,
        }
    }

    /// Sends a request and returns its status, and `no such path` for an unknown path. The body of
    /// a successful response is not read.
    pub async fn send_for_status(&self, request: Request<Body>) -> (u16, &'static str) {
        let response = self.router.clone().oneshot(request).await.unwrap();
        let status = response.status().as_u16();
        let problem = response
            .headers()
            .get("content-type")
            .is_some_and(|kind| kind == api_types::problem::MEDIA_TYPE);
        if !problem {
            return (status, "");
        }
        let body = to_bytes(response.into_body(), 1 << 20).await.unwrap();
        let unknown = String::from_utf8_lossy(&body).contains("the path does not exist");
        (status, if unknown { "no such path" } else { "" })
    }

    /// Submits a job and returns its id.
    pub async fn submit(&self, user: &str) -> JobId {
        let body = r#"{"argv":["sleep","1"],"image":"debian:12"}"#;
        let created = self.request(user, "POST", "/jobs", body).await.expect(201);
        JobId(created["id"].as_u64().unwrap())
    }

    pub async fn place(&self, job: JobId) {
        let placement = Placement {
            task: job.task(),
            node: self.node,
            deadline: None,
        };
        let plan = CommitPlan {
            placements: vec![placement],
            ..CommitPlan::default()
        };
        let reply = self.apply(Command::CommitPlan(plan)).await;
        assert!(
            matches!(reply, Reply::Planned { accepted: 1, .. }),
            "{reply:?}"
        );
    }

    pub async fn start(&self, job: JobId) {
        self.place(job).await;
        self.report_start(job).await;
    }

    pub async fn report_start(&self, job: JobId) {
        let started = StartInfo {
            at: NOW,
            container: "c1".into(),
            image_digest: "sha256:1".into(),
            reuse: None,
            pin: None,
        };
        self.report(job, AttemptEvent::Running(started)).await;
    }

    /// Runs a job until it exits with `code`.
    pub async fn run(&self, job: JobId, code: i32) {
        self.start(job).await;
        self.report_exit(job, code).await;
    }

    pub async fn report_exit(&self, job: JobId, code: i32) {
        let outcome = if code == 0 {
            Outcome::Succeeded
        } else {
            Outcome::Failed
        };
        let usage = Usage {
            cpu_micros: 1_500_000,
            memory_peak: Bytes(5),
            ..Usage::default()
        };
        self.report(
            job,
            AttemptEvent::Exited(ExitReport {
                start_info: None,
                exited_at: NOW,
                outcome,
                status: ExitStatus {
                    code: Some(code),
                    ..ExitStatus::default()
                },
                usage,
                message: String::new(),
                results: None,
                not_started: None,
            }),
        )
        .await;
    }

    /// Marks the node `n1` as down.
    pub async fn mark_node_down(&self) {
        for status in [NodeStatus::Suspect, NodeStatus::Down] {
            let nodes = vec![(self.node, status)];
            self.apply(Command::UpdateNodeStatus(UpdateNodeStatus { nodes }))
                .await;
        }
    }

    pub async fn report(&self, job: JobId, event: AttemptEvent) {
        let state = self.store.read();
        let job = state.job(job).unwrap();
        let (attempt, fencing_token) = (
            job.tasks[&0].attempt_id().unwrap(),
            job.tasks[&0].attempt().unwrap().fencing_token,
        );
        let update = StatusUpdate {
            attempt,
            fencing_token,
            event,
        };
        let updates = vec![(self.node, update)];
        self.apply(Command::UpdateAttempts(UpdateAttempts { updates }))
            .await;
    }
}

/// Starts a request to a path below the API prefix.
pub fn request(method: &str, path: &str) -> axum::http::request::Builder {
    let method = Method::from_bytes(method.as_bytes()).unwrap();
    Request::builder()
        .method(method)
        .uri(format!("{}{path}", api_types::PREFIX))
}
