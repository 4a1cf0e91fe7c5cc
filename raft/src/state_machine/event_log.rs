//! Writes the events of log entries, and removes old ones by number of entries and by size. They
//! are in every snapshot.

use std::collections::VecDeque;
use std::ops::ControlFlow;

use model::EventBatch;

use super::keys;
use crate::codec;
use crate::database::{Database, WriteBatch};
use crate::limits;

/// The retained events.
pub(crate) struct EventLog {
    /// The first log index whose events are retained.
    pub(crate) first_index: u64,
    /// Consecutive groups of entries, oldest first: the index after each, and its bytes.
    groups: VecDeque<(u64, usize)>,
}

impl EventLog {
    /// Measures the events in a database.
    pub(crate) fn load(db: &Database, first_index: u64) -> EventLog {
        let groups = VecDeque::new();
        let mut log = EventLog {
            first_index,
            groups,
        };
        let (from, to) = (keys::event(first_index), keys::event(u64::MAX));
        let scanned = db.scan(&from, &to, |key, value| {
            log.count(keys::parse_event(key).unwrap_or(0), value.len());
            Ok(ControlFlow::Continue(()))
        });
        if let Err(error) = scanned {
            tracing::error!(%error, "cannot read the retained events");
        }
        log
    }

    /// Writes the events of an entry.
    pub(crate) fn append(&mut self, batch: &mut WriteBatch, events: &EventBatch) {
        let encoded = model::format::encode(events);
        self.count(events.index.0, encoded.len());
        batch.put(keys::event(events.index.0), encoded);
    }

    /// Removes the events beyond the limits. `applied` is the last applied entry.
    pub(crate) fn compact(&mut self, batch: &mut WriteBatch, applied: u64) {
        let mut floor = applied.saturating_sub(limits::EVENTS_RETAINED);
        if floor < self.first_index + limits::EVENTS_COMPACT_INTERVAL {
            floor = self.first_index;
        }
        let mut bytes: usize = self.groups.iter().map(|(_, bytes)| bytes).sum();
        while let Some(&(end, size)) = self.groups.front()
            && (end <= floor || bytes > limits::EVENTS_BYTES_MAX)
        {
            (floor, bytes) = (floor.max(end), bytes - size);
            self.groups.pop_front();
        }
        if floor > self.first_index {
            batch.delete_range(keys::event(self.first_index), keys::event(floor));
            let key = keys::FIRST_EVENT_INDEX;
            batch.put(key, codec::encode(key, &floor));
            self.first_index = floor;
        }
    }

    fn count(&mut self, index: u64, bytes: usize) {
        match self.groups.back_mut() {
            Some(group) if group.1 < limits::EVENTS_COMPACT_BYTES => {
                *group = (index + 1, group.1 + bytes);
            }
            Some(_) | None => self.groups.push_back((index + 1, bytes)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn few_large_entries_are_removed_by_size() {
        let mut log = EventLog {
            first_index: 0,
            groups: VecDeque::new(),
        };
        for index in 0..10 {
            log.count(index, limits::EVENTS_BYTES_MAX / 4);
            log.compact(&mut WriteBatch::default(), index);
            assert_eq!(log.first_index, index.saturating_sub(3));
        }
    }
}
