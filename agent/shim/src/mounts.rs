//! Attaches and detaches the mounts of a sandbox.

use std::fs;
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, AsRawFd, BorrowedFd, OwnedFd};
use std::path::{Path, PathBuf};

use rustix::fs::{CWD, Mode, OFlags, ResolveFlags, openat2};
use rustix::io::Errno;
use rustix::mount::{
    FsMountFlags, FsOpenFlags, MountAttrFlags, MoveMountFlags, OpenTreeFlags, UnmountFlags,
    fsconfig_create, fsconfig_set_string, fsmount, fsopen, move_mount, open_tree, unmount,
};
use shim::sandbox::{Mount, MountSource};
use shim::status::Record;

use crate::context::Context;
use crate::{FAILED, kernel};

/// A mount that no longer needs the paths of the host.
pub(crate) struct Opened<'a>(&'a Mount, Option<OwnedFd>);

/// A mount in the namespace of this process. It holds no descriptor: through `/proc/self/fd`, a job
/// would reach what other mounts hide.
pub(crate) struct Attached {
    target: PathBuf,
    /// How many of the last components of `target` were created for it.
    created: usize,
}

impl Opened<'_> {
    /// Must be called in the mount namespace of the host.
    pub(crate) fn new(mount: &Mount) -> io::Result<Opened<'_>> {
        Ok(match &mount.source {
            MountSource::Host(path) => Opened(mount, Some(clone_mount(path, mount)?)),
            MountSource::HostWithoutLinks(path) => {
                Opened(mount, Some(clone_without_links(path, mount)?))
            }
            MountSource::Sandbox(_) | MountSource::New { .. } => Opened(mount, None),
        })
    }

    pub(crate) fn attach(self) -> Result<Attached, Record> {
        let Opened(mount, host_mount) = self;
        let what = format!("cannot mount at {}", mount.target.display());
        let detached = detached_mount(mount, host_mount).context(&what)?;
        let created = if mount.create_target {
            create_dirs(&mount.target).context(&what)?
        } else {
            0
        };
        let target = match open_target(&mount.target) {
            Err(Errno::LOOP | Errno::NOENT | Errno::NOTDIR) => {
                let reason = format!("{what}: the path is missing or contains a symbolic link");
                return Err(Record::StartFailed {
                    code: FAILED,
                    reason,
                });
            }
            result => result.context(&what)?,
        };
        let flags =
            MoveMountFlags::MOVE_MOUNT_F_EMPTY_PATH | MoveMountFlags::MOVE_MOUNT_T_EMPTY_PATH;
        move_mount(&detached, "", &target, "", flags).context(&what)?;
        Ok(Attached {
            target: mount.target.clone(),
            created,
        })
    }
}

impl Attached {
    /// Undoes [`Opened::attach`].
    pub(crate) fn detach(&self) -> io::Result<()> {
        let target = open_target(&self.target)?;
        unmount(
            format!("/proc/self/fd/{}", target.as_raw_fd()),
            UnmountFlags::DETACH,
        )?;
        self.target
            .ancestors()
            .take(self.created)
            .try_for_each(fs::remove_dir)
    }
}

/// Detaches the mount of the scratch space that a new namespace has inherited. The job cannot
/// reach it, and programs such as BusyBox's `df` take the first mount of a device.
pub(crate) fn detach_host_scratch(mounts: &[Mount]) -> io::Result<()> {
    let scratch = mounts
        .iter()
        .find(|mount| mount.target == Path::new(shim::SCRATCH_DIR));
    let Some(MountSource::Host(source)) = scratch.map(|mount| &mount.source) else {
        return Ok(());
    };
    Ok(unmount(
        source.parent().unwrap_or(source),
        UnmountFlags::DETACH,
    )?)
}

/// Users control links in images and in volumes, and could cover any path with them.
fn open_target(path: &Path) -> Result<OwnedFd, Errno> {
    let (flags, resolve) = (OFlags::PATH | OFlags::CLOEXEC, ResolveFlags::NO_SYMLINKS);
    openat2(CWD, path, flags, Mode::empty(), resolve)
}

/// Creates a directory and its parents. Returns how many were missing.
fn create_dirs(path: &Path) -> io::Result<usize> {
    match (fs::create_dir(path), path.parent()) {
        (Ok(()), _) => Ok(1),
        (Err(error), Some(parent)) if error.kind() == ErrorKind::NotFound => {
            let parents = create_dirs(parent)?;
            fs::create_dir(path).map(|()| parents + 1)
        }
        (Err(_), _) if path.is_dir() => Ok(0),
        (Err(error), _) => Err(error),
    }
}

/// Creates a detached copy of the mounts at `path`.
fn clone_mount(path: &Path, mount: &Mount) -> io::Result<OwnedFd> {
    clone_tree(CWD, path, mount).context(path.display())
}

fn clone_without_links(path: &Path, mount: &Mount) -> io::Result<OwnedFd> {
    let dir = open_target(path).context(path.display())?;
    clone_tree(dir.as_fd(), Path::new(""), mount).context(path.display())
}

fn clone_tree(dir: BorrowedFd<'_>, path: &Path, mount: &Mount) -> io::Result<OwnedFd> {
    let flags = OpenTreeFlags::OPEN_TREE_CLONE
        | OpenTreeFlags::OPEN_TREE_CLOEXEC
        | OpenTreeFlags::AT_RECURSIVE
        | OpenTreeFlags::AT_EMPTY_PATH;
    let tree = open_tree(dir, path, flags)?;
    kernel::set_mount_attributes(tree.as_fd(), mount.attributes)?;
    Ok(tree)
}

fn detached_mount(mount: &Mount, host_mount: Option<OwnedFd>) -> io::Result<OwnedFd> {
    Ok(match (&mount.source, host_mount) {
        (_, Some(detached)) => detached,
        (MountSource::Host(path) | MountSource::Sandbox(path), None) => clone_mount(path, mount)?,
        (MountSource::HostWithoutLinks(path), None) => clone_without_links(path, mount)?,
        (MountSource::New { kind, options }, None) => {
            let config = fsopen(kind, FsOpenFlags::FSOPEN_CLOEXEC)?;
            fsconfig_set_string(&config, "source", kind)?;
            for (name, value) in options {
                fsconfig_set_string(&config, name, value)?;
            }
            fsconfig_create(&config)?;
            let attributes = MountAttrFlags::from_bits_retain(mount.attributes);
            fsmount(&config, FsMountFlags::FSMOUNT_CLOEXEC, attributes)?
        }
    })
}
