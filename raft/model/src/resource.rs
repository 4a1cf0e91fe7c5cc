//! CPU, memory, GPUs and scratch space, requested by jobs and provided by nodes.

use core::fmt;
use serde::{Deserialize, Serialize};

use crate::unit::{Bytes, MilliCpus, Millis};

/// An amount of the resources of a node.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Resources {
    /// CPU.
    pub cpu: MilliCpus,
    /// Memory.
    pub memory: Bytes,
    /// Number of GPUs, of any model.
    pub gpus: u32,
    /// Scratch space on the node's own disk. Jobs can request it from cluster version 2.
    #[serde(default, with = "versioned::OptionalSince::<2>")]
    pub scratch: Bytes,
    /// Shares of GPUs, of which [`GPU_PARTS`] are one GPU. They count for quotas and charges, and
    /// not against a capacity. A spec with a share has 1, because its GPU is not yet known.
    #[serde(default, with = "versioned::Since::<3>")]
    pub gpu_parts: u32,
    /// Only in the scheduler's view of one node: its [`crate::nodes::named`] resources, in the
    /// order of their names.
    #[serde(skip)]
    pub named: NamedCounts,
}

/// See [`Resources::gpu_parts`].
pub const GPU_PARTS: u32 = 1_000;

/// See [`Resources::named`].
pub type NamedCounts = [u16; crate::limits::NAMED_RESOURCES_MAX];

impl Resources {
    /// Nothing.
    pub const ZERO: Resources = Resources {
        cpu: MilliCpus(0),
        memory: Bytes(0),
        gpus: 0,
        scratch: Bytes(0),
        gpu_parts: 0,
        named: [0; _],
    };

    /// Millicpus, bytes of memory, and GPUs.
    pub fn amounts(&self) -> [u64; 3] {
        [self.cpu.0, self.memory.0, self.gpus.into()]
    }

    /// Its GPUs and its shares, in parts.
    pub fn all_gpu_parts(&self) -> u64 {
        u64::from(self.gpus) * u64::from(GPU_PARTS) + u64::from(self.gpu_parts)
    }

    /// Its GPUs and its shares, rounded up.
    pub fn rounded_gpus(&self) -> u32 {
        self.gpus.saturating_add(self.gpu_parts.div_ceil(GPU_PARTS))
    }

    /// The saturating product with a count.
    pub fn times(&self, count: u32) -> Resources {
        Resources {
            cpu: MilliCpus(self.cpu.0.saturating_mul(count.into())),
            memory: Bytes(self.memory.0.saturating_mul(count.into())),
            gpus: self.gpus.saturating_mul(count),
            gpu_parts: self.gpu_parts.saturating_mul(count),
            scratch: Bytes(self.scratch.0.saturating_mul(count.into())),
            named: self
                .named
                .map(|each| each.saturating_mul(count.try_into().unwrap_or(u16::MAX))),
        }
    }

    /// True if `requested` fits into this amount in all dimensions.
    pub fn fits(&self, requested: &Resources) -> bool {
        requested.cpu <= self.cpu
            && requested.memory <= self.memory
            && requested.gpus <= self.gpus
            && requested.scratch <= self.scratch
            && self.combine_named(requested, u16::max) == self.named
    }

    /// The minimum of both amounts in each dimension.
    pub fn min(&self, other: &Resources) -> Resources {
        Resources {
            cpu: self.cpu.min(other.cpu),
            memory: self.memory.min(other.memory),
            gpus: self.gpus.min(other.gpus),
            gpu_parts: self.gpu_parts.min(other.gpu_parts),
            scratch: self.scratch.min(other.scratch),
            named: self.combine_named(other, u16::min),
        }
    }

    /// The maximum of both amounts in each dimension.
    pub fn max(&self, other: &Resources) -> Resources {
        Resources {
            cpu: self.cpu.max(other.cpu),
            memory: self.memory.max(other.memory),
            gpus: self.gpus.max(other.gpus),
            gpu_parts: self.gpu_parts.max(other.gpu_parts),
            scratch: self.scratch.max(other.scratch),
            named: self.combine_named(other, u16::max),
        }
    }

    /// The saturating sum of both amounts.
    pub fn plus(&self, other: &Resources) -> Resources {
        Resources {
            cpu: MilliCpus(self.cpu.0.saturating_add(other.cpu.0)),
            memory: Bytes(self.memory.0.saturating_add(other.memory.0)),
            gpus: self.gpus.saturating_add(other.gpus),
            gpu_parts: self.gpu_parts.saturating_add(other.gpu_parts),
            scratch: Bytes(self.scratch.0.saturating_add(other.scratch.0)),
            named: self.combine_named(other, u16::saturating_add),
        }
    }

    /// This amount less `other`, saturating at zero.
    pub fn minus(&self, other: &Resources) -> Resources {
        Resources {
            cpu: MilliCpus(self.cpu.0.saturating_sub(other.cpu.0)),
            memory: Bytes(self.memory.0.saturating_sub(other.memory.0)),
            gpus: self.gpus.saturating_sub(other.gpus),
            gpu_parts: self.gpu_parts.saturating_sub(other.gpu_parts),
            scratch: Bytes(self.scratch.0.saturating_sub(other.scratch.0)),
            named: self.combine_named(other, u16::saturating_sub),
        }
    }

    fn combine_named(&self, other: &Resources, combine: impl Fn(u16, u16) -> u16) -> NamedCounts {
        if other.named == [0; _] && self.named == other.named {
            return self.named;
        }
        core::array::from_fn(|index| combine(self.named[index], other.named[index]))
    }
}

impl fmt::Display for Resources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} cpu, {}", self.cpu, self.memory)?;
        if self.scratch.0 > 0 {
            write!(f, ", {} scratch", self.scratch)?;
        }
        match self.gpus {
            0 if self.gpu_parts > 0 => f.write_str(", a share of a gpu"),
            0 => Ok(()),
            gpus => write!(f, ", {gpus} gpu"),
        }
    }
}

/// Resources multiplied by time. Rounded down, saturating.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ResourceTime {
    /// Core-milliseconds.
    pub cpu: u64,
    /// MiB-milliseconds.
    pub memory: u64,
    /// GPU-milliseconds. A usage record has them in a field of its own instead.
    #[serde(default, with = "versioned::Since::<2>")]
    pub gpus: u64,
}

impl ResourceTime {
    /// The resource time of using `resources` for `length`.
    pub fn of(resources: &Resources, length: Millis) -> ResourceTime {
        let multiply = |amount: u64, unit: u64| {
            let product = u128::from(amount) * u128::from(length.0) / u128::from(unit);
            u64::try_from(product).unwrap_or(u64::MAX)
        };
        ResourceTime {
            cpu: multiply(resources.cpu.0, 1000),
            memory: multiply(resources.memory.0, 1 << 20),
            gpus: multiply(resources.all_gpu_parts(), GPU_PARTS.into()),
        }
    }

    /// The saturating sum of both.
    pub fn plus(&self, other: &ResourceTime) -> ResourceTime {
        ResourceTime {
            cpu: self.cpu.saturating_add(other.cpu),
            memory: self.memory.saturating_add(other.memory),
            gpus: self.gpus.saturating_add(other.gpus),
        }
    }

    /// This less `other`, saturating at zero.
    pub fn minus(&self, other: &ResourceTime) -> ResourceTime {
        ResourceTime {
            cpu: self.cpu.saturating_sub(other.cpu),
            memory: self.memory.saturating_sub(other.memory),
            gpus: self.gpus.saturating_sub(other.gpus),
        }
    }

    /// The minimum of both in each dimension.
    pub fn min(&self, other: &ResourceTime) -> ResourceTime {
        ResourceTime {
            cpu: self.cpu.min(other.cpu),
            memory: self.memory.min(other.memory),
            gpus: self.gpus.min(other.gpus),
        }
    }

    /// For how many seconds this is enough, if one costs `second`.
    pub(crate) fn seconds_at(&self, second: &ResourceTime) -> u64 {
        [
            (self.cpu, second.cpu),
            (self.memory, second.memory),
            (self.gpus, second.gpus),
        ]
        .into_iter()
        .filter_map(|(left, cost)| left.checked_div(cost))
        .min()
        .unwrap_or(u64::MAX)
    }
}
