//! The results on volumes that are mounted in a working directory (ADR 67).
//!
//! `ATTEMPT.mounted` lists them. Below each mount is a placeholder, which readers know as an input
//! whose bytes the node does not have. All functions block.

use std::collections::BTreeSet;
use std::ffi::OsStr;
use std::fs;
use std::io::{self, ErrorKind};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use agent_core::attempt_dir::AttemptDir;
use agent_core::error_chain::error_chain;
use model::files::tree_summary::TreeSummary;
use safepath::{Credentials, Overlay, PathError, Root, as_user};
use serde::{Deserialize, Serialize};

use super::attempt_dirs::AttemptDirs;
use super::tree_summary::summary;
use super::write_durably;

pub(super) const EXTENSION: &str = "mounted";
/// Stays in the place of a mounted folder, so that no reader takes that for empty.
pub(crate) const FOLDER_PLACEHOLDER: &str = "results-on-a-volume";

/// A mounted file or folder.
#[derive(Serialize, Deserialize)]
pub(crate) struct MountedInput {
    path: Vec<u8>,
    summary: TreeSummary,
}

impl MountedInput {
    pub(crate) fn new(path: &Path, summary: TreeSummary) -> MountedInput {
        MountedInput {
            path: path.as_os_str().as_bytes().into(),
            summary,
        }
    }

    /// Its place in the working directory.
    pub(crate) fn path(&self) -> &Path {
        OsStr::from_bytes(&self.path).as_ref()
    }
}

impl AttemptDirs {
    /// Call it before the first mount. The job directory becomes a mount point, unless it is one.
    /// So its size is measured without these mounts, and none outlasts it.
    pub(crate) fn prepare_mounts(
        &self,
        dir: &AttemptDir,
        ids: &Credentials,
        inputs: &[&MountedInput],
    ) -> Result<(), PathError> {
        let list = self.local_dir(dir.attempt).with_extension(EXTENSION);
        write_durably(&list, &model::format::encode(&inputs)).map_err(PathError::Reader)?;
        if Overlay::attached_to(&dir.dir)
            .map_err(PathError::Reader)?
            .is_none()
        {
            Root::open(&dir.dir, ids.clone())?.mount_on_itself()?;
        }
        Ok(())
    }

    /// The paths in the working directory that still have the mounts which the attempt has got
    /// there, or after a reboot their placeholders. A job can move a folder and write it anew.
    pub(crate) fn mounted_paths(
        &self,
        dir: &AttemptDir,
        ids: &Credentials,
    ) -> Result<BTreeSet<PathBuf>, PathError> {
        let inputs = self.mounted(dir)?;
        if inputs.is_empty() {
            return Ok(BTreeSet::new());
        }
        let work = Root::open(&dir.work(), ids.clone())?;
        let is_given = |path: &Path| {
            matches!(
                work.open_file(path),
                Err(PathError::OtherFileSystem(_) | PathError::Evicted(_))
            )
        };
        as_user(ids, || {
            inputs
                .iter()
                .map(MountedInput::path)
                .filter(|path| is_given(path) || is_given(&path.join(FOLDER_PLACEHOLDER)))
                .map(Path::to_owned)
                .collect()
        })
    }

    /// Fails if a mount no longer shows the sizes and times that were published.
    pub(crate) fn check_mounted(&self, dir: &AttemptDir, ids: &Credentials) -> Result<(), String> {
        match self.find_changed(dir, ids) {
            Ok(None) => Ok(()),
            Ok(Some(path)) => Err(format!(
                "the input {:.200} was changed on its volume during this task",
                path.to_string_lossy()
            )),
            Err(error) => Err(format!("results on a volume: {}", error_chain(&error))),
        }
    }

    /// Removes the mounts. Returns those whose folder the job has renamed. They would count as its
    /// results, so they are made unreadable instead of being left out as inputs.
    pub(crate) fn unmount_results(
        &self,
        dir: &AttemptDir,
        ids: &Credentials,
    ) -> Result<Vec<PathBuf>, PathError> {
        let inputs = self.mounted(dir)?;
        if inputs.is_empty() {
            return Ok(Vec::new());
        }
        let moved =
            Root::open(&dir.work(), ids.clone()).and_then(|work| unmount_all(&work, &inputs));
        // An overlay is detached after the report.
        if self.layers.of(&dir.dir).is_none() {
            Overlay::detach(&dir.dir).map_err(PathError::Reader)?;
        }
        moved
    }

    fn find_changed(
        &self,
        dir: &AttemptDir,
        ids: &Credentials,
    ) -> Result<Option<PathBuf>, PathError> {
        let inputs = self.mounted(dir)?;
        if inputs.is_empty() {
            return Ok(None);
        }
        // The job may have renamed the folders above them.
        let known = BTreeSet::from_iter(inputs.iter().map(|input| input.summary.checksum));
        let work = Root::open(&dir.work(), ids.clone())?.across_mounts();
        Ok(work.mount_points()?.into_iter().find(|path| {
            // Opening a file makes NFS ask its server for the attributes.
            let _ = work.open_file(path);
            summary(&work, path).is_none_or(|found| !known.contains(&found.checksum))
        }))
    }

    fn mounted(&self, dir: &AttemptDir) -> Result<Vec<MountedInput>, PathError> {
        match fs::read(self.local_dir(dir.attempt).with_extension(EXTENSION)) {
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Vec::new()),
            read => read
                .and_then(|bytes| model::format::decode(&bytes).map_err(io::Error::other))
                .map_err(PathError::Reader),
        }
    }
}

/// Returns the mount points that are not those of these inputs.
fn unmount_all(work: &Root, inputs: &[MountedInput]) -> Result<Vec<PathBuf>, PathError> {
    let given = BTreeSet::from_iter(inputs.iter().map(MountedInput::path));
    let mut moved = Vec::new();
    for path in work.mount_points()? {
        work.unmount(&path)?;
        if !given.contains(&*path) {
            work.deny_access(&path)?;
            moved.push(path);
        }
    }
    Ok(moved)
}
