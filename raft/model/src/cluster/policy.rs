//! Cluster-wide policy, set by administrators. It is replicated, so it survives a change of leader.

use alloc::collections::BTreeMap;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
pub use primitives::{JobApi, Network, QuotaExceededAction, RootVolumes};
use serde::{Deserialize, Serialize};

use super::safety::SafetyPolicy;
use super::web::WebPolicy;
use crate::files::upload::SoftwarePolicy;
use crate::history::Retention;
use crate::jobs::idle::IdlePolicy;
use crate::limits;
use crate::notifications::NotificationPolicy;
use crate::projects::AccessList;
use crate::projects::quota::Quota;
use crate::scheduling::policy::SchedulerPolicy;
use crate::unit::{Bytes, Millis, Timestamp};
use crate::users::User;

/// Timeouts of the failure detector, measured on monotonic clocks.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Timeouts {
    /// Heartbeat interval of workers.
    pub heartbeat: Millis,
    /// Nothing new is placed on a node after this long without a heartbeat.
    pub suspect_after: Millis,
    /// How long after its last renewal a worker may run attempts that can be requeued. It stops
    /// them when the lease expires.
    pub lease: Millis,
    /// How long the leader waits after the lease before it declares a node down. Covers stopping
    /// the attempts and the drift between two clocks.
    pub lease_margin: Millis,
}

impl Default for Timeouts {
    /// Heartbeat 1 s, suspect after 15 s, lease 60 s, margin 15 s.
    fn default() -> Self {
        Timeouts {
            heartbeat: Millis::seconds(1),
            suspect_after: Millis::seconds(15),
            lease: Millis::seconds(60),
            lease_margin: Millis::seconds(15),
        }
    }
}

impl Timeouts {
    /// How long after the last heartbeat a node is down, if its lease was granted with these
    /// timeouts.
    pub fn down_after(&self) -> Millis {
        self.lease.plus(self.lease_margin)
    }

    /// Checks that the timeouts are consistent. The error names the field and its limit.
    pub fn validate(&self) -> Result<(), &'static str> {
        let max = (self.lease.max(self.lease_margin)).max(self.suspect_after);
        if max > limits::TIMEOUT_MAX {
            return Err("suspect_after, lease, lease_margin: at most a day each");
        }
        if self.heartbeat.0 < 10 {
            return Err("heartbeat: at least 10 ms");
        }
        if self.suspect_after.0 < self.heartbeat.0.saturating_mul(3) {
            return Err("suspect_after: at least three heartbeats");
        }
        if self.lease < self.suspect_after {
            return Err("lease: at least suspect_after");
        }
        if self.lease_margin.0.saturating_mul(20) < self.lease.0 {
            return Err("lease_margin: at least a twentieth of the lease");
        }
        Ok(())
    }
}

/// A named volume: a directory on the nodes that jobs can mount.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Volume {
    /// The unique name.
    pub name: String,
    /// The directory on the node, absolute. `$USER`, `$UID` and `$PROJECT` are replaced by those of
    /// the job.
    pub host_path: String,
    /// The path in the container, absolute.
    pub mount_path: String,
    /// True if jobs may write to it.
    pub writable: bool,
    /// Who may use it.
    pub access: AccessList,
    /// Where its files are.
    #[serde(default, with = "versioned::Since::<3>")]
    pub nodes: crate::files::volume_nodes::VolumeNodes,
}

/// Variables allowed in a volume's host path.
const VARIABLES: [&str; 3] = ["USER", "UID", "PROJECT"];

impl Volume {
    /// Returns the host path for jobs of this user in this project; `None` if the account has no
    /// user id, and the path contains `$UID` or nodes create it. Such accounts run as one user, so
    /// no directory can be private to one of them.
    pub fn host_path_for(&self, user: &User, project: &str) -> Option<String> {
        if self.nodes.creates_dirs && user.ids.is_none() {
            return None;
        }
        let mut path = String::new();
        let mut parts = self.host_path.split('$');
        path.push_str(parts.next().unwrap_or_default());
        for part in parts {
            let (name, rest) = split_variable(part);
            match name {
                "USER" => path.push_str(&user.name.0),
                "UID" => path.push_str(&user.ids.as_ref()?.uid.to_string()),
                // PROJECT: other variables were rejected when the volume was created.
                _project => path.push_str(project),
            }
            path.push_str(rest);
        }
        Some(path)
    }

    /// The directory that contains the host paths of all users and projects.
    pub fn top_directory(&self) -> &str {
        let fixed = match self.host_path.split_once('$') {
            Some((start, _)) => start.rsplit_once('/').map_or("", |(parent, _)| parent),
            None => &self.host_path,
        };
        fixed.trim_end_matches('/')
    }

    /// Returns the first unknown variable in the host path.
    pub fn unknown_variable(&self) -> Option<&str> {
        let mut variables = self.host_path.split('$').skip(1).map(split_variable);
        variables
            .find(|(name, _)| !VARIABLES.contains(name))
            .map(|(name, _)| name)
    }
}

/// Splits a variable name, which consists of capital letters, from the text after it.
fn split_variable(text: &str) -> (&str, &str) {
    let end = text.find(|c: char| !c.is_ascii_uppercase());
    text.split_at(end.unwrap_or(text.len()))
}

/// The cluster-wide policy for jobs.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JobPolicy {
    /// The default quota of users.
    pub user_quota: Quota,
    /// Length of the window for usage quotas, in days including today.
    pub usage_window_days: u32,
    /// What to do with a pending job that would exceed a quota.
    pub on_quota_exceeded: QuotaExceededAction,
    /// A node is drained when it has failed this many attempts in a row for each of
    /// [`limits::DRAIN_USERS_MIN`] users. 0: never.
    pub drain_after_failures: u32,
    /// The network of jobs that request none. Never [`Network::Host`].
    pub default_network: Network,
    /// How many licenses of each name the tasks of the cluster may use at once.
    pub licenses: BTreeMap<String, u32>,
    /// Who may request [`Network::Bridge`] if it is not the default.
    pub bridge_access: AccessList,
    /// Who may request [`Network::Host`].
    pub host_network_access: AccessList,
    /// Who may run jobs as root in the container.
    pub root_access: AccessList,
    /// How volumes are mounted into jobs that run as root.
    pub root_volumes: RootVolumes,
    /// Which images jobs may use: the first matching rule decides. Without any rules all images are
    /// allowed; otherwise an image without a matching rule is denied.
    pub image_rules: Vec<ImageRule>,
    /// Maximum stdout and stderr of one attempt together. Jobs may request less.
    pub output_limit: Option<Bytes>,
    /// Maximum size of an attempt's job directory. Jobs may request less.
    pub disk_limit: Option<Bytes>,
    /// Who may publish ports.
    pub publish_access: AccessList,
    /// True if other jobs may not use the CPUs of a suspended attempt.
    pub suspend_keeps_cpu: bool,
    /// How long users other than operators may suspend an attempt, in total.
    pub max_suspend_time: Millis,
    /// How much time a job may request in addition to its time limit.
    pub max_extension: Millis,
    /// What happens to attempts that do not use their CPUs or GPUs.
    pub idle: IdlePolicy,
    /// Networks that the inputs of all jobs may come from ([`crate::ip_network::IpNetwork`]). Other
    /// addresses must be public, and require the permission to use a network.
    pub input_networks: Vec<String>,
    /// The image that Slurm's commands request if the user names none. Only clients apply this and
    /// the following defaults.
    pub slurm_image: Option<String>,
    /// The network that Slurm's commands request.
    pub slurm_network: Option<Network>,
    /// The names of the volumes that Slurm's commands request, if the user may mount them.
    pub slurm_volumes: Vec<String>,
    /// The queues that `sbatch` and `srun` request for `--qos`: `[PARTITION/]QOS=[QUEUE]`.
    #[serde(default, with = "versioned::Since::<2>")]
    pub slurm_qos: Vec<String>,
    /// No job may call the API through its node.
    #[serde(default, with = "versioned::Since::<2>")]
    pub deny_job_api: bool,
    /// What jobs reach through the API, unless they ask for more.
    #[serde(default, with = "versioned::Since::<3>")]
    pub job_api: JobApi,
}

impl Default for JobPolicy {
    fn default() -> Self {
        JobPolicy {
            user_quota: Quota::default(),
            usage_window_days: 30,
            on_quota_exceeded: QuotaExceededAction::Wait,
            drain_after_failures: 3,
            default_network: Network::None,
            licenses: BTreeMap::new(),
            bridge_access: AccessList::default(),
            host_network_access: AccessList::default(),
            root_access: AccessList::default(),
            root_volumes: RootVolumes::Denied,
            image_rules: Vec::new(),
            output_limit: None,
            disk_limit: None,
            publish_access: AccessList::default(),
            suspend_keeps_cpu: false,
            max_suspend_time: limits::SUSPEND_TIME_DEFAULT,
            max_extension: Millis(0),
            idle: IdlePolicy::default(),
            input_networks: Vec::new(),
            slurm_image: None,
            slurm_network: None,
            slurm_volumes: Vec::new(),
            slurm_qos: Vec::new(),
            deny_job_api: false,
            job_api: JobApi::Full,
        }
    }
}

/// A rule that allows or denies images.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ImageRule {
    /// True if matching images are allowed.
    pub allow: bool,
    /// A glob pattern for the normalized reference (`registry/repository:tag`, see
    /// [`crate::jobs::image`]). `*` matches any characters.
    pub pattern: String,
}

/// The cluster-wide policy.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Policy {
    /// The timeouts of the failure detector.
    pub timeouts: Timeouts,
    /// Longer leases that workers may still hold from before the timeouts were changed.
    pub previous_leases: Option<PreviousLeases>,
    /// The policy for jobs.
    pub jobs: JobPolicy,
    /// The settings of the scheduler.
    pub scheduler: SchedulerPolicy,
    /// The policy for notifications.
    pub notifications: NotificationPolicy,
    /// How much history the heads keep.
    pub retention: Retention,
    /// The message to all users.
    pub announcement: Option<Announcement>,
    /// The policy for uploads, environments and the default image.
    #[serde(default, with = "versioned::Since::<2>")]
    pub software: SoftwarePolicy,
    /// The policy for browsers.
    #[serde(default, with = "versioned::Since::<2>")]
    pub web: WebPolicy,
    /// The other settings that keep users apart.
    #[serde(default, with = "versioned::Since::<5>")]
    pub safety: SafetyPolicy,
}

/// A message from the administrators to all users.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Announcement {
    /// One line of at most [`ANNOUNCEMENT_BYTES_MAX`](crate::limits::ANNOUNCEMENT_BYTES_MAX) bytes.
    pub text: String,
    /// When it is no longer shown. `None`: until it is removed.
    pub expires_at: Option<Timestamp>,
}

/// Leases granted before the timeouts were shortened. A worker that has been disconnected since
/// then does not know the new timeouts and runs its attempts until the old lease expires. The
/// leader clears the record after waiting that long on its own clock
/// ([`crate::Command::ClearPreviousLeases`]).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct PreviousLeases {
    /// How long after the last heartbeat such a lease has certainly expired.
    pub down_after: Millis,
    /// The approximate time at which they all have expired; for display only.
    pub until: Timestamp,
}

impl Policy {
    /// What happens to the idle attempts of a job.
    pub fn idle(&self, is_app: bool) -> IdlePolicy {
        self.jobs.idle.for_job(is_app, self.web.app_idle_timeout)
    }

    /// Returns the policy with new timeouts.
    pub(crate) fn with(&self, new: Timeouts, now: Timestamp) -> Policy {
        let previous = self
            .previous_leases
            .map_or(Millis(0), |previous| previous.down_after);
        let down_after = self.timeouts.down_after().max(previous);
        let is_shorter = new.down_after() < down_after;
        let until = now.plus(down_after);
        Policy {
            timeouts: new,
            previous_leases: is_shorter.then_some(PreviousLeases { down_after, until }),
            ..self.clone()
        }
    }
}
