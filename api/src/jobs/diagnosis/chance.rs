//! Whether chance explains that failures have something in common.

/// The share of random failures that may get an explanation.
pub(super) const SIGNIFICANCE: f64 = 0.001;

/// How many of some runs have failed.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Tally {
    pub(super) failed: u32,
    pub(super) succeeded: u32,
}

impl Tally {
    pub(super) fn of(failures: impl Iterator<Item = bool>) -> Tally {
        let mut tally = Tally::default();
        failures.for_each(|has_failed| tally.add(has_failed));
        tally
    }

    pub(super) fn add(&mut self, has_failed: bool) {
        self.failed += u32::from(has_failed);
        self.succeeded += u32::from(!has_failed);
    }

    /// The probability that as many runs, drawn from `all`, have at least as many failures:
    /// Fisher's exact test.
    pub(super) fn chance_among(self, all: Tally) -> f64 {
        let drawn = self.failed + self.succeeded;
        let ln_factorials =
            Vec::from_iter((0..=all.failed + all.succeeded).scan(0.0, |sum, number| {
                *sum += f64::from(number.max(1)).ln();
                Some(*sum)
            }));
        let ln_choose = |n: u32, k: u32| {
            ln_factorials[n as usize] - ln_factorials[k as usize] - ln_factorials[(n - k) as usize]
        };
        (self.failed..=drawn.min(all.failed))
            .map(|failed| {
                (ln_choose(all.failed, failed) + ln_choose(all.succeeded, drawn - failed)
                    - ln_choose(all.failed + all.succeeded, drawn))
                .exp()
            })
            .sum()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn chance_is_that_of_fishers_cups_of_tea() {
        let all = Tally {
            failed: 4,
            succeeded: 4,
        };
        for (failed, of_seventy) in [(4, 1.0), (3, 17.0), (0, 70.0)] {
            let chance = Tally {
                failed,
                succeeded: 4 - failed,
            }
            .chance_among(all);
            assert!((chance - of_seventy / 70.0).abs() < 1e-9);
        }
    }
}
