//! The fixed-point decay of usage, against sums in floating point.

use model::limits::TIME_LIMIT_MAX;
use model::scheduling::decay::{DecayedUsage, FRACTION_BITS};
use model::{Bytes, MilliCpus, Millis, Resources, Timestamp};
use simulation::rng::Rng;

use crate::for_each_case;

#[test]
fn average_equals_the_sum_over_all_steps() {
    for_each_case(500, |rng| {
        let half_life = Millis(rng.choose([1_000, 3_600_000, 604_800_000, TIME_LIMIT_MAX.0]));
        let steps = rng.choose([1, 30, 1_000]);
        let step = 1 + rng.below(half_life.0 / steps);
        let factor = (-(step as f64) / half_life.0 as f64).exp2();
        let added = -(-(step as f64) / half_life.0 as f64 * std::f64::consts::LN_2).exp_m1();
        let (mut usage, mut now) = (DecayedUsage::default(), Timestamp(rng.below(1 << 41)));
        let (mut sum, mut largest) = ([0.0; 3], [0.0_f64; 3]);
        for _ in 0..200 {
            if rng.chance(10) {
                usage.set_allocated(resources(rng), now, half_life);
            }
            now = now.plus(Millis(step));
            let average = usage.average(now, half_life).map(to_float);
            for (index, amount) in usage.allocated().amounts().into_iter().enumerate() {
                sum[index] = sum[index] * factor + amount as f64 * added;
                largest[index] = largest[index].max(amount as f64);
                let tolerance = 1e-12 * sum[index] + 1e-15 * largest[index];
                let is_near = (average[index] - sum[index]).abs() <= tolerance;
                assert!(is_near, "{average:?}, not {sum:?}");
            }
        }
    });
}

/// Overflows would panic, because tests have overflow checks.
#[test]
fn average_stays_between_its_extremes_at_any_values() {
    for_each_case(2_000, |rng| {
        let (mut usage, mut largest) = (DecayedUsage::default(), Resources::default());
        for _ in 0..10 {
            // Time can go back, and the half-life can change.
            let (now, half_life) = (Timestamp(extreme(rng)), Millis(extreme(rng)));
            let allocated = resources(rng);
            let before = usage.average(now, half_life);
            usage.set_allocated(allocated, now, half_life);
            assert_eq!(usage.average(now, half_life), before);
            largest = largest.max(&allocated);
            let later = usage.average(Timestamp(extreme(rng)), half_life);
            for (average, largest) in later.into_iter().zip(largest.amounts()) {
                assert!(average <= u128::from(largest) << FRACTION_BITS);
            }
        }
    });
}

fn resources(rng: &mut Rng) -> Resources {
    Resources {
        cpu: MilliCpus(extreme(rng)),
        memory: Bytes(extreme(rng)),
        gpus: extreme(rng).try_into().unwrap_or(u32::MAX),
        ..Resources::default()
    }
}

/// A number of any magnitude.
fn extreme(rng: &mut Rng) -> u64 {
    let any = rng.bits() >> rng.below(64);
    rng.choose([0, 1, u64::MAX, any, any, any])
}

fn to_float(value: u128) -> f64 {
    value as f64 / (1_u64 << FRACTION_BITS) as f64
}
