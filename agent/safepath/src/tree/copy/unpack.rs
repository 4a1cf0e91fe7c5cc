//! Unpacks a tar archive that a user has sent. Its links are created, but never followed.

use std::cell::Cell;
use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::fd::AsFd;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use packer::NANOSECONDS_PREFIX;
use rustix::fs::{Mode, mkdirat, symlinkat};
use tar::{Archive, Entry, EntryType, Header};

use super::attributes::{MODE_MASK, set_time, undo_umask_of_directory};
use super::resume::{self, Resumption};
use super::small_files::{SMALL_FILE_BYTES_MAX, SmallFile, SmallFiles};
use super::{
    CopyOptions, ENTRY_BYTES, MOUNT_CROSSING, Target, TemporaryName, create_directories, error_of,
};
use crate::error::PathError;
use crate::kind::Kind;
use crate::name::RelativePath;
use crate::openat::{READ_DIR_FLAGS, open_with_error};
use crate::tree::Root;

/// Bytes of the headers of one entry. The parser holds long names in memory.
pub(super) const HEADERS_BYTES_MAX: u64 = 64 << 10;

/// Reads no more than its owner allows.
struct Limited<'a, R> {
    reader: R,
    remaining: &'a Cell<u64>,
}

/// Fails if the content of a file ends early, so that the file does not get its name.
struct Exact<R>(io::Take<R>);

/// A directory that gets its time after its contents.
struct OpenFolder {
    path: Vec<u8>,
    modified: SystemTime,
}

/// What is left to do for the entries that were read.
#[derive(Default)]
struct Unfinished {
    folders: Vec<OpenFolder>,
    files: SmallFiles,
}

impl Root {
    /// Unpacks files, directories and symbolic links below `to`, with the user's permissions. Files
    /// replace existing ones. `reader` is called on another thread, and read to its end.
    ///
    /// # Errors
    /// As [`Root::copy_from`]; [`PathError::Reader`] also if the archive is malformed.
    pub fn unpack(
        &self,
        reader: impl Read + Send,
        to: &Path,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        self.unpack_archive(reader, to, false, options)
    }

    /// Like [`Root::unpack`], but also accepts the entries that leave and continue partial files.
    /// Removes the expired ones from the directories of the archive.
    ///
    /// # Errors
    /// As [`Root::unpack`]; [`PathError::System`] if a file is not as its entry expects.
    pub fn unpack_resumable(
        &self,
        reader: impl Read + Send,
        to: &Path,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        self.unpack_archive(reader, to, true, options)
    }

    fn unpack_archive(
        &self,
        mut reader: impl Read + Send,
        to: &Path,
        is_resumable: bool,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        let to = RelativePath::parse(to.as_os_str().as_bytes())?;
        self.as_user(|| {
            if is_resumable {
                resume::remove_expired(self.fd(), to);
            }
            let remaining = &Cell::new(HEADERS_BYTES_MAX);
            let mut archive = Archive::new(Limited {
                reader: &mut reader,
                remaining,
            });
            let mut unfinished = Unfinished::default();
            let mut entries = archive.entries().map_err(PathError::Reader)?;
            let unpacked = entries.try_for_each(|entry| {
                remaining.set(u64::MAX);
                let entry = entry.map_err(PathError::Reader)?;
                self.unpack_entry(entry, to, is_resumable, &mut unfinished, options)?;
                remaining.set(HEADERS_BYTES_MAX);
                Ok(())
            });
            // The complete files of an interrupted archive stay.
            let written = unfinished.files.write(self.fd(), options);
            unpacked.and(written)?;
            self.leave_folders(&mut unfinished.folders, b"");
            io::copy(&mut archive.into_inner(), &mut io::sink())
                .map(drop)
                .map_err(PathError::Reader)
        })
    }

    /// Sets the times of the folders that `next` is not in.
    fn leave_folders(&self, folders: &mut Vec<OpenFolder>, next: &[u8]) {
        let has_next = |folder: &[u8]| {
            next.strip_prefix(folder)
                .is_some_and(|rest| rest.starts_with(b"/"))
        };
        while let Some(folder) = folders.pop_if(|folder| !has_next(&folder.path)) {
            if let Ok(path) = RelativePath::parse(&folder.path)
                && let Ok(dir) = open_with_error(self.fd(), path, READ_DIR_FLAGS, MOUNT_CROSSING)
            {
                // Only its owner may do that.
                let _ = set_time(&File::from(dir), folder.modified);
            }
        }
    }

    fn unpack_entry(
        &self,
        entry: Entry<'_, impl Read>,
        to: RelativePath<'_>,
        is_resumable: bool,
        Unfinished { folders, files }: &mut Unfinished,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        let name = entry.path_bytes().into_owned();
        let name = RelativePath::parse(plain_name(&name))?;
        let path = Vec::from_iter(to.components().chain(name.components())).join(&b'/');
        let path = RelativePath::parse(&path)?;
        let header = entry.header();
        let mut entry_type = header.entry_type();
        let has_instruction = is_resumable && entry_type.as_byte() == resume::ENTRY_TYPE;
        let is_new =
            has_instruction && header.link_name_bytes().as_deref() == Some(resume::NEW_FILE);
        if is_new {
            entry_type = EntryType::Regular;
        }
        let is_overlapped = options.is_durable
            && entry_type == EntryType::Regular
            && entry.size() <= SMALL_FILE_BYTES_MAX;
        if !is_overlapped || !files.has_room_for(path.bytes()) {
            files.write(self.fd(), options)?;
        }
        self.leave_folders(folders, path.bytes());
        let mut resumption = None;
        if has_instruction && !is_new {
            resumption = Some(Resumption::decode(header, path)?);
            entry_type = EntryType::Regular;
        }
        match entry_type {
            EntryType::Directory if path.bytes().is_empty() => Ok(()),
            EntryType::Directory => {
                options.reserve(ENTRY_BYTES)?;
                let mode = Mode::from(header.mode().map_err(PathError::Reader)? & MODE_MASK);
                let Target { dir, name, .. } = Target::create_parents(self.fd(), path, options)?;
                // The next call reports why this fails, unless the directory exists.
                if mkdirat(&dir, name, mode | Mode::RWXU).is_ok() {
                    undo_umask_of_directory(dir.as_fd(), name, mode.bits());
                    options.sync_directory(dir.as_fd(), path.bytes())?;
                } else if is_resumable {
                    resume::remove_expired(self.fd(), path);
                }
                if let Some(modified) = exact_time(header) {
                    folders.push(OpenFolder {
                        path: path.bytes().into(),
                        modified,
                    });
                }
                create_directories(self.fd(), path, options).map(drop)
            }
            EntryType::Regular => {
                let mode = header.mode().map_err(PathError::Reader)? & MODE_MASK;
                let seconds = header.mtime().map_err(PathError::Reader)?;
                let modified =
                    exact_time(header).or(UNIX_EPOCH.checked_add(Duration::from_secs(seconds)));
                let size = entry.size();
                let mut content = Exact(entry.take(size));
                if is_overlapped {
                    let mut file = SmallFile {
                        path: path.bytes().into(),
                        content: Vec::new(),
                        mode,
                        modified,
                        replaces: !is_new,
                    };
                    content
                        .read_to_end(&mut file.content)
                        .map_err(PathError::Reader)?;
                    return files.add(file, options);
                }
                let mut target = Target::create_parents(self.fd(), path, options)?;
                target.replaces = !is_new;
                match resumption {
                    Some(resumption) => {
                        target.resume(resumption, content, mode, modified, options)?
                    }
                    None => target.write_file(content, Some(mode), modified, options)?,
                }
                options.sync_directory(target.dir.as_fd(), path.bytes())
            }
            EntryType::Symlink => {
                options.reserve(ENTRY_BYTES)?;
                let failed = error_of("write", path.bytes());
                let link = entry.link_name_bytes().unwrap_or_default();
                let target = Target::create_parents(self.fd(), path, options)?;
                let create = |name: &str| symlinkat(&*link, &target.dir, name);
                TemporaryName::create(&target, options.temporary_name, create)
                    .and_then(|(temporary, ())| temporary.rename(&target))
                    .map_err(failed)?;
                options.sync_directory(target.dir.as_fd(), path.bytes())
            }
            EntryType::XGlobalHeader => Ok(()),
            _ => Err(PathError::NotFile {
                path: path.truncated(),
                kind: Kind::Other,
            }),
        }
    }
}

pub(super) fn plain_name(name: &[u8]) -> &[u8] {
    let name = name.strip_prefix(b"./").unwrap_or(name);
    name.strip_suffix(b"/").unwrap_or(name)
}

/// `None` for an entry of an earlier release, which gives directories no time.
fn exact_time(header: &Header) -> Option<SystemTime> {
    let group = header.groupname().ok()??;
    let nanoseconds = group.strip_prefix(NANOSECONDS_PREFIX)?.parse().ok()?;
    UNIX_EPOCH
        .checked_add(Duration::from_secs(header.mtime().ok()?))?
        .checked_add(Duration::from_nanos(nanoseconds))
}

impl<R: Read> Read for Limited<'_, R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let count = self.reader.read(buffer)?;
        let remaining = self.remaining.get().checked_sub(count as u64);
        self.remaining.set(
            remaining.ok_or_else(|| {
                io::Error::other("a header or the end of the archive is too long")
            })?,
        );
        Ok(count)
    }
}

impl<R: Read> Read for Exact<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        match self.0.read(buffer)? {
            0 if self.0.limit() > 0 => Err(io::Error::new(
                ErrorKind::UnexpectedEof,
                "the archive ends inside a file",
            )),
            count => Ok(count),
        }
    }
}
