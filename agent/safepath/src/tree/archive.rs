//! Archives a directory or a file as a stream.
//!
//! Nothing is written to disk, and memory does not grow with the content. Names in the archive are
//! relative to the archived directory, without `..`. Set-id bits, pipes, sockets and devices are
//! left out. The last file, [`SKIPPED_FILES_NAME`], lists entries that are missing or incomplete.
//! An archive that was aborted by an error has no end marker.

mod checked_writer;
mod content;
mod writer;

use std::io::Write;
use std::os::unix::ffi::OsStrExt;
use std::path::Path;

pub use packer::{Format, LEFT_OUT_NAME as SKIPPED_FILES_NAME};

use super::Root;
use crate::error::PathError;
use crate::limits::ARCHIVE_NICENESS;
use crate::name::RelativePath;
use crate::skipped::SkippedEntries;
use crate::threads::lower_priority;
use checked_writer::{CheckedWriter, State};
use writer::ArchiveWriter;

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
            lower_priority(ARCHIVE_NICENESS);
            let state = State::default();
            let writer = CheckedWriter::new(&mut writer, &state);
            let mut archive = ArchiveWriter::new(format, writer, path, limit);
            let added = archive.add_path(self);
            if added.is_err() {
                // The format writers add end markers when they are dropped, even after an error.
                state.abort();
            }
            let result = added.and_then(|()| archive.finish());
            state.failure().map_or(result, Err)
        })
    }
}
