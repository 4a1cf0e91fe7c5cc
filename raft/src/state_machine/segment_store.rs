//! Store of the closed segments of the history: a database of its own, which is in no snapshot.
//!
//! Each segment is written in one synced batch. The store may lack any of them: the head then
//! fetches them from other heads. So a corrupted database does not stop the head. It is renamed,
//! and the head continues with an empty one.

use std::collections::BTreeSet;
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::segment::{Record, Segment};
use super::{keys, segment_layout};
use crate::database::{Database, Kind, WriteBatch, storage};
use crate::disk;
use crate::error::{RaftError, io_error};
use crate::failpoints::{Failpoint, Failpoints};

/// The closed segments that this head has.
pub(crate) struct SegmentStore {
    dir: PathBuf,
    kind: Kind,
    failpoints: Failpoints,
    contents: Mutex<Contents>,
}

/// A database, and which segments it has.
struct Contents {
    db: Arc<Database>,
    /// No segment from this number on is stored.
    end: u64,
    /// The segments before `end` that are not stored.
    missing: BTreeSet<u64>,
    /// The stored segments that are not purged.
    retained: BTreeSet<u64>,
}

impl SegmentStore {
    /// Opens the store in `dir`, creating it if there is none.
    ///
    /// # Errors
    /// [`RaftError::Storage`] if the disk fails.
    pub(crate) fn open(
        dir: &Path,
        kind: Kind,
        failpoints: Failpoints,
    ) -> Result<SegmentStore, RaftError> {
        let contents = match Contents::open(dir, kind) {
            Err(error) if is_damage(&error) => Contents::replace(dir, kind, &error),
            opened => opened,
        };
        Ok(SegmentStore {
            dir: dir.to_owned(),
            kind,
            failpoints,
            contents: Mutex::new(contents?),
        })
    }

    /// The database, and the newest segment before `end` that it lacks.
    pub(crate) fn database(&self, end: u64) -> (Arc<Database>, Option<u64>) {
        let contents = self.lock();
        let newest = contents.missing(end).next_back();
        (contents.db.clone(), newest)
    }

    /// The newest segment before `end` that is not stored.
    pub(crate) fn newest_missing(&self, end: u64) -> Option<u64> {
        self.database(end).1
    }

    /// Number of segments before `end` that are not stored.
    pub(crate) fn missing_count(&self, end: u64) -> u64 {
        let contents = self.lock();
        let (known, later) = (
            contents.missing.len(),
            contents.missing.range(end..).count(),
        );
        (known - later) as u64 + end.saturating_sub(contents.end)
    }

    /// Reads a segment; `None` if it is not stored. Blocks.
    pub(crate) fn get(&self, number: u64) -> io::Result<Option<Segment>> {
        let db = self.lock().db.clone();
        db.read(|reader| segment_layout::segment(reader, number))
    }

    /// Stores a segment durably, unless it is stored already. Blocks.
    pub(crate) fn put(&self, number: u64, segment: &Segment) -> io::Result<()> {
        match segment {
            Segment::Retained(records) => {
                self.put_records(number, &records.iter().collect::<Vec<_>>())
            }
            Segment::Purged(jobs) => self.insert(number, false, |batch| {
                segment_layout::put_purged(batch, number, jobs);
            }),
        }
    }

    /// Like [`SegmentStore::put`], for a retained segment.
    pub(crate) fn put_records(&self, number: u64, records: &[&Record]) -> io::Result<()> {
        self.insert(number, true, |batch| {
            segment_layout::put_retained(batch, number, records);
        })
    }

    /// True if a segment before `end` is not purged yet.
    pub(crate) fn has_retained(&self, end: u64) -> bool {
        self.lock().retained.range(..end).next().is_some()
    }

    /// Purges the oldest retained segment if it is before `end`. Blocks.
    ///
    /// # Errors
    /// The segment is then skipped until the next start, so that it does not block the later ones.
    pub(crate) fn purge_oldest(&self, end: u64) -> io::Result<()> {
        let (db, number) = {
            let mut contents = self.lock();
            let Some(number) = contents.retained.range(..end).next().copied() else {
                return Ok(());
            };
            contents.retained.remove(&number);
            (contents.db.clone(), number)
        };
        let segment = db.read(|reader| segment_layout::segment(reader, number))?;
        let mut batch = WriteBatch::default();
        if let Some(Segment::Retained(records)) = segment {
            segment_layout::purge(&mut batch, number, &records);
        }
        db.write(batch, true)
    }

    /// Writes recent deletions to a table file, which starts the compaction that frees their space.
    /// Blocks.
    pub(crate) fn flush(&self) -> io::Result<()> {
        let db = self.lock().db.clone();
        db.flush()
    }

    /// Closes the files; every later read or write fails.
    pub(crate) fn close(&self) {
        self.lock().db.close();
    }

    fn insert(
        &self,
        number: u64,
        is_retained: bool,
        fill: impl Fn(&mut WriteBatch),
    ) -> io::Result<()> {
        if self.newest_missing(number + 1) != Some(number) {
            return Ok(());
        }
        self.failpoints.hit(Failpoint::SegmentWrite)?;
        let write = |db: &Database| {
            let mut batch = WriteBatch::default();
            fill(&mut batch);
            db.write(batch, true)
        };
        let db = self.lock().db.clone();
        let written = write(&db);
        let mut contents = self.lock();
        match written.map_err(|error| storage(&self.dir, error)) {
            // Another writer has replaced the database meanwhile.
            _ if !Arc::ptr_eq(&db, &contents.db) => write(&contents.db)?,
            Ok(()) => {}
            // After a compaction has found corruption, RocksDB rejects all writes.
            Err(error @ RaftError::Corrupted { .. }) => {
                db.close();
                *contents = Contents::replace(&self.dir, self.kind, &error).map_err(io_error)?;
                write(&contents.db)?;
            }
            Err(error) => return Err(io_error(error)),
        }
        contents.add(number, is_retained);
        drop(contents);
        self.failpoints.hit(Failpoint::SegmentSynced)
    }

    fn lock(&self) -> MutexGuard<'_, Contents> {
        self.contents.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Contents {
    fn open(dir: &Path, kind: Kind) -> Result<Contents, RaftError> {
        let db = Arc::new(Database::open(dir, kind)?);
        let synced = dir.parent().map_or(Ok(()), disk::sync_dir);
        synced.map_err(|error| storage(dir, error))?;
        let mut contents = Contents {
            db: db.clone(),
            end: 0,
            missing: BTreeSet::new(),
            retained: BTreeSet::new(),
        };
        let (from, to) = (keys::segment(0), keys::segment(u64::MAX));
        let scanned = db.scan(&from, &to, |key, status| {
            if let Some(number) = keys::parse_segment(key) {
                contents.add(number, status == segment_layout::RETAINED);
            }
            Ok(ControlFlow::Continue(()))
        });
        scanned.map_err(|error| storage(dir, error))?;
        Ok(contents)
    }

    /// Renames a damaged database, which must be closed, and creates an empty one.
    fn replace(dir: &Path, kind: Kind, error: &RaftError) -> Result<Contents, RaftError> {
        let mut names = (1..).map(|n: u32| dir.with_extension(format!("damaged-{n}")));
        let renamed = names.find(|name| !name.exists()).unwrap_or_default();
        tracing::error!(
            %error,
            renamed = %renamed.display(),
            "the history of this head is damaged, fetching it from other heads"
        );
        std::fs::rename(dir, &renamed).map_err(|error| storage(dir, error))?;
        Contents::open(dir, kind)
    }

    fn add(&mut self, number: u64, is_retained: bool) {
        self.missing.extend(self.end..number);
        self.missing.remove(&number);
        self.end = self.end.max(number + 1);
        self.retained.extend(is_retained.then_some(number));
    }

    fn missing(&self, end: u64) -> impl DoubleEndedIterator<Item = u64> {
        self.missing.range(..end).copied().chain(self.end..end)
    }
}

/// True unless the error is one of the disk itself, which an empty database would have too.
fn is_damage(error: &RaftError) -> bool {
    let is_disk_error = |reason: &str| {
        (reason.starts_with("IO error") || reason.contains("(os error"))
            && !reason.contains("No such file")
    };
    !matches!(error, RaftError::Storage { reason, .. } if is_disk_error(reason))
}
