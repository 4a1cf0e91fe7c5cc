//! The in-memory head on loopback ports. Tests act as its scheduler and as its node `n1`.
//!
//! The clock of the cluster starts at 2025-11-24T16:00:00Z and moves only when a test moves it.

use std::net::{SocketAddr, TcpListener};
use std::ops::Deref;
use std::sync::Arc;

use api::Backend;
use axum::Router;
use axum_server::accept::NoDelayAcceptor;
use axum_server::tls_rustls::{RustlsAcceptor, RustlsConfig};
use model::command::{Command, CommitPlan, Placement, RegisterNode, UpdateAttempts};
use model::id::FIRST_HEAD_ID;
use model::jobs::assignment::{AttemptEvent, ExitReport, StatusUpdate};
use model::jobs::attempt::{ExitStatus, Outcome, StartInfo, Usage};
use model::nodes::{NodeInfo, NodeRole};
use model::store::ReplicatedStore;
use model::{Bytes, JobId, NodeId, TaskId};
use rustls::ServerConfig;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use serde_json::json;
use tokio::runtime::{Builder, Runtime};

use crate::home::{Home, Output};
use crate::proxy;
use crate::support::TestHead;

/// A cluster with the accounts of [`TestHead`], and the home directory of one user.
pub(crate) struct Cluster {
    pub(crate) runtime: Runtime,
    pub(crate) head: TestHead,
    /// The URL of head 0, behind the proxy.
    pub(crate) url: String,
    /// The URL of the API without the proxy.
    pub(crate) direct_url: String,
    home: Home,
}

impl Deref for Cluster {
    type Target = Home;

    fn deref(&self) -> &Home {
        &self.home
    }
}

impl Cluster {
    /// Starts a cluster to which `alice` is logged in.
    pub(crate) fn new() -> Cluster {
        Cluster::logged_in_as("alice")
    }

    pub(crate) fn logged_in_as(user: &str) -> Cluster {
        let cluster = Cluster::logged_out();
        cluster.use_heads(&[&cluster.url]);
        cluster.use_token(&cluster.token(user));
        cluster
    }

    pub(crate) fn logged_out() -> Cluster {
        let mut builder = Builder::new_multi_thread();
        let runtime = builder.worker_threads(1).enable_all().build().unwrap();
        let head = runtime.block_on(TestHead::new());
        let direct = serve(&runtime, head.router.clone(), None);
        let mut cluster = Cluster {
            runtime,
            head,
            url: String::new(),
            direct_url: format!("http://{direct}"),
            home: Home::new(),
        };
        cluster.url = cluster.listen(0);
        // A login saves the advertised address, so it must be one of this test.
        let node = FIRST_HEAD_ID;
        let mut info = cluster.node_info(node);
        info.api_addr = direct.to_string();
        cluster.apply(Command::RegisterNode(RegisterNode { node, info }));
        cluster
    }

    /// Starts a cluster whose context has the heads 0 and 1.
    pub(crate) fn with_two_heads(user: &str) -> Cluster {
        let cluster = Cluster::logged_in_as(user);
        cluster.use_heads(&[&cluster.url, &cluster.listen(1)]);
        cluster
    }

    /// Starts a cluster in which `alice` may use most job options.
    pub(crate) fn permissive() -> Cluster {
        let cluster = Cluster::new();
        cluster.admin("project set lab --open-to-all");
        cluster.admin("queue set short");
        cluster.admin("volume set data --path /srv/data --mount /data --rw");
        cluster.admin("policy set --root-everyone --root-volumes read-only");
        cluster.admin("policy set --bridge-everyone --publish-everyone");
        cluster.run_with_stdin("secret set key", "x").success();
        cluster
    }

    /// Serves the API on another port, as the head with this index. Returns the URL.
    pub(crate) fn listen(&self, index: usize) -> String {
        let router = proxy::router(self.head.router.clone(), index, self.sender.clone());
        format!("http://{}", serve(&self.runtime, router, None))
    }

    /// Serves the API on another port, with the certificate in `tls/`. Returns the URL.
    #[expect(deprecated, reason = "ring: see rustls in the root Cargo.toml")]
    pub(crate) fn listen_with_tls(&self) -> String {
        let chain = CertificateDer::from_pem_slice(include_bytes!("tls/head.crt")).unwrap();
        let key = PrivateKeyDer::from_pem_slice(include_bytes!("tls/head.key")).unwrap();
        let provider = Arc::new(rustls::crypto::ring::default_provider());
        let config = ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(vec![chain], key)
            .unwrap();
        let router = proxy::router(self.head.router.clone(), 0, self.sender.clone());
        format!("https://{}", serve(&self.runtime, router, Some(config)))
    }

    pub(crate) fn token(&self, user: &str) -> String {
        self.runtime.block_on(self.head.cached_token(user))
    }

    /// Runs a command in another home directory and without the proxy.
    pub(crate) fn run_as(&self, user: &str, line: &str) -> Output {
        let home = Home::new();
        home.use_heads(&[&self.direct_url]);
        home.use_token(&self.token(user));
        home.run(line)
    }

    #[track_caller]
    pub(crate) fn admin(&self, line: &str) {
        self.run_as("admin", &format!("admin {line}")).success();
    }

    /// Submits the job `align`, with these options on top.
    #[track_caller]
    pub(crate) fn submit(&self, options: &str) -> TaskId {
        let job = "{name: align, image: 'debian:12', argv: [sort, a b], cpu: 0.5, memory: 2G}";
        let output = self.run_with_stdin(&format!("submit -q -f - {options}"), job);
        task(output.success().trim().parse().unwrap(), 0)
    }

    /// Submits a batch of jobs that are so small that `n1` can run them all.
    pub(crate) fn submit_many(&self, count: usize) {
        let job = json!({"name": "align", "argv": ["true"], "cpu": 0.01, "memory": "16M"});
        self.write("all.json", json!({"jobs": vec![job; count]}).to_string());
        self.ok("submit --batch all.json");
    }

    pub(crate) fn state_of(&self, job: u64) -> String {
        let job = self.json(&format!("show {job}"));
        job["state"].as_str().unwrap().into()
    }

    pub(crate) fn apply(&self, command: Command) {
        self.runtime.block_on(self.head.apply(command));
    }

    pub(crate) fn mark_node_down(&self) {
        self.runtime.block_on(self.head.mark_node_down());
    }

    pub(crate) fn join(&self, name: &str, role: NodeRole) -> NodeId {
        self.runtime.block_on(self.head.join(name, role))
    }

    pub(crate) fn node_info(&self, node: NodeId) -> NodeInfo {
        self.head.store.read().node(node).unwrap().info.clone()
    }

    pub(crate) fn advance(&self, seconds: u64) {
        self.head.store.advance(seconds * 1_000);
        self.head.backend.now.lock().unwrap().0 += seconds * 1_000;
    }

    /// Sets the output of every attempt.
    pub(crate) fn set_logs(&self, stdout: &str, stderr: &str) {
        *self.head.backend.output.lock().unwrap() = Ok(stdout.into());
        *self.head.backend.stderr.lock().unwrap() = Some(stderr.into());
    }

    pub(crate) fn place(&self, task: TaskId) {
        let placement = Placement {
            task,
            node: self.head.node,
            deadline: None,
        };
        self.apply(Command::CommitPlan(CommitPlan {
            placements: vec![placement],
            ..CommitPlan::default()
        }));
    }

    pub(crate) fn start(&self, task: TaskId) {
        self.place(task);
        let started = StartInfo {
            at: self.head.backend.now(),
            container: "c1".into(),
            image_digest: "sha256:1".into(),
            reuse: None,
            pin: None,
        };
        self.report(task, AttemptEvent::Running(started));
    }

    /// Runs a task for 03:10, until it exits with `code`.
    pub(crate) fn complete(&self, task: TaskId, code: i32) {
        self.start(task);
        self.advance(190);
        self.exit(task, code);
    }

    pub(crate) fn exit(&self, task: TaskId, code: i32) {
        self.exit_with(task, code, |_| {});
    }

    /// Reports an exit, after `change` has edited the report.
    pub(crate) fn exit_with(&self, task: TaskId, code: i32, change: impl FnOnce(&mut ExitReport)) {
        let mut report = ExitReport {
            start_info: None,
            exited_at: self.head.backend.now(),
            outcome: if code == 0 {
                Outcome::Succeeded
            } else {
                Outcome::Failed
            },
            status: ExitStatus {
                code: Some(code),
                ..ExitStatus::default()
            },
            usage: Usage {
                cpu_micros: 190_000_000,
                memory_peak: Bytes(256 << 20),
                processes_peak: 4,
                io_read: Bytes(1 << 20),
                io_written: Bytes(10),
                ..Usage::default()
            },
            message: String::new(),
            results: None,
            not_started: None,
        };
        change(&mut report);
        self.report(task, AttemptEvent::Exited(report));
    }

    pub(crate) fn fail_image_pull(&self, task: TaskId) {
        self.place(task);
        self.exit_with(task, 0, |report| {
            report.outcome = Outcome::ImagePullFailed;
            report.status.code = None;
            report.message = "no such image: debain".into();
        });
    }

    pub(crate) fn report(&self, id: TaskId, event: AttemptEvent) {
        let state = self.head.store.read();
        let task = &state.job(id.job).unwrap().tasks[&id.index];
        let attempt = task.attempt().unwrap();
        let update = StatusUpdate {
            attempt: task.attempt_id().unwrap(),
            fencing_token: attempt.fencing_token,
            event,
        };
        let updates = vec![(attempt.node, update)];
        self.apply(Command::UpdateAttempts(UpdateAttempts { updates }));
    }

    /// Returns an interceptor that calls `action` once, with the next job that is submitted.
    pub(crate) fn on_submission(
        &self,
        action: impl FnOnce(TaskId),
    ) -> impl FnMut(&str, usize) -> proxy::Fault {
        let newest = move || self.head.store.read().jobs().map(|job| job.id).max();
        let before = newest();
        let mut action = Some(action);
        move |_, _| {
            if let Some(action) = action.take_if(|_| newest() > before) {
                action(newest().unwrap().task());
            }
            proxy::Fault::None
        }
    }
}

pub(crate) fn task(job: u64, index: u32) -> TaskId {
    TaskId {
        job: JobId(job),
        index,
    }
}

/// Serves a router on a free port until the runtime is dropped.
fn serve(runtime: &Runtime, router: Router, tls: Option<ServerConfig>) -> SocketAddr {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    listener.set_nonblocking(true).unwrap();
    let address = listener.local_addr().unwrap();
    let routes = router.into_make_service_with_connect_info::<SocketAddr>();
    let _context = runtime.enter();
    let server = axum_server::from_tcp(listener).unwrap();
    if let Some(config) = tls {
        let acceptor = RustlsAcceptor::new(RustlsConfig::from_config(Arc::new(config)));
        runtime.spawn(server.acceptor(acceptor).serve(routes));
    } else {
        runtime.spawn(server.acceptor(NoDelayAcceptor::new()).serve(routes));
    }
    address
}
