//! Records which images are private: pulled with someone's credentials.
//!
//! Their layers are on the node, but not everybody may use them. For each job the registry is
//! asked again, with the credentials of the job's own owner or with none.
//!
//! The file has one repository per line, fsynced before an image is pulled: an image on the node
//! always carries the name of its repository, whichever tag, digest or id a job names. Other lines,
//! `ID REPOSITORY`, record where an image came from first, because any registry can claim to have
//! an image that is already on the node. The agent never removes lines.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, File};
use std::io::{self, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::{Path, PathBuf};
use std::sync::{Mutex, PoisonError};

use agent_core::runtime_error::RuntimeError;

/// Maximum number of lines. To start over, an administrator removes the images, then the file.
const LINES_MAX: usize = 1_000_000;

/// The repositories that were pulled from with credentials.
pub(super) struct PrivateImages {
    path: PathBuf,
    /// `None` until the file is first read.
    records: Mutex<Option<Records>>,
}

#[derive(Default)]
struct Records {
    private: BTreeSet<String>,
    /// Private repositories that have since served an image without credentials.
    open: BTreeSet<String>,
    /// By image id, the repository it was first pulled from.
    origins: BTreeMap<String, String>,
}

/// Which repository's registry must confirm access to an image on the node.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum AccessCheck {
    /// None: the image is public.
    None,
    /// That of the repository in the requested reference.
    SameRepository,
    /// That of another repository.
    OtherRepository,
}

impl Records {
    fn is_private(&self, repository: &str) -> bool {
        self.private.contains(repository) && !self.open.contains(repository)
    }
}

/// The reference without tag and digest.
pub(super) fn repository(reference: &str) -> &str {
    let name = reference.split('@').next().unwrap_or(reference);
    // A colon before the last slash separates a port.
    let path = name.rfind('/').map_or(0, |slash| slash + 1);
    match name[path..].find(':') {
        Some(colon) => &name[..path + colon],
        None => name,
    }
}

impl PrivateImages {
    /// Uses this file, which may not exist yet.
    pub(super) fn new(path: PathBuf) -> PrivateImages {
        PrivateImages {
            path,
            records: Mutex::default(),
        }
    }

    /// The access check for the image with this id and these references, when a job requests it
    /// from the repository `requested`.
    pub(super) fn access_check(
        &self,
        id: &str,
        names: &[String],
        requested: &str,
    ) -> Result<AccessCheck, RuntimeError> {
        self.with(|records| {
            let repositories = names.iter().map(|name| repository(name));
            let private: Vec<&str> = repositories
                .filter(|repository| records.is_private(repository))
                .collect();
            let is_origin = match records.origins.get(id) {
                Some(origin) => origin == requested,
                None => private.iter().all(|repository| *repository == requested),
            };
            Ok(match (private.is_empty(), is_origin) {
                (true, _) => AccessCheck::None,
                (false, true) => AccessCheck::SameRepository,
                (false, false) => AccessCheck::OtherRepository,
            })
        })
    }

    /// Records where a private image came from, unless that is recorded.
    pub(super) fn set_origin(&self, id: &str, repository: &str) -> Result<(), RuntimeError> {
        self.with(|records| {
            if !records.is_private(repository) || records.origins.contains_key(id) {
                return Ok(());
            }
            self.append(records, &format!("{id} {repository}"))?;
            records.origins.insert(id.to_owned(), repository.to_owned());
            Ok(())
        })
    }

    /// Records a private repository, on disk before it returns.
    pub(super) fn mark_private(&self, repository: &str) -> Result<(), RuntimeError> {
        self.with(|records| {
            records.open.remove(repository);
            if records.private.contains(repository) {
                return Ok(());
            }
            self.append(records, repository)?;
            records.private.insert(repository.to_owned());
            Ok(())
        })
    }

    /// Marks a repository as public, in memory only: its registry served it without credentials.
    pub(super) fn mark_public(&self, repository: &str) -> Result<(), RuntimeError> {
        self.with(|records| {
            if records.private.contains(repository) {
                records.open.insert(repository.to_owned());
            }
            Ok(())
        })
    }

    fn append(&self, records: &Records, line: &str) -> io::Result<()> {
        if records.private.len() + records.origins.len() >= LINES_MAX {
            return Err(io::Error::other("too many private images on this node"));
        }
        append(&self.path, line)
    }

    fn with<T>(
        &self,
        update: impl FnOnce(&mut Records) -> io::Result<T>,
    ) -> Result<T, RuntimeError> {
        let mut records = self.records.lock().unwrap_or_else(PoisonError::into_inner);
        let read = match records.take() {
            Some(read) => Ok(read),
            None => read(&self.path),
        };
        let result = read.and_then(|read| update(records.insert(read)));
        result.map_err(|source| RuntimeError::Io {
            path: self.path.clone(),
            source,
        })
    }
}

fn read(path: &Path) -> io::Result<Records> {
    let text = match fs::read_to_string(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
        read => read?,
    };
    let mut records = Records::default();
    for line in text.lines() {
        match line.split_once(' ') {
            Some((id, repository)) => {
                records.origins.insert(id.into(), repository.into());
            }
            None => {
                records.private.insert(line.into());
            }
        }
    }
    Ok(records)
}

fn append(path: &Path, name: &str) -> io::Result<()> {
    let new = !path.exists();
    let mut file = File::options()
        .create(true)
        .append(true)
        .mode(0o600)
        .open(path)?;
    // The leading newline ends a line that a crash has truncated.
    file.write_all(format!("\n{name}\n").as_bytes())?;
    file.sync_all()?;
    match path.parent().filter(|_| new) {
        Some(dir) => File::open(dir)?.sync_all(),
        None => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use super::*;

    fn needs_access_check(private: &PrivateImages, reference: &str) -> bool {
        let names = [reference.to_owned()];
        private
            .access_check("sha256:1", &names, repository(reference))
            .unwrap()
            != AccessCheck::None
    }

    #[test]
    fn records_survive_restart_and_torn_line() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("private");
        let first = PrivateImages::new(path.clone());
        assert!(!needs_access_check(&first, "reg:5000/a:1"));
        first.mark_private("reg:5000/a").unwrap();
        assert!(needs_access_check(&first, "reg:5000/a:1"));
        let mut file = File::options().append(true).open(&path).unwrap();
        file.write_all(b"reg:5000/torn").unwrap();
        let second = PrivateImages::new(path.clone());
        second.mark_private("reg:5000/b").unwrap();
        let third = PrivateImages::new(path);
        assert!(needs_access_check(&third, "reg:5000/a@sha256:00"));
        assert!(needs_access_check(&third, "reg:5000/b:1"));
        assert!(!needs_access_check(&third, "reg:5000/bc:1"));
    }

    #[test]
    fn public_repository_is_private_again_after_login() {
        let dir = tempfile::tempdir().unwrap();
        let private = PrivateImages::new(dir.path().join("private"));
        private.mark_private("docker.io/library/debian").unwrap();
        private.mark_public("docker.io/library/debian").unwrap();
        assert!(!needs_access_check(&private, "docker.io/library/debian:12"));
        private.mark_private("docker.io/library/debian").unwrap();
        assert!(needs_access_check(&private, "docker.io/library/debian:12"));
    }

    /// An attacker uses a registry of their own that claims to have the image.
    #[test]
    fn only_origin_repository_proves_access() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("private");
        let private = PrivateImages::new(path.clone());
        for repository in ["eve:1/x", "lab:1/private"] {
            private.mark_private(repository).unwrap();
        }
        private.set_origin("sha256:7", "lab:1/private").unwrap();
        private.set_origin("sha256:7", "eve:1/x").unwrap();
        let names = ["lab:1/private:1", "eve:1/x@sha256:00"].map(String::from);
        for private in [private, PrivateImages::new(path)] {
            let check = |requested| private.access_check("sha256:7", &names, requested).unwrap();
            assert_eq!(check("lab:1/private"), AccessCheck::SameRepository);
            assert_eq!(check("eve:1/x"), AccessCheck::OtherRepository);
            // The origin of this image is not recorded.
            let unknown_origin = private.access_check("sha256:8", &names, "eve:1/x").unwrap();
            assert_eq!(unknown_origin, AccessCheck::OtherRepository);
        }
    }

    #[test]
    fn repository_is_reference_without_tag_and_digest() {
        for (reference, expected) in [
            ("docker.io/library/a:1", "docker.io/library/a"),
            ("reg:5000/a", "reg:5000/a"),
            ("reg:5000/a:1", "reg:5000/a"),
            ("reg:5000/a:1@sha256:00", "reg:5000/a"),
            ("reg:5000/a@sha256:00", "reg:5000/a"),
        ] {
            assert_eq!(repository(reference), expected);
        }
    }
}
