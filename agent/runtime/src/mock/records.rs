//! All records of the mock runtime, in memory and in an append-only file with one line per change.
//!
//! Starts, signals and exits are written to the file before they are visible. Created attempts are
//! not written, and a removal is written together with the next line: after a crash the agent
//! creates the attempt again, or has one unused record more. A change is a single write, so a crash
//! of the agent writes all of it or nothing. An incomplete last line, as after a power failure, is
//! ignored. The file is compacted when it is opened and when most lines are about removed records.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use agent_core::runtime_error::RuntimeError;
use model::AttemptId;
use serde::{Deserialize, Serialize};
use tokio::sync::Notify;

use super::record::MockRecord;

/// Compaction starts at this many lines plus four per record.
const LINES_SPARE: usize = 100_000;

/// The records, by attempt.
pub(super) struct MockRecords {
    path: PathBuf,
    file: File,
    lines: usize,
    entries: BTreeMap<AttemptId, Entry>,
    /// Removed from memory but not yet in the file.
    removed: Vec<AttemptId>,
}

struct Entry {
    record: MockRecord,
    /// Notified when the record changes or is removed.
    changed: Arc<Notify>,
}

/// A line of the file: the new value of an attempt's record, `None` if it was removed.
#[derive(Serialize, Deserialize)]
struct Line {
    attempt: AttemptId,
    record: Option<MockRecord>,
}

impl MockRecords {
    /// Reads the records from the file. Starts empty if the file does not exist.
    pub(super) fn open(path: PathBuf) -> Result<MockRecords, RuntimeError> {
        let disk_error = |source| RuntimeError::Io {
            path: path.clone(),
            source,
        };
        let text = match std::fs::read_to_string(&path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            read => read.map_err(disk_error)?,
        };
        let mut entries = BTreeMap::new();
        let complete = text.rsplit_once('\n').map_or("", |(complete, _)| complete);
        for line in complete.lines() {
            let line: Line = serde_json::from_str(line).map_err(|e| disk_error(e.into()))?;
            match line.record {
                Some(record) => entries.insert(line.attempt, Entry::new(record)),
                None => entries.remove(&line.attempt),
            };
        }
        let file = rewrite(&path, &entries).map_err(disk_error)?;
        let lines = entries.len();
        Ok(MockRecords {
            path,
            file,
            lines,
            entries,
            removed: Vec::new(),
        })
    }

    pub(super) fn get(&self, attempt: AttemptId) -> Option<&MockRecord> {
        self.entries.get(&attempt).map(|entry| &entry.record)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = &MockRecord> {
        self.entries.values().map(|entry| &entry.record)
    }

    /// Notified when the record changes or is removed.
    pub(super) fn changes(&self, attempt: AttemptId) -> Option<Arc<Notify>> {
        self.entries
            .get(&attempt)
            .map(|entry| entry.changed.clone())
    }

    /// Adds the record of a created attempt, in memory only.
    pub(super) fn insert(&mut self, record: MockRecord) {
        self.set(record);
    }

    /// Writes a changed record to the file, then to memory.
    pub(super) fn write(&mut self, record: MockRecord) -> Result<(), RuntimeError> {
        self.append(&record)?;
        self.set(record);
        Ok(())
    }

    fn set(&mut self, record: MockRecord) {
        match self.entries.get_mut(&record.attempt) {
            Some(entry) => {
                entry.record = record;
                entry.changed.notify_waiters();
            }
            None => {
                self.entries.insert(record.attempt, Entry::new(record));
            }
        }
    }

    /// Removes a record and notifies its waiters.
    pub(super) fn remove(&mut self, attempt: AttemptId) {
        if let Some(entry) = self.entries.remove(&attempt) {
            entry.changed.notify_waiters();
            self.removed.push(attempt);
        }
    }

    fn append(&mut self, record: &MockRecord) -> Result<(), RuntimeError> {
        let result = self.try_append(record);
        result.map_err(|source| RuntimeError::Io {
            path: self.path.clone(),
            source,
        })
    }

    fn try_append(&mut self, record: &MockRecord) -> io::Result<()> {
        if self.lines > 4 * self.entries.len() + LINES_SPARE {
            self.file = rewrite(&self.path, &self.entries)?;
            self.lines = self.entries.len();
            self.removed.clear();
        }
        let mut text = Vec::new();
        for attempt in &self.removed {
            write_line(&mut text, *attempt, None)?;
        }
        write_line(&mut text, record.attempt, Some(record))?;
        self.file.write_all(&text)?;
        self.lines += self.removed.len() + 1;
        self.removed.clear();
        Ok(())
    }
}

impl Entry {
    fn new(record: MockRecord) -> Entry {
        Entry {
            record,
            changed: Arc::default(),
        }
    }
}

fn write_line(
    text: &mut Vec<u8>,
    attempt: AttemptId,
    record: Option<&MockRecord>,
) -> io::Result<()> {
    #[derive(Serialize)]
    struct Borrowed<'a> {
        attempt: AttemptId,
        record: Option<&'a MockRecord>,
    }
    serde_json::to_writer(&mut *text, &Borrowed { attempt, record })?;
    text.push(b'\n');
    Ok(())
}

/// Compacts the file: replaces it by one that contains only these records.
fn rewrite(path: &Path, entries: &BTreeMap<AttemptId, Entry>) -> io::Result<File> {
    let new_path = path.with_extension("new");
    let mut text = Vec::new();
    for (attempt, entry) in entries {
        write_line(&mut text, *attempt, Some(&entry.record))?;
    }
    std::fs::write(&new_path, text)?;
    std::fs::rename(&new_path, path)?;
    File::options().append(true).open(path)
}
