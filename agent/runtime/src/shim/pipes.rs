//! Messages between the shim's processes: one line of JSON each, over pipes with O_CLOEXEC.
//!
//! A pipe that closes without a message means that its writer has called exec or has died.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Write};
use std::os::fd::{AsFd, OwnedFd};

use nix::fcntl::OFlag;
use serde::{Deserialize, Serialize};

/// Message of the program's process or of PID 1.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(super) enum Message {
    /// The program is about to be executed.
    Ready,
    /// The setup failed; the program has not been executed.
    Setup {
        /// The reason.
        reason: String,
    },
    /// exec failed.
    Exec {
        /// Exit code, 126 or 127.
        code: i32,
        /// The reason.
        reason: String,
    },
    /// The program has exited.
    Ended {
        /// Exit code, or 128 plus the signal.
        code: i32,
        /// The signal that killed it.
        signal: Option<u8>,
    },
}

/// A pipe with O_CLOEXEC.
pub(super) struct Pipe {
    pub(super) read: OwnedFd,
    pub(super) write: OwnedFd,
}

impl Pipe {
    pub(super) fn new() -> io::Result<Pipe> {
        let (read, write) = nix::unistd::pipe2(OFlag::O_CLOEXEC)?;
        Ok(Pipe { read, write })
    }
}

/// Opens `/dev/null`.
pub(super) fn null() -> io::Result<File> {
    File::options().read(true).write(true).open("/dev/null")
}

/// Adds what failed to an error, which the shim sends to `goagent` as text.
pub(super) fn context(what: &str, error: &dyn std::fmt::Display) -> io::Error {
    io::Error::other(format!("{what}: {error}"))
}

/// Sends one message. Fails if the reader has gone.
pub(super) fn send(to: impl AsFd, message: &Message) -> io::Result<()> {
    let mut line = serde_json::to_vec(message)?;
    line.push(b'\n');
    File::from(to.as_fd().try_clone_to_owned()?).write_all(&line)
}

/// Reader for messages.
pub(super) struct MessageReader(BufReader<File>);

impl MessageReader {
    pub(super) fn new(from: OwnedFd) -> MessageReader {
        MessageReader(BufReader::new(File::from(from)))
    }

    /// Returns the next message; `None` if the pipe is closed.
    pub(super) fn next(&mut self) -> Option<Message> {
        let mut line = String::new();
        match self.0.read_line(&mut line) {
            Ok(0) | Err(_) => None,
            Ok(_) => serde_json::from_str(&line).ok(),
        }
    }
}
