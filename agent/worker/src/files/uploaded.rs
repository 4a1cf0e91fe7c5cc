//! Recognises the uploads of an attempt wherever it has put them, so that guests get none (ADR 60).
//!
//! They are listed right after they are unpacked, as sorted short digests: of the size and of the
//! content of each file, and of the path of each directory and link.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::fs::File;
use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

use safepath::{Entry, Kind, PathError, Root, as_user};
use sha2::{Digest, Sha256};

use super::Durability;

/// The extension of the list beside a job directory, and its name in an input layer.
pub(super) const EXTENSION: &str = "uploaded";
/// Entries of a directory that one scan keeps.
const LISTED_MAX: usize = 100_000;
/// Bytes that are compared of two files of equal size.
pub(super) const COMPARED_BYTES_MAX: u64 = 256 << 20;
pub(super) const BLOCK_BYTES: usize = 64 << 10;

/// The first bytes of a digest.
pub(crate) type Key = [u8; 8];

/// The list of one attempt. All methods block, and answer true if they cannot tell.
pub(crate) struct Uploaded {
    list: File,
    count: u64,
}

impl Uploaded {
    /// Writes the list of what is in a working directory.
    pub(crate) fn record(root: &Root, list: &Path) -> Result<(), PathError> {
        Uploaded::record_with(root, list, &mut BTreeMap::new())
    }

    /// The same, without reading the files whose keys are in `contents`. Adds those of the others.
    pub(crate) fn record_with(
        root: &Root,
        list: &Path,
        contents: &mut BTreeMap<Vec<u8>, Key>,
    ) -> Result<(), PathError> {
        let mut keys = Vec::new();
        as_user(root.ids(), || {
            all_below(root, "".as_ref(), |path, entry| {
                if entry.kind == Kind::Directory || entry.target.is_some() {
                    keys.push(of_entry(
                        &Path::new("work").join(path),
                        entry.target.as_deref(),
                    ));
                } else if entry.size > 0 {
                    let name = path.as_os_str().as_bytes();
                    if !contents.contains_key(name) {
                        let file = root.open_file(path)?.file;
                        let key = of_content(&file, entry.size).map_err(PathError::Reader)?;
                        contents.insert(name.into(), key);
                    }
                    keys.extend([of_size(entry.size), contents[name]]);
                }
                Ok(true)
            })
        })??;
        write_keys(list, keys, Durability::Now).map_err(PathError::Reader)
    }

    /// `None` for an attempt without uploads.
    pub(crate) fn open(list: &Path) -> io::Result<Option<Uploaded>> {
        let list = match File::open(list) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        let count = list.metadata()?.len() / size_of::<Key>() as u64;
        Ok(Some(Uploaded { list, count }))
    }

    /// True if an uploaded file has the same bytes, and these are not none.
    pub(crate) fn has_content(&self, file: &File, size: u64) -> bool {
        self.has(of_size(size)) && of_content(file, size).map_or(true, |key| self.has(key))
    }

    /// True if this directory or link was uploaded.
    pub(crate) fn has_entry(&self, path: &Path, target: Option<&OsStr>) -> bool {
        self.has(of_entry(path, target))
    }

    /// Searches the file itself, which all tasks of an array may share.
    fn has(&self, key: Key) -> bool {
        let (mut low, mut high) = (0, self.count);
        while low < high {
            let (middle, mut found) = (low.midpoint(high), Key::default());
            if self
                .list
                .read_exact_at(&mut found, middle * size_of::<Key>() as u64)
                .is_err()
                || found == key
            {
                return true;
            }
            if found < key {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        false
    }
}

/// True if `holds` is true of everything below a directory. Stops at the first exception.
pub(crate) fn all_below(
    root: &Root,
    top: &Path,
    mut holds: impl FnMut(&Path, &Entry) -> Result<bool, PathError>,
) -> Result<bool, PathError> {
    let mut unread = vec![(top.to_owned(), None::<std::ffi::OsString>)];
    while let Some((dir, after)) = unread.pop() {
        let mut page = root.list_many(&dir, after.as_deref(), LISTED_MAX)?;
        for entry in &page.entries {
            let path = dir.join(&entry.name);
            if !holds(&path, entry)? {
                return Ok(false);
            }
            if entry.kind == Kind::Directory {
                unread.push((path, None));
            }
        }
        if page.more {
            unread.push((dir, page.entries.pop().map(|last| last.name)));
        }
    }
    Ok(true)
}

/// Writes a sorted list.
pub(super) fn write_keys(
    path: &Path,
    mut keys: Vec<Key>,
    durability: Durability,
) -> io::Result<()> {
    keys.sort_unstable();
    keys.dedup();
    let mut file = File::create(path)?;
    file.write_all(keys.as_flattened())?;
    durability.sync(&file)
}

pub(super) fn key_of(digest: Sha256) -> Key {
    digest.finalize().first_chunk().copied().unwrap_or_default()
}

fn of_entry(path: &Path, target: Option<&OsStr>) -> Key {
    let path = PathBuf::from_iter(path.components());
    let target = Path::new(target.unwrap_or_default());
    key_of(Sha256::new_with_prefix(
        [&*path, target]
            .map(|it| it.as_os_str().as_bytes())
            .join(&0),
    ))
}

fn of_size(size: u64) -> Key {
    key_of(Sha256::new_with_prefix(size.to_le_bytes()))
}

fn of_content(file: &File, size: u64) -> io::Result<Key> {
    let (mut digest, mut block) = (
        Sha256::new_with_prefix(size.to_le_bytes()),
        vec![0; BLOCK_BYTES],
    );
    for offset in (0..size.min(COMPARED_BYTES_MAX)).step_by(BLOCK_BYTES) {
        let length =
            usize::try_from(size - offset).map_or(BLOCK_BYTES, |rest| rest.min(BLOCK_BYTES));
        file.read_exact_at(&mut block[..length], offset)?;
        digest.update(&block[..length]);
    }
    Ok(key_of(digest))
}
