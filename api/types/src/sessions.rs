//! Sessions in a running job: a process, the job's own terminal and output, or a TCP connection.
//!
//! # Protocol
//! 1. The client opens a WebSocket with `GET /jobs/{id}/session`, with `Authorization` as usual.
//!    If it is not the owner, or the task is not running, the response is a [`Problem`].
//! 2. Within 10 s, it sends a [`SessionRequest`] as a text message.
//! 3. The head responds with [`ServerMessage::Opened`] or [`ServerMessage::Refused`].
//! 4. Both send data as binary messages: one byte for the [`Channel`], then at most
//!    [`DATA_BYTES_MAX`] bytes. Text is a [`ClientMessage`] or [`ServerMessage`] in JSON.
//! 5. The head sends [`ServerMessage::Ended`] after all output, and closes the WebSocket. If the
//!    connection ends without that message, the head or the network has failed.
//!
//! The client ends a session by closing the WebSocket. A process then receives SIGHUP.
//!
//! # Flow control and keep-alive
//! Each direction is ordered, and has the backpressure of TCP. A client must therefore read while
//! it writes. The head sends a ping every [`PING_INTERVAL`], and ends the session if it receives
//! nothing for [`SILENCE_TIMEOUT`]. A client that stops reading cannot respond to pings: it sends
//! pings of its own instead.

pub mod ssh;
pub mod terminal;

use std::collections::BTreeMap;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use utoipa::{IntoParams, ToSchema};

use crate::problem::Problem;

/// Most bytes of data in a binary message, without the byte for the channel.
pub const DATA_BYTES_MAX: usize = 64 << 10;
/// Most bytes of a text message.
pub const TEXT_BYTES_MAX: usize = 256 << 10;
/// Interval of pings.
pub const PING_INTERVAL: Duration = Duration::from_secs(15);
/// Time without any message, ping or pong after which the peer counts as dead.
pub const SILENCE_TIMEOUT: Duration = Duration::from_secs(60);

/// Query parameters of `GET /jobs/{id}/session`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, IntoParams)]
#[into_params(parameter_in = Query)]
#[serde(deny_unknown_fields)]
pub struct SessionQuery {
    /// Attempt number, which must be the running one. Default: the running attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub attempt: Option<u32>,
}

/// The first message of the client, for example `{"exec": {"program": {"argv": ["ls", "-l"]}}}`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case", deny_unknown_fields)]
pub enum SessionRequest {
    /// Starts a process with the job's user, environment, directory and limits. If it cannot be
    /// executed, it prints the reason and exits with 126 or 127.
    Exec(ExecRequest),
    /// Follows the job's output until the job ends. If the job has a terminal, input and size go to
    /// it. Other input, the end of input and signals are ignored. Several clients may attach.
    Attach(AttachRequest),
    /// Connects to a TCP port of the job: at `127.0.0.1`, or else at `::1`.
    Forward {
        /// Port, from 1.
        port: u16,
    },
}

/// A process to start.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct ExecRequest {
    /// What to run.
    pub program: Program,
    /// Variables that are added to the job's environment, such as `TERM`.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub env: BTreeMap<String, String>,
    /// Runs the process on a new terminal of this size. All its output is then standard output.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub terminal: Option<WindowSize>,
}

/// A program. The shell is the job's `$SHELL` if it is executable, else `bash`, else `sh`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
pub enum Program {
    /// Program and arguments.
    Argv(Vec<String>),
    /// The shell, without arguments.
    Shell,
    /// A command line for the shell.
    CommandLine(String),
    /// An SFTP server on standard input and output. It needs nothing of the image.
    Sftp,
}

/// Where the output of an attached job starts. A negative offset counts from the current end.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct AttachRequest {
    /// Offset in the standard output, in bytes. Default: the current end.
    pub stdout_offset: Option<i64>,
    /// Offset in the standard error, in bytes. Default: the current end.
    pub stderr_offset: Option<i64>,
}

/// The size of a terminal, in characters.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(deny_unknown_fields)]
pub struct WindowSize {
    /// Height.
    pub rows: u16,
    /// Width.
    pub columns: u16,
}

/// The first byte of a binary message.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[repr(u8)]
pub enum Channel {
    /// From the client: standard input, or data for the forwarded port.
    Stdin = 0,
    /// From the head: standard output, or data from the forwarded port.
    Stdout = 1,
    /// From the head: standard error.
    Stderr = 2,
}

impl Channel {
    /// Creates a binary message.
    pub fn encode(self, data: &[u8]) -> Vec<u8> {
        [&[self as u8], data].concat()
    }

    /// Splits a binary message. `None` if it is empty or has an unknown channel.
    pub fn decode(message: &[u8]) -> Option<(Channel, &[u8])> {
        let (number, data) = message.split_first()?;
        let all = [Channel::Stdin, Channel::Stdout, Channel::Stderr];
        Some((*all.get(usize::from(*number))?, data))
    }
}

/// A text message of the client after its request, for example `{"type": "eof"}`. One that does
/// not apply to the session is ignored.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum ClientMessage {
    /// End of input: closes the standard input of a process without terminal, or shuts down the
    /// sending direction of a forwarded connection. Output continues.
    Eof,
    /// Changes the size of the terminal.
    Resize(WindowSize),
    /// Sends a signal to the process group of the process.
    Signal {
        /// The signal.
        signal: Signal,
    },
}

/// A text message of the head.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum ServerMessage {
    /// The session is open.
    Opened(SessionInfo),
    /// The session cannot be opened. This is the last message.
    Refused {
        /// The reason.
        problem: Problem,
    },
    /// The forwarded port has shut down its sending direction. Input continues.
    Eof,
    /// The session has ended. This is the last message.
    Ended(SessionEnd),
}

/// An open session.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct SessionInfo {
    /// The attempt, for example `12_0#1`.
    pub attempt: String,
    /// True if input goes to a terminal.
    pub terminal: bool,
    /// For `attach`, the offset of the first byte of standard output that is sent. Else 0.
    pub stdout_offset: u64,
    /// The same for standard error.
    pub stderr_offset: u64,
}

/// Why a session has ended.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct SessionEnd {
    /// The reason, for programs.
    pub reason: EndReason,
    /// The reason, for people.
    pub message: String,
    /// How the process has ended. Present if the reason is `exited`.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub exit: Option<ProcessExit>,
}

impl SessionEnd {
    /// Creates an end without an exit status.
    pub fn new(reason: EndReason, message: impl Into<String>) -> SessionEnd {
        SessionEnd {
            reason,
            message: message.into(),
            exit: None,
        }
    }
}

/// The reason of a [`SessionEnd`].
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "snake_case")]
#[derive(strum::IntoStaticStr)]
#[strum(serialize_all = "snake_case")]
pub enum EndReason {
    /// The process has exited.
    Exited,
    /// The forwarded connection was closed in both directions, or reset.
    Closed,
    /// The attempt has ended. An attached client has received all its output. The exit code is part
    /// of the job, as soon as the node has reported it.
    JobEnded,
    /// The connection between head and node has ended. The job may still be running.
    NodeLost,
    /// The head is stopping. Another head can open a new session.
    HeadStopping,
    /// The token or key was revoked or has expired, or the account has changed.
    CredentialRevoked,
    /// The client has sent an invalid message.
    ProtocolError,
    /// The client has left, or was silent for too long.
    ClientLeft,
    /// An error on the node.
    Failed,
}

impl EndReason {
    /// Name of the reason in JSON.
    pub fn as_str(self) -> &'static str {
        self.into()
    }
}

/// How a process has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
pub struct ProcessExit {
    /// The exit code, or 128 plus the number of the signal.
    pub code: u8,
    /// Number of the signal that killed the process.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub signal: Option<u8>,
}

/// The signals of RFC 4254, with their numbers on Linux.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize, ToSchema)]
#[serde(rename_all = "UPPERCASE")]
#[schema(as = SessionSignal)]
#[repr(u8)]
pub enum Signal {
    /// SIGHUP.
    Hup = 1,
    /// SIGINT.
    Int = 2,
    /// SIGQUIT.
    Quit = 3,
    /// SIGILL.
    Ill = 4,
    /// SIGABRT.
    Abrt = 6,
    /// SIGFPE.
    Fpe = 8,
    /// SIGKILL.
    Kill = 9,
    /// SIGUSR1.
    Usr1 = 10,
    /// SIGSEGV.
    Segv = 11,
    /// SIGUSR2.
    Usr2 = 12,
    /// SIGPIPE.
    Pipe = 13,
    /// SIGALRM.
    Alrm = 14,
    /// SIGTERM.
    Term = 15,
}
