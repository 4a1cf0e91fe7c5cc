//! Cluster-wide policy, read and written by `/policy`.

use std::collections::BTreeMap;

pub use primitives::{JobApi, QuotaExceededAction, RootVolumes};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use crate::jobs::request::Network;
use crate::notifications::NotificationPolicy;
use crate::projects::{AccessList, Quota};
use crate::scheduling::policy::SchedulerPolicy;

/// Cluster-wide policy.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Policy {
    /// Heartbeat and lease timeouts. Unchanged if absent.
    pub timeouts: Option<Timeouts>,
    /// Policy for jobs. Unchanged if absent.
    pub jobs: Option<JobPolicy>,
    /// Settings of the scheduler. Unchanged if absent.
    pub scheduler: Option<SchedulerPolicy>,
    /// Policy for mail and webhooks. Unchanged if absent. Only administrators see it.
    pub notifications: Option<NotificationPolicy>,
    /// Retention of finished jobs, accounting and the audit log. Unchanged if absent.
    pub history: Option<Retention>,
    /// Message to all users. Unchanged if absent, removed if its text is empty.
    pub announcement: Option<Announcement>,
}

/// A message from the administrators to all users.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Announcement {
    /// One line of at most 1024 bytes.
    pub text: String,
    /// Time at which it is no longer shown. If absent, it is shown until it is removed.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub expires_at: Option<String>,
}

/// Retention of the history. The oldest segments are purged first. Sizes are those of the records
/// before compression and without indexes.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Retention {
    /// Age at which history is purged, in seconds; at least 3600. No limit if absent.
    pub max_age_seconds: Option<u64>,
    /// Size above which finished jobs and tasks are purged, in bytes; at least 8 segments. No limit
    /// if absent. Accounting and the audit log are purged by age only.
    pub max_bytes: Option<u64>,
    /// Size of the segments in which history is stored, sent and purged, in bytes; 1 KiB to 8 MiB.
    pub segment_bytes: u64,
}

/// Policy for jobs. Absent fields are reset to their defaults.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct JobPolicy {
    /// Quota of users that have none of their own.
    #[serde(default)]
    pub user_quota: Quota,
    /// Usage window: number of days over which hours are summed, today included. Default: 30.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub usage_window_days: Option<u32>,
    /// What to do with a pending job that would exceed a quota.
    #[serde(default)]
    pub on_quota_exceeded: QuotaExceededAction,
    /// A node is drained when it has failed this many attempts in a row for each of two users. 0:
    /// never. Default: 3.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drain_after_failures: Option<u32>,
    /// Network of jobs that request none: `none` or `bridge`.
    #[serde(default)]
    pub default_network: Network,
    /// Number of licenses of each name that the jobs of the cluster may use at once.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub licenses: BTreeMap<String, u32>,
    /// Who may use the `bridge` network, if it is not the default.
    #[serde(default)]
    pub bridge_access: AccessList,
    /// Who may use the `host` network.
    #[serde(default)]
    pub host_network_access: AccessList,
    /// Who may run jobs as root inside the container.
    #[serde(default)]
    pub root_access: AccessList,
    /// Volume access of jobs that run as root.
    #[serde(default)]
    pub root_volumes: RootVolumes,
    /// Rules for container images. The first matching rule decides; an image that matches none is
    /// denied. Without rules, all images are allowed.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub image_rules: Vec<ImageRule>,
    /// Maximum number of bytes that an attempt may write to stdout and stderr.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub output_limit_bytes: Option<u64>,
    /// Maximum size of an attempt's directory in bytes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub disk_limit_bytes: Option<u64>,
    /// Who may publish ports.
    #[serde(default)]
    pub publish_access: AccessList,
    /// True if other jobs may not use the CPUs of a suspended task.
    #[serde(default)]
    pub suspend_keeps_cpu: bool,
    /// Seconds for which users other than operators may suspend an attempt. Default: 86400.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_suspend_seconds: Option<u64>,
    /// Seconds that a job may request in addition to its time limit, with `$GO_EXTEND`.
    #[serde(default)]
    pub max_extension_seconds: u64,
    /// Seconds without use of its CPUs or GPUs after which a task is reported as idle. 0: never.
    /// Default: 3600.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub idle_warning_seconds: Option<u64>,
    /// Seconds without use of its CPUs or GPUs after which a task is cancelled. 0: never.
    #[serde(default)]
    pub idle_timeout_seconds: u64,
    /// Networks that the inputs of all jobs may come from, for example `10.1.0.0/16`. Other
    /// addresses must be public, and require the permission to use the `bridge` network.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub input_networks: Vec<String>,
    /// Image that `sbatch` and `srun` request if the user names none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slurm_image: Option<String>,
    /// Network that `sbatch` and `srun` request. It grants no permission.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub slurm_network: Option<Network>,
    /// Volumes that `sbatch` and `srun` request, if the user may mount them. Their mount paths
    /// should be the paths at which users see these directories.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub slurm_volumes: Vec<String>,
    /// Queues that `sbatch` and `srun` request for `--qos`, each as `[PARTITION/]QOS=[QUEUE]`.
    /// Omitting it removes it only with `GoDocker-Revision: 2` or higher.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub slurm_qos: Vec<String>,
    /// True if no job may call this API through its node.
    /// Omitting it removes it only with `GoDocker-Revision: 2` or higher.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub deny_job_api: bool,
    /// What a job without `full_api` reaches through this API.
    #[schema(schema_with = job_api_schema)]
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub job_api: Option<JobApi>,
}

/// With a reference to [`JobApi`], the type would have another name in Python.
fn job_api_schema() -> utoipa::openapi::Object {
    utoipa::openapi::ObjectBuilder::new()
        .schema_type(utoipa::openapi::Type::String)
        .enum_values(Some(["full", "confined"]))
        .description(Some(
            "What a job without `full_api` reaches through this API. Omitted: unchanged.",
        ))
        .build()
}

/// A rule that allows or denies container images.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ImageRule {
    /// True to allow matching images, false to deny them.
    pub allow: bool,
    /// Pattern for the full image reference, for example `docker.io/library/*` or `*@sha256:*`.
    pub pattern: String,
}

/// Heartbeat and lease timeouts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct Timeouts {
    /// Interval between heartbeats of a worker, in milliseconds.
    pub heartbeat_ms: u64,
    /// Time without a heartbeat after which a node becomes `suspect`, in milliseconds.
    pub suspect_after_ms: u64,
    /// Lease of a worker, in milliseconds. When it expires, the worker stops jobs that can be
    /// requeued.
    pub lease_ms: u64,
    /// Time that the leader waits after a lease has expired before it marks the node as `down`, in
    /// milliseconds.
    pub lease_margin_ms: u64,
}
