//! Messages of a job session: a process in a running attempt, the attempt's own terminal and
//! output, or a connection to one of its ports.
//!
//! After [`JobSessionResponse::Opened`], the stream is a [duplex](crate::duplex) stream of
//! [`JobInput`] and [`JobOutput`]. The head ends the session by resetting it.

use std::fmt;

use bytes::Bytes;
use model::AttemptId;
use model::users::UserName;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::LogStart;

/// Request to open a job session.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct JobSessionRequest {
    /// The user, who must own the job. The worker compares it with its own record.
    pub owner: UserName,
    /// The attempt.
    pub attempt: AttemptId,
    /// What to open.
    pub kind: JobSessionKind,
}

/// What a job session connects to.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum JobSessionKind {
    /// A new process.
    Exec {
        /// What to run.
        program: Program,
        /// Variables that are added to the job's environment.
        env: Vec<(String, String)>,
        /// Runs it on a new terminal of this size.
        terminal: Option<WindowSize>,
    },
    /// The job's output, and its terminal if it has one.
    Attach {
        /// The first byte of standard output to send.
        stdout: LogStart,
        /// The first byte of standard error to send.
        stderr: LogStart,
    },
    /// A TCP port at a loopback address of the attempt's network.
    Forward {
        /// The port.
        port: u16,
    },
}

/// The program of a new process.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Program {
    /// Program and arguments.
    Argv(Vec<String>),
    /// The shell, without arguments.
    Shell,
    /// A command line for the shell.
    CommandLine(String),
    /// The shim's SFTP server.
    Sftp,
    /// The part of a step of `srun` or `mpirun` that runs on this node.
    #[serde(with = "versioned::UnitVariantSince::<2>")]
    Step,
}

/// The size of a terminal, in characters.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct WindowSize {
    /// Height.
    pub rows: u16,
    /// Width.
    pub columns: u16,
}

/// Response to a [`JobSessionRequest`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum JobSessionResponse {
    /// The session is open.
    Opened {
        /// True if input goes to a terminal.
        terminal: bool,
        /// Offsets of the first bytes of standard output and error of an attached job.
        offsets: [u64; 2],
    },
    /// The attempt does not run on the node, or the job belongs to another user.
    NotRunning,
    /// Too many sessions on the node, or of this user; with a message for people.
    Busy(String),
    /// The session cannot be opened, for this reason.
    Failed(String),
}

/// Messages from the head.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum JobInput {
    /// Standard input, or data for the port.
    Data(Chunk),
    /// End of the data.
    Eof,
    /// New size of the terminal.
    Resize(WindowSize),
    /// Number of a signal for the process group.
    Signal(u8),
}

/// Messages from the worker.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum JobOutput {
    /// Standard output, or data from the port.
    Stdout(Chunk),
    /// Standard error.
    Stderr(Chunk),
    /// End of the data from the port.
    Eof,
    /// The last message.
    End(JobSessionEnd),
}

/// Why a job session has ended on the node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum JobSessionEnd {
    /// The process has exited.
    Exited {
        /// The exit code, or 128 plus the number of the signal.
        code: u8,
        /// The signal that killed it.
        signal: Option<u8>,
    },
    /// The connection to the port was closed in both directions, or reset.
    Closed,
    /// The attempt has ended.
    JobEnded,
    /// An error, with a message for people.
    Failed(String),
}

/// At most [`CHUNK_BYTES_MAX`](crate::limits::CHUNK_BYTES_MAX) bytes of data.
#[derive(Clone, PartialEq, Eq)]
pub struct Chunk(pub Bytes);

impl fmt::Debug for Chunk {
    /// Omits the data, which may be a typed password.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Chunk({} bytes)", self.0.len())
    }
}

impl Serialize for Chunk {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_bytes(&self.0)
    }
}

impl<'de> Deserialize<'de> for Chunk {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Chunk, D::Error> {
        <&[u8]>::deserialize(from).map(|data| Chunk(Bytes::copy_from_slice(data)))
    }
}
