//! The replicated state: persistent maps, so that a snapshot for readers is a cheap clone.
//!
//! The tables are stored on disk; the indexes are derived from them and rebuilt on load. Only
//! [`crate::apply`] and the loader modify a state.

mod admission;
mod checkpoints;
mod classes;
mod cluster;
mod controls;
mod dependencies;
mod disk_usage;
mod gpus_and_licenses;
mod indexes;
mod invariants;
mod job_groups;
mod job_id_bitmap;
mod job_indexes;
mod job_invariants;
mod jobs;
mod journal;
mod kept;
mod lineage;
mod need;
mod notifications;
mod prefetch;
mod quotas;
mod records;
mod schedules;
mod scheduling;
mod secrets;
mod set_aside;
mod staging;
mod stored_images;
mod studies;
mod templates;
mod uploads;
mod volume_views;

use alloc::string::String;
use alloc::sync::Arc;
use rpds::{RedBlackTreeMapSync as Map, RedBlackTreeSetSync as Set};
use serde::{Deserialize, Serialize};

use crate::cluster::alarm::Alarm;
use crate::cluster::certificate::Authority;
use crate::cluster::policy::{Policy, Volume};
use crate::files::checkpoint::TaskCheckpoints;
use crate::files::disk_usage::DiskUsage;
use crate::files::upload::Digest;
use crate::history::PurgePoints;
use crate::id::{ClusterId, JobId, NodeId, TaskId};
use crate::jobs::Job;
use crate::jobs::dependency::{FinishedParent, Trigger};
use crate::jobs::schedule::Schedule;
use crate::jobs::spec::JobSpec;
use crate::jobs::study::Study;
use crate::jobs::template::Template;
use crate::limits;
use crate::nodes::allocation::NodeAllocation;
use crate::nodes::{JoinToken, Node};
use crate::notifications::{Outbox, OutboxKey};
use crate::projects::quota::{QuotaSubject, UsageHistory};
use crate::projects::quota_usage::QuotaUsage;
use crate::projects::{DEFAULT, Project, Queue};
use crate::resource::Resources;
use crate::scheduling::association::Association;
use crate::scheduling::class::JobClass;
use crate::scheduling::reservation::Reservation;
use crate::unit::{Bytes, Timestamp};
use crate::users::secret::Secret;
use crate::users::{IdentityProvider, SshKey, Token, TokenId, User, UserName};

pub use dependencies::DependencyStatus;
pub(crate) use indexes::entry;
pub use job_groups::{GroupStatus, JobGroup};
pub use job_id_bitmap::JobIdBitmap;
pub use journal::Journal;
pub use uploads::Uploads;

/// The state of the cluster after applying some log entry.
#[derive(Clone, Default)]
pub struct State {
    pub(crate) meta: Meta,
    pub(crate) policy: Arc<Policy>,
    pub(crate) users: Map<UserName, User>,
    pub(crate) tokens: Map<TokenId, Token>,
    pub(crate) join_tokens: Map<TokenId, JoinToken>,
    pub(crate) volumes: Map<String, Volume>,
    pub(crate) nodes: Map<NodeId, Node>,
    pub(crate) jobs: Map<JobId, Job>,
    pub(crate) idempotency_keys: Map<(UserName, String), IdempotencyRecord>,
    /// Why nodes are not ready.
    pub(crate) node_conditions: Map<NodeId, String>,
    pub(crate) projects: Map<String, Project>,
    pub(crate) queues: Map<String, Queue>,
    /// Daily usage of users and projects that have any in the window.
    pub(crate) usage_histories: Map<QuotaSubject, UsageHistory>,
    pub(crate) identity_providers: Map<String, IdentityProvider>,
    pub(crate) ssh_keys: Map<(UserName, String), SshKey>,
    /// Index of `ssh_keys`: the user of each fingerprint.
    pub(crate) ssh_key_users: Map<String, UserName>,
    pub(crate) secrets: Map<(QuotaSubject, String), Secret>,
    pub(crate) outboxes: Map<OutboxKey, Outbox>,
    /// Finished jobs that did not succeed: bitmaps of the 64 ids from `64 * key`.
    pub(crate) unsuccessful_jobs: Map<u64, u64>,
    /// Those of them that did not run because no job before them had failed.
    pub(crate) unneeded_jobs: Map<u64, u64>,
    pub(crate) finished_parents: Map<JobId, FinishedParent>,
    /// Disk usage of finished attempts, by node.
    pub(crate) disk_usages: Map<NodeId, DiskUsage>,
    pub(crate) reservations: Map<String, Reservation>,
    /// By user and project. No inner map is empty.
    pub(crate) associations: Map<UserName, Map<String, Association>>,
    pub(crate) alarms: Map<String, Alarm>,
    pub(crate) templates: Map<(UserName, String), Template>,
    pub(crate) studies: Map<(UserName, String), Study>,
    pub(crate) schedules: Map<(UserName, String), Schedule>,
    pub(crate) usage_profiles: Map<(UserName, String), crate::jobs::sizing::UsageProfile>,
    pub(crate) authority: Arc<Authority>,
    pub(crate) uploads: Uploads,
    pub(crate) relatives: Map<JobId, crate::files::lineage::Relatives>,
    pub(crate) kept: kept::KeptJobs,
    pub(crate) shares: Map<(UserName, JobId), crate::files::share::Share>,
    pub(crate) set_aside: set_aside::SetAsideRecords,
    /// Only users who have any.
    pub(crate) checkpoints: Map<UserName, Map<TaskId, TaskCheckpoints>>,
    /// Specs that were loaded before their jobs; empty once loading is complete.
    pub(crate) loaded_specs: Map<JobId, Arc<JobSpec>>,

    /// Schedulable jobs by equivalence class. No set is empty.
    pub(crate) pending: Map<JobClass, JobIdBitmap>,
    pub(crate) class_changes: Journal<JobId>,
    pub(crate) requeued_tasks: Set<TaskId>,
    /// Waiting jobs by parent. No set is empty.
    pub(crate) dependents: Map<(JobId, Trigger), JobIdBitmap>,
    /// Waiting jobs by [`crate::jobs::Wait::until`].
    pub(crate) wait_timers: Set<(Timestamp, JobId)>,
    /// Waiting jobs whose parents may have changed since their last evaluation. Loading marks all
    /// waiting jobs. Heads may therefore differ in it, and only the scheduler may read it.
    pub(crate) unevaluated: JobIdBitmap,
    pub(crate) allocations: Map<NodeId, NodeAllocation>,
    pub(crate) node_changes: Journal<NodeId>,
    pub(crate) drain_deadlines: Set<(Timestamp, NodeId)>,
    pub(crate) controls: controls::ControlIndex,
    /// Licenses in use by name. No count is zero.
    pub(crate) license_usages: Map<String, u64>,
    pub(crate) user_indexes: Map<UserName, UserIndex>,
    /// Total [`JobSpec::reserved_bytes`] of the unfinished jobs.
    pub(crate) spec_bytes: usize,
    pub(crate) project_usages: Map<String, QuotaUsage>,
    pub(crate) disk_usage_totals: Map<QuotaSubject, Bytes>,
    pub(crate) queue_sizes: Map<String, usize>,
    /// Unfinished jobs by volume name. No set is empty.
    pub(crate) volume_jobs: Map<String, JobIdBitmap>,
    /// Unfinished jobs by upload. No set is empty.
    pub(crate) upload_jobs: Map<(UserName, Digest), JobIdBitmap>,
    /// The unfinished jobs that will save each image.
    pub(crate) saving_jobs: Map<String, JobIdBitmap>,
    /// Unfinished jobs by the job whose results they take. No set is empty.
    pub(crate) consumer_jobs: Map<JobId, JobIdBitmap>,
    /// The built-in project and queue, used until an administrator changes them.
    pub(crate) defaults: Arc<Defaults>,
    pub(crate) node_names: Map<String, NodeId>,
    /// Nodes with a Raft role.
    pub(crate) raft_members: Set<NodeId>,
    pub(crate) token_owners: Map<UserName, Set<TokenId>>,
    pub(crate) token_expiries: Set<(Timestamp, TokenId)>,
    pub(crate) join_token_expiries: Set<(Timestamp, TokenId)>,
    /// Idempotency keys by the first job that they created, which orders them by age.
    pub(crate) idempotency_keys_by_age: Map<JobId, (UserName, String)>,
    /// The first jobs of each user's idempotency keys. No set is empty.
    pub(crate) idempotency_keys_by_user: Map<UserName, JobIdBitmap>,
}

/// Cluster id, counters and cluster time. A single record.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Meta {
    /// The cluster version: which entries may be written to the log. Every head must support it.
    /// The leader raises it once all members run a release that supports a newer one.
    pub version: u8,
    /// The cluster id. All zero before the first entry.
    pub cluster: ClusterId,
    /// The display name of the cluster.
    pub name: String,
    /// The id of the next job.
    pub next_job: u64,
    /// The cluster time: the latest timestamp applied. It moves backwards only if a wrong clock had
    /// set it ahead by more than [`limits::CLOCK_SKEW_MAX`].
    pub now: Timestamp,
    /// Up to where the history is purged.
    pub purged: PurgePoints,
    /// When the newest complete backup was taken, on a schedule or for an administrator.
    pub last_backup: Option<Timestamp>,
    /// All recoveries of the cluster, oldest first.
    pub recoveries: Arc<alloc::vec::Vec<crate::cluster::recovery::Recovery>>,
    /// The ids of jobs that are imported from another scheduler.
    pub imports: crate::history::import::Imports,
    /// The last job before cluster version 3. Nodes do not know which files such a job was given.
    #[serde(default, with = "versioned::Since::<3>")]
    pub last_job_of_version_2: u64,
}

/// The jobs that were created with an idempotency key.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct IdempotencyRecord {
    /// When the key was first used.
    pub at: Timestamp,
    /// The first job created.
    pub first: JobId,
    /// Number of jobs created.
    pub count: u32,
    /// SHA-256 of the request.
    pub digest: [u8; 32],
}

/// Index of one user's unfinished jobs. Derived.
#[derive(Clone, Default)]
pub struct UserIndex {
    /// The jobs.
    pub jobs: JobIdBitmap,
    /// The jobs by name. No set is empty.
    pub names: Map<String, JobIdBitmap>,
    /// The jobs by group. No set is empty.
    pub groups: Map<JobGroup, JobIdBitmap>,
    /// Their number by class. No count is zero.
    pub classes: Map<JobClass, usize>,
    /// Their total [`JobSpec::reserved_bytes`].
    pub spec_bytes: usize,
    /// Their total usage.
    pub usage: QuotaUsage,
    /// Their usage by queue.
    pub queues: Map<String, QuotaUsage>,
    /// The jobs with pending tasks and a sizing, by [`JobSpec::profile_key`]. No set is empty.
    pub resizable: Map<String, JobIdBitmap>,
}

/// The built-in project and queue.
#[derive(Clone)]
pub(crate) struct Defaults {
    project: Project,
    queue: Queue,
}

impl Default for Defaults {
    fn default() -> Self {
        Defaults {
            project: Project::default_project(),
            queue: Queue::default_queue(),
        }
    }
}

/// Read access.
impl State {
    /// True if the first entry has been applied.
    pub fn is_initialized(&self) -> bool {
        self.meta.cluster != ClusterId::default()
    }

    /// Cluster id, counters and cluster time.
    pub fn meta(&self) -> &Meta {
        &self.meta
    }

    /// True if the cluster has a feature of [`crate::since`].
    pub fn has(&self, feature_since: u8) -> bool {
        self.meta.version >= feature_since
    }

    /// The cluster time.
    pub fn now(&self) -> Timestamp {
        self.meta.now
    }

    /// The cluster-wide policy.
    pub fn policy(&self) -> &Policy {
        &self.policy
    }

    /// Returns a node.
    pub fn node(&self, id: NodeId) -> Option<&Node> {
        self.nodes.get(&id)
    }

    /// Returns a node by its name.
    pub fn node_named(&self, name: &str) -> Option<&Node> {
        self.node_names.get(name).and_then(|id| self.nodes.get(id))
    }

    /// All nodes by id.
    pub fn nodes(&self) -> impl Iterator<Item = &Node> {
        self.nodes.values()
    }

    /// The heads that should be voters or learners, by id.
    pub fn raft_members(&self) -> impl Iterator<Item = &Node> {
        self.raft_members.iter().filter_map(|id| self.node(*id))
    }

    /// The nodes that have tasks, by id.
    pub fn nodes_with_tasks(&self) -> impl Iterator<Item = NodeId> {
        self.allocations.keys().copied()
    }

    /// Why a node cannot start attempts, as its agent reported it; set while it is not ready.
    pub fn node_condition(&self, node: NodeId) -> Option<&str> {
        self.node_conditions.get(&node).map(String::as_str)
    }

    /// Resources allocated on a node, without the CPUs that suspended attempts have released.
    pub fn allocated(&self, node: NodeId) -> Resources {
        self.allocations
            .get(&node)
            .map(|allocation| allocation.allocated)
            .unwrap_or_default()
            .minus(&self.controls.released_on(node))
    }

    /// Resources available for new attempts; zero if the node is not schedulable.
    pub fn available(&self, node: &Node) -> Resources {
        if node.is_schedulable() {
            let free = node.usable().minus(&self.allocated(node.id));
            free.minus(&self.controls.awaited_on(node.id))
        } else {
            Resources::default()
        }
    }

    /// Returns a user account.
    pub fn user(&self, name: &str) -> Option<&User> {
        self.users.get(name)
    }

    /// All user accounts by name.
    pub fn users(&self) -> impl Iterator<Item = &User> {
        self.users.values()
    }

    /// Returns a bearer token.
    pub fn token(&self, id: &TokenId) -> Option<&Token> {
        self.tokens.get(id)
    }

    /// Bearer tokens of all users.
    pub fn tokens(&self) -> impl Iterator<Item = &Token> {
        self.tokens.values()
    }

    /// Bearer tokens of one user, by id.
    pub fn tokens_of(&self, user: &UserName) -> impl Iterator<Item = &Token> {
        let ids = self.token_owners.get(user).into_iter();
        ids.flat_map(|ids| ids.iter())
            .filter_map(|id| self.tokens.get(id))
    }

    /// Join tokens, including used ones until they expire.
    pub fn join_tokens(&self) -> impl Iterator<Item = &JoinToken> {
        self.join_tokens.values()
    }

    /// Returns a named volume.
    pub fn volume(&self, name: &str) -> Option<&Volume> {
        self.volumes.get(name)
    }

    /// All named volumes.
    pub fn volumes(&self) -> impl Iterator<Item = &Volume> {
        self.volumes.values()
    }

    /// Returns a project. [`DEFAULT`] always exists.
    pub fn project(&self, name: &str) -> Option<&Project> {
        let defaults = || (name == DEFAULT).then_some(&self.defaults.project);
        self.projects.get(name).or_else(defaults)
    }

    /// All projects by name; [`DEFAULT`] comes first unless it has been changed.
    pub fn projects(&self) -> impl Iterator<Item = &Project> {
        let is_stored = self.projects.contains_key(DEFAULT);
        let fallback = (!is_stored).then_some(&self.defaults.project);
        fallback.into_iter().chain(self.projects.values())
    }

    /// Returns a queue. [`DEFAULT`] always exists.
    pub fn queue(&self, name: &str) -> Option<&Queue> {
        let fallback = || (name == DEFAULT).then_some(&self.defaults.queue);
        self.queues.get(name).or_else(fallback)
    }

    /// All queues by name; [`DEFAULT`] comes first unless it has been changed.
    pub fn queues(&self) -> impl Iterator<Item = &Queue> {
        let is_stored = self.queues.contains_key(DEFAULT);
        let fallback = (!is_stored).then_some(&self.defaults.queue);
        fallback.into_iter().chain(self.queues.values())
    }

    /// Quota usage of a user's unfinished jobs.
    pub fn user_usage(&self, user: &UserName) -> QuotaUsage {
        self.user_indexes
            .get(user)
            .map_or_else(QuotaUsage::default, |index| index.usage)
    }

    /// Quota usage of a user's unfinished jobs in one queue.
    pub fn queue_usage(&self, user: &UserName, queue: &str) -> QuotaUsage {
        let index = self.user_indexes.get(user);
        index
            .and_then(|index| index.queues.get(queue).copied())
            .unwrap_or_default()
    }

    /// Quota usage of a project's unfinished jobs.
    pub fn project_usage(&self, project: &str) -> QuotaUsage {
        self.project_usages
            .get(project)
            .copied()
            .unwrap_or_default()
    }

    /// Number of unfinished jobs in a queue.
    pub fn jobs_in(&self, queue: &str) -> usize {
        self.queue_sizes.get(queue).copied().unwrap_or_default()
    }

    /// Returns an identity provider.
    pub fn identity_provider(&self, name: &str) -> Option<&IdentityProvider> {
        self.identity_providers.get(name)
    }

    /// All identity providers by name, which is the order in which they are queried.
    pub fn identity_providers(&self) -> impl Iterator<Item = &IdentityProvider> {
        self.identity_providers.values()
    }

    /// The SSH key of a user with this fingerprint.
    pub fn ssh_key(&self, user: &UserName, fingerprint: &str) -> Option<&SshKey> {
        self.ssh_keys.get(&(user.clone(), fingerprint.into()))
    }

    /// The user who has registered the SSH key with this fingerprint.
    pub fn ssh_key_user(&self, fingerprint: &str) -> Option<&UserName> {
        self.ssh_key_users.get(fingerprint)
    }

    /// SSH public keys of one user, by fingerprint.
    pub fn ssh_keys_of(&self, user: &UserName) -> impl Iterator<Item = &SshKey> {
        let first = (user.clone(), String::new());
        let is_owned = move |key: &&SshKey| key.user == first.0;
        let from = (user.clone(), String::new());
        (self.ssh_keys.range(from..))
            .map(|(_, key)| key)
            .take_while(is_owned)
    }

    /// True if the user manages the project.
    pub fn manages(&self, user: &UserName, project: &str) -> bool {
        let project = self.project(project);
        project.is_some_and(|project| project.managers.contains(user))
    }

    /// True if the project lets the user see a job of another user that was submitted at this time.
    /// Jobs of a removed project with the same name remain visible to their owners only.
    pub fn can_view(&self, user: &UserName, project: &str, submitted_at: Timestamp) -> bool {
        let project = self.project(project);
        let Some(project) = project.filter(|project| submitted_at >= project.created_at) else {
            return false;
        };
        // `open_to_all` does not count as membership, or everyone would see these jobs.
        let member = project.members.contains(user) && project.jobs_shared;
        member || project.managers.contains(user)
    }

    /// The jobs that were created with an idempotency key.
    pub fn idempotency_record(&self, user: &UserName, key: &str) -> Option<&IdempotencyRecord> {
        self.idempotency_keys
            .get(&(user.clone(), String::from(key)))
    }

    /// The oldest idempotency key of a user who has more than their share; see
    /// [`limits::per_user_limit`].
    pub fn surplus_idempotency_key(&self, user: &UserName) -> Option<&(UserName, String)> {
        self.surplus_key_of(user, limits::IDEMPOTENCY_KEYS_MAX)
    }

    fn surplus_key_of(&self, user: &UserName, keys_max: usize) -> Option<&(UserName, String)> {
        let keys = self.idempotency_keys_by_user.get(user)?;
        let others = self.idempotency_keys.size() - keys.len();
        let exceeds = keys.len() > limits::per_user_limit(keys_max, others).max(1);
        self.idempotency_keys_by_age
            .get(&keys.first().filter(|_| exceeds)?)
    }

    /// True if any record has expired by `now`. The leader then proposes `Expire`.
    pub fn has_expired(&self, now: Timestamp) -> bool {
        let oldest = self
            .idempotency_keys_by_age
            .first()
            .and_then(|(_, name)| self.idempotency_keys.get(name))
            .map(|record| record.at.plus(limits::IDEMPOTENCY_KEY_TTL));
        let expiries = [&self.token_expiries, &self.join_token_expiries];
        let earliest = expiries.into_iter().filter_map(|expiries| expiries.first());
        let reservations = self.reservations().map(|reservation| reservation.ends_at);
        let mut ends = earliest
            .map(|(end, _)| *end)
            .chain(oldest)
            .chain(reservations);
        ends.any(|end| end <= now)
            || self.expired_uploads(now).next().is_some()
            || self.expired_checkpoints(now).next().is_some()
    }
}
