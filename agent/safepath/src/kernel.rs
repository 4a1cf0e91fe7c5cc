//! Wrappers for system calls that no crate offers safely: the only unsafe code of this crate.
#![allow(unsafe_code, reason = "system calls without a safe wrapper")]

use std::fs;
use std::io;
use std::os::fd::{AsRawFd, BorrowedFd, OwnedFd};
use std::os::unix::process::CommandExt;
use std::process::{Command, Stdio};

use nix::libc;
use nix::sched::{CloneFlags, unshare};
use rustix::ioctl;
use rustix::mount::MountAttrFlags;

/// `struct mount_attr` from `linux/mount.h`, version 0.
#[repr(C)]
struct MountAttr {
    attr_set: u64,
    attr_clr: u64,
    propagation: u64,
    userns_fd: u64,
}

/// Sets attributes of a mount and makes it private: later mounts at its source do not appear in it.
/// With `userns`, it becomes an idmapped mount with the mapping of that user namespace.
///
/// # Errors
/// The error of the kernel: `EPERM` without `CAP_SYS_ADMIN`, `EINVAL` if the file system does not
/// support idmapped mounts.
pub(crate) fn mount_setattr(
    mount: BorrowedFd<'_>,
    attributes: MountAttrFlags,
    userns: Option<&OwnedFd>,
) -> io::Result<()> {
    let attributes = match userns {
        Some(_) => attributes | MountAttrFlags::MOUNT_ATTR_IDMAP,
        None => attributes,
    };
    let userns = userns.map_or(Ok(0), |userns| u64::try_from(userns.as_raw_fd()));
    let attr = MountAttr {
        attr_set: u64::from(attributes.bits()),
        attr_clr: 0,
        propagation: libc::MS_PRIVATE,
        userns_fd: userns.map_err(io::Error::other)?,
    };
    let flags = libc::AT_EMPTY_PATH | libc::AT_RECURSIVE;
    // SAFETY: the descriptor stays open while it is borrowed, the path is a constant C string, and
    // `attr` is initialised, has the size that is passed, and is only read by the kernel.
    let result = unsafe {
        libc::syscall(
            libc::SYS_mount_setattr,
            mount.as_raw_fd(),
            c"".as_ptr(),
            flags,
            &raw const attr,
            size_of::<MountAttr>(),
        )
    };
    if result == 0 {
        Ok(())
    } else {
        Err(io::Error::last_os_error())
    }
}

/// Creates a user namespace that maps root to this user and group, and no other ids.
///
/// # Errors
/// If the namespace cannot be created, which requires root.
pub(crate) fn create_user_namespace(uid: u32, gid: u32) -> io::Result<OwnedFd> {
    // The namespace belongs to a child process that only waits until it is opened here.
    let mut child = Command::new("cat");
    child
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
        .stderr(Stdio::null());
    // SAFETY: one system call between fork and exec, without memory allocation.
    unsafe {
        child.pre_exec(|| unshare(CloneFlags::CLONE_NEWUSER).map_err(io::Error::from));
    }
    let mut child = child.spawn()?;
    let proc_dir = format!("/proc/{}", child.id());
    let opened = fs::write(format!("{proc_dir}/uid_map"), format!("{uid} 0 1"))
        .and_then(|()| fs::write(format!("{proc_dir}/gid_map"), format!("{gid} 0 1")))
        .and_then(|()| fs::File::open(format!("{proc_dir}/ns/user")));
    child.kill()?;
    child.wait()?;
    opened.map(OwnedFd::from)
}

/// Starts to write a range of a file to its disk, and does not wait. A later sync reports errors.
pub(crate) fn start_writeback(file: BorrowedFd<'_>, offset: u64, length: u64) {
    let offset = offset.cast_signed();
    let length = length.cast_signed();
    let flags = libc::SYNC_FILE_RANGE_WRITE;
    // SAFETY: the call takes no pointer, and the descriptor is open.
    unsafe { libc::sync_file_range(file.as_raw_fd(), offset, length, flags) };
}

/// `struct fsxattr` from `linux/fs.h`.
#[repr(C)]
#[derive(Default)]
pub(crate) struct FileAttributes {
    pub(crate) flags: u32,
    extent_size: u32,
    /// Only XFS reports them.
    pub(crate) extents: u32,
    rest: [u32; 4],
}

/// Calls `FS_IOC_FSGETXATTR`, which an overlay passes on.
///
/// # Errors
/// `ENOTTY` if the file system has no such attributes.
pub(crate) fn file_attributes(file: BorrowedFd<'_>) -> io::Result<FileAttributes> {
    const REQUEST: ioctl::Opcode = ioctl::opcode::read::<FileAttributes>(b'X', 31);
    let mut attributes = FileAttributes::default();
    // SAFETY: this request writes one `struct fsxattr`.
    unsafe { ioctl::ioctl(file, ioctl::Updater::<REQUEST, _>::new(&mut attributes))? };
    Ok(attributes)
}
