//! Bounded journals of what has changed, from which the scheduler updates its view of the state.

use core::mem;
use rpds::ListSync as List;

/// A journal has at least this many entries, and at most twice as many.
const ENTRIES_MIN: usize = 4_096;

/// The ids of what changed last. Derived: revisions of different heads, or of a state that was
/// loaded again, cannot be compared.
#[derive(Clone)]
pub struct Journal<Id> {
    revision: usize,
    /// Both lists are newest first.
    recent: List<Id>,
    older: List<Id>,
}

impl<Id> Default for Journal<Id> {
    fn default() -> Self {
        Journal {
            revision: 0,
            recent: List::default(),
            older: List::default(),
        }
    }
}

impl<Id: Copy> Journal<Id> {
    /// The number of changes so far.
    pub fn revision(&self) -> usize {
        self.revision
    }

    /// What changed after a revision, with repetitions; `None` if anything may have.
    pub fn since(&self, revision: usize) -> Option<impl Iterator<Item = Id>> {
        let count = self.revision.checked_sub(revision)?;
        let ids = self.recent.iter().chain(&self.older).copied();
        (count <= self.recent.len() + self.older.len()).then(|| ids.take(count))
    }

    pub(crate) fn record(&mut self, id: Id) {
        if self.recent.len() == ENTRIES_MIN {
            self.older = mem::take(&mut self.recent);
        }
        self.recent.push_front_mut(id);
        self.revision += 1;
    }

    /// Records a change that can affect everything.
    pub(crate) fn record_all(&mut self) {
        *self = Journal {
            revision: self.revision + 1,
            ..Journal::default()
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reader_gets_every_change_or_learns_that_it_missed_some() {
        let mut journal = Journal::default();
        let count = 3 * ENTRIES_MIN + 5;
        (0..count).for_each(|id| journal.record(id));
        let changes = journal.since(count - ENTRIES_MIN).expect("in the journal");
        assert!(changes.eq((count - ENTRIES_MIN..count).rev()));
        assert!(journal.since(0).is_none() && journal.since(count + 1).is_none());
        journal.record_all();
        assert!(journal.since(count).is_none());
        assert_eq!(journal.since(count + 1).map(Iterator::count), Some(0));
    }
}
