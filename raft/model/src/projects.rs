//! Projects, queues and their access lists.

pub mod quota;
pub mod quota_usage;

use alloc::collections::BTreeSet;
use alloc::string::String;
use serde::{Deserialize, Serialize};

use self::quota::Quota;
use crate::limits::{MEMORY_MAX, MEMORY_MIN, PRIORITY_DEFAULT};
use crate::resource::Resources;
use crate::unit::{Bytes, MilliCpus, Millis, Timestamp};
use crate::users::UserName;

/// The name of the built-in project and of the built-in queue.
pub const DEFAULT: &str = "default";

/// The users and projects that may use an object.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct AccessList {
    /// Everyone; the lists are then ignored.
    pub everyone: bool,
    /// Users with access.
    pub users: BTreeSet<UserName>,
    /// Projects whose jobs have access.
    pub projects: BTreeSet<String>,
}

impl AccessList {
    /// Creates a list that gives everyone access.
    pub fn everyone() -> AccessList {
        AccessList {
            everyone: true,
            ..AccessList::default()
        }
    }

    /// True if a job of this user in this project has access.
    pub fn allows(&self, user: &UserName, project: &str) -> bool {
        self.everyone || self.users.contains(user) || self.projects.contains(project)
    }
}

/// A project, which jobs are charged to.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Project {
    /// The unique name.
    pub name: String,
    /// The description.
    pub description: String,
    /// Everyone may charge jobs to it.
    pub open_to_all: bool,
    /// Users who may charge jobs to it.
    pub members: BTreeSet<UserName>,
    /// Users who may also change its members, and see and cancel its jobs.
    pub managers: BTreeSet<UserName>,
    /// Members see each other's jobs.
    pub jobs_shared: bool,
    /// New jobs are rejected.
    pub closed: bool,
    /// 0 to 100, normally 50. A factor of the priority of its jobs.
    pub priority: u8,
    /// Its weight in fair share, relative to other projects; at least 1.
    pub shares: u32,
    /// The quota of the project.
    pub quota: Quota,
    /// When it was created.
    pub created_at: Timestamp,
}

impl Project {
    /// The built-in project.
    pub fn default_project() -> Project {
        Project {
            name: DEFAULT.into(),
            open_to_all: true,
            priority: PRIORITY_DEFAULT,
            shares: 1,
            ..Project::default()
        }
    }

    /// True if the user may charge jobs to the project.
    pub fn can_submit(&self, user: &UserName) -> bool {
        self.open_to_all || self.members.contains(user) || self.managers.contains(user)
    }
}

/// A queue, which holds pending jobs and limits them.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Queue {
    /// The unique name.
    pub name: String,
    /// The description.
    pub description: String,
    /// Who may submit to it.
    pub access: AccessList,
    /// Accepts new jobs.
    pub enabled: bool,
    /// Starts pending jobs.
    pub started: bool,
    /// 0 to 100, normally 50. A factor of the priority of its jobs.
    pub priority: u8,
    /// Its attempts are stopped when jobs of a queue with a higher priority need their resources.
    pub preemptible: bool,
    /// The maximum time limit. A job without one gets [`Queue::default_time_limit`].
    pub max_time_limit: Option<Millis>,
    /// The time limit of jobs that set none; `None`: [`Queue::max_time_limit`], if there is one.
    pub default_time_limit: Option<Millis>,
    /// The maximum CPU of one job.
    pub max_cpu: Option<MilliCpus>,
    /// The maximum memory of one job.
    pub max_memory: Option<Bytes>,
    /// Maximum running attempts per user.
    pub max_running_per_user: Option<u32>,
    /// Maximum pending jobs per user.
    pub max_pending_per_user: Option<u32>,
    /// The memory for each CPU of a job that requests no memory.
    #[serde(default, with = "versioned::Since::<2>")]
    pub default_memory_per_cpu: Option<Bytes>,
    /// The memory of a job that requests none.
    #[serde(default, with = "versioned::Since::<2>")]
    pub default_memory_per_job: Option<Bytes>,
    /// The memory of jobs that request none is automatic.
    #[serde(default, with = "versioned::Since::<2>")]
    pub auto_memory: bool,
    /// The runtime of jobs that request no time limit is estimated.
    #[serde(default, with = "versioned::Since::<2>")]
    pub auto_time: bool,
}

impl Queue {
    /// The built-in queue.
    pub fn default_queue() -> Queue {
        Queue {
            name: DEFAULT.into(),
            access: AccessList::everyone(),
            enabled: true,
            started: true,
            priority: PRIORITY_DEFAULT,
            ..Queue::default()
        }
    }

    /// True if jobs of this queue may preempt those of the other.
    pub fn preempts(&self, other: &Queue) -> bool {
        other.preemptible && other.priority < self.priority
    }

    /// True if one task may have these resources.
    pub fn allows(&self, resources: &Resources) -> bool {
        self.max_cpu.is_none_or(|max| resources.cpu <= max)
            && self.max_memory.is_none_or(|max| resources.memory <= max)
    }

    /// The memory of a task with these CPUs that requests none: the larger of the two defaults,
    /// within the queue's maximum. `None` if the queue has neither.
    pub fn default_memory(&self, cpu: MilliCpus) -> Option<Bytes> {
        let for_cpus = self.default_memory_per_cpu.map(|each| {
            let bytes = each.0.saturating_mul(cpu.0) / 1_000;
            Bytes(bytes.next_multiple_of(Bytes::mebi(1).0))
        });
        let memory = for_cpus.max(self.default_memory_per_job)?;
        let allowed = self.max_memory.map_or(memory, |max| memory.min(max));
        Some(allowed.clamp(MEMORY_MIN, MEMORY_MAX))
    }

    /// The time limit of a job that sets none.
    pub fn effective_default_time_limit(&self) -> Option<Millis> {
        self.default_time_limit.or(self.max_time_limit)
    }
}
