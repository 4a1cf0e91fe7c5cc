//! Copies into a job.

use std::fs::{self, File, Metadata};
use std::io::Read;
use std::path::{MAIN_SEPARATOR, Path};
use std::time::UNIX_EPOCH;

use russh_sftp::client::SftpSession;
use russh_sftp::protocol::{FileAttributes, OpenFlags};
use tokio::io::AsyncWriteExt;
use walkdir::WalkDir;

use super::{
    BUFFER_BYTES, OWNER_BITS, PERMISSION_BITS, Transfer, base_name, file_error, join, local_error,
    remote_error,
};
use crate::destination::Destination;
use crate::error::CliError;
use crate::local_files::{mode_of, walk_error};

/// The entries of a folder that are looked up in its destination, with a request for each.
const COMPARED_NAMES_MAX: usize = 16;

impl Transfer<SftpSession> {
    /// Copies a file or directory. If `from` itself is a link, it copies the target.
    pub(super) async fn send(
        &self,
        from: &Path,
        to: &str,
        destination: &Destination,
    ) -> Result<(), CliError> {
        let metadata = fs::metadata(from).map_err(local_error(from))?;
        let to = match base_name(&from.to_string_lossy().replace(MAIN_SEPARATOR, "/")) {
            Some(name) if self.is_directory(to).await => {
                let is_inside = !metadata.is_dir()
                    || destination.takes_folder(from, &self.shared_name(from, to).await)?;
                if is_inside {
                    join(to, name)
                } else {
                    to.to_owned()
                }
            }
            Some(name) if metadata.is_dir() && destination.is_parent => {
                let created = self.sftp.create_dir(to).await;
                created.map_err(|error| remote_error(to, error))?;
                join(to, name)
            }
            Some(_) if metadata.is_dir() => {
                destination.remember();
                to.to_owned()
            }
            Some(_) if to.ends_with('/') => {
                return Err(file_error(
                    format_args!("{to} in the job"),
                    "no such directory",
                ));
            }
            Some(_) | None => to.to_owned(),
        };
        self.send_entry(from, &metadata, &to).await?;
        let mut entries = WalkDir::new(from).min_depth(1).into_iter();
        while let Some(entry) = entries.next() {
            let is_dir = entry.as_ref().is_ok_and(|entry| entry.file_type().is_dir());
            let send = async {
                let entry = entry.map_err(walk_error);
                let path = entry
                    .map_err(|(path, error)| local_error(&path)(error))?
                    .into_path();
                let name = path.strip_prefix(from).ok().and_then(Path::to_str);
                let name = name.ok_or_else(|| not_utf8(&path))?;
                let to = join(&to, &name.replace(MAIN_SEPARATOR, "/"));
                let metadata = path.symlink_metadata().map_err(local_error(&path))?;
                self.send_entry(&path, &metadata, &to).await
            };
            let sent = send.await;
            if is_dir && sent.is_err() {
                entries.skip_current_dir();
            }
            self.report(sent);
        }
        Ok(())
    }

    async fn send_entry(&self, from: &Path, metadata: &Metadata, to: &str) -> Result<(), CliError> {
        if metadata.is_dir() {
            fs::read_dir(from).map_err(local_error(from))?;
            return self.create_directory(metadata, to).await;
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

    async fn create_directory(&self, metadata: &Metadata, to: &str) -> Result<(), CliError> {
        if !self.is_directory(to).await {
            let failed = |error| remote_error(to, error);
            self.sftp.create_dir(to).await.map_err(failed)?;
            let attrs = with_mode(mode_of(metadata) | OWNER_BITS);
            self.sftp.set_metadata(to, attrs).await.map_err(failed)?;
        }
        Ok(())
    }

    async fn send_file(&self, from: &Path, metadata: &Metadata, to: &str) -> Result<(), CliError> {
        let mut source = File::open(from).map_err(local_error(from))?;
        let flags = OpenFlags::WRITE | OpenFlags::CREATE | OpenFlags::TRUNCATE;
        let attrs = with_mode(mode_of(metadata));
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

    /// One of the first entries of a local folder that a directory of the job has too.
    async fn shared_name(&self, folder: &Path, directory: &str) -> Option<String> {
        let entries = fs::read_dir(folder).ok()?.flatten();
        for entry in entries.take(COMPARED_NAMES_MAX) {
            let name = entry.file_name().to_string_lossy().into_owned();
            if self
                .sftp
                .symlink_metadata(join(directory, &name))
                .await
                .is_ok()
            {
                return Some(name);
            }
        }
        None
    }

    async fn is_directory(&self, path: &str) -> bool {
        let attrs = self.sftp.metadata(path).await;
        attrs.is_ok_and(|attrs| attrs.file_type().is_dir())
    }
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
