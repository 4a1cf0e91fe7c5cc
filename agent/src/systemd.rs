//! The node as a service of systemd: notifications about its state, and its first start.
#![allow(unsafe_code, reason = "removes variables from the environment")]

use std::ffi::OsString;
use std::os::linux::net::SocketAddrExt;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::net::{SocketAddr, UnixDatagram};
use std::path::Path;
use std::process::Command;
use std::time::Duration;
use std::{env, io};

use anyhow::{Context, ensure};

use crate::config::ENV_PREFIX;

const SOCKET_VARIABLE: &str = "NOTIFY_SOCKET";
const WATCHDOG_VARIABLE: &str = "WATCHDOG_USEC";
/// The unit of the package, and the program that it runs.
const UNIT_FILE: &str = "/usr/lib/systemd/system/goagent.service";
const UNIT_PROGRAM: &str = "/usr/bin/goagent";

/// Sends the messages of `sd_notify(3)`. Libraries for this read the environment at each call, so
/// child processes would inherit the socket.
#[derive(Clone, Debug)]
pub struct Notifier {
    socket: OsString,
    watchdog: Option<Duration>,
}

impl Notifier {
    /// Takes systemd's variables out of the environment. `None` if the process has none.
    ///
    /// # Safety
    /// The process must not have another thread.
    pub unsafe fn take_from_environment() -> Option<Notifier> {
        let socket = env::var_os(SOCKET_VARIABLE);
        let micros = env::var(WATCHDOG_VARIABLE).ok();
        let micros = micros.and_then(|text| text.parse().ok());
        for name in [SOCKET_VARIABLE, WATCHDOG_VARIABLE, "WATCHDOG_PID"] {
            // SAFETY: no other thread reads the environment.
            unsafe { env::remove_var(name) };
        }
        Some(Notifier {
            socket: socket?,
            watchdog: micros.map(Duration::from_micros),
        })
    }

    /// Passes the variables on to the program that replaces this process.
    pub fn pass_to(&self, command: &mut Command) {
        command.env(SOCKET_VARIABLE, &self.socket);
        if let Some(watchdog) = self.watchdog {
            command.env(WATCHDOG_VARIABLE, watchdog.as_micros().to_string());
        }
    }

    /// Time without `WATCHDOG=1` after which systemd restarts the service.
    pub(crate) fn watchdog(&self) -> Option<Duration> {
        self.watchdog
    }

    /// Sends lines of the form `KEY=value`, without blocking. Returns false if that failed.
    pub fn send(&self, message: &str) -> bool {
        let sent = self.try_send(message);
        sent.inspect_err(|error| tracing::debug!(%error, "cannot notify systemd"))
            .is_ok()
    }

    fn try_send(&self, message: &str) -> io::Result<usize> {
        let address = match self.socket.as_bytes().strip_prefix(b"@") {
            Some(name) => SocketAddr::from_abstract_name(name)?,
            None => SocketAddr::from_pathname(&self.socket)?,
        };
        let socket = UnixDatagram::unbound()?;
        socket.set_nonblocking(true)?;
        socket.send_to_addr(message.as_bytes(), &address)
    }
}

/// True if `goagent.service` runs this program, and no variable overrides its configuration.
pub fn has_service() -> bool {
    let is_override = |name: &str| name.starts_with(ENV_PREFIX) && name.contains("__");
    runtime::systemd::is_booted()
        && Path::new(UNIT_FILE).exists()
        && env::current_exe().is_ok_and(|program| program == Path::new(UNIT_PROGRAM))
        && !env::vars_os().any(|(name, _)| is_override(&name.to_string_lossy()))
}

/// Enables and starts `goagent.service`, and waits until it is ready.
///
/// # Errors
/// If it does not start.
pub fn start_service() -> anyhow::Result<()> {
    let status = Command::new("systemctl")
        .args(["enable", "--now", "--quiet", "goagent.service"])
        .status()
        .context("run systemctl")?;
    ensure!(
        status.success(),
        "the node was created, but its service did not start: read `journalctl -u goagent`, then \
         run `systemctl enable --now goagent`"
    );
    Ok(())
}
