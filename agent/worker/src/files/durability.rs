//! Writes job directories to their disk.

use std::fs::File;
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use agent_core::error_chain::error_chain;
use nix::unistd::syncfs;
use runtime::attempt_meta::AttemptMeta;
use safepath::Root;
use tokio::task::spawn_blocking;

use super::attempt_dirs::AttemptDirs;

/// When a file beside a job directory reaches the disk.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Durability {
    Now,
    /// A prefetched task never starts after a reboot, and its end syncs the file system.
    WithTask,
}

impl Durability {
    pub(crate) fn sync(self, file: &File) -> io::Result<()> {
        match self {
            Durability::Now => file.sync_data(),
            Durability::WithTask => Ok(()),
        }
    }
}

impl AttemptDirs {
    /// How many syncs of the local file system have failed. Errors of later writes are noticed
    /// even if the sync of another program reports them first.
    pub(crate) fn sync_failures(&self) -> u64 {
        if self.disk.file.get().is_none()
            && let Ok(file) = File::open(&self.attempts)
        {
            self.disk.file.get_or_init(|| file);
        }
        self.disk.failures.load(Ordering::SeqCst)
    }

    /// Makes a job directory durable. The short tasks of arrays share their syncs. Such a sync
    /// does not tell whose data it has lost, so it counts only if none has failed since `failures`.
    pub(crate) async fn sync(
        &self,
        dir: &Path,
        meta: AttemptMeta,
        is_one_of_many: bool,
        failures: u64,
    ) -> io::Result<()> {
        if !is_one_of_many || !self.layers.is_local(dir) {
            let (storage, dir) = (self.clone(), dir.to_owned());
            if spawn_blocking(move || storage.sync_alone(&dir, &meta)).await?? {
                return Ok(());
            }
        }
        let (disk, top) = (Arc::clone(&self.disk), self.attempts.clone());
        let sync = move || {
            let file = File::open(top)?;
            let synced = syncfs(disk.file.get_or_init(|| file));
            disk.failures
                .fetch_add(synced.is_err().into(), Ordering::SeqCst);
            io::Result::Ok(synced?)
        };
        self.disk
            .syncs
            .run(async { spawn_blocking(sync).await? })
            .await?;
        (self.sync_failures() == failures)
            .then_some(())
            .ok_or_else(|| io::Error::other("a write has failed"))
    }

    /// Returns false for a local directory with many files. Blocks.
    fn sync_alone(&self, dir: &Path, meta: &AttemptMeta) -> io::Result<bool> {
        // A silent task has none after a restart of `goagent`.
        if !dir.try_exists()? {
            return Ok(true);
        }
        let synced = meta.ids().and_then(|ids| {
            let root = Root::open_uncovered(dir, ids)?;
            if self.layers.is_local(dir) {
                return root.sync_singly();
            }
            root.sync_each().map(|()| true)
        });
        if !synced.map_err(|error| io::Error::other(error_chain(&error)))? {
            return Ok(false);
        }
        let mut parents = dir
            .ancestors()
            .skip(1)
            .take_while(|parent| parent.starts_with(self.new_dirs()));
        parents.try_for_each(|parent| File::open(parent)?.sync_all())?;
        Ok(true)
    }
}
