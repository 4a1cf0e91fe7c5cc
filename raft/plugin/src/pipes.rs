//! Exchanges lines with a program within a time-out and with bounded memory.

use std::io::{self, ErrorKind, Read, Write};
use std::os::fd::AsFd;
use std::process::{Child, ChildStderr, ChildStdin, ChildStdout};
use std::time::{Duration, Instant};

use model::Millis;
use nix::errno::Errno;
use nix::fcntl::{FcntlArg, OFlag, fcntl};
use nix::poll::{PollFd, PollFlags, PollTimeout, poll};

use crate::error::PluginError;

/// The longest answer.
const ANSWER_BYTES_MAX: usize = 4 << 20;
/// How much of the end of standard error is retained.
const STDERR_BYTES_MAX: usize = 1 << 10;
/// The capacity of a pipe on Linux.
const READ_BYTES_MAX: u64 = 64 << 10;

/// The standard streams of a program. None of them blocks.
pub(crate) struct Pipes {
    stdin: ChildStdin,
    stdout: ChildStdout,
    /// `None` if it is inherited, or has ended.
    stderr: Option<ChildStderr>,
    /// Output that has not been returned as a line yet.
    output: Vec<u8>,
    stderr_tail: Vec<u8>,
}

impl Pipes {
    pub(crate) fn of(child: &mut Child) -> io::Result<Pipes> {
        let pipes = child.stdin.take().zip(child.stdout.take());
        let (stdin, stdout) = pipes.ok_or(ErrorKind::BrokenPipe)?;
        let stderr = child.stderr.take();
        let required = [stdin.as_fd(), stdout.as_fd()].into_iter();
        for pipe in required.chain(stderr.as_ref().map(AsFd::as_fd)) {
            fcntl(pipe, FcntlArg::F_SETFL(OFlag::O_NONBLOCK))?;
        }
        Ok(Pipes {
            stdin,
            stdout,
            stderr,
            output: Vec::new(),
            stderr_tail: Vec::new(),
        })
    }

    /// Writes a line and reads one. The time-out is for both together.
    pub(crate) fn exchange(
        &mut self,
        mut request: &[u8],
        timeout: Millis,
    ) -> Result<Vec<u8>, PluginError> {
        let deadline = Instant::now() + Duration::from_millis(timeout.0);
        let mut searched = 0;
        loop {
            // Read before the pipes, so that a pause of this process is not a time-out.
            let time_left = deadline.saturating_duration_since(Instant::now());
            request = &request[self.write(request)?..];
            self.read_stderr();
            let is_open = read_available(&mut self.stdout, &mut self.output)?;
            let new = self.output[searched..].iter();
            searched += new.take_while(|byte| **byte != b'\n').count();
            if searched < self.output.len() && request.is_empty() {
                return Ok(self.output.drain(..=searched).collect());
            }
            if self.output.len() > ANSWER_BYTES_MAX {
                let reason = format!("it is longer than {ANSWER_BYTES_MAX} bytes");
                return Err(PluginError::Invalid(reason));
            }
            match (is_open, time_left.is_zero(), request.is_empty()) {
                (false, _, _) => return Err(PluginError::Closed),
                (true, true, false) => return Err(PluginError::WriteTimeout(timeout)),
                (true, true, true) => return Err(PluginError::ReadTimeout(timeout)),
                (true, false, is_written) => self.wait(!is_written, time_left)?,
            }
        }
    }

    /// Empties the pipe of standard error, and returns the end of all that was written to it.
    pub(crate) fn read_stderr(&mut self) -> &[u8] {
        let tail = &mut self.stderr_tail;
        (self.stderr).take_if(|pipe| !read_available(pipe, tail).unwrap_or(false));
        tail.drain(..tail.len().saturating_sub(STDERR_BYTES_MAX));
        tail
    }

    /// Returns how many bytes the pipe has taken.
    fn write(&mut self, bytes: &[u8]) -> Result<usize, PluginError> {
        self.stdin.write(bytes).or_else(|error| match error.kind() {
            ErrorKind::WouldBlock | ErrorKind::Interrupted => Ok(0),
            ErrorKind::BrokenPipe => Err(PluginError::Closed),
            _ => Err(error.into()),
        })
    }

    fn wait(&self, is_writing: bool, timeout: Duration) -> io::Result<()> {
        let readable = |pipe| PollFd::new(pipe, PollFlags::POLLIN);
        let mut pipes = vec![readable(self.stdout.as_fd())];
        pipes.extend(self.stderr.as_ref().map(|pipe| readable(pipe.as_fd())));
        pipes.extend(is_writing.then(|| PollFd::new(self.stdin.as_fd(), PollFlags::POLLOUT)));
        // `poll` counts whole milliseconds.
        let timeout = PollTimeout::try_from(timeout.max(Duration::from_millis(1)));
        match poll(&mut pipes, timeout.unwrap_or(PollTimeout::MAX)) {
            Ok(_) | Err(Errno::EINTR) => Ok(()),
            Err(error) => Err(error.into()),
        }
    }
}

/// Appends up to [`READ_BYTES_MAX`] bytes. Returns false if the pipe has ended and was empty.
fn read_available(pipe: &mut impl Read, buffer: &mut Vec<u8>) -> io::Result<bool> {
    match pipe.take(READ_BYTES_MAX).read_to_end(buffer) {
        Ok(count) => Ok(count > 0),
        Err(error) if error.kind() == ErrorKind::WouldBlock => Ok(true),
        Err(error) => Err(error),
    }
}
