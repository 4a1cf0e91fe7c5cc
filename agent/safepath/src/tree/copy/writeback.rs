//! Lets the disk work while a large file is copied, so that the sync after it has little to do.

use std::fs::File;
use std::os::fd::AsFd;

use crate::kernel;

/// Bytes that are passed to the disk at once.
const STEP_BYTES: u64 = 16 << 20;

/// How much of a file was passed to the disk.
pub(super) struct Writeback {
    offset: u64,
}

impl Writeback {
    pub(super) fn from_offset(offset: u64) -> Writeback {
        Writeback { offset }
    }

    /// Starts to write the bytes before `end`, once they make a step.
    pub(super) fn advance(&mut self, file: &File, end: u64) {
        if end - self.offset < STEP_BYTES {
            return;
        }
        kernel::start_writeback(file.as_fd(), self.offset, end - self.offset);
        self.offset = end;
    }
}
