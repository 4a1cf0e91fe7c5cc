//! Unit types for time, CPU and memory.
//!
//! All are unsigned integers, so heads never differ by a rounding error. Arithmetic saturates: a
//! saturated value exceeds every limit and is rejected by the limit check.

use core::fmt;
use serde::{Deserialize, Serialize};

/// A point in time: milliseconds since 1970-01-01T00:00:00Z.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct Timestamp(pub u64);

/// A duration in milliseconds.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct Millis(pub u64);

/// CPU in thousandths of a logical CPU: 1500 is one and a half CPUs.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct MilliCpus(pub u64);

/// A size in bytes. Displayed with binary units: `8G` is 8 GiB.
#[derive(
    Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Default, Serialize, Deserialize,
)]
pub struct Bytes(pub u64);

impl Timestamp {
    /// Later than any real time.
    pub const MAX: Timestamp = Timestamp(u64::MAX);

    /// The time elapsed since `earlier`, or zero if `earlier` is later.
    #[inline]
    pub fn since(self, earlier: Timestamp) -> Millis {
        Millis(self.0.saturating_sub(earlier.0))
    }

    /// The time `length` after this one.
    #[inline]
    pub fn plus(self, length: Millis) -> Timestamp {
        Timestamp(self.0.saturating_add(length.0))
    }
}

impl Millis {
    /// Creates a duration from whole seconds.
    #[inline]
    pub const fn seconds(seconds: u64) -> Millis {
        Millis(seconds.saturating_mul(1000))
    }

    /// The sum of both durations.
    #[inline]
    pub fn plus(self, other: Millis) -> Millis {
        Millis(self.0.saturating_add(other.0))
    }

    /// This duration less `other`, saturating at zero.
    #[inline]
    pub fn minus(self, other: Millis) -> Millis {
        Millis(self.0.saturating_sub(other.0))
    }
}

impl Bytes {
    /// Creates a size from mebibytes.
    #[inline]
    pub const fn mebi(count: u64) -> Bytes {
        Bytes(count.saturating_mul(1 << 20))
    }
}

impl fmt::Display for MilliCpus {
    /// Formats CPUs without trailing zeros: `1.5`, `2`, `0.25`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (whole, rest) = (self.0 / 1000, self.0 % 1000);
        match (rest, rest % 100, rest % 10) {
            (0, _, _) => write!(f, "{whole}"),
            (_, 0, _) => write!(f, "{whole}.{}", rest / 100),
            (_, _, 0) => write!(f, "{whole}.{:02}", rest / 10),
            (_, _, _) => write!(f, "{whole}.{rest:03}"),
        }
    }
}

impl fmt::Display for Bytes {
    /// Formats with the largest binary unit that divides the size exactly: `8G`, `512M`, `1536K`,
    /// `7`.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (shift, letter) in [(40, 'T'), (30, 'G'), (20, 'M'), (10, 'K')] {
            if self.0 != 0 && self.0.trailing_zeros() >= shift {
                return write!(f, "{}{letter}", self.0 >> shift);
            }
        }
        write!(f, "{}", self.0)
    }
}
