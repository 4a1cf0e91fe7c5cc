//! Podman for tests, with the example plugin. It runs in mount and network namespaces of the test,
//! with empty state, so the host's containers, firewall and bridges are not touched.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::{Context, ensure};
use nix::sched::{CloneFlags, unshare};

use crate::live_cluster::IMAGE;

/// Hides the host's state of Podman and systemd, and imports the archive `$1` as image `$2`. The
/// directory `$0` is for the images.
const SETUP: &str = r#"set -e
ip link set lo up
mkdir "$0/lib" "$0/cgroup"
# /sys shows the network devices of the namespace in which it was mounted.
mount --rbind /sys/fs/cgroup "$0/cgroup"
mount -t sysfs sysfs /sys
mount --move "$0/cgroup" /sys/fs/cgroup
mount --bind "$0/lib" /var/lib
mount -t tmpfs tmpfs /run
mount -t tmpfs tmpfs /dev/shm
mkdir /run/networks
printf '[engine]\ncgroup_manager="cgroupfs"\nevents_logger="none"\n' >/run/containers.conf
printf '[network]\nnetwork_config_dir="/run/networks"\n' >>/run/containers.conf
export CONTAINERS_CONF=/run/containers.conf
podman import --quiet --change 'CMD ["/bin/sh"]' "$1" "docker.io/$2""#;
/// The configuration that [`SETUP`] writes.
const CONFIG: (&str, &str) = ("CONTAINERS_CONF", "/run/containers.conf");

/// A Podman that has the test image.
pub struct Podman {
    dir: tempfile::TempDir,
}

impl Podman {
    /// Moves this thread, and all that it starts afterwards, into new namespaces.
    ///
    /// # Errors
    /// Without root or Podman.
    pub fn isolated() -> anyhow::Result<Podman> {
        let images = repository().join("packaging/images.sh");
        let archive = output(Command::new(images).args(["tar", IMAGE]))?;
        let namespaces = CloneFlags::CLONE_NEWNS | CloneFlags::CLONE_NEWNET;
        unshare(namespaces).context("create namespaces: run this as root")?;
        output(Command::new("mount").args(["--make-rprivate", "/"]))?;
        let dir = tempfile::tempdir()?;
        let mut setup = Command::new("sh");
        setup.args(["-c", SETUP]).arg(dir.path());
        output(setup.args([archive.trim(), IMAGE])).context("see packaging/setup.sh")?;
        let podman = Podman { dir };
        podman.wrap_plugin("")?;
        Ok(podman)
    }

    /// The value of `runtime.kind`.
    pub fn runtime(&self) -> String {
        format!("exec:{}", self.dir.path().join("plugin").display())
    }

    /// Kills the plugin. From now on, it runs these shell commands before the program `$example`.
    ///
    /// # Errors
    /// If the program cannot be written.
    pub fn wrap_plugin(&self, commands: &str) -> anyhow::Result<()> {
        let (dir, (name, value)) = (self.dir.path(), CONFIG);
        let example = repository().join("docs/examples/podman.py");
        let (new, pid_file) = (dir.join("new"), dir.join("pid"));
        let (example, pid) = (example.display(), pid_file.display());
        let script = format!(
            "#!/bin/sh\nexample='{example}'\n{commands}\necho $$ >'{pid}'\n\
             {name}={value} exec python3 \"$example\"\n"
        );
        fs::write(&new, script)?;
        fs::set_permissions(&new, Permissions::from_mode(0o755))?;
        fs::rename(new, dir.join("plugin"))?;
        if let Ok(pid) = fs::read_to_string(&pid_file) {
            fs::remove_file(pid_file)?;
            let pid = nix::unistd::Pid::from_raw(pid.trim().parse()?);
            nix::sys::signal::kill(pid, nix::sys::signal::Signal::SIGKILL)?;
        }
        Ok(())
    }

    /// Runs `podman`, and returns its output.
    ///
    /// # Errors
    /// If it fails.
    pub fn run(&self, args: &[&str]) -> anyhow::Result<String> {
        output(Command::new("podman").envs([CONFIG]).args(args))
    }
}

impl Drop for Podman {
    fn drop(&mut self) {
        let _ = self.run(&["rm", "--all", "--force", "--time=0"]);
        // Its mounts would keep the directory from being removed.
        let _ = nix::mount::umount2("/var/lib", nix::mount::MntFlags::MNT_DETACH);
    }
}

fn repository() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("..")
}

fn output(command: &mut Command) -> anyhow::Result<String> {
    let output = command.output().with_context(|| format!("{command:?}"))?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "{command:?}: {stderr}");
    Ok(String::from_utf8(output.stdout)?)
}
