//! Overlay file systems: one directory shows the files of another, and receives all changes.

use std::ffi::OsStr;
use std::fs::File;
use std::io;
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};

use rustix::fs::{AtFlags, CWD, StatxAttributes, StatxFlags, statx};
use rustix::io::Errno;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, FsPickFlags, MountAttrFlags, MoveMountFlags, UnmountFlags,
    fsconfig_create, fsconfig_reconfigure, fsconfig_set_flag, fsconfig_set_string, fsmount, fsopen,
    fspick, move_mount, unmount,
};

use crate::ids::Credentials;
use crate::tree::Root;

/// Directories can be renamed, and a changed file is complete in the upper directory, whatever the
/// defaults of the kernel are.
const OPTIONS: [(&str, &str); 5] = [
    ("source", "overlay"),
    ("redirect_dir", "on"),
    ("index", "off"),
    ("metacopy", "off"),
    // Above another overlay, inode numbers would get too large for 32-bit programs.
    ("xino", "off"),
];

/// A mounted overlay. Unless it is attached, it ends with its last open file.
#[derive(Debug)]
pub struct Overlay(OwnedFd);

impl Overlay {
    /// The directories whose names fit into one option of the kernel.
    pub const DIRECTORIES_MAX: usize = 11;

    /// Shows the directories, of which the first is on top. With the upper directory of a writable
    /// overlay in front of its lower ones, it shows what that has shown. It needs no free space.
    ///
    /// # Errors
    /// Those of the kernel, which wants at least two directories.
    pub fn read_only(dirs: &[PathBuf]) -> io::Result<Overlay> {
        let dirs = open_all(dirs)?;
        mount(&[("lowerdir", names(&dirs))], false)
    }

    /// Shows `files` with the metadata of their [stubs](Root::create_stubs), so that each has one
    /// link. Once it is attached, it can be a lower directory of another overlay.
    ///
    /// # Errors
    /// Those of the kernel.
    pub fn of_stubs(stubs: &Path, files: &Path) -> io::Result<Overlay> {
        let dirs = [File::open(stubs)?, File::open(files)?];
        mount(
            &[("lowerdir", names(&dirs)), ("metacopy", "on".into())],
            false,
        )
    }

    /// `scratch` is an empty directory on the file system of `upper`. A volatile overlay omits all
    /// syncs. Any other syncs that whole file system at its end.
    ///
    /// # Errors
    /// Those of the kernel.
    pub fn writable(
        lower: &[PathBuf],
        upper: &Path,
        scratch: &Path,
        is_volatile: bool,
    ) -> io::Result<Overlay> {
        let lower = open_all(lower)?;
        let upper = File::open(upper)?;
        let scratch = File::open(scratch)?;
        let dirs = [
            ("lowerdir", names(&lower)),
            ("upperdir", name(&upper)),
            ("workdir", name(&scratch)),
        ];
        mount(&dirs, is_volatile)
    }

    /// What is attached to a directory, if anything.
    ///
    /// # Errors
    /// If the directory cannot be opened.
    pub fn attached_to(point: &Path) -> io::Result<Option<Overlay>> {
        let dir = File::open(point)?;
        let attributes = statx(&dir, "", AtFlags::EMPTY_PATH, StatxFlags::empty())?.stx_attributes;
        Ok(attributes
            .contains(StatxAttributes::MOUNT_ROOT)
            .then(|| Overlay(dir.into())))
    }

    /// Gives it a path.
    ///
    /// # Errors
    /// Those of the kernel.
    pub fn attach(&self, point: &Path) -> io::Result<()> {
        Ok(move_mount(
            self.0.as_fd(),
            "",
            CWD,
            point,
            MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH,
        )?)
    }

    /// Takes its path away. Succeeds if nothing is attached there.
    ///
    /// # Errors
    /// Those of the kernel.
    pub fn detach(point: &Path) -> io::Result<()> {
        empty_cache(CWD, point);
        match unmount(point, UnmountFlags::DETACH | UnmountFlags::NOFOLLOW) {
            Err(Errno::INVAL | Errno::NOENT) => Ok(()),
            result => Ok(result?),
        }
    }

    /// Gives up an overlay that was a lower directory of another, once that is detached.
    pub fn release(self) {
        empty_cache(self.0.as_fd(), "".as_ref());
    }

    /// Detaches all that is attached to an entry of `parent`, unless its name is in use.
    ///
    /// # Errors
    /// The first of the kernel.
    pub fn detach_stale(parent: &Path, in_use: impl Fn(&OsStr) -> bool) -> io::Result<()> {
        let parent = parent.canonicalize()?;
        for point in crate::mountinfo::mount_points().map_err(io::Error::other)? {
            let point = Path::new(OsStr::from_bytes(&point));
            if point.parent() == Some(&parent) && !point.file_name().is_some_and(&in_use) {
                Overlay::detach(point)?;
            }
        }
        Ok(())
    }

    /// Opens its files for a user.
    ///
    /// # Errors
    /// If the process has too many open files.
    pub fn root(&self, ids: Credentials) -> io::Result<Root> {
        Ok(Root::of(self.0.try_clone()?, ids))
    }
}

/// Where unmounts do not propagate, sandboxes keep an overlay alive, and its cache would keep the
/// space of files that are removed later.
fn empty_cache(dir: BorrowedFd<'_>, path: &Path) {
    let flags = FsPickFlags::FSPICK_CLOEXEC
        | FsPickFlags::FSPICK_SYMLINK_NOFOLLOW
        | FsPickFlags::FSPICK_EMPTY_PATH;
    // A read-only overlay refuses that, but only after it has emptied its cache.
    let _ = fspick(dir, path, flags).and_then(fsconfig_reconfigure);
}

fn open_all(dirs: &[PathBuf]) -> io::Result<Vec<File>> {
    dirs.iter().map(File::open).collect()
}

fn names(dirs: &[File]) -> String {
    Vec::from_iter(dirs.iter().map(name)).join(":")
}

/// The options have a limited length, and their own syntax for paths.
fn name(dir: &File) -> String {
    format!("/proc/self/fd/{}", dir.as_raw_fd())
}

/// `own` has the directories, and the options that differ from [`OPTIONS`].
fn mount(own: &[(&str, String)], is_volatile: bool) -> io::Result<Overlay> {
    let context = fsopen("overlay", FsOpenFlags::FSOPEN_CLOEXEC)?;
    for (key, value) in own {
        fsconfig_set_string(&context, *key, value)?;
    }
    for (key, value) in OPTIONS {
        if own.iter().all(|(other, _)| *other != key) {
            fsconfig_set_string(&context, key, value)?;
        }
    }
    if is_volatile {
        fsconfig_set_flag(&context, "volatile")?;
    }
    fsconfig_create(&context)?;
    let attributes = MountAttrFlags::MOUNT_ATTR_NOSUID | MountAttrFlags::MOUNT_ATTR_NODEV;
    Ok(Overlay(fsmount(
        &context,
        FsMountFlags::FSMOUNT_CLOEXEC,
        attributes,
    )?))
}
