//! Changes to a placed attempt: suspension, another time limit, and the request to stop it.
//!
//! The leader sends the node a [`DesiredState`]. The node repeats a [`ControlEvent`] until the
//! desired state reflects it. Both may be lost, repeated and reordered.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use serde::{Deserialize, Serialize};

use super::execution::InitStepResult;
use super::idle::IdleStatus;
use super::life::Period;
use super::result::Outcome;
use super::signal::Signal;
use super::sizing::Growth;
use super::spec::JobSpec;
use crate::resource::ResourceTime;
use crate::unit::{Bytes, Millis, Timestamp};
use crate::users::{JobRole, UserName};

/// What was changed about an attempt since its placement.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Control {
    /// Number of changes.
    pub revision: u64,
    /// Set from the request to suspend the attempt until it may run again.
    pub suspension: Option<Suspension>,
    /// Total length of its previous suspensions.
    pub suspended_for: Millis,
    /// Time granted in addition to the time limit of the job.
    pub extension: Millis,
    /// The largest extension that the job has requested.
    pub extension_requested: Millis,
    /// Number of these requests.
    pub extension_requests: u32,
    /// The longest time limit that it has had; `None` if it had none at some time. It stays
    /// reserved, because the node may not have received a shorter one.
    pub longest_time_limit: Option<Millis>,
    /// How often users other than operators have moved its end: by a longer time limit, an
    /// extension or a suspension.
    pub postponements: u32,
    /// The request to stop the attempt without cancelling its task.
    pub stop: Option<Stop>,
    /// Whether it is idle.
    pub idle: IdleStatus,
    /// Its init steps that have ended.
    pub steps: Vec<InitStepResult>,
    /// Why the last suspension failed or the last extension was not granted in full; may be empty.
    pub message: String,
    /// Set once it has needed more than its automatic memory.
    #[serde(default, with = "versioned::Since::<2>")]
    pub growth: Option<Growth>,
    /// The exit code of its program and the time, if its container is kept for debugging.
    #[serde(default, with = "versioned::Since::<2>")]
    pub kept: Option<(u8, Timestamp)>,
    /// The time limit at which its node has begun to stop it.
    #[serde(default, with = "versioned::Since::<3>")]
    pub timed_out_at: Option<Millis>,
    /// Its own request to be requeued, or why that was refused.
    #[serde(default, with = "versioned::Since::<3>")]
    pub own_requeue: Option<Result<(), String>>,
    /// Its previous suspensions.
    #[serde(default, with = "versioned::Since::<3>")]
    pub suspensions: Vec<Period>,
    /// The signals of cancellations that came while it was being stopped.
    #[serde(default, with = "versioned::Since::<3>")]
    pub signals: SignalCounts,
}

/// How often each of [`Signal::ALL`] was requested. The counts wrap around.
pub type SignalCounts = [u8; Signal::ALL.len()];

/// See [`Control::stop`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Stop {
    /// Why it is stopped.
    pub reason: StopReason,
    /// When the request was committed.
    pub at: Timestamp,
}

/// See [`Stop::reason`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum StopReason {
    /// This user has requeued the task.
    Requeue(UserName),
    /// Another task of its gang was requeued.
    GangRestart,
    /// A job of a queue with a higher priority needs its resources.
    Preemption,
    /// Its node is drained, and the deadline has passed.
    DrainDeadline,
    /// Its node went down, which ends a gang with one program.
    #[serde(with = "versioned::UnitVariantSince::<3>")]
    NodeDown,
}

/// See [`Control::suspension`].
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Suspension {
    /// The [`Control::revision`] at which it was requested.
    pub id: u64,
    /// The user who requested it.
    pub by: UserName,
    /// The lowest role that may end it.
    pub role: JobRole,
    /// The attempt is resumed after this time. `None` for suspensions by operators.
    pub max_length: Option<Millis>,
    /// The length for which its memory is reserved in quotas. The attempt is resumed after this
    /// time unless the reservation can be renewed. Ignored without `max_length`.
    pub reserved: Millis,
    /// When the report that its processes are frozen was committed.
    pub frozen_at: Option<Timestamp>,
    /// True if other attempts may use its CPUs.
    pub cpu_released: bool,
    /// True if it only waits for free CPUs.
    pub resuming: bool,
    /// True if fair share does not count its CPUs.
    #[serde(default, with = "versioned::Since::<3>")]
    pub is_cpu_uncharged: bool,
}

/// The role that has last set each field of a job.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct SetBy {
    /// [`JobSpec::time_limit`].
    pub time_limit: JobRole,
    /// [`JobSpec::nice`].
    pub nice: JobRole,
    /// [`JobSpec::queue`].
    pub queue: JobRole,
    /// [`JobSpec::tags`].
    pub tags: JobRole,
    /// [`crate::jobs::array::Array::max_running`].
    pub max_running: JobRole,
}

/// Sums over the [`Control`]s of a job's attempts. Derived.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct ControlTotals {
    /// Attempts with frozen processes.
    pub frozen: u32,
    /// What they reserve of quotas beyond the time limit of the job.
    pub reserved: ResourceTime,
}

/// What the leader wants of an attempt that has a [`Control`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DesiredState {
    /// [`Control::revision`]. A node ignores older ones.
    pub revision: u64,
    /// [`Suspension::id`], if the processes must be frozen.
    pub suspension: Option<u64>,
    /// True if [`ControlEvent::Frozen`] is committed for it.
    pub is_frozen: bool,
    /// The time limit, including the extension.
    pub time_limit: Option<Millis>,
    /// [`Control::extension`].
    pub extension: Millis,
    /// [`Control::extension_requested`].
    pub extension_requested: Millis,
    /// [`Control::idle`].
    pub idle: IdleStatus,
    /// The length of [`Control::steps`].
    pub steps_ended: u8,
    /// [`Control::growth`].
    #[serde(default, with = "versioned::Since::<2>")]
    pub growth: Option<Growth>,
    /// True if [`Control::kept`] is set.
    #[serde(default, with = "versioned::Since::<2>")]
    pub is_kept: bool,
    /// True if [`Control::timed_out_at`] is set.
    #[serde(default, with = "versioned::Since::<3>")]
    pub is_timed_out: bool,
    /// [`Control::signals`].
    #[serde(default, with = "versioned::Since::<3>")]
    pub signals: SignalCounts,
}

/// What a node reports about a running attempt.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum ControlEvent {
    /// Its processes are frozen for the suspension with this id.
    Frozen(u64),
    /// Its processes run despite the suspension with this id, for this reason.
    NotFrozen(u64, String),
    /// The job requests this much time in addition to its time limit.
    ExtensionRequested(Millis),
    /// It has been idle for at least this long; 0 if it is active again.
    Idle(Millis),
    /// These init steps have ended, from the first one on.
    StepsEnded(Vec<InitStepResult>),
    /// It uses this much, which is more than its automatic memory.
    MemoryNeeded(#[serde(with = "versioned::VariantSince::<2>")] Bytes),
    /// Its program has failed with this code, and its container is kept for debugging.
    Kept(#[serde(with = "versioned::VariantSince::<2>")] u8),
    /// It has reached this time limit, and is in its grace period.
    TimedOut(#[serde(with = "versioned::VariantSince::<3>")] Millis),
}

impl StopReason {
    /// The outcome of an attempt that was stopped for this reason.
    pub(crate) fn outcome(&self) -> Outcome {
        match self {
            StopReason::Requeue(_) | StopReason::GangRestart => Outcome::Requeued,
            StopReason::Preemption | StopReason::DrainDeadline => Outcome::Preempted,
            StopReason::NodeDown => Outcome::NodeFailed,
        }
    }
}

impl fmt::Display for StopReason {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            StopReason::Requeue(user) => write!(f, "requeued by {user}"),
            StopReason::GangRestart => f.write_str("requeued with another task of its gang"),
            StopReason::Preemption => f.write_str("preempted by a queue with a higher priority"),
            StopReason::DrainDeadline => f.write_str("preempted because its node is drained"),
            StopReason::NodeDown => f.write_str("stopped because its node was down"),
        }
    }
}

impl Control {
    /// Counts one of [`Control::postponements`].
    pub(crate) fn postpone_if(&mut self, is_later: bool) {
        self.postponements = self.postponements.saturating_add(is_later.into());
    }

    /// The control of an attempt that is changed for the first time.
    pub fn new(spec: &JobSpec) -> Box<Control> {
        Box::new(Control {
            longest_time_limit: spec.time_limit,
            ..Control::default()
        })
    }
}

impl Suspension {
    /// True if it is limited, and has lasted for [`Suspension::reserved`].
    pub fn is_expired(&self, now: Timestamp) -> bool {
        let limited_since = self.max_length.and(self.frozen_at);
        limited_since.is_some_and(|at| now.since(at) >= self.reserved)
    }
}
