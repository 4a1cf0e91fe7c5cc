//! When the shim stops the job on its own. `goagent` normally does that first.
//!
//! Deadlines are in files, not messages, so that `goagent` can change them while the shim is frozen
//! together with a suspended job. All times are milliseconds of CLOCK_BOOTTIME.

use std::fs::File;
use std::io;
use std::os::unix::fs::FileExt;

/// A deadline that never passes.
pub const NEVER: u64 = u64::MAX;
/// Size of [`Deadlines`] at the beginning of the status file.
pub(crate) const DEADLINES_BYTES: usize = 16;

/// The time limit of an attempt.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Deadlines {
    /// When the program receives SIGTERM.
    pub terminate_at: u64,
    /// When all processes are killed.
    pub kill_at: u64,
}

impl Deadlines {
    /// No time limit.
    pub const NONE: Deadlines = Deadlines {
        terminate_at: NEVER,
        kill_at: NEVER,
    };

    /// Reads them from a status file.
    ///
    /// # Errors
    /// If the file cannot be read.
    pub fn read(status: &File) -> io::Result<Deadlines> {
        let [terminate_at, kill_at] = read_times(status)?;
        Ok(Deadlines {
            terminate_at,
            kill_at,
        })
    }

    /// Writes them to a status file that is not opened for appending.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub fn write(self, status: &File) -> io::Result<()> {
        status.write_all_at(&self.to_bytes(), 0)
    }

    pub(crate) fn to_bytes(self) -> Vec<u8> {
        [self.terminate_at.to_le_bytes(), self.kill_at.to_le_bytes()].concat()
    }
}

/// Reads when the lease of the node expires. All shims of a node share this file.
///
/// # Errors
/// If the file cannot be read.
pub fn read_lease(lease: &File) -> io::Result<u64> {
    read_times(lease).map(|[expires_at]| expires_at)
}

/// Writes when the lease of the node expires.
///
/// # Errors
/// If the file cannot be written.
pub fn write_lease(lease: &File, expires_at: u64) -> io::Result<()> {
    lease.write_all_at(&expires_at.to_le_bytes(), 0)
}

/// Reads until two results agree: a read during a write may return bytes of both values.
fn read_times<const COUNT: usize>(file: &File) -> io::Result<[u64; COUNT]> {
    let mut previous = None;
    loop {
        let mut times = [[0; 8]; COUNT];
        file.read_exact_at(times.as_flattened_mut(), 0)?;
        if previous.replace(times) == Some(times) {
            return Ok(times.map(u64::from_le_bytes));
        }
    }
}
