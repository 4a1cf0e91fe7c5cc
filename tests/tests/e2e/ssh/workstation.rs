//! The machine of a user with a registered key and a running job.

use std::collections::BTreeMap;
use std::fs::{File, Permissions};
use std::net::SocketAddr;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Stdio};

use anyhow::{Context, ensure};
use tempfile::TempDir;
use tests::cluster::{TIMEOUT, binary};
use tests::live_cluster::{LiveCluster, Program, TestJob};
use tests::ports::free_address;
use tests::robustness::is_idle_host;

/// What the user had in `~/.ssh/config`. `head` is one head, without the proxy command.
const CONFIG: &str = "Host head
    HostName 127.0.0.1
    HostKeyAlias godocker
    UserKnownHostsFile ${HOME}/.ssh/goctl/go.known_hosts
    StrictHostKeyChecking yes
Host *
    IdentityFile ${KEY}
    IdentitiesOnly yes
    BatchMode yes
";

const SETUP: &str = "ssh-keygen -q -N '' -t ed25519 -f $KEY
    goctl key add $KEY.pub >/dev/null; goctl ssh-config --write >/dev/null";

const ADD_BOB: &str = r#"once=$(goctl admin user create bob --shared-uid 2>/dev/null)
    export GOCTL_CONFIG=$PWD/bob.toml; ssh-keygen -q -N '' -t ed25519 -f $BOB_KEY
    printf '%s\n' $once 'the new password' |
        goctl login $URL --ca-file $CA -u bob --password-stdin >/dev/null
    goctl key add $BOB_KEY.pub >/dev/null
    goctl submit -q --cpu 0.1 --mem 64M -- sleep 3600"#;

/// A home directory, and the variables of the scripts: `JOB` serves HTTP on its port `PORT`, `KEY`
/// is the key that `ssh` uses, `SSH_PORT` is the port of `head`, and `SOCKS` a free address.
pub(super) struct Workstation {
    home: TempDir,
    variables: BTreeMap<&'static str, String>,
}

impl Workstation {
    pub(super) fn new(live: &LiveCluster) -> anyhow::Result<Workstation> {
        let port = free_address()?.port();
        let server = format!("echo hello >index.html; exec busybox httpd -f -p 127.0.0.1:{port}");
        let job = live.submit(&TestJob {
            args: &["--cpu", "2", "--mem", "256M"],
            program: Program::Script(&server),
        })?;
        let mut user = Workstation {
            home: tempfile::tempdir()?,
            variables: BTreeMap::new(),
        };
        let home = user.home.path().to_owned();
        install_clients(&home)?;
        let path = format!("{}/bin:{}", home.display(), std::env::var("PATH")?);
        user.set("PATH", &path);
        user.set("HOME", &home.display());
        user.set("KEY", &home.join("key").display());
        let config = live.cluster.path().join("goctl.toml");
        user.set("GOCTL_CONFIG", &config.display());
        user.set("JOB", &job);
        user.set("PORT", &port);
        user.set("SOCKS", &free_address()?);
        user.use_head(live, "head-1")?;
        user.check(SETUP, "")?;
        live.wait_running(job)?;
        Ok(user)
    }

    pub(super) fn set(&mut self, name: &'static str, value: &dyn ToString) {
        self.variables.insert(name, value.to_string());
    }

    pub(super) fn get(&self, name: &str) -> &str {
        &self.variables[name]
    }

    /// Makes the host `head` mean this head.
    pub(super) fn use_head(&mut self, live: &LiveCluster, name: &str) -> anyhow::Result<()> {
        let head = live.cluster.node(name)?;
        let config = agent::config::Config::read(&head.config, true, std::iter::empty())?;
        let address: SocketAddr = config.node.ssh_address().context("no gateway")?;
        self.set("SSH_PORT", &address.port());
        self.set("URL", head.api.as_ref().context("no API address")?);
        self.set("CA", &head.data_dir.join("tls/ca.crt").display());
        Ok(())
    }

    /// Creates another user, with the key `BOB_KEY` and the running job `BOB_JOB`.
    pub(super) fn add_bob(&mut self, live: &LiveCluster) -> anyhow::Result<()> {
        self.set("BOB_KEY", &self.home.path().join("bob").display());
        let (output, errors) = self.run(ADD_BOB)?;
        let job = output.trim().parse::<u64>().context(errors)?;
        self.set("BOB_JOB", &job);
        live.wait_running(job)
    }

    /// Runs a Bash script in a new directory, and compares its standard output.
    pub(super) fn check(&self, script: &str, expected: &str) -> anyhow::Result<()> {
        let (output, errors) = self.run(script)?;
        ensure!(
            output == expected,
            "{script}\nprinted {output:?} instead of {expected:?}, and:\n{errors}"
        );
        Ok(())
    }

    /// Returns standard output and error. They are files, which background processes may keep open.
    fn run(&self, script: &str) -> anyhow::Result<(String, String)> {
        let dir = tempfile::tempdir_in(self.home.path())?;
        let (stdout, stderr) = (dir.path().join(".out"), dir.path().join(".err"));
        // The long runs of packaging/robustness.sh have the timeout of nextest.
        let seconds = if is_idle_host() { 0 } else { TIMEOUT.as_secs() };
        Command::new("timeout")
            .args([&seconds.to_string(), "bash", "-c", script])
            .current_dir(dir.path())
            .envs(&self.variables)
            .env_remove("SSH_AUTH_SOCK")
            .stdin(Stdio::null())
            .stdout(File::create(&stdout)?)
            .stderr(File::create(&stderr)?)
            .status()?;
        let read = std::fs::read_to_string;
        Ok((read(&stdout)?, read(&stderr)?))
    }
}

/// Creates `~/.ssh/config`, and in `~/bin` clients that use it: OpenSSH ignores `HOME`.
fn install_clients(home: &Path) -> anyhow::Result<()> {
    std::fs::create_dir(home.join(".ssh"))?;
    std::fs::write(home.join(".ssh/config"), CONFIG)?;
    std::fs::create_dir(home.join("bin"))?;
    std::os::unix::fs::symlink(binary("goctl")?, home.join("bin/goctl"))?;
    for client in ["ssh", "scp", "sftp"] {
        let path = home.join("bin").join(client);
        let options = "-F ~/.ssh/config -o Port=$SSH_PORT";
        std::fs::write(
            &path,
            format!("#!/bin/sh\nexec /usr/bin/{client} {options} \"$@\"\n"),
        )?;
        std::fs::set_permissions(&path, Permissions::from_mode(0o755))?;
    }
    Ok(())
}
