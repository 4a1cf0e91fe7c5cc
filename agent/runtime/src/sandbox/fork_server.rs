//! Runs the fork server of `goshim`, which starts the shims of sandboxed attempts.
//!
//! On hosts with systemd it runs in a unit of its own. Stopping the agent's unit would otherwise
//! kill the shims in it, and with them their jobs.

use std::ffi::OsStr;
use std::fs;
use std::io;
use std::os::fd::OwnedFd;
use std::os::unix::ffi::OsStrExt;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Stdio;

use agent_core::runtime_error::RuntimeError;
use tokio::net::UnixStream;
use tokio::process::Command;
use tokio::sync::Mutex;

use super::cgroup::Cgroup;
use super::unavailable;
use crate::shim::{Connection, Shims};
use crate::{blocking, systemd};

/// The fork server of a node. It is started when the first attempt needs it.
pub(super) struct ForkServer {
    shims: Shims,
    scope: Option<String>,
    connection: Mutex<Option<Connection>>,
}

impl ForkServer {
    pub(super) fn new(shims: Shims, scope: Option<String>) -> ForkServer {
        ForkServer {
            shims,
            scope,
            connection: Mutex::default(),
        }
    }

    /// Starts a shim in a new PID namespace, and returns the connection on which it waits for its
    /// launch message.
    pub(super) async fn fork(&self) -> Result<Connection, RuntimeError> {
        let (own, theirs) = socket_pair().map_err(|error| unavailable("start", &error))?;
        let theirs = [theirs];
        let mut current = self.connection.lock().await;
        // Taken out, so that a cancelled call leaves no connection with half a message.
        if let Some(mut server) = current.take()
            && server.send(&(), &theirs).await.is_ok()
        {
            *current = Some(server);
            return Ok(own);
        }
        let mut server = self.start().await?;
        let sent = server.send(&(), &theirs).await;
        sent.map_err(|error| unavailable("start the fork server", &error))?;
        *current = Some(server);
        Ok(own)
    }

    async fn start(&self) -> Result<Connection, RuntimeError> {
        let failed = |error: &dyn std::fmt::Display| unavailable("start the fork server", error);
        let shims = self.shims.clone();
        let executable = blocking("start", move || shims.install()).await?;
        let (own, theirs) = socket_pair().map_err(|error| failed(&error))?;
        let command = match self.scope {
            Some(_) => std::process::Command::new(executable),
            None => systemd::command_outside_own_unit(&executable),
        };
        let server = Command::from(command)
            .arg(shim::MODE_SERVER)
            .arg(self.shims.attempts_dir())
            .stdin(theirs)
            .stdout(Stdio::null())
            .stderr(Stdio::null())
            .spawn()
            .map_err(|error| failed(&error))?;
        if let Some((scope, pid)) = self.scope.as_ref().zip(server.id()) {
            let started = systemd::start_scope(scope, "GO-Docker job supervisors", pid).await;
            started.map_err(|error| failed(&error))?;
            let cgroup = Cgroup(systemd::PARENT_SLICE.into()).child(scope);
            cgroup.move_to_supervisor(pid).map_err(|it| failed(&it))?;
        }
        Ok(own)
    }
}

fn socket_pair() -> io::Result<(Connection, OwnedFd)> {
    let (own, theirs) = std::os::unix::net::UnixStream::pair()?;
    own.set_nonblocking(true)?;
    Ok((Connection(UnixStream::from_std(own)?), theirs.into()))
}

/// Kills shims whose status file is gone, and their jobs: an earlier node lost this data directory.
/// Returns what was killed. Blocking.
pub(super) fn kill_orphaned(attempts_dir: &Path) -> Result<Vec<String>, RuntimeError> {
    kill_shims(attempts_dir, |name, opened| {
        identity(opened).is_some_and(|it| Some(it) != identity(&attempts_dir.join(name)))
    })
}

/// Kills the shim that has this status file. Blocking.
pub(super) fn kill_shim(attempts_dir: &Path, status_file: &Path) -> Result<(), RuntimeError> {
    kill_shims(attempts_dir, |name, _| {
        Some(name) == status_file.file_name()
    })
    .map(drop)
}

/// Kills the shims for whose status file `matches` is true. It receives the file's name and the
/// path of the descriptor.
fn kill_shims(
    attempts_dir: &Path,
    matches: impl Fn(&OsStr, &Path) -> bool,
) -> Result<Vec<String>, RuntimeError> {
    let is_own = |args: &[&[u8]]| match args {
        [_, mode, dir, ..] => {
            *mode == shim::MODE_SERVER.as_bytes() && OsStr::from_bytes(dir) == attempts_dir
        }
        _ => false,
    };
    let is_match = |file: fs::DirEntry| {
        let target = fs::read_link(file.path()).unwrap_or_default();
        let name = target.file_name().unwrap_or_default();
        if !name.to_string_lossy().contains(".status") {
            return false;
        }
        let opened = identity(&file.path());
        // The shim of a slot may go on to its next journal meanwhile, which has the same name.
        matches(name, &file.path())
            && fs::read_link(file.path()).is_ok_and(|now| now == target)
            && identity(&file.path()) == opened
    };
    let mut killed = Vec::new();
    for process in safepath::processes_by_command_line(is_own) {
        let files = fs::read_dir(format!("/proc/{}/fd", process.pid));
        if files.into_iter().flatten().flatten().any(is_match) {
            let result = process.kill();
            result.map_err(|error| unavailable("kill", &error))?;
            killed.push(format!("process {}", process.pid));
        }
    }
    Ok(killed)
}

/// The device and the inode of a file.
fn identity(path: &Path) -> Option<(u64, u64)> {
    fs::metadata(path).ok().map(|it| (it.dev(), it.ino()))
}
