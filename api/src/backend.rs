//! The interface between the API and the head that runs it.
//!
//! [`Backend`] extends the replicated log of `model` with what only a running head has: its clock,
//! its Raft status, and access to the nodes. Handlers use nothing else outside this crate.

pub mod files;
pub mod samples;
pub mod sessions;

use std::collections::BTreeMap;
use std::fmt;
use std::path::Path;
use std::pin::Pin;
use std::sync::Arc;
use std::time::Duration;

use api_types::cluster::health::NodeDiagnostics;
use api_types::nodes::DiskSpace;
use bytes::Bytes;
use futures_util::Stream;
use model::cluster::certificate::CaRotation;
pub use model::cluster::raft_status::{Member as RaftMember, RaftStatus, Role as RaftRole};
use model::histogram::Histogram;
use model::jobs::attempt::{Outcome, Usage};
use model::nodes::NodeRole;
use model::store::{ReplicatedStore, StoreError};
use model::users::{TokenId, UserName};
use model::{AttemptId, LogIndex, NodeId, Timestamp};

use self::sessions::{NodeSession, OpenSession, SessionError};

pub use crate::request_id::request_id;
pub use primitives::LogStream;
pub use results::store;

/// A head, as used by its REST API.
#[async_trait::async_trait]
pub trait Backend: Send + Sync {
    /// The replicated store.
    fn store(&self) -> Arc<dyn ReplicatedStore>;

    /// Current wall-clock time.
    fn now(&self) -> Timestamp;

    /// True if a node has told this head that its job directories cannot have overlays.
    fn lacks_overlays(&self, _node: NodeId) -> bool {
        false
    }

    /// What a connected node has told this head of its own disk, or of that of a volume.
    fn disk_space(&self, _node: NodeId, _volume: Option<&str>) -> Option<DiskSpace> {
        None
    }

    /// Opens the stdout or stderr of an attempt on its node.
    ///
    /// # Errors
    /// See [`BackendError`].
    async fn open_log(&self, request: LogRequest) -> Result<LogResponse, BackendError>;

    /// Opens a session in a running attempt, with a timeout.
    ///
    /// # Errors
    /// See [`SessionError`].
    async fn open_session(&self, request: OpenSession) -> Result<NodeSession, SessionError>;

    /// Access to job files.
    fn files(&self) -> &dyn files::FileBackend;

    /// Access to the blobs of uploads.
    fn uploads(&self) -> &dyn files::UploadBackend;

    /// The stores of kept results.
    fn kept_stores(&self) -> store::Stores;

    /// Access to usage samples.
    fn samples(&self) -> &dyn samples::SampleBackend;

    /// Current resource usage of an attempt. `None` if the attempt does not run on the node, or
    /// belongs to another user.
    ///
    /// # Errors
    /// See [`BackendError`].
    async fn usage(
        &self,
        attempt: AttemptId,
        node: NodeId,
        owner: UserName,
    ) -> Result<Option<Usage>, BackendError>;

    /// The configuration and the latest log of a node.
    ///
    /// # Errors
    /// See [`BackendError`].
    async fn diagnostics(&self, node: NodeId) -> Result<NodeDiagnostics, BackendError>;

    /// The normalized reference and the bytes of each public image on a node; `None` if the node
    /// does not list them.
    async fn images(&self, node: NodeId) -> Option<Vec<(String, u64)>>;

    /// The IDs of the images with these references or IDs on a node; empty if it does not respond.
    async fn image_ids(&self, _node: NodeId, _names: Vec<String>) -> Vec<Option<String>> {
        Vec::new()
    }

    /// Compares the clocks of the heads. True if a majority agrees with [`Backend::now`].
    async fn check_clock(&self) -> bool;

    /// Status of the Raft group, as this head sees it. Does not block.
    fn raft_status(&self) -> RaftStatus;

    /// Counters of this head since its start. Does not block.
    fn counters(&self) -> Counters;

    /// SHA-256 over all records of the state of this head, and the index of the last applied entry.
    ///
    /// # Errors
    /// See [`BackendError`].
    async fn state_hash(&self) -> Result<(LogIndex, [u8; 32]), BackendError>;

    /// Transfers leadership to the given head, or to the most up-to-date one.
    ///
    /// # Errors
    /// See [`BackendError`]; [`BackendError::NotLeading`] if this head is not the leader.
    async fn transfer_leadership(&self, to: Option<NodeId>) -> Result<(), BackendError>;

    /// Takes a backup, and returns its encrypted file.
    ///
    /// # Errors
    /// [`StoreError::Overloaded`] while this head sends another one. [`BackendError::Rejected`]
    /// with the uploads that it would lack, unless that is allowed.
    async fn save_snapshot(
        &self,
        passphrase: String,
        allow_incomplete: bool,
    ) -> Result<SnapshotStream, BackendError>;

    /// True if a head has history or uploads that most other voters have yet to fetch.
    async fn is_history_source(&self, node: NodeId) -> bool;

    /// Encrypts a secret with the cluster's key, which all heads have. `None` if encryption fails.
    fn encrypt(&self, secret: &[u8]) -> Option<Vec<u8>>;

    /// Like [`Backend::encrypt`], with associated data that decryption must repeat.
    fn encrypt_for(&self, associated_data: &str, secret: &[u8]) -> Option<Vec<u8>>;

    /// Decrypts a secret. `None` if it was not encrypted with the cluster's key.
    fn decrypt(&self, ciphertext: &[u8]) -> Option<Vec<u8>>;

    /// Directory of the programs and PAM services that identity providers may use.
    fn identity_programs(&self) -> &Path;

    /// Like [`Backend::decrypt`]. `None` also if the associated data differs.
    fn decrypt_for(&self, associated_data: &str, ciphertext: &[u8]) -> Option<Vec<u8>>;

    /// CA certificate of the cluster.
    fn cluster_ca(&self) -> ClusterCa;

    /// SHA-256 fingerprints of the last CAs that were replaced and are no longer trusted.
    fn retired_cas(&self) -> Vec<[u8; 32]>;

    /// Creates the successor of the CA. It has no effect until it is committed.
    ///
    /// # Errors
    /// [`BackendError::Failed`] if key generation fails.
    fn create_ca(&self) -> Result<CaRotation, BackendError>;

    /// True if this head has a Raft connection to the other one.
    fn is_connected_to(&self, head: NodeId) -> bool;

    /// The private Ed25519 key of the SSH gateway, which all heads have. `None` if it cannot be
    /// derived.
    fn ssh_host_key(&self) -> Option<[u8; 32]>;

    /// Encodes a join token: role, addresses of the heads, fingerprint of the CA, ID and secret.
    fn encode_join_token(&self, id: &TokenId, secret: &str, role: NodeRole) -> String;
}

/// The file of a backup. An error means that it is incomplete.
pub type SnapshotStream = Pin<Box<dyn Stream<Item = Result<Bytes, BackendError>> + Send>>;

/// Position at which to start reading an output stream.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum LogStart {
    /// Offset in bytes from the start.
    Offset(u64),
    /// Number of bytes before the current end, or the start if the stream is shorter.
    BeforeEnd(u64),
}

/// A request to read the output of an attempt.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LogRequest {
    /// The user who made the request. It counts against this user's limits on the node.
    pub requester: UserName,
    /// The attempt.
    pub attempt: AttemptId,
    /// The node that ran it.
    pub node: NodeId,
    /// The owner of the job.
    pub owner: UserName,
    /// The output stream.
    pub stream: LogStream,
    /// Where to start.
    pub position: LogStart,
    /// Keep the response open until the attempt has ended.
    pub follow: bool,
}

/// An open output stream.
pub struct LogResponse {
    /// Offset of the first byte in `chunks`.
    pub offset: u64,
    /// Exact bytes of the output. An error means that the stream is incomplete. Dropping the stream
    /// stops the transfer on the node.
    pub chunks: Pin<Box<dyn Stream<Item = Result<Bytes, BackendError>> + Send>>,
}

impl fmt::Debug for LogResponse {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("LogResponse")
            .field("offset", &self.offset)
            .finish_non_exhaustive()
    }
}

/// CA certificate of the cluster.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClusterCa {
    /// The certificate in PEM.
    pub pem: String,
    /// SHA-256 fingerprint of the certificate (DER).
    pub sha256: [u8; 32],
    /// The number of the CA in this cluster.
    pub generation: u32,
    /// When the certificate expires.
    pub expires_at: Timestamp,
}

/// Counters of a head since its start. They cannot be derived from the replicated state.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Counters {
    /// Time from the proposal to the result of commands proposed by this head.
    pub commits: Histogram,
    /// Proposed commands without a result.
    pub in_flight: usize,
    /// Finished jobs that this head has applied, by outcome.
    pub finished_jobs: BTreeMap<Outcome, u64>,
    /// Duration of scheduling runs on this head, while it was leader.
    pub plans: Histogram,
    /// Tasks that these runs placed.
    pub placements: u64,
    /// Time of the last scheduling run.
    pub planned_at: Option<Timestamp>,
    /// Deliveries of notifications while this head was leader, by channel and result.
    pub deliveries: BTreeMap<(&'static str, &'static str), u64>,
    /// Workers connected to this head.
    pub sessions: usize,
    /// True if the state violated an invariant when it was loaded.
    pub is_inconsistent: bool,
    /// True while the disk is so full that this head, as leader, accepts no jobs.
    pub has_disk_pressure: bool,
    /// How far the clock is ahead of those of the other heads; 0 while it needs no correction.
    pub clock_offset_millis: i64,
    /// The blobs that this head lacks, apart from those of uploads of the last seconds.
    pub backlog: files::Backlog,
    /// What the daemon uses of its machine.
    pub process: ProcessUsage,
    /// What is wrong with a certificate of the site on this head.
    pub certificate_problem: Option<String>,
    /// Why this head could not use the bucket at its last try.
    pub bucket_problem: Option<String>,
}

/// What the daemon of a head uses of its machine. `None`: the kernel does not report it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ProcessUsage {
    /// CPU time since its start.
    pub cpu: Option<Duration>,
    /// Resident memory.
    pub resident_bytes: Option<u64>,
    /// Size of the file system of the Raft log.
    pub disk_bytes: Option<u64>,
    /// Free space in that file system.
    pub disk_available_bytes: Option<u64>,
}

/// Errors of [`Backend`].
#[derive(Clone, PartialEq, Eq, Debug, thiserror::Error)]
pub enum BackendError {
    /// The node no longer has the data.
    #[error("the node no longer has the data")]
    Missing,
    /// The file operation failed, for the given reason.
    #[error("{1}")]
    File(files::FileError, String),
    /// The node cannot be reached, for the given reason.
    #[error("the node cannot be reached: {0}")]
    Unreachable(String),
    /// This head is not the leader. Contains the leader, if known.
    #[error("{}", .0.map_or("there is no leader".into(), |leader| {
        format!("this head is not the leader: node {leader} is")
    }))]
    NotLeading(Option<NodeId>),
    /// The request was rejected, for the given reason.
    #[error("{0}")]
    Rejected(String),
    /// An internal error of this head. The text is only for its log.
    #[error("{0}")]
    Failed(String),
    /// The replicated log returned an error.
    #[error("{0}")]
    Store(StoreError),
}

impl From<StoreError> for BackendError {
    fn from(error: StoreError) -> Self {
        BackendError::Store(error)
    }
}
