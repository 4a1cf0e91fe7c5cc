//! Usage with exponential decay, exact at any moment.
//!
//! The average changes as `A(t) = A·d + R·(1 − d)` with `d = 2^(−(t − t0) / half-life)`, where `R`
//! is what is allocated since `t0`. It is therefore written only when `R` changes. The arithmetic
//! is fixed-point, so that all heads compute the same bits.

use serde::{Deserialize, Serialize};

use crate::resource::Resources;
use crate::unit::{Millis, Timestamp};

/// Fractional bits of the values of [`DecayedUsage::average`].
pub const FRACTION_BITS: u32 = 60;
/// 1 as a factor with 63 fractional bits.
const ONE: u128 = 1 << 63;
/// `2^(−1/2)`, `2^(−1/4)`, `2^(−1/8)` and so on, as factors.
const ROOTS: [u128; 63] = {
    let (mut roots, mut root, mut index) = ([0; 63], ONE / 2, 0);
    while index < roots.len() {
        root = (root * ONE).isqrt();
        roots[index] = root;
        index += 1;
    }
    roots
};

/// The exponentially weighted average of allocated resources.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct DecayedUsage {
    at: Timestamp,
    average: [u128; 3],
    allocated: Resources,
}

impl DecayedUsage {
    /// What is allocated now.
    pub fn allocated(&self) -> Resources {
        self.allocated
    }

    /// The average at `now`, in the order and units of [`Resources::amounts`], with
    /// [`FRACTION_BITS`].
    pub fn average(&self, now: Timestamp, half_life: Millis) -> [u128; 3] {
        let (factor, allocated) = (
            decay(now.since(self.at), half_life),
            self.allocated.amounts(),
        );
        core::array::from_fn(|index| {
            let parts = u128::from([0, 0, self.allocated.gpu_parts][index]) << FRACTION_BITS;
            let allocated = (u128::from(allocated[index]) << FRACTION_BITS)
                + parts / u128::from(crate::resource::GPU_PARTS);
            multiply(self.average[index], factor) + multiply(allocated, ONE - factor)
        })
    }

    /// Records that these resources are allocated from `now` on.
    pub fn set_allocated(&mut self, allocated: Resources, now: Timestamp, half_life: Millis) {
        *self = DecayedUsage {
            at: now,
            average: self.average(now, half_life),
            allocated,
        };
    }

    /// Forgets the usage before `now`.
    pub(crate) fn reset(&mut self, now: Timestamp) {
        (self.at, self.average) = (now, [0; 3]);
    }
}

/// `2^(−elapsed / half_life)` as a factor.
fn decay(elapsed: Millis, half_life: Millis) -> u128 {
    let half_life = half_life.0.max(1);
    let mut fraction = u128::from(elapsed.0 % half_life) * ONE / u128::from(half_life);
    let mut factor = ONE;
    while fraction != 0 {
        factor = factor * ROOTS[62 - fraction.trailing_zeros() as usize] / ONE;
        fraction &= fraction - 1;
    }
    factor >> (elapsed.0 / half_life).min(64)
}

/// Multiplies in two halves, because the full product has more than 128 bits.
fn multiply(value: u128, factor: u128) -> u128 {
    value / ONE * factor + value % ONE * factor / ONE
}
