//! Copies files and directories.
//!
//! Except in a [`NewFolder`], a file gets its name only once it is complete.
//! Until then it has no name (`O_TMPFILE`), so not even a crash leaves a part of it. On file
//! systems without that feature, such as NFS, it has a fixed name that the next try reuses. Unlike
//! other operations, the two paths of a copy may lead into file systems that are mounted below the
//! root directory, as those of [`resolve`](crate::resolve()) may.

mod attributes;
mod holes;
mod link;
mod member;
mod metadata;
mod new_folder;
mod resume;
mod single;
mod small_files;
mod temporary_name;
mod unpack;
mod writeback;

use std::fs::File;
use std::io::{self, ErrorKind, Read};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::time::SystemTime;

use rustix::fs::{AtFlags, CWD, Mode, OFlags, Stat, fstat, futimens, statat, utimensat};
use rustix::fs::{
    RenameFlags, ioctl_ficlone, linkat, mkdirat, openat, readlinkat, renameat, renameat_with,
    symlinkat, unlinkat,
};
use rustix::io::Errno;

use self::attributes::MODE_MASK;
pub use self::member::MemberHeader;
pub use self::metadata::{Metadata, Survey};
pub use self::new_folder::NewFolder;
pub use self::single::Unwritable;
use self::temporary_name::TemporaryName;
use self::writeback::Writeback;
use super::Root;
use super::read::READ_FLAGS;
use super::sync::{check_close, sync_directory, sync_file};
use super::usage::allocated_bytes;
use crate::entry::size;
use crate::error::PathError;
use crate::ids::Credentials;
use crate::kind::Kind;
use crate::limits::COPY_BUFFER_BYTES;
use crate::name::{RelativePath, truncated};
use crate::openat::{
    DirFd, MountCrossing, O_PATH_DIRECTORY_FLAGS, O_PATH_FLAGS, READ_DIR_FLAGS, link_error,
    locate_error, map_errno, open_beneath, open_with_error, reopen,
};
use crate::resolve::open_root_for;
use crate::walk::{WalkEntry, WalkEvent, walk};

const MOUNT_CROSSING: MountCrossing = MountCrossing::AnyMount;
const WRITE_FLAGS: OFlags = OFlags::WRONLY.union(OFlags::CLOEXEC);
const CREATE_FLAGS: OFlags = WRITE_FLAGS.union(OFlags::CREATE).union(OFlags::EXCL);
/// Permissions of a file that is not copied from another one, before the umask.
const FILE_MODE: u32 = 0o666;
/// Permissions of created parent directories, before the umask.
const DIRECTORY_MODE: u32 = 0o777;
/// What each file, link and directory counts besides its content.
const ENTRY_BYTES: u64 = 4 << 10;

/// The caller's part in a copy.
pub struct CopyOptions<'a> {
    /// A file name that no concurrent copy uses, and that is the same in each try.
    pub temporary_name: &'a str,
    /// Syncs the copy, so that it survives a power failure.
    pub is_durable: bool,
    /// Leaves holes for blocks of zeros. They are not reserved, so the source must be finite.
    pub makes_holes: bool,
    /// Lets a group that may write to a directory also write to the missing parents that are
    /// created in it. Only for paths that a user has named.
    pub opens_to_group: bool,
    /// Called with the number of bytes that are about to be written. An error aborts the copy, and
    /// is returned as [`PathError::Reader`].
    pub reserve: &'a mut (dyn FnMut(u64) -> io::Result<()> + Send),
}

/// What a copy makes of the files of a tree.
#[derive(Clone, Copy)]
enum Method<'a> {
    Copy,
    /// Leaves out the partial files of transfers.
    CopyComplete,
    /// Links the large files of this user, and copies the others.
    Link(&'a Credentials),
    /// Leaves out all but directories and the files that need a stub.
    Stub,
}

impl Method<'_> {
    fn leaves_out(self, event: WalkEvent<'_>) -> bool {
        match (self, event) {
            (Method::CopyComplete, WalkEvent::Entry(entry)) => {
                entry.kind() == Kind::File && resume::is_partial_path(entry.path)
            }
            (Method::CopyComplete, WalkEvent::Skipped(path, _)) => resume::is_partial_path(path),
            (Method::Stub, WalkEvent::Entry(entry)) => {
                entry.kind() != Kind::Directory && !link::needs_stub(entry)
            }
            (Method::Stub, WalkEvent::Skipped(..)) | (Method::Copy | Method::Link(_), _) => false,
        }
    }
}

impl Root {
    /// Opens a directory that an administrator configured. Its path may contain links of root.
    ///
    /// # Errors
    /// [`PathError::UnsuitableDirectory`] if the path is not absolute; [`PathError::System`].
    pub fn open_configured(dir: &Path, ids: Credentials) -> Result<Root, PathError> {
        Ok(Root {
            crossing: MOUNT_CROSSING,
            ..Root::of(open_root_for(dir, &ids)?, ids)
        })
    }

    /// Copies a stream to a file with the user's permissions. Replaces an existing file and creates
    /// missing parent directories. `reader` is called on another thread.
    ///
    /// # Errors
    /// Errors of the path as in [`resolve`](crate::resolve()); [`PathError::Directory`],
    /// [`PathError::Reader`], [`PathError::System`].
    pub fn copy_stream(
        &self,
        reader: impl Read + Send,
        modified: Option<SystemTime>,
        to: &Path,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        let to = RelativePath::parse(to.as_os_str().as_bytes())?;
        self.as_user(|| {
            let target = Target::create_parents(self.fd(), to, options)?;
            target.write_file(reader, None, modified, options)?;
            options.sync_directory(target.dir.as_fd(), to.bytes())
        })
    }

    /// Creates a directory and its parents with the user's permissions, unless they exist.
    ///
    /// # Errors
    /// As [`Root::copy_stream`].
    pub fn create_directories(
        &self,
        path: &Path,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        let path = RelativePath::parse(path.as_os_str().as_bytes())?;
        self.as_user(|| create_directories(self.fd(), path, options).map(drop))
    }

    /// Copies a file or a directory of `source` with the permissions of this tree's user. Files
    /// replace existing ones, and directories are merged. Symbolic links inside a directory are
    /// copied as links. After an error, the files that were complete stay.
    ///
    /// # Errors
    /// As [`Root::copy_stream`]; [`PathError::NotFile`] for a pipe, a socket or a device.
    pub fn copy_from(
        &self,
        source: &Root,
        from: &Path,
        to: &Path,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        self.copy_by(Method::Copy, source, from, to, options)
    }

    /// Like [`Root::copy_from`], without the partial files that transfers have in a directory.
    ///
    /// # Errors
    /// As [`Root::copy_from`].
    pub fn copy_from_volume(
        &self,
        source: &Root,
        from: &Path,
        to: &Path,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        self.copy_by(Method::CopyComplete, source, from, to, options)
    }

    fn copy_by(
        &self,
        method: Method<'_>,
        source: &Root,
        from: &Path,
        to: &Path,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        let named = from;
        let from = RelativePath::parse(from.as_os_str().as_bytes())?;
        let to = RelativePath::parse(to.as_os_str().as_bytes())?;
        self.as_user(|| {
            if matches!(method, Method::CopyComplete) {
                metadata::refresh_folders(source, [named].into_iter());
            }
            let path = from.bytes();
            let fd = open_with_error(source.fd(), from, O_PATH_FLAGS, MOUNT_CROSSING)?;
            let stat = fstat(&fd).map_err(error_of("open", path))?;
            let top = WalkEntry { path, fd, stat };
            if top.kind() == Kind::Link {
                return Err(link_error(from.truncated(), &top.fd));
            }
            let target = Target::create_parents(self.fd(), to, options)?;
            if let Some(dir) = target.write_entry(&top, options, method)? {
                copy_contents(&top, dir, options, method)?;
            }
            options.sync_directory(target.dir.as_fd(), to.bytes())
        })
    }
}

fn copy_contents(
    from: &WalkEntry<'_>,
    top: CopiedDir,
    options: &mut CopyOptions<'_>,
    method: Method<'_>,
) -> Result<(), PathError> {
    let entries = open_beneath(from.fd.as_fd(), b".", READ_DIR_FLAGS, MOUNT_CROSSING);
    let entries = entries.map_err(error_of("list", from.path))?;
    // The directories from the top to the current entry.
    let mut parents = vec![top];
    walk(entries, &mut |event| match event {
        _ if method.leaves_out(event) => Ok(()),
        WalkEvent::Entry(entry) => {
            let path = RelativePath::parse(entry.path)?;
            let (parent, name) = path.split()?;
            let depth = parent.components().count().min(parents.len() - 1);
            for complete in parents.drain(depth + 1..) {
                complete.finish(from.path, options)?;
            }
            let target = Target {
                dir: DirFd::Borrowed(parents[depth].dir.as_fd()),
                name,
                path,
                replaces: true,
            };
            let created = target.write_entry(entry, options, method)?;
            parents.extend(created);
            Ok(())
        }
        WalkEvent::Skipped(path, reason) => Err(PathError::System {
            what: "copy",
            path: truncated(path),
            source: io::Error::other(reason),
        }),
    })?;
    parents
        .into_iter()
        .try_for_each(|dir| dir.finish(from.path, options))
}

/// A directory whose contents are being copied.
struct CopiedDir {
    dir: OwnedFd,
    /// Its source, unless it existed before.
    source: Option<Stat>,
}

impl CopiedDir {
    fn finish(self, path: &[u8], options: &CopyOptions<'_>) -> Result<(), PathError> {
        let parent = self.dir.as_fd();
        if let Some(source) = &self.source
            && let Ok(dir) = open_beneath(parent, b".", READ_DIR_FLAGS, MOUNT_CROSSING)
        {
            // A directory inherits the default ACL of its parent.
            attributes::undo_umask(&dir, source.st_mode, parent);
            let _ = futimens(dir, &attributes::times(source));
        }
        options.sync_directory(parent, path)
    }
}

/// Creates the missing directories of a path, and opens the last one. Unlike a lookup, each `mkdir`
/// makes NFS ask its server, so no folder is used that another host has renamed.
fn create_directories<'a>(
    root: BorrowedFd<'a>,
    path: RelativePath<'_>,
    options: &mut CopyOptions<'_>,
) -> Result<DirFd<'a>, PathError> {
    let mut dir = DirFd::Borrowed(root);
    for component in path.components() {
        match mkdirat(&dir, component, Mode::from_raw_mode(DIRECTORY_MODE)) {
            Ok(()) => {
                if options.opens_to_group {
                    attributes::share_with_group(dir.as_fd(), component);
                }
                options.reserve(ENTRY_BYTES)?;
                options.sync_directory(dir.as_fd(), path.bytes())?;
            }
            Err(Errno::EXIST) => {}
            Err(errno) => return Err(error_of("create the directory", path.bytes())(errno)),
        }
        let flags = O_PATH_DIRECTORY_FLAGS;
        let next = open_beneath(dir.as_fd(), component, flags, MOUNT_CROSSING);
        dir = DirFd::Owned(next.map_err(|errno| locate_error(root, path, errno, MOUNT_CROSSING))?);
    }
    Ok(dir)
}

/// A name in an open directory.
struct Target<'a> {
    dir: DirFd<'a>,
    name: &'a [u8],
    /// The whole path, for errors.
    path: RelativePath<'a>,
    /// False if what has this name must stay.
    replaces: bool,
}

impl<'a> Target<'a> {
    fn create_parents(
        root: BorrowedFd<'a>,
        path: RelativePath<'a>,
        options: &mut CopyOptions<'_>,
    ) -> Result<Target<'a>, PathError> {
        let (parent, name) = path.split()?;
        let dir = create_directories(root, parent, options)?;
        Ok(Target {
            dir,
            name,
            path,
            replaces: true,
        })
    }

    /// Copies a file, a link, or a directory without its contents.
    fn write_entry(
        &self,
        entry: &WalkEntry<'_>,
        options: &mut CopyOptions<'_>,
        method: Method<'_>,
    ) -> Result<Option<CopiedDir>, PathError> {
        if let Method::Link(user) = method
            && self.link(entry, user)
        {
            options.reserve(ENTRY_BYTES + stored_bytes(&entry.stat))?;
            return Ok(None);
        }
        let (mode, unreadable) = (entry.stat.st_mode & MODE_MASK, error_of("read", entry.path));
        let failed = error_of("write", self.path.bytes());
        match entry.kind() {
            Kind::File if matches!(method, Method::Stub) => {
                self.write_stub(&entry.stat)?;
                Ok(None)
            }
            Kind::File => {
                let file = reopen(entry.fd.as_fd(), READ_FLAGS).map_err(unreadable)?;
                // Only the attributes after the opening are current on NFS.
                let modified = file.metadata().and_then(|source| source.modified());
                self.create_file(Some(mode), modified.ok(), options, |copy, options| {
                    // XFS and btrfs can share the blocks until one of the files changes.
                    if ioctl_ficlone(copy, &file).is_err() {
                        return self.write_content(&file, copy, 0, options);
                    }
                    options.reserve(stored_bytes(&entry.stat))
                })?;
                Ok(None)
            }
            Kind::Directory => {
                options.reserve(ENTRY_BYTES)?;
                let source = match mkdirat(&self.dir, self.name, Mode::from(mode) | Mode::RWXU) {
                    Ok(()) => Some(entry.stat),
                    Err(Errno::EXIST) => None,
                    Err(errno) => return Err(failed(errno)),
                };
                let name = RelativePath::parse(self.name)?;
                let dir = open_with_error(
                    self.dir.as_fd(),
                    name,
                    O_PATH_DIRECTORY_FLAGS,
                    MOUNT_CROSSING,
                )?;
                Ok(Some(CopiedDir { dir, source }))
            }
            Kind::Link => {
                options.reserve(ENTRY_BYTES)?;
                let link = readlinkat(&entry.fd, "", Vec::new()).map_err(unreadable)?;
                let create = |name: &str| symlinkat(&link, &self.dir, name);
                let name = options.temporary_name;
                let (temporary, ()) = TemporaryName::create(self, name, create).map_err(failed)?;
                let times = attributes::times(&entry.stat);
                let _ = utimensat(&self.dir, name, &times, AtFlags::SYMLINK_NOFOLLOW);
                temporary.rename(self).map_err(failed)?;
                Ok(None)
            }
            kind @ Kind::Other => {
                let path = truncated(entry.path);
                Err(PathError::NotFile { path, kind })
            }
        }
    }

    fn write_content(
        &self,
        mut reader: impl Read,
        file: &File,
        mut offset: u64,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        let failed = |source| PathError::System {
            what: "write",
            path: self.path.truncated(),
            source,
        };
        let mut buffer = vec![0; COPY_BUFFER_BYTES];
        let mut ends_in_hole = false;
        let mut writeback = Writeback::from_offset(offset);
        loop {
            writeback.advance(file, offset);
            let mut rest = match reader.read(&mut buffer) {
                Ok(0) if ends_in_hole => return file.set_len(offset).map_err(failed),
                Ok(0) => return Ok(()),
                Ok(count) => &buffer[..count],
                Err(error) if error.kind() == ErrorKind::Interrupted => continue,
                Err(error) => return Err(PathError::Reader(error)),
            };
            while !rest.is_empty() {
                let run = if options.makes_holes {
                    holes::first_run(rest, offset)
                } else {
                    holes::Run {
                        length: rest.len(),
                        is_hole: false,
                    }
                };
                if run.is_hole {
                    // The caller may have given up.
                    options.reserve(0)?;
                } else {
                    options.reserve(run.length as u64)?;
                    file.write_all_at(&rest[..run.length], offset)
                        .map_err(failed)?;
                }
                ends_in_hole = run.is_hole;
                offset += run.length as u64;
                rest = &rest[run.length..];
            }
        }
    }

    fn write_file(
        &self,
        reader: impl Read,
        source_mode: Option<u32>,
        modified: Option<SystemTime>,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        self.create_file(source_mode, modified, options, |file, options| {
            self.write_content(reader, file, 0, options)
        })
    }

    fn create_file(
        &self,
        source_mode: Option<u32>,
        modified: Option<SystemTime>,
        options: &mut CopyOptions<'_>,
        fill: impl FnOnce(&File, &mut CopyOptions<'_>) -> Result<(), PathError>,
    ) -> Result<(), PathError> {
        options.reserve(ENTRY_BYTES)?;
        let failed = error_of("write", self.path.bytes());
        let replaced = self.replaced();
        let mode = Mode::from(source_mode.unwrap_or(FILE_MODE) & allowed_by(replaced));
        let name = options.temporary_name;
        let complete = |file: OwnedFd| {
            let file = File::from(file);
            fill(&file, options)?;
            self.finish(&file, source_mode, modified, options)?;
            Ok::<_, PathError>(file)
        };
        let Ok(unnamed) = openat(&self.dir, ".", WRITE_FLAGS | OFlags::TMPFILE, mode) else {
            let create = |name: &str| openat(&self.dir, name, CREATE_FLAGS, mode);
            let (temporary, file) = TemporaryName::create(self, name, create).map_err(failed)?;
            let _open = complete(file)?;
            return temporary.rename(self).map_err(failed);
        };
        if replaced.is_some() {
            // A crash during an earlier try to replace it may have left a whole copy.
            let _ = unlinkat(&self.dir, name, AtFlags::empty());
        }
        self.name_file(&complete(unnamed)?, name).map_err(failed)
    }

    /// Gives a complete file without a name this one. Only a rename can replace another.
    fn name_file(&self, file: &File, temporary_name: &str) -> Result<(), Errno> {
        let path = format!("/proc/thread-self/fd/{}", file.as_raw_fd());
        let link = |name: &[u8]| linkat(CWD, &path, &self.dir, name, AtFlags::SYMLINK_FOLLOW);
        match link(self.name) {
            Err(Errno::EXIST) if self.replaces => {}
            linked => return linked,
        }
        let link = |name: &str| link(name.as_bytes());
        let (temporary, ()) = TemporaryName::create(self, temporary_name, link)?;
        temporary.rename(self)
    }

    /// Renames a complete file or link in this directory.
    fn take_name(&self, temporary: &str) -> Result<(), Errno> {
        let dir = &self.dir;
        let name = self.name;
        if !self.replaces {
            match renameat_with(dir, temporary, dir, name, RenameFlags::NOREPLACE) {
                // NFS has no such flag.
                Err(Errno::INVAL) => {}
                renamed => return renamed,
            }
            match statat(dir, name, AtFlags::SYMLINK_NOFOLLOW) {
                Ok(_) => return Err(Errno::EXIST),
                Err(Errno::NOENT) => {}
                Err(errno) => return Err(errno),
            }
        }
        attributes::check_replacement(dir.as_fd(), temporary, name)?;
        renameat(dir, temporary, dir, name)
    }

    /// The regular file that has this name now, and would lose it.
    fn replaced(&self) -> Option<Stat> {
        if !self.replaces {
            return None;
        }
        let found = statat(&self.dir, self.name, AtFlags::SYMLINK_NOFOLLOW).ok();
        found.filter(|stat| Kind::of(stat) == Kind::File)
    }

    /// Makes a file whose content is complete ready for its name.
    fn finish(
        &self,
        file: &File,
        source_mode: Option<u32>,
        modified: Option<SystemTime>,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        let failed = error_of("write", self.path.bytes());
        let replaced = self.replaced();
        attributes::undo_umask(
            file,
            source_mode.unwrap_or(0) & allowed_by(replaced),
            self.dir.as_fd(),
        );
        if let Some(replaced) = &replaced {
            attributes::inherit(file, replaced, self.dir.as_fd(), self.name);
        }
        if let Some(modified) = modified {
            let _ = attributes::set_time(file, modified);
        }
        if options.is_durable {
            sync_file(file).map_err(failed)?;
        } else {
            check_close(file).map_err(failed)?;
        }
        // The caller may have given up during the sync.
        options.reserve(0)
    }
}

/// The size of a file without its holes.
fn stored_bytes(stat: &Stat) -> u64 {
    size(stat).min(allocated_bytes(stat))
}

/// The permissions that a file may have in the place of another one.
fn allowed_by(replaced: Option<Stat>) -> u32 {
    replaced.map_or(MODE_MASK, |stat| stat.st_mode | 0o700)
}

impl CopyOptions<'_> {
    fn sync_directory(&self, dir: BorrowedFd<'_>, path: &[u8]) -> Result<(), PathError> {
        if !self.is_durable {
            return Ok(());
        }
        sync_directory(dir).map_err(error_of("write", path))
    }

    fn reserve(&mut self, bytes: u64) -> Result<(), PathError> {
        (self.reserve)(bytes).map_err(PathError::Reader)
    }
}

fn error_of(what: &'static str, path: &[u8]) -> impl Fn(Errno) -> PathError + Copy {
    move |errno| map_errno(what, path, errno, MOUNT_CROSSING)
}
