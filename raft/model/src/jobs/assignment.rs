//! Assignments of attempts to nodes, and the status updates that nodes send back.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::mem;
use serde::{Deserialize, Serialize};

use super::array::ArrayTask;
use super::attempt::{ExitStatus, Outcome, StartInfo, Usage};
use super::control::ControlEvent;
use super::gang::{self, GangNode};
use super::signal::Signal;
use super::spec::JobSpec;
use crate::files::checkpoint::Handover;
use crate::files::mount;
use crate::files::results::Results;
use crate::files::staging::StagingAccess;
pub use crate::id::AttemptRef;
use crate::id::{AttemptId, FencingToken};
use crate::limits;
use crate::nodes::gpu;
use crate::sessions::PortBinding;
use crate::text::truncated;
use crate::unit::{Millis, Timestamp};
use crate::users::{UnixIds, UserName};

/// The order to run an attempt on a node. Self-contained: the node needs no further requests.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Assignment {
    /// The attempt.
    pub attempt: AttemptId,
    /// The log index of the entry that placed it.
    pub fencing_token: FencingToken,
    /// The name of the node.
    pub node: String,
    /// The job's owner.
    pub owner: UserName,
    /// The Unix ids to run as; `None`: the agent's unprivileged default.
    pub ids: Option<UnixIds>,
    /// The job spec.
    pub spec: Arc<JobSpec>,
    /// The requested volumes, resolved to host directories.
    pub mounts: Vec<Mount>,
    /// For a job without an image: the directories with volumes that its owner may not use.
    #[serde(default, with = "versioned::Since::<5>")]
    pub hidden_paths: Vec<String>,
    /// The volumes inside `hidden_paths` that its owner may use, each with whether it is writable.
    #[serde(default, with = "versioned::Since::<5>")]
    pub visible_paths: Vec<(String, bool)>,
    /// What inputs and outputs may access; `None` if the job has none.
    pub staging: Option<Box<StagingAccess>>,
    /// The ids of its GPUs.
    pub gpus: Vec<String>,
    /// Stop the attempt when the node's lease expires, because the task may be requeued on another
    /// node.
    pub stop_on_lease_expiry: bool,
    /// Set if the task belongs to an array.
    pub array: Option<ArrayTask>,
}

impl Assignment {
    /// The attempt with its fencing token.
    pub fn attempt_ref(&self) -> AttemptRef {
        AttemptRef {
            attempt: self.attempt,
            fencing_token: self.fencing_token,
        }
    }

    /// See [`StagingAccess::handover`].
    pub fn handover(&self) -> Option<&Handover> {
        self.staging.as_ref()?.handover.as_ref()
    }

    /// See [`ArrayTask::chain`].
    pub fn chain(&self) -> Option<AttemptRef> {
        self.array.as_ref()?.chain
    }

    /// The Unix ids to run as, given the node's unprivileged user and group.
    pub fn runs_as(&self, (uid, gid): (u32, u32)) -> UnixIds {
        let default_ids = || UnixIds {
            uid,
            gid,
            groups: Vec::new(),
        };
        self.ids.clone().unwrap_or_else(default_ids)
    }

    /// The nodes of its gang by rank, which is the index of the task. Empty for other jobs.
    pub fn hosts(&self) -> &[GangNode] {
        self.array.as_ref().map_or(&[], |array| &array.hosts)
    }

    /// Returns why a node must reject this assignment; `None` if it is valid. The node repeats the
    /// heads' checks as far as it can, in case a head is compromised or runs another version.
    pub fn invalid_reason(&self) -> Option<String> {
        if let Some(error) = self.spec.validate().into_iter().next() {
            return Some(format!("{}: {}", error.field, error.message));
        }
        if self.attempt.number == 0 || self.owner.0.is_empty() {
            return Some("the attempt has no owner or number".into());
        }
        let (nodes, index) = (self.spec.placement().nodes, self.attempt.task.index);
        if let Some(reason) = gang::invalid_reason(self.hosts(), nodes, index) {
            return Some(reason);
        }
        let is_root = |ids: &UnixIds| ids.uid == 0 || ids.gid == 0 || ids.groups.contains(&0);
        if self.ids.as_ref().is_some_and(is_root) {
            return Some(
                "uid and gid 0 are not allowed: jobs never run as root on the node".into(),
            );
        }
        if self.ids.as_ref().is_some_and(UnixIds::has_minus_one) {
            let remedy = self.owner.user_id_remedy();
            return Some(format!(
                "4294967295 is no valid uid or gid: {remedy} --groups LIST"
            ));
        }
        for (name, volume) in self.staging.iter().flat_map(|access| &access.volumes) {
            if let Some(reason) = mount::denied_host_path(&volume.host_path) {
                return Some(format!("host path of volume {name}: {reason}"));
            }
        }
        let requested = self.spec.gpu_count() as usize;
        if self.gpus.len() != requested || !self.gpus.iter().all(|id| gpu::is_valid_id(id)) {
            return Some(format!("requires {requested} valid ids of GPUs"));
        }
        if self.mounts.len() != self.spec.volumes.len() {
            let (requested, mounted) = (self.spec.volumes.len(), self.mounts.len());
            return Some(format!(
                "requests {requested} volumes, got {mounted} mounts"
            ));
        }
        let volumes = self.mounts.iter().zip(&self.spec.volumes).enumerate();
        volumes
            .map(|(index, (mount, requested))| {
                let duplicate = |other: &Mount| other.mount_path == mount.mount_path;
                if self.mounts[..index].iter().any(duplicate) {
                    return Some(format!("duplicate mount path {}", mount.mount_path));
                }
                if let Some(target) = self.spec.target_overlapping(&mount.mount_path) {
                    return Some(format!("the mount at {target} overlaps with a volume"));
                }
                let writable = !requested.read_only && !self.spec.run_as_root;
                mount.invalid_reason(&requested.sub_path, writable)
            })
            .find_map(|reason| reason)
    }
}

/// A bind mount of a host directory into the container.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Mount {
    /// The volume's directory on the node.
    pub host_path: String,
    /// A relative path inside it, as the user requested; empty: the whole directory.
    pub sub_path: String,
    /// The path in the container.
    pub mount_path: String,
    /// True if the container may write to it.
    pub writable: bool,
}

impl Mount {
    /// Returns why the mount does not match the requested sub path and access.
    fn invalid_reason(&self, sub_path: &str, writable: bool) -> Option<String> {
        let path = &self.mount_path;
        if let Some(reason) = mount::denied_host_path(&self.host_path) {
            return Some(format!("host path of the volume at {path}: {reason}"));
        }
        if let Some(reason) = mount::reserved_mount_path(path) {
            return Some(format!("volume at {path}: {reason}"));
        }
        if self.sub_path != sub_path {
            return Some(format!(
                "volume at {path}: the sub path differs from the job spec"
            ));
        }
        let too_permissive = self.writable && !writable;
        too_permissive.then(|| format!("volume at {path}: writable, but the job spec is read-only"))
    }
}

/// The order to stop an attempt. Repeated until the node reports that it has exited.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StopRequest {
    /// The attempt.
    pub attempt: AttemptId,
    /// The log index of the entry that placed it.
    pub fencing_token: FencingToken,
    /// Why it is stopped.
    pub cause: StopCause,
    /// Time between SIGTERM and SIGKILL.
    pub grace: Millis,
    /// Sent in place of SIGTERM.
    pub signal: Signal,
}

/// Why an attempt is stopped.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum StopCause {
    /// Cancelled by a user.
    Cancel,
    /// Reached its time limit.
    TimeLimit,
    /// The node's lease expired.
    LeaseExpired,
    /// The attempt is no longer in the state: it has finished there or was requeued.
    Orphaned,
    /// Reached its output limit.
    OutputLimit,
    /// Reached its disk limit.
    DiskLimit,
    /// The attempt has a [`crate::jobs::control::Stop`].
    Requeue,
    /// Needs more than its automatic memory, and cannot get it in place.
    #[serde(with = "versioned::UnitVariantSince::<2>")]
    Memory,
    /// Uses more memory of its GPU than its share.
    #[serde(with = "versioned::UnitVariantSince::<3>")]
    GpuShare,
}

/// What a node reports about an attempt. Repeated until acknowledged, which happens after commit.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct StatusUpdate {
    /// The attempt.
    pub attempt: AttemptId,
    /// The fencing token of the assignment.
    pub fencing_token: FencingToken,
    /// The event.
    pub event: AttemptEvent,
}

impl StatusUpdate {
    /// The attempt with its fencing token.
    pub fn attempt_ref(&self) -> AttemptRef {
        AttemptRef {
            attempt: self.attempt,
            fencing_token: self.fencing_token,
        }
    }

    /// Truncates all texts and lists to their limits.
    #[must_use]
    pub fn bounded(mut self) -> StatusUpdate {
        match &mut self.event {
            AttemptEvent::Running(start) => start.truncate(),
            AttemptEvent::PortsBound(start, ports) => {
                start.truncate();
                ports.truncate(limits::JOB_PORTS_MAX);
            }
            AttemptEvent::Exited(report) => report.truncate(),
            AttemptEvent::Control(ControlEvent::NotFrozen(_, reason)) => {
                *reason = truncated(mem::take(reason));
            }
            AttemptEvent::Control(ControlEvent::StepsEnded(steps)) => {
                steps.truncate(limits::INIT_STEPS_MAX);
            }
            AttemptEvent::Control(_) => {}
        }
        self
    }
}

/// An event of an attempt.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum AttemptEvent {
    /// It is running.
    Running(StartInfo),
    /// It has exited: the container is stopped and the output is complete.
    Exited(ExitReport),
    /// It is running, and its published ports are bound.
    PortsBound(StartInfo, Vec<PortBinding>),
    /// It was suspended, could not be suspended, or requests more time.
    Control(ControlEvent),
}

/// The exit of an attempt, as its node saw it.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ExitReport {
    /// What the node reported at the start; `None` if it never started.
    pub start_info: Option<StartInfo>,
    /// When it exited, by the node's clock.
    pub exited_at: Timestamp,
    /// The outcome.
    pub outcome: Outcome,
    /// The exit status.
    pub status: ExitStatus,
    /// The resource usage.
    pub usage: Usage,
    /// A message for users; empty if the exit status is enough.
    pub message: String,
    /// What the job has left in its result files.
    pub results: Option<Box<Results>>,
    /// Read it with [`ExitReport::why_not_started`].
    #[serde(default, with = "versioned::OptionalSince::<3>")]
    pub not_started: Option<NotStarted>,
}

/// The cause of [`Outcome::NotStarted`].
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum NotStarted {
    /// A prefetched task has not had its turn. That counts as no attempt.
    GivenBack,
    /// The prolog of the node has failed, so its gang has not passed the barrier.
    PrologFailed,
    /// The node or its engine has failed.
    NodeFault,
    /// The node cannot get the image that the job has pinned.
    LacksImage,
    /// Its GPU, its memory or a volume is not available on the node now.
    Withheld,
}

impl ExitReport {
    /// The end of an attempt whose start is not known.
    pub fn without_start(exited_at: Timestamp, outcome: Outcome, message: &str) -> ExitReport {
        ExitReport {
            start_info: None,
            exited_at,
            outcome,
            status: ExitStatus::default(),
            usage: Usage::default(),
            message: message.into(),
            results: None,
            not_started: None,
        }
    }

    /// Gives a prefetched task back, in the form of version 2.
    pub fn given_back(at: Timestamp) -> ExitReport {
        ExitReport::without_start(at, Outcome::NotStarted, "")
    }

    /// `None` for any other outcome. Reports before version 3 have encoded it in their message.
    pub fn why_not_started(&self) -> Option<NotStarted> {
        Some(match self.not_started {
            _ if self.outcome != Outcome::NotStarted => return None,
            Some(cause) => cause,
            None if *self == ExitReport::given_back(self.exited_at) => NotStarted::GivenBack,
            None if self.message.starts_with("prolog failed") => NotStarted::PrologFailed,
            None => NotStarted::NodeFault,
        })
    }

    /// See [`NotStarted::GivenBack`].
    pub fn is_given_back(&self) -> bool {
        self.why_not_started() == Some(NotStarted::GivenBack)
    }

    /// Truncates its texts to their limits: the message may quote an engine or registry.
    pub fn truncate(&mut self) {
        if let Some(start) = &mut self.start_info {
            start.truncate();
        }
        self.message = truncated(mem::take(&mut self.message));
        if let Some(results) = &mut self.results {
            results.truncate();
        }
    }
}
