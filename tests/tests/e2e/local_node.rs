//! A data directory with one node's configuration, for running `goagent` on it.

use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;
use tests::cluster::{Permanent, binary, eventually};
use tests::ports::free_address;

/// The result of a `goagent` command.
#[derive(Debug)]
pub(crate) struct CommandResult {
    pub(crate) success: bool,
    pub(crate) stdout: String,
    pub(crate) stderr: String,
}

/// A node that is not part of a test cluster.
pub(crate) struct LocalNode {
    pub(crate) dir: TempDir,
}

impl LocalNode {
    pub(crate) fn new() -> anyhow::Result<LocalNode> {
        let node = LocalNode {
            dir: tempfile::tempdir()?,
        };
        node.configure("")?;
        Ok(node)
    }

    /// Creates a node with `goagent init`.
    pub(crate) fn initialised() -> anyhow::Result<LocalNode> {
        let node = LocalNode::new()?;
        let result = node.goagent(&["init"], &[])?;
        ensure!(result.success, "{result:?}");
        Ok(node)
    }

    pub(crate) fn data(&self) -> PathBuf {
        self.dir.path().join("data")
    }

    pub(crate) fn config(&self) -> PathBuf {
        self.dir.path().join("goagent.toml")
    }

    /// Writes a configuration with free ports, followed by `more`.
    pub(crate) fn configure(&self, more: &str) -> anyhow::Result<()> {
        let text = format!(
            "[node]\nname = \"local\"\ndata_dir = {:?}\nadvertise = \"127.0.0.1\"\n\
             peer_listen = \"{}\"\napi_listen = \"{}\"\nssh_listen = \"{}\"\n{more}",
            self.data(),
            free_address()?,
            free_address()?,
            free_address()?
        );
        std::fs::write(self.config(), text)?;
        Ok(())
    }

    /// Runs a `goagent` command until it exits.
    pub(crate) fn goagent(
        &self,
        args: &[&str],
        env: &[(&str, &str)],
    ) -> anyhow::Result<CommandResult> {
        let output = command(&self.config(), args)?
            .envs(env.iter().copied())
            .output()?;
        let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
        let (stdout, stderr) = (text(&output.stdout), text(&output.stderr));
        Ok(CommandResult {
            success: output.status.success(),
            stdout,
            stderr,
        })
    }

    /// Starts `goagent run`, and waits until the node is ready.
    pub(crate) fn serve(&self) -> anyhow::Result<RunningNode> {
        self.serve_with(&[])
    }

    /// The same, with more environment variables.
    pub(crate) fn serve_with(&self, env: &[(&str, &str)]) -> anyhow::Result<RunningNode> {
        let (ready, log) = (self.dir.path().join("ready"), self.dir.path().join("log"));
        if ready.exists() {
            std::fs::remove_file(&ready)?;
        }
        let file = File::options().create(true).append(true).open(&log)?;
        let ready_arg = ready.to_str().context("the path is not UTF-8")?;
        let mut command = command(&self.config(), &["run", "--ready-file", ready_arg])?;
        command.envs(env.iter().copied());
        let child = command.stdout(Stdio::null()).stderr(file).spawn()?;
        let mut serving = RunningNode { child, log };
        eventually("the node is ready", || {
            if serving.child.try_wait()?.is_some() {
                return Err(Permanent(format!("goagent exited: {}", serving.log())).into());
            }
            Ok(ready.exists().then_some(()))
        })?;
        Ok(serving)
    }
}

fn command(config: &Path, args: &[&str]) -> anyhow::Result<Command> {
    let mut command = Command::new(binary("goagent")?);
    command
        .arg("--config")
        .arg(config)
        .args(args)
        .stdin(Stdio::null());
    Ok(command)
}

/// A running node, which is killed when it is dropped.
pub(crate) struct RunningNode {
    child: Child,
    log: PathBuf,
}

impl RunningNode {
    /// Asks it to stop.
    pub(crate) fn terminate(&self) -> nix::Result<()> {
        let pid = Pid::from_raw(self.child.id().cast_signed());
        kill(pid, Signal::SIGTERM)
    }

    /// Returns its log.
    pub(crate) fn log(&self) -> String {
        std::fs::read_to_string(&self.log).unwrap_or_default()
    }
}

impl Drop for RunningNode {
    fn drop(&mut self) {
        let _ = self.child.kill();
        let _ = self.child.wait();
    }
}
