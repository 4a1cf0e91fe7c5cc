//! Reads a published folder, and refuses what differs from its list (ADR 67). All functions block.

use std::collections::HashSet;
use std::ffi::OsStr;
use std::fs::{File, Metadata};
use std::io::{self, ErrorKind, Read};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::Path;
use std::sync::{LazyLock, Mutex, PoisonError};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use agent_core::error_chain::error_chain;
use bytes::{Buf, Bytes};
use model::files::published::{
    BLOCK_BYTES, PublishedEntry, PublishedFile, PublishedFolder, PublishedKind,
};
use model::files::tree_summary::{TreeEntry, TreeSummary};
use safepath::{PathError, Root, as_user, escape, overlap};

use super::fingerprint::TICK;
use super::tree_summary::to_millis;

/// The extension of the file beside a job directory that says what its attempt publishes.
pub(crate) const EXTENSION: &str = "published";
/// The list, in a published folder.
pub(crate) const LIST_PATH: &str = ".goctl-results/_kept.list";

/// From so many entries on, their waits for a file server are worth several threads.
const OVERLAPPED_ENTRIES_MIN: usize = 8;
/// After each batch of this size, a check ends if it has found a difference.
const OVERLAPPED_ENTRIES_MAX: usize = 1_024;

/// The entries of [`VERIFIED`]. Beyond these, it is cleared.
const VERIFIED_MAX: usize = 100_000;

/// The files that had their listed digest when they had this stamp.
static VERIFIED: LazyLock<Mutex<HashSet<Verified>>> = LazyLock::new(Mutex::default);

type Verified = (Stamp, [u8; 32]);

/// A folder whose list is the one that the cluster has recorded.
pub(crate) struct PublishedFiles {
    pub(crate) folder: PublishedFolder,
    pub(crate) root: Root,
    entries: Vec<PublishedEntry>,
    /// If set, a file with a later ctime is read, whatever its time of modification.
    trusted_until: Option<SystemTime>,
}

/// Why a published path is not delivered. Each message names it.
#[derive(Debug, thiserror::Error)]
pub(crate) enum Refusal {
    /// It was changed or removed.
    #[error("{0}")]
    Changed(String),
    /// The user may not read it.
    #[error("{0}")]
    Denied(String),
    /// The volume has failed.
    #[error("{0}")]
    Failed(String),
}

/// The bytes of a file. Each block is verified before any of it is returned.
pub(crate) struct Content<'a> {
    name: String,
    file: File,
    /// Its time on the volume.
    modified_ms: u64,
    stamp: Stamp,
    listed: &'a PublishedFile,
    /// The position of the bytes that follow `ready`.
    offset: u64,
    ready: Bytes,
}

/// Differs after each change of a file.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Stamp {
    device: u64,
    inode: u64,
    changed_at: SystemTime,
}

impl Stamp {
    fn of(file: &Metadata) -> Stamp {
        let seconds = file.ctime().try_into().unwrap_or(0);
        let since = Duration::new(seconds, file.ctime_nsec().try_into().unwrap_or(0));
        Stamp {
            device: file.dev(),
            inode: file.ino(),
            changed_at: UNIX_EPOCH
                .checked_add(since)
                .unwrap_or_else(SystemTime::now),
        }
    }
}

impl PublishedFiles {
    pub(crate) fn open(volume: &Root, folder: &PublishedFolder) -> Result<PublishedFiles, Refusal> {
        let root = volume.subtree(folder.path.as_ref());
        let root = root.map_err(|error| Refusal::of(&name_in(folder, "".as_ref()), &error))?;
        let name = name_in(folder, LIST_PATH.as_ref());
        let list = read_start(&root, LIST_PATH, folder.list.size);
        let list = list.map_err(|error| match error {
            PathError::Denied(..) => {
                let folder = name_in(folder, "".as_ref());
                Refusal::Denied(format!("{folder}: permission denied for some of its files"))
            }
            error => Refusal::of(&name, &error),
        })?;
        if blobs::blob_of(&list) != folder.list {
            return Err(Refusal::changed(&name));
        }
        let entries = model::format::decode(&list);
        Ok(PublishedFiles {
            folder: folder.clone(),
            root,
            trusted_until: None,
            entries: entries.map_err(|error| Refusal::Failed(format!("{name}: {error}")))?,
        })
    }

    /// For a program that will read the files in place, where nothing verifies their blocks. The
    /// list was written after all of them, so a later ctime tells of a change even with the old
    /// size and time.
    pub(crate) fn with_ctimes(mut self) -> Result<PublishedFiles, PathError> {
        self.trusted_until = Some(self.root.metadata(LIST_PATH.as_ref())?.modified);
        Ok(self)
    }

    /// The entries at and below a path in the directory of the attempt.
    pub(crate) fn below(&self, top: &Path) -> &[PublishedEntry] {
        let start = self.entries.partition_point(|entry| path_of(entry) < top);
        let rest = &self.entries[start..];
        &rest[..rest.partition_point(|entry| path_of(entry).starts_with(top))]
    }

    /// Compares the entries at and below a path with the volume. Returns them with the times that
    /// they have there.
    pub(crate) fn check_below(&self, top: &Path) -> Result<Vec<PublishedEntry>, Refusal> {
        let check = |entry: &PublishedEntry| {
            Ok::<_, Refusal>(PublishedEntry {
                modified_ms: self.check(entry)?,
                ..entry.clone()
            })
        };
        let check_all = || {
            let entries = self.below(top);
            if entries.len() < OVERLAPPED_ENTRIES_MIN {
                return entries.iter().map(check).collect();
            }
            let batches = entries.chunks(OVERLAPPED_ENTRIES_MAX);
            batches
                .flat_map(|batch| overlap(batch, |_, entry| check(entry)))
                .collect()
        };
        as_user(self.root.ids(), check_all).map_err(|error| Refusal::of(&self.name(top), &error))?
    }

    /// The same for one entry. Returns its time.
    pub(crate) fn check(&self, entry: &PublishedEntry) -> Result<u64, Refusal> {
        let path = path_of(entry);
        let refused = |error| Refusal::of(&self.name(path), &error);
        match &entry.kind {
            PublishedKind::Input | PublishedKind::Special => {}
            PublishedKind::File(file) => {
                let mut content = self.read(entry, file, 0)?;
                let changed_at = content.stamp.changed_at;
                if !is_same_time(entry.modified_ms, content.modified_ms) {
                    content.verify()?;
                } else if self.trusted_until.is_some_and(|time| changed_at > time) {
                    content.verify_once()?;
                }
                return Ok(content.modified_ms);
            }
            PublishedKind::Directory => {
                self.root
                    .check_directory(in_folder(path))
                    .map_err(refused)?;
            }
            PublishedKind::Link(text) => {
                let found = self.root.metadata(in_folder(path)).map_err(refused)?;
                if found.target.as_deref() != Some(OsStr::from_bytes(text)) {
                    return Err(Refusal::changed(&self.name(path)));
                }
            }
        }
        Ok(entry.modified_ms)
    }

    /// Opens a file that has its listed size.
    pub(crate) fn read<'a>(
        &self,
        entry: &PublishedEntry,
        listed: &'a PublishedFile,
        offset: u64,
    ) -> Result<Content<'a>, Refusal> {
        let name = self.name(path_of(entry));
        let refused = |error| Refusal::of(&name, &error);
        let file = self
            .root
            .open_file(in_folder(path_of(entry)))
            .map_err(refused)?
            .file;
        // Only the attributes after the opening are current on NFS.
        let found = file
            .metadata()
            .map_err(PathError::Reader)
            .map_err(refused)?;
        if found.len() != listed.size {
            return Err(Refusal::changed(&name));
        }
        Ok(Content {
            name,
            file,
            modified_ms: found.modified().map_or(0, to_millis),
            stamp: Stamp::of(&found),
            listed,
            offset,
            ready: Bytes::new(),
        })
    }

    fn name(&self, path: &Path) -> String {
        name_in(&self.folder, in_folder(path))
    }
}

impl Content<'_> {
    /// The next bytes, at most `limit`; none at the end.
    pub(crate) fn next(&mut self, limit: usize) -> Result<Bytes, Refusal> {
        if self.ready.is_empty() && self.offset < self.listed.size {
            self.read_block()?;
        }
        Ok(self.ready.split_to(limit.min(self.ready.len())))
    }

    fn verify(&mut self) -> Result<(), Refusal> {
        while !self.next(BLOCK_BYTES)?.is_empty() {}
        Ok(())
    }

    /// After a move or a `chmod -R`, all files have a new ctime, and many tasks may take them.
    fn verify_once(&mut self) -> Result<(), Refusal> {
        let verified = || VERIFIED.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (self.stamp, self.listed.digest.0);
        if verified().contains(&key) {
            return Ok(());
        }
        let is_settled = (self.stamp.changed_at.elapsed()).is_ok_and(|age| age > TICK);
        self.verify()?;
        let mut verified = verified();
        if verified.len() == VERIFIED_MAX {
            verified.clear();
        }
        verified.extend(is_settled.then_some(key));
        Ok(())
    }

    fn read_block(&mut self) -> Result<(), Refusal> {
        let to_usize = |number: u64| usize::try_from(number).unwrap_or(usize::MAX);
        let number = self.offset / BLOCK_BYTES as u64;
        let start = number * BLOCK_BYTES as u64;
        let mut block = vec![0; BLOCK_BYTES.min(to_usize(self.listed.size - start))];
        let read = self.file.read_exact_at(&mut block, start);
        read.map_err(|error| Refusal::of(&self.name, &PathError::Reader(error)))?;
        let expected = self.listed.blocks.get(to_usize(number));
        if blobs::blob_of(&block).digest != *expected.unwrap_or(&self.listed.digest) {
            return Err(Refusal::changed(&self.name));
        }
        self.ready = block.into();
        self.ready.advance(to_usize(self.offset - start));
        self.offset += self.ready.len() as u64;
        Ok(())
    }
}

impl Read for Content<'_> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let bytes = self.next(buffer.len()).map_err(io::Error::other)?;
        buffer[..bytes.len()].copy_from_slice(&bytes);
        Ok(bytes.len())
    }
}

impl Refusal {
    fn changed(name: &str) -> Refusal {
        Refusal::Changed(format!("{name} was changed after its job had kept it"))
    }

    fn of(name: &str, error: &PathError) -> Refusal {
        match error {
            PathError::Missing(_) => Refusal::Changed(format!("{name} was removed or renamed")),
            PathError::Link(..)
            | PathError::NotDirectory(_)
            | PathError::Directory(_)
            | PathError::NotFile { .. } => Refusal::changed(name),
            PathError::Reader(cause) if cause.kind() == ErrorKind::UnexpectedEof => {
                Refusal::changed(name)
            }
            PathError::Denied(..) => Refusal::Denied(format!("{name}: permission denied")),
            other => Refusal::Failed(format!("{name}: {}", error_chain(other))),
        }
    }
}

impl From<Refusal> for PathError {
    fn from(refusal: Refusal) -> PathError {
        PathError::Reader(io::Error::other(refusal))
    }
}

/// True if a file need not be read to trust it. `tar` and SFTP cut a time to its second.
fn is_same_time(listed_ms: u64, found_ms: u64) -> bool {
    found_ms == listed_ms || found_ms == listed_ms - listed_ms % 1_000
}

/// The path of an entry in the directory of its attempt.
pub(crate) fn path_of(entry: &PublishedEntry) -> &Path {
    OsStr::from_bytes(&entry.path).as_ref()
}

/// Where a published folder has such a path.
pub(crate) fn in_folder(path: &Path) -> &Path {
    path.strip_prefix("work").unwrap_or(path)
}

pub(crate) fn modified(entry: &PublishedEntry) -> SystemTime {
    UNIX_EPOCH + Duration::from_millis(entry.modified_ms)
}

/// What a copy of these entries at `top` would have.
pub(crate) fn summary_of(entries: &[PublishedEntry], top: &Path) -> TreeSummary {
    let mut summary = TreeSummary::default();
    for entry in entries {
        let counted = match &entry.kind {
            PublishedKind::Input | PublishedKind::Special => continue,
            PublishedKind::Directory => TreeEntry::Directory,
            PublishedKind::Link(text) => TreeEntry::Link(text),
            PublishedKind::File(file) => TreeEntry::File {
                size: file.size,
                modified_ms: entry.modified_ms,
            },
        };
        let below = path_of(entry).strip_prefix(top).unwrap_or(top);
        summary.add(below.as_os_str().as_bytes(), counted, |text| {
            blobs::blob_of(text).digest
        });
    }
    summary
}

/// Reads the beginning of a file as its user.
pub(crate) fn read_start(root: &Root, path: &str, bytes: u32) -> Result<Vec<u8>, PathError> {
    as_user(root.ids(), || {
        let opened = root.open_file(path.as_ref())?;
        let mut content =
            Vec::with_capacity(opened.length.try_into().unwrap_or(bytes).min(bytes) as usize);
        let mut start = opened.file.take(bytes.into());
        start.read_to_end(&mut content).map_err(PathError::Reader)?;
        Ok(content)
    })?
}

fn name_in(folder: &PublishedFolder, path: &Path) -> String {
    let path = escape(path.as_os_str().as_bytes());
    let name = format!("{}/{:.300}/{path:.300}", folder.volume, folder.path);
    name.trim_end_matches('/').into()
}
