//! Partial files, which an interrupted download leaves for the next one. Their content is not
//! trusted: that download compares it with the checksums of the cluster.

use std::fs::{self, File, Metadata};
use std::io;
use std::path::{Path, PathBuf};

use checksum::Sha256;

use super::{NewFile, is_temporary, mode_of, options};
use crate::limits::PARTIAL_FILE_AGE_MAX;

/// Ends the name of the partial file of a single download, which is not hidden.
pub(crate) const SUFFIX: &str = ".goctl.part";

impl NewFile {
    /// Exchanges an empty file for the partial file of its path, which may have content. It stays
    /// as it is if another download uses that, or if the file system has no locks.
    pub(crate) fn into_resumable(self) -> NewFile {
        let temporary = path_of(&self.path);
        match self.file.metadata().and_then(|own| open(&temporary, &own)) {
            Ok(file) => NewFile {
                file,
                temporary: Some(temporary),
                path: self.path.clone(),
                is_resumable: true,
                is_copied: false,
                is_checked: false,
            },
            Err(_) => self,
        }
    }
}

/// The partial file of a download to this path.
pub(crate) fn path_of(path: &Path) -> PathBuf {
    let digest = Sha256::digest(path.file_name().unwrap_or_default().as_encoded_bytes());
    path.with_file_name(format!(".goctl-{}.part", hex::encode(&digest[..16])))
}

/// Removes the expired partial files of a directory, as far as the user may.
pub(crate) fn remove_expired(dir: &Path) {
    let entries = fs::read_dir(Path::new(".").join(dir));
    for entry in entries.into_iter().flatten().flatten() {
        if is_temporary(&entry.path())
            && let Ok(modified) = entry.metadata().and_then(|metadata| metadata.modified())
            && modified
                .elapsed()
                .is_ok_and(|age| age > PARTIAL_FILE_AGE_MAX)
        {
            let _ = fs::remove_file(entry.path());
        }
    }
}

/// Opens and locks a partial file, with the owner and the permissions of a `new` one.
fn open(path: &Path, new: &Metadata) -> io::Result<File> {
    let mut options = options(mode_of(new));
    options.read(true);
    let (file, is_created) = match path.symlink_metadata() {
        Ok(found) if found.is_file() => (options.open(path)?, false),
        Ok(_) | Err(_) => (options.create_new(true).open(path)?, true),
    };
    if let Err(error) = file.try_lock() {
        if is_created && matches!(error, fs::TryLockError::Error(_)) {
            fs::remove_file(path)?;
        }
        return Err(error.into());
    }
    let opened = file.metadata()?;
    // The last holder of the lock may have completed it.
    if !is_own(&opened, &path.symlink_metadata()?, new) {
        return Err(io::ErrorKind::AlreadyExists.into());
    }
    if opened.permissions() != new.permissions() {
        file.set_permissions(new.permissions())?;
    }
    Ok(file)
}

/// True if the opened file is the named one, has no other name, and belongs to the user.
#[cfg(unix)]
fn is_own(opened: &Metadata, named: &Metadata, new: &Metadata) -> bool {
    use std::os::unix::fs::MetadataExt;
    named.is_file()
        && opened.ino() == named.ino()
        && opened.nlink() == 1
        && opened.uid() == new.uid()
}

#[cfg(windows)]
fn is_own(opened: &Metadata, named: &Metadata, _: &Metadata) -> bool {
    named.is_file() && opened.len() == named.len()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn partial_file_has_one_writer_and_is_no_link() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("reads");
        let begin = || NewFile::create(&path, 0o600).unwrap().into_resumable();
        let first = begin();
        assert!(first.is_resumable && !begin().is_resumable);
        drop(first);

        let other = dir.path().join("other");
        fs::write(&other, "mine").unwrap();
        std::os::unix::fs::symlink(&other, path_of(&path)).unwrap();
        assert!(!begin().is_resumable);
        fs::remove_file(path_of(&path)).unwrap();
        fs::hard_link(&other, path_of(&path)).unwrap();
        assert!(!begin().is_resumable);
    }
}
