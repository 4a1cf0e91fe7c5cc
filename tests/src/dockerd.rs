//! A private Docker engine for fault injection, with its own data directory, socket, containerd and
//! container runtime. Needs root, and does not disturb other engines.
//!
//! Dropping it stops its processes and removes its containers. Declare it before the cluster that
//! uses it, so that the cluster is dropped first.

use std::fs::{File, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use anyhow::{Context, ensure};
use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use tempfile::TempDir;

use crate::cluster::eventually;
use crate::live_cluster::{IMAGE, shared_engine};

/// The container runtime of these engines: `runc`, except that it fails to create containers with
/// `FAIL_CREATE` in their environment.
const RUNTIME: &str = r#"#!/bin/sh
bundle= before=
for word; do
    [ "$before" = --bundle ] && bundle=$word
    before=$word
done
case " $* " in
*" create "*) if grep -q FAIL_CREATE= "$bundle/config.json"; then exit 1; fi ;;
esac
exec runc "$@"
"#;

/// Options of an engine.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct DockerdOptions {
    /// Containers keep running while the engine is down.
    pub live_restore: bool,
    /// containerd runs as a separate daemon, as on most hosts. Otherwise it is a child of the
    /// engine and dies with it.
    pub separate_containerd: bool,
}

/// A running engine.
pub struct Dockerd {
    dir: TempDir,
    options: DockerdOptions,
    containerd: Option<Child>,
    engine: Option<Child>,
}

impl Dockerd {
    /// Starts an engine that has the test image.
    ///
    /// # Errors
    /// If it does not respond in time.
    pub fn start(options: DockerdOptions) -> anyhow::Result<Dockerd> {
        ensure!(
            nix::unistd::geteuid().is_root(),
            "cannot start a Docker engine without root: run these tests as root"
        );
        let dir = tempfile::Builder::new().prefix("gd-engine-").tempdir()?;
        let runtime = dir.path().join("runtime");
        std::fs::write(&runtime, RUNTIME)?;
        std::fs::set_permissions(&runtime, Permissions::from_mode(0o755))?;
        let mut engine = Dockerd {
            dir,
            options,
            containerd: None,
            engine: None,
        };
        if options.separate_containerd {
            engine.containerd = Some(engine.launch_containerd()?);
        }
        engine.restart()?;
        engine.load_image()?;
        Ok(engine)
    }

    /// Returns its socket as `unix:///path`.
    pub fn socket(&self) -> String {
        format!("unix://{}", self.at("docker.sock").display())
    }

    fn at(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    /// Returns the log of the engine and its containerd.
    pub fn log(&self) -> String {
        std::fs::read_to_string(self.at("log")).unwrap_or_default()
    }

    /// Runs a `docker` command on this engine, and returns its standard output.
    ///
    /// # Errors
    /// If it fails, with its standard error.
    pub fn docker(&self, args: &[&str]) -> anyhow::Result<String> {
        docker(&self.socket(), args)
    }

    /// Restarts an engine that was killed, and waits until it responds.
    ///
    /// # Errors
    /// If it does not respond in time.
    pub fn restart(&mut self) -> anyhow::Result<()> {
        let _ = std::fs::remove_file(self.at("dockerd.pid"));
        self.engine = Some(self.launch_engine()?);
        eventually("the engine responds", || {
            self.docker(&["version"]).map(Some)
        })
        .with_context(|| self.log())?;
        Ok(())
    }

    /// Kills the engine with SIGKILL, and with it a containerd that is its child.
    ///
    /// # Errors
    /// If it is not running.
    pub fn kill(&mut self) -> anyhow::Result<()> {
        let mut engine = self.engine.take().context("the engine is not running")?;
        engine.kill()?;
        engine.wait()?;
        if self.options.separate_containerd {
            return Ok(());
        }
        // A new engine that still finds the old containerd would wait for it.
        let pid = std::fs::read_to_string(self.at("run/containerd/containerd.pid"))?;
        let process = Path::new("/proc").join(pid.trim());
        eventually("containerd has exited", || {
            Ok((!process.exists()).then_some(()))
        })
    }

    /// Sends the engine a signal.
    ///
    /// # Errors
    /// If it is not running.
    pub fn signal(&self, signal: Signal) -> anyhow::Result<()> {
        send(
            self.engine.as_ref().context("the engine is not running")?,
            signal,
        )
    }

    /// Sends the separate containerd a signal.
    ///
    /// # Errors
    /// If the engine has no separate containerd.
    pub fn signal_containerd(&self, signal: Signal) -> anyhow::Result<()> {
        let containerd = self.containerd.as_ref();
        send(
            containerd.context("the engine has no separate containerd")?,
            signal,
        )
    }

    /// Hides or restores the socket. While it is hidden, the engine runs but cannot be reached.
    ///
    /// # Errors
    /// If it is already in that state.
    pub fn hide_socket(&self, hide: bool) -> anyhow::Result<()> {
        self.rename("docker.sock", hide)
    }

    /// Hides or restores the container runtime. While it is hidden, the engine cannot start
    /// containers.
    ///
    /// # Errors
    /// If it is already in that state.
    pub fn hide_runtime(&self, hide: bool) -> anyhow::Result<()> {
        self.rename("runtime", hide)
    }

    fn rename(&self, name: &str, hide: bool) -> anyhow::Result<()> {
        let (visible, hidden) = (self.at(name), self.at(&format!("{name}.hidden")));
        let (from, to) = if hide {
            (visible, hidden)
        } else {
            (hidden, visible)
        };
        std::fs::rename(&from, to).with_context(|| from.display().to_string())
    }

    fn launch_containerd(&self) -> anyhow::Result<Child> {
        let at = |name: &str| self.at(name).display().to_string();
        let text = format!(
            "version = 2\nroot = {:?}\nstate = {:?}\n\
             disabled_plugins = [\"io.containerd.grpc.v1.cri\"]\n[grpc]\naddress = {:?}\n",
            at("containerd-root"),
            at("containerd-state"),
            at("containerd.sock")
        );
        let file = self.at("containerd.toml");
        std::fs::write(&file, text)?;
        let child = self.daemon("containerd").arg("--config").arg(file).spawn();
        let child = child.context("start containerd")?;
        eventually("containerd listens", || {
            Ok(self.at("containerd.sock").exists().then_some(()))
        })?;
        Ok(child)
    }

    fn launch_engine(&self) -> anyhow::Result<Child> {
        let at = |name: &str| self.at(name).display().to_string();
        let mut command = self.daemon("dockerd");
        command
            .args(["--host", &self.socket(), "--pidfile", &at("dockerd.pid")])
            .args(["--data-root", &at("data"), "--exec-root", &at("run")])
            .args(["--add-runtime", &format!("faulty={}", at("runtime"))])
            .args(["--default-runtime", "faulty"])
            .args(["--bridge=none", "--iptables=false", "--ip6tables=false"])
            .args(["--ip-masq=false", "--ip-forward=false"]);
        if self.options.live_restore {
            command.arg("--live-restore");
        }
        if self.options.separate_containerd {
            command.args(["--containerd", &at("containerd.sock")]);
        }
        command.spawn().context("start dockerd")
    }

    fn daemon(&self, program: &str) -> Command {
        let path = std::env::var("PATH").unwrap_or_default();
        let mut command = Command::new(program);
        command
            .env("PATH", format!("{path}:/usr/sbin:/sbin"))
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(Stdio::null());
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.at("log"));
        if let Ok(log) = log {
            command.stderr(log);
        }
        command
    }

    fn load_image(&self) -> anyhow::Result<()> {
        let archive = self.at("image.tar").display().to_string();
        docker(&shared_engine()?, &["save", "--output", &archive, IMAGE])?;
        self.docker(&["load", "--input", &archive])?;
        Ok(())
    }
}

impl Drop for Dockerd {
    fn drop(&mut self) {
        let daemons = [&self.engine, &self.containerd];
        for daemon in daemons.into_iter().flatten() {
            let _ = send(daemon, Signal::SIGCONT);
        }
        let containers = self.docker(&["ps", "--all", "--quiet"]).unwrap_or_default();
        for container in containers.split_whitespace() {
            let _ = self.docker(&["rm", "--force", container]);
        }
        // The agent's bridge network would remain.
        let _ = self.docker(&["network", "rm", "godocker"]);
        for daemon in [&mut self.engine, &mut self.containerd] {
            if let Some(mut daemon) = daemon.take() {
                let _ = send(&daemon, Signal::SIGTERM);
                let _ = daemon.wait();
            }
        }
        // Shims of a crashed engine may have been adopted by no other engine.
        for shim in shims(self.dir.path()) {
            let children = std::fs::read_to_string(format!("/proc/{shim}/task/{shim}/children"));
            let children = children.unwrap_or_default();
            let children = children
                .split_whitespace()
                .filter_map(|pid| pid.parse().ok());
            for pid in children.chain([shim]) {
                let _ = kill(Pid::from_raw(pid), Signal::SIGKILL);
            }
        }
        // Each crash leaves the data directory bind-mounted on itself once more.
        while nix::mount::umount(&self.at("data")).is_ok() {}
    }
}

/// Returns the shim processes of the engine in this directory.
fn shims(dir: &Path) -> Vec<i32> {
    let entries = std::fs::read_dir("/proc").into_iter().flatten().flatten();
    let pids = entries.filter_map(|entry| entry.file_name().to_str()?.parse::<i32>().ok());
    let dir = dir.display().to_string();
    let is_shim = |pid: &i32| {
        let line = std::fs::read(format!("/proc/{pid}/cmdline")).unwrap_or_default();
        let line = String::from_utf8_lossy(&line);
        line.contains("containerd-shim") && line.contains(&dir)
    };
    pids.filter(is_shim).collect()
}

fn send(child: &Child, signal: Signal) -> anyhow::Result<()> {
    Ok(kill(Pid::from_raw(child.id().cast_signed()), signal)?)
}

/// Runs a `docker` command on an engine, and returns its standard output.
///
/// # Errors
/// If it fails, with its standard error.
pub fn docker(socket: &str, args: &[&str]) -> anyhow::Result<String> {
    let output = Command::new("docker")
        .env_remove("DOCKER_HOST")
        .args(["--host", socket])
        .args(args)
        .stdin(Stdio::null())
        .output()
        .context("start docker")?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "docker {args:?}: {stderr}");
    Ok(String::from_utf8(output.stdout)?)
}
