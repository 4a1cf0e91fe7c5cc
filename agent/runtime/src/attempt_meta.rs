//! Attempt metadata: owner, credentials and disk usage of a job directory.
//!
//! The state database forgets an attempt once its exit is committed, but the directory stays for
//! weeks. So the metadata is written before the job starts, on the node's own disk, where no user
//! can write. The file is a sequence of JSON objects, of which the last complete one counts.

use std::fs;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};

use model::jobs::assignment::Assignment;
use model::users::{UnixIds, UserName};
use nix::unistd::{getegid, geteuid};
use safepath::{Credentials, PathError};
use serde::{Deserialize, Serialize};

use crate::atomic_file::replace_file;
use crate::small_file;

/// Extension of the metadata file.
const EXTENSION: &str = "meta";

/// Metadata of a job directory.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct AttemptMeta {
    /// Owner of the job.
    pub owner: String,
    /// User id of the job.
    pub uid: u32,
    /// Group id of the job.
    pub gid: u32,
    /// Supplementary groups of the job.
    pub groups: Vec<u32>,
    /// Project of the job.
    pub project: String,
    /// Disk usage, once measured after the end of the attempt.
    pub bytes: Option<u64>,
    /// Disk limit of the attempt, if any.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub disk_limit: Option<u64>,
    /// A container's root writes or has written here, possibly files with set-user-ID: only root
    /// may enter the directory, and its files must not be changed through the API.
    pub closed: bool,
    /// Root of the shared storage that contains the directory; `None`: it is on the local disk.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub shared: Option<PathBuf>,
}

impl AttemptMeta {
    /// Creates the metadata of an assignment. If `goagent` is not root, jobs run as its own user.
    pub fn of(assignment: &Assignment, default_ids: (u32, u32)) -> AttemptMeta {
        let ids = file_ids(assignment.ids.as_ref(), default_ids);
        AttemptMeta {
            owner: assignment.owner.0.clone(),
            uid: ids.uid,
            gid: ids.gid,
            groups: ids.groups,
            project: assignment.spec.project.clone(),
            bytes: None,
            disk_limit: assignment.spec.disk_limit.map(|limit| limit.0),
            closed: assignment.spec.run_as_root,
            shared: None,
        }
    }

    /// True if the attempt belongs to this user.
    pub fn is_owned_by(&self, user: &UserName) -> bool {
        self.owner == user.0
    }

    /// Returns the credentials with which the files are opened.
    ///
    /// # Errors
    /// [`PathError::InvalidCredentials`] for credentials that are not allowed, such as root.
    pub fn ids(&self) -> Result<Credentials, PathError> {
        Credentials::new(self.uid, self.gid, self.groups.clone())
    }

    /// Writes the file atomically.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn write(&self, path: &Path) -> io::Result<()> {
        replace_file(path, &serde_json::to_vec(self)?, 0o600)
    }

    /// Appends this version to the file. That needs no sync, but a power failure may undo it.
    ///
    /// # Errors
    /// If it cannot be written.
    pub fn append(&self, path: &Path) -> io::Result<()> {
        let mut file = fs::File::options()
            .append(true)
            .create(true)
            .mode(0o600)
            .open(path)?;
        file.write_all(&serde_json::to_vec(self)?)
    }

    /// Reads the file; `None` if it does not exist.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn read(path: &Path) -> io::Result<Option<AttemptMeta>> {
        match fs::File::open(path).and_then(|file| small_file::read(&file)) {
            Ok(bytes) => {
                let mut versions = serde_json::Deserializer::from_slice(&bytes).into_iter();
                let first = versions.next().ok_or(ErrorKind::UnexpectedEof)??;
                Ok(Some(versions.map_while(Result::ok).last().unwrap_or(first)))
            }
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
            Err(error) => Err(error),
        }
    }
}

/// Returns the path of the metadata file for a local job directory.
pub fn meta_path(dir: &Path) -> PathBuf {
    dir.with_extension(EXTENSION)
}

/// The ids that own the files of a user: their own or the default, or those of `goagent` if it is
/// not root.
pub fn file_ids(own: Option<&UnixIds>, default_ids: (u32, u32)) -> UnixIds {
    let (uid, gid) = match own {
        _ if !crate::is_root() => (geteuid().as_raw(), getegid().as_raw()),
        Some(ids) => return ids.clone(),
        None => default_ids,
    };
    UnixIds {
        uid,
        gid,
        groups: Vec::new(),
    }
}
#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use super::*;

    #[test]
    fn meta_round_trips() {
        let dir = tempfile::tempdir().unwrap();
        let path = meta_path(&dir.path().join("12-0-3"));
        assert_eq!(AttemptMeta::read(&path).unwrap(), None);
        let meta = AttemptMeta {
            owner: "alice".into(),
            uid: 1001,
            gid: 1002,
            groups: vec![7],
            project: "lab".into(),
            bytes: Some(300),
            disk_limit: Some(400),
            closed: true,
            shared: Some("/srv/godocker".into()),
        };
        meta.write(&path).unwrap();
        meta.write(&path).unwrap();
        assert_eq!(AttemptMeta::read(&path).unwrap(), Some(meta.clone()));
        assert!(meta.is_owned_by(&"alice".into()) && !meta.is_owned_by(&"bob".into()));
        let names: Vec<_> = fs::read_dir(dir.path()).unwrap().collect();
        assert_eq!(names.len(), 1);
        let bytes = Some(500);
        let measured = AttemptMeta { bytes, ..meta };
        measured.append(&path).unwrap();
        let mut file = fs::File::options().append(true).open(&path).unwrap();
        file.write_all(br#"{"owner":"#).unwrap();
        assert_eq!(AttemptMeta::read(&path).unwrap(), Some(measured));
    }

    #[test]
    fn root_credentials_are_rejected() {
        let meta = AttemptMeta {
            owner: "alice".into(),
            uid: 0,
            gid: 0,
            groups: Vec::new(),
            project: String::new(),
            bytes: None,
            disk_limit: None,
            closed: false,
            shared: None,
        };
        assert!(meta.ids().is_err());
    }
}
