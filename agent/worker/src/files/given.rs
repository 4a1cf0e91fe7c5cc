//! Tells the files that an attempt was given from those that it has written (ADR 59).
//!
//! A file is given if its path, inode, size and time are those in an input layer, or those that
//! `ATTEMPT.given` has recorded after the copy. That file is a sorted list of short digests.
//! A program can restore the time of a file that it has edited, so its content must agree too.
//! `ATTEMPT.passed` lists those that count as results all the same, with their origins.

use std::ffi::OsStr;
use std::fs::{self, File, Metadata};
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Component, Path, PathBuf};

use agent_core::attempt_dir::AttemptDir;
use checksum::SizeAndTime;
use model::AttemptId;
use model::files::record::Origin;
use safepath::{Credentials, Kind, PathError, Root, as_user};
use sha2::{Digest, Sha256};

use super::Durability;
use super::attempt_dirs::AttemptDirs;
use super::uploaded::{
    self, BLOCK_BYTES, COMPARED_BYTES_MAX, Key, Uploaded, all_below, key_of, write_keys,
};

pub(super) const EXTENSION: &str = "given";
pub(super) const PASSED_EXTENSION: &str = "passed";

/// A smaller file is always read, because it could be edited within the tick of its ctime.
const TRUSTED_CTIME_BYTES_MIN: u64 = 1 << 20;

/// The files that one attempt was given.
#[derive(Default)]
pub(crate) struct Given {
    layers: Vec<Root>,
    /// How many of these have results. The others have the uploads.
    result_layers: usize,
    /// The job directory without its layers, if it has any.
    own: Option<Root>,
    copied: Vec<u8>,
    /// In the order of the keys.
    passed: Vec<(Key, Origin)>,
}

impl AttemptDirs {
    /// Records the files that a working directory has before its start. Returns the size of the
    /// largest. Blocks.
    pub(crate) fn record_given(
        &self,
        dir: &AttemptDir,
        ids: &Credentials,
        durability: Durability,
    ) -> Result<u64, PathError> {
        let list = self.local_dir(dir.attempt).with_extension(EXTENSION);
        let root = Root::open_uncovered(&dir.dir, ids.clone())?;
        Given::record(&root, &list, durability)
    }

    /// Records those of these files that count as results all the same. Blocks.
    pub(crate) fn record_passed(
        &self,
        dir: &AttemptDir,
        ids: &Credentials,
        origins: &[(PathBuf, Origin)],
    ) -> Result<(), PathError> {
        if origins.is_empty() {
            return Ok(());
        }
        let list = self.local_dir(dir.attempt).with_extension(PASSED_EXTENSION);
        let root = Root::open_uncovered(&dir.dir, ids.clone())?;
        record_passed(&root, origins, &list)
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
        let mut own = None;
        if !layers.is_empty() {
            own = Root::open_uncovered(&dir, ids.clone()).ok();
        }
        let layers = layers.iter().map(|layer| layer.open(ids.clone()));
        Ok(Given {
            own,
            result_layers: self.layers.result_layers(&dir).len(),
            layers: layers.collect::<Result<_, _>>()?,
            passed: passed.map_err(PathError::Reader)?,
            ..Given::of_list(copied)
        })
    }
}

impl Given {
    /// Writes the list of the files in the working directory below `root`. Returns the size of the
    /// largest. Blocks.
    pub(crate) fn record(
        root: &Root,
        list: &Path,
        durability: Durability,
    ) -> Result<u64, PathError> {
        let mut all = Vec::new();
        let mut largest = 0;
        as_user(root.ids(), || {
            all_below(root, "work".as_ref(), |path, entry| {
                if let Some(text) = &entry.target {
                    all.push(identity_of_link(path, text));
                } else if entry.kind == Kind::File
                    && let Ok(opened) = root.open_file(path)
                {
                    largest = largest.max(opened.length);
                    all.extend(keys_of(path, &opened.file).map_err(PathError::Reader)?);
                }
                Ok(true)
            })
        })??;
        write_keys(list, all, durability).map_err(PathError::Reader)?;
        Ok(largest)
    }

    /// The files in such a list.
    pub(crate) fn of_list(copied: Vec<u8>) -> Given {
        Given {
            copied,
            ..Given::default()
        }
    }

    /// Set for an unchanged result of an earlier job that the attempt passes on.
    pub(crate) fn origin(&self, path: &Path, file: &File, metadata: &Metadata) -> Option<Origin> {
        if self.passed.is_empty() {
            return None;
        }
        let found = self
            .passed
            .binary_search_by_key(&identity(path, metadata), |(key, _)| *key);
        let (_, origin) = self.passed[found.ok()?];
        self.is_unchanged_copy(path, file, metadata)
            .then_some(origin)
    }

    /// `path` is below the job directory. Blocks.
    pub(crate) fn contains(&self, path: &Path, file: &File, metadata: &Metadata) -> bool {
        if self.origin(path, file, metadata).is_some() {
            return false;
        }
        let is_in = |layer| self.is_in_layer(layer, path, file, metadata) == Some(true);
        self.is_unchanged_copy(path, file, metadata) || self.layers.iter().any(is_in)
    }

    /// True if all at and below a path comes from the layers of the uploads. Blocks.
    pub(crate) fn is_only_uploaded(&self, path: &Path) -> bool {
        // A renamed directory further down could show other files under this name.
        let Some(top) = path
            .strip_prefix("work")
            .ok()
            .and_then(|it| it.iter().next())
        else {
            return false;
        };
        let mut results = self.layers.iter().take(self.result_layers);
        (self.own.iter()).any(|own| own.lacks(&Path::new("work").join(top)))
            && results.all(|layer| layer.lacks(top.as_ref()))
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

    fn is_unchanged_copy(&self, path: &Path, file: &File, metadata: &Metadata) -> bool {
        let identity = identity(path, metadata);
        if !self.was_copied(&identity) {
            return false;
        }
        // Releases up to 0.4.0 have recorded only the identity.
        if !self.was_copied(&with_detail(identity, &[])) {
            return true;
        }
        metadata.size() >= TRUSTED_CTIME_BYTES_MIN
            && self.was_copied(&with_ctime(identity, metadata))
            || with_content(identity, file, metadata.size()).is_ok_and(|key| self.was_copied(&key))
    }

    fn is_in_layer(
        &self,
        layer: &Root,
        path: &Path,
        file: &File,
        metadata: &Metadata,
    ) -> Option<bool> {
        let given = layer.open_file(path.strip_prefix("work").ok()?).ok()?.file;
        let old = given.metadata().ok()?;
        if !SizeAndTime::from(&old).matches(metadata) {
            return Some(false);
        }
        // An overlay copies a file into the job directory before any change, even of its mode. It
        // may go on showing the old inode.
        if self.own.iter().any(|own| own.metadata(path).is_ok()) {
            return Some(begins_alike(&given, file, old.size()));
        }
        Some(old.ino() == metadata.ino() || begins_alike(&given, file, COMPARED_BYTES_MAX))
    }

    fn was_copied(&self, key: &Key) -> bool {
        self.copied.as_chunks().0.binary_search(key).is_ok()
    }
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

fn begins_alike(one: &File, other: &File, bytes: u64) -> bool {
    let blocks = |file: &File, offset| {
        let mut block = vec![0; BLOCK_BYTES];
        let count = file
            .read_at(&mut block, offset)
            .ok()
            .filter(|count| *count > 0)?;
        block.truncate(count);
        Some(block)
    };
    let offsets = || (0..bytes).step_by(BLOCK_BYTES);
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

/// What the list has of a file.
fn keys_of(path: &Path, file: &File) -> io::Result<[Key; 4]> {
    let metadata = file.metadata()?;
    let identity = identity(path, &metadata);
    Ok([
        identity,
        with_detail(identity, &[]),
        with_ctime(identity, &metadata),
        with_content(identity, file, metadata.size())?,
    ])
}

/// No program can restore a ctime, but it also changes with the mode and the owner.
fn with_ctime(identity: Key, file: &Metadata) -> Key {
    let ctime = [file.ctime(), file.ctime_nsec()].map(i64::to_le_bytes);
    with_detail(identity, ctime.as_flattened())
}

/// A fast checksum suffices: a job that forges it only hides its own result.
fn with_content(identity: Key, file: &File, size: u64) -> io::Result<Key> {
    let mut checksum = crc32fast::Hasher::new();
    let mut block = vec![0; BLOCK_BYTES.min(size.try_into().unwrap_or(BLOCK_BYTES))];
    let mut offset = 0;
    while offset < size
        && let count @ 1.. = file.read_at(&mut block, offset)?
    {
        checksum.update(&block[..count]);
        offset += count as u64;
    }
    Ok(with_detail(identity, &checksum.finalize().to_le_bytes()))
}

fn with_detail(identity: Key, detail: &[u8]) -> Key {
    key_of(Sha256::new_with_prefix(identity).chain_update(detail))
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

#[cfg(test)]
mod tests {
    use super::*;

    fn is_given(keys: &[Key], file: &File) -> bool {
        let mut keys = keys.to_vec();
        keys.sort_unstable();
        let given = Given::of_list(keys.concat());
        given.contains("work/f".as_ref(), file, &file.metadata().unwrap())
    }

    #[test]
    fn file_is_given_until_its_content_changes_whatever_its_size_and_time() {
        for size in [1, 3 * TRUSTED_CTIME_BYTES_MIN] {
            let file = tempfile::tempfile().unwrap();
            file.set_len(size).unwrap();
            let before = file.metadata().unwrap();
            let keys = keys_of("work/f".as_ref(), &file).unwrap();
            assert!(is_given(&keys, &file));
            let ctime = |file: &Metadata| (file.ctime(), file.ctime_nsec());
            while ctime(&file.metadata().unwrap()) == ctime(&before) {
                file.set_permissions(before.permissions()).unwrap();
            }
            assert!(is_given(&keys, &file), "only its ctime has changed");

            file.write_all_at(b"x", size - 1).unwrap();
            file.set_modified(before.modified().unwrap()).unwrap();
            assert!(!is_given(&keys, &file));
            assert!(is_given(&keys[..1], &file), "a list of 0.4.0 cannot tell");
        }
    }
}
