//! Archives a directory or a file as a stream.
//!
//! Nothing is written to disk, and memory does not grow with the content. Names in the archive are
//! relative to the archived directory, without `..`. Set-id bits, pipes, sockets and devices are
//! left out. The last file, [`SKIPPED_FILES_NAME`], lists entries that are missing or incomplete.
//! An archive that was aborted by an error has no end marker.

mod checked_writer;
mod content;
mod tar;
mod writer;
mod zip;

use std::io::{self, Write};
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

use rustix::fs::Stat;
use rustix::process::setpriority_process;

use super::Root;
use crate::entry::size;
use crate::error::PathError;
use crate::limits::{ARCHIVE_NICENESS, ZIP_ENTRIES_MAX};
use crate::name::RelativePath;
use crate::skipped::{SkipReason, SkippedEntries};
use checked_writer::{CheckedWriter, State};
use content::FixedLengthFile;
use writer::ArchiveWriter;

/// Name of the file in an archive that lists missing or incomplete entries. It exists only if there
/// are any.
pub const SKIPPED_FILES_NAME: &str = "god.left-out";

/// Archive formats.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Format {
    /// GNU tar, uncompressed. Names as raw bytes, numeric owners, symbolic links.
    Tar,
    /// GNU tar, compressed with gzip.
    TarGz,
    /// Zip with deflate, without symbolic links. Invalid UTF-8, control characters, backslashes,
    /// percent signs, and the colon of a drive letter are written as `%NN`. At most
    /// [`ZIP_ENTRIES_MAX`] entries.
    Zip,
}

/// Summary of a complete archive.
#[derive(Clone, PartialEq, Eq, Default, Debug)]
pub struct ArchiveSummary {
    /// Number of entries.
    pub entries: u64,
    /// Total size of the files, uncompressed.
    pub bytes: u64,
    /// Entries that are missing or incomplete.
    pub skipped: SkippedEntries,
}

/// Metadata of an entry in an archive.
struct EntryMetadata {
    mode: u32,
    uid: u32,
    gid: u32,
    /// Seconds since 1970; 0 for earlier times.
    modified: u64,
    size: u64,
}

impl EntryMetadata {
    fn new(stat: &Stat) -> EntryMetadata {
        EntryMetadata {
            mode: stat.st_mode & 0o777,
            uid: stat.st_uid,
            gid: stat.st_gid,
            modified: u64::try_from(stat.st_mtime).unwrap_or(0),
            size: size(stat),
        }
    }
}

/// Writer of an archive format. An inner `Err` means that the format cannot contain the entry.
trait ArchiveFormat {
    fn directory(
        &mut self,
        name: &[u8],
        metadata: &EntryMetadata,
    ) -> io::Result<Result<(), SkipReason>>;
    fn file(
        &mut self,
        name: &[u8],
        metadata: &EntryMetadata,
        content: &mut FixedLengthFile,
    ) -> io::Result<Result<(), SkipReason>>;
    /// Adds a file with the given content.
    fn text(
        &mut self,
        name: &[u8],
        text: &[u8],
        metadata: &EntryMetadata,
    ) -> io::Result<Result<(), SkipReason>>;
    fn link(
        &mut self,
        name: &[u8],
        metadata: &EntryMetadata,
        target: &[u8],
    ) -> io::Result<Result<(), SkipReason>>;
    fn finish(self) -> io::Result<()>;
}

impl Root {
    /// Archives the contents of a directory, or one file, with the user's permissions. `writer` is
    /// called on another thread. That has the lowest priority, because a sparse file can take hours
    /// of CPU time.
    ///
    /// # Errors
    /// Errors of the path as in [`resolve`](crate::resolve()); [`PathError::TooLarge`] if the files
    /// have more than `limit` bytes in total; [`PathError::TooMany`]; [`PathError::Writer`]. The
    /// output is incomplete after an error.
    pub fn archive(
        &self,
        path: &Path,
        format: Format,
        mut writer: impl Write + Send,
        limit: u64,
    ) -> Result<ArchiveSummary, PathError> {
        let path = RelativePath::parse(path.as_os_str().as_bytes())?;
        self.as_user(|| {
            // Affects only this thread, which ends with the archive.
            let _ = setpriority_process(None, ARCHIVE_NICENESS);
            let state = State::default();
            let writer = CheckedWriter::new(&mut writer, &state);
            let result = match format {
                Format::Tar => {
                    self.write_archive(path, tar::Tar::plain(writer), u64::MAX, limit, &state)
                }
                Format::TarGz => {
                    self.write_archive(path, tar::Tar::gzip(writer), u64::MAX, limit, &state)
                }
                Format::Zip => {
                    self.write_archive(path, zip::Zip::new(writer), ZIP_ENTRIES_MAX, limit, &state)
                }
            };
            state.failure().map_or(result, Err)
        })
    }

    fn write_archive(
        &self,
        path: RelativePath<'_>,
        format: impl ArchiveFormat,
        entries_max: u64,
        bytes_max: u64,
        state: &State,
    ) -> Result<ArchiveSummary, PathError> {
        let mut writer = ArchiveWriter::new(format, path, entries_max, bytes_max);
        let result = writer.add_path(self);
        if result.is_err() {
            // The format writers add end markers when they are dropped, even after an error.
            state.abort();
        }
        result?;
        writer.finish()
    }
}
