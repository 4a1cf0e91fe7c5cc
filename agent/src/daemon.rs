//! Runs one node: starts Raft, the leader loops, the REST API and the worker, and stops them in
//! order.
//!
//! A permanent failure of the Raft log or the state database ends the process: a node must not
//! continue with state that it can no longer persist.

mod api_server;
mod certificates;
mod disk_pressure;
mod duplicate;
mod join;
mod renewals;
mod retention;
pub(crate) mod runtime_detection;
mod site_certificates;
mod supervision;
mod worker_setup;
mod worker_task;

pub(crate) use worker_setup::scratch;

use std::future::Future;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use head::backup::Backups;
use head::{ApiBackend, ImageCache, LeaderLoop, Sessions};
use model::NodeId;
use model::nodes::NodeRole;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;
use transport::tls::Ca;
use transport::{Connection, Endpoint, Protocol};
use worker::StateDbError;

use crate::config::Config;
use crate::error::AgentError;
use crate::identity::{self, DataDir, NodeRecord};
use crate::systemd::Notifier;
use crate::{bootstrap, failpoint, gpus};
use certificates::Certificates;
use join::Joins;
use supervision::{Phase, Supervision};
use worker_task::WorkerTask;

/// Timeout for closing Raft after a storage failure. RocksDB waits one second after a failed write
/// of its own; nothing is lost if the process exits before that.
const KILL_TIMEOUT: Duration = Duration::from_millis(200);

/// Components of a head.
struct Head {
    raft: raft::RaftNode,
    sessions: Arc<Sessions>,
    leader: Arc<LeaderLoop>,
    ca: watch::Receiver<Arc<Ca>>,
    joins: Joins,
    backups: Arc<Backups>,
    uploads: Arc<head::Uploads>,
    image_cache: Option<Arc<ImageCache>>,
}

impl Head {
    fn api_backend(&self, config: &Config) -> ApiBackend {
        ApiBackend::new(
            self.raft.clone(),
            self.sessions.clone(),
            &self.leader,
            self.backups.clone(),
            self.uploads.clone(),
            self.ca.clone(),
            config.node.identity_programs.clone(),
        )
    }
}

/// Runs the node until `stop` resolves, then stops it in order. Calls `ready` once the node serves.
/// After a failure, leases are still enforced until the process can restart:
/// [`AgentError::DiskFull`] is returned once there is free space again.
///
/// # Errors
/// [`AgentError`]: why the node could not start, or stopped.
pub async fn run(
    config: Config,
    notifier: Option<Notifier>,
    ready: impl FnOnce(),
    stop: impl Future<Output = ()>,
) -> Result<(), AgentError> {
    let dir = DataDir(config.node.data_dir.clone());
    if !dir.is_initialized() {
        return Err(AgentError::NotInitialized { path: dir.0 });
    }
    dir.create()?;
    let file = dir.load()?;
    let identity = dir.identity(&file)?;
    duplicate::check(&dir, &file, &identity).await?;
    tracing::info!(
        node = file.node,
        name = file.name,
        head = file.head,
        "starting"
    );
    let supervision = Supervision::start(notifier, &dir);
    let (storage_errors, storage_failures) = mpsc::channel(1);
    let endpoint = if file.head {
        Endpoint::bind(config.node.peer_listen, &identity)?
    } else {
        Endpoint::dialer(&identity)?
    };
    let endpoint = Arc::new(endpoint);
    let blobs = blobs::Client::new(endpoint.clone());
    // Started first: if the head cannot start, running attempts must still end with their lease.
    let (data_dir, record) = (dir.clone(), file.clone());
    let mut worker = WorkerTask::start(
        config.clone(),
        data_dir,
        record,
        endpoint.clone(),
        blobs.clone(),
        storage_errors,
    );
    let mut stop = pin!(stop);
    let node = Node {
        config: &config,
        dir: &dir,
        file: &file,
        supervision: &supervision,
        endpoint,
        blobs,
    };
    let result = node
        .serve(&mut worker, storage_failures, ready, stop.as_mut())
        .await;
    let result = match result {
        Ok(()) => Ok(()),
        Err(error) => wait_after_failure(error, &dir, &supervision, &mut worker, stop).await,
    };
    worker.detach().await;
    result
}

/// Returns the error once the node can restart, unless it is stopped before.
async fn wait_after_failure(
    error: AgentError,
    dir: &DataDir,
    supervision: &Supervision,
    worker: &mut WorkerTask,
    stop: impl Future<Output = ()>,
) -> Result<(), AgentError> {
    let error = disk_pressure::classify_enospc(error, &dir.0);
    if let AgentError::Raft(fenced @ raft::RaftError::Fenced(_)) = &error {
        identity::write(&dir.fenced(), format!("{fenced}\n").as_bytes(), 0o644)?;
        return Err(error);
    }
    if let AgentError::Detected(_) = error {
        tracing::info!(%error, "restarting");
        return Err(error);
    }
    let cause: &(dyn std::error::Error + 'static) = &error;
    tracing::error!(error = cause, "node failed");
    supervision.enter(Phase::after(&error));
    tokio::select! {
        () = worker.enforce_leases(&error, &dir.0) => Err(error),
        () = stop => Ok(()),
    }
}

/// Parameters of a running node.
struct Node<'a> {
    config: &'a Config,
    dir: &'a DataDir,
    file: &'a NodeRecord,
    supervision: &'a Supervision,
    endpoint: Arc<Endpoint>,
    blobs: Arc<blobs::Client>,
}

impl Node<'_> {
    async fn serve(
        self,
        worker: &mut WorkerTask,
        mut storage_failures: mpsc::Receiver<StateDbError>,
        ready: impl FnOnce(),
        stop: impl Future<Output = ()>,
    ) -> Result<(), AgentError> {
        let config = self.config;
        let mut tasks = JoinSet::new();
        let (api_stop_tx, api_stop_rx) = watch::channel(false);
        let certificates = Certificates::open(&config.node, self.dir, self.endpoint.clone())?;
        let head = self
            .serve_head(&mut tasks, &certificates, api_stop_rx)
            .await?;
        tasks.spawn(certificates.run(head.as_ref().map(|head| head.raft.clone())));
        let result = {
            let serve = async {
                (self.supervision).enter(Phase::WaitingForEngine(head.clone()));
                let head_client = worker.started().await?;
                (self.supervision).enter(Phase::Serving(head.clone(), head_client.clone()));
                tasks.spawn(head_client.clone().run());
                ready();
                tokio::select! {
                    task = tasks.join_next() => Err(task_ended(task)),
                    () = runtime_detection::wait_for_engine(config, &head_client) => {
                        Err(AgentError::Detected("container engine"))
                    }
                    () = gpus::wait_for_driver(&config.runtime.gpus, head_client.info()) => {
                        Err(AgentError::Detected("GPU"))
                    }
                    () = head_client.refused_as_duplicate() => Err(duplicate::retire(self.dir)),
                }
            };
            tokio::select! {
                () = stop => Ok(()),
                error = storage_failed(head.as_deref()) => Err(AgentError::Raft(error)),
                Some(error) = storage_failures.recv() => Err(AgentError::StateDb(error)),
                result = serve => result,
            }
        };
        // Before the databases close, because that frees the disk space they had preallocated.
        let result =
            result.map_err(|error| disk_pressure::classify_enospc(error, &config.node.data_dir));
        tracing::info!("shutting down");
        self.supervision.enter(Phase::Stopping);
        if result.is_ok() {
            worker.prepare_stop().await;
        }
        if let Some(head) = &head {
            let graceful = matches!(result, Ok(()) | Err(AgentError::Detected(_)));
            close_head(&head.raft, &api_stop_tx, graceful).await?;
        }
        tasks.shutdown().await;
        self.endpoint.close();
        result
    }

    /// Starts the tasks of a head. Returns `None` on a worker, and on a head that is fenced or
    /// cannot read its state until it is upgraded: those continue as workers.
    async fn serve_head(
        &self,
        tasks: &mut JoinSet<()>,
        certificates: &Certificates,
        api_stop_rx: watch::Receiver<bool>,
    ) -> Result<Option<Arc<Head>>, AgentError> {
        let (config, dir, file) = (self.config, self.dir, self.file);
        let Some(ca) = certificates.ca() else {
            return Ok(None);
        };
        if dir.fenced().exists() {
            let reason = identity::read(&dir.fenced())?;
            tracing::error!(
                reason = reason.trim(),
                "this head is fenced and only runs jobs"
            );
            tasks.spawn(reject_connections(
                self.endpoint.clone(),
                "the head is fenced",
            ));
            return Ok(None);
        }
        let head = match start_head(
            config,
            dir,
            file,
            self.endpoint.clone(),
            self.blobs.clone(),
            ca,
        )
        .await
        {
            Err(AgentError::Raft(error @ raft::RaftError::Unsupported { .. })) => {
                tracing::error!(%error, "this head waits for its upgrade; its jobs continue");
                tasks.spawn(reject_connections(
                    self.endpoint.clone(),
                    "the head must be upgraded",
                ));
                return Ok(None);
            }
            started => Arc::new(started?),
        };
        let (calls, jobs) = head::Calls::new(head.raft.clone(), head.sessions.clone());
        tasks.spawn(head.leader.clone().run(calls.api()));
        tasks.spawn(accept(self.endpoint.clone(), head.clone(), calls));
        tasks.spawn(head.uploads.clone().run());
        tasks.spawn(follow_addresses(head.clone()));
        if config.backup.is_enabled() {
            tasks.spawn(head.backups.clone().run_schedule(config.backup.clone()));
        }
        tasks.spawn(disk_pressure::watch(
            config.raft.min_free_mib,
            dir.raft_dir(),
            head.raft.clone(),
        ));
        let (node, https) = (&config.node, certificates.https());
        let site =
            site_certificates::SiteCertificates::load(&node.site_certificates, https.clone());
        let backend = head
            .api_backend(config)
            .with_certificate_problem(site.problem.subscribe());
        tasks.spawn(site.watch());
        tasks.spawn(api_server::serve(node, https, backend, jobs, api_stop_rx)?);
        Ok(Some(head))
    }
}

/// Stops a head: gracefully, or, after a storage failure, within [`KILL_TIMEOUT`].
async fn close_head(
    raft: &raft::RaftNode,
    api_stop_tx: &watch::Sender<bool>,
    graceful: bool,
) -> Result<(), AgentError> {
    if graceful {
        // The API still serves meanwhile, and forwards requests to the next leader.
        raft.step_down().await;
        api_stop_tx.send_replace(true);
        // The API has its own shutdown timeout.
        api_stop_tx.closed().await;
        return Ok(raft.shutdown().await?);
    }
    api_stop_tx.send_replace(true);
    let closed = tokio::time::timeout(KILL_TIMEOUT, raft.kill()).await;
    tracing::debug!(?closed, "raft killed");
    Ok(())
}

/// Waits for a permanent failure of this head's Raft storage.
async fn storage_failed(head: Option<&Head>) -> raft::RaftError {
    match head {
        Some(head) => head.raft.failed().await,
        None => std::future::pending().await,
    }
}

type TaskResult = Result<(), tokio::task::JoinError>;

fn task_ended(task: Option<TaskResult>) -> AgentError {
    let reason = match task {
        Some(Ok(())) | None => "a task of the node exited unexpectedly".into(),
        Some(Err(error)) => format!("a task of the node failed: {error}"),
    };
    AgentError::Runtime { reason }
}

async fn start_head(
    config: &Config,
    dir: &DataDir,
    file: &NodeRecord,
    endpoint: Arc<Endpoint>,
    blobs: Arc<blobs::Client>,
    ca: watch::Receiver<Arc<Ca>>,
) -> Result<Head, AgentError> {
    let node = NodeId(file.node);
    let settings = raft::Config {
        failpoints: failpoint::from_environment()?,
        ..bootstrap::raft_config(config, dir, node)
    };
    let store = blobs::Store::open(dir.uploads(), reserved_bytes(config))
        .map_err(AgentError::io("read the directory of uploads"))?;
    let raft = raft::RaftNode::start(settings, endpoint).await?;
    let sessions = Sessions::new();
    sessions.set_head_address(
        node,
        &bootstrap::node_info(config, NodeRole::Head).peer_addr,
    );
    let influx = config.influxdb.clone();
    let cipher = ca.borrow().secret_cipher();
    let programs = config.node.scheduler_programs.clone();
    let uploads = head::Uploads::new(raft.clone(), sessions.clone(), blobs, store, &config.bucket);
    let results = head::results_of(&raft, &sessions, &uploads);
    let leader = LeaderLoop::new(
        raft.clone(),
        sessions.clone(),
        cipher,
        influx,
        programs,
        uploads.clone(),
        results,
    );
    Ok(Head {
        image_cache: open_image_cache(config, dir, &raft, &leader),
        backups: Backups::new(raft.clone(), uploads.clone(), dir.tls()),
        uploads,
        joins: Joins::new(Arc::new(raft.clone()), ca.clone()),
        raft,
        sessions,
        leader,
        ca,
    })
}

/// Tells Raft the addresses that the other heads report.
async fn follow_addresses(head: Arc<Head>) {
    let mut addresses = head.sessions.head_addresses.subscribe();
    addresses.mark_changed();
    while addresses.changed().await.is_ok() {
        head.raft
            .prefer_addresses(addresses.borrow_and_update().clone());
    }
}

/// Opens the image cache, if this head has one. The head also runs without it.
fn open_image_cache(
    config: &Config,
    dir: &DataDir,
    raft: &raft::RaftNode,
    leader: &Arc<LeaderLoop>,
) -> Option<Arc<ImageCache>> {
    let mut settings = config.image_cache.clone();
    if settings.dir.as_os_str().is_empty() {
        settings.dir = dir.image_cache();
    }
    let min_free = reserved_bytes(config);
    ImageCache::open(&settings, min_free, raft.clone(), leader.clone()).unwrap_or_else(|reason| {
        tracing::error!(reason, "cannot open the image cache");
        None
    })
}

/// The disk space that uploads and caches leave free, for the log and for job directories.
fn reserved_bytes(config: &Config) -> u64 {
    config
        .raft
        .min_free_mib
        .saturating_add(config.storage.min_free_mib)
        .saturating_mul(1 << 20)
}

/// Closes all incoming connections, so that other nodes do not wait for responses.
async fn reject_connections(endpoint: Arc<Endpoint>, reason: &'static str) {
    while let Some(connection) = endpoint.accept().await {
        connection.close(reason);
    }
}

/// Dispatches authenticated connections by protocol.
async fn accept(endpoint: Arc<Endpoint>, head: Arc<Head>, calls: Arc<head::Calls>) {
    let mut connections = JoinSet::new();
    loop {
        tokio::select! {
            connection = endpoint.accept() => match connection {
                Some(connection) => {
                    connections.spawn(serve(head.clone(), calls.clone(), connection));
                }
                None => return,
            },
            Some(_) = connections.join_next() => {}
        }
    }
}

async fn serve(head: Arc<Head>, calls: Arc<head::Calls>, connection: Connection) {
    match connection.protocol() {
        Protocol::Raft => head.raft.serve(connection).await,
        Protocol::Worker | Protocol::Data => {
            head.sessions
                .clone()
                .serve(connection, head.leader.clone())
                .await;
        }
        Protocol::Uploads => head.uploads.clone().serve(connection).await,
        Protocol::Calls => calls.serve(connection).await,
        Protocol::Join => head.joins.serve(connection).await,
        Protocol::Renew => renewals::serve(connection, &head.raft, &head.ca).await,
        Protocol::Images => match head.image_cache.clone() {
            Some(cache) => cache.serve(connection).await,
            None => connection.close("this head has no image cache"),
        },
    }
}
