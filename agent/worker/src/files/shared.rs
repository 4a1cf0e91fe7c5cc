//! Shared storage for job directories: label, checks and directory layout.
//!
//! `goagent init-storage` writes a label with the cluster id into the root, once. Without the label
//! the storage is not mounted, and nothing is created there: jobs would otherwise run on the node's
//! own disk, and nobody would find their files. Users may mount the storage on their own machines.
//! So everything except `work` and its contents must belong to `goagent`'s user, and storage that
//! others can write to is rejected.
//!
//! Layout: a pairtree of the job id with two digits per level, so that no directory has many
//! entries. Attempt `12345_0#1` is in `12/34/5/job/0/1/files`. The parent of `files` is its root:
//! it has mode 0700 while a container's root writes there, and until those files belong to the
//! user.

use std::fs::{self, DirBuilder, File, Metadata, OpenOptions};
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::{DirBuilderExt, MetadataExt, OpenOptionsExt, fchown};
use std::path::{Path, PathBuf};

use agent_core::runtime_error::RuntimeError;
use model::{AttemptId, ClusterId};
use nix::unistd::geteuid;
use serde::{Deserialize, Serialize};

use super::set_mode;

/// File that labels a directory as the shared storage of a cluster.
const LABEL: &str = ".godocker-storage";
/// Version of its format.
const LABEL_VERSION: u32 = 1;
/// Mode of the label.
const LABEL_MODE: u32 = 0o644;
/// Mode of the parent directories: others may traverse but not list them.
const TRAVERSE_MODE: u32 = 0o711;
/// Mode of a closed attempt root.
const CLOSED_MODE: u32 = 0o700;
/// Mode bits with which others could replace entries.
const WRITABLE_BY_OTHERS: u32 = 0o022;
/// Exists on new file systems.
const LOST_AND_FOUND: &str = "lost+found";
/// User id to which the probe gives a file.
const NOBODY: u32 = 65_534;

/// Shared storage of one cluster.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SharedStorage {
    /// Mount point on this node.
    pub root: PathBuf,
    /// The cluster that must own it.
    pub cluster: ClusterId,
}

#[derive(Serialize, Deserialize)]
struct StorageLabel {
    version: u32,
    cluster: String,
}

impl SharedStorage {
    /// Returns the directory of an attempt.
    pub fn dir(&self, attempt: AttemptId) -> PathBuf {
        self.root.join(attempt.shared_path())
    }

    fn attempt_root(&self, attempt: AttemptId) -> PathBuf {
        let mut dir = self.dir(attempt);
        dir.pop();
        dir
    }

    /// Checks that the storage is mounted and belongs to this cluster.
    ///
    /// # Errors
    /// [`RuntimeError::Storage`], with a hint.
    pub fn verify(&self) -> Result<(), RuntimeError> {
        let root = fs::metadata(&self.root).map_err(|error| match error.kind() {
            ErrorKind::NotFound => {
                self.unavailable("the directory does not exist: mount the storage")
            }
            _ => self.unavailable(&format!("{error}: mount it again")),
        })?;
        let path = self.root.join(LABEL);
        let label = fs::symlink_metadata(&path).map_err(|error| match error.kind() {
            ErrorKind::NotFound => self.unavailable(
                "not mounted, or not initialized: mount it, or run `goagent init-storage` once on \
                 one node",
            ),
            _ => self.unavailable(&format!("{LABEL}: {error}")),
        })?;
        for metadata in [&root, &label] {
            self.check_owner(metadata)?;
        }
        let cluster =
            read(&path).map_err(|error| self.unavailable(&format!("{LABEL}: {error}")))?;
        if cluster != self.cluster.to_string() {
            let reason = format!(
                "the storage belongs to cluster {cluster}, but this node to {}: use a separate \
                 directory for each cluster",
                self.cluster
            );
            return Err(self.unavailable(&reason));
        }
        Ok(())
    }

    /// Checks that job directories can be created: creates a file, changes its owner and removes
    /// it.
    ///
    /// # Errors
    /// [`RuntimeError::Storage`], with a hint.
    pub fn probe(&self) -> Result<(), RuntimeError> {
        self.verify()?;
        probe_write(&self.root).map_err(|error| {
            let hint = match error.kind() {
                ErrorKind::PermissionDenied => {
                    ": allow root to write there (NFS: `no_root_squash`)"
                }
                _ => "",
            };
            self.unavailable(&format!(
                "cannot create a file and change its owner: {error}{hint}"
            ))
        })
    }

    /// Creates the parents of an attempt's directory and its root. A closed root is opened by
    /// [`SharedStorage::open`]. The root itself is never created.
    pub(super) fn create_root(&self, attempt: AttemptId, closed: bool) -> io::Result<()> {
        let attempt_root = self.attempt_root(attempt);
        let parents = attempt_root
            .strip_prefix(&self.root)
            .map_err(io::Error::other)?;
        let mut at = self.root.clone();
        for component in parents.components() {
            at.push(component);
            match DirBuilder::new().mode(CLOSED_MODE).create(&at) {
                Ok(()) if at != attempt_root => set_mode(&at, TRAVERSE_MODE)?,
                Ok(()) => {}
                Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
                Err(error) => return Err(error),
            }
        }
        let mode = if closed { CLOSED_MODE } else { TRAVERSE_MODE };
        set_mode(&attempt_root, mode)
    }

    /// Opens the root of an attempt for its user.
    pub(super) fn open(&self, attempt: AttemptId) -> io::Result<()> {
        set_mode(&self.attempt_root(attempt), TRAVERSE_MODE)
    }

    /// Removes a directory with its contents, and its parents if they are then empty.
    pub(super) fn remove_dir(&self, dir: &Path) -> io::Result<()> {
        safepath::remove_all(dir).map_err(io::Error::other)?;
        let parents = dir.ancestors().skip(1);
        for dir in parents.take_while(|parent| *parent != self.root) {
            // Not empty: used by another attempt. A concurrent creation below it fails and is
            // retried.
            if fs::remove_dir(dir).is_err() {
                break;
            }
        }
        Ok(())
    }

    /// Creates the error for unavailable storage.
    pub(super) fn unavailable(&self, reason: &str) -> RuntimeError {
        let reason = format!("storage.shared_dir: {}: {reason}", self.root.display());
        RuntimeError::Storage { reason }
    }

    fn check_owner(&self, metadata: &Metadata) -> Result<(), RuntimeError> {
        let private =
            metadata.uid() == geteuid().as_raw() && metadata.mode() & WRITABLE_BY_OTHERS == 0;
        if private {
            return Ok(());
        }
        let reason = format!(
            "the directory or {LABEL} is writable by other users: run `chown` with user {} and \
             `chmod go-w` on both",
            geteuid()
        );
        Err(self.unavailable(&reason))
    }
}

/// Labels a directory as the shared storage of a cluster. Returns false if it was labelled already.
///
/// # Errors
/// [`RuntimeError::Storage`] if it belongs to another cluster or is not empty.
pub fn init_shared(root: &Path, cluster: ClusterId) -> Result<bool, RuntimeError> {
    let shared = SharedStorage {
        root: root.into(),
        cluster,
    };
    let unavailable = |error: io::Error| shared.unavailable(&error.to_string());
    let path = root.join(LABEL);
    if path.symlink_metadata().is_ok() {
        return shared.verify().map(|()| false);
    }
    shared.check_owner(&fs::metadata(root).map_err(unavailable)?)?;
    for entry in fs::read_dir(root).map_err(unavailable)? {
        let name = entry.map_err(unavailable)?.file_name();
        let name = name.to_string_lossy();
        if !name.starts_with('.') && name != LOST_AND_FOUND {
            let reason =
                format!("the directory is not empty, it contains `{name}`: choose another one");
            return Err(shared.unavailable(&reason));
        }
    }
    let label = StorageLabel {
        version: LABEL_VERSION,
        cluster: cluster.to_string(),
    };
    let text = serde_json::to_vec(&label).map_err(|error| unavailable(error.into()))?;
    runtime::write_atomically(&path, &text, LABEL_MODE).map_err(unavailable)?;
    // Independent of the umask.
    set_mode(&path, LABEL_MODE).map_err(unavailable)?;
    shared.probe().map(|()| true)
}

fn read(path: &Path) -> io::Result<String> {
    let label: StorageLabel = serde_json::from_slice(&fs::read(path)?)?;
    Ok(label.cluster)
}

/// Creates a file in a directory, changes its owner, and removes it.
pub(super) fn probe_write(dir: &Path) -> io::Result<()> {
    let number = getrandom::u32().unwrap_or_else(|_| std::process::id());
    let path = dir.join(format!(".probe-{number:08x}"));
    let written = write_probe_file(&path);
    let removed = fs::remove_file(&path);
    written.and(removed)
}

fn write_probe_file(path: &Path) -> io::Result<()> {
    let mut file: File = OpenOptions::new()
        .write(true)
        .create_new(true)
        .mode(0o600)
        .open(path)?;
    file.write_all(b"probe\n")?;
    file.sync_all()?;
    // Only root can change the owner. Otherwise jobs run as the same user as `goagent`.
    if geteuid().is_root() {
        fchown(&file, Some(NOBODY), Some(NOBODY))?;
    }
    Ok(())
}
