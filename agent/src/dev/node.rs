//! One node of a development cluster: its configuration and its process.

use std::fs::File;
use std::io;
use std::net::{Ipv4Addr, SocketAddr, TcpListener, UdpSocket};
use std::os::linux::net::SocketAddrExt;
use std::os::unix::net::{self, UnixDatagram};
use std::path::{Path, PathBuf};
use std::process::Stdio;
use std::time::Duration;

use anyhow::{Context, bail};
use tokio::process::{Child, Command};

use crate::config::{Config, RuntimeChoice};

/// Timeout for a graceful stop.
const STOP_TIMEOUT: Duration = Duration::from_secs(10);
/// Interval at which the ready file is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// First port of the nodes. They are below the ephemeral ports of Linux (32768 and up): an outgoing
/// connection could otherwise take a node's port while it restarts.
const FIRST_PORT: u16 = 15_000;
/// Number of ports to choose from.
const PORTS: u16 = 17_000;
/// Number of ports to try.
const TRIES: usize = 100;

/// A node with its process.
pub(super) struct Node {
    pub(super) name: String,
    pub(super) head: bool,
    pub(super) config: Config,
    pub(super) dir: PathBuf,
    process: Option<Child>,
    _port_locks: Vec<UnixDatagram>,
}

impl Node {
    /// Creates a node below `dir` with free ports, without starting it.
    pub(super) fn new(dir: &Path, name: &str, head: bool) -> anyhow::Result<Node> {
        let mut config = Config::default();
        config.node.name = name.into();
        config.node.data_dir = dir.join(name);
        config.node.advertise = "127.0.0.1".into();
        config.runtime.kind = RuntimeChoice::None;
        config.hooks.dir = std::path::absolute(dir.join("hooks"))?;
        let mut port_locks = Vec::new();
        if head {
            let (quic, quic_lock) = free_address(|address| UdpSocket::bind(address).map(drop))?;
            let (https, https_lock) = free_address(|address| TcpListener::bind(address).map(drop))?;
            (config.node.peer_listen, config.node.api_listen) = (quic, https);
            let (ssh, ssh_lock) = free_address(|address| TcpListener::bind(address).map(drop))?;
            config.node.ssh_listen = ssh.to_string();
            port_locks = vec![quic_lock, https_lock, ssh_lock];
        }
        let dir = dir.to_path_buf();
        Ok(Node {
            name: name.into(),
            head,
            config,
            dir,
            process: None,
            _port_locks: port_locks,
        })
    }

    /// Loads a node that an earlier run has created below `dir`.
    pub(super) fn load(dir: &Path, name: &str, head: bool) -> anyhow::Result<Node> {
        let mut node = Node {
            name: name.into(),
            head,
            config: Config::default(),
            dir: dir.to_path_buf(),
            process: None,
            _port_locks: Vec::new(),
        };
        node.config = Config::read(&node.config_path(), true, std::iter::empty())?;
        // The directory may have been moved or copied.
        let config = &mut node.config;
        let original = config.node.data_dir.parent().unwrap_or(dir).to_owned();
        for path in [
            &mut config.node.data_dir,
            &mut config.storage.shared_dir,
            &mut config.backup.dir,
            &mut config.image_cache.dir,
        ] {
            if let Ok(relative) = path.strip_prefix(&original) {
                *path = dir.join(relative);
            }
        }
        if head {
            let addresses = [node.config.node.peer_listen, node.config.node.api_listen];
            let addresses = addresses.into_iter().chain(node.config.node.ssh_address());
            let locks: io::Result<_> = addresses.map(|address| lock_port(address.port())).collect();
            node._port_locks = locks.context(
                "another `goagent dev` has its ports, perhaps that of its original: stop it",
            )?;
        }
        Ok(node)
    }

    /// Path of the node's configuration file.
    pub(super) fn config_path(&self) -> PathBuf {
        self.dir.join(format!("{}.toml", self.name))
    }

    /// Path of the node's log file.
    pub(super) fn log_path(&self) -> PathBuf {
        self.dir.join(format!("{}.log", self.name))
    }

    fn ready_path(&self) -> PathBuf {
        self.dir.join(format!("{}.ready", self.name))
    }

    /// Process id; `None` if the node is not running.
    pub(super) fn pid(&self) -> Option<u32> {
        self.process.as_ref().and_then(Child::id)
    }

    /// Writes the configuration, starts the process, and waits until the node is ready.
    pub(super) async fn start(&mut self, timeout: Duration) -> anyhow::Result<()> {
        std::fs::write(self.config_path(), toml::to_string(&self.config)?)?;
        let _ = std::fs::remove_file(self.ready_path());
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.log_path())?;
        let program = std::env::current_exe().context("find the goagent program")?;
        let mut child = Command::new(program)
            .arg("--config")
            .arg(self.config_path())
            .args(["run", "--ready-file"])
            .arg(self.ready_path())
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(log)
            .kill_on_drop(true)
            .spawn()
            .with_context(|| format!("start {}", self.name))?;
        let ready = tokio::time::timeout(timeout, async {
            while !self.ready_path().exists() {
                if let Some(status) = child.try_wait()? {
                    bail!("{} exited with {status}", self.name);
                }
                tokio::time::sleep(POLL_INTERVAL).await;
            }
            Ok(())
        });
        let ready = ready
            .await
            .unwrap_or_else(|_| bail!("{} is not ready in time", self.name));
        ready.with_context(|| format!("see {}", self.log_path().display()))?;
        self.process = Some(child);
        Ok(())
    }

    /// Waits until the process has exited, and returns a message. Pending forever if it is not
    /// running.
    pub(super) async fn wait(&mut self) -> String {
        match &mut self.process {
            Some(child) => match child.wait().await {
                Ok(status) => {
                    self.process = None;
                    format!("{} exited with {status}", self.name)
                }
                Err(error) => format!("{}: {error}", self.name),
            },
            None => std::future::pending().await,
        }
    }

    /// Sends SIGTERM, and SIGKILL after [`STOP_TIMEOUT`].
    pub(super) async fn stop(&mut self) {
        let Some(mut child) = self.process.take() else {
            return;
        };
        let pid = child.id().and_then(|pid| i32::try_from(pid).ok());
        if let Some(pid) = pid {
            let pid = nix::unistd::Pid::from_raw(pid);
            // Fails if the process has exited already.
            let _ = nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGTERM);
        }
        if tokio::time::timeout(STOP_TIMEOUT, child.wait())
            .await
            .is_err()
        {
            let _ = child.kill().await;
        }
    }
}

/// Keeps other development clusters from choosing a port while its node is not running. The lock is
/// an abstract socket, which disappears with this process.
fn lock_port(port: u16) -> io::Result<UnixDatagram> {
    let name = net::SocketAddr::from_abstract_name(format!("goagent-dev-port-{port}"))?;
    UnixDatagram::bind_addr(&name)
}

/// Returns a free address on loopback, and the lock of its port.
fn free_address(
    bind: impl Fn(SocketAddr) -> io::Result<()>,
) -> anyhow::Result<(SocketAddr, UnixDatagram)> {
    let mut last_error = None;
    for _ in 0..TRIES {
        let offset = u16::try_from(getrandom::u32()? % u32::from(PORTS))?;
        let address = SocketAddr::from((Ipv4Addr::LOCALHOST, FIRST_PORT + offset));
        match lock_port(address.port()).and_then(|lock| bind(address).map(|()| lock)) {
            Ok(lock) => return Ok((address, lock)),
            Err(error) => last_error = Some(error),
        }
    }
    Err(last_error.context("no port was tried")?).context("find a free port")
}
