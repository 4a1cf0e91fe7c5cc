//! Runs a command on a terminal of 40 rows and 120 columns.

use std::fs::File;
use std::io::{Read, Write};
use std::os::fd::{AsFd, OwnedFd};
use std::process::{Child, Command};
use std::time::Instant;

use anyhow::{Context, ensure};
use nix::poll::{PollFd, PollFlags, poll};
use nix::pty::{Winsize, openpty};
use nix::sys::signal::{Signal, kill};
use nix::sys::termios::{LocalFlags, Termios, tcgetattr};
use nix::unistd::Pid;
use tests::cluster::TIMEOUT;

/// Interval at which a silent command is checked, in milliseconds.
const POLL_INTERVAL_MS: u8 = 10;

/// A command and its controlling terminal. The command is killed when this is dropped.
pub(super) struct Terminal {
    child: Child,
    master: File,
    slave: OwnedFd,
    modes: Termios,
    /// All output so far.
    pub(super) output: String,
    /// The end of the last expected text in the output.
    matched: usize,
}

impl Terminal {
    pub(super) fn start(command: &Command) -> anyhow::Result<Terminal> {
        let size = Winsize {
            ws_row: 40,
            ws_col: 120,
            ws_xpixel: 0,
            ws_ypixel: 0,
        };
        let pty = openpty(&size, None)?;
        let modes = tcgetattr(&pty.slave)?;
        let variables = command.get_envs();
        let child = Command::new("setsid")
            .arg("--ctty")
            .arg(command.get_program())
            .args(command.get_args())
            .envs(variables.filter_map(|(name, value)| Some((name, value?))))
            .env("TERM", "vt100")
            .stdin(pty.slave.try_clone()?)
            .stdout(pty.slave.try_clone()?)
            .stderr(pty.slave.try_clone()?)
            .spawn()?;
        Ok(Terminal {
            child,
            master: pty.master.into(),
            slave: pty.slave,
            modes,
            output: String::new(),
            matched: 0,
        })
    }

    /// Types keys, once the command has put the terminal into raw mode.
    pub(super) fn send(&mut self, keys: &str) -> anyhow::Result<()> {
        self.wait("raw mode", |it| {
            let modes = tcgetattr(&it.slave).ok()?.local_flags;
            (!modes.contains(LocalFlags::ICANON)).then_some(())
        })?;
        Ok(self.master.write_all(keys.as_bytes())?)
    }

    /// Waits for a text, and returns the output between the last expected text and this one.
    pub(super) fn expect(&mut self, text: &str) -> anyhow::Result<String> {
        let start = self.matched;
        let length = self.wait(text, |it| it.output[start..].find(text))?;
        self.matched = start + length + text.len();
        Ok(self.output[start..start + length].to_owned())
    }

    /// Waits for the exit, and checks its code and that the terminal is restored.
    pub(super) fn expect_exit(&mut self, code: i32) -> anyhow::Result<()> {
        let status = self.wait("the exit", |it| it.child.try_wait().ok()?)?;
        while self.read()? {}
        ensure!(status.code() == Some(code), "{status}:\n{}", self.output);
        ensure!(tcgetattr(&self.slave)? == self.modes, "not restored");
        Ok(())
    }

    pub(super) fn resize(&self, rows: &str, columns: &str) -> anyhow::Result<()> {
        let mut stty = Command::new("stty");
        stty.args(["rows", rows, "cols", columns]);
        ensure!(stty.stdin(self.slave.try_clone()?).status()?.success());
        Ok(())
    }

    pub(super) fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        Ok(kill(Pid::from_raw(self.child.id().cast_signed()), signal)?)
    }

    /// Reads output until `check` returns something. Fails if the command has exited before.
    fn wait<T>(
        &mut self,
        what: &str,
        mut check: impl FnMut(&mut Terminal) -> Option<T>,
    ) -> anyhow::Result<T> {
        let started = Instant::now();
        loop {
            let has_exited = self.child.try_wait()?.is_some();
            if let Some(found) = check(self) {
                return Ok(found);
            }
            if !self.read()? && has_exited || started.elapsed() > TIMEOUT {
                return None.with_context(|| format!("expected {what:?} in:\n{}", self.output));
            }
        }
    }

    /// True if there was output.
    fn read(&mut self) -> anyhow::Result<bool> {
        let mut ready = [PollFd::new(self.master.as_fd(), PollFlags::POLLIN)];
        if poll(&mut ready, POLL_INTERVAL_MS)? == 0 {
            return Ok(false);
        }
        let mut buffer = [0; 4096];
        let length = self.master.read(&mut buffer)?;
        self.output += &String::from_utf8_lossy(&buffer[..length]);
        Ok(true)
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
