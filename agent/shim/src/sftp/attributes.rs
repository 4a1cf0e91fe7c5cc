//! Converts between the attributes of SFTP and those of the file system.

use std::fs::{self, File, Metadata, Permissions};
use std::io;
use std::os::unix::fs::{MetadataExt, PermissionsExt, chown, fchown, lchown};

use russh_sftp::extensions::Statvfs;
use russh_sftp::protocol::{self, FileAttributes};
use rustix::fs::{AtFlags, CWD, FileType, StatVfs, Timespec, Timestamps, futimens, utimensat};
use rustix::io::Errno;

/// The bits of a mode that `chmod` sets.
pub(super) const PERMISSION_BITS: u32 = 0o7777;
/// The flags of a mount that SFTP has: read-only and nosuid, with the values of Linux.
const MOUNT_FLAGS: u64 = 0b11;

/// The attributes of a file. The library's conversion reports links and devices as regular files.
pub(super) fn of(metadata: &Metadata) -> FileAttributes {
    let seconds = |time: i64| u32::try_from(time.max(0)).unwrap_or(u32::MAX);
    FileAttributes {
        size: Some(metadata.len()),
        uid: Some(metadata.uid()),
        gid: Some(metadata.gid()),
        permissions: Some(metadata.mode()),
        atime: Some(seconds(metadata.atime())),
        mtime: Some(seconds(metadata.mtime())),
        ..FileAttributes::default()
    }
}

/// A directory entry, with its line of `ls -l`.
pub(super) fn entry(name: String, metadata: &Metadata) -> protocol::File {
    let kind = match FileType::from_raw_mode(metadata.mode()) {
        FileType::Directory => "d",
        FileType::Symlink => "l",
        FileType::Fifo => "p",
        FileType::Socket => "s",
        FileType::CharacterDevice => "c",
        FileType::BlockDevice => "b",
        FileType::RegularFile | FileType::Unknown => "-",
    };
    let mut entry = protocol::File::new(name, of(metadata));
    entry.longname.replace_range(..1, kind);
    entry
}

/// Changes the file at a path, following links.
pub(super) fn set(path: &str, attrs: &FileAttributes) -> io::Result<()> {
    if let Some(size) = attrs.size {
        File::options().write(true).open(path)?.set_len(size)?;
    }
    if let Some(mode) = permissions(attrs) {
        fs::set_permissions(path, mode)?;
    }
    if let Some(times) = times(attrs) {
        utimensat(CWD, path, &times, AtFlags::empty())?;
    }
    match attrs.uid {
        Some(_) => chown(path, attrs.uid, attrs.gid),
        None => Ok(()),
    }
}

/// Like [`set`], but changes a link itself, which has neither a size nor permissions to set.
pub(super) fn set_without_following(path: &str, attrs: &FileAttributes) -> io::Result<()> {
    if !fs::symlink_metadata(path)?.is_symlink() {
        return set(path, attrs);
    }
    if attrs.size.is_some() || attrs.permissions.is_some() {
        return Err(Errno::OPNOTSUPP.into());
    }
    if let Some(times) = times(attrs) {
        utimensat(CWD, path, &times, AtFlags::SYMLINK_NOFOLLOW)?;
    }
    match attrs.uid {
        Some(_) => lchown(path, attrs.uid, attrs.gid),
        None => Ok(()),
    }
}

/// Changes an open file.
pub(super) fn set_open(file: &File, attrs: &FileAttributes) -> io::Result<()> {
    if let Some(size) = attrs.size {
        file.set_len(size)?;
    }
    if let Some(mode) = permissions(attrs) {
        file.set_permissions(mode)?;
    }
    if let Some(times) = times(attrs) {
        futimens(file, &times)?;
    }
    match attrs.uid {
        Some(_) => fchown(file, attrs.uid, attrs.gid),
        None => Ok(()),
    }
}

pub(super) fn file_system(status: &StatVfs) -> Statvfs {
    Statvfs {
        block_size: status.f_bsize,
        fragment_size: status.f_frsize,
        blocks: status.f_blocks,
        blocks_free: status.f_bfree,
        blocks_avail: status.f_bavail,
        inodes: status.f_files,
        inodes_free: status.f_ffree,
        inodes_avail: status.f_favail,
        fs_id: status.f_fsid,
        flags: status.f_flag.bits() & MOUNT_FLAGS,
        name_max: status.f_namemax,
    }
}

fn permissions(attrs: &FileAttributes) -> Option<Permissions> {
    Some(Permissions::from_mode(attrs.permissions? & PERMISSION_BITS))
}

fn times(attrs: &FileAttributes) -> Option<Timestamps> {
    let time = |seconds: u32| Timespec {
        tv_sec: seconds.into(),
        tv_nsec: 0,
    };
    Some(Timestamps {
        last_access: time(attrs.atime?),
        last_modification: time(attrs.mtime?),
    })
}
