//! Remembers searches of a group that found no node, so that a pass does not repeat them.

use alloc::vec::Vec;

use model::Resources;

const ENTRIES_MAX: usize = 64;

/// The failed searches of one pass. `Difficulty` is what makes a search harder besides the
/// resources.
pub(super) struct Misses<Difficulty>(Vec<(Resources, Difficulty)>);

impl<Difficulty: Ord> Misses<Difficulty> {
    pub(super) fn new() -> Self {
        Misses(Vec::new())
    }

    /// True if a search that was no harder than this one has failed.
    pub(super) fn covers(&self, needed: &Resources, difficulty: &Difficulty) -> bool {
        (self.0.iter()).any(|missed| needed.fits(&missed.0) && *difficulty >= missed.1)
    }

    pub(super) fn record(&mut self, needed: Resources, difficulty: Difficulty) {
        if self.0.len() < ENTRIES_MAX {
            self.0.push((needed, difficulty));
        }
    }

    pub(super) fn clear(&mut self) {
        self.0.clear();
    }
}
