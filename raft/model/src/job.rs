//! Jobs and their attempts.
//!
//! A task moves from `Pending` to `Allocated` (`Assigned`, then `Running`). A requeue ends the
//! attempt and makes the task pending again with the next attempt number. The log entry that
//! finishes a job also removes it from [`crate::State`]; a [`FinishedJob`] remains on disk.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem;
use serde::{Deserialize, Serialize};

use crate::account::UserName;
use crate::id::{AttemptId, FencingToken, JobId, NodeId, TaskId};
use crate::limits;
use crate::resource::Resources;
use crate::spec::JobSpec;
use crate::text::truncated_to;
use crate::unit::{Bytes, Millis, Timestamp};

/// An unfinished job.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Job {
    /// The job id.
    pub id: JobId,
    /// The user who submitted it.
    pub owner: UserName,
    /// When its submission was committed.
    pub submitted_at: Timestamp,
    /// The spec. Stored in its own record because it never changes.
    #[serde(skip)]
    pub spec: Arc<JobSpec>,
    /// The cancellation request, if there is one.
    pub cancel: Option<Box<Cancel>>,
    /// The state of its only task.
    pub task: TaskState,
    /// Attempts that finished before the current one, oldest first.
    pub finished_attempts: Vec<AttemptResult>,
}

/// A committed cancellation request. It cannot be withdrawn.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Cancel {
    /// The user who requested it.
    pub by: UserName,
    /// When it was committed.
    pub at: Timestamp,
    /// The reason that the user gave; may be empty.
    pub reason: String,
    /// Overrides the grace period of the job.
    pub grace: Option<Millis>,
}

/// The state of a task.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum TaskState {
    /// Waits to be placed on a node.
    Pending {
        /// When it became pending.
        since: Timestamp,
        /// Requeue backoff: the task is not placed before this time.
        not_before: Timestamp,
    },
    /// Placed on a node.
    Allocated(Box<Attempt>),
}

impl Default for TaskState {
    fn default() -> Self {
        TaskState::Pending {
            since: Timestamp(0),
            not_before: Timestamp(0),
        }
    }
}

/// The current attempt of a task.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Attempt {
    /// 1 for the first attempt.
    pub number: u32,
    /// The node that it is placed on.
    pub node: NodeId,
    /// The log index of the entry that placed it.
    pub fencing_token: FencingToken,
    /// When it was placed.
    pub placed_at: Timestamp,
    /// Whether the node has started it.
    pub phase: Phase,
}

/// The phase of an attempt, as its node reported it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Phase {
    /// Assigned to the node, not reported as running yet.
    Assigned,
    /// The node reported that it runs.
    Running(StartInfo),
}

/// What a node reports when it has started an attempt.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StartInfo {
    /// The time by the node's clock.
    pub at: Timestamp,
    /// The container name; empty for runtimes without containers.
    pub container: String,
    /// The image digest that the engine resolved, if known.
    pub image_digest: String,
}

impl StartInfo {
    /// Truncates its texts to their limits.
    pub fn truncate(&mut self) {
        for (text, max) in [
            (&mut self.container, limits::NAME_BYTES_MAX),
            (&mut self.image_digest, limits::IMAGE_BYTES_MAX),
        ] {
            *text = truncated_to(mem::take(text), max);
        }
    }
}

/// The outcome of an attempt. A job has the outcome of its last attempt.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub enum Outcome {
    /// Exited with code 0.
    Succeeded,
    /// Exited with another code, or was killed by a signal that did not come from this cluster.
    Failed,
    /// Cancelled by a user.
    Cancelled,
    /// Stopped at its time limit.
    TimedOut,
    /// Exited with a code other than 0 after the OOM killer killed one of its processes.
    OutOfMemory,
    /// The image could not be pulled.
    ImagePullFailed,
    /// The program could not be started: not found or not executable.
    StartFailed,
    /// The node or its engine failed, not the job.
    SystemError,
    /// The node failed and the job may not be requeued, or has no attempts left.
    NodeFailed,
    /// The node could not start the attempt and guarantees that it never will. Only attempts have
    /// this outcome: the job is requeued, or fails with [`Outcome::SystemError`].
    NotStarted,
    /// Never ran, because starting it would have exceeded a quota and the job policy is to fail
    /// such jobs.
    QuotaExceeded,
    /// Stopped because it exceeded its output limit.
    OutputLimitExceeded,
    /// Stopped because its job directory exceeded its disk limit.
    DiskLimitExceeded,
}

/// The exit status as the runtime reported it.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ExitStatus {
    /// The exit code, 0 to 255. A Docker engine reports a signal as 128 plus its number.
    pub code: Option<i32>,
    /// The signal, if the runtime can tell it from an exit code.
    pub signal: Option<u8>,
    /// True if the OOM killer killed at least one process of the attempt. Possible with any exit
    /// code.
    pub oom_killed: bool,
}

/// Resource usage of an attempt, read from its cgroup.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Usage {
    /// CPU time, user and system, in microseconds.
    pub cpu_micros: u64,
    /// Current memory.
    pub memory: Bytes,
    /// Peak memory.
    pub memory_peak: Bytes,
    /// Current number of processes.
    pub processes: u64,
    /// Peak number of processes.
    pub processes_peak: u64,
    /// Bytes read from block devices.
    pub io_read: Bytes,
    /// Bytes written to block devices.
    pub io_written: Bytes,
}

impl Usage {
    /// Limits what a node reports to what an attempt with these resources can use in this time, so
    /// that one false report cannot dominate the totals of a user.
    pub(crate) fn clamped(self, requested: Resources, elapsed: Millis) -> Usage {
        let millis = elapsed.plus(limits::USAGE_TIME_MARGIN).0;
        let with_margin = |value: u64| value.saturating_mul(limits::USAGE_FACTOR_MAX);
        // A millicpu uses one microsecond per millisecond.
        let cpu_micros = with_margin(requested.cpu.0).saturating_mul(millis);
        let memory = Bytes(with_margin(requested.memory.0));
        let io = Bytes(limits::IO_PER_SECOND_MAX.0.saturating_mul(millis / 1_000));
        Usage {
            cpu_micros: self.cpu_micros.min(cpu_micros),
            memory: self.memory.min(memory),
            memory_peak: self.memory_peak.min(memory),
            processes: self.processes.min(limits::PROCESSES_MAX),
            processes_peak: self.processes_peak.min(limits::PROCESSES_MAX),
            io_read: self.io_read.min(io),
            io_written: self.io_written.min(io),
        }
    }
}

/// A finished attempt.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AttemptResult {
    /// 1 for the first attempt.
    pub number: u32,
    /// The node that it was placed on.
    pub node: NodeId,
    /// The node's name at that time.
    pub node_name: String,
    /// The log index of the entry that placed it.
    pub fencing_token: FencingToken,
    /// When it was placed.
    pub placed_at: Timestamp,
    /// What the node reported at the start; `None` if it never started.
    pub started: Option<StartInfo>,
    /// When it finished, by the node's clock, or by the leader's if the node did not report it.
    pub finished_at: Timestamp,
    /// The outcome.
    pub outcome: Outcome,
    /// The exit status.
    pub exit: ExitStatus,
    /// The resource usage.
    pub usage: Usage,
    /// A message for users; empty if the exit status is enough.
    pub message: String,
}

/// A finished job, as stored on disk.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct FinishedJob {
    /// The job id.
    pub id: JobId,
    /// The user who submitted it.
    pub owner: UserName,
    /// When its submission was committed.
    pub submitted_at: Timestamp,
    /// When its end was committed.
    pub finished_at: Timestamp,
    /// The spec.
    pub spec: Arc<JobSpec>,
    /// The cancellation request, if there was one.
    pub cancel: Option<Cancel>,
    /// The outcome.
    pub outcome: Outcome,
    /// All attempts, oldest first; empty if it was cancelled while pending.
    pub attempts: Vec<AttemptResult>,
    /// Why the job finished, for users; empty if its last attempt or the cancellation says it.
    pub message: String,
}

impl Outcome {
    /// The name in the API.
    pub fn as_str(self) -> &'static str {
        match self {
            Outcome::Succeeded => "succeeded",
            Outcome::Failed => "failed",
            Outcome::Cancelled => "cancelled",
            Outcome::TimedOut => "timed_out",
            Outcome::OutOfMemory => "out_of_memory",
            Outcome::ImagePullFailed => "image_pull_failed",
            Outcome::StartFailed => "start_failed",
            Outcome::SystemError => "system_error",
            Outcome::NodeFailed => "node_failed",
            Outcome::NotStarted => "not_started",
            Outcome::QuotaExceeded => "quota_exceeded",
            Outcome::OutputLimitExceeded => "output_limit_exceeded",
            Outcome::DiskLimitExceeded => "disk_limit_exceeded",
        }
    }
}

impl Job {
    /// The id of the job's only task.
    pub fn task_id(&self) -> TaskId {
        self.id.task()
    }

    /// The current attempt, if the task is placed on a node.
    pub fn attempt(&self) -> Option<&Attempt> {
        match &self.task {
            TaskState::Pending { .. } => None,
            TaskState::Allocated(attempt) => Some(attempt),
        }
    }

    /// The id of the current attempt, if the task is placed on a node.
    pub fn attempt_id(&self) -> Option<AttemptId> {
        self.attempt()
            .map(|attempt| self.task_id().attempt(attempt.number))
    }

    /// The number of the next attempt.
    pub fn next_attempt(&self) -> u32 {
        let last = self
            .finished_attempts
            .last()
            .map_or(0, |result| result.number);
        last.max(self.attempt().map_or(0, |attempt| attempt.number))
            .saturating_add(1)
    }
}

impl Attempt {
    /// What the node reported at the start; `None` if it has not started.
    pub fn started(&self) -> Option<&StartInfo> {
        match &self.phase {
            Phase::Assigned => None,
            Phase::Running(started) => Some(started),
        }
    }
}
