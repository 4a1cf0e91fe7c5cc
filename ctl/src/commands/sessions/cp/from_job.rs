//! Copies from a job, which is not trusted.
//!
//! Uses the requests of SFTP directly: `SftpSession` of `russh-sftp` 3.0 reads a directory into
//! memory, in quadratic time.

use std::io::{self, Write};
use std::path::Path;

use futures_util::future::{FutureExt, join_all};
use russh_sftp::client::RawSftpSession;
use russh_sftp::client::error::Error;
use russh_sftp::protocol::{FileAttributes, FileType, OpenFlags, SftpHandle, StatusCode};

use super::{
    BUFFER_BYTES, OWNER_BITS, PERMISSION_BITS, Transfer, base_name, file_error, join, local_error,
    remote_error,
};
use crate::destination::Destination;
use crate::error::CliError;
use crate::local_files::{self, NewFile, is_file_name, stays_inside};

/// Maximum depth of directories.
const DEPTH_MAX: usize = 128;
/// Maximum number of concurrent requests for the content of a file.
const READS_MAX: u64 = 32;

impl Transfer<RawSftpSession> {
    /// Copies a file or directory. If `from` itself is a link, it copies the target.
    pub(super) async fn download(
        &self,
        from: &str,
        to: &Path,
        destination: &Destination,
    ) -> Result<(), CliError> {
        let attrs = self.sftp.stat(from).await;
        let attrs = attrs.map_err(|error| remote_error(from, error))?.attrs;
        match (base_name(from), to.is_dir(), attrs.file_type()) {
            (Some(_), true, FileType::Dir)
                if !destination.takes_folder(to, &self.first_names(from).await?)? =>
            {
                self.download_entries(from, to, 0).await
            }
            (Some(name), true, _) => self.download_entry(from, &attrs, &to.join(name), 0).await,
            (None, true, _) => self.download_entries(from, to, 0).await,
            (_, false, FileType::File) => {
                let create = || NewFile::for_named(to, mode(&attrs));
                self.download_file(from, &attrs, to, create).await
            }
            (_, false, _) if !to.with_file_name(".").is_dir() => {
                Err(file_error(to.display(), "its directory does not exist"))
            }
            (Some(name), false, _) if destination.is_parent => {
                std::fs::create_dir(to).map_err(local_error(to))?;
                self.download_entry(from, &attrs, &to.join(name), 0).await
            }
            (_, false, _) => {
                destination.remember();
                self.download_entry(from, &attrs, to, 0).await
            }
        }
    }

    /// The first names in a directory.
    async fn first_names(&self, directory: &str) -> Result<Vec<String>, CliError> {
        let failed = |error| remote_error(directory, error);
        let handle = self.sftp.opendir(directory).await.map_err(failed)?.handle;
        let page = until_end(self.sftp.readdir(&handle).await);
        self.close(handle);
        let files = page
            .map_err(failed)?
            .into_iter()
            .flat_map(|page| page.files);
        let names = files.map(|file| file.filename);
        Ok(names.filter(|name| is_file_name(name)).collect())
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
                let create = || NewFile::create(to, mode(attrs));
                self.download_file(from, attrs, to, create).await
            }
            FileType::Dir if depth >= DEPTH_MAX => Err(file_error(
                from,
                format_args!("more than {DEPTH_MAX} levels of directories"),
            )),
            FileType::Dir => {
                local_files::create_directory(to, 1, mode(attrs) | OWNER_BITS)
                    .map_err(local_error(to))?;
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
                local_files::create_link(Path::new(&target), to, true).map_err(local_error(to))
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
        create: impl FnOnce() -> io::Result<NewFile>,
    ) -> Result<(), CliError> {
        let failed = |error| remote_error(from, error);
        let source = self
            .sftp
            .open(from, OpenFlags::READ, FileAttributes::empty());
        let handle = source.await.map_err(failed)?.handle;
        let copy = async {
            let mut new = create().map_err(local_error(to))?;
            let write = |data: &[u8]| new.file.write_all(data).map_err(local_error(to));
            self.read_file(from, &handle, attrs.size, write).await?;
            new.complete(attrs.modified().ok()).map_err(local_error(to))
        };
        let copied = copy.await;
        self.close(handle);
        copied
    }

    /// Sends the request, and does not wait for the response.
    fn close(&self, handle: SftpHandle) {
        let _ = self.sftp.close(handle).now_or_never();
    }

    /// Reads an open file to its end. Concurrent requests double while all are answered in full.
    async fn read_file(
        &self,
        path: &str,
        handle: &SftpHandle,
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

fn mode(attrs: &FileAttributes) -> u32 {
    attrs.permissions.unwrap_or_default() & PERMISSION_BITS
}
