//! Tells the files that an attempt was given from those that it has written (ADR 59).
//!
//! A file is given if its path, inode, size and time are those in an input layer, or those that
//! `ATTEMPT.given` has recorded after the copy. That file is a sorted list of short digests.
//! `ATTEMPT.passed` lists those that count as results all the same, with their origins.

use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Component, Path, PathBuf};

use agent_core::attempt_dir::AttemptDir;
use model::AttemptId;
use model::files::record::Origin;
use safepath::{Credentials, PathError, Root, as_user};
use sha2::{Digest, Sha256};

use super::attempt_dirs::AttemptDirs;
use super::uploaded::{
    self, BLOCK_BYTES, COMPARED_BYTES_MAX, Key, Uploaded, all_below, key_of, write_keys,
};

pub(super) const EXTENSION: &str = "given";
pub(super) const PASSED_EXTENSION: &str = "passed";

/// The files that one attempt was given.
#[derive(Default)]
pub(crate) struct Given {
    layers: Vec<Root>,
    copied: Vec<u8>,
    /// In the order of the keys.
    passed: Vec<(Key, Origin)>,
}

impl AttemptDirs {
    /// Records the files that a working directory has before its start. Blocks.
    pub(crate) fn record_given(
        &self,
        dir: &AttemptDir,
        ids: &Credentials,
        origins: &[(PathBuf, Origin)],
    ) -> Result<(), PathError> {
        let root = Root::open_uncovered(&dir.dir, ids.clone())?;
        if !origins.is_empty() {
            let list = self.local_dir(dir.attempt).with_extension(PASSED_EXTENSION);
            record_passed(&root, origins, &list)?;
        }
        Given::record(
            &root,
            &self.local_dir(dir.attempt).with_extension(EXTENSION),
        )
    }

    /// Records the uploads that were copied into a working directory. Blocks.
    pub(crate) fn record_uploaded(
        &self,
        dir: &AttemptDir,
        ids: &Credentials,
    ) -> Result<(), PathError> {
        let list = self
            .local_dir(dir.attempt)
            .with_extension(uploaded::EXTENSION);
        Uploaded::record(&Root::open(&dir.work(), ids.clone())?, &list)
    }

    /// Blocks.
    pub(crate) fn uploaded(&self, attempt: AttemptId) -> Result<Option<Uploaded>, PathError> {
        let dir = self.local_dir(attempt);
        let list = self
            .layers
            .linked(&dir)
            .map_or(dir.with_extension(uploaded::EXTENSION), |layer| {
                layer.list()
            });
        Uploaded::open(&list).map_err(PathError::Reader)
    }

    /// Blocks.
    pub(crate) fn given(&self, attempt: AttemptId, ids: &Credentials) -> Result<Given, PathError> {
        let dir = self.local_dir(attempt);
        let copied = match fs::read(dir.with_extension(EXTENSION)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
            read => read.map_err(PathError::Reader)?,
        };
        let passed = match fs::read(dir.with_extension(PASSED_EXTENSION)) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
            read => read.and_then(|json| Ok(serde_json::from_slice(&json)?)),
        };
        let layers = self.layers.of(&dir).map_or(Vec::new(), |stack| stack.0);
        let layers = layers.iter().map(|layer| layer.open(ids.clone()));
        Ok(Given {
            layers: layers.collect::<Result<_, _>>()?,
            passed: passed.map_err(PathError::Reader)?,
            ..Given::of_list(copied)
        })
    }
}

impl Given {
    /// Writes the list of the files in the working directory below `root`. Blocks.
    pub(crate) fn record(root: &Root, list: &Path) -> Result<(), PathError> {
        let mut all = Vec::new();
        as_user(root.ids(), || {
            all_below(root, "work".as_ref(), |path, entry| {
                all.extend(match &entry.target {
                    Some(text) => Some(identity_of_link(path, text)),
                    None => identity_in(root, path),
                });
                Ok(true)
            })
        })??;
        write_keys(list, all).map_err(PathError::Reader)
    }

    /// The files in such a list.
    pub(crate) fn of_list(copied: Vec<u8>) -> Given {
        Given {
            layers: Vec::new(),
            copied,
            passed: Vec::new(),
        }
    }

    /// Set for an unchanged result of an earlier job that the attempt passes on.
    pub(crate) fn origin(&self, path: &Path, metadata: &Metadata) -> Option<Origin> {
        if self.passed.is_empty() {
            return None;
        }
        let found = self
            .passed
            .binary_search_by_key(&identity(path, metadata), |(key, _)| *key);
        let (_, origin) = self.passed[found.ok()?];
        Some(origin)
    }

    /// `path` is below the job directory. Blocks.
    pub(crate) fn contains(&self, path: &Path, file: &File, metadata: &Metadata) -> bool {
        if self.origin(path, metadata).is_some() {
            return false;
        }
        let is_in = |layer| is_in_layer(layer, path, file, metadata) == Some(true);
        self.was_copied(&identity(path, metadata)) || self.layers.iter().any(is_in)
    }

    /// True if the attempt was given a link with this text. Blocks.
    pub(crate) fn has_link(&self, path: &Path, text: &OsStr) -> bool {
        let is_in = |layer: &Root| {
            let entry = path.strip_prefix("work").map(|path| layer.metadata(path));
            matches!(entry, Ok(Ok(entry)) if entry.target.as_deref() == Some(text))
        };
        self.was_copied(&identity_of_link(path, text)) || self.layers.iter().any(is_in)
    }

    /// True if the relative target of a link is a file that the attempt was given. Blocks.
    pub(crate) fn has_target(&self, root: &Root, link: &Path, target: &Path) -> bool {
        let mut path = link.parent().unwrap_or(link).to_owned();
        for part in target.components() {
            match part {
                Component::ParentDir => drop(path.pop()),
                Component::CurDir => {}
                part => path.push(part),
            }
        }
        if !path.starts_with("work") {
            return false;
        }
        match root.open_file(&path) {
            Ok(opened) => (opened.file.metadata())
                .is_ok_and(|metadata| self.contains(&path, &opened.file, &metadata)),
            Err(error) => matches!(error, PathError::Evicted(_)),
        }
    }

    fn was_copied(&self, key: &Key) -> bool {
        self.copied.as_chunks().0.binary_search(key).is_ok()
    }
}

fn is_in_layer(layer: &Root, path: &Path, file: &File, metadata: &Metadata) -> Option<bool> {
    let path = path.strip_prefix("work").ok()?;
    let given = layer.open_file(path).ok()?.file;
    let old = given.metadata().ok()?;
    let is_alike = old.size() == metadata.size() && old.modified().ok() == metadata.modified().ok();
    // An overlay gives a file another inode when only its mode changes.
    Some(is_alike && (old.ino() == metadata.ino() || begins_alike(&given, file)))
}

fn record_passed(root: &Root, origins: &[(PathBuf, Origin)], list: &Path) -> Result<(), PathError> {
    let mut passed = Vec::new();
    as_user(root.ids(), || {
        for (path, origin) in origins {
            let key = identity_in(root, &Path::new("work").join(path));
            passed.extend(key.map(|key| (key, *origin)));
        }
    })?;
    passed.sort_unstable_by_key(|(key, _)| *key);
    let written = File::create(list).and_then(|mut file| {
        file.write_all(&serde_json::to_vec(&passed)?)?;
        file.sync_data()
    });
    written.map_err(PathError::Reader)
}

fn begins_alike(one: &File, other: &File) -> bool {
    let blocks = |file: &File, offset| {
        let mut block = vec![0; BLOCK_BYTES];
        let count = file
            .read_at(&mut block, offset)
            .ok()
            .filter(|count| *count > 0)?;
        block.truncate(count);
        Some(block)
    };
    let offsets = || (0..COMPARED_BYTES_MAX).step_by(BLOCK_BYTES);
    offsets()
        .map_while(|at| blocks(one, at))
        .eq(offsets().map_while(|at| blocks(other, at)))
}

fn identity_in(root: &Root, path: &Path) -> Option<Key> {
    Some(identity(
        path,
        &root.open_file(path).ok()?.file.metadata().ok()?,
    ))
}

fn identity_of_link(path: &Path, text: &OsStr) -> Key {
    let parts = [b"link", path.as_os_str().as_bytes(), text.as_bytes()];
    key_of(Sha256::new_with_prefix(parts.join(&0)))
}

fn identity(path: &Path, file: &Metadata) -> Key {
    let numbers = [
        file.ino(),
        file.size(),
        file.mtime().cast_unsigned(),
        file.mtime_nsec().cast_unsigned(),
    ];
    let digest = Sha256::new_with_prefix(numbers.map(u64::to_le_bytes).as_flattened())
        .chain_update(path.as_os_str().as_bytes());
    key_of(digest)
}
