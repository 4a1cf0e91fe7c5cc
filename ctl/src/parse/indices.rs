//! Lists of task indices, such as `1-9:2,20`.
//!
//! `model` has a parser of the same syntax, but this package must not import it. The end-to-end
//! tests check that both agree.

/// The indices from `first` to at most `last`.
#[derive(Clone, Copy, Debug)]
pub struct IndexRange {
    first: u32,
    last: u32,
    step: u32,
}

/// Parses a list; `None` if it is invalid.
pub fn parse(text: &str) -> Option<Vec<IndexRange>> {
    let range = |text: &str| {
        let (first, rest) = text.split_once(['-', ':']).unwrap_or((text, text));
        let (last, step) = rest.split_once(':').unwrap_or((rest, "1"));
        let number = |digits: &str| digits.trim().parse().ok();
        let (first, last, step) = (number(first)?, number(last)?, number(step)?);
        (first <= last && step > 0).then_some(IndexRange { first, last, step })
    };
    text.split(',').map(range).collect()
}

impl IndexRange {
    /// The indices that are in both ranges.
    pub fn intersection(self, other: IndexRange) -> impl Iterator<Item = u32> {
        let skipped = other.first.saturating_sub(self.first).div_ceil(self.step);
        let first = self.first.saturating_add(skipped.saturating_mul(self.step));
        let indices = (first..=self.last.min(other.last)).step_by(self.step as usize);
        indices.filter(move |index| (index - other.first).is_multiple_of(other.step))
    }
}
