//! Copies into a job.

use std::fs::{self, File, Metadata};
use std::io::Read;
use std::path::{MAIN_SEPARATOR, Path};
use std::time::UNIX_EPOCH;

use russh_sftp::client::SftpSession;
use russh_sftp::protocol::{FileAttributes, OpenFlags};
use tokio::io::AsyncWriteExt;

use super::{
    BUFFER_BYTES, OWNER_BITS, PERMISSION_BITS, Transfer, base_name, file_error, join, local_error,
    remote_error,
};
use crate::error::CliError;

impl Transfer<SftpSession> {
    /// Copies a file or directory. If `from` itself is a link, it copies the target.
    pub(super) async fn send(&self, from: &Path, to: &str) -> Result<(), CliError> {
        let metadata = fs::metadata(from).map_err(local_error(from))?;
        let to = match base_name(&from.to_string_lossy().replace(MAIN_SEPARATOR, "/")) {
            Some(name) if self.is_directory(to).await => join(to, name),
            Some(_) if to.ends_with('/') && !metadata.is_dir() => {
                return Err(file_error(
                    format_args!("{to} in the job"),
                    "no such directory",
                ));
            }
            Some(_) | None => to.to_owned(),
        };
        self.send_entry(from, &metadata, &to).await
    }

    async fn send_entry(&self, from: &Path, metadata: &Metadata, to: &str) -> Result<(), CliError> {
        if metadata.is_dir() {
            return Box::pin(self.send_directory(from, metadata, to)).await;
        }
        if metadata.is_file() {
            return self.send_file(from, metadata, to).await;
        }
        if !metadata.is_symlink() {
            return Err(file_error(from.display(), "not a file, directory or link"));
        }
        let target = fs::read_link(from).map_err(local_error(from))?;
        let target = target.to_str().ok_or_else(|| not_utf8(from))?;
        let target = target.replace(MAIN_SEPARATOR, "/");
        // If something else is in the way, the next request fails.
        let _ = self.sftp.remove_file(to).await;
        // The target comes first, as in OpenSSH.
        let created = self.sftp.symlink(target, to).await;
        created.map_err(|error| remote_error(to, error))
    }

    async fn send_directory(
        &self,
        from: &Path,
        metadata: &Metadata,
        to: &str,
    ) -> Result<(), CliError> {
        let entries = fs::read_dir(from).map_err(local_error(from))?;
        if !self.is_directory(to).await {
            let failed = |error| remote_error(to, error);
            self.sftp.create_dir(to).await.map_err(failed)?;
            let attrs = with_mode(mode(metadata) | OWNER_BITS);
            self.sftp.set_metadata(to, attrs).await.map_err(failed)?;
        }
        for entry in entries {
            let entry = entry.map_err(local_error(from))?;
            let (path, name) = (entry.path(), entry.file_name());
            let send = async {
                let to = join(to, name.to_str().ok_or_else(|| not_utf8(&path))?);
                let metadata = entry.metadata().map_err(local_error(&path))?;
                self.send_entry(&path, &metadata, &to).await
            };
            self.report(send.await);
        }
        Ok(())
    }

    async fn send_file(&self, from: &Path, metadata: &Metadata, to: &str) -> Result<(), CliError> {
        let mut source = File::open(from).map_err(local_error(from))?;
        let flags = OpenFlags::WRITE | OpenFlags::CREATE | OpenFlags::TRUNCATE;
        let attrs = with_mode(mode(metadata));
        let file = self.sftp.open_with_flags_and_attributes(to, flags, attrs);
        let mut file = file.await.map_err(|error| remote_error(to, error))?;
        let failed = |error: std::io::Error| remote_error(to, error.into());
        // Not `tokio::io::copy`: it flushes often, which is an fsync in the job.
        let mut buffer = vec![0; BUFFER_BYTES as usize];
        while let length @ 1.. = source.read(&mut buffer).map_err(local_error(from))? {
            file.write_all(&buffer[..length]).await.map_err(failed)?;
        }
        let time = metadata
            .modified()
            .ok()
            .and_then(|time| u32::try_from(time.duration_since(UNIX_EPOCH).ok()?.as_secs()).ok());
        let times = FileAttributes {
            atime: time,
            mtime: time,
            ..FileAttributes::default()
        };
        // Only the owner of a file may set its time.
        let _ = file.set_metadata(times).await;
        file.close().await.map_err(failed)
    }

    async fn is_directory(&self, path: &str) -> bool {
        let attrs = self.sftp.metadata(path).await;
        attrs.is_ok_and(|attrs| attrs.file_type().is_dir())
    }
}

#[cfg(unix)]
fn mode(metadata: &Metadata) -> u32 {
    std::os::unix::fs::MetadataExt::mode(metadata)
}

/// Windows does not say which files are programs.
#[cfg(windows)]
fn mode(_: &Metadata) -> u32 {
    0o755
}

fn with_mode(mode: u32) -> FileAttributes {
    FileAttributes {
        permissions: Some(mode & PERMISSION_BITS),
        ..FileAttributes::default()
    }
}

fn not_utf8(path: &Path) -> CliError {
    file_error(path.display(), "the name is not valid UTF-8")
}
