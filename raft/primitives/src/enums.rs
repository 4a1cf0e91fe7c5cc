//! Enums without fields. A variant is stored by its position and sent as JSON by its name, so
//! neither may change.

use serde::{Deserialize, Serialize};
#[cfg(feature = "schema")]
use utoipa::ToSchema;

/// Another scheduler whose environment a job gets in addition.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Compat {
    /// The `SLURM_` variables, `srun`, and `scontrol show hostnames`.
    Slurm,
    /// The variables of the original GO-Docker.
    Legacy,
}

/// What a schedule does if its previous job has not finished.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Overlap {
    /// Submits no job at this time.
    #[default]
    Skip,
    /// Submits another job.
    Allow,
}

/// Container network.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum Network {
    /// No network except loopback.
    #[default]
    None,
    /// Bridge network of the container engine.
    Bridge,
    /// Network of the node, in which the tasks of a job on several nodes reach each other.
    Host,
}

/// Which of several nodes with room gets a task.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(ToSchema), schema(as = Placement))]
#[serde(rename_all = "snake_case")]
pub enum Strategy {
    /// The fullest, which keeps other nodes free for large jobs.
    #[default]
    Pack,
    /// The one with the smallest part of its CPUs in use.
    Spread,
}

/// When to pull a container image from its registry.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum PullPolicy {
    /// Only if the image is not on the node.
    #[default]
    Missing,
    /// Before every attempt.
    Always,
    /// Never. The attempt fails if the image is not on the node.
    Never,
}

/// What exit code 0 means after the signal that announces the time limit.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum ExitAfterSignal {
    /// The program has saved its state, and its work is unfinished. The attempt has timed out.
    Saved,
    /// The program has finished its work. The attempt has succeeded.
    Done,
}

/// Result of a cancellation.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
#[derive(strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum CancelResult {
    /// No task was on a node, so the job has been cancelled at once.
    Cancelled,
    /// The job is being stopped on its node.
    Stopping,
    /// The job had already finished.
    AlreadyFinished,
    /// The job does not exist or is not visible to the caller.
    NotFound,
}

/// Role of a node.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum NodeRole {
    /// Replicates the state, serves the REST API and can become leader.
    Head,
    /// Runs jobs only.
    Worker,
}

/// Status of a node's agent.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
#[derive(strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum NodeStatus {
    /// Joined, but not connected yet.
    #[default]
    Initializing,
    /// Connected.
    Ready,
    /// Missed heartbeats. No new jobs are scheduled on the node.
    Suspect,
    /// Disconnected for longer than its lease.
    Down,
    /// Connected, but unable to start jobs. No new jobs are scheduled until it recovers.
    NotReady,
}

impl NodeStatus {
    /// The name, as the API, events and metrics use it.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// Desired Raft role of a head.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
#[derive(strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum DesiredRaftRole {
    /// Not a member.
    #[default]
    None,
    /// Receives the log, but does not vote.
    Learner,
    /// Votes, and can become leader.
    Voter,
}

/// An event that a job can request a notification for. An array counts as one job.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum NotifyEvent {
    /// The job has started.
    Begin,
    /// The job has finished, in any state.
    End,
    /// The job has finished without success, and its owner did not cancel it.
    Fail,
    /// The job has used 50 % of its time limit.
    Time50,
    /// The job has used 80 % of its time limit.
    Time80,
    /// The job has used 90 % of its time limit.
    Time90,
    /// The job has not used its CPUs or GPUs for the warning time of the cluster.
    Idle,
}

impl NotifyEvent {
    /// Name of the event in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            NotifyEvent::Begin => "begin",
            NotifyEvent::End => "end",
            NotifyEvent::Fail => "fail",
            NotifyEvent::Time50 => "time50",
            NotifyEvent::Time80 => "time80",
            NotifyEvent::Time90 => "time90",
            NotifyEvent::Idle => "idle",
        }
    }

    /// The share of the time limit, for the events that have one.
    pub fn percent(self) -> Option<u8> {
        match self {
            NotifyEvent::Time50 => Some(50),
            NotifyEvent::Time80 => Some(80),
            NotifyEvent::Time90 => Some(90),
            NotifyEvent::Begin | NotifyEvent::End | NotifyEvent::Fail | NotifyEvent::Idle => None,
        }
    }
}

/// Encryption of the connection to a mail server.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum SmtpSecurity {
    /// STARTTLS. Nothing is sent to a server that does not offer it.
    #[default]
    Starttls,
    /// TLS from the start.
    Tls,
    /// No encryption, and no login.
    None,
}

/// What to do with a pending job that would exceed a quota.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum QuotaExceededAction {
    /// The job stays pending, with the reason code `Quota`.
    #[default]
    Wait,
    /// The job fails.
    Fail,
}

/// Volume access of jobs that run as root.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum RootVolumes {
    /// Volumes are mounted read-only. Root can read all files in them, whatever their permissions.
    ReadOnly,
    /// Jobs that run as root cannot mount volumes.
    #[default]
    Denied,
}

/// What a job reaches when it calls the API through its node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum JobApi {
    /// All files, volumes, secrets, templates and schedules of its owner.
    #[default]
    Full,
    /// Only what it was given, and the jobs that it has submitted.
    Confined,
}

/// Scope of a token. A scope never permits more than the user's own role.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
#[derive(strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Scope {
    /// Read everything that the user may see.
    Read,
    /// Submit, cancel and otherwise change jobs.
    Jobs,
    /// Change the password, tokens, keys and secrets of the user, and the projects they manage.
    Account,
    /// Act as operator or administrator, if the user has that role.
    Admin,
}

impl Scope {
    /// Every scope.
    pub const ALL: [Scope; 4] = [Scope::Read, Scope::Jobs, Scope::Account, Scope::Admin];

    /// Name of the scope in JSON.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// Role of a user, which defines their permissions beyond their own objects.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
#[derive(strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum Role {
    /// No further permissions.
    #[default]
    User,
    /// See and cancel all jobs, and drain nodes.
    Operator,
    /// All permissions.
    Admin,
}

impl Role {
    /// The name in the API.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// Grouping of an accounting report.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
pub enum UsageBy {
    /// By owner of the job.
    #[default]
    User,
    /// By project.
    Project,
    /// By queue.
    Queue,
    /// By container image.
    Image,
    /// By node.
    Node,
    /// By final state of the attempt.
    State,
    /// By the day (UTC) on which the attempt finished.
    Day,
}

/// File type.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[cfg_attr(feature = "schema", derive(ToSchema))]
#[serde(rename_all = "snake_case")]
#[derive(strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum FileKind {
    /// Regular file.
    #[default]
    File,
    /// Directory.
    Directory,
    /// Symbolic link.
    Link,
    /// Pipe, socket or device.
    Other,
}

/// Archive formats.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ArchiveKind {
    /// Tar, uncompressed.
    Tar,
    /// Tar, compressed with gzip.
    TarGz,
    /// Zip.
    Zip,
}

/// The output streams of a program.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum LogStream {
    /// Standard output.
    Stdout,
    /// Standard error.
    Stderr,
}
