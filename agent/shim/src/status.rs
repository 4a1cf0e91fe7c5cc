//! The status file of an attempt: the [`Deadlines`], followed by [`Record`]s.
//!
//! `goagent` creates and locks the file, and passes it to the shim, which only appends to it. The
//! kernel releases the lock when the shim exits.

use std::fs::File;
use std::io::{self, Write};

use serde::{Deserialize, Serialize};

use crate::deadline::{DEADLINES_BYTES, Deadlines};
use crate::request::ProcessExit;

/// An event of an attempt.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Record {
    /// The first record, which `goagent` writes.
    Created {
        /// The id of the host's boot. After a power failure, later records may be missing.
        boot_id: u128,
        /// What `goagent` needs to know about the attempt after a restart.
        metadata: Vec<u8>,
    },
    /// The program is about to be executed, so the attempt must never be started again.
    Starting,
    /// The sandbox could not be set up, for this reason. The program was not executed.
    SetupFailed(String),
    /// The program cannot be executed.
    StartFailed {
        /// The exit code of a shell for this: 126 or 127. 125 for a path that cannot be used.
        code: u8,
        /// The reason.
        reason: String,
    },
    /// The program is running.
    Started {
        /// Milliseconds since the Unix epoch.
        at: u64,
    },
    /// All processes of the job have exited, and its output is written.
    Exited(Exit),
    /// The running program gets a SIGTERM from outside the job, as at a shutdown of the host or of
    /// the engine. Written at most once, and not for the signals that `goagent` requests.
    Terminated,
}

impl From<io::Error> for Record {
    fn from(error: io::Error) -> Record {
        Record::SetupFailed(error.to_string())
    }
}

/// The end of an attempt.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Exit {
    /// Milliseconds since the Unix epoch.
    pub at: u64,
    /// How the program has ended.
    pub program: ProcessExit,
    /// The OOM killer has killed a process of the job.
    pub oom_killed: bool,
    /// Why the shim has stopped the job on its own.
    pub stopped: Option<StopReason>,
    /// Why output is missing; `None` if it is complete up to the output limit.
    pub output_lost: Option<String>,
    /// The CPU time of the shim itself since the start of the program, in microseconds.
    pub shim_cpu_micros: u64,
}

/// Why the shim stops a job on its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum StopReason {
    /// One of its [`Deadlines`] has passed.
    Deadline,
    /// The lease of the node has expired.
    LeaseExpired,
    /// No client was attached to its terminal for too long.
    Detached,
    /// The warm container in which it ran has exited.
    ContainerExited,
    /// The shim cannot supervise it any more, for example because the job has lowered the shim's
    /// resource limits.
    ShimFailed,
}

/// Writes the beginning of a new status file.
///
/// # Errors
/// If the file cannot be written.
pub fn create(mut status: &File, deadlines: Deadlines, first: &Record) -> io::Result<()> {
    status.write_all(&[deadlines.to_bytes(), encode(first)?].concat())
}

/// Appends a record.
///
/// # Errors
/// If the file cannot be written.
pub fn append(mut status: &File, record: &Record) -> io::Result<()> {
    status.write_all(&encode(record)?)
}

/// The complete records in the content of a status file.
pub fn parse(content: &[u8]) -> Vec<Record> {
    let mut rest = content.get(DEADLINES_BYTES..).unwrap_or_default();
    let mut records = Vec::new();
    while let Ok((record, after)) = postcard::take_from_bytes(rest) {
        records.push(record);
        rest = after;
    }
    records
}

fn encode(record: &Record) -> io::Result<Vec<u8>> {
    postcard::to_allocvec(record).map_err(io::Error::other)
}

#[cfg(test)]
#[allow(clippy::unwrap_used, reason = "tests")]
mod tests {
    use super::*;

    #[test]
    fn deadlines_change_without_touching_records() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let records = [Record::Starting, Record::SetupFailed("no space".into())];
        create(file.as_file(), Deadlines::NONE, &records[0]).unwrap();
        append(file.as_file(), &records[1]).unwrap();
        let deadlines = Deadlines {
            terminate_at: 7,
            kill_at: 9,
        };
        deadlines.write(file.as_file()).unwrap();
        assert_eq!(Deadlines::read(file.as_file()).unwrap(), deadlines);
        let content = std::fs::read(file.path()).unwrap();
        assert_eq!(parse(&content), records);
        assert_eq!(parse(&content[..content.len() - 1]), records[..1]);
        assert_eq!(parse(&content[..3]), []);
    }
}
