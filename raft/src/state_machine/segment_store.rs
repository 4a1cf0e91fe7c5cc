//! Store of the closed segments of the history: a database of its own, which is in no snapshot.
//!
//! Each segment is written in one synced batch. The store may lack any of them: the head then
//! fetches them from other heads. A corrupted database therefore does not stop the head. It is
//! renamed, and the head continues with an empty one.
//!
//! After a restore from backups of different times, the store can have segments that are not those
//! of the log. They are deleted; if no segment matches the log, the database is renamed too.

use std::collections::BTreeSet;
use std::io;
use std::ops::{ControlFlow, Range};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use super::catalog::Catalog;
use super::segment::{Checksums, Record, Segment, Stage, decode};
use super::segment_layout::Header;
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
    /// The stored segments of [`Stage::Complete`].
    complete: BTreeSet<u64>,
    /// The stored segments of [`Stage::JobsPurged`].
    jobs_purged: BTreeSet<u64>,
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

    /// The segments before `end` that are not stored, in ascending order.
    pub(crate) fn missing_ranges(&self, end: u64) -> Vec<Range<u64>> {
        let contents = self.lock();
        let known = contents.missing.range(..end).map(|at| *at..at + 1);
        let mut ranges: Vec<Range<u64>> = Vec::new();
        for range in known.chain(Some(contents.end..end).filter(|it| !it.is_empty())) {
            match ranges.last_mut() {
                Some(last) if last.end == range.start => last.end = range.end,
                Some(_) | None => ranges.push(range),
            }
        }
        ranges
    }

    /// Reads a segment; `None` if it is not stored. Blocks.
    pub(crate) fn get(&self, number: u64) -> io::Result<Option<(Checksums, Segment)>> {
        let db = self.lock().db.clone();
        db.read(|reader| segment_layout::segment(reader, number))
    }

    /// Stores a segment of another head durably, unless it is stored already. Blocks.
    ///
    /// # Errors
    /// Also if it is not the segment that the catalog has under this number.
    pub(crate) fn put(
        &self,
        catalog: &Catalog,
        number: u64,
        (checksums, segment): &(Checksums, Segment),
    ) -> io::Result<()> {
        // The catalog does not know purged segments, but each successor has the checksum too.
        let expected = match catalog.checksum(number) {
            None => self
                .checksums(number.saturating_add(1))?
                .map(|it| it.before),
            known => known,
        };
        if expected.is_some_and(|it| it != checksums.after) || !segment.matches(*checksums) {
            return Err(io_error("the segment has a wrong checksum"));
        }
        match segment {
            Segment::Complete(records) => {
                self.put_records(number, *checksums, &records.iter().collect::<Vec<_>>())
            }
            Segment::JobsPurged(jobs, records) => {
                self.insert(number, (Stage::JobsPurged, *checksums), |batch| {
                    segment_layout::put_purged(batch, number, jobs);
                    segment_layout::put_accounting(batch, number, records.iter());
                })
            }
            Segment::AllPurged(jobs) => {
                self.insert(number, (Stage::AllPurged, *checksums), |batch| {
                    segment_layout::put_purged(batch, number, jobs);
                })
            }
        }
    }

    /// Stores a complete segment durably, unless it is stored already. Blocks.
    pub(crate) fn put_records(
        &self,
        number: u64,
        checksums: Checksums,
        records: &[&Record],
    ) -> io::Result<()> {
        self.replace_if_damaged(self.delete_if_different(number, checksums))?;
        self.insert(number, (Stage::Complete, checksums), |batch| {
            segment_layout::put_complete(batch, number, records);
        })
    }

    /// Deletes the segments that are not those of the catalog. Blocks.
    ///
    /// This includes all that the catalog has not closed: their checksums do not say whether the
    /// log continues with them. If it does, as after a power loss, it yields them again. An empty
    /// catalog deletes nothing, because a snapshot may be about to replace it.
    pub(crate) fn verify(&self, catalog: &Catalog) -> io::Result<()> {
        let open = catalog.open();
        if open.number == 0 && open.records == 0 {
            return Ok(());
        }
        let end = self.matching_end(catalog);
        self.replace_if_damaged(end.and_then(|end| self.delete_from(end)))
    }

    /// True if the catalog has purged a segment further than the store.
    pub(crate) fn needs_purge(&self, catalog: &Catalog) -> bool {
        self.lock().next_to_purge(catalog).is_some()
    }

    /// Purges one segment as far as the catalog has. Blocks.
    ///
    /// # Errors
    /// The segment is then skipped until the next start, so that it does not block the later ones.
    pub(crate) fn purge_next(&self, catalog: &Catalog) -> io::Result<()> {
        let (db, number, stage) = {
            let mut contents = self.lock();
            let Some((number, stage)) = contents.next_to_purge(catalog) else {
                return Ok(());
            };
            contents.complete.remove(&number);
            contents.jobs_purged.remove(&number);
            contents.add(number, stage);
            (contents.db.clone(), number, stage)
        };
        let batch = db.read(|reader| segment_layout::purge(reader, number, stage))?;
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

    /// The checksums of a segment; `None` if it is not stored.
    fn checksums(&self, number: u64) -> io::Result<Option<Checksums>> {
        let (db, missing) = self.database(number.saturating_add(1));
        if missing == Some(number) {
            return Ok(None);
        }
        let key = keys::segment(number);
        let header = db.read(|reader| segment_layout::get::<Header>(reader, &key))?;
        Ok(header.map(|(_, checksums)| checksums))
    }

    /// The number from which on no stored segment is one of the catalog. The checksum of a segment
    /// covers the earlier ones.
    ///
    /// # Errors
    /// Also if segments differ from the catalog and none matches it.
    fn matching_end(&self, catalog: &Catalog) -> io::Result<u64> {
        let open = catalog.open().number;
        let (stored_end, mut end) = (self.lock().end, open);
        for number in (0..stored_end.min(open)).rev() {
            let Some(expected) = catalog.checksum(number) else {
                break;
            };
            match self.checksums(number)? {
                Some(stored) if stored.after == expected => return Ok(end),
                Some(_) => end = number,
                None => {}
            }
        }
        if end < open {
            return Err(of_another_history(end));
        }
        Ok(end)
    }

    /// Deletes a segment and the later ones if it is stored with other checksums.
    ///
    /// # Errors
    /// Also if no earlier segment is known to be right.
    fn delete_if_different(&self, number: u64, checksums: Checksums) -> io::Result<()> {
        match self.checksums(number)?.filter(|it| *it != checksums) {
            None => Ok(()),
            Some(it) if number > 0 && it.before == checksums.before => self.delete_from(number),
            Some(_) => Err(of_another_history(number)),
        }
    }

    /// Deletes the segments from `first` on. The oldest is deleted last, so that the difference is
    /// found again after a crash.
    fn delete_from(&self, first: u64) -> io::Result<()> {
        let (db, end) = {
            let contents = self.lock();
            (contents.db.clone(), contents.end)
        };
        if first < end {
            tracing::warn!(first, end, "deleting segments that the state does not have");
        }
        for number in (first..end).rev() {
            let batch = db.read(|reader| segment_layout::delete(reader, number))?;
            db.write(batch, true)?;
            let mut contents = self.lock();
            contents.end = number;
            contents.missing.remove(&number);
            contents.complete.remove(&number);
            contents.jobs_purged.remove(&number);
        }
        Ok(())
    }

    /// Replaces the database after an error that is not one of the disk.
    fn replace_if_damaged(&self, result: io::Result<()>) -> io::Result<()> {
        let Err(error) = result else {
            return Ok(());
        };
        let error = storage(&self.dir, error);
        if !is_damage(&error) {
            return Err(io_error(error));
        }
        let mut contents = self.lock();
        contents.db.close();
        *contents = Contents::replace(&self.dir, self.kind, &error).map_err(io_error)?;
        Ok(())
    }

    fn insert(
        &self,
        number: u64,
        header: Header,
        fill: impl Fn(&mut WriteBatch),
    ) -> io::Result<()> {
        if self.newest_missing(number + 1) != Some(number) {
            return Ok(());
        }
        self.failpoints.hit(Failpoint::SegmentWrite)?;
        let write = |db: &Database| {
            let mut batch = WriteBatch::default();
            fill(&mut batch);
            segment_layout::put_header(&mut batch, number, header);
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
        contents.add(number, header.0);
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
            complete: BTreeSet::new(),
            jobs_purged: BTreeSet::new(),
        };
        let (from, to) = (keys::segment(0), keys::segment(u64::MAX));
        let scanned = db.scan(&from, &to, |key, header| {
            if let Some(number) = keys::parse_segment(key) {
                contents.add(number, decode::<Header>(key, header)?.0);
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

    fn add(&mut self, number: u64, stage: Stage) {
        self.missing.extend(self.end..number);
        self.missing.remove(&number);
        self.end = self.end.max(number + 1);
        if stage == Stage::Complete {
            self.complete.insert(number);
        } else if stage == Stage::JobsPurged {
            self.jobs_purged.insert(number);
        }
    }

    /// The oldest segment that the catalog has purged further, and its stage there.
    fn next_to_purge(&self, catalog: &Catalog) -> Option<(u64, Stage)> {
        let oldest = |stored: &BTreeSet<u64>, stage| {
            let number = *stored.first()?;
            Some((number, catalog.stage(number))).filter(|(_, wanted)| *wanted > stage)
        };
        let complete = oldest(&self.complete, Stage::Complete);
        complete.or_else(|| oldest(&self.jobs_purged, Stage::JobsPurged))
    }

    fn missing(&self, end: u64) -> impl DoubleEndedIterator<Item = u64> {
        self.missing.range(..end).copied().chain(self.end..end)
    }
}

fn of_another_history(number: u64) -> io::Error {
    io_error(format!("segment {number} is of another history"))
}

/// True unless the error is one of the disk itself, which an empty database would have too.
fn is_damage(error: &RaftError) -> bool {
    let is_disk_error = |reason: &str| {
        (reason.starts_with("IO error") || reason.contains("(os error"))
            && !reason.contains("No such file")
    };
    !matches!(error, RaftError::Storage { reason, .. } if is_disk_error(reason))
}
