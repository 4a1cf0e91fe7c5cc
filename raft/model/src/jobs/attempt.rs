//! Attempts and their results.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use super::control::{Control, ControlEvent, DesiredState, Stop, Suspension};
use super::execution::InitStepResult;
use super::idle::{IdlePolicy, IdleStatus};
use super::life::Life;
use super::prefetch::Chain;
pub use super::result::{
    AttemptResult, ContainerUse, ExitStatus, Outcome, SURVIVED_OOM_KILL, StartInfo, Usage,
};
use super::spec::JobSpec;
use crate::id::{FencingToken, NodeId};
use crate::resource::Resources;
use crate::sessions::PortBinding;
use crate::unit::{Millis, Timestamp};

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
    /// Since when its task had waited only for resources and quotas.
    pub eligible_at: Timestamp,
    /// Whether the node has started it.
    pub phase: Phase,
    /// Its published ports, once they are bound.
    pub ports: Vec<PortBinding>,
    /// What was changed since the placement, if anything.
    pub control: Option<Box<Control>>,
    /// The ids of its GPUs.
    pub gpus: Vec<String>,
    /// The resources of an exclusive attempt, which replace those of its job.
    pub whole_node: Option<Resources>,
    /// See [`crate::command::Placement::deadline`].
    pub deadline: Option<Timestamp>,
    /// Set if it was prefetched, or tasks were prefetched behind it.
    #[serde(default, with = "versioned::Since::<2>")]
    pub chain: Option<Box<Chain>>,
    /// Its [`Resources::gpu_parts`].
    #[serde(default, with = "versioned::Since::<3>")]
    pub gpu_parts: u32,
}

/// The phase of an attempt, as its node reported it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Phase {
    /// Assigned to the node, not reported as running yet.
    Assigned,
    /// The node reported that it runs.
    Running(StartInfo),
}

impl Attempt {
    /// True if tasks may be prefetched behind it: nobody has changed it, or waits for its node.
    pub fn may_be_followed(&self) -> bool {
        self.control.is_none() && self.deadline.is_none()
    }

    /// What the node reported at the start; `None` if it has not started.
    pub fn started(&self) -> Option<&StartInfo> {
        match &self.phase {
            Phase::Assigned => None,
            Phase::Running(started) => Some(started),
        }
    }

    /// Its periods up to a time.
    pub fn life(&self, until: Timestamp) -> Life<'_> {
        Life {
            started_at: self.started().map(|started| started.at),
            until,
            suspended_for: self.suspended_for(until),
            recorded: self
                .control
                .as_ref()
                .map_or(&[], |control| &control.suspensions),
        }
    }

    /// How long it has run, without suspensions.
    pub fn elapsed(&self, now: Timestamp) -> Millis {
        self.life(now).ran()
    }

    /// True if its node has begun to stop it at its time limit.
    pub fn is_timed_out(&self) -> bool {
        self.control
            .as_ref()
            .is_some_and(|control| control.timed_out_at.is_some())
    }

    /// Its time limit, or an earlier one that it had reached before its node learned of a change.
    pub fn enforced_time_limit(&self, spec: &JobSpec) -> Option<Millis> {
        let reached = self
            .control
            .as_ref()
            .and_then(|control| control.timed_out_at);
        reached.into_iter().chain(self.time_limit(spec)).min()
    }

    /// See [`Control::own_requeue`].
    pub fn own_requeue(&self) -> Option<&Result<(), String>> {
        self.control.as_ref()?.own_requeue.as_ref()
    }

    /// Its time limit: that of its job, plus the extension that it was granted.
    pub fn time_limit(&self, spec: &JobSpec) -> Option<Millis> {
        let extension = self.control.as_ref().map(|control| control.extension);
        Some(spec.time_limit?.plus(extension.unwrap_or_default()))
    }

    /// Total length of its suspensions.
    pub fn suspended_for(&self, now: Timestamp) -> Millis {
        let previous = self.control.as_ref().map(|control| control.suspended_for);
        let current = self.frozen_at().map(|at| now.since(at));
        previous
            .unwrap_or_default()
            .plus(current.unwrap_or_default())
    }

    /// Its suspension, which the node may not have confirmed yet.
    pub fn suspension(&self) -> Option<&Suspension> {
        self.control.as_ref()?.suspension.as_ref()
    }

    /// Since when its processes are frozen, if they are.
    pub fn frozen_at(&self) -> Option<Timestamp> {
        self.suspension()?.frozen_at
    }

    /// See [`Control::growth`].
    pub fn growth(&self) -> Option<super::sizing::Growth> {
        self.control.as_ref()?.growth
    }

    /// See [`Control::idle`].
    pub fn idle(&self) -> IdleStatus {
        self.control.as_ref().map(|it| it.idle).unwrap_or_default()
    }

    /// See [`Control::steps`].
    pub fn steps(&self) -> &[InitStepResult] {
        self.control.as_ref().map_or(&[], |it| &it.steps)
    }

    /// See [`Control::stop`].
    pub fn stop(&self) -> Option<&Stop> {
        self.control.as_ref()?.stop.as_ref()
    }

    /// See [`Control::longest_time_limit`].
    pub fn longest_time_limit(&self, spec: &JobSpec) -> Option<Millis> {
        let control = self.control.as_ref();
        control.map_or(spec.time_limit, |control| control.longest_time_limit)
    }

    /// The time limit that counts against quotas: the longest that it has had, or else the current.
    pub(crate) fn reserved_time_limit(&self, spec: &JobSpec) -> Option<Millis> {
        self.longest_time_limit(spec).or(self.time_limit(spec))
    }

    /// Its desired state; `None` if nothing has changed since its assignment.
    pub fn desired_state(&self, spec: &JobSpec) -> Option<DesiredState> {
        let control = self.control.as_ref()?;
        Some(DesiredState {
            revision: control.revision,
            suspension: self.suspension().map(|suspension| suspension.id),
            is_frozen: self.frozen_at().is_some(),
            time_limit: self.time_limit(spec),
            extension: control.extension,
            extension_requested: control.extension_requested,
            idle: control.idle,
            growth: control.growth,
            is_timed_out: self.is_timed_out(),
            signals: control.signals,
            is_kept: control.kept.is_some(),
            steps_ended: u8::try_from(control.steps.len()).unwrap_or(u8::MAX),
        })
    }

    /// True if its desired state does not reflect the event yet.
    pub(crate) fn is_new_event(
        &self,
        event: &ControlEvent,
        spec: &JobSpec,
        idle: &IdlePolicy,
    ) -> bool {
        let is_current = |id: &u64| self.suspension().is_some_and(|current| current.id == *id);
        let requested = self.control.as_ref().map(|it| it.extension_requested);
        self.started().is_some()
            && match event {
                ControlEvent::Frozen(id) => is_current(id) && self.frozen_at().is_none(),
                ControlEvent::NotFrozen(id, _) => is_current(id),
                ControlEvent::ExtensionRequested(time) => *time > requested.unwrap_or_default(),
                ControlEvent::MemoryNeeded(used) => {
                    spec.auto_memory().is_some()
                        && self.growth().is_none_or(|growth| {
                            growth.needed <= growth.granted && *used > growth.granted
                        })
                }
                ControlEvent::Kept(_) => {
                    spec.execution().debug
                        && self
                            .control
                            .as_ref()
                            .is_none_or(|control| control.kept.is_none())
                }
                ControlEvent::TimedOut(_) => !self.is_timed_out(),
                ControlEvent::Idle(time) => idle.is_new_report(self.idle(), *time),
                ControlEvent::StepsEnded(steps) => {
                    (self.steps().len() + 1..=spec.main_step()).contains(&steps.len())
                }
            }
    }
}
