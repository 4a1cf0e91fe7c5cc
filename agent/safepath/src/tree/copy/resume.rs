//! Partial files, which an interrupted copy to a volume leaves for the next one (ADR 69).
//!
//! The client compares the checksums of a file with its own bytes, and names the size and the time
//! that the file had then. A file that has changed since is refused. A writer holds a lock.

use std::fs::{File, TryLockError};
use std::io::{self, Read};
use std::os::fd::{AsFd, BorrowedFd};
use std::time::SystemTime;

use checksum::SizeAndTime;
use rustix::fs::{AtFlags, Dir, Mode, OFlags, Stat, fstat, ftruncate, openat, statat, unlinkat};
use tar::Header;

use super::attributes::set_time;
use super::{
    CREATE_FLAGS, CopyOptions, MOUNT_CROSSING, READ_FLAGS, Target, TemporaryName, allowed_by,
    error_of,
};
use crate::entry::{modified, size};
use crate::error::PathError;
use crate::kind::Kind;
use crate::limits::{PARTIAL_FILE_AGE_MAX, SCAN_MAX};
use crate::name::RelativePath;
use crate::openat::{O_PATH_FLAGS, READ_DIR_FLAGS, open_beneath, open_with_error, reopen};
use crate::tree::sync::sync_file;

/// The type of the tar entries whose link name is a [`Resumption`].
pub(super) const ENTRY_TYPE: u8 = b'R';
/// The link name of such an entry that is an ordinary file, but must replace nothing.
pub(super) const NEW_FILE: &[u8] = b"new";
/// The name of a partial file has hexadecimal digits between these.
const PREFIX: &str = ".go-copy-";
const SUFFIX: &str = ".part";
/// NFS locks only files that are open for writing.
const LOCK_FLAGS: OFlags = OFlags::WRONLY.union(OFlags::NONBLOCK);

/// What to do with the content of an entry.
pub(super) enum Resumption {
    /// Write it to a new partial file of this name.
    Begin(String),
    /// Write it to an existing partial file, from an offset.
    Continue {
        name: String,
        offset: u64,
        version: Version,
    },
    /// Write it to a partial file from an offset, and leave that partial. Offset 0 creates it.
    Append { name: String, offset: u64 },
    /// There is none: the file is complete, and gets the time of the entry.
    Touch(Version),
}

/// The state in which the client has compared a file.
#[derive(Clone, Copy)]
pub(super) struct Version {
    size: u64,
    modified_ms: u64,
}

impl Resumption {
    pub(super) fn decode(header: &Header, path: RelativePath<'_>) -> Result<Resumption, PathError> {
        let text = header.link_name_bytes().unwrap_or_default();
        Resumption::parse(&String::from_utf8_lossy(&text)).ok_or_else(|| {
            let message = format!(
                "the entry of {} has an invalid instruction",
                path.truncated()
            );
            PathError::Reader(io::Error::other(message))
        })
    }

    fn parse(text: &str) -> Option<Resumption> {
        let name_of = |id| Some(format!("{PREFIX}{id}{SUFFIX}")).filter(|name| is_partial(name));
        match Vec::from_iter(text.split(' '))[..] {
            ["begin", id] => name_of(id).map(Resumption::Begin),
            ["continue", id, offset, size, modified_ms] => {
                let version = Version::parse(size, modified_ms)?;
                let offset = offset
                    .parse()
                    .ok()
                    .filter(|offset| *offset <= version.size)?;
                Some(Resumption::Continue {
                    name: name_of(id)?,
                    offset,
                    version,
                })
            }
            ["append", id, offset] => Some(Resumption::Append {
                name: name_of(id)?,
                offset: offset.parse().ok()?,
            }),
            ["touch", size, modified_ms] => {
                Version::parse(size, modified_ms).map(Resumption::Touch)
            }
            _ => None,
        }
    }
}

impl Version {
    fn parse(size: &str, modified_ms: &str) -> Option<Version> {
        Some(Version {
            size: size.parse().ok()?,
            modified_ms: modified_ms.parse().ok()?,
        })
    }

    fn matches(self, stat: &Stat) -> bool {
        let found = SizeAndTime::as_recorded(size(stat), modified(stat));
        SizeAndTime::of_record(self.size, self.modified_ms).matches(found)
    }
}

impl Target<'_> {
    /// Like [`Target::write_file`], but a partial file stays if `reader` fails.
    pub(super) fn resume(
        &self,
        resumption: Resumption,
        reader: impl Read,
        mode: u32,
        modified: Option<SystemTime>,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        let failed = error_of("write", self.path.bytes());
        let (file, name, offset) = match resumption {
            Resumption::Touch(version) => return self.touch(version, mode, modified, options),
            Resumption::Append { name, offset } => {
                return self.append(&name, offset, reader, mode, options);
            }
            Resumption::Begin(name) => match self.create_partial(&name, mode) {
                Some(file) => (file, name, 0),
                None => {
                    return self
                        .write_file(reader, Some(mode), modified, options)
                        .map(drop);
                }
            },
            Resumption::Continue {
                name,
                offset,
                version,
            } => {
                let file = self.lock_partial(&name).ok_or_else(|| self.changed())?;
                let stat = fstat(&file).map_err(failed)?;
                if !version.matches(&stat) || stat.st_uid != self.owner_of_new_files(options)? {
                    return Err(self.changed());
                }
                ftruncate(&file, offset).map_err(failed)?;
                (file, name, offset)
            }
        };
        let written = self.write_content(reader, &file, offset, options);
        if let Err(PathError::Reader(_)) = written {
            return written;
        }
        let finished = written.and_then(|()| self.finish(&file, Some(mode), modified, options));
        if !self.has_name(&file, &name) {
            return Err(self.changed());
        }
        let renamed = finished.and_then(|()| self.take_name(&name).map_err(failed));
        if renamed.is_err() {
            // It must not keep a disk full.
            let _ = unlinkat(&self.dir, &name, AtFlags::empty());
        }
        renamed
    }

    /// Needs no [`Version`]: the client compares the whole file before it is given its name.
    fn append(
        &self,
        name: &str,
        offset: u64,
        reader: impl Read,
        mode: u32,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        let failed = error_of("write", self.path.bytes());
        let file = if offset == 0 {
            self.create_partial(name, mode)
        } else {
            self.lock_partial(name)
        };
        // This comes first, because it fails with the cause if the directory is not writable.
        let owner = self.owner_of_new_files(options)?;
        let file = file.ok_or_else(|| self.changed())?;
        let stat = fstat(&file).map_err(failed)?;
        if size(&stat) < offset || stat.st_uid != owner {
            return Err(self.changed());
        }
        ftruncate(&file, offset).map_err(failed)?;
        let mut written = self.write_content(reader, &file, offset, options);
        if written.is_ok() && options.is_durable {
            written = sync_file(&file).map_err(failed);
        }
        if !matches!(written, Ok(()) | Err(PathError::Reader(_))) && self.has_name(&file, name) {
            // It must not keep a disk full.
            let _ = unlinkat(&self.dir, name, AtFlags::empty());
        }
        written
    }

    fn touch(
        &self,
        version: Version,
        mode: u32,
        modified: Option<SystemTime>,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        let file = open_regular(self.dir.as_fd(), self.name, READ_FLAGS);
        let file = file.filter(|file| fstat(file).is_ok_and(|stat| version.matches(&stat)));
        let file = file.ok_or_else(|| self.changed())?;
        let has_one_name = fstat(&file).is_ok_and(|stat| stat.st_nlink == 1);
        if has_one_name && modified.is_none_or(|time| set_time(&file, time).is_ok()) {
            // Whoever has written it may not have synced it.
            return sync_file(&file).map_err(error_of("write", self.path.bytes()));
        }
        // It belongs to somebody else, or its time is also that of a snapshot.
        self.write_file(file, Some(mode), modified, options)
            .map(drop)
    }

    /// `None` if another copy has that name, or the file system has no locks.
    fn create_partial(&self, name: &str, mode: u32) -> Option<File> {
        if let Some(_locked) = self.lock_partial(name) {
            unlinkat(&self.dir, name, AtFlags::empty()).ok()?;
        }
        let mode = Mode::from(mode & allowed_by(self.replaced()));
        let file = File::from(openat(&self.dir, name, CREATE_FLAGS, mode).ok()?);
        let locked = file.try_lock();
        if let Err(TryLockError::Error(_)) = locked {
            unlinkat(&self.dir, name, AtFlags::empty()).ok()?;
        }
        locked.is_ok().then_some(file)
    }

    fn lock_partial(&self, name: &str) -> Option<File> {
        let file = open_regular(self.dir.as_fd(), name.as_bytes(), LOCK_FLAGS)?;
        file.try_lock().ok()?;
        // The last holder of the lock may have completed it.
        self.has_name(&file, name).then_some(file)
    }

    /// True if that is the only name of the file.
    fn has_name(&self, file: &File, name: &str) -> bool {
        match (
            fstat(file),
            statat(&self.dir, name, AtFlags::SYMLINK_NOFOLLOW),
        ) {
            (Ok(opened), Ok(named)) => opened.st_ino == named.st_ino && opened.st_nlink == 1,
            _ => false,
        }
    }

    /// A file server may map the user to another.
    fn owner_of_new_files(&self, options: &CopyOptions<'_>) -> Result<u32, PathError> {
        let create = |name: &str| openat(&self.dir, name, CREATE_FLAGS, Mode::empty());
        let created = TemporaryName::create(self, options.temporary_name, create);
        let stat = created.and_then(|(_probe, file)| fstat(file));
        Ok(stat.map_err(error_of("write", self.path.bytes()))?.st_uid)
    }

    fn changed(&self) -> PathError {
        PathError::System {
            what: "continue the copy of",
            path: self.path.truncated(),
            source: io::Error::other("another copy or program has written to it; copy it again"),
        }
    }
}

/// Removes the expired partial files of a directory, as far as the user may.
pub(super) fn remove_expired(root: BorrowedFd<'_>, path: RelativePath<'_>) {
    let Ok(dir) = open_with_error(root, path, READ_DIR_FLAGS, MOUNT_CROSSING) else {
        return;
    };
    let entries = Dir::read_from(&dir).into_iter().flatten();
    for entry in entries.map_while(Result::ok).take(SCAN_MAX) {
        let name = entry.file_name();
        if name.to_str().is_ok_and(is_partial)
            && let Ok(stat) = statat(&dir, name, AtFlags::SYMLINK_NOFOLLOW)
            && modified(&stat)
                .elapsed()
                .is_ok_and(|age| age > PARTIAL_FILE_AGE_MAX)
        {
            remove_unless_locked(dir.as_fd(), name.to_bytes());
        }
    }
}

/// A file gets the time of its source before it is synced and renamed.
fn remove_unless_locked(dir: BorrowedFd<'_>, name: &[u8]) {
    if let Some(file) = open_regular(dir, name, LOCK_FLAGS)
        && file.try_lock().is_ok()
    {
        let _ = unlinkat(dir, name, AtFlags::empty());
    }
}

fn open_regular(dir: BorrowedFd<'_>, name: &[u8], flags: OFlags) -> Option<File> {
    let found = open_beneath(dir, name, O_PATH_FLAGS, MOUNT_CROSSING).ok()?;
    if Kind::of(&fstat(&found).ok()?) != Kind::File {
        return None;
    }
    reopen(found.as_fd(), flags).ok()
}

/// True if the last component of a path is the name of a partial file.
pub(super) fn is_partial_path(path: &[u8]) -> bool {
    let name = path.rsplit(|byte| *byte == b'/').next().unwrap_or(path);
    str::from_utf8(name).is_ok_and(is_partial)
}

fn is_partial(name: &str) -> bool {
    let id = name
        .strip_prefix(PREFIX)
        .and_then(|rest| rest.strip_suffix(SUFFIX));
    id.is_some_and(|id| id.bytes().all(|byte| byte.is_ascii_hexdigit()))
}
