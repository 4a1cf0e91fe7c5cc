//! Lists of task indices, such as `1-9:2,20`.
//!
//! `model` has a parser of the same syntax, but this package must not import it. The end-to-end
//! tests check that both agree.

use api_types::jobs::{Job, JobState};

/// The indices from `first` to at most `last`.
#[derive(Clone, Copy, Debug)]
pub struct IndexRange {
    /// The lowest index.
    pub first: u32,
    /// No index is higher.
    pub last: u32,
    /// The distance between two indices, at least 1.
    pub step: u32,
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

/// The indices of a list that an array has in some states. Unordered, and may repeat.
pub fn task_indices(
    job: &Job,
    list: &str,
    in_state: impl Fn(JobState) -> bool,
) -> impl Iterator<Item = u32> {
    let selected = parse(list).unwrap_or_default();
    let groups = job.array.iter().flat_map(|array| &array.states);
    let groups = groups.filter(move |group| in_state(group.state));
    let ranges = groups
        .filter_map(|group| parse(group.indices.as_deref()?))
        .flatten();
    ranges.flat_map(move |range| {
        selected
            .clone()
            .into_iter()
            .flat_map(move |other| range.intersection(other))
    })
}
