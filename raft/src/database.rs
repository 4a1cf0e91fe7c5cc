//! RocksDB databases of log, state machine and history. Only this file uses rocksdb.
//!
//! Each database has one column family and distinguishes record types by the first key byte, so
//! that a write batch is recovered as a whole whichever memtable was flushed before a crash.
//!
//! - The **log** is synced with every group commit. Its write-ahead log may be torn at the end,
//!   where nothing was acknowledged; corruption anywhere else prevents the start.
//! - The **state machine** is not synced with each batch: entries lost in a crash are applied again
//!   from the log. It recovers to the last complete batch.
//! - The **history** is synced with every segment. It recovers to the last complete one.

use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{PoisonError, RwLock, RwLockReadGuard};

use rocksdb::checkpoint::Checkpoint;
use rocksdb::{
    DB, DBCompressionType, DBRawIterator, DBRecoveryMode, Direction, IteratorMode, Options,
    ReadOptions, Snapshot, WriteOptions,
};

pub(crate) use rocksdb::WriteBatch;

use crate::disk;
use crate::error::{RaftError, io_error};

/// Memtable size.
const MEMTABLE_BYTES: usize = 8 << 20;
/// Memtable size of small databases; RocksDB preallocates as much for each write-ahead log.
const SMALL_MEMTABLE_BYTES: usize = 1 << 20;
/// Level 0 files that trigger a compaction: twice RocksDB's default, which halves how often it
/// runs.
const LEVEL0_COMPACTION_TRIGGER: i32 = 8;
/// A table file of the history with this share of deletions is compacted at once, which frees the
/// space after a large purge. Purging as much as is added stays below it.
const COMPACT_DELETION_RATIO: f64 = 0.55;
/// RocksDB's info logs to keep: number of files, and bytes of each.
const INFO_LOGS: (usize, usize) = (2, 4 << 20);

/// Purpose of a database, which selects its options.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    Log,
    StateMachine,
    History,
    /// [`Kind::Log`] with small memtables: see [`crate::env::Env::kind`].
    SmallLog,
    /// [`Kind::StateMachine`] with small memtables and without background compaction.
    SmallStateMachine,
    /// Opened read-only.
    ReadOnly,
}

/// An open database.
pub(crate) struct Database {
    path: PathBuf,
    db: RwLock<Option<DB>>,
    delete_on_drop: AtomicBool,
}

/// A consistent read view of a database.
pub(crate) struct Reader<'a>(Snapshot<'a>);

/// An iterator over the records of a [`Reader`].
pub(crate) struct Cursor<'a>(DBRawIterator<'a>);

impl Database {
    /// Opens the database, creating it if missing (except for [`Kind::ReadOnly`]).
    pub(crate) fn open(path: &Path, kind: Kind) -> Result<Database, RaftError> {
        let options = options(kind);
        let wal_names = wal_files(path);
        let result = match kind {
            Kind::Log
            | Kind::SmallLog
            | Kind::StateMachine
            | Kind::SmallStateMachine
            | Kind::History => DB::open(&options, path),
            Kind::ReadOnly => DB::open_for_read_only(&options, path, false),
        };
        let db = result.map_err(|error| storage(path, with_wal_names(error, &wal_names)))?;
        let (path, db) = (path.to_owned(), RwLock::new(Some(db)));
        Ok(Database {
            path,
            db,
            delete_on_drop: AtomicBool::new(false),
        })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    pub(crate) fn unreadable(&self, key: String, reason: String) -> RaftError {
        RaftError::Unreadable {
            path: self.path().to_owned(),
            key,
            reason,
        }
    }

    pub(crate) fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.with(|db| db.get(key).map_err(io_error))
    }

    /// Writes a batch atomically. With `sync` it is durable when this returns.
    pub(crate) fn write(&self, batch: WriteBatch, sync: bool) -> io::Result<()> {
        let mut options = WriteOptions::default();
        options.set_sync(sync);
        self.with(|db| db.write_opt(batch, &options).map_err(io_error))
    }

    /// Visits the records of `from..to` in key order until `visit` breaks.
    pub(crate) fn scan(
        &self,
        from: &[u8],
        to: &[u8],
        mut visit: impl FnMut(&[u8], &[u8]) -> io::Result<ControlFlow<()>>,
    ) -> io::Result<()> {
        self.with(|db| {
            let mut options = ReadOptions::default();
            options.set_iterate_upper_bound(to);
            let mode = IteratorMode::From(from, Direction::Forward);
            for record in db.iterator_opt(mode, options) {
                let (key, value) = record.map_err(io_error)?;
                if visit(&key, &value)?.is_break() {
                    break;
                }
            }
            Ok(())
        })
    }

    /// Reads every block, including those whose records were all deleted.
    ///
    /// # Errors
    /// The first corruption found.
    #[allow(
        deprecated,
        reason = "RocksDB deprecates the option because range deletions are cheap to read"
    )]
    pub(crate) fn check(&self) -> io::Result<()> {
        self.with(|db| {
            let mut options = ReadOptions::default();
            options.set_ignore_range_deletions(true);
            options.fill_cache(false);
            let mut all = db.raw_iterator_opt(options);
            all.seek_to_first();
            while all.valid() {
                all.next();
            }
            all.status().map_err(io_error)
        })
    }

    /// Reads several records from one consistent view.
    pub(crate) fn read<T>(&self, f: impl FnOnce(&Reader<'_>) -> io::Result<T>) -> io::Result<T> {
        self.with(|db| f(&Reader(db.snapshot())))
    }

    /// Makes everything written so far durable.
    pub(crate) fn flush(&self) -> io::Result<()> {
        self.with(|db| db.flush().map_err(io_error))
    }

    /// Creates a durable checkpoint at `to`, which must not exist.
    pub(crate) fn checkpoint(&self, to: &Path) -> io::Result<()> {
        self.with(|db| {
            let checkpoint = Checkpoint::new(db).map_err(io_error)?;
            checkpoint.create_checkpoint(to).map_err(io_error)
        })
    }

    /// Closes the files; every later call fails.
    pub(crate) fn close(&self) {
        let db = self
            .db
            .write()
            .unwrap_or_else(PoisonError::into_inner)
            .take();
        drop(db);
    }

    /// Removes the database from disk when its last user drops it.
    pub(crate) fn delete_on_drop(&self) {
        self.delete_on_drop.store(true, Ordering::Release);
    }

    fn with<T>(&self, f: impl FnOnce(&DB) -> io::Result<T>) -> io::Result<T> {
        let guard: RwLockReadGuard<'_, Option<DB>> =
            self.db.read().unwrap_or_else(PoisonError::into_inner);
        match guard.as_ref() {
            Some(db) => f(db),
            None => Err(io_error("the database is closed")),
        }
    }
}

impl Reader<'_> {
    pub(crate) fn get(&self, key: &[u8]) -> io::Result<Option<Vec<u8>>> {
        self.0.get(key).map_err(io_error)
    }

    /// A cursor over the records below `to`; call [`Cursor::seek`] first.
    pub(crate) fn cursor(&self, to: &[u8]) -> Cursor<'_> {
        let mut options = ReadOptions::default();
        options.set_iterate_upper_bound(to);
        Cursor(self.0.raw_iterator_opt(options))
    }
}

impl Cursor<'_> {
    /// Moves to the first record at or after `key`.
    pub(crate) fn seek(&mut self, key: &[u8]) -> io::Result<()> {
        self.0.seek(key);
        self.0.status().map_err(io_error)
    }

    /// Moves to the next record; does nothing at the end.
    pub(crate) fn next(&mut self) -> io::Result<()> {
        if self.0.valid() {
            self.0.next();
        }
        self.0.status().map_err(io_error)
    }

    /// The current key; `None` at the end.
    pub(crate) fn key(&self) -> Option<&[u8]> {
        self.0.key()
    }

    /// The current value; `None` at the end.
    pub(crate) fn value(&self) -> Option<&[u8]> {
        self.0.value()
    }
}

impl Drop for Database {
    fn drop(&mut self) {
        if self.delete_on_drop.load(Ordering::Acquire) {
            self.close();
            if let Err(error) = disk::remove_dir(&self.path) {
                tracing::warn!(path = %self.path.display(), %error, "cannot remove old database");
            }
        }
    }
}

/// The names of a database's write-ahead log files, for error messages.
pub(crate) fn wal_files(path: &Path) -> String {
    let entries = std::fs::read_dir(path).into_iter().flatten().flatten();
    let names = entries.map(|entry| entry.file_name().to_string_lossy().into_owned());
    let mut names: Vec<String> = names.filter(|name| name.ends_with(".log")).collect();
    names.sort();
    names.join(", ")
}

/// Adds the write-ahead log's files to an error without a file name: RocksDB omits them.
fn with_wal_names(error: rocksdb::Error, wal_names: &str) -> String {
    let reason = error.into_string();
    let has_file_name = [".sst", ".log", "MANIFEST"]
        .iter()
        .any(|name| reason.contains(name));
    if has_file_name || wal_names.is_empty() {
        reason
    } else {
        format!("{reason} (in {wal_names})")
    }
}

/// Converts an error of the disk or RocksDB. RocksDB's corruption errors begin with `Corruption`.
pub(crate) fn storage(path: &Path, error: impl std::fmt::Display) -> RaftError {
    let (path, reason) = (path.to_owned(), error.to_string());
    if reason.starts_with("Corruption") {
        RaftError::Corrupted { path, reason }
    } else {
        RaftError::Storage { path, reason }
    }
}

/// RocksDB option that disables retries after background errors: the head stops when its disk
/// fails, and each retry would delay that by a second.
const DISABLE_BG_RESUME: &str = "max_bgerror_resume_count=0";

fn options(kind: Kind) -> Options {
    let mut plain = Options::default();
    let mut options = plain
        .get_options_from_string(DISABLE_BG_RESUME)
        .unwrap_or(plain);
    options.create_if_missing(true);
    options.set_write_buffer_size(match kind {
        Kind::Log | Kind::StateMachine | Kind::History | Kind::ReadOnly => MEMTABLE_BYTES,
        Kind::SmallLog | Kind::SmallStateMachine => SMALL_MEMTABLE_BYTES,
    });
    options.set_compression_type(DBCompressionType::Lz4);
    options.set_paranoid_checks(true);
    // Keeps files open, so that readers can use them after the database was replaced and removed.
    options.set_max_open_files(-1);
    options.set_keep_log_file_num(INFO_LOGS.0);
    options.set_max_log_file_size(INFO_LOGS.1);
    match kind {
        Kind::Log | Kind::SmallLog => {
            options.set_wal_recovery_mode(DBRecoveryMode::TolerateCorruptedTailRecords);
            // Unsynced writes stay in this process and cannot be mistaken for durable ones.
            options.set_manual_wal_flush(true);
        }
        Kind::StateMachine | Kind::SmallStateMachine | Kind::History | Kind::ReadOnly => {
            options.set_wal_recovery_mode(DBRecoveryMode::PointInTime);
            options.set_disable_auto_compactions(kind == Kind::SmallStateMachine);
            options.set_level_zero_file_num_compaction_trigger(LEVEL0_COMPACTION_TRIGGER);
        }
    }
    if kind == Kind::History {
        options.add_compact_on_deletion_collector_factory(0, 0, COMPACT_DELETION_RATIO);
    }
    options
}

#[cfg(test)]
mod tests {
    #[test]
    fn disable_bg_resume_is_a_known_option() {
        let mut plain = super::Options::default();
        assert!(
            plain
                .get_options_from_string(super::DISABLE_BG_RESUME)
                .is_ok()
        );
    }
}
