//! Snapshots of the state machine, for followers that need purged entries.
//!
//! A snapshot is a RocksDB checkpoint: a directory that shares the database's immutable files. Its
//! metadata is read from the checkpoint itself, because the database changes meanwhile. Only the
//! newest snapshot is retained; an older one is removed once it is no longer being sent. A damaged
//! snapshot is never sent but rebuilt.

mod sending;
pub(crate) mod transfer;

use std::fs;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use crate::database::{Database, storage};
use crate::disk;
use crate::error::{RaftError, io_error};
use crate::failpoints::{Failpoint, Failpoints};
use crate::state_machine::load;
use crate::types::{SnapshotMeta, TypeConfig};
use sending::Sending;

/// A snapshot with its metadata, as openraft takes it.
pub(crate) type RaftSnapshot = openraft::alias::SnapshotOf<TypeConfig, Snapshot>;

/// A snapshot directory. Clones share it.
#[derive(Clone, Debug)]
pub(crate) struct Snapshot(Arc<SnapshotDir>);

#[derive(Debug)]
struct SnapshotDir {
    path: PathBuf,
    /// Removed when the last user drops it.
    temporary: AtomicBool,
    /// A verification failed.
    damaged: AtomicBool,
}

/// The snapshots of one head.
pub(crate) struct Snapshots {
    dir: PathBuf,
    failpoints: Failpoints,
    newest: Mutex<Option<(SnapshotMeta, Snapshot)>>,
    /// Locked while a snapshot is built; true once closed.
    building: Mutex<bool>,
    received: AtomicU64,
    pub(crate) sending: Sending,
}

impl Snapshot {
    fn new(path: PathBuf, temporary: bool) -> Snapshot {
        Snapshot(Arc::new(SnapshotDir {
            path,
            temporary: AtomicBool::new(temporary),
            damaged: AtomicBool::new(false),
        }))
    }

    /// Reads the whole snapshot, so that no corruption is sent to other heads. Blocks.
    ///
    /// # Errors
    /// The corruption found. The snapshot is rebuilt before it is used again.
    pub(crate) fn check(&self) -> io::Result<()> {
        if let Err(error) = load::verify(self.path()) {
            tracing::error!(%error, "snapshot is damaged, rebuilding it");
            self.0.damaged.store(true, Ordering::Release);
            return Err(io_error(error));
        }
        Ok(())
    }

    /// True if [`Snapshot::check`] found damage.
    pub(crate) fn is_damaged(&self) -> bool {
        self.0.damaged.load(Ordering::Acquire)
    }

    pub(crate) fn path(&self) -> &Path {
        &self.0.path
    }
}

impl Drop for SnapshotDir {
    fn drop(&mut self) {
        if self.temporary.load(Ordering::Acquire)
            && let Err(error) = disk::remove_dir(&self.path)
        {
            tracing::warn!(path = %self.path.display(), %error, "cannot remove snapshot");
        }
    }
}

impl Snapshots {
    /// Opens the snapshots in `dir`. Removes unfinished ones and all but the newest.
    pub(crate) fn open(dir: &Path, failpoints: Failpoints) -> Result<Snapshots, RaftError> {
        fs::create_dir_all(dir).map_err(|error| storage(dir, error))?;
        let mut paths = Vec::new();
        for entry in fs::read_dir(dir).map_err(|error| storage(dir, error))? {
            paths.push(entry.map_err(|error| storage(dir, error))?.path());
        }
        paths.sort();
        let mut newest = None;
        for path in paths.into_iter().rev() {
            if newest.is_none() && is_finished(&path) {
                match load::inspect(&path) {
                    Ok(meta) => {
                        newest = Some((meta, Snapshot::new(path, false)));
                        continue;
                    }
                    // Unlike the database, a snapshot can be rebuilt.
                    Err(error) => tracing::warn!(%error, "removing an unusable snapshot"),
                }
            }
            disk::remove_dir(&path).map_err(|error| storage(&path, error))?;
        }
        Ok(Snapshots {
            dir: dir.to_owned(),
            failpoints,
            newest: Mutex::new(newest),
            building: Mutex::new(false),
            received: AtomicU64::new(0),
            sending: Sending::default(),
        })
    }

    /// The newest snapshot.
    pub(crate) fn newest(&self) -> Option<(SnapshotMeta, Snapshot)> {
        self.lock().clone()
    }

    /// Builds a durable snapshot of the database. Blocks.
    pub(crate) fn build(&self, db: &Database) -> io::Result<(SnapshotMeta, Snapshot)> {
        let _building = self.building()?;
        let unfinished = self.dir.join("building.part");
        disk::remove_dir(&unfinished)?;
        db.checkpoint(&unfinished)?;
        let meta = load::inspect(&unfinished).map_err(io_error)?;
        disk::sync_files(&unfinished)?;
        self.failpoints.hit(Failpoint::SnapshotBuilt)?;
        self.commit(&meta, &unfinished)
    }

    /// Replaces a damaged snapshot by a new one and verifies it. Blocks.
    ///
    /// # Errors
    /// If the database is damaged as well: this head cannot continue.
    pub(crate) fn replace(
        &self,
        damaged: &Snapshot,
        db: &Database,
    ) -> io::Result<(SnapshotMeta, Snapshot)> {
        {
            let mut newest = self.lock();
            let known = newest.as_ref().map(|(_, known)| known.path());
            if known == Some(damaged.path()) {
                *newest = None;
                // Transfers in progress fail, as they should.
                disk::remove_dir(damaged.path())?;
            }
        }
        let built = self.build(db)?;
        load::verify(built.1.path()).map_err(io_error)?;
        Ok(built)
    }

    /// Keeps a copy of an installed snapshot as the newest one.
    pub(crate) fn install_copy(&self, meta: &SnapshotMeta, snapshot: &Snapshot) -> io::Result<()> {
        let known = self
            .lock()
            .as_ref()
            .is_some_and(|(_, known)| known.path() == snapshot.path());
        if known {
            return Ok(());
        }
        let _building = self.building()?;
        let unfinished = self.dir.join("installing.part");
        disk::hardlink_copy(snapshot.path(), &unfinished)?;
        self.commit(meta, &unfinished).map(drop)
    }

    /// Creates a directory to receive a snapshot into; removed when the last user drops it.
    pub(crate) fn receive_into(&self) -> io::Result<Snapshot> {
        let sequence = self.received.fetch_add(1, Ordering::Relaxed);
        let path = self.dir.join(format!("received-{sequence}.part"));
        disk::remove_dir(&path)?;
        fs::create_dir(&path)?;
        Ok(Snapshot::new(path, true))
    }

    /// Makes a finished snapshot the newest one, unless there is a newer one already.
    fn commit(&self, meta: &SnapshotMeta, from: &Path) -> io::Result<(SnapshotMeta, Snapshot)> {
        let mut newest = self.lock();
        if let Some((known, snapshot)) = newest.as_ref()
            && known.last_log_id >= meta.last_log_id
        {
            disk::remove_dir(from)?;
            return Ok((known.clone(), snapshot.clone()));
        }
        let path = self.dir.join(name(meta));
        disk::remove_dir(&path)?;
        fs::rename(from, &path)?;
        disk::sync_dir(&self.dir)?;
        self.failpoints.hit(Failpoint::SnapshotCommitted)?;
        let current = (meta.clone(), Snapshot::new(path, false));
        if let Some((_, old)) = newest.replace(current.clone()) {
            old.0.temporary.store(true, Ordering::Release);
        }
        Ok(current)
    }

    /// Waits until no snapshot is being built and prevents new ones. Blocks.
    pub(crate) fn close(&self) {
        *self.building.lock().unwrap_or_else(PoisonError::into_inner) = true;
    }

    /// Locks snapshot building; fails once closed.
    fn building(&self) -> io::Result<MutexGuard<'_, bool>> {
        let closed = self.building.lock().unwrap_or_else(PoisonError::into_inner);
        if *closed {
            return Err(io_error("this head has shut down"));
        }
        Ok(closed)
    }

    fn lock(&self) -> MutexGuard<'_, Option<(SnapshotMeta, Snapshot)>> {
        self.newest.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Directory name; names sort by log index.
fn name(meta: &SnapshotMeta) -> String {
    let (term, index) = meta
        .last_log_id
        .map_or((0, 0), |last| (last.leader_id.term, last.index));
    format!("{index:020}-{term:020}")
}

fn is_finished(path: &Path) -> bool {
    path.extension().is_none()
}
