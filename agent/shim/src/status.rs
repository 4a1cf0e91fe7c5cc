//! The status file of an attempt: the [`Deadlines`], followed by [`Record`]s.
//!
//! `goagent` creates and locks the file, and passes it to the shim, which only appends to it. The
//! kernel releases the lock when the shim exits. The tasks of a slot share one file, its *journal*,
//! in which each has a section. The lock and the deadlines belong to the last one.

use std::fs::File;
use std::io::{self, Write};

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use versioned::DecodeError;

use crate::deadline::{DEADLINES_BYTES, Deadlines};
use crate::request::ProcessExit;

/// Precedes the version of a record. Records of the first version have neither.
const VERSION_MARKER: u8 = 0xff;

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
    /// The program has failed with this code, and the shim stays for sessions.
    Kept(#[serde(with = "versioned::VariantSince::<2>")] u8),
    /// Begins the section of the attempt with this name in a journal.
    Section(#[serde(with = "versioned::VariantSince::<3>")] String),
    /// `goagent` has passed the slot on, whose cgroup had counted this usage. Without one, it has
    /// passed on only the container.
    Released(#[serde(with = "versioned::VariantSince::<3>")] Vec<u8>),
    /// Follows a [`Record::Section`]. Until the attempt is released, it has the socket, the files
    /// and the cgroups of the slot with this name.
    Slot(#[serde(with = "versioned::VariantSince::<4>")] String),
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
    /// Zero before version 3.
    #[serde(default, with = "versioned::Since::<3>")]
    pub usage: ProcessUsage,
    /// The most memory that the job had in use; `None` if the shim has not measured it.
    #[serde(default, with = "versioned::Since::<3>")]
    pub memory_peak_bytes: Option<u64>,
    /// The shim has left the sync of the job's files to `goagent`, so a reboot may have cut them.
    #[serde(default, with = "versioned::Since::<3>")]
    pub is_unsynced: bool,
    /// All that the OOM killer has killed were processes of job sessions.
    #[serde(default, with = "versioned::Since::<5>")]
    pub only_sessions_killed: bool,
}

/// What the kernel has counted for processes that have exited.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct ProcessUsage {
    /// The most memory that one of them had at any time, including the mapped pages of files.
    pub resident_peak_bytes: u64,
    /// What they have written to files, whether or not it has reached a disk.
    pub written_bytes: u64,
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
    /// The warm container in which it ran was stopped, or has exited.
    ContainerExited,
    /// The shim cannot supervise it any more, for example because the job has lowered the shim's
    /// resource limits.
    ShimFailed,
    /// It was kept after the failure of its program, which is its result whatever has ended it.
    #[serde(with = "versioned::UnitVariantSince::<2>")]
    Kept,
}

/// Writes the beginning of a new status file.
///
/// # Errors
/// If the file cannot be written.
pub fn create(mut status: &File, deadlines: Deadlines, first: &Record) -> io::Result<()> {
    status.write_all(&[deadlines.to_bytes(), encode(first)].concat())
}

/// Appends a record.
///
/// # Errors
/// If the file cannot be written.
pub fn append(mut status: &File, record: &Record) -> io::Result<()> {
    status.write_all(&encode(record))
}

/// Appends several records with one write.
///
/// # Errors
/// If the file cannot be written.
pub fn append_all(mut status: &File, records: &[Record]) -> io::Result<()> {
    status.write_all(&Vec::from_iter(records.iter().flat_map(encode)))
}

/// The complete records in the content of a status file, and why the next one does not decode. An
/// incomplete last record is no error: the shim may be writing it.
pub fn parse(content: &[u8]) -> (Vec<Record>, Option<DecodeError>) {
    let mut rest = content.get(DEADLINES_BYTES..).unwrap_or_default();
    let mut records = Vec::new();
    loop {
        match decode(rest) {
            Ok((record, after)) => {
                records.push(record);
                rest = after;
            }
            Err(DecodeError::Truncated) => return (records, None),
            Err(error) => return (records, Some(error)),
        }
    }
}

fn encode<T: Serialize>(record: &T) -> Vec<u8> {
    let mut body = Vec::new();
    match versioned::encode(record, &mut body) {
        versioned::FIRST => body,
        version => [vec![VERSION_MARKER, version], body].concat(),
    }
}

fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Result<(T, &[u8]), DecodeError> {
    match bytes {
        [VERSION_MARKER, version, body @ ..] => versioned::decode_prefix(*version, body),
        body => versioned::decode_prefix(versioned::FIRST, body),
    }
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
        assert_eq!(parse(&content), (records.to_vec(), None));
        assert_eq!(
            parse(&content[..content.len() - 1]),
            (records[..1].to_vec(), None)
        );
        assert_eq!(parse(&content[..3]), (Vec::new(), None));
        let error_after = |tail: &[u8]| parse(&[&content, tail].concat()).1;
        assert_eq!(error_after(&[VERSION_MARKER]), None);
        assert_eq!(
            error_after(&[VERSION_MARKER, 200, 1]),
            Some(DecodeError::Newer(200))
        );
        assert_eq!(error_after(&[99]), Some(DecodeError::Malformed));
    }

    #[test]
    fn records_and_messages_carry_their_version() {
        #[derive(PartialEq, Debug, Serialize, Deserialize)]
        struct Grown(u8, #[serde(with = "versioned::Since::<2>")] u8);

        assert_eq!(encode(&Grown(5, 0)), [5]);
        assert_eq!(encode(&Grown(5, 7)), [VERSION_MARKER, 2, 5, 7]);
        let (sender, receiver) = std::os::unix::net::UnixStream::pair().unwrap();
        for value in [Grown(5, 0), Grown(5, 7)] {
            assert_eq!(decode::<Grown>(&encode(&value)).unwrap().0, value);
            crate::message::send(&sender, &value, &[]).unwrap();
            assert_eq!(
                crate::message::receive::<Grown>(&receiver).unwrap().0,
                value
            );
        }
    }
}
