//! Requests to the shim of a running attempt. Each has its own connection to the shim's socket.
//! A connection without a request stays open until the shim exits.

use serde::{Deserialize, Serialize};

/// Concurrent connections that a shim serves.
pub const CONNECTIONS_MAX: usize = 256;
/// Connections among them that only [`Request::Signal`] and [`Request::Kill`] may use.
pub const CONNECTIONS_RESERVED: usize = 32;

/// A request of `goagent`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Request {
    /// Sends the signal with this number to the job's program. After [`Request::Exec`] on the same
    /// connection: to the process group of that process, and without a response.
    Signal(i32),
    /// Kills all processes of the job. Its remaining output is still written.
    Kill,
    /// Starts another process in the attempt. [`Response::Ok`] carries the master of its terminal,
    /// or else pipes for its standard input, output and error. [`Response::Exited`] follows. If the
    /// connection is closed before, the process group receives SIGHUP.
    Exec(Exec),
    /// Counts as a client of the job while the connection is open. [`Response::Ok`] carries the
    /// master of the job's terminal, if it has one, for input and size only. After that, the shim
    /// sends a byte whenever the output files have grown.
    Attach,
    /// Creates an unconnected TCP socket in the attempt's network, which [`Response::Ok`] carries.
    Socket {
        /// IPv6 instead of IPv4.
        ipv6: bool,
    },
    /// Names the attempt for which the following requests are meant, and has no response. The shim
    /// of a slot needs it first, and closes the connection if it runs another attempt.
    Attempt(#[serde(with = "versioned::VariantSince::<4>")] String),
    /// Fails if a process of the job has been killed for lack of memory so far.
    #[serde(with = "versioned::UnitVariantSince::<5>")]
    CheckOomKills,
}

/// A process to start in a running attempt, with the job's user, environment and limits. If it
/// cannot be executed, it prints the reason and exits with 126 or 127.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Exec {
    /// What to run.
    pub program: Program,
    /// Variables that are added to the job's environment.
    pub env: Vec<(String, String)>,
    /// Runs it on a new terminal of this size.
    pub terminal: Option<WindowSize>,
}

/// The program of an [`Exec`]. The shell is `$SHELL` if it is executable, else `bash`, else `sh`.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Program {
    /// Program and arguments.
    Argv(Vec<String>),
    /// The shell, without arguments.
    Shell,
    /// A command line for the shell.
    CommandLine(String),
    /// The shim's SFTP server, on standard input and output.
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

/// A response of the shim.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub enum Response {
    /// The request was executed.
    Ok,
    /// The request failed for this reason.
    Failed(String),
    /// The process of an [`Exec`] has exited.
    Exited(ProcessExit),
}

/// How a process has ended.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct ProcessExit {
    /// The exit code, or 128 plus the number of the signal.
    pub code: u8,
    /// The signal that killed it.
    pub signal: Option<u8>,
}
