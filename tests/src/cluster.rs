//! A real cluster for tests: `goagent dev` and its nodes as processes, used through `goctl`. Tests
//! inject faults by sending signals to the processes.
//!
//! Dropping a cluster stops every process that it started.

use std::collections::BTreeMap;
use std::fs::File;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use serde_json::Value;
use tempfile::TempDir;

use crate::logs;

/// Timeout of the cluster's start.
const READY_TIMEOUT: Duration = Duration::from_secs(60);
/// Timeout of a condition that a test waits for.
pub const TIMEOUT: Duration = Duration::from_secs(150);
/// Interval at which conditions are checked.
const POLL_INTERVAL: Duration = Duration::from_millis(20);

/// Returns the path of a binary under test, in `GODOCKER_BIN_DIR` or beside this test's own binary.
///
/// # Errors
/// If it does not exist.
pub fn binary(name: &str) -> anyhow::Result<PathBuf> {
    let dir = match std::env::var_os("GODOCKER_BIN_DIR") {
        Some(dir) => PathBuf::from(dir),
        None => {
            let this_binary = std::env::current_exe()?;
            let deps = this_binary
                .parent()
                .context("the test binary has no directory")?;
            deps.parent()
                .context("the test binary is not in a target directory")?
                .to_path_buf()
        }
    };
    let path = dir.join(name);
    let hint = "build it first: cargo build --workspace, or use make test";
    ensure!(path.exists(), "{} is missing; {hint}", path.display());
    Ok(path)
}

/// An error that cannot go away. [`eventually`] stops waiting when it sees one.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct Permanent(pub String);

/// Waits until the condition returns a value. Retries on `None` and on errors other than
/// [`Permanent`].
///
/// # Errors
/// A [`Permanent`] error at once, and the last error or a timeout after [`TIMEOUT`].
pub fn eventually<T>(
    what: &str,
    mut condition: impl FnMut() -> anyhow::Result<Option<T>>,
) -> anyhow::Result<T> {
    let deadline = Instant::now() + TIMEOUT;
    loop {
        let timed_out = Instant::now() > deadline;
        match condition() {
            Ok(Some(value)) => return Ok(value),
            Ok(None) if timed_out => bail!("{what}: timed out after {TIMEOUT:?}"),
            Err(error) if timed_out || error.is::<Permanent>() => {
                return Err(error.context(what.to_owned()));
            }
            Ok(None) | Err(_) => std::thread::sleep(POLL_INTERVAL),
        }
    }
}

/// The size and runtime of a cluster.
#[derive(Clone, Debug)]
pub struct Layout {
    /// Number of heads.
    pub heads: u32,
    /// Number of workers.
    pub workers: u32,
    /// `docker`, `process`, `mock`.
    pub runtime: &'static str,
    /// Extra arguments of `goagent dev`.
    pub extra_args: Vec<String>,
}

/// A running cluster.
pub struct Cluster {
    dir: TempDir,
    dev: Child,
    nodes: BTreeMap<String, NodeProcess>,
    /// Additional environment variables of every process.
    env: Vec<(String, String)>,
}

/// The process of one node.
#[derive(Debug)]
pub struct NodeProcess {
    /// Node id.
    pub id: u64,
    /// True for a head.
    pub head: bool,
    /// Process id.
    pub pid: i32,
    /// Configuration file.
    pub config: PathBuf,
    /// Data directory.
    pub data_dir: PathBuf,
    /// REST API address, for heads only.
    pub api: Option<String>,
    /// Peer address, for heads only.
    pub peer: Option<String>,
    /// Set once this test has started the process itself.
    child: Option<Child>,
}

impl Cluster {
    /// Starts a cluster, and waits until all heads vote and all workers are ready.
    ///
    /// # Errors
    /// If it does not start in time.
    pub fn start(layout: &Layout) -> anyhow::Result<Cluster> {
        let dir = tempfile::Builder::new()
            .prefix("godocker-test-")
            .tempdir()?;
        Cluster::start_in(dir, layout, &[])
    }

    /// Starts a cluster in a directory, with these environment variables for every process. The
    /// directory may already contain data directories of nodes as `cluster/NAME`.
    ///
    /// # Errors
    /// If it does not start in time.
    pub fn start_in(
        dir: TempDir,
        layout: &Layout,
        env: &[(&str, &str)],
    ) -> anyhow::Result<Cluster> {
        let env: Vec<_> = env
            .iter()
            .map(|(k, v)| (k.to_string(), v.to_string()))
            .collect();
        let output = File::create(dir.path().join("dev.out"))?;
        let dev = Command::new(binary("goagent")?)
            .args(["dev", "--bare", "--heads", &layout.heads.to_string()])
            .args(["--workers", &layout.workers.to_string()])
            .args(["--runtime", layout.runtime])
            .arg("--dir")
            .arg(dir.path().join("cluster"))
            .args(&layout.extra_args)
            .envs(env.iter().cloned())
            .stdin(Stdio::null())
            .stdout(output.try_clone()?)
            .stderr(output)
            .spawn()?;
        let mut cluster = Cluster {
            dir,
            dev,
            nodes: BTreeMap::new(),
            env,
        };
        cluster.wait_ready(layout)?;
        Ok(cluster)
    }

    fn wait_ready(&mut self, layout: &Layout) -> anyhow::Result<()> {
        let file = self.path().join("cluster.json");
        let started = Instant::now();
        while !file.exists() {
            if let Some(status) = self.dev.try_wait()? {
                bail!("goagent dev exited with {status}:\n{}", self.dev_output());
            }
            let waited = started.elapsed();
            ensure!(
                waited < READY_TIMEOUT,
                "the cluster did not start in time:\n{}",
                self.dev_output()
            );
            std::thread::sleep(POLL_INTERVAL);
        }
        let text = std::fs::read_to_string(&file)?;
        self.nodes = read_nodes(&serde_json::from_str(&text)?)?;
        let voters = usize::try_from(layout.heads)?;
        eventually("all heads vote", || {
            Ok((self.voters()?.len() == voters).then_some(()))
        })?;
        let expected = if layout.workers == 0 {
            layout.heads
        } else {
            layout.workers
        };
        let workers = usize::try_from(expected)?;
        eventually("all workers are ready", || {
            Ok((self.ready_nodes()?.len() >= workers).then_some(()))
        })
    }

    /// Returns the cluster's directory.
    pub fn path(&self) -> PathBuf {
        self.dir.path().join("cluster")
    }

    /// Returns the output of `goagent dev`.
    pub fn dev_output(&self) -> String {
        std::fs::read_to_string(self.dir.path().join("dev.out")).unwrap_or_default()
    }

    /// Returns a node's log, including that of earlier processes.
    pub fn log_of(&self, node: &str) -> String {
        std::fs::read_to_string(self.path().join(format!("{node}.log"))).unwrap_or_default()
    }

    /// Returns a node by name.
    ///
    /// # Errors
    /// If there is no such node.
    pub fn node(&self, name: &str) -> anyhow::Result<&NodeProcess> {
        self.nodes
            .get(name)
            .with_context(|| format!("no node is named {name}"))
    }

    /// Returns the names of the heads.
    pub fn heads(&self) -> Vec<String> {
        self.nodes
            .iter()
            .filter(|(_, node)| node.head)
            .map(|(name, _)| name.clone())
            .collect()
    }

    /// Runs `goctl` as the administrator, and returns its output with any exit status.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn goctl_output(&self, args: &[&str]) -> anyhow::Result<Output> {
        self.goctl_command(args)?.output().context("start goctl")
    }

    /// Returns a `goctl` command with this cluster's configuration.
    ///
    /// # Errors
    /// If the binary does not exist.
    pub fn goctl_command(&self, args: &[&str]) -> anyhow::Result<Command> {
        let mut command = Command::new(binary("goctl")?);
        command
            .args(args)
            .env("GOCTL_CONFIG", self.path().join("goctl.toml"));
        command.env("NO_COLOR", "1").stdin(Stdio::null());
        Ok(command)
    }

    /// Runs `goctl` and returns its standard output.
    ///
    /// # Errors
    /// If it fails, with its standard error.
    pub fn goctl(&self, args: &[&str]) -> anyhow::Result<String> {
        succeed(args, self.goctl_output(args)?)
    }

    /// Runs `goctl` against one head.
    ///
    /// # Errors
    /// If it fails, with its standard error.
    pub fn goctl_at(&self, head: &str, args: &[&str]) -> anyhow::Result<String> {
        let api = self
            .node(head)?
            .api
            .clone()
            .context("the node is not a head")?;
        let output = self
            .goctl_command(args)?
            .env("GOCTL_SERVER", api)
            .output()?;
        succeed(args, output)
    }

    /// Runs `goctl … -o json` and parses the output.
    ///
    /// # Errors
    /// If it fails or does not print JSON.
    pub fn goctl_json(&self, args: &[&str]) -> anyhow::Result<Value> {
        let args: Vec<&str> = args.iter().copied().chain(["-o", "json"]).collect();
        let text = self.goctl(&args)?;
        serde_json::from_str(&text).with_context(|| format!("goctl {args:?} printed {text}"))
    }

    /// Returns the name of the leader.
    ///
    /// # Errors
    /// If there is no leader in time.
    pub fn leader(&self) -> anyhow::Result<String> {
        eventually("the cluster has a leader", || {
            let status = self.goctl_json(&["admin", "raft", "status"])?;
            let leader = status["leader"].as_u64();
            Ok(self
                .nodes
                .iter()
                .find(|(_, n)| Some(n.id) == leader)
                .map(|(name, _)| name.clone()))
        })
    }

    /// Returns the ids of the voters.
    ///
    /// # Errors
    /// If no head responds.
    pub fn voters(&self) -> anyhow::Result<Vec<u64>> {
        let status = self.goctl_json(&["admin", "raft", "status"])?;
        let members = status["members"]
            .as_array()
            .context("no members in the status")?;
        let voters = members
            .iter()
            .filter(|member| member["voter"] == Value::Bool(true));
        Ok(voters
            .filter_map(|member| member["node"].as_u64())
            .collect())
    }

    /// Returns the names of the workers that are ready.
    ///
    /// # Errors
    /// If no head responds.
    pub fn ready_nodes(&self) -> anyhow::Result<Vec<String>> {
        let nodes = self.goctl_json(&["nodes"])?;
        let list = nodes
            .as_array()
            .or_else(|| nodes["nodes"].as_array())
            .context("no list of nodes")?;
        let ready = |node: &&Value| node["status"] == "ready" && !node["capacity"].is_null();
        let names = list
            .iter()
            .filter(ready)
            .filter_map(|node| node["name"].as_str());
        Ok(names.map(str::to_owned).collect())
    }

    /// Sends a signal to a node's process.
    ///
    /// # Errors
    /// If the process has exited.
    pub fn signal(&self, name: &str, signal: Signal) -> anyhow::Result<()> {
        let pid = self.node(name)?.pid;
        kill(Pid::from_raw(pid), signal).with_context(|| format!("{signal} to {name} ({pid})"))
    }

    /// Kills a node with SIGKILL, and waits until its process has exited.
    ///
    /// # Errors
    /// If it does not exit in time.
    pub fn kill(&mut self, name: &str) -> anyhow::Result<()> {
        self.stop_node(name, Signal::SIGKILL)
    }

    /// Stops a node with a signal, and waits until its process has exited.
    ///
    /// # Errors
    /// If it does not exit in time.
    pub fn stop_node(&mut self, name: &str, signal: Signal) -> anyhow::Result<()> {
        self.signal(name, signal)?;
        let node = self.nodes.get_mut(name).context("unknown node")?;
        if let Some(mut child) = node.child.take() {
            child.wait()?;
            return Ok(());
        }
        let pid = Pid::from_raw(node.pid);
        eventually("the process has exited", || {
            Ok(kill(pid, None).is_err().then_some(()))
        })
    }

    /// Waits until a node's process exits by itself, and returns how long that took.
    ///
    /// # Errors
    /// If it does not exit in time.
    pub fn wait_exit(&mut self, name: &str) -> anyhow::Result<Duration> {
        let started = Instant::now();
        let node = self.nodes.get_mut(name).context("unknown node")?;
        let pid = Pid::from_raw(node.pid);
        eventually("the process has exited", || {
            let exited = match &mut node.child {
                Some(child) => child.try_wait()?.is_some(),
                None => kill(pid, None).is_err(),
            };
            Ok(exited.then_some(started.elapsed()))
        })
    }

    /// Restarts a node that was stopped.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn restart(&mut self, name: &str) -> anyhow::Result<()> {
        self.restart_with(name, &[])
    }

    /// Restarts a node with additional environment variables.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn restart_with(&mut self, name: &str, env: &[(&str, &str)]) -> anyhow::Result<()> {
        let log = File::options()
            .append(true)
            .open(self.path().join(format!("{name}.log")))?;
        let node = self.nodes.get_mut(name).context("unknown node")?;
        let mut command = run_node(&node.config, log)?;
        command
            .envs(self.env.iter().cloned())
            .envs(env.iter().copied());
        let child = command.spawn().context("start goagent")?;
        node.pid = i32::try_from(child.id())?;
        node.child = Some(child);
        Ok(())
    }

    /// Starts a node that joined the cluster outside `goagent dev`.
    ///
    /// # Errors
    /// If it cannot be started.
    pub fn add(&mut self, name: &str, id: u64, config: &Path, head: bool) -> anyhow::Result<()> {
        let log = File::create(self.path().join(format!("{name}.log")))?;
        let mut command = run_node(config, log)?;
        let child = command.envs(self.env.iter().cloned()).spawn();
        let child = child.context("start goagent")?;
        let node = NodeProcess {
            id,
            head,
            pid: i32::try_from(child.id())?,
            config: config.to_path_buf(),
            data_dir: self.path().join(name),
            api: None,
            peer: None,
            child: Some(child),
        };
        self.nodes.insert(name.into(), node);
        Ok(())
    }
}

impl Drop for Cluster {
    fn drop(&mut self) {
        // First the processes that this test started: `dev` stops the others.
        for node in self.nodes.values_mut() {
            if let Some(child) = &mut node.child {
                let _ = child.kill();
                let _ = child.wait();
            }
        }
        let _ = kill(Pid::from_raw(self.dev.id().cast_signed()), Signal::SIGTERM);
        let _ = self.dev.wait();
        logs::copy_logs(&[self.dir.path(), &self.path()]);
    }
}

fn run_node(config: &Path, log: File) -> anyhow::Result<Command> {
    let mut command = Command::new(binary("goagent")?);
    command.arg("--config").arg(config).arg("run");
    command
        .stdin(Stdio::null())
        .stdout(Stdio::null())
        .stderr(log);
    Ok(command)
}

fn succeed(args: &[&str], output: Output) -> anyhow::Result<String> {
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(
        output.status.success(),
        "goctl {args:?}: {}: {stderr}",
        output.status
    );
    Ok(String::from_utf8(output.stdout)?)
}

fn read_nodes(file: &Value) -> anyhow::Result<BTreeMap<String, NodeProcess>> {
    let mut nodes = BTreeMap::new();
    for (list, head) in [("heads", true), ("workers", false)] {
        for node in file[list].as_array().context(list)? {
            let text = |key: &str| node[key].as_str().map(str::to_owned);
            let process = NodeProcess {
                id: node["id"].as_u64().context("id")?,
                head,
                pid: i32::try_from(node["pid"].as_u64().context("pid")?)?,
                config: text("config").context("config")?.into(),
                data_dir: text("data_dir").context("data_dir")?.into(),
                api: text("api"),
                peer: text("peer"),
                child: None,
            };
            nodes.insert(text("name").context("name")?, process);
        }
    }
    Ok(nodes)
}
