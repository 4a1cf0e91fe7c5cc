//! How an attempt started and ended, and what it used.

use alloc::boxed::Box;
use alloc::string::String;
use core::mem;
use serde::{Deserialize, Serialize};
use strum::IntoStaticStr;

use super::life::{Life, LifeRecord, OmittedAttempts};
use crate::files::image_pin::ImagePin;
use crate::files::published::Publication;
use crate::files::results::Results;
use crate::id::{FencingToken, NodeId};
use crate::limits;
use crate::resource::Resources;
use crate::text::truncated_to;
use crate::unit::{Bytes, MilliCpus, Millis, Timestamp};

/// What a node reports when it has started an attempt.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct StartInfo {
    /// The time by the node's clock.
    pub at: Timestamp,
    /// The container name; empty for runtimes without containers.
    pub container: String,
    /// The image digest that the engine resolved, if known.
    pub image_digest: String,
    /// Whether it shares its container; `None` if the job did not ask for that.
    pub reuse: Option<ContainerUse>,
    /// The image that the first attempt of a plain job has found. `apply` moves it into the spec.
    #[serde(default, with = "versioned::OptionalSince::<3>")]
    pub pin: Option<Box<ImagePin>>,
}

/// The kind of container of an attempt that was allowed to share one, see
/// [`crate::jobs::spec::ContainerReuse`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ContainerUse {
    /// A container that runs tasks one after the other.
    Warm,
    /// A container of its own. The text says why, and completes "fresh, because".
    Fresh(String),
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
        if let Some(ContainerUse::Fresh(reason)) = &mut self.reuse {
            *reason = truncated_to(mem::take(reason), limits::TASK_REASON_BYTES_MAX);
        }
    }

    /// Why the attempt could not run in a warm container, if it was meant to.
    pub fn fresh_reason(&self) -> Option<&str> {
        match self.reuse.as_ref()? {
            ContainerUse::Fresh(reason) => Some(reason),
            ContainerUse::Warm => None,
        }
    }
}

/// The outcome of an attempt. A task has the outcome of its last attempt.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, IntoStaticStr,
)]
#[strum(serialize_all = "snake_case")]
pub enum Outcome {
    /// Exited with code 0.
    Succeeded,
    /// Exited with another code, or was killed by a signal that did not come from this cluster.
    Failed,
    /// Cancelled by a user.
    Cancelled,
    /// Stopped at its time limit.
    TimedOut,
    /// The OOM killer has killed one of its processes. If the job allows that, the program has
    /// also exited with a code other than 0.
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
    /// this outcome: the task is requeued, or fails with [`Outcome::SystemError`].
    NotStarted,
    /// Never ran, because starting it would have exceeded a quota and the job policy is to fail
    /// such jobs.
    QuotaExceeded,
    /// Stopped because it exceeded its output limit.
    OutputLimitExceeded,
    /// Stopped because its job directory exceeded its disk limit.
    DiskLimitExceeded,
    /// Never ran, because its dependency can no longer be satisfied.
    DependencyFailed,
    /// Never ran, because an input could not be fetched.
    InputFailed,
    /// Exited with code 0, but an output could not be copied.
    OutputFailed,
    /// Stopped because a user requeued its task, or its gang starts again. Only attempts have this
    /// outcome.
    Requeued,
    /// Stopped for a job of a queue with a higher priority, or at the deadline of a drain.
    Preempted,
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

impl ExitStatus {
    /// Replaces the exit code 0 of an attempt that is out of memory, so that no client takes it for
    /// a success. A shell has this code for a killed program.
    pub const OUT_OF_MEMORY: ExitStatus = ExitStatus {
        code: Some(137),
        signal: None,
        oom_killed: true,
    };
}

/// The message of an attempt with [`ExitStatus::OUT_OF_MEMORY`].
pub const SURVIVED_OOM_KILL: &str = "one of its processes was killed, and the program went on \
    without it; raise --mem, or add --allow-oom-kills if that is intended";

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
    /// Mean utilisation of its GPUs, once it has ended; `None` if that was not measured.
    #[serde(default, with = "versioned::OptionalSince::<3>")]
    pub gpu_percent: Option<u8>,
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
            gpu_percent: self.gpu_percent.map(|percent| percent.min(100)),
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
    /// How long it was suspended between its start and its end.
    pub suspended_for: Millis,
    /// The time that it was granted in addition to the time limit of its job.
    pub extension: Millis,
    /// The outcome.
    pub outcome: Outcome,
    /// The exit status.
    pub exit: ExitStatus,
    /// The CPUs that it was given.
    pub cpu_limit: MilliCpus,
    /// The memory that it was given.
    pub memory_limit: Bytes,
    /// The resource usage.
    pub usage: Usage,
    /// A message for users; empty if the exit status is enough.
    pub message: String,
    /// What the job has left in its result files.
    pub results: Option<Box<Results>>,
    /// `None` before version 3, and in accounting records.
    #[serde(default, with = "versioned::Since::<3>")]
    pub record: Option<Box<LifeRecord>>,
}

impl Outcome {
    /// The name in the API.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

impl AttemptResult {
    /// What it has kept on a volume. Only the folder of a succeeded attempt counts.
    pub fn publication(&self) -> Option<&Publication> {
        if self.outcome != Outcome::Succeeded {
            return None;
        }
        self.results.as_ref()?.published.as_ref()
    }

    /// Its periods.
    pub fn life(&self) -> Life<'_> {
        Life {
            started_at: self.started.as_ref().map(|started| started.at),
            until: self.finished_at,
            suspended_for: self.suspended_for,
            recorded: self
                .record
                .as_ref()
                .map_or(&[], |record| &record.suspensions),
        }
    }

    /// How long it ran, without suspensions.
    pub fn elapsed(&self) -> Millis {
        self.life().ran()
    }

    /// Its time limit, given the one that its job has now.
    pub fn time_limit(&self, of_job: Option<Millis>) -> Option<Millis> {
        let extended = of_job.map(|limit| limit.plus(self.extension));
        self.record
            .as_ref()
            .map_or(extended, |record| record.time_limit)
    }

    /// See [`LifeRecord::omitted`].
    pub fn omitted(&self) -> Option<OmittedAttempts> {
        self.record.as_ref()?.omitted
    }

    pub(super) fn add_to(&self, sums: &mut OmittedAttempts) {
        if sums.count == 0 {
            sums.from = self.life().started_at.unwrap_or(self.placed_at);
        }
        sums.count += 1;
        sums.to = self.finished_at;
        sums.ran = sums.ran.plus(self.life().ran());
        sums.suspended = sums.suspended.plus(self.life().suspended());
        sums.cpu_micros = sums.cpu_micros.saturating_add(self.usage.cpu_micros);
        sums.memory_peak = sums.memory_peak.max(self.usage.memory_peak);
        sums.io_read.0 = sums.io_read.0.saturating_add(self.usage.io_read.0);
        sums.io_written.0 = sums.io_written.0.saturating_add(self.usage.io_written.0);
    }
}
