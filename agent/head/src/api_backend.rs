//! Backend of the REST API on a head: replicated state, and requests to nodes about attempts.
//!
//! Requests use the session that every worker has with every head, so that heads never forward them
//! to each other.

mod download;
mod files;
mod job_session;
mod process;
mod samples;
pub(crate) mod worker_client;

use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_core::join_token::JoinToken;
use api::backend::files::FileBackend;
use api::backend::samples::SampleBackend;
use api::backend::sessions::{NodeSession, OpenSession, SessionError};
use api::backend::{
    Backend, BackendError, ClusterCa, Counters, LogRequest, LogResponse, RaftStatus,
};
use api_types::cluster::health::NodeDiagnostics;
use api_types::nodes::DiskSpace;
use model::cluster::certificate::{CA_KEY_AAD, CaRotation};
use model::jobs::attempt::Usage;
use model::nodes::NodeRole;
use model::store::{ReplicatedStore, StoreError};
use model::users::{TokenId, UserName};
use model::{AttemptId, LogIndex, NodeId, Timestamp};
use raft::RaftError;
use tokio::sync::watch;
use transport::message::{Diagnostics, StreamRequest, UsageResponse};
use transport::tls::Ca;

use crate::backup::Backups;
use crate::leader::notifications::metrics::DeliveryMetrics;
use crate::leader::scheduler_metrics::SchedulerMetrics;
use crate::leader::{self, LeaderLoop};
use crate::sessions::Sessions;
use crate::uploads::Uploads;

/// Backend of the REST API on a running head.
pub struct ApiBackend {
    raft: raft::RaftNode,
    sessions: Arc<Sessions>,
    scheduler_metrics: Arc<SchedulerMetrics>,
    delivery_metrics: Arc<DeliveryMetrics>,
    files: files::WorkerFiles,
    samples: samples::WorkerSamples,
    backups: Arc<Backups>,
    uploads: Arc<Uploads>,
    ca: watch::Receiver<Arc<Ca>>,
    ssh_host_key: Option<[u8; 32]>,
    cipher: Option<transport::tls::SecretCipher>,
    identity_programs: PathBuf,
    certificate_problem: Option<watch::Receiver<Option<String>>>,
}

/// The results of the cluster, as the loops of a leader reach them.
pub fn results_of(
    raft: &raft::RaftNode,
    sessions: &Arc<Sessions>,
    uploads: &Arc<Uploads>,
) -> results::Results {
    let log: Arc<dyn ReplicatedStore> = Arc::new(raft.clone());
    let nodes = files::WorkerFiles {
        sessions: sessions.clone(),
        raft: raft.clone(),
    };
    results::Results::new(Arc::new(log), Arc::new(nodes), uploads.kept_stores())
}

impl ApiBackend {
    /// Creates the backend of a running head.
    pub fn new(
        raft: raft::RaftNode,
        sessions: Arc<Sessions>,
        leader: &LeaderLoop,
        backups: Arc<Backups>,
        uploads: Arc<Uploads>,
        ca: watch::Receiver<Arc<Ca>>,
        identity_programs: PathBuf,
    ) -> ApiBackend {
        let current = ca.borrow().clone();
        ApiBackend {
            files: files::WorkerFiles {
                sessions: sessions.clone(),
                raft: raft.clone(),
            },
            raft,
            uploads,
            samples: samples::WorkerSamples(sessions.clone()),
            backups,
            sessions,
            scheduler_metrics: leader.scheduler_metrics(),
            delivery_metrics: leader.delivery_metrics(),
            ca,
            ssh_host_key: current.ssh_host_key(),
            cipher: current.secret_cipher(),
            certificate_problem: None,
            identity_programs,
        }
    }

    /// Reports what is wrong with the certificates of the site.
    #[must_use]
    pub fn with_certificate_problem(self, problem: watch::Receiver<Option<String>>) -> ApiBackend {
        ApiBackend {
            certificate_problem: Some(problem),
            ..self
        }
    }
}

#[async_trait::async_trait]
impl Backend for ApiBackend {
    fn store(&self) -> Arc<dyn ReplicatedStore> {
        Arc::new(self.raft.clone())
    }

    fn now(&self) -> Timestamp {
        self.raft.now()
    }

    fn lacks_overlays(&self, node: NodeId) -> bool {
        let warnings = self
            .sessions
            .get(node)
            .and_then(|session| session.warnings());
        warnings.is_some_and(|warnings| warnings.lacks_overlays)
    }

    fn disk_space(&self, node: NodeId, volume: Option<&str>) -> Option<DiskSpace> {
        let space = self.sessions.get(node)?.disk_space(volume)?;
        Some(DiskSpace {
            size_bytes: space.size_bytes,
            available_bytes: space.available_bytes,
        })
    }

    async fn open_log(&self, request: LogRequest) -> Result<LogResponse, BackendError> {
        if self.files.stand_in(request.node).is_some() {
            return self.files.open_shared_log(request).await;
        }
        worker_client::open_log(&self.sessions, request).await
    }

    async fn open_session(&self, request: OpenSession) -> Result<NodeSession, SessionError> {
        job_session::open(&self.sessions, request).await
    }

    fn files(&self) -> &dyn FileBackend {
        &self.files
    }

    fn uploads(&self) -> &dyn api::backend::files::UploadBackend {
        &*self.uploads
    }

    fn kept_stores(&self) -> results::store::Stores {
        self.uploads.kept_stores()
    }

    fn samples(&self) -> &dyn SampleBackend {
        &self.samples
    }

    async fn usage(
        &self,
        attempt: AttemptId,
        node: NodeId,
        owner: UserName,
    ) -> Result<Option<Usage>, BackendError> {
        let request = StreamRequest::Usage { owner, attempt };
        let call = worker_client::call::<UsageResponse>(&self.sessions, node, request);
        let (response, _) = call.await?;
        Ok(response.0)
    }

    async fn diagnostics(&self, node: NodeId) -> Result<NodeDiagnostics, BackendError> {
        let call = worker_client::call(&self.sessions, node, StreamRequest::Diagnostics);
        let (Diagnostics { config, log }, _) = call.await?;
        Ok(NodeDiagnostics { config, log })
    }

    async fn images(&self, node: NodeId) -> Option<Vec<(String, u64)>> {
        let call = worker_client::call(&self.sessions, node, StreamRequest::Images);
        let (images, _): (Option<transport::message::NodeImages>, _) = call.await.ok()?;
        Some(images?.0)
    }

    async fn image_ids(&self, node: NodeId, names: Vec<String>) -> Vec<Option<String>> {
        let call = worker_client::call(&self.sessions, node, StreamRequest::ImageIds(names));
        call.await.map(|(ids, _)| ids).unwrap_or_default()
    }

    async fn check_clock(&self) -> bool {
        self.raft.check_clock().await
    }

    fn raft_status(&self) -> RaftStatus {
        self.raft.status()
    }

    fn counters(&self) -> Counters {
        let (log, scheduler) = (self.raft.counters(), self.scheduler_metrics.read());
        Counters {
            commits: log.commits,
            in_flight: log.in_flight,
            finished_jobs: log.finished_jobs,
            plans: scheduler.plans,
            placements: scheduler.placed,
            planned_at: scheduler.last_plan_at,
            deliveries: self.delivery_metrics.read(),
            sessions: self.sessions.count(),
            is_inconsistent: log.is_inconsistent,
            certificate_problem: self
                .certificate_problem
                .as_ref()
                .and_then(|problem| problem.borrow().clone()),
            has_disk_pressure: log.has_disk_pressure,
            clock_offset_millis: log.clock_offset_millis,
            bucket_problem: self.uploads.bucket_problem(),
            backlog: self.uploads.reported_backlog(),
            process: process::usage(self.raft.dir()),
        }
    }

    async fn state_hash(&self) -> Result<(LogIndex, [u8; 32]), BackendError> {
        let raft = self.raft.clone();
        let hash = tokio::task::spawn_blocking(move || raft.state_hash()).await;
        hash.map_err(|error| BackendError::Failed(error.to_string()))
    }

    async fn save_snapshot(
        &self,
        passphrase: String,
        allow_incomplete: bool,
    ) -> Result<api::backend::SnapshotStream, BackendError> {
        self.backups
            .clone()
            .download(passphrase, allow_incomplete)
            .await
    }

    async fn is_history_source(&self, node: NodeId) -> bool {
        self.raft.is_history_source(node).await || self.uploads.is_source(node).await
    }

    async fn transfer_leadership(&self, to: Option<NodeId>) -> Result<(), BackendError> {
        let leader = self.raft.status().leader;
        if leader != Some(self.raft.status().node) {
            return Err(BackendError::NotLeading(leader));
        }
        self.raft
            .transfer_leadership(to)
            .await
            .map_err(|error| transfer_error(&self.raft.read(), error))
    }

    fn encrypt(&self, secret: &[u8]) -> Option<Vec<u8>> {
        self.cipher.as_ref()?.encrypt(secret)
    }

    fn encrypt_for(&self, aad: &str, secret: &[u8]) -> Option<Vec<u8>> {
        self.cipher.as_ref()?.encrypt_for(aad, secret)
    }

    fn decrypt(&self, ciphertext: &[u8]) -> Option<Vec<u8>> {
        self.cipher.as_ref()?.decrypt(ciphertext)
    }

    fn decrypt_for(&self, aad: &str, ciphertext: &[u8]) -> Option<Vec<u8>> {
        self.cipher.as_ref()?.decrypt_for(aad, ciphertext)
    }

    fn identity_programs(&self) -> &Path {
        &self.identity_programs
    }

    fn ssh_host_key(&self) -> Option<[u8; 32]> {
        self.ssh_host_key
    }

    fn cluster_ca(&self) -> ClusterCa {
        let trusted = self.ca.borrow().trusted().clone();
        ClusterCa {
            pem: trusted.pem,
            sha256: trusted.fingerprint,
            generation: trusted.generation,
            expires_at: trusted.expires_at,
        }
    }

    fn retired_cas(&self) -> Vec<[u8; 32]> {
        let ca = self.ca.borrow();
        let retired = (ca.generations()).filter(|old| old.generation < ca.trusted().generation);
        retired.map(|old| old.fingerprint).collect()
    }

    fn create_ca(&self) -> Result<CaRotation, BackendError> {
        let ca = self.ca.borrow().create_successor();
        let ca = ca.map_err(|error| BackendError::Failed(error.to_string()))?;
        let ciphertext = self.encrypt_for(CA_KEY_AAD, ca.key_pem().as_bytes());
        let failed = || BackendError::Failed("cannot encrypt the key of the CA".into());
        Ok(CaRotation {
            generation: ca.signer().generation,
            fingerprint: ca.signer().fingerprint,
            ciphertext: ciphertext.ok_or_else(failed)?,
            ..CaRotation::default()
        })
    }

    fn is_connected_to(&self, head: NodeId) -> bool {
        self.raft.is_connected_to(head)
    }

    fn encode_join_token(&self, id: &TokenId, secret: &str, role: NodeRole) -> String {
        let heads = leader::head_addresses(&self.raft.read());
        let heads = heads.into_iter().map(|head| head.addr).collect();
        let (id, secret) = (id.0.to_string(), secret.to_owned());
        JoinToken {
            role,
            ca: self.ca.borrow().fingerprint(),
            id,
            secret,
            heads,
        }
        .encode()
    }
}

fn transfer_error(state: &model::State, error: RaftError) -> BackendError {
    match error {
        RaftError::NotTransferred { to, reason } => {
            let name = state.node(to).map_or("the head", |node| &node.name);
            BackendError::Rejected(format!("{name} did not become leader: {reason}"))
        }
        RaftError::TimedOut(_) => BackendError::Store(StoreError::OutcomeUnknown),
        other => BackendError::Rejected(other.to_string()),
    }
}
