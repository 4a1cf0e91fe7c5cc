//! Projects, queues, quotas and access lists.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The project of the jobs of a user who has chosen no other.
pub const DEFAULT_PROJECT: &str = "default";

/// Who may use an object.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AccessList {
    /// All users.
    #[serde(default)]
    pub everyone: bool,
    /// Users with access.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub users: Vec<String>,
    /// Projects whose jobs have access.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub projects: Vec<String>,
}

/// Quota of a user or project. Absent fields are unlimited.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Quota {
    /// CPU cores of all running jobs together.
    pub cpu: Option<f64>,
    /// Memory of all running jobs together, in bytes.
    pub memory_bytes: Option<u64>,
    /// GPUs of all running jobs together, of any model.
    pub gpus: Option<u32>,
    /// Licenses of all running jobs together, of any name.
    pub licenses: Option<u32>,
    /// Number of running jobs.
    pub running_jobs: Option<u32>,
    /// Number of pending jobs; every task of an array counts. Further submissions are rejected.
    pub pending_jobs: Option<u32>,
    /// Core-hours: requested CPU cores times hours, over the usage window.
    pub core_hours: Option<f64>,
    /// GiB-hours: requested memory in GiB times hours, over the usage window.
    pub memory_gib_hours: Option<f64>,
    /// GPU-hours: requested GPUs times hours, over the usage window.
    /// Omitting it removes it only with `GoDocker-Revision: 2` or higher.
    pub gpu_hours: Option<f64>,

    /// Size of all job directories together, in bytes. Running jobs count with their disk limit.
    pub disk_bytes: Option<u64>,
}

/// Usage that counts against a quota.
#[derive(Clone, Copy, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct QuotaUsage {
    /// CPU cores of running jobs.
    pub cpu: f64,
    /// Memory of running jobs, in bytes.
    pub memory_bytes: u64,
    /// GPUs of running jobs.
    #[serde(default)]
    pub gpus: u32,
    /// Licenses of running jobs.
    #[serde(default)]
    pub licenses: u32,
    /// Number of running jobs.
    pub running_jobs: u32,
    /// Number of pending jobs; every task of an array counts.
    pub pending_jobs: u32,
    /// Core-hours used in the usage window.
    pub core_hours: f64,
    /// GiB-hours used in the usage window.
    pub memory_gib_hours: f64,
    /// Core-hours that running jobs may still use until their time limits.
    pub reserved_core_hours: f64,
    /// GiB-hours that running jobs may still use until their time limits.
    pub reserved_memory_gib_hours: f64,
    /// GPU-hours used in the usage window.
    #[serde(default)]
    pub gpu_hours: f64,
    /// GPU-hours that running jobs may still use until their time limits.
    #[serde(default)]
    pub reserved_gpu_hours: f64,
    /// Size of the directories of finished jobs, in bytes.
    #[serde(default)]
    pub disk_bytes: u64,
    /// Disk limits of running jobs, in bytes.
    #[serde(default)]
    pub reserved_disk_bytes: u64,
}

/// Response of `GET /users/{name}/quota` and `GET /projects/{name}/quota`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct QuotaStatus {
    /// Owner of the quota: `user alice` or `project lab`.
    pub subject: String,
    /// Effective quota.
    pub quota: Quota,
    /// True if the user has no quota of their own, so that the cluster default applies.
    pub is_default: bool,
    /// Current usage.
    pub used: QuotaUsage,
    /// Number of days over which core-hours and GiB-hours are summed, today included.
    pub usage_window_days: u32,
    /// For a user: the uploads and environments on the heads.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub uploads: Option<StorageQuota>,
    /// The same for kept results, stored images and checkpoints.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub kept: Option<StorageQuota>,
    /// The part of `kept` that checkpoints take, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub checkpoint_bytes: Option<u64>,
}

/// A limit of the cluster policy that holds for each user.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct StorageQuota {
    /// The limit.
    pub limit_bytes: u64,
    /// What counts against it.
    pub used_bytes: u64,
}

/// A project.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Project {
    /// Project name.
    pub name: String,
    /// Description.
    #[serde(default)]
    pub description: String,
    /// True if all users may charge jobs to the project.
    pub open_to_all: bool,
    /// Users who may charge jobs to the project.
    pub members: Vec<String>,
    /// Members who may also add and remove members, and see and cancel the project's jobs.
    pub managers: Vec<String>,
    /// True if members can see each other's jobs.
    pub jobs_shared: bool,
    /// True if the project accepts no new jobs.
    pub closed: bool,
    /// Priority from 0 to 100. A factor of the priority of its jobs.
    pub priority: u8,
    /// Weight in fair share, relative to other projects.
    #[serde(default)]
    pub shares: u32,
    /// Quota of the project.
    pub quota: Quota,
}

/// Response of `GET /projects`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct ProjectList {
    /// Projects that the caller may use, ordered by name. Operators see all projects.
    pub items: Vec<Project>,
}

/// Request body of `PUT /projects/{name}`. Except for `members` and `managers`, absent fields are
/// reset to their defaults.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ProjectRequest {
    /// Description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// Allow all users to charge jobs to the project.
    #[serde(default)]
    pub open_to_all: bool,
    /// Users who may charge jobs to the project. Unchanged if absent.
    pub members: Option<Vec<String>>,
    /// Managers of the project. Unchanged if absent.
    pub managers: Option<Vec<String>>,
    /// Let members see each other's jobs.
    #[serde(default)]
    pub jobs_shared: bool,
    /// Reject new jobs.
    #[serde(default)]
    pub closed: bool,
    /// Priority from 0 to 100. A factor of the priority of its jobs. Default: 50.
    pub priority: Option<u8>,
    /// Weight in fair share, relative to other projects; 1 to 1000000. Default: 1.
    pub shares: Option<u32>,
    /// Quota of the project.
    #[serde(default)]
    pub quota: Quota,
}

/// Request body of `PUT /projects/{name}/members/{user}`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct MemberRequest {
    /// Whether the user is to manage the project. If absent, a manager stays one.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub manager: Option<bool>,
}

/// A queue.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Queue {
    /// Queue name.
    pub name: String,
    /// Configuration of the queue.
    #[serde(default)]
    pub spec: QueueRequest,
    /// Memory of jobs that request none. Absent if they get 1 GiB.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub default_memory: Option<DefaultMemory>,
    /// Number of active jobs in the queue.
    #[serde(default)]
    pub jobs: u64,
    /// True if the memory of jobs that request none is automatic.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auto_memory: bool,
    /// True if the runtime of jobs that request no time limit is estimated.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub auto_time: bool,
}

/// Memory of the jobs in a queue that request none: the larger of the two values, and at most the
/// queue's maximum. Without either, it is 1 GiB.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DefaultMemory {
    /// Bytes for each CPU core of a task.
    pub per_cpu_bytes: Option<u64>,
    /// Bytes for a job, or for each of its tasks.
    pub per_job_bytes: Option<u64>,
}

/// Response of `GET /queues`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct QueueList {
    /// Queues that the caller may use, ordered by name. Operators see all queues.
    pub items: Vec<Queue>,
}

/// Request body of `PUT /queues/{name}`. Absent fields are reset to their defaults, except
/// `default_memory`, `auto_memory` and `auto_time`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct QueueRequest {
    /// Description.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub description: String,
    /// Who may submit jobs to the queue. Default: all users.
    pub access: Option<AccessList>,
    /// Reject new jobs.
    #[serde(default)]
    pub closed: bool,
    /// Start no jobs.
    #[serde(default)]
    pub stopped: bool,
    /// Priority from 0 to 100. A factor of the priority of its jobs. Default: 50.
    pub priority: Option<u8>,
    /// Stop its attempts when jobs of a queue with a higher priority need their resources.
    #[serde(default)]
    pub preemptible: bool,
    /// Maximum time limit of a job, in seconds.
    pub max_time_limit_seconds: Option<u64>,
    /// Time limit of jobs that set none, in seconds. Default: the maximum time limit.
    pub default_time_limit_seconds: Option<u64>,
    /// Maximum number of CPU cores of a job.
    pub max_cpu: Option<f64>,
    /// Maximum memory of a job, in bytes.
    pub max_memory_bytes: Option<u64>,
    /// Memory of jobs that request none. Absent or null: unchanged; `{}` removes it. Responses
    /// have it beside `spec`.
    #[schema(write_only)]
    pub default_memory: Option<DefaultMemory>,
    /// Maximum number of running jobs per user.
    pub max_running_per_user: Option<u32>,
    /// Maximum number of pending jobs per user.
    pub max_pending_per_user: Option<u32>,
    /// `auto_memory` for jobs that request no memory. Absent or null: unchanged.
    #[schema(write_only)]
    pub auto_memory: Option<bool>,
    /// `auto_time` for jobs that request no time limit. Absent or null: unchanged.
    #[schema(write_only)]
    pub auto_time: Option<bool>,
}

/// Request body of `PUT /users/{name}/default-project`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct DefaultProjectRequest {
    /// A project to which the user may submit jobs.
    pub project: String,
}
