//! All commands of the replicated state machine, and their replies.
//!
//! `apply` is total: it answers an invalid command with a [`Rejection`] and never panics.

mod audit;
mod image;
mod jobs;
mod reply;
mod results;
mod schedule;
mod upload;

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};
use versioned::NeedsVersion;

pub use audit::{AuditedAction, AuditedCommand, Precondition};
pub use image::{ChangeImage, ImageChange};
pub use jobs::{
    CancelJobs, CommitPlan, ControlAction, ControlJobs, IdempotencyKey, MarkJobLost, Placement,
    Preemption, SubmitJobs, UpdateAttempts, UpdateJobs,
};
pub use reply::{CancelResult, ObjectKind, PlacementError, Rejection, Reply, UpdateResult};
pub use results::{ChangeResults, CopyStep, RepairStep, ResultsChange};
pub use schedule::{AdvanceSchedule, ChangeSchedule, RunAction, ScheduleChange};
pub use upload::{ChangeUpload, UploadChange};

use crate::cluster::certificate::{CaChange, ReportCertificate};
use crate::cluster::policy::{Announcement, JobPolicy, PreviousLeases, Timeouts, Volume};
use crate::cluster::recovery::Recover;
use crate::cluster::safety::SafetyPolicy;
use crate::cluster::web::WebPolicy;
use crate::files::disk_usage::DiskUsage;
use crate::files::upload::SoftwarePolicy;
use crate::format::encode_for;
use crate::history::import::ImportJobs;
use crate::history::{PurgePoints, Retention};
use crate::id::{ClusterId, NodeId};
use crate::jobs::template::Template;
use crate::nodes::{DesiredRaftRole, NodeInfo, NodeRole, NodeStatus};
use crate::notifications::{NotificationPolicy, UpdateNotifications};
use crate::projects::quota::{Quota, QuotaSubject};
use crate::projects::{Project, Queue};
use crate::scheduling::policy::SchedulerPolicy;
use crate::scheduling::reservation::Reservation;
use crate::unit::Timestamp;
use crate::users::SignOnSubject;
use crate::users::secret::Secret;
use crate::users::{IdentityProvider, Role, SshKey, Token, TokenId, UnixIds, User, UserName};

/// A command, the payload of one log entry.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Command {
    /// Initializes the cluster with its first head and its administrator. The first log entry.
    InitCluster(InitCluster),
    /// Submits jobs, all or none.
    SubmitJobs(SubmitJobs),
    /// Requests the cancellation of jobs.
    CancelJobs(CancelJobs),
    /// Places tasks on nodes. The scheduler plans optimistically; `apply` checks each placement
    /// again.
    CommitPlan(CommitPlan),
    /// Applies the status updates that nodes reported.
    UpdateAttempts(UpdateAttempts),
    /// Declares the attempt of a job lost. The operator confirms that it no longer runs.
    MarkJobLost(MarkJobLost),
    /// Records what a node reports about itself, and marks it as connected.
    RegisterNode(RegisterNode),
    /// Records that nodes missed their heartbeats.
    UpdateNodeStatus(UpdateNodeStatus),
    /// Drains or resumes a node.
    DrainNode(DrainNode),
    /// Sets the Raft role that a head should have.
    SetRaftRole(SetRaftRole),
    /// Removes a node that has no attempts. Its certificate is rejected from then on.
    RemoveNode(RemoveNode),
    /// Creates a join token, which admits one node.
    CreateJoinToken(CreateJoinToken),
    /// Admits a node that presents a join token.
    RedeemJoinToken(RedeemJoinToken),
    /// Creates or updates a user account.
    PutUser(PutUser),
    /// Sets a user's password.
    SetPassword(SetPassword),
    /// Creates a bearer token for a user.
    CreateToken(Token),
    /// Revokes a bearer token.
    RevokeToken(RevokeToken),
    /// Creates or updates a named volume.
    PutVolume(Volume),
    /// Removes a named volume that no unfinished job uses.
    RemoveVolume(String),
    /// Sets the timeouts of the failure detector.
    SetTimeouts(Timeouts),
    /// Removes expired bearer tokens, join tokens, idempotency keys and reservations.
    Expire,
    /// Revokes a join token.
    RevokeJoinToken(TokenId),
    /// Drops the previous lease durations, once all leases granted with them have expired.
    ClearPreviousLeases(ClearPreviousLeases),
    /// Records whether a node is able to start attempts.
    ReportNodeCondition(ReportNodeCondition),
    /// Creates or updates a project.
    PutProject(Project),
    /// Removes a project that no unfinished job is charged to.
    RemoveProject(String),
    /// Sets a user's role in a project.
    PutMember(PutMember),
    /// Creates or updates a queue.
    PutQueue(Queue),
    /// Removes a queue that has no unfinished jobs.
    RemoveQueue(String),
    /// Sets a user's quota.
    SetQuota(SetQuota),
    /// Resets the recorded usage of a user or project.
    ResetUsage(QuotaSubject),
    /// Sets the cluster-wide job policy.
    SetJobPolicy(JobPolicy),
    /// Updates a user from their identity provider. Creates the account if it does not exist.
    SyncUser(SyncUser),
    /// Creates or updates an identity provider.
    PutIdentityProvider(IdentityProvider),
    /// Removes an identity provider. Its users keep their accounts but cannot log in.
    RemoveIdentityProvider(String),
    /// Adds an SSH public key for a user's interactive sessions.
    PutSshKey(SshKey),
    /// Removes an SSH public key.
    RemoveSshKey(RemoveSshKey),
    /// Replaces a bearer token by a new one with the same scopes.
    RotateToken(RotateToken),
    /// Runs a command with the permissions of an API client, and writes an audit event.
    Audited(AuditedCommand),
    /// Creates or updates a secret.
    PutSecret(Secret),
    /// Removes a secret.
    RemoveSecret(RemoveSecret),
    /// Records the disk usage of finished attempts on a node.
    ReportDiskUsage(ReportDiskUsage),
    /// Writes denied requests and actions on nodes to the audit log.
    RecordActions(Vec<AuditedAction>),
    /// Raises the cluster version ([`crate::state::Meta::version`]).
    SetClusterVersion(u8),
    /// Revokes all bearer tokens of a user except the one that the caller uses.
    RevokeTokens(UserName),
    /// Holds, releases or changes jobs.
    UpdateJobs(UpdateJobs),
    /// Sets the cluster-wide policy for notifications.
    SetNotificationPolicy(Box<NotificationPolicy>),
    /// Records delivered messages, creates the next ones, and warns of time limits.
    UpdateNotifications(UpdateNotifications),
    /// Suspends, resumes or requeues the tasks of jobs that are on nodes.
    ControlJobs(ControlJobs),
    /// Sets how much history the heads keep.
    SetRetention(Retention),
    /// Purges the history up to a point. Each head removes the records in the background.
    PurgeHistory(PurgePoints),
    /// Sets the policy of the scheduler.
    SetSchedulerPolicy(Box<SchedulerPolicy>),
    /// Sets or removes labels of a node.
    LabelNode(LabelNode),
    /// Creates or updates a reservation.
    PutReservation(Reservation),
    /// Removes a reservation.
    RemoveReservation(String),
    /// Raises or clears an alarm.
    SetAlarm(SetAlarm),
    /// Sets or removes the message to all users.
    SetAnnouncement(Option<Announcement>),
    /// Creates or updates a template.
    PutTemplate(Template),
    /// Removes a template.
    RemoveTemplate(RemoveTemplate),
    /// Sets the lifetime of node certificates, or begins or ends a rotation of the CA.
    ChangeCa(CaChange),
    /// Records the certificate that a node uses.
    ReportCertificate(ReportCertificate),
    /// Changes nothing. An administrator receives a backup only after its audit event is committed.
    AuthorizeBackup,
    /// Records that the backup taken at this time is complete.
    RecordBackup(Timestamp),
    /// Continues the cluster with one head after a part of the log was lost. Written offline.
    Recover(Box<Recover>),
    /// Adds finished jobs of another scheduler to the history, all or none.
    ImportJobs(ImportJobs),
    /// Creates, completes or removes an upload.
    ChangeUpload(#[serde(with = "versioned::VariantSince::<2>")] Box<ChangeUpload>),
    /// Sets the policy for uploads, environments and the default image.
    SetSoftwarePolicy(#[serde(with = "versioned::VariantSince::<2>")] Box<SoftwarePolicy>),
    /// Creates, updates, pauses, resumes or removes a schedule.
    ChangeSchedule(#[serde(with = "versioned::VariantSince::<2>")] Box<ChangeSchedule>),
    /// Submits the job of a schedule and sets its next run, in one entry.
    AdvanceSchedule(#[serde(with = "versioned::VariantSince::<2>")] Box<AdvanceSchedule>),
    /// Sets the policy for browsers.
    SetWebPolicy(#[serde(with = "versioned::VariantSince::<2>")] Box<WebPolicy>),
    /// Creates, replaces or removes an app of the site.
    SetApp(#[serde(with = "versioned::VariantSince::<2>")] SetApp),
    /// Gives an account to an identity provider, and removes its password and its subject.
    RebindUser(#[serde(with = "versioned::VariantSince::<2>")] RebindUser),
    /// Like [`Command::Expire`], but by this time if it is earlier than that of the entry.
    ExpireBy(#[serde(with = "versioned::VariantSince::<3>")] Timestamp),
    /// Keeps or shares the results of a job, or takes that back.
    ChangeResults(#[serde(with = "versioned::VariantSince::<3>")] Box<ChangeResults>),
    /// Records a step of the leader in copying a kept job.
    RecordCopy(
        #[serde(with = "versioned::VariantSince::<3>")] crate::JobId,
        Box<CopyStep>,
    ),
    /// Sets the project of a user's jobs that name none.
    SetDefaultProject(
        #[serde(with = "versioned::VariantSince::<3>")] UserName,
        String,
    ),
    /// Stores, shares or removes an image.
    ChangeImage(#[serde(with = "versioned::VariantSince::<3>")] Box<ChangeImage>),
    /// Records what a reference of a job stands for, unless that is recorded.
    PinImage(
        #[serde(with = "versioned::VariantSince::<3>")] crate::JobId,
        Box<(String, crate::files::image_pin::ImagePin)>,
    ),
    /// Records what a node has observed of its GPUs, its other users or a volume.
    Observe(
        #[serde(with = "versioned::VariantSince::<3>")] NodeId,
        Box<crate::nodes::availability::Observation>,
    ),
    /// Drains the GPU with this id for this reason, or resumes it.
    DrainGpu(
        #[serde(with = "versioned::VariantSince::<3>")] NodeId,
        String,
        Option<String>,
    ),
    /// Forgets what the nodes have found of a volume, so that they look again. Of its mount points,
    /// only the named ones are forgotten.
    RescanVolume(
        #[serde(with = "versioned::VariantSince::<3>")] String,
        Option<Box<crate::files::volume_view::Unmounted>>,
    ),
    /// Records the damage of a kept copy, or a step of the leader in replacing it.
    RecordRepair(
        #[serde(with = "versioned::VariantSince::<4>")] crate::JobId,
        Box<RepairStep>,
    ),
    /// Holds needed records of the history, before they are purged.
    SetAside(#[serde(with = "versioned::VariantSince::<4>")] Vec<crate::history::SetAside>),
    /// Drops those of these records that are no longer needed.
    #[serde(with = "versioned::UnitVariantSince::<4>")]
    DropSetAside,
    /// Sets the settings that keep users apart.
    SetSafetyPolicy(#[serde(with = "versioned::VariantSince::<5>")] Box<SafetyPolicy>),
    /// Gives all kept results that the first user holds to the second.
    GiveResults(
        #[serde(with = "versioned::VariantSince::<5>")] UserName,
        UserName,
    ),
}

impl Command {
    /// True for commands that add jobs. They are rejected first when disk space is short, because
    /// commands that finish jobs must still be accepted.
    pub fn is_submission(&self) -> bool {
        if let Command::Audited(audited) = self {
            return audited.command.is_submission();
        }
        if let Command::ChangeImage(image) = self {
            return matches!(image.change, ImageChange::Create(..));
        }
        if let Command::ChangeUpload(upload) = self {
            return matches!(
                upload.change,
                UploadChange::Create { .. } | UploadChange::Build { .. }
            );
        }
        matches!(
            self,
            Command::SubmitJobs(_) | Command::ImportJobs(_) | Command::AdvanceSchedule(_)
        )
    }
}

/// See [`Command::InitCluster`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct InitCluster {
    /// The random cluster id, generated by `goagent init`.
    pub cluster: ClusterId,
    /// The display name of the cluster.
    pub name: String,
    /// The name of the first head.
    pub head_name: String,
    /// SHA-256 of the first head's public key.
    pub head_key: [u8; 32],
    /// What the first head reports about itself.
    pub head_info: NodeInfo,
    /// The administrator's user name.
    pub admin: UserName,
    /// Argon2 hash of the administrator's one-time password.
    pub admin_password: String,
    /// The initial timeouts of the failure detector.
    pub timeouts: Timeouts,
}

/// See [`Command::RegisterNode`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RegisterNode {
    /// The node.
    pub node: NodeId,
    /// What the node reports about itself.
    pub info: NodeInfo,
}

/// See [`Command::ReportNodeCondition`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ReportNodeCondition {
    /// The node.
    pub node: NodeId,
    /// Why the node cannot start attempts; `None` if it can.
    pub condition: Option<String>,
}

/// See [`Command::UpdateNodeStatus`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct UpdateNodeStatus {
    /// Each node with its new status, suspect or down.
    pub nodes: Vec<(NodeId, NodeStatus)>,
}

/// See [`Command::DrainNode`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct DrainNode {
    /// The node.
    pub node: NodeId,
    /// The drain reason; `None` resumes the node.
    pub reason: Option<String>,
    /// See [`crate::nodes::Node::drain_deadline`].
    pub deadline: Option<Timestamp>,
}

/// See [`Command::LabelNode`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct LabelNode {
    /// The node.
    pub node: NodeId,
    /// The new values by key; `None` removes a label. Other labels stay.
    pub labels: BTreeMap<String, Option<String>>,
}

/// See [`Command::SetAlarm`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SetAlarm {
    /// The name of the alarm.
    pub name: String,
    /// What is wrong; `None` clears the alarm.
    pub message: Option<String>,
}

/// See [`Command::SetRaftRole`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SetRaftRole {
    /// The head.
    pub node: NodeId,
    /// The Raft role that it should have.
    pub raft_role: DesiredRaftRole,
}

/// See [`Command::RemoveNode`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RemoveNode {
    /// The node.
    pub node: NodeId,
}

/// See [`Command::CreateJoinToken`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CreateJoinToken {
    /// The token id (public half).
    pub id: TokenId,
    /// SHA-256 of the secret half.
    pub hash: [u8; 32],
    /// The role of the node that joins.
    pub role: NodeRole,
    /// The user who creates the token.
    pub by: UserName,
    /// When the token expires.
    pub expires_at: Timestamp,
}

/// See [`Command::RedeemJoinToken`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RedeemJoinToken {
    /// The token id (public half).
    pub id: TokenId,
    /// SHA-256 of the secret half that the node presented.
    pub hash: [u8; 32],
    /// SHA-256 of the public key in the node's certificate request.
    pub key_hash: [u8; 32],
    /// The requested node name.
    pub name: String,
    /// What the node reports about itself.
    pub info: NodeInfo,
}

/// See [`Command::PutUser`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct PutUser {
    /// The user name.
    pub name: UserName,
    /// The role.
    pub role: Role,
    /// The Unix ids that the user's jobs run as.
    pub ids: Option<UnixIds>,
    /// True if the user may neither log in nor use a token.
    pub disabled: bool,
    /// The home directory on the nodes, absolute; may be empty.
    pub home: String,
    /// The e-mail address; may be empty.
    pub mail: String,
}

/// See [`Command::SyncUser`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SyncUser {
    /// The user name.
    pub name: UserName,
    /// The identity provider.
    pub provider: String,
    /// The Unix ids that the user's jobs run as.
    pub ids: UnixIds,
    /// The home directory on the nodes, absolute; may be empty.
    pub home: String,
    /// The e-mail address; may be empty.
    pub mail: String,
    /// Who has signed on. The account is bound to them, and rejects all others.
    #[serde(default, with = "versioned::Since::<2>")]
    pub subject: Option<SignOnSubject>,
    /// What shows that an existing account is that of the subject.
    #[serde(default, with = "versioned::Since::<3>")]
    pub proof: crate::users::SignOnProof,
}

impl SyncUser {
    /// True if the account already has these values.
    pub fn is_synced_by(&self, user: &User) -> bool {
        user.ids.as_ref() == Some(&self.ids) && user.home == self.home && user.mail == self.mail
    }
}

/// See [`Command::PutMember`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PutMember {
    /// The project.
    pub project: String,
    /// The user.
    pub user: UserName,
    /// The new role.
    pub role: ProjectRole,
    /// The user who sets it: a manager of the project, or an administrator.
    pub by: UserName,
}

/// The role of a user in a project.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum ProjectRole {
    /// Not a member.
    None,
    /// May charge jobs to the project.
    Member,
    /// May also change the project's members, and see and cancel its jobs.
    Manager,
}

/// See [`Command::SetQuota`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SetQuota {
    /// The user.
    pub user: UserName,
    /// The quota; `None` restores the default for all users.
    pub quota: Option<Quota>,
}

/// See [`Command::RemoveSshKey`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RemoveSshKey {
    /// The user.
    pub user: UserName,
    /// The fingerprint of the key.
    pub fingerprint: String,
}

/// See [`Command::RotateToken`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RotateToken {
    /// The token to replace.
    pub old: TokenId,
    /// The user who must own it.
    pub user: UserName,
    /// The id (public half) of the new token.
    pub id: TokenId,
    /// SHA-256 of the secret half of the new token.
    pub hash: [u8; 32],
    /// When the new token expires.
    pub expires_at: Timestamp,
}

/// See [`Command::SetPassword`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SetPassword {
    /// The user.
    pub user: UserName,
    /// The Argon2 hash.
    pub password: String,
    /// True for a one-time password, which must be changed at the first login.
    pub must_change: bool,
    /// Compare-and-swap: the Argon2 hash that must still be stored. If two logins use the same
    /// one-time password, only one can change it.
    pub replaces: Option<String>,
}

/// See [`Command::RevokeToken`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RevokeToken {
    /// The token.
    pub id: TokenId,
    /// The user who must own it; `None` if an administrator revokes it.
    pub user: Option<UserName>,
}

/// See [`Command::ClearPreviousLeases`]. Rejected if either value has changed since the leader
/// started to wait for it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ClearPreviousLeases {
    /// The current timeouts.
    pub timeouts: Timeouts,
    /// The previous leases, all expired.
    pub previous_leases: PreviousLeases,
}

/// See [`Command::ReportDiskUsage`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ReportDiskUsage {
    /// The node.
    pub node: NodeId,
    /// Its current disk usage by user.
    pub usage: DiskUsage,
}

/// See [`Command::RemoveSecret`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RemoveSecret {
    /// The owner.
    pub owner: QuotaSubject,
    /// The name of the secret.
    pub name: String,
    /// The user who removes it: the owner, or a manager of the project.
    pub by: UserName,
}

/// See [`Command::RemoveTemplate`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RemoveTemplate {
    /// The owner.
    pub user: UserName,
    /// The name of the template.
    pub name: String,
}

/// Encodes a command for the log of a cluster with this version. Every command passes this gate.
///
/// # Errors
/// If some nodes could not read the command, or the records that result from it.
pub fn encode_command(cluster: u8, command: &Command) -> Result<Vec<u8>, Rejection> {
    encode_for(cluster, command).map_err(|NeedsVersion(needed)| Rejection::FailedPrecondition {
        what: format!(
            "this needs cluster version {needed}, and the cluster has version {cluster}: finish \
             the upgrade of all nodes"
        ),
    })
}

/// See [`Command::SetApp`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct SetApp {
    /// The name of the app.
    pub name: String,
    /// The app of the REST API in JSON; `None` removes it.
    pub definition: Option<String>,
}

/// See [`Command::RebindUser`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct RebindUser {
    /// The user name.
    pub name: UserName,
    /// The identity provider.
    pub provider: String,
    /// The OpenID issuer whose next subject with this name gets the account.
    #[serde(default, with = "versioned::Since::<3>")]
    pub issuer: Option<String>,
}
