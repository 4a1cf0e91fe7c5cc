//! Messages between workers and heads, and between a joining node and a head.
//!
//! Raft messages between heads are defined in the crate `raft`. Each stream begins with a
//! [`StreamRequest`]. Only the leader sends commands; the other heads answer heartbeats too, so
//! that workers learn the addresses of all heads.

mod bounded;
mod call;
mod files;
mod image;
mod job_session;
mod samples;
mod secret;
mod upload;

use model::cluster::certificate::{CertificateProfile, NodeCertificate};
use model::files::disk_usage::DiskUsage;
pub use model::files::upload::Digest;
use model::jobs::assignment::{Assignment, AttemptRef, StatusUpdate, StopRequest};
use model::jobs::attempt::Usage;
use model::jobs::control::DesiredState;
use model::jobs::idle::IdlePolicy;
use model::nodes::NodeInfo;
use model::users::UserName;
use model::{AttemptId, ClusterId, NodeId, Timestamp};
pub use primitives::LogStream;
use serde::{Deserialize, Serialize};

pub use call::{CallError, CallRequest};
pub use files::{
    ArchiveKind, ByteRange, FileEntry, FileError, FileKind, FileOperation, FilesRequest,
    FilesResponse, WindowUpdate,
};
pub use image::{Descriptor, ImageError, ImageObject, ImageRequest};
pub use job_session::{
    Chunk, JobInput, JobOutput, JobSessionEnd, JobSessionKind, JobSessionRequest,
    JobSessionResponse, Program, WindowSize,
};
pub use samples::{SamplesRequest, SamplesResponse};
pub use secret::{
    RegistryCredentials, SecretBytes, SecretFile, SecretRequest, SecretRequestKind, SecretResponse,
};
pub use upload::{UploadError, UploadOperation, UploadRequest, UploadResponse};

/// The first frame of every stream on the agent and data protocols.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum StreamRequest {
    /// Worker to head: opens a session; [`ToHead`] and [`ToWorker`] follow.
    Session(Hello),
    /// Worker to head, beside its session: requests the secrets of an attempt. The response is one
    /// [`SecretResponse`].
    Secrets(SecretRequest),
    /// Head to worker: accesses the job directory of an attempt. A [`FilesResponse`] follows.
    Files(FilesRequest),
    /// Head to worker: reads the output of an attempt. An [`LogResponse`] and raw frames follow.
    Log {
        /// The job's owner. The worker compares it with its own record before it responds.
        owner: UserName,
        /// The output to read.
        request: LogRequest,
    },
    /// Head to worker: requests the current resource usage of an attempt. The response is one
    /// [`UsageResponse`].
    Usage {
        /// The job's owner, as for [`StreamRequest::Log`].
        owner: UserName,
        /// The attempt.
        attempt: AttemptId,
    },
    /// Head to worker: requests samples of resource usage. A [`SamplesResponse`] follows.
    Samples(SamplesRequest),
    /// Head to worker: opens a session in a running attempt. A [`JobSessionResponse`] follows.
    JobSession(JobSessionRequest),
    /// Head to worker: requests the configuration and the latest log of the node. The response is
    /// one [`Diagnostics`].
    Diagnostics,
    /// Head to worker: the ID of the API request that is the cause of this stream, for the log. The
    /// actual request follows.
    RequestId(String),
    /// Head to worker: requests the public images of the node. The response is one
    /// `Option<`[`NodeImages`]`>`, `None` if its engine fails.
    #[serde(with = "versioned::UnitVariantSince::<2>")]
    Images,
    /// Head to worker: requests the IDs of the images with these references or IDs. The response
    /// is one `Vec<Option<String>>`.
    ImageIds(#[serde(with = "versioned::VariantSince::<3>")] Vec<String>),
    /// Head to worker: asks whether a running attempt has lost a process for lack of memory. The
    /// response is one `Option<bool>`, `None` if its shim does not respond.
    OomKill(#[serde(with = "versioned::VariantSince::<5>")] AttemptRef),
}

/// What a worker sends when it opens a session.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Hello {
    /// Resources, version and addresses of the node.
    pub info: NodeInfo,
    /// Tells a node from a copy of it. Sessions with the same number replace each other at once.
    #[serde(default, with = "versioned::OptionalSince::<2>")]
    pub instance: u64,
}

/// What an administrator should know about a node that runs jobs nevertheless.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct NodeWarnings {
    /// How far its clock is ahead of that of this head; 0 if they agree.
    pub clock_offset_seconds: i64,
    /// Why it does not work as it is configured.
    pub degraded: Option<String>,
    /// Its job directories cannot have overlays, so each task gets a copy of its uploads.
    #[serde(default, with = "versioned::Since::<3>")]
    pub lacks_overlays: bool,
    /// The space on its disks, as last measured.
    #[serde(default, with = "versioned::OptionalSince::<4>")]
    pub disks: NodeDisks,
}

/// The space on the file systems that a node uses.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct NodeDisks {
    /// That of its data directory or of its job directories, whichever has less available.
    pub own: Option<DiskSpace>,
    /// That of each volume whose directory it has, by name.
    #[serde(deserialize_with = "bounded::volume_disks")]
    pub volumes: Vec<(String, DiskSpace)>,
}

/// The space on one file system.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DiskSpace {
    /// Its size.
    pub size_bytes: u64,
    /// What users other than root can still write.
    pub available_bytes: u64,
}

/// Messages from a worker to a head in a session.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ToHead {
    /// Heartbeat. Answered by [`ToWorker::HeartbeatAck`] with the same number.
    Heartbeat(u64),
    /// Response to the first [`LeaderLease`] of a term: every attempt on the node, running or
    /// ended, that it has not yet forgotten. The leader sends no commands before it.
    Attempts {
        /// The leader's term.
        term: u64,
        /// The attempts.
        #[serde(deserialize_with = "bounded::attempts")]
        attempts: Vec<AttemptRef>,
    },
    /// Status updates of attempts, sent again until they are acknowledged.
    StatusUpdates(#[serde(deserialize_with = "bounded::status_updates")] Vec<StatusUpdate>),
    /// Why the node cannot start attempts; `None` if it can. Sent first in a session if there is a
    /// reason, and again whenever it changes.
    Condition(Option<String>),
    /// Disk usage of ended attempts on the node. Sent once it is measured, and again whenever it
    /// changes.
    DiskUsage(#[serde(deserialize_with = "bounded::disk_usage")] DiskUsage),
    /// The certificate that the node uses. Sent in each session, and again after a renewal.
    Certificate(NodeCertificate),
    /// Sent after the first [`HeartbeatAck::time`], and again whenever they change.
    Warnings(#[serde(with = "versioned::VariantSince::<2>")] NodeWarnings),
}

/// Messages from a head to a worker in a session.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ToWorker {
    /// Response to a heartbeat.
    HeartbeatAck(HeartbeatAck),
    /// Command of the leader. A worker that knows a later term rejects it.
    Command {
        /// The leader's term.
        term: u64,
        /// The command.
        command: WorkerCommand,
    },
    /// Open a [data connection](crate::Protocol::Data) to this head, unless there is one.
    ConnectData,
}

/// Commands of the leader to a worker. All of them are idempotent.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum WorkerCommand {
    /// Run these attempts. Secrets are not included: the worker requests them when it prepares the
    /// attempt ([`StreamRequest::Secrets`]).
    Assign(Vec<Assignment>),
    /// Stop these attempts.
    Stop(Vec<StopRequest>),
    /// The `Running` status updates of these attempts are committed.
    AckRunning(Vec<AttemptRef>),
    /// The end of these attempts is committed: forget them once nothing of them runs.
    AckExited(Vec<AttemptRef>),
    /// Suspend or resume these attempts, or change their time limits.
    Control(Vec<(AttemptRef, DesiredState)>),
    /// Give these prefetched tasks back, unless they have started.
    Recall(#[serde(with = "versioned::VariantSince::<2>")] Vec<AttemptRef>),
}

/// Response to a heartbeat.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct HeartbeatAck {
    /// The number of the heartbeat.
    pub number: u64,
    /// Set if the head is leader and recently reached a quorum.
    pub leader: Option<LeaderLease>,
    /// Interval at which the worker should send heartbeats.
    pub heartbeat_ms: u64,
    /// Addresses of all heads, so that workers learn about new ones.
    pub heads: Vec<HeadAddr>,
    /// When the worker must report idle attempts. Only that of the leader counts.
    pub idle: IdlePolicy,
    /// The certificate that the worker should have. Only that of the leader counts.
    pub certificate: CertificateProfile,
    /// The cluster version, if the head has a state. Only that of the leader counts.
    pub cluster_version: Option<u8>,
    /// The time of the head.
    #[serde(default, with = "versioned::OptionalSince::<2>")]
    pub time: Option<Timestamp>,
    /// The idle timeout of apps. Only that of the leader counts.
    #[serde(default, with = "versioned::OptionalSince::<2>")]
    pub app_idle_timeout: model::Millis,
}

/// Leader lease granted to a worker.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LeaderLease {
    /// The leader's term.
    pub term: u64,
    /// Duration of the lease, counted from the moment the worker sent the heartbeat.
    pub lease_ms: u64,
}

/// Peer address of a head.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct HeadAddr {
    /// The head's node id.
    pub node: NodeId,
    /// `host:port`.
    pub addr: String,
}

/// Request to read the output of an attempt.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LogRequest {
    /// The user who made the request. It counts against this user's limits on the node.
    pub requester: UserName,
    /// The attempt.
    pub attempt: AttemptId,
    /// Standard output or standard error.
    pub stream: LogStream,
    /// The first byte to send.
    pub start: LogStart,
    /// Keep sending new output until the attempt has ended.
    pub follow: bool,
}

/// Start position in an output.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LogStart {
    /// Bytes from the beginning.
    Offset(u64),
    /// Bytes before the current end, or the beginning if the output is shorter.
    BeforeEnd(u64),
}

/// The first frame of the response to [`StreamRequest::Log`]. After `Found`, raw frames with the
/// output follow until the stream ends. The head acknowledges them with [`WindowUpdate`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LogResponse {
    /// The output follows.
    Found {
        /// Offset of the first byte that is sent.
        offset: u64,
    },
    /// The node does not have this output (any more), or the job belongs to another user.
    Missing,
    /// Too many readers on the node, or of this user; with a message for people.
    Busy(String),
}

/// Response to [`StreamRequest::Usage`]. `None` if the attempt does not run on the node, or the job
/// belongs to another user.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UsageResponse(pub Option<Usage>);

/// Response to [`StreamRequest::Diagnostics`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Diagnostics {
    /// The effective configuration, as TOML.
    pub config: String,
    /// The latest lines of the log, oldest first.
    pub log: String,
}

/// The images on a node that every user may run: the normalized reference and the bytes of each.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct NodeImages(#[serde(deserialize_with = "bounded::images")] pub Vec<(String, u64)>);

/// What a joining node sends on the join protocol.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JoinRequest {
    /// Public id of the join token.
    pub token: String,
    /// Secret of the join token.
    pub secret: String,
    /// The requested node name.
    pub name: String,
    /// Certificate signing request (PKCS #10, PEM). Only its public key is used.
    pub request_pem: String,
    /// Host names and IP addresses under which users reach the node's REST API.
    #[serde(deserialize_with = "bounded::names")]
    pub names: Vec<String>,
    /// Resources, version and addresses of the node.
    pub info: NodeInfo,
}

/// Response to a [`JoinRequest`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum JoinResponse {
    /// The node is a member of the cluster.
    Accepted(JoinAccepted),
    /// Rejected for this reason. Nothing was changed.
    Rejected(String),
    /// The leader could not be reached. Retry later.
    Retry(String),
}

/// Identity and configuration of a node that has joined.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JoinAccepted {
    /// The cluster's id.
    pub cluster: ClusterId,
    /// The node's id.
    pub node: NodeId,
    /// True if the node is a head.
    pub head: bool,
    /// The node's certificate, PEM.
    pub certificate_pem: String,
    /// The cluster's CA certificate, PEM.
    pub ca_pem: String,
    /// The CA's private keys, PEM. Only heads receive them, because they sign certificates.
    pub ca_key_pem: Option<String>,
    /// Addresses of all heads.
    pub heads: Vec<HeadAddr>,
}

/// What a node sends on the renew protocol.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RenewRequest {
    /// The node.
    pub node: NodeId,
    /// Certificate signing request (PKCS #10, PEM) for the key with which the node has joined.
    pub request_pem: String,
    /// Host names and IP addresses under which users reach the node's REST API.
    #[serde(deserialize_with = "bounded::names")]
    pub names: Vec<String>,
}

/// Response to a [`RenewRequest`]. It contains nothing secret.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum RenewResponse {
    /// The new certificate.
    Issued {
        /// The node's certificate with its chain, PEM.
        certificate_pem: String,
        /// The certificate of the CA that the node should trust, PEM.
        ca_pem: String,
    },
    /// Rejected for this reason.
    Rejected(String),
}
