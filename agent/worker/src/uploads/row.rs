//! Unpacks the files of one row from an upload that has those of all rows.
//!
//! The upload is a tar archive. Its first member has big-endian numbers of eight bytes: how many
//! paths a row has, and then for each row and path the start and the end of its members.

use std::io::{self, Read};
use std::ops::Range;

use model::files::upload::{Digest, Upload};
use safepath::{CopyOptions, PathError, Root};

use super::AttemptUploads;

/// The header of the first member, and each of the two blocks that end an archive.
const BLOCK_BYTES: u64 = 512;
const NUMBER_BYTES: u64 = 8;
/// The paths of one row.
const PATHS_MAX: u64 = 1_000;

impl AttemptUploads {
    /// Fetches only the blobs that have files of this task. Blocks.
    pub(crate) fn unpack_row(
        &self,
        id: Digest,
        root: &Root,
        options: &mut CopyOptions<'_>,
    ) -> Result<(), PathError> {
        let upload = self.describe(id).map_err(PathError::Reader)?;
        for range in self.ranges_of_row(&upload).map_err(PathError::Reader)? {
            let members = self.read_range(&upload, range).map_err(PathError::Reader)?;
            let archive = members.chain(io::repeat(0).take(2 * BLOCK_BYTES));
            root.unpack(archive, "".as_ref(), options)?;
        }
        Ok(())
    }

    fn ranges_of_row(&self, upload: &Upload) -> io::Result<Vec<Range<u64>>> {
        let first = BLOCK_BYTES + NUMBER_BYTES;
        let paths = number(&mut self.read_range(upload, BLOCK_BYTES..first)?)?;
        if paths > PATHS_MAX {
            return Err(io::Error::other("it has no list of the files of each row"));
        }
        let row_bytes = paths * 2 * NUMBER_BYTES;
        let start = first + u64::from(self.assignment.attempt.task.index) * row_bytes;
        let mut list = self.read_range(upload, start..start + row_bytes)?;
        let ranges = (0..paths).map(|_| Ok(number(&mut list)?..number(&mut list)?));
        ranges.collect()
    }

    fn read_range(&self, upload: &Upload, range: Range<u64>) -> io::Result<impl Read + use<>> {
        let mut blobs = Vec::new();
        let mut skipped = 0;
        let mut end = 0;
        for blob in upload.blobs() {
            let start = end;
            end += u64::from(blob.size);
            if end <= range.start {
                skipped = end;
            } else if start < range.end {
                blobs.push(blob);
            }
        }
        if range.is_empty() || range.end > end {
            return Err(io::Error::other("it lacks the files of this row"));
        }
        let mut reader = self.read_blobs(blobs, true);
        io::copy(
            &mut (&mut reader).take(range.start - skipped),
            &mut io::sink(),
        )?;
        Ok(reader.take(range.end - range.start))
    }
}

fn number(reader: &mut impl Read) -> io::Result<u64> {
    let mut bytes = [0; size_of::<u64>()];
    reader.read_exact(&mut bytes)?;
    Ok(u64::from_be_bytes(bytes))
}
