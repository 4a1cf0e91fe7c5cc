//! Sets of task indices, stored as ranges with a common step.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;
use core::num::NonZeroU32;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

use crate::limits::{EXPANDED_INDICES_MAX, INDEX_RANGES_MAX, TASK_INDEX_MAX};

/// First and last index of a range.
type Range = (u32, u32);

/// A set of task indices. Its text form is that of Slurm: `1,4,10-20:2`.
///
/// Operations on two sets require that both are subsets of one array, so that they have the same
/// step. [`IndexSet::select`] accepts any set.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct IndexSet {
    /// The difference of any two indices is a multiple of it.
    step: NonZeroU32,
    /// In ascending order, more than one step apart.
    ranges: Vec<Range>,
}

impl Default for IndexSet {
    fn default() -> IndexSet {
        IndexSet::from_ranges(NonZeroU32::MIN, Vec::new())
    }
}

impl From<u32> for IndexSet {
    fn from(index: u32) -> IndexSet {
        IndexSet::from_ranges(NonZeroU32::MIN, [(index, index)].into())
    }
}

impl FromIterator<u32> for IndexSet {
    fn from_iter<I: IntoIterator<Item = u32>>(indices: I) -> IndexSet {
        let ranges = indices.into_iter().map(|index| (index, index));
        IndexSet::from_ranges(NonZeroU32::MIN, ranges.collect())
    }
}

impl IndexSet {
    /// Sorts ranges, and merges those that overlap or are adjacent.
    fn from_ranges(step: NonZeroU32, mut ranges: Vec<Range>) -> IndexSet {
        ranges.sort();
        ranges.dedup_by(|next, previous| {
            let is_adjacent = next.0 <= previous.1.saturating_add(step.get());
            if is_adjacent {
                previous.1 = previous.1.max(next.1);
            }
            is_adjacent
        });
        ranges.shrink_to_fit();
        IndexSet { step, ranges }
    }

    /// The indices in these ranges, with the step 1.
    pub fn of_ranges(ranges: impl IntoIterator<Item = core::ops::Range<u32>>) -> IndexSet {
        let ranges = ranges.into_iter().filter(|range| !range.is_empty());
        let ranges = ranges.map(|range| (range.start, range.end - 1));
        IndexSet::from_ranges(NonZeroU32::MIN, ranges.collect())
    }

    /// The indices from 0 until before `count`.
    pub fn below(count: u32) -> IndexSet {
        let range = count.checked_sub(1).map(|last| (0, last));
        IndexSet::from_ranges(NonZeroU32::MIN, range.into_iter().collect())
    }

    /// Number of indices that are lower than `index`.
    pub fn count_below(&self, index: u32) -> u64 {
        let ranges = self.ranges.iter().take_while(|(first, _)| *first < index);
        let lengths = ranges.map(|(first, last)| (*last.min(&(index - 1)) - first) / self.step + 1);
        lengths.map(u64::from).sum()
    }

    /// The distance between the indices of a range.
    pub fn step(&self) -> u32 {
        self.step.get()
    }

    /// Number of indices.
    pub fn len(&self) -> u64 {
        let len = |(first, last): &Range| u64::from(last.saturating_sub(*first) / self.step) + 1;
        self.ranges.iter().map(len).sum()
    }

    /// True if the set is empty.
    pub fn is_empty(&self) -> bool {
        self.ranges.is_empty()
    }

    /// Number of ranges, which determines the memory of the set.
    pub fn range_count(&self) -> usize {
        self.ranges.len()
    }

    /// The lowest and the highest index.
    pub fn bounds(&self) -> Option<(u32, u32)> {
        Some((self.ranges.first()?.0, self.ranges.last()?.1))
    }

    /// All indices in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = u32> {
        let ranges = self.ranges.iter();
        ranges.flat_map(|(first, last)| (*first..=*last).step_by(self.step() as usize))
    }

    /// True if the set contains the index.
    pub fn contains(&self, index: u32) -> bool {
        self.position(index).is_some()
    }

    /// The position of the range that contains the index.
    fn position(&self, index: u32) -> Option<usize> {
        let position = self.ranges.partition_point(|(_, last)| *last < index);
        let offset = index.checked_sub(self.ranges.get(position)?.0)?;
        (offset % self.step == 0).then_some(position)
    }

    /// Removes an index. Returns false if it was not in the set.
    pub fn remove(&mut self, index: u32) -> bool {
        let Some(position) = self.position(index) else {
            return false;
        };
        let (first, last) = self.ranges[position];
        let below = (first < index).then(|| (first, index - self.step()));
        let above = (index < last).then(|| (index.saturating_add(self.step()), last));
        self.ranges
            .splice(position..=position, below.into_iter().chain(above));
        true
    }

    /// Adds all indices of another set. Only the ranges between its bounds are visited.
    pub fn extend(&mut self, other: &IndexSet) {
        let Some((min, max)) = other.bounds() else {
            return;
        };
        self.step = other.step;
        let (min, max) = (
            min.saturating_sub(self.step()),
            max.saturating_add(self.step()),
        );
        let start = self.ranges.partition_point(|(_, last)| *last < min);
        let end = start + self.ranges[start..].partition_point(|(first, _)| *first <= max);
        let merged = [&self.ranges[start..end], &other.ranges].concat();
        self.ranges
            .splice(start..end, IndexSet::from_ranges(self.step, merged).ranges);
    }

    /// The given indices that are in this set.
    #[must_use]
    pub fn subset(&self, indices: impl IntoIterator<Item = u32>) -> IndexSet {
        let indices = indices.into_iter().filter(|index| self.contains(*index));
        IndexSet::from_ranges(self.step, indices.map(|index| (index, index)).collect())
    }

    /// The indices that are in both sets.
    #[must_use]
    pub fn intersection(&self, other: &IndexSet) -> IndexSet {
        self.within(&other.ranges)
    }

    /// The indices that are not in the other set.
    #[must_use]
    pub fn difference(&self, other: &IndexSet) -> IndexSet {
        let (mut gaps, mut start) = (Vec::new(), 0);
        for (first, last) in &other.ranges {
            gaps.extend((start < *first).then(|| (start, first - 1)));
            start = last.saturating_add(1);
        }
        gaps.push((start, u32::MAX));
        self.within(&gaps)
    }

    /// The intersection with a set that may have another step.
    ///
    /// # Errors
    /// If it has another step and more than [`EXPANDED_INDICES_MAX`] indices.
    pub fn select(&self, other: &IndexSet) -> Result<IndexSet, String> {
        let offset = |set: &IndexSet| set.bounds().map(|(min, _)| min % set.step);
        if other.step() == 1 || (other.step == self.step && offset(other) == offset(self)) {
            return Ok(self.intersection(other));
        }
        check_expanded(other.len())?;
        Ok(self.subset(other.iter()))
    }

    /// The indices that lie in one of the ascending intervals.
    fn within(&self, intervals: &[Range]) -> IndexSet {
        let mut ranges = Vec::new();
        for (first, last) in self.ranges.iter().copied() {
            let start = intervals.partition_point(|(_, to)| *to < first);
            for (from, to) in intervals[start..]
                .iter()
                .take_while(|(from, _)| *from <= last)
            {
                let low = from.saturating_sub(first).div_ceil(self.step());
                let high = last.min(*to).saturating_sub(first) / self.step;
                if low <= high {
                    ranges.push((first + low * self.step(), first + high * self.step()));
                }
            }
        }
        IndexSet::from_ranges(self.step, ranges)
    }
}

impl fmt::Display for IndexSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for (position, (first, last)) in self.ranges.iter().enumerate() {
            f.write_str(if position > 0 { "," } else { "" })?;
            match self.step() {
                _ if first == last => write!(f, "{first}")?,
                1 => write!(f, "{first}-{last}")?,
                step => write!(f, "{first}-{last}:{step}")?,
            }
        }
        Ok(())
    }
}

impl FromStr for IndexSet {
    type Err = String;

    /// Also accepts `start:stop:step`. An index that is named twice counts once.
    fn from_str(text: &str) -> Result<IndexSet, String> {
        if text.split(',').count() > INDEX_RANGES_MAX {
            return Err(format!("more than {INDEX_RANGES_MAX} ranges"));
        }
        let items: Vec<IndexSet> = text.split(',').map(parse_range).collect::<Result<_, _>>()?;
        let step = items
            .iter()
            .map(|item| item.step)
            .max()
            .unwrap_or(NonZeroU32::MIN);
        let ranges: Vec<Range> = items.iter().filter_map(IndexSet::bounds).collect();
        let has_one_step = items
            .iter()
            .all(|item| item.step == step || item.len() == 1)
            && ranges
                .windows(2)
                .all(|pair| pair[0].0 % step == pair[1].0 % step);
        if has_one_step {
            return Ok(IndexSet::from_ranges(step, ranges));
        }
        let (dense, sparse): (Vec<_>, Vec<_>) =
            items.into_iter().partition(|item| item.step() == 1);
        check_expanded(sparse.iter().map(IndexSet::len).sum())?;
        let expanded = sparse
            .iter()
            .flat_map(IndexSet::iter)
            .map(|index| (index, index));
        let ranges = dense.iter().filter_map(IndexSet::bounds).chain(expanded);
        Ok(IndexSet::from_ranges(NonZeroU32::MIN, ranges.collect()))
    }
}

/// Parses `7`, `1-10`, `1-10:2`, `1:10` or `1:10:2`.
fn parse_range(text: &str) -> Result<IndexSet, String> {
    let (first, rest) = text.split_once(['-', ':']).unwrap_or((text, text));
    let (last, step) = rest.split_once(':').unwrap_or((rest, "1"));
    let number = |digits: &str| {
        let number = digits
            .trim()
            .parse()
            .ok()
            .filter(|number| *number <= TASK_INDEX_MAX);
        number.ok_or_else(|| {
            format!("`{text:.40}` is not a number or a range of numbers from 0 to {TASK_INDEX_MAX}")
        })
    };
    let (first, last) = (number(first)?, number(last)?);
    let step = NonZeroU32::new(number(step)?).ok_or("the step must be at least 1")?;
    if first > last {
        return Err(format!("the range {first}-{last} ends before it begins"));
    }
    Ok(match last - (last - first) % step {
        last if last == first => first.into(),
        last => IndexSet::from_ranges(step, [(first, last)].into()),
    })
}

fn check_expanded(count: u64) -> Result<(), String> {
    if count <= EXPANDED_INDICES_MAX {
        return Ok(());
    }
    Err(format!(
        "a range with its own step can have at most {EXPANDED_INDICES_MAX} indices here"
    ))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use alloc::string::ToString;

    use super::*;

    fn set(text: &str) -> IndexSet {
        text.parse().unwrap()
    }

    #[test]
    fn bounds_are_exact_and_duplicates_count_once() {
        for (text, canonical, len) in [
            ("1-10:4", "1-9:4", 3),
            ("1:10:4", "1-9:4", 3),
            ("08-10", "8-10", 3),
            ("5-5", "5", 1),
            ("7,1,4", "1,4,7", 3),
            ("1-3,2,4", "1-4", 4),
            ("1-5:2,2", "1-3,5", 4),
            (
                "0-999999990:10,2000000000",
                "0-999999990:10,2000000000",
                100_000_001,
            ),
        ] {
            assert_eq!((&*set(text).to_string(), set(text).len()), (canonical, len));
        }
        for text in [
            "",
            "5-1",
            "1,",
            "-1",
            "1-2-3",
            "1-9:0",
            "a",
            "4294967295",
            "0-9999:2,1",
        ] {
            assert!(text.parse::<IndexSet>().is_err(), "{text}");
        }
    }

    #[test]
    fn operations_agree_with_bit_masks() {
        for all in [set("0-5"), set("2-17:3")] {
            let of = |mask: u32| {
                let bits = all.iter().zip(0..).filter(|(_, bit)| mask >> bit & 1 == 1);
                all.subset(bits.map(|(index, _)| index))
            };
            for (a, b) in (0..64).flat_map(|a| (0..64).map(move |b| (a, b))) {
                assert_eq!(of(a).intersection(&of(b)), of(a & b));
                assert_eq!(of(a).difference(&of(b)), of(a & !b));
                let mut union = of(a);
                union.extend(&of(b));
                assert_eq!(union, of(a | b));
                assert!(of(b).iter().all(|index| union.remove(index)));
                assert_eq!(union, of(a & !b));
                assert_eq!(union.len(), u64::from((a & !b).count_ones()));
            }
        }
    }

    #[test]
    fn selection_may_have_another_step() {
        let selected = |text| set("1-21:4").select(&set(text)).unwrap().to_string();
        assert_eq!(
            ["2-14", "1-21:5", "2-22:4"].map(selected),
            ["5-13:4", "1,21", ""]
        );
    }
}
