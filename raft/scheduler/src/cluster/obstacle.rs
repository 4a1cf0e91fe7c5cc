//! Why a task cannot start on a node now. The plan and `goctl why` get it from the same checks.

use core::fmt;

use model::jobs::spec::JobSpec;
use model::nodes::availability::GpuCondition;
use model::nodes::{Mismatch, Node};

/// The first thing that keeps a task from a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Obstacle<'a> {
    /// The node is not ready.
    Unavailable,
    Drained,
    Mismatch(Mismatch<'a>),
    /// The task is exclusive, and the whole node exceeds a limit of its queue or a quota.
    TooLarge,
    /// Its part of a GPU of this node exceeds a quota.
    ShareTooLarge,
    /// Too few GPUs are free, and one that it accepts has this condition.
    Gpu(GpuCondition),
    /// Too few CPUs or too little memory is free, and other processes use some.
    UsedOutside,
    /// The task would run into the reservation with this name.
    Reserved(&'a str),
    BusyCpu,
    BusyMemory,
    BusyCpuAndMemory,
    BusyGpus,
    BusyScratch,
    BusyNamed,
    /// The task would delay a job whose start backfill has planned.
    Planned,
}

impl Obstacle<'_> {
    /// Names what the node withholds, if the task lacks resources of that kind.
    pub(crate) fn explained(self, node: &Node, spec: &JobSpec) -> Self {
        let withheld = &node.availability.withheld;
        if self == Obstacle::BusyGpus {
            let accepted = node.gpus().filter(|gpu| spec.gpu_filter().accepts(gpu));
            let first = accepted.filter_map(|gpu| node.gpu_condition(&gpu.id)).min();
            return first.map_or(self, |(condition, _)| Obstacle::Gpu(condition));
        }
        let lacks = |kind| self == kind || self == Obstacle::BusyCpuAndMemory;
        if lacks(Obstacle::BusyCpu) && withheld.cpu.0 > 0
            || lacks(Obstacle::BusyMemory) && withheld.memory.0 > 0
        {
            return Obstacle::UsedOutside;
        }
        self
    }

    /// The name in the API.
    pub(crate) fn as_str(&self) -> &'static str {
        match self {
            Obstacle::Unavailable => "unavailable",
            Obstacle::Drained => "drained",
            Obstacle::Mismatch(Mismatch::Runtime | Mismatch::Image) => "runtime",
            Obstacle::Mismatch(Mismatch::Label(_) | Mismatch::Name | Mismatch::Volume(..)) => {
                "label"
            }
            Obstacle::Mismatch(Mismatch::Gpus | Mismatch::Resource(_) | Mismatch::Size) => {
                "too_small"
            }
            Obstacle::TooLarge | Obstacle::ShareTooLarge => "too_large",
            Obstacle::Reserved(_) => "reserved",
            Obstacle::BusyCpu
            | Obstacle::BusyMemory
            | Obstacle::BusyCpuAndMemory
            | Obstacle::BusyGpus
            | Obstacle::Gpu(_)
            | Obstacle::UsedOutside
            | Obstacle::BusyScratch
            | Obstacle::BusyNamed => "busy",
            Obstacle::Planned => "planned",
        }
    }
}

impl fmt::Display for Obstacle<'_> {
    /// Follows a count: `3 nodes: not ready`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Obstacle::Unavailable => "not ready",
            Obstacle::Drained => "drained",
            Obstacle::Mismatch(Mismatch::Runtime) => "another runtime",
            Obstacle::Mismatch(Mismatch::Image) => "cannot get the image that the job has pinned",
            Obstacle::Mismatch(Mismatch::Name) => "not among the nodes of the job",
            Obstacle::Mismatch(Mismatch::Resource(name)) => {
                return write!(f, "too few of the resource {name}");
            }
            Obstacle::Mismatch(Mismatch::Label(selector)) => {
                return write!(f, "no match for the constraint {selector}");
            }
            Obstacle::Mismatch(Mismatch::Gpus) => "too few GPUs of the requested model",
            Obstacle::Mismatch(Mismatch::Size) => "too small",
            Obstacle::TooLarge => "the whole node exceeds a quota or a limit of the queue",
            Obstacle::Reserved(name) => {
                return write!(f, "the job would run into reservation {name}");
            }
            Obstacle::Mismatch(Mismatch::Volume(lack, name)) => {
                return f.write_str(&lack.describe(name));
            }
            Obstacle::ShareTooLarge => "its share of a GPU exceeds a quota",
            Obstacle::Gpu(condition) => {
                return write!(f, "not enough free GPUs; some are {}", condition.as_str());
            }
            Obstacle::UsedOutside => "not enough free CPUs or memory; some is used outside",
            Obstacle::BusyCpu => "not enough free CPUs",
            Obstacle::BusyMemory => "not enough free memory",
            Obstacle::BusyCpuAndMemory => "not enough free CPUs and memory",
            Obstacle::BusyGpus => "not enough free GPUs",
            Obstacle::BusyScratch => "not enough free scratch space",
            Obstacle::BusyNamed => "a requested resource is in use",
            Obstacle::Planned => "free, but the job would delay one with a higher priority",
        })
    }
}
