//! Starts the shim of an attempt, in its own systemd scope on hosts with systemd.
//!
//! Stopping the agent's unit would otherwise kill the shims in it, and with them their jobs.

use std::io;
use std::process::Stdio;

use agent_core::attempt_dir::AttemptDir;
use agent_core::runtime_error::RuntimeError;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::process::{Child, Command};

use super::cgroup;
use super::config::ProcessConfig;
use super::records::StateDir;
use super::state::engine_error;
use crate::blocking::blocking;
use crate::systemd;

/// Longest error message of a shim to read, in bytes.
const MESSAGE_MAX: u64 = 4 << 10;

impl ProcessConfig {
    /// The attempt's cgroup, relative to the root of every hierarchy.
    pub fn cgroup_path(&self, attempt_dir: &AttemptDir) -> String {
        match self.scope(attempt_dir) {
            Some(scope) => format!("{}/{scope}/job", systemd::PARENT_SLICE),
            None => format!(
                "{}/{}-{}",
                self.cgroup,
                attempt_dir.name(),
                attempt_dir.fencing_token
            ),
        }
    }

    /// The systemd scope in which the attempt runs; `None` without scopes.
    fn scope(&self, attempt_dir: &AttemptDir) -> Option<String> {
        let parent = self.cgroup.replace('/', "-");
        let name = format!(
            "{parent}-{}-{}.scope",
            attempt_dir.name(),
            attempt_dir.fencing_token
        );
        self.scopes.then_some(name)
    }
}

/// Starts a shim and waits until it reports that the program is running, or an error.
pub(super) async fn launch(
    config: &ProcessConfig,
    attempt_dir: &AttemptDir,
    state: &StateDir,
) -> Result<(), RuntimeError> {
    let start_error = |error: io::Error| engine_error("start", &error);
    let mut child = Command::new(&config.program)
        .arg("shim")
        .arg(&state.0)
        .env_clear()
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .spawn()
        .map_err(start_error)?;
    if let Some(scope) = config.scope(attempt_dir) {
        start_scope_for(&scope, attempt_dir, &child).await?;
    }
    if let Some(mut stdin) = child.stdin.take() {
        // The shim waits for this byte. At end of file, because the agent failed, it exits.
        stdin.write_all(b"g").await.map_err(start_error)?;
    }
    let mut message = String::new();
    if let Some(stdout) = child.stdout.take() {
        let mut stdout = stdout.take(MESSAGE_MAX);
        stdout
            .read_to_string(&mut message)
            .await
            .map_err(start_error)?;
    }
    let status = child.wait().await.map_err(start_error)?;
    match message.trim() {
        "" if status.success() => Ok(()),
        "" => Err(engine_error(
            "start",
            &format!("the shim exited with {status}"),
        )),
        reason => Err(engine_error("start", &reason)),
    }
}

/// Creates the attempt's scope with the shim in it.
async fn start_scope_for(
    scope: &str,
    attempt_dir: &AttemptDir,
    child: &Child,
) -> Result<(), RuntimeError> {
    let pid = child.id().unwrap_or_default();
    let description = format!("GO-Docker job {}", attempt_dir.attempt);
    // The scope may exist if two starts race. The shims' lock then decides which one continues.
    systemd::start_scope(scope, &description, pid)
        .await
        .map_err(|error| engine_error("start", &error))?;
    let cgroup_path = format!("{}/{scope}", systemd::PARENT_SLICE);
    blocking("start", move || {
        cgroup::move_below(&cgroup_path, pid)
            .map_err(|error| engine_error("start", &format!("{cgroup_path}/supervisor: {error}")))
    })
    .await
}
