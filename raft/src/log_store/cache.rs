//! In-memory state of the log: its bounds, the vote, and the newest entries.
//!
//! An entry is cached from the moment it is appended until it is on disk, or longer. The cached
//! entries are consecutive and end with the log's last entry; earlier ones are on disk.

use std::collections::VecDeque;
use std::io;

use openraft::EntryPayload;

use crate::error::io_error;
use crate::limits;
use crate::types::{Entry, LogId, Vote};

#[derive(Default)]
pub(crate) struct Cache {
    /// The last purged entry.
    pub(crate) purged: Option<LogId>,
    /// The last entry, or `purged` if the log is empty.
    pub(crate) last: Option<LogId>,
    /// The last vote on disk.
    pub(crate) vote: Option<Vote>,
    /// The last saved committed entry.
    pub(crate) committed: Option<LogId>,
    /// Entries below this index are on disk.
    durable_below: u64,
    /// First index of the log; 0 unless gaps are allowed.
    first_index: u64,
    entries: VecDeque<Entry>,
    bytes: usize,
}

/// Where to read the next entries of a range.
pub(crate) enum CachedRange {
    /// The range has no more entries.
    Nothing,
    /// Cached entries; more may follow.
    Cached(Vec<Entry>),
    /// Entries `from..below` are on disk.
    OnDisk { from: u64, below: u64 },
}

impl Cache {
    pub(crate) fn loaded(purged: Option<LogId>, last: Option<LogId>) -> Cache {
        let last = last.or(purged);
        let durable_below = next(last.as_ref());
        Cache {
            purged,
            last,
            durable_below,
            ..Cache::default()
        }
    }

    /// Appends entries. `allow_gaps` lets an empty log begin at any index.
    ///
    /// # Errors
    /// If the entries leave a gap: entries after a gap would look replicated although they are not.
    pub(crate) fn append(&mut self, entries: &[Entry], allow_gaps: bool) -> io::Result<()> {
        let any_start = allow_gaps && self.last.is_none();
        let first = match entries.first() {
            Some(first) if any_start => first.log_id.index,
            Some(_) | None => next(self.last.as_ref()),
        };
        for (expected, entry) in (first..).zip(entries) {
            if entry.log_id.index != expected {
                let found = entry.log_id.index;
                return Err(io_error(format!(
                    "log entry {found} does not follow: expected {expected}"
                )));
            }
        }
        if any_start {
            self.first_index = first;
        }
        for entry in entries {
            self.bytes += size(entry);
            self.last = Some(entry.log_id);
            self.entries.push_back(entry.clone());
        }
        Ok(())
    }

    /// Records that entries up to `last` are on disk, and evicts the oldest of them above the
    /// limit.
    pub(crate) fn flushed(&mut self, last: LogId) {
        // If the entry was replaced meanwhile, the replacement is not on disk yet: its own write
        // reports it later.
        let unchanged = self
            .get(last.index)
            .is_none_or(|entry| entry.log_id == last);
        if unchanged {
            let end = next(self.last.as_ref());
            self.durable_below = self.durable_below.max(last.index + 1).min(end);
        }
        while let Some(oldest) = self.entries.front() {
            let over_limit = self.entries.len() > limits::CACHE_ENTRIES_MAX
                || self.bytes > limits::CACHE_BYTES_MAX;
            if !over_limit || oldest.log_id.index >= self.durable_below {
                break;
            }
            self.bytes -= size(oldest);
            self.entries.pop_front();
        }
    }

    /// Removes all entries after `last`.
    pub(crate) fn truncate(&mut self, last: Option<LogId>) {
        let end = next(last.as_ref());
        if end >= next(self.last.as_ref()) {
            return;
        }
        while self
            .entries
            .back()
            .is_some_and(|entry| entry.log_id.index >= end)
        {
            if let Some(entry) = self.entries.pop_back() {
                self.bytes -= size(&entry);
            }
        }
        self.last = last.or(self.purged);
        self.durable_below = self.durable_below.min(end);
    }

    /// Removes all entries up to `upto`. A log that ends before `upto` continues after it.
    pub(crate) fn purge(&mut self, upto: LogId) {
        while self
            .entries
            .front()
            .is_some_and(|entry| entry.log_id.index <= upto.index)
        {
            if let Some(entry) = self.entries.pop_front() {
                self.bytes -= size(&entry);
            }
        }
        self.purged = Some(upto);
        if self.last.is_none_or(|last| last.index <= upto.index) {
            self.last = Some(upto);
            self.durable_below = self.durable_below.max(upto.index + 1);
        }
    }

    /// The next entries of `start..end`: the first one always, further ones up to `bytes`.
    pub(crate) fn read_range(&self, start: u64, end: u64, bytes: usize) -> CachedRange {
        let start = start.max(next(self.purged.as_ref())).max(self.first_index);
        let end = end.min(next(self.last.as_ref()));
        if start >= end {
            return CachedRange::Nothing;
        }
        let first = self.entries.front().map(|entry| entry.log_id.index);
        match first {
            Some(first) if start >= first => {
                let skip = usize::try_from(start - first).unwrap_or(usize::MAX);
                let mut budget = bytes;
                let mut batch = Vec::new();
                for entry in self.entries.iter().skip(skip) {
                    let size = size(entry);
                    if entry.log_id.index >= end || (!batch.is_empty() && size > budget) {
                        break;
                    }
                    budget = budget.saturating_sub(size);
                    batch.push(entry.clone());
                }
                CachedRange::Cached(batch)
            }
            Some(first) => CachedRange::OnDisk {
                from: start,
                below: end.min(first),
            },
            None => CachedRange::OnDisk {
                from: start,
                below: end,
            },
        }
    }

    fn get(&self, index: u64) -> Option<&Entry> {
        let first = self.entries.front()?.log_id.index;
        let at = usize::try_from(index.checked_sub(first)?).ok()?;
        self.entries.get(at)
    }
}

/// The index after `last`.
pub(crate) fn next(last: Option<&LogId>) -> u64 {
    last.map_or(0, |last| last.index + 1)
}

/// Approximate memory use of an entry.
pub(crate) fn size(entry: &Entry) -> usize {
    let payload = match &entry.payload {
        EntryPayload::Blank => 0,
        EntryPayload::Normal(proposal) => proposal.command.0.len(),
        EntryPayload::Membership(_) => 256,
    };
    payload + 64
}
