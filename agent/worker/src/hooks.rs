//! The programs of the administrators that a node runs: before and after each attempt, and at
//! intervals. A failure drains the node.

use std::fs::File;
use std::io;
use std::os::unix::fs::{FileExt, MetadataExt};
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::Duration;

use agent_core::runtime_error::first_line;
use nix::sys::memfd::{MFdFlags, memfd_create};
use process_group::ProcessGroup;
use serde::{Deserialize, Serialize};
use tokio::sync::oneshot;
use tokio::time::{sleep, timeout};
use transport::message::{CallError, CallRequest};

use crate::calls::CallClient;

/// How much of the end of a program's output is logged.
const TAIL_BYTES: usize = 4 << 10;

/// `[hooks]`: programs that the node runs as root. One that fails drains the node.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Hooks {
    /// Directory of the programs `prolog`, `epilog` and `health`. Only root may write to it.
    pub dir: PathBuf,
    /// Time after which a program is killed, and has failed.
    pub timeout_seconds: u32,
    /// Time between two runs of `health`.
    pub health_interval_seconds: u32,
}

impl Default for Hooks {
    fn default() -> Self {
        Hooks {
            dir: "/etc/godocker/hooks".into(),
            timeout_seconds: 60,
            health_interval_seconds: 300,
        }
    }
}

impl Hooks {
    /// The first invalid key, with the reason.
    pub fn invalid_field(&self) -> Option<(&'static str, String)> {
        [
            (
                "hooks.dir",
                !self.dir.is_absolute(),
                "must be an absolute path",
            ),
            (
                "hooks.timeout_seconds",
                self.timeout_seconds == 0,
                "must be at least 1",
            ),
            (
                "hooks.health_interval_seconds",
                self.health_interval_seconds == 0,
                "must be at least 1",
            ),
        ]
        .into_iter()
        .find_map(|(key, applies, reason)| applies.then(|| (key, reason.into())))
    }

    /// A broken link counts, so that it fails.
    pub(crate) fn has(&self, name: &str) -> bool {
        self.dir.join(name).symlink_metadata().is_ok()
    }

    /// Runs `health` now and at intervals, until dropped.
    pub(crate) async fn check_health(&self, calls: Option<&CallClient>) {
        loop {
            if self.has("health") {
                self.run("health", Vec::new(), calls).await;
            }
            sleep(Duration::from_secs(self.health_interval_seconds.into())).await;
        }
    }

    /// Runs a program. If it fails, returns why, once the node is drained.
    pub(crate) async fn run(
        &self,
        name: &str,
        env: Vec<(&str, String)>,
        calls: Option<&CallClient>,
    ) -> Option<String> {
        let error = self.execute(name, env).await.err()?;
        let reason = first_line(&format!("{name} failed: {error}"));
        tracing::error!(reason, "draining this node");
        let request = CallRequest::Drain(reason.clone());
        while let Some(calls) = calls
            && let Err(CallError::Unavailable(error)) = calls.call(&request, 0).await
        {
            tracing::debug!(error, "cannot drain this node yet");
        }
        Some(reason)
    }

    async fn execute(&self, name: &str, env: Vec<(&str, String)>) -> io::Result<()> {
        let program = trusted(&trusted(&self.dir)?.join(name))?;
        // Not a pipe, which a daemon that the program starts would keep open.
        let output = File::from(memfd_create(c"hook", MFdFlags::MFD_CLOEXEC)?);
        let mut command = Command::new(&program);
        command
            .env_clear()
            .env("PATH", runtime::DEFAULT_PATH)
            .envs(env)
            .current_dir("/")
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output.try_clone()?);
        let mut group = ProcessGroup::start(&mut command).map_err(|error| {
            let hint = "it needs chmod +x, and a script needs #!";
            io::Error::other(format!("{}: {error}; {hint}", program.display()))
        })?;
        // The daemon does not wait for this thread when it stops.
        let (sender, exit) = oneshot::channel();
        let wait = group.waiter();
        std::thread::Builder::new().spawn(move || sender.send(wait()))?;
        let seconds = self.timeout_seconds;
        let cause = match timeout(Duration::from_secs(seconds.into()), exit).await {
            Ok(status) => {
                group.release();
                let status = status.map_err(io::Error::other)??;
                if status.success() {
                    return Ok(());
                }
                status
                    .code()
                    .map_or(status.to_string(), |code| format!("exit code {code}"))
            }
            Err(_) => format!("no end within {seconds} s"),
        };
        let output = tail(&output)?;
        tracing::warn!(name, output, "output of a failed hook");
        Err(io::Error::other(match output.trim().lines().next_back() {
            Some(line) => format!("{cause}: {line}"),
            None => cause,
        }))
    }
}

/// Resolves a path, and checks that only root can change what it leads to.
fn trusted(path: &Path) -> io::Result<PathBuf> {
    let resolved = path.canonicalize()?;
    for (depth, part) in resolved
        .ancestors()
        .enumerate()
        .chain(path.ancestors().enumerate())
    {
        let file = part.symlink_metadata()?;
        let is_sticky_parent = depth > 0 && file.mode() & 0o1000 != 0;
        if file.uid() != 0 || file.mode() & 0o022 != 0 && !is_sticky_parent && !file.is_symlink() {
            return Err(io::Error::other(format!(
                "{} must belong to root, and be writable by nobody else",
                part.display()
            )));
        }
    }
    Ok(resolved)
}

fn tail(output: &File) -> io::Result<String> {
    let mut bytes = vec![0; TAIL_BYTES];
    let length = output.read_at(
        &mut bytes,
        output.metadata()?.len().saturating_sub(TAIL_BYTES as u64),
    )?;
    Ok(String::from_utf8_lossy(&bytes[..length]).into())
}
