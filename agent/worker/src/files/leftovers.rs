//! Clears the place of a job directory before its attempt starts.
//!
//! After a restart, it may have a part of the inputs. After a restore of the cluster, it may have a
//! whole run that the heads have forgotten, because attempts are numbered again. Such a *lost run*
//! gets a number that no attempt has, and then expires like any other directory.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::path::Path;

use agent_core::attempt_dir::AttemptDir;
use agent_core::runtime_error::RuntimeError;
use model::AttemptId;
use runtime::attempt_meta::AttemptMeta;
use safepath::Overlay;

use super::attempt_dirs::AttemptDirs;
use super::{fingerprint, given, mounted, published, uploaded};

/// The number of a lost run is that of its attempt, plus a multiple of this.
const LOST_RUN_STEP: u32 = 1_000_000;

/// The extensions of the files beside a job directory that describe its content.
pub(super) const LISTS: [&str; 6] = [
    fingerprint::EXTENSION,
    given::EXTENSION,
    given::PASSED_EXTENSION,
    mounted::EXTENSION,
    published::EXTENSION,
    uploaded::EXTENSION,
];

impl AttemptDirs {
    /// True if [`AttemptDirs::clear`] has nothing to do. Looks only at the node's own disk.
    pub(crate) fn is_known_clear(&self, dir: &AttemptDir) -> bool {
        self.layers.is_local(&dir.dir)
            && matches!(dir.dir.try_exists(), Ok(false))
            && !self.arrays.is_silent(dir.attempt)
    }

    /// Removes the directory of an attempt that has no container, or sets it aside if a program
    /// may have run there. Can be repeated. Blocks.
    ///
    /// # Errors
    /// [`RuntimeError::Io`] with the path, or [`RuntimeError::Storage`].
    pub(crate) fn clear(&self, dir: &AttemptDir, owner: &AttemptMeta) -> Result<(), RuntimeError> {
        if let Some(shared) = self.shared_storage_of(dir.attempt) {
            shared.verify()?;
        }
        self.remove_leftovers(dir, owner)
            .map_err(|source| RuntimeError::Io {
                path: dir.dir.clone(),
                source,
            })
    }

    fn remove_leftovers(&self, dir: &AttemptDir, owner: &AttemptMeta) -> io::Result<()> {
        self.arrays.forget(dir.attempt)?;
        if !dir.dir.try_exists()? {
            return Ok(());
        }
        self.layers.unmount(&dir.dir)?;
        // Without layers, it is a mount point if results are mounted in it.
        if Overlay::attached_to(&dir.dir)?.is_some() {
            Overlay::detach(&dir.dir)?;
        }
        self.layers.unlink_results(&dir.dir, 0)?;
        for extension in LISTS {
            match fs::remove_file(self.local_dir(dir.attempt).with_extension(extension)) {
                Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
                Err(_) | Ok(()) => {}
            }
        }
        if dir.stdout().try_exists()? || dir.summary().try_exists()? {
            return self.set_aside(dir, owner);
        }
        safepath::remove_all(&dir.dir).map_err(io::Error::other)
    }

    fn set_aside(&self, dir: &AttemptDir, owner: &AttemptMeta) -> io::Result<()> {
        let shared = self.shared_storage_of(dir.attempt);
        let meta = AttemptMeta {
            // Its user cannot remove it, so it counts against no quota.
            bytes: Some(0),
            // Root may have written there.
            closed: true,
            shared: shared.as_ref().map(|shared| shared.root.clone()),
            ..owner.clone()
        };
        let lost = self.unused_number(dir.attempt, &meta)?;
        let path = self.dir_of(lost, &meta);
        super::make_private(&self.attempts)?;
        // First, because a directory on shared storage would never be removed without it.
        self.write_meta(lost, &meta)?;
        if let Some(shared) = shared {
            shared.create_root(lost, meta.closed)?;
        }
        fs::rename(&dir.dir, &path)?;
        sync_parent(&path)?;
        sync_parent(&dir.dir)?;
        let attempt = dir.attempt;
        tracing::warn!(%attempt, path = %path.display(), "set aside the files of a lost run");
        Ok(())
    }

    fn unused_number(&self, attempt: AttemptId, meta: &AttemptMeta) -> io::Result<AttemptId> {
        let mut lost = attempt;
        loop {
            let next = lost.number.checked_add(LOST_RUN_STEP);
            lost.number = next.ok_or(ErrorKind::AlreadyExists)?;
            if !self.dir_of(lost, meta).try_exists()? {
                return Ok(lost);
            }
        }
    }
}

fn sync_parent(dir: &Path) -> io::Result<()> {
    File::open(dir.parent().unwrap_or(dir))?.sync_all()
}
