//! Jobs, their attempts and their resource usage.

pub mod diagnosis;
pub mod init_step;
pub mod lineage;
pub mod overview;
pub mod request;
pub mod rerun;
pub mod schedule;
pub mod sizing;
mod state;
pub mod tasks;
pub mod template;
pub mod top;
pub mod update;
pub mod usage_series;

use std::fmt;

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use self::init_step::InitStepResult;
use self::request::JobRequest;
use crate::notifications::DeliveryFailure;

pub use self::state::{JobState, ReasonCode};

/// A job, or one task of an array.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
pub struct Job {
    /// Job ID. IDs are never reused.
    pub id: u64,
    /// Index of the task. Only set for a task of an array.
    pub task: Option<u32>,
    /// Value of `GO_ENTRY` in the task.
    pub entry: Option<String>,
    /// The tasks by state. Only set for a whole array.
    pub array: Option<ArrayStatus>,
    /// The jobs in the dependency, at most the first 100.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub parents: Vec<u64>,
    /// The jobs whose results it takes, at most the first 100.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub producers: Vec<u64>,
    /// Job name.
    pub name: String,
    /// Tags, for filtering.
    #[serde(default)]
    pub tags: Vec<String>,
    /// User who submitted the job.
    pub owner: String,
    /// Project that the job is charged to.
    #[serde(default)]
    pub project: String,
    /// Queue of the job.
    #[serde(default)]
    pub queue: String,
    /// State of the job.
    pub state: JobState,
    /// Container image. Empty if the job runs without a container.
    #[serde(default)]
    pub image: String,
    /// Directory in which the program starts. Absent if it is the default.
    pub workdir: Option<String>,
    /// Requested CPU cores. While an exclusive task is on a node: all of that node.
    pub cpu: f64,
    /// Requested memory in bytes. For a task that is retried, it may have grown. An exclusive task
    /// gets all memory of its node.
    pub memory_bytes: u64,
    /// Requested GPUs. Absent if there are none.
    pub gpus: Option<u32>,
    /// Time limit in seconds, including the extension that the last attempt was granted.
    pub time_limit_seconds: Option<u64>,
    /// Time of submission.
    pub submitted_at: String,
    /// Start time of the current or last attempt.
    pub started_at: Option<String>,
    /// Seconds for which the current or last attempt has been suspended, if it has.
    pub suspended_seconds: Option<u64>,
    /// Since when the current attempt has not used its GPUs, or its CPUs if it has no GPUs. Only
    /// set after the warning time of the cluster.
    pub idle_since: Option<String>,
    /// Time at which the job finished.
    pub finished_at: Option<String>,
    /// Node of the current or last attempt.
    pub node: Option<String>,
    /// Path of the directory of that attempt, once it has started on a node with shared storage.
    /// Absent in lists.
    pub directory: Option<String>,
    /// ID of the current or last attempt, for example `12_0#1`.
    pub attempt: Option<String>,
    /// Exit code of the last attempt. For an array: the highest of its failed tasks.
    pub exit_code: Option<i32>,
    /// Signal that terminated the last attempt.
    pub signal: Option<u8>,
    /// True if the kernel's OOM killer killed a process of the last attempt.
    #[serde(default)]
    pub oom_killed: bool,
    /// Why the job is pending, suspended or stopping, or why its state is unknown, as text.
    pub reason: Option<String>,
    /// Why the job is pending, as a code for programs.
    pub reason_code: Option<ReasonCode>,
    /// Details of how the job finished, beyond the exit code. While it runs: why it could not be
    /// suspended or extended.
    pub message: Option<String>,
    /// Cancellation request. Absent if there was none.
    pub cancel: Option<Cancel>,
    /// Resources that the last attempt used. Absent until it has finished.
    pub usage: Option<Usage>,
    /// The JSON object that the last attempt has written to the file `$GO_RESULT`. Absent until the
    /// job has finished. It has the name `go_unread` if the file could not be read completely.
    #[schema(value_type = Option<Object>)]
    pub result: Option<serde_json::Value>,
    /// True if the job has finished and has written to the file `$GO_SUMMARY`.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub has_summary: bool,
    /// The job's recipients to which the owner's last message was not delivered. Absent in lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub delivery_failures: Vec<DeliveryFailure>,
    /// All attempts, oldest first.
    #[serde(default)]
    pub attempts: Vec<Attempt>,
    /// The submitted request with defaults filled in. It can be submitted again. Absent in lists.
    // Boxed, because a request is larger than all other fields, and lists move many jobs.
    pub spec: Option<Box<JobRequest>>,
    /// The complete request, from a head before release 0.5.0 whose `spec` omits fields.
    pub request: Option<Box<JobRequest>>,
    /// The job that builds or has built its environment. A build job names itself.
    pub environment_build: Option<u64>,
    /// The schedule that has submitted it. Recorded from cluster version 3.
    pub schedule: Option<String>,
    /// The job that has submitted it. Recorded from cluster version 3.
    pub submitted_by_job: Option<u64>,
    /// The last line of its error output, or else of its output. Only set on request, in lists of
    /// tasks.
    pub last_line: Option<String>,
    /// The columns of its row as `row.NAME`, and the values of its result as `result.NAME` or
    /// `result.OUTER.INNER`. Only set on request, in lists of tasks. Guests get no columns.
    #[schema(value_type = Option<Object>)]
    pub fields: Option<std::collections::BTreeMap<String, serde_json::Value>>,
    /// What the cluster has chosen, for `auto_memory` and `auto_time`. Absent in lists.
    pub sizing: Option<Box<sizing::Sizing>>,
    /// How many of its tasks have failed and are kept for debugging. Their state is `running`.
    /// Absent if there are none.
    pub kept_tasks: Option<u32>,
    /// What in its request prevents `warm_containers`, `prefetching` or `silent_tasks`, by these
    /// names. Absent in lists.
    #[serde(default, skip_serializing_if = "std::collections::BTreeMap::is_empty")]
    pub reuse_prevented: std::collections::BTreeMap<String, String>,
    /// How it relates to other jobs, if it does. Absent in lists.
    pub lineage: Option<Box<lineage::Lineage>>,
    /// The sums of early requeued attempts, which `attempts` lacks.
    pub omitted_attempts: Option<Box<OmittedAttempts>>,
}

/// A task number is the job ID followed by the index in ten digits. Job IDs are smaller.
const TASK_NUMBERS_PER_JOB: u64 = 10_000_000_000;

/// One integer for a task of an array, for clients of schedulers that give each task a job ID.
pub fn task_number(job: u64, index: u32) -> u64 {
    let first = job.saturating_mul(TASK_NUMBERS_PER_JOB);
    first.saturating_add(index.into())
}

/// The job ID and the index of a [`task_number`]; `None` for other numbers, such as job IDs.
pub fn split_task_number(number: u64) -> Option<(u64, u32)> {
    let job = Some(number / TASK_NUMBERS_PER_JOB).filter(|job| *job > 0);
    job.zip(u32::try_from(number % TASK_NUMBERS_PER_JOB).ok())
}

impl Job {
    /// True if its owner shares only its results and logs with the caller.
    pub fn is_for_guest(&self) -> bool {
        self.lineage.iter().any(|lineage| lineage.as_guest)
    }

    /// Its request with all fields; `None` in lists.
    pub fn full_request(&self) -> Option<&JobRequest> {
        self.request.as_deref().or(self.spec.as_deref())
    }

    /// The ID of the job or task.
    pub fn reference(&self) -> JobRef {
        JobRef {
            job: self.id,
            task: self.task,
        }
    }
}

/// A job (`42`) or one of its tasks (`42_7`), as in `/jobs/{id}`.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct JobRef {
    /// Job ID.
    pub job: u64,
    /// Index of the task; `None` for the whole job.
    pub task: Option<u32>,
}

impl From<u64> for JobRef {
    fn from(job: u64) -> JobRef {
        JobRef { job, task: None }
    }
}

impl fmt::Display for JobRef {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.task {
            Some(index) => write!(f, "{}_{index}", self.job),
            None => write!(f, "{}", self.job),
        }
    }
}

/// The tasks of an array.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct ArrayStatus {
    /// Number of tasks.
    pub count: u64,
    /// Maximum number of tasks that run at once.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub max_running: Option<u32>,
    /// One entry for each state that has tasks. In lists, all unfinished tasks count as `pending`,
    /// `running` or `suspended`.
    pub states: Vec<TaskGroup>,
    /// The nodes on which a gang last started, by index of the task. Absent in lists.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub hosts: Vec<String>,
    /// True if the tasks are those of a gang, one on each node.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub is_gang: bool,
    /// The pending tasks that have had an attempt. Only with the indices of `states`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub requeued: Vec<u32>,
    /// The indices of the other pending tasks, if any is in `requeued`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub never_started: Option<String>,
}

/// The tasks of an array that are in one state.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct TaskGroup {
    /// The state.
    pub state: JobState,
    /// Number of tasks.
    pub count: u64,
    /// Their indices, for example `7,47,90-99`. Absent in lists.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub indices: Option<String>,
}

/// A cancellation request. It cannot be withdrawn.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct Cancel {
    /// User who requested the cancellation. Absent for a limit of an array or an idle timeout.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub by: Option<String>,
    /// Time of the request.
    pub time: String,
    /// Reason given by the user, or the limit that was reached. May be empty.
    #[serde(default)]
    pub reason: String,
}

/// One attempt to run a job on one node.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
pub struct Attempt {
    /// Attempt ID, for example `12_0#1`.
    pub id: String,
    /// Attempt number, from 1.
    pub number: u32,
    /// Node of the attempt.
    pub node: String,
    /// `starting`, `running`, `suspended`, `stopping`, `unknown`, or a final state.
    pub state: JobState,
    /// Time at which the attempt was assigned to the node.
    pub assigned_at: String,
    /// Start time, by the node's clock.
    pub started_at: Option<String>,
    /// End time.
    pub finished_at: Option<String>,
    /// Container ID.
    pub container: Option<String>,
    /// Digest that the image reference resolved to.
    pub image_digest: Option<String>,
    /// True if its container runs several tasks, one after the other.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub warm: bool,
    /// Why it has a container of its own although the job allows sharing one.
    pub fresh_reason: Option<String>,
    /// Published ports. Only set while the attempt runs.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub ports: Vec<PublishedPort>,
    /// IDs of its GPUs on the node. Only set until the attempt has finished.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub gpus: Vec<String>,
    /// Its init steps that have ended, in their order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub steps: Vec<InitStepResult>,
    /// Whether all its outputs were copied, if it has any and its node has recorded that.
    pub outputs_copied: Option<bool>,
    /// Exit code.
    pub exit_code: Option<i32>,
    /// Signal that terminated the attempt.
    pub signal: Option<u8>,
    /// True if the kernel's OOM killer killed one of its processes.
    #[serde(default)]
    pub oom_killed: bool,
    /// Memory that the attempt was given, in bytes.
    #[serde(default)]
    pub memory_bytes: u64,
    /// Resources that the attempt used. Absent until it has finished.
    pub usage: Option<Usage>,
    /// Details of how the attempt finished, beyond the exit code.
    pub message: Option<String>,
    /// Since when it had waited only for resources and quotas, if that is recorded.
    pub eligible_at: Option<String>,
    /// When it was suspended. It has run for the rest of the time since its start.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub suspensions: Vec<Period>,
    /// Its CPUs.
    pub cpu: Option<f64>,
    /// Its time limit, with extensions.
    pub time_limit_seconds: Option<u64>,
}

/// A span of time.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct Period {
    /// Its beginning.
    pub from: String,
    /// Its end. Absent while it lasts.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub to: Option<String>,
}

/// The sums of several requeued attempts.
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
pub struct OmittedAttempts {
    /// Their number.
    pub count: u32,
    /// The start of the first.
    pub started_at: String,
    /// The end of the last.
    pub finished_at: String,
    /// How long they ran.
    pub run_seconds: u64,
    /// How long they were suspended.
    pub suspended_seconds: u64,
    /// What they used.
    pub usage: Usage,
}

/// A published port of a container.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct PublishedPort {
    /// TCP port in the container.
    pub container: u16,
    /// TCP port on the node that forwards to it.
    pub host: u16,
}

/// Resources that an attempt used, read from its control group.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Usage {
    /// CPU time in seconds, user and system.
    pub cpu_seconds: f64,
    /// Memory in use when the values were read.
    pub memory_bytes: u64,
    /// Peak memory.
    pub memory_peak_bytes: u64,
    /// Number of processes when the values were read.
    pub processes: u64,
    /// Peak number of processes.
    pub processes_peak: u64,
    /// Bytes read from block devices.
    pub io_read_bytes: u64,
    /// Bytes written to block devices.
    pub io_written_bytes: u64,
    /// Mean utilisation of the GPUs of a finished attempt, in percent, if it was measured.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub gpu_percent: Option<u8>,
}

/// Response of `GET /jobs/{id}/usage`.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Serialize, Deserialize, ToSchema)]
pub struct LiveUsage {
    /// Job ID.
    pub job: u64,
    /// Current or last attempt. Absent if the job was never scheduled.
    pub attempt: Option<String>,
    /// Node of the attempt.
    pub node: Option<String>,
    /// Time of the response, by the head's clock.
    pub time: String,
    /// True if the values were just read on the node, false if they date from the attempt's end.
    pub live: bool,
    /// Resource usage. Absent if there are no values yet.
    pub usage: Option<Usage>,
}

/// A page of jobs.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct JobPage {
    /// Active jobs, newest first; then finished jobs, the last to end first.
    pub items: Vec<Job>,
    /// Pass this value as `cursor` to get the next page. Absent on the last page.
    pub next_cursor: Option<String>,
    /// Number of matching jobs. Only set if the request selects active jobs only, and no filter but
    /// the owner.
    pub active_total: Option<u64>,
    /// In a list of tasks with `fields`: the names of those of this page, or with `sort` of all
    /// selected tasks. The columns of the sheet come first, in its order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fields: Vec<String>,
    /// In such a list: why fields are missing. With `where`: the jobs that cannot be compared.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
}
