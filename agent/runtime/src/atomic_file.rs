//! Replaces a file atomically.

use std::fs::{self, File, OpenOptions, Permissions};
use std::io::{self, Write};
use std::os::unix::fs::{OpenOptionsExt, PermissionsExt};
use std::path::Path;

/// Replaces a file atomically and durably. It gets exactly this mode, whatever the umask and
/// whatever a crash has left behind.
///
/// # Errors
/// If the file cannot be written; the old one is then unchanged.
pub fn write_atomically(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    replace_file(path, bytes, mode)?;
    File::open(path.parent().unwrap_or(Path::new("/")))?.sync_all()
}

/// Like [`write_atomically`], but does not sync the directory: a power failure may undo the
/// replacement.
pub(crate) fn replace_file(path: &Path, bytes: &[u8], mode: u32) -> io::Result<()> {
    let temporary = path.with_extension("new");
    let mut file = OpenOptions::new()
        .write(true)
        .create(true)
        .truncate(true)
        .mode(mode)
        .open(&temporary)?;
    file.set_permissions(Permissions::from_mode(mode))?;
    file.write_all(bytes)?;
    file.sync_all()?;
    // A file that is open for writing cannot be executed.
    drop(file);
    fs::rename(&temporary, path)
}
