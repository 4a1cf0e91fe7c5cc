//! Counter of acknowledged commits, in a small file beside the state database.
//!
//! If the last commit does not verify after a crash, redb falls back to the one before. It cannot
//! tell an unfinished commit from an acknowledged one that is damaged; the counter can. It is
//! written after a commit is synced and before it is acknowledged, so it never exceeds the commits
//! in the database. It is not synced itself: after a power failure it may be too low, which is
//! harmless.

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};

/// Length of the file: count and checksum.
const BYTES: usize = 12;

pub(super) struct CommitCounter(File);

impl CommitCounter {
    /// Opens the counter of a state database and returns its value; 0 if it is missing or damaged.
    pub(super) fn open(state_db: &Path) -> io::Result<(CommitCounter, u64)> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create(true).truncate(false);
        let file = options.open(path(state_db))?;
        let mut bytes = [0; BYTES];
        let count = match file.read_exact_at(&mut bytes, 0) {
            Ok(()) => parse(bytes),
            Err(error) if error.kind() == io::ErrorKind::UnexpectedEof => 0,
            Err(error) => return Err(error),
        };
        Ok((CommitCounter(file), count))
    }

    /// Sets the number of commits that are about to be acknowledged.
    pub(super) fn set(&self, commits: u64) -> io::Result<()> {
        let count = commits.to_le_bytes();
        let sum = crc32fast::hash(&count).to_le_bytes();
        self.0.write_all_at(&[&count[..], &sum].concat(), 0)
    }
}

fn path(state_db: &Path) -> PathBuf {
    state_db.with_extension("commits")
}

fn parse(bytes: [u8; BYTES]) -> u64 {
    let (count, sum) = bytes.split_at(8);
    let intact = crc32fast::hash(count).to_le_bytes() == sum;
    let count = count.try_into().map(u64::from_le_bytes);
    count.ok().filter(|_| intact).unwrap_or(0)
}
