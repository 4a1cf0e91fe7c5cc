//! A file of a download, from its first section to its last.
//!
//! The bytes for a checksum come from the partial file, or from the file that is replaced. If
//! neither has them, they are requested. A file that is already complete is only read.

use std::fs::{File, Metadata, Permissions};
use std::io::{self, Seek, SeekFrom};
use std::path::PathBuf;

use api_types::files::record::FileRecord;
use bytes::Bytes;

use super::{EXISTS, has_size_and_time, modified};
use crate::checksums::{Hasher, is_same_version, read_if_equal};
use crate::limits::RESUMABLE_BYTES_MIN;
use crate::local_files::{self, NewFile};

/// A file whose last section has not arrived.
pub(super) struct Unfinished {
    pub(super) path: PathBuf,
    /// Its first record, with the offset of the next section.
    pub(super) record: FileRecord,
    /// Set if a receipt needs its digest.
    pub(super) hasher: Option<Hasher>,
    /// True if the stream must continue with its bytes, at the offset of `record`.
    pub(super) lacks_bytes: bool,
    /// The bytes so far that were not transferred.
    pub(super) reused_bytes: u64,
    /// The regular file that is at `path`.
    existing: Option<File>,
    may_replace: bool,
    /// Those of the existing file, unless they would make a private file readable.
    permissions: Option<Permissions>,
    /// `None` while the existing file has proved equal.
    new: Option<NewFile>,
    /// True if `new` may have bytes after the offset of `record`.
    has_unverified_end: bool,
}

impl Unfinished {
    /// Begins a file. `local` is what is at its path.
    pub(super) fn begin(
        path: PathBuf,
        record: &FileRecord,
        local: Option<Metadata>,
        may_replace: bool,
    ) -> io::Result<Unfinished> {
        let local = local.filter(Metadata::is_file);
        let is_private_enough = |local: &&Metadata| {
            record
                .mode
                .is_none_or(|mode| local_files::mode_of(local) & !mode & 0o077 == 0)
        };
        let mut file = Unfinished {
            existing: local.as_ref().and_then(|_| File::open(&path).ok()),
            permissions: local
                .as_ref()
                .filter(is_private_enough)
                .map(Metadata::permissions),
            path,
            record: record.clone(),
            hasher: None,
            lacks_bytes: false,
            reused_bytes: 0,
            may_replace,
            new: None,
            has_unverified_end: false,
        };
        let may_stay = local.is_some_and(|local| has_size_and_time(&local, record))
            && (file.permissions.is_some() || !may_replace);
        if !may_stay {
            file.start_over(record)?;
        }
        Ok(file)
    }

    /// Takes the next section, or sets [`Unfinished::lacks_bytes`].
    pub(super) fn add(&mut self, record: &FileRecord, content: Bytes) -> io::Result<()> {
        let was_requested = std::mem::take(&mut self.lacks_bytes);
        if was_requested && record.checksum.is_some() {
            return Err(io::Error::other("the head does not send its bytes"));
        }
        if !is_same_version(&self.record, record) || self.record.offset != record.offset {
            if !was_requested {
                return Err(io::Error::other("it has changed during the download"));
            }
            // A running job has written to it since its checksums were sent.
            self.start_over(record)?;
        }
        if self.new.is_none() {
            if let Some(bytes) = self.read_existing(record, &content) {
                self.advance(record, bytes);
                return Ok(());
            }
            self.start_over(record)?;
        }
        if self.record.offset == record.offset
            && let Some(bytes) = self.store(record, content)?
        {
            self.advance(record, bytes);
        } else {
            self.lacks_bytes = true;
        }
        Ok(())
    }

    pub(super) fn is_complete(&self) -> bool {
        !self.lacks_bytes && self.record.offset >= self.record.size_bytes
    }

    /// True if it takes the place of another file.
    pub(super) fn replaces(&self) -> bool {
        self.new.is_some() && self.path.symlink_metadata().is_ok()
    }

    /// Ends the content of a complete file. Fails if the file system has not accepted all of it.
    pub(super) fn check(&mut self) -> io::Result<()> {
        self.remove_unverified_end()?;
        self.new.as_mut().map_or(Ok(()), NewFile::check)
    }

    /// Gives the checked file its name.
    pub(super) fn complete(mut self) -> io::Result<()> {
        // Not all file systems of Windows replace a file that is open.
        self.existing = None;
        match self.new {
            Some(new) => new.complete(Some(modified(&self.record))),
            None => self.path.metadata().map(drop),
        }
    }

    /// Leaves no partial file.
    pub(super) fn discard(self) {
        if let Some(mut new) = self.new {
            new.is_resumable = false;
        }
    }

    /// Prepares to write the version of this record from its first byte.
    fn start_over(&mut self, record: &FileRecord) -> io::Result<()> {
        if !self.may_replace {
            return Err(io::Error::other(EXISTS));
        }
        self.has_unverified_end = self.new.is_some();
        self.record.offset = 0;
        self.record.size_bytes = record.size_bytes;
        self.record.modified_ms = record.modified_ms;
        self.reused_bytes = 0;
        if let Some(hasher) = &mut self.hasher {
            *hasher = Hasher::for_size(record.size_bytes);
        }
        if self.new.is_none() {
            let new = self.create()?;
            self.has_unverified_end = new.is_resumable;
            self.new = Some(new);
        }
        Ok(())
    }

    fn create(&self) -> io::Result<NewFile> {
        let usual = if self.record.executable { 0o777 } else { 0o666 };
        let mode = self.record.mode.map_or(usual, |mode| mode & usual | 0o600);
        let new = NewFile::create(&self.path, mode)?;
        if let Some(permissions) = &self.permissions {
            // File systems without permissions refuse this.
            let _ = new.file.set_permissions(permissions.clone());
        }
        if self.record.size_bytes < RESUMABLE_BYTES_MIN {
            return Ok(new);
        }
        Ok(new.into_resumable())
    }

    /// Makes the new file have a section, and returns its bytes; `None` if they are not here.
    fn store(&mut self, record: &FileRecord, mut content: Bytes) -> io::Result<Option<Bytes>> {
        if record.checksum.is_some() {
            if self.has_unverified_end
                && let Some(new) = &self.new
                && let Some(bytes) = read_if_equal(&new.file, record, &content)
            {
                return Ok(Some(bytes));
            }
            let Some(bytes) = self.read_existing(record, &content) else {
                return Ok(None);
            };
            content = bytes;
        }
        self.remove_unverified_end()?;
        if let Some(new) = &mut self.new {
            local_files::append_sparse(&mut new.file, &content)?;
        }
        Ok(Some(content))
    }

    fn read_existing(&self, record: &FileRecord, content: &[u8]) -> Option<Bytes> {
        read_if_equal(self.existing.as_ref()?, record, content)
    }

    fn remove_unverified_end(&mut self) -> io::Result<()> {
        if std::mem::take(&mut self.has_unverified_end)
            && let Some(new) = &mut self.new
        {
            // ext4 flushes a file that was truncated to nothing when it is closed.
            if new.file.metadata()?.len() != self.record.offset {
                new.file.set_len(self.record.offset)?;
            }
            new.file.seek(SeekFrom::End(0))?;
        }
        Ok(())
    }

    fn advance(&mut self, record: &FileRecord, bytes: Bytes) {
        self.record.offset += bytes.len() as u64;
        if record.checksum.is_some() {
            self.reused_bytes += bytes.len() as u64;
        }
        if let Some(hasher) = &mut self.hasher {
            hasher.update(bytes);
        }
    }
}
