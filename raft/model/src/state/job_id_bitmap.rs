//! A persistent set of job ids, stored as a sparse bitmap.
//!
//! Job ids are consecutive, so one tree node holds 64 of them. A long queue takes a fiftieth of the
//! memory of a plain tree set, and an update copies that much less.

use core::ops::{Bound, RangeBounds};

use rpds::RedBlackTreeMapSync as Map;

use crate::id::JobId;

/// Ids per word of the bitmap.
pub(super) const WORD_BITS: u64 = u64::BITS as u64;

/// A persistent, ordered set of job ids.
#[derive(Clone, Default)]
pub struct JobIdBitmap {
    /// Bitmaps of the 64 ids from `64 * key`. No word is zero.
    words: Map<u64, u64>,
    len: usize,
}

/// Iterates over the ids in one word.
#[derive(Clone)]
struct WordIter {
    first: u64,
    remaining: u64,
}

impl JobIdBitmap {
    /// Number of ids.
    pub fn len(&self) -> usize {
        self.len
    }

    /// True if the set is empty.
    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    /// True if the set contains the job.
    pub fn contains(&self, job: JobId) -> bool {
        let word = self.words.get(&(job.0 / WORD_BITS));
        word.is_some_and(|word| word & bit(job) != 0)
    }

    /// The lowest id.
    pub fn first(&self) -> Option<JobId> {
        self.iter().next()
    }

    /// The lowest id above `job`.
    pub fn after(&self, job: JobId) -> Option<JobId> {
        self.range((Bound::Excluded(job), Bound::Unbounded)).next()
    }

    /// All ids in ascending order.
    pub fn iter(&self) -> impl DoubleEndedIterator<Item = JobId> {
        self.range(..)
    }

    /// Ids in a range, in ascending order.
    pub fn range(&self, range: impl RangeBounds<JobId>) -> impl DoubleEndedIterator<Item = JobId> {
        let word_bound = |bound: Bound<&JobId>| match bound {
            Bound::Included(job) | Bound::Excluded(job) => Bound::Included(job.0 / WORD_BITS),
            Bound::Unbounded => Bound::Unbounded,
        };
        let words = (
            word_bound(range.start_bound()),
            word_bound(range.end_bound()),
        );
        let words = self.words.range(words);
        let jobs = words.flat_map(|(index, word)| WordIter {
            first: index * WORD_BITS,
            remaining: *word,
        });
        jobs.filter(move |job| range.contains(job))
    }

    pub(crate) fn insert(&mut self, job: JobId) {
        if self.contains(job) {
            return;
        }
        self.len += 1;
        match self.words.get_mut(&(job.0 / WORD_BITS)) {
            Some(word) => *word |= bit(job),
            None => self.words.insert_mut(job.0 / WORD_BITS, bit(job)),
        }
    }

    /// Adds all ids of another set.
    pub(crate) fn extend(&mut self, other: &JobIdBitmap) {
        for (index, word) in &other.words {
            let current = self.words.get(index).copied().unwrap_or(0);
            if word & !current != 0 {
                self.len += (word & !current).count_ones() as usize;
                self.words.insert_mut(*index, word | current);
            }
        }
    }

    pub(crate) fn remove(&mut self, job: JobId) {
        if !self.contains(job) {
            return;
        }
        self.len -= 1;
        let index = job.0 / WORD_BITS;
        if let Some(word) = self.words.get_mut(&index) {
            *word &= !bit(job);
            if *word == 0 {
                self.words.remove_mut(&index);
            }
        }
    }
}

pub(super) fn bit(job: JobId) -> u64 {
    1 << (job.0 % WORD_BITS)
}

impl Iterator for WordIter {
    type Item = JobId;

    fn next(&mut self) -> Option<JobId> {
        let job = (self.remaining != 0)
            .then(|| JobId(self.first + u64::from(self.remaining.trailing_zeros())))?;
        self.remaining &= !bit(job);
        Some(job)
    }
}

impl DoubleEndedIterator for WordIter {
    fn next_back(&mut self) -> Option<JobId> {
        let job =
            (self.remaining != 0).then(|| JobId(self.first + u64::from(self.remaining.ilog2())))?;
        self.remaining &= !bit(job);
        Some(job)
    }
}

#[cfg(test)]
mod tests {
    use alloc::collections::BTreeSet;
    use alloc::vec::Vec;

    use super::*;

    /// Ids at both ends of words, between them, and at the end of the number range.
    fn numbers() -> impl Iterator<Item = JobId> {
        let mixed = (0..200_u64).map(|step| step * 37 % 200);
        mixed
            .chain([u64::MAX - 64, u64::MAX - 1, u64::MAX])
            .map(JobId)
    }

    fn set_and_model() -> (JobIdBitmap, BTreeSet<JobId>) {
        let (mut set, mut model) = (JobIdBitmap::default(), BTreeSet::new());
        for job in numbers() {
            set.insert(job);
            set.insert(job);
            model.insert(job);
            assert_eq!(set.len(), model.len());
        }
        for job in numbers().filter(|job| job.0 % 3 == 0) {
            set.remove(job);
            set.remove(job);
            model.remove(&job);
            assert_eq!(set.len(), model.len());
        }
        (set, model)
    }

    #[test]
    fn behaves_like_a_btree_set() {
        let (mut set, model) = set_and_model();
        assert!(numbers().all(|job| set.contains(job) == model.contains(&job)));
        assert!(set.iter().eq(model.iter().copied()));
        assert!(set.iter().rev().eq(model.iter().copied().rev()));
        let snapshot = set.clone();
        for job in numbers() {
            set.remove(job);
        }
        assert!(set.is_empty() && set.words.is_empty());
        assert!(snapshot.iter().eq(model.iter().copied()), "a clone stays");
    }

    #[test]
    fn ranges_match_a_btree_set() {
        let (set, model) = set_and_model();
        let ends = [0, 1, 62, 63, 64, 65, 127, 128, 199, u64::MAX - 1, u64::MAX].map(JobId);
        for (index, from) in ends.into_iter().enumerate() {
            for to in ends.into_iter().skip(index + 1) {
                let bounds = [
                    (Bound::Included(from), Bound::Excluded(to)),
                    (Bound::Excluded(from), Bound::Included(to)),
                    (Bound::Unbounded, Bound::Included(to)),
                    (Bound::Excluded(from), Bound::Unbounded),
                ];
                for bounds in bounds {
                    let actual: Vec<JobId> = set.range(bounds).collect();
                    let expected: Vec<JobId> = model.range(bounds).copied().collect();
                    assert_eq!(actual, expected, "{bounds:?}");
                    assert!(set.range(bounds).rev().eq(expected.into_iter().rev()));
                }
            }
        }
    }
}
