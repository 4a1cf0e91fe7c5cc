//! Finds the errors of writes that a file system reports late.
//!
//! NFS, SMB and FUSE may report a full disk or quota only when a file is closed or synced, and
//! dropping a `File` discards that error. So every writer calls [`check`] before it renames or
//! reports its file, and [`check_durable`] if the file replaces the only copy of its content.

use std::fs::File;
use std::io;
use std::path::{Component, Path, Prefix};

/// Fails if the file system has not accepted all that was written to the file at `path`.
///
/// It waits for a file server, but not for a local disk, so that many small files stay fast.
pub(crate) fn check(file: &File, path: &Path) -> io::Result<()> {
    if cfg!(windows) && is_on_local_drive(path) {
        return Ok(());
    }
    flush(file)
}

/// Like [`check`], and waits until the content is on the disk.
pub(crate) fn check_durable(file: &File) -> io::Result<()> {
    file.sync_all()?;
    flush(file)
}

/// Like [`check`], for a standard output that is redirected to a file.
pub(crate) fn check_stdout() -> io::Result<()> {
    #[cfg(unix)]
    let duplicate = std::os::fd::AsFd::as_fd(&io::stdout()).try_clone_to_owned();
    #[cfg(windows)]
    let duplicate = std::os::windows::io::AsHandle::as_handle(&io::stdout()).try_clone_to_owned();
    // A process may have no standard output.
    duplicate.map_or(Ok(()), |duplicate| flush(&File::from(duplicate)))
}

/// Linux flushes a file whenever one of its descriptors is closed. Closing a duplicate keeps the
/// lock on a partial file until that has its final name.
#[cfg(target_os = "linux")]
fn flush(file: &File) -> io::Result<()> {
    Ok(nix::unistd::close(file.try_clone()?)?)
}

/// macOS flushes only at the last close. Unlike `sync_all`, its `fsync` leaves the cache of the
/// drive alone.
#[cfg(all(unix, not(target_os = "linux")))]
fn flush(file: &File) -> io::Result<()> {
    use rustix::io::Errno;
    if !file.metadata()?.is_file() {
        return Ok(());
    }
    match rustix::fs::fsync(file) {
        Err(Errno::INVAL | Errno::NOTSUP) => Ok(()),
        synced => Ok(synced?),
    }
}

/// Windows reports no error of a write when a handle is closed.
#[cfg(windows)]
fn flush(file: &File) -> io::Result<()> {
    if !file.metadata().is_ok_and(|metadata| metadata.is_file()) {
        return Ok(());
    }
    match file.sync_all() {
        // A handle that may only append, as that of `>>`, cannot be flushed.
        Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(()),
        synced => synced,
    }
}

/// The real path of a mapped network drive begins with its server.
fn is_on_local_drive(path: &Path) -> bool {
    let real = path.canonicalize().unwrap_or_default();
    matches!(
        real.components().next(),
        Some(Component::Prefix(prefix)) if matches!(prefix.kind(), Prefix::VerbatimDisk(_))
    )
}
