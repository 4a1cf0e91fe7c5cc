//! Means, quantiles and conversions of numbers.

use model::Millis;

/// The arithmetic mean; 0 without values.
pub(crate) fn mean(values: impl IntoIterator<Item = f64>) -> f64 {
    let add = |(sum, count), value| (sum + value, count + 1.0);
    let (sum, count): (f64, f64) = values.into_iter().fold((0.0, 0.0), add);
    sum / count.max(1.0)
}

/// The smallest value that `percent` of the values do not exceed (nearest rank).
pub(crate) fn percentile(values: impl IntoIterator<Item = f64>, percent: usize) -> Option<f64> {
    let mut values: Vec<f64> = values.into_iter().collect();
    values.sort_unstable_by(f64::total_cmp);
    let rank = (values.len() * percent).div_ceil(100);
    values.get(rank.saturating_sub(1)).copied()
}

/// Jain's fairness index: 1 if all values are equal, 1/n if one of n has everything.
pub(crate) fn jain_index(values: &[f64]) -> f64 {
    let squares = mean(values.iter().map(|value| value * value));
    match squares > 0.0 {
        true => mean(values.iter().copied()).powi(2) / squares,
        false => 1.0,
    }
}

pub(crate) fn seconds(length: Millis) -> f64 {
    length.0 as f64 / 1000.0
}

/// The nearest whole number that is not negative.
#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "the cast saturates"
)]
pub fn round(number: f64) -> u64 {
    number.round() as u64
}
