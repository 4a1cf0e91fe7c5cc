//! Job directories: where they are, on this node's disk or on shared storage, and their creation.
//!
//! The metadata of an attempt ([`AttemptMeta`]) is always on the node's own disk, where no user can
//! write. It contains the location of the directory, so that a change of the configuration moves
//! nothing, and each node removes only directories that it has created.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io;

use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use agent_core::attempt_dir::{AttemptDir, name};
use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::Assignment;
use model::{AttemptId, ClusterId, FencingToken, JobId};
use nix::sys::statvfs::statvfs;
use runtime::attempt_meta::{AttemptMeta, meta_path};
use runtime::group_sync::GroupSync;
use safepath::{Overlay, PathError, Root};
use tokio::sync::Semaphore;
use tokio::task::spawn_blocking;
use tokio::time::timeout;

use super::arrays::Arrays;
use super::layers::Layers;
use super::shared::{self, SharedStorage};
use super::{create_job_dir, make_private};

/// With fewer free inodes, a file system counts as full.
const FREE_FILES_MIN: u64 = 10_000;

/// Timeout for the probe of the storage.
const PROBE_TIMEOUT: Duration = Duration::from_secs(15);

/// Job directories of one node.
#[derive(Clone, Debug)]
pub struct AttemptDirs {
    /// Local directories, and the metadata of all attempts.
    pub(super) attempts: PathBuf,
    pub(crate) arrays: Arc<Arrays>,
    pub(crate) layers: Arc<Layers>,
    pub(super) disk: Arc<LocalDisk>,
    cluster: ClusterId,
    /// Shared storage for new attempts; `None`: they are stored locally.
    shared: Option<SharedStorage>,
    /// Minimum free bytes for new attempts.
    pub(super) min_free: u64,
    /// One probe at a time: unresponsive storage blocks the thread.
    probe_permits: Arc<Semaphore>,
}

/// The file system of the node's own job directories.
#[derive(Debug, Default)]
pub(super) struct LocalDisk {
    /// Stays open, because a new descriptor does not report an error that another has reported.
    pub(super) file: OnceLock<File>,
    pub(super) syncs: GroupSync,
    pub(super) failures: AtomicU64,
}

impl AttemptDirs {
    /// Creates job directories on the local disk, below `attempts`.
    pub fn new(attempts: PathBuf, cluster: ClusterId) -> AttemptDirs {
        AttemptDirs {
            arrays: Arc::new(Arrays::new(&attempts)),
            layers: Arc::new(Layers::new(&attempts)),
            disk: Arc::default(),
            attempts,
            cluster,
            shared: None,
            min_free: 0,
            probe_permits: Arc::new(Semaphore::new(1)),
        }
    }

    /// Stores new attempts on the shared storage with this root.
    #[must_use]
    pub fn with_shared(mut self, root: Option<PathBuf>) -> AttemptDirs {
        self.shared = root.map(|root| self.shared_storage_at(root));
        self
    }

    /// Sets the minimum free bytes for new attempts.
    #[must_use]
    pub fn with_min_free(mut self, bytes: u64) -> AttemptDirs {
        self.min_free = bytes;
        self
    }

    /// True if new attempts are stored on shared storage.
    pub fn is_shared(&self) -> bool {
        self.shared.is_some()
    }

    /// Returns the directory of an attempt, whether it exists or not.
    pub fn attempt_dir(&self, attempt: AttemptId, fencing_token: FencingToken) -> AttemptDir {
        let dir = match self.shared_storage_of(attempt) {
            Some(shared) => shared.dir(attempt),
            None => self.local_dir(attempt),
        };
        AttemptDir {
            attempt,
            fencing_token,
            dir,
        }
    }

    /// Returns the directory of an attempt whose metadata was read.
    pub(crate) fn dir_of(&self, attempt: AttemptId, meta: &AttemptMeta) -> PathBuf {
        match &meta.shared {
            Some(root) => self.shared_storage_at(root.clone()).dir(attempt),
            None => self.local_dir(attempt),
        }
    }

    /// Returns the directory that any node's attempt has on the shared storage, if that is mounted.
    pub(crate) fn shared_dir(&self, attempt: AttemptId) -> Option<PathBuf> {
        let shared = self
            .shared
            .as_ref()
            .filter(|shared| shared.verify().is_ok())?;
        Some(shared.dir(attempt))
    }

    /// Returns the local path of an attempt, without a look at the disk.
    pub fn without_directory(&self, attempt: AttemptId, fencing_token: FencingToken) -> AttemptDir {
        AttemptDir {
            attempt,
            fencing_token,
            dir: self.local_dir(attempt),
        }
    }

    /// Returns the metadata of an attempt; `None` if it never had a directory on this node.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn read_meta(&self, attempt: AttemptId) -> io::Result<Option<AttemptMeta>> {
        let dir = self.local_dir(attempt);
        let own = AttemptMeta::read(&meta_path(&dir));
        // A task of a large array gets its own at its end, and without a sync.
        if !matches!(own, Ok(Some(_)))
            && (dir.exists() || self.arrays.is_silent(attempt))
            && let Some(meta) = self.arrays.meta(attempt)?
        {
            return Ok(Some(meta));
        }
        own
    }

    /// Writes the metadata of an attempt.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write_meta(&self, attempt: AttemptId, meta: &AttemptMeta) -> io::Result<()> {
        meta.write(&meta_path(&self.local_dir(attempt)))
    }

    /// Stores the disk usage of an attempt. The first measurement is cheap and not durable: if it
    /// is lost, the directory is measured again.
    pub(super) fn write_usage(
        &self,
        attempt: AttemptId,
        meta: &mut AttemptMeta,
        bytes: u64,
    ) -> io::Result<()> {
        match meta.bytes.replace(bytes) {
            None => meta.append(&meta_path(&self.local_dir(attempt))),
            Some(_) => self.write_meta(attempt, meta),
        }
    }

    /// Returns all attempts with metadata or a local directory.
    pub fn list_meta(&self) -> impl Iterator<Item = AttemptId> + use<> {
        let entries = fs::read_dir(&self.attempts).into_iter().flatten().flatten();
        entries.filter_map(|entry| {
            let path = entry.path();
            let name = path.file_stem()?.to_string_lossy().into_owned();
            let meta = meta_path(&path);
            (path == meta || path.extension().is_none() && !meta.exists())
                .then(|| parse_name(&name))?
        })
    }

    /// Checks that job directories can be created, and that there is enough free space.
    ///
    /// # Errors
    /// [`RuntimeError::Storage`], with a hint.
    pub async fn probe(&self) -> Result<(), RuntimeError> {
        let timed_out = || {
            let seconds = PROBE_TIMEOUT.as_secs();
            self.unavailable(&format!("no response within {seconds} s"))
        };
        let Ok(permit) = self.probe_permits.clone().try_acquire_owned() else {
            return Err(timed_out());
        };
        let storage = self.clone();
        let probe = spawn_blocking(move || {
            let _permit = permit;
            storage.probe_blocking()
        });
        match timeout(PROBE_TIMEOUT, probe).await {
            Ok(Ok(result)) => result,
            Ok(Err(panic)) => Err(self.unavailable(&panic.to_string())),
            Err(_) => Err(timed_out()),
        }
    }

    fn probe_blocking(&self) -> Result<(), RuntimeError> {
        let dir = self.new_dirs();
        match &self.shared {
            Some(shared) => shared.probe()?,
            None => {
                let written = make_private(dir).and_then(|()| shared::probe_write(dir));
                written
                    .map_err(|error| self.unavailable(&format!("cannot create a file: {error}")))?;
            }
        }
        let free = free_bytes(dir).unwrap_or(u64::MAX);
        if free < self.min_free {
            let (free, min) = (free >> 20, self.min_free >> 20);
            return Err(self.unavailable(&format!(
                "{free} MiB free, but storage.min_free_mib is {min}: free some space"
            )));
        }
        Ok(())
    }

    /// Root of the directories of new attempts.
    pub(super) fn new_dirs(&self) -> &Path {
        self.shared
            .as_ref()
            .map_or(&self.attempts, |shared| &shared.root)
    }

    /// Creates the error for unavailable storage of new attempts.
    fn unavailable(&self, reason: &str) -> RuntimeError {
        match &self.shared {
            Some(shared) => shared.unavailable(reason),
            None => RuntimeError::Storage {
                reason: format!("{}: {reason}", self.attempts.display()),
            },
        }
    }

    /// Creates an attempt's directory, with `work` for the job inside.
    ///
    /// # Errors
    /// [`RuntimeError::Io`] with the path, or [`RuntimeError::Storage`].
    pub fn create(
        &self,
        attempt_dir: &AttemptDir,
        assignment: &Assignment,
        ids: (u32, u32),
    ) -> Result<(), RuntimeError> {
        let mut meta = AttemptMeta::of(assignment, ids);
        let Some(shared) = self.shared_storage_of(attempt_dir.attempt) else {
            let path = meta_path(&attempt_dir.dir);
            let created = create_job_dir(attempt_dir, &meta).and_then(|()| {
                // A prefetched task never starts after a reboot, and its end syncs the file system.
                if assignment.chain().is_some() && !meta.closed {
                    return meta.append(&path);
                }
                self.write_meta(attempt_dir.attempt, &meta)
            });
            return created.map_err(|source| RuntimeError::Io {
                path: attempt_dir.work(),
                source,
            });
        };
        shared.verify()?;
        meta.shared = Some(shared.root.clone());
        let created = self
            .remove_opened(attempt_dir, &meta)
            .and_then(|()| make_private(&self.attempts))
            // Before the directory is created: without metadata it would never be removed.
            .and_then(|()| self.write_meta(attempt_dir.attempt, &meta))
            .and_then(|()| shared.create_root(attempt_dir.attempt, meta.closed))
            .and_then(|()| create_job_dir(attempt_dir, &meta));
        created.map_err(|error| {
            shared.unavailable(&format!("{}: {error}", attempt_dir.work().display()))
        })?;
        // If it was unmounted meanwhile, the directory is on the local disk.
        shared.verify()
    }

    /// Unmounts the inputs of all but these attempts.
    pub fn unmount_stale(&self, attempts: &[AttemptDir]) {
        let in_use = |name: &OsStr| {
            parse_name(&name.to_string_lossy())
                .is_none_or(|id| attempts.iter().any(|dir| dir.attempt == id))
        };
        if let Err(error) = Overlay::detach_stale(&self.attempts, in_use)
            && error.kind() != io::ErrorKind::NotFound
        {
            tracing::warn!(%error, "cannot unmount stale inputs");
        }
    }

    /// Restores what a reboot has taken from an attempt that is about to end. Blocks.
    pub(crate) fn restore(&self, attempt_dir: &AttemptDir, meta: &AttemptMeta) -> io::Result<()> {
        let dir = &attempt_dir.dir;
        if self.layers.is_local(dir)
            && dir.exists()
            && !matches!(self.read_meta(attempt_dir.attempt), Ok(Some(_)))
        {
            self.write_meta(attempt_dir.attempt, meta)?;
        }
        self.layers.mount(dir, false)
    }

    /// Removes the directory of an earlier try if its user had access: a container's root must not
    /// write where a process of the user may still be active.
    fn remove_opened(&self, attempt_dir: &AttemptDir, meta: &AttemptMeta) -> io::Result<()> {
        let before = self.read_meta(attempt_dir.attempt)?;
        if meta.closed && before.is_some_and(|before| !before.closed) {
            safepath::remove_all(&attempt_dir.dir).map_err(io::Error::other)?;
        }
        Ok(())
    }

    /// Changes the owner of all files that a container's root has written to the job's user, who
    /// gets access only afterwards. To be called after the container has exited. Blocks.
    ///
    /// # Errors
    /// If an entry cannot be changed. The directory then stays closed, and the call may be
    /// repeated.
    pub fn chown_to_user(&self, attempt_dir: &AttemptDir) -> Result<(), ChownError> {
        let Some(mut meta) = self.read_meta(attempt_dir.attempt)? else {
            return Ok(());
        };
        // Once the directory is open, it may contain files that the user has moved there.
        if meta.closed {
            match Root::open(&attempt_dir.dir, meta.ids()?) {
                // The directory was never created.
                Err(PathError::Missing(_)) => return Ok(()),
                opened => opened?.chown_recursive()?,
            }
            meta.closed = false;
            self.write_meta(attempt_dir.attempt, &meta)?;
        }
        match meta.shared {
            Some(root) => Ok(self.shared_storage_at(root).open(attempt_dir.attempt)?),
            None => Ok(()),
        }
    }

    /// Returns the shared storage of an attempt; for a new one, that of the configuration.
    pub(super) fn shared_storage_of(&self, attempt: AttemptId) -> Option<SharedStorage> {
        if self.shared.is_none() && !meta_path(&self.local_dir(attempt)).exists() {
            return None;
        }
        match self.read_meta(attempt) {
            Ok(Some(meta)) => meta.shared.map(|root| self.shared_storage_at(root)),
            // Created by an older release without metadata.
            Ok(None) if self.local_dir(attempt).exists() => None,
            Ok(None) | Err(_) => self.shared.clone(),
        }
    }

    pub(crate) fn local_dir(&self, attempt: AttemptId) -> PathBuf {
        self.attempts.join(name(attempt))
    }

    pub(super) fn shared_storage_at(&self, root: PathBuf) -> SharedStorage {
        SharedStorage {
            root,
            cluster: self.cluster,
        }
    }
}

/// Why the job directory could not be given to its user.
#[derive(Debug, thiserror::Error)]
pub enum ChownError {
    /// An entry cannot be changed.
    #[error(transparent)]
    Path(#[from] PathError),
    /// The metadata or the mode of the directory cannot be changed.
    #[error(transparent)]
    Disk(#[from] io::Error),
}

/// Returns the free bytes of a file system; 0 if it has almost no free inodes, `None` if unknown.
pub(super) fn free_bytes(dir: &Path) -> Option<u64> {
    let stat = statvfs(dir).ok()?;
    // File systems without an inode limit report 0 of 0.
    if stat.files() > 0 && stat.files_available() < FREE_FILES_MIN {
        return Some(0);
    }
    Some(stat.blocks_available().saturating_mul(stat.fragment_size()))
}

/// Parses an attempt's directory name.
pub(super) fn parse_name(name: &str) -> Option<AttemptId> {
    let mut parts = name.split('-');
    let (job, index, number) = (parts.next()?, parts.next()?, parts.next()?);
    let mut task = JobId(job.parse().ok()?).task();
    task.index = index.parse().ok()?;
    let attempt = task.attempt(number.parse().ok()?);
    parts.next().is_none().then_some(attempt)
}
