//! CPU, memory and GPUs, requested by jobs and provided by nodes.

use core::fmt;
use serde::{Deserialize, Serialize};

use crate::unit::{Bytes, MilliCpus, Millis};

/// An amount of CPU, memory and GPUs.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Resources {
    /// CPU.
    pub cpu: MilliCpus,
    /// Memory.
    pub memory: Bytes,
    /// Number of GPUs, of any model.
    pub gpus: u32,
}

impl Resources {
    /// Millicpus, bytes of memory, and GPUs.
    pub fn amounts(&self) -> [u64; 3] {
        [self.cpu.0, self.memory.0, self.gpus.into()]
    }

    /// The saturating product with a count.
    pub fn times(&self, count: u32) -> Resources {
        Resources {
            cpu: MilliCpus(self.cpu.0.saturating_mul(count.into())),
            memory: Bytes(self.memory.0.saturating_mul(count.into())),
            gpus: self.gpus.saturating_mul(count),
        }
    }

    /// True if `requested` fits into this amount in all dimensions.
    pub fn fits(&self, requested: &Resources) -> bool {
        requested.cpu <= self.cpu && requested.memory <= self.memory && requested.gpus <= self.gpus
    }

    /// The minimum of both amounts in each dimension.
    pub fn min(&self, other: &Resources) -> Resources {
        Resources {
            cpu: self.cpu.min(other.cpu),
            memory: self.memory.min(other.memory),
            gpus: self.gpus.min(other.gpus),
        }
    }

    /// The maximum of both amounts in each dimension.
    pub fn max(&self, other: &Resources) -> Resources {
        Resources {
            cpu: self.cpu.max(other.cpu),
            memory: self.memory.max(other.memory),
            gpus: self.gpus.max(other.gpus),
        }
    }

    /// The saturating sum of both amounts.
    pub fn plus(&self, other: &Resources) -> Resources {
        Resources {
            cpu: MilliCpus(self.cpu.0.saturating_add(other.cpu.0)),
            memory: Bytes(self.memory.0.saturating_add(other.memory.0)),
            gpus: self.gpus.saturating_add(other.gpus),
        }
    }

    /// This amount less `other`, saturating at zero.
    pub fn minus(&self, other: &Resources) -> Resources {
        Resources {
            cpu: MilliCpus(self.cpu.0.saturating_sub(other.cpu.0)),
            memory: Bytes(self.memory.0.saturating_sub(other.memory.0)),
            gpus: self.gpus.saturating_sub(other.gpus),
        }
    }
}

impl fmt::Display for Resources {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} cpu, {}", self.cpu, self.memory)?;
        match self.gpus {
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
        }
    }

    /// The saturating sum of both.
    pub fn plus(&self, other: &ResourceTime) -> ResourceTime {
        ResourceTime {
            cpu: self.cpu.saturating_add(other.cpu),
            memory: self.memory.saturating_add(other.memory),
        }
    }

    /// This less `other`, saturating at zero.
    pub fn minus(&self, other: &ResourceTime) -> ResourceTime {
        ResourceTime {
            cpu: self.cpu.saturating_sub(other.cpu),
            memory: self.memory.saturating_sub(other.memory),
        }
    }

    /// The minimum of both in each dimension.
    pub fn min(&self, other: &ResourceTime) -> ResourceTime {
        ResourceTime {
            cpu: self.cpu.min(other.cpu),
            memory: self.memory.min(other.memory),
        }
    }
}
