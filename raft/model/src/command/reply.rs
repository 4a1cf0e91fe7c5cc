//! Replies to commands, and the reasons for which commands are rejected.

use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
pub use primitives::CancelResult;
use serde::{Deserialize, Serialize};

use crate::id::{JobId, NodeId, TaskId};

/// The reply to a command.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Reply {
    /// The command was applied.
    Done,
    /// The jobs were submitted with consecutive ids.
    Submitted {
        /// The first job id.
        first: JobId,
        /// Number of jobs.
        count: u32,
        /// True if the idempotency key was known and these are the jobs of the first request.
        replayed: bool,
    },
    /// The result for each job to cancel, in the order of the request.
    Cancelled(Vec<(JobId, CancelResult)>),
    /// The result of a plan. Placements may be rejected because the scheduler's view was stale.
    Planned {
        /// Number of placements accepted.
        accepted: u32,
        /// Placements rejected, each with its reason.
        rejected: Vec<(TaskId, PlacementError)>,
    },
    /// The id of the new node.
    Joined(NodeId),
    /// Number of expired records removed.
    Expired(u32),
    /// The command was rejected and changed nothing.
    Rejected(Rejection),
    /// The result for each job to update, in the order of the request.
    Updated(Vec<(JobId, UpdateResult)>),
}

/// The result of updating one job.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum UpdateResult {
    /// The job has the requested values.
    Updated,
    /// The job has finished or does not exist, or the user may not update it.
    NotFound,
    /// The job has no pending task to hold.
    NotPending,
    /// Only an array has a limit of running tasks.
    NotArray,
    /// A user with more permissions holds the job.
    HeldByOther,
    /// None of the tasks is on a node, or they are being stopped.
    NotRunning,
    /// A limit, the policy or the change of a user with more permissions forbids it, as the text
    /// explains.
    Denied(String),
}

/// Why a placement was rejected.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum PlacementError {
    /// The task is no longer pending.
    NotPending,
    /// The node was removed, is not ready, or is drained.
    NodeUnavailable,
    /// The node does not have enough free resources.
    InsufficientResources,
    /// The node's runtime does not support the job: one needs an image, the other must not have
    /// one.
    WrongRuntime,
    /// A quota or the limit of the array would be exceeded, the queue is stopped, or the job held.
    Blocked,
    /// The node lacks a label that the job requires.
    MissingLabel,
    /// The task would run into a reservation of the node, or past its deadline.
    Reserved,
    /// The plan does not place every task of the gang, each on another node.
    IncompleteGang,
}

/// Why a command was rejected.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Rejection {
    /// The object does not exist, or the caller may not see it.
    NotFound {
        /// The kind of object.
        kind: ObjectKind,
        /// Its name or id.
        name: String,
    },
    /// The object already exists or is in use.
    Conflict {
        /// The conflict.
        what: String,
    },
    /// The object was changed since the command was created.
    Changed {
        /// The object.
        what: String,
    },
    /// A limit is reached.
    LimitExceeded {
        /// The name of the limit.
        name: String,
        /// The limit.
        limit: u64,
    },
    /// The caller lacks the permission.
    Forbidden {
        /// The permission that is missing.
        what: String,
    },
    /// The caller's bearer token or join token is expired, used or wrong.
    InvalidToken,
    /// A field of the command is invalid.
    Invalid {
        /// The field.
        field: String,
        /// What is wrong with it, including the limit.
        message: String,
    },
    /// The cluster is not initialized yet, already is, or has too old a cluster version.
    FailedPrecondition {
        /// Which of these.
        what: String,
    },
    /// A job requests more than a quota or its queue allows, so it could never start.
    QuotaExceeded {
        /// The field of the job spec that requests too much.
        field: String,
        /// The request and the limit.
        message: String,
    },
}

/// The kinds of objects that commands refer to.
#[derive(Clone, Copy, PartialEq, Eq, Hash, Debug, Serialize, Deserialize)]
pub enum ObjectKind {
    /// The current attempt of a job.
    Attempt,
    /// An identity provider.
    IdentityProvider,
    /// A job.
    Job,
    /// A join token.
    JoinToken,
    /// An SSH public key.
    SshKey,
    /// A node.
    Node,
    /// A project.
    Project,
    /// A queue.
    Queue,
    /// A secret.
    Secret,
    /// An API token.
    Token,
    /// A user.
    User,
    /// A volume.
    Volume,
    /// A reservation.
    Reservation,
    /// A template.
    Template,
    /// A schedule.
    #[serde(with = "versioned::UnitVariantSince::<2>")]
    Schedule,
}

impl fmt::Display for ObjectKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            ObjectKind::Attempt => "attempt of job",
            ObjectKind::IdentityProvider => "identity provider",
            ObjectKind::Job => "job",
            ObjectKind::JoinToken => "join token",
            ObjectKind::SshKey => "key",
            ObjectKind::Node => "node",
            ObjectKind::Project => "project",
            ObjectKind::Queue => "queue",
            ObjectKind::Secret => "secret",
            ObjectKind::Token => "token",
            ObjectKind::User => "user",
            ObjectKind::Volume => "volume",
            ObjectKind::Reservation => "reservation",
            ObjectKind::Template => "template",
            ObjectKind::Schedule => "schedule",
        })
    }
}
