//! Decides whether the copy of a folder becomes its destination, or goes into it.
//!
//! With `cp -r`, that depends on whether the destination exists, so a repeated command nests a
//! second copy in the first. Here, a command that has created its destination keeps that place.
//! Where the destination may be a copy that this computer does not remember, it is refused.

use std::path::{Path, PathBuf};

use crate::args::files::VolumePath;
use crate::config::ConfigFiles;
use crate::error::CliError;
use crate::output::format;
use crate::receipt::sha256;
use crate::session::Session;

/// A source and a destination, as a command has them.
pub(crate) struct Destination {
    source: String,
    destination: String,
    /// `None` for a user without a directory for the configuration.
    files: Option<ConfigFiles>,
    /// True if the command says that the destination is the parent of the copy.
    pub(crate) is_parent: bool,
}

impl Destination {
    pub(crate) fn new(session: &Session, source: String, destination: String) -> Destination {
        Destination {
            is_parent: names_parent(&destination),
            source,
            destination,
            files: session.files().ok(),
        }
    }

    /// Notes that the folder becomes the destination. Call it before that is created.
    pub(crate) fn remember(&self) {
        if let Some(files) = &self.files {
            files.remember_copy(&self.key());
        }
    }

    /// True if the same command has created the destination.
    pub(crate) fn is_remembered(&self) -> bool {
        let files = self.files.as_ref();
        files.is_some_and(|files| files.has_copy(&self.key()))
    }

    /// True if a folder goes into its destination, which is an existing directory. One of the two
    /// is `local`, and `remote_names` are entries of the other.
    pub(crate) fn takes_folder(
        &self,
        local: &Path,
        remote_names: impl IntoIterator<Item = impl AsRef<Path>>,
    ) -> Result<bool, CliError> {
        if self.is_remembered() {
            return Ok(false);
        }
        let mut names = remote_names.into_iter();
        let shared = names.find(|name| {
            let name = name.as_ref();
            name.file_name().is_some() && local.join(name).symlink_metadata().is_ok()
        });
        let Some(name) = shared.filter(|_| !self.is_parent) else {
            return Ok(true);
        };
        let source = self.source.trim_end_matches('/');
        let destination = &self.destination;
        let message = format!(
            "{destination} has {} as {source} does, so it may be a copy of that folder already",
            name.as_ref().display()
        );
        let hint = format!(
            "to update it, name the source {source}/. instead; \
             to copy the folder into it, name the destination {destination}/"
        );
        Err(CliError::usage(format::sanitize(&message)).hint(format::sanitize(&hint)))
    }

    fn key(&self) -> String {
        let here = std::env::current_dir().unwrap_or_default();
        // `reads`, `./reads/` and its absolute path are one place, and so are `data:a` and
        // `data:/a`, from any directory.
        let full = |typed: &str| match VolumePath::parse(typed) {
            Some(remote) => PathBuf::from(format!("{}:{}", remote.volume, remote.path)),
            None => PathBuf::from_iter(here.join(typed).components()),
        };
        let source = full(&self.source);
        let destination = full(&self.destination);
        let text = format!(
            "{}\0{}\0{}",
            source.display(),
            destination.display(),
            self.is_parent
        );
        sha256(text.as_bytes())
    }
}

/// True for a path that ends with a separator, or has no name that a copy could take.
fn names_parent(destination: &str) -> bool {
    let mut parts = destination.rsplit(|letter| letter == ':' || std::path::is_separator(letter));
    matches!(parts.next(), Some("" | "." | ".."))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn folder_is_not_nested_in_what_may_be_its_copy() {
        let dir = tempfile::tempdir().unwrap();
        std::fs::write(dir.path().join("a.fq"), "").unwrap();
        let takes = |typed: &str, names: &[&str]| {
            let destination = Destination {
                source: "reads".into(),
                destination: typed.into(),
                files: None,
                is_parent: names_parent(typed),
            };
            destination.takes_folder(dir.path(), names).ok()
        };
        assert_eq!(takes("data:run7", &["notes", "a.fq"]), None);
        assert_eq!(takes("data:run7", &[".", "..", "reads"]), Some(true));
        for parent in ["data:run7/", "data:", "7:.", ".", "../.."] {
            assert_eq!(takes(parent, &["a.fq"]), Some(true), "{parent}");
        }
    }
}
