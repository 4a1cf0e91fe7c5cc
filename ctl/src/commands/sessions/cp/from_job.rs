//! Copies from a job, which is not trusted.
//!
//! Below the path that the user has named, no link is followed, every name is a single component,
//! and no link is created that leads out of the copied directory.
//!
//! Uses the requests of SFTP directly: `SftpSession` of `russh-sftp` 3.0 reads a directory into
//! memory, in quadratic time.

use std::fs::{self, File};
use std::io::{self, ErrorKind, Write};
#[cfg(unix)]
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt, symlink};
#[cfg(windows)]
use std::os::windows::fs::symlink_file as symlink;
use std::path::{Component, MAIN_SEPARATOR_STR, Path};

use futures_util::future::{FutureExt, join_all};
use russh_sftp::client::RawSftpSession;
use russh_sftp::client::error::Error;
use russh_sftp::protocol::{FileAttributes, FileType, OpenFlags, StatusCode};

use super::{
    BUFFER_BYTES, Transfer, base_name, file_error, is_file_name, join, local_error, remote_error,
};
#[cfg(unix)]
use super::{OWNER_BITS, PERMISSION_BITS};
use crate::error::CliError;

/// Maximum depth of directories.
const DEPTH_MAX: usize = 128;
/// Maximum number of concurrent requests for the content of a file.
const READS_MAX: u64 = 32;

impl Transfer<RawSftpSession> {
    /// Copies a file or directory. If `from` itself is a link, it copies the target.
    pub(super) async fn download(&self, from: &str, to: &Path) -> Result<(), CliError> {
        let attrs = self.sftp.stat(from).await;
        let attrs = attrs.map_err(|error| remote_error(from, error))?.attrs;
        match (base_name(from), to.is_dir(), attrs.file_type()) {
            (Some(name), true, _) => self.download_entry(from, &attrs, &to.join(name), 0).await,
            (None, true, _) => self.download_entries(from, to, 0).await,
            // The user has named it, so it may be a link or a device, such as `/dev/stdout`.
            (_, false, FileType::File) => {
                let create = || file_options(&attrs).create(true).truncate(true).open(to);
                self.download_file(from, &attrs, to, create).await
            }
            (_, false, _) => self.download_entry(from, &attrs, to, 0).await,
        }
    }

    /// `depth` is the number of copied directories above the entry.
    async fn download_entry(
        &self,
        from: &str,
        attrs: &FileAttributes,
        to: &Path,
        depth: usize,
    ) -> Result<(), CliError> {
        match attrs.file_type() {
            FileType::File => {
                let create = || create_file(to, attrs);
                self.download_file(from, attrs, to, create).await
            }
            FileType::Dir if depth >= DEPTH_MAX => Err(file_error(
                from,
                format_args!("more than {DEPTH_MAX} levels of directories"),
            )),
            FileType::Dir => {
                create_directory(to, attrs).map_err(local_error(to))?;
                Box::pin(self.download_entries(from, to, depth)).await
            }
            FileType::Symlink => {
                let link = self.sftp.readlink(from).await;
                let mut names = link.map_err(|error| remote_error(from, error))?.files;
                let target = names.pop().map(|it| it.filename).unwrap_or_default();
                if !stays_inside(Path::new(&target), depth) {
                    let reason = format_args!("the link to {target} leaves the copied directory");
                    return Err(file_error(from, reason));
                }
                let created = remove_file(to)
                    .and_then(|()| symlink(target.replace('/', MAIN_SEPARATOR_STR), to));
                created.map_err(local_error(to))
            }
            FileType::Other => Err(file_error(from, "not a file, directory or link")),
        }
    }

    async fn download_entries(&self, from: &str, to: &Path, depth: usize) -> Result<(), CliError> {
        let failed = |error| remote_error(from, error);
        let handle = self.sftp.opendir(from).await.map_err(failed)?.handle;
        let copy = async {
            while let Some(page) = until_end(self.sftp.readdir(&handle).await).map_err(failed)? {
                for entry in page.files {
                    let (name, attrs) = (&entry.filename, &entry.attrs);
                    let (from, to) = (join(from, name), to.join(name));
                    self.report(match is_file_name(name) {
                        true => self.download_entry(&from, attrs, &to, depth + 1).await,
                        false => Err(file_error(from, "invalid file name")),
                    });
                }
            }
            Ok(())
        };
        let copied = copy.await;
        self.close(handle);
        copied
    }

    /// Creates the local file only once the source is open.
    async fn download_file(
        &self,
        from: &str,
        attrs: &FileAttributes,
        to: &Path,
        create: impl FnOnce() -> io::Result<File>,
    ) -> Result<(), CliError> {
        let failed = |error| remote_error(from, error);
        let source = self
            .sftp
            .open(from, OpenFlags::READ, FileAttributes::empty());
        let handle = source.await.map_err(failed)?.handle;
        let copy = async {
            let mut file = create().map_err(local_error(to))?;
            let write = |data: &[u8]| file.write_all(data).map_err(local_error(to));
            self.read_file(from, &handle, attrs.size, write).await?;
            if file.metadata().is_ok_and(|metadata| metadata.is_file()) {
                // Only the owner of a file may set its time.
                let _ = attrs.modified().and_then(|time| file.set_modified(time));
            }
            Ok(())
        };
        let copied = copy.await;
        self.close(handle);
        copied
    }

    /// Sends the request, and does not wait for the response.
    fn close(&self, handle: String) {
        let _ = self.sftp.close(handle).now_or_never();
    }

    /// Reads an open file to its end. Concurrent requests double while all are answered in full.
    async fn read_file(
        &self,
        path: &str,
        handle: &str,
        size: Option<u64>,
        mut write: impl FnMut(&[u8]) -> Result<(), CliError>,
    ) -> Result<(), CliError> {
        let (mut offset, mut reads) = (0, 1);
        loop {
            let offsets = (0..reads).map(|index| offset + index * u64::from(BUFFER_BYTES));
            let responses = join_all(offsets.map(|at| self.sftp.read(handle, at, BUFFER_BYTES)));
            reads = READS_MAX.min(2 * reads);
            for response in responses.await {
                let response = until_end(response).map_err(|error| remote_error(path, error))?;
                let Some(data) = response.map(|it| it.data).filter(|it| !it.is_empty()) else {
                    return Ok(());
                };
                write(&data)?;
                offset += data.len() as u64;
                if data.len() != BUFFER_BYTES as usize {
                    // Saves a round trip. Files in `/proc` are longer than their size.
                    if Some(offset) == size {
                        return Ok(());
                    }
                    // The remaining responses are for other offsets.
                    reads = 1;
                    break;
                }
            }
        }
    }
}

/// `None` at the end of a file or directory.
fn until_end<T>(response: Result<T, Error>) -> Result<Option<T>, Error> {
    match response {
        Err(Error::Status(status)) if status.status_code == StatusCode::Eof => Ok(None),
        response => response.map(Some),
    }
}

/// True if a link, `depth` levels below the copied directory, leads to something in it. A `..`
/// after a name is refused, because that name can be another link.
fn stays_inside(target: &Path, depth: usize) -> bool {
    let components = || target.components().filter(|it| *it != Component::CurDir);
    let ups = components().take_while(|it| *it == Component::ParentDir);
    let ups = ups.count();
    let mut rest = components().skip(ups);
    ups < depth && rest.all(|component| matches!(component, Component::Normal(_)))
}

#[cfg_attr(windows, expect(unused_variables, reason = "Windows has no modes"))]
fn file_options(attrs: &FileAttributes) -> fs::OpenOptions {
    let mut options = File::options();
    options.write(true);
    #[cfg(unix)]
    options.mode(mode(attrs));
    options
}

#[cfg(unix)]
fn mode(attrs: &FileAttributes) -> u32 {
    attrs.permissions.unwrap_or_default() & PERMISSION_BITS
}

/// Replaces a file or link.
fn create_file(path: &Path, attrs: &FileAttributes) -> io::Result<File> {
    remove_file(path)?;
    file_options(attrs).create_new(true).open(path)
}

/// Accepts an existing directory, but not a link to one.
#[cfg_attr(windows, expect(unused_variables, reason = "Windows has no modes"))]
fn create_directory(path: &Path, attrs: &FileAttributes) -> io::Result<()> {
    if fs::symlink_metadata(path).is_ok_and(|metadata| metadata.is_dir()) {
        return Ok(());
    }
    #[cfg(windows)]
    return fs::create_dir(path);
    #[cfg(unix)]
    fs::DirBuilder::new()
        .mode(mode(attrs) | OWNER_BITS)
        .create(path)
}

fn remove_file(path: &Path) -> io::Result<()> {
    match fs::remove_file(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_links_cannot_leave_the_directory() {
        for name in ["", ".", "..", "../a", "/etc/passwd", "a/b", "a\0"] {
            assert!(!is_file_name(name), "{name}");
        }
        assert!(is_file_name("..a"));
        for (target, depth) in [("a/b", 1), ("./a", 1), ("../a", 2), (".", 1)] {
            assert!(stays_inside(Path::new(target), depth), "{target}");
        }
        for (target, depth) in [("/a", 9), ("..", 1), ("../../a", 2), ("a/..", 9), ("a", 0)] {
            assert!(!stays_inside(Path::new(target), depth), "{target}");
        }
    }
}
