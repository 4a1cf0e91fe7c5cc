//! Backups, and recovery from the loss of one head, of the quorum, and of all heads.

mod quorum;
mod restore;
mod rotation;
mod schedule;
mod uploads;

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt;
use std::process::{Command, Output};

use anyhow::{Context, ensure};
use tempfile::TempDir;
use tests::cluster::{Cluster, Layout, binary, eventually};
use tests::console::words;
use tests::live_cluster::tolerate_stalls;

use crate::fixture::wait_state;

const PASSPHRASE: &str = "correct horse battery staple\n";

/// A cluster with one worker, whose jobs record each start in a volume.
struct Site {
    cluster: Cluster,
    dir: TempDir,
}

impl Site {
    fn start(heads: u32) -> anyhow::Result<Site> {
        let cluster = Cluster::start(&Layout {
            heads,
            workers: 1,
            runtime: "process",
            extra_args: Vec::new(),
        })?;
        tolerate_stalls(&cluster)?;
        let dir = tempfile::tempdir()?;
        fs::set_permissions(dir.path(), Permissions::from_mode(0o755))?;
        let site = Site { cluster, dir };
        let volume = site.path("volume");
        fs::create_dir(&volume)?;
        fs::set_permissions(&volume, Permissions::from_mode(0o777))?;
        fs::write(site.path("passphrase"), PASSPHRASE)?;
        site.goctl(&format!(
            "admin volume set v --path {volume} --mount /mnt --rw"
        ))?;
        Ok(site)
    }

    fn path(&self, name: &str) -> String {
        self.dir.path().join(name).display().to_string()
    }

    fn goctl(&self, line: &str) -> anyhow::Result<String> {
        self.cluster.goctl(&words(line))
    }

    /// Runs `goctl`, which must fail with this text.
    fn goctl_fails(&self, line: &str, expected: &str) -> anyhow::Result<()> {
        fails(&self.cluster.goctl_output(&words(line))?, expected)
    }

    /// Runs `goagent` with the configuration of a node.
    fn goagent(&self, node: &str, line: &str) -> anyhow::Result<Output> {
        let mut command = Command::new(binary("goagent")?);
        command
            .arg("--config")
            .arg(&self.cluster.node(node)?.config);
        Ok(command.args(words(line)).output()?)
    }

    /// Submits a job that runs until [`Site::finish`].
    fn submit(&self, name: &str, options: &str) -> anyhow::Result<u64> {
        let script =
            format!("echo >>/mnt/{name}; until [ -e /mnt/{name}.end ]; do sleep 0.1; done");
        let line = format!("submit -q --cpu 0.1 --mem 32M -v v {options} -- sh -c");
        let args = [words(&line), vec![script.as_str()]].concat();
        Ok(self.cluster.goctl(&args)?.trim().parse()?)
    }

    /// Submits such a job, and waits until it runs.
    fn run(&self, name: &str) -> anyhow::Result<u64> {
        let id = self.submit(name, "")?;
        wait_state(&self.cluster, id, "running")?;
        Ok(id)
    }

    /// Lets a job exit, and waits until it has succeeded.
    fn finish(&self, name: &str, id: u64) -> anyhow::Result<()> {
        fs::write(self.path(&format!("volume/{name}.end")), "")?;
        wait_state(&self.cluster, id, "succeeded").map(drop)
    }

    /// How often a job has started.
    fn starts(&self, name: &str) -> usize {
        fs::read(self.path(&format!("volume/{name}"))).map_or(0, |lines| lines.len())
    }

    /// Waits until a head has restarted itself as a fenced one for the `count`-th time.
    fn wait_fenced(&self, head: &str, count: usize) -> anyhow::Result<()> {
        eventually(&format!("{head} is fenced"), || {
            let log = self.cluster.log_of(head);
            Ok((log.matches("fenced and only runs jobs").count() >= count).then_some(()))
        })?;
        let api = self.cluster.node(head)?.api.clone().context("no API")?;
        let connection = std::net::TcpStream::connect(api.trim_start_matches("https://"));
        ensure!(connection.is_err(), "{head} still serves the API");
        Ok(())
    }
}

fn succeeds(output: &Output) -> anyhow::Result<String> {
    ensure!(output.status.success(), "{output:?}");
    Ok(String::from_utf8(output.stdout.clone())?)
}

fn fails(output: &Output, expected: &str) -> anyhow::Result<()> {
    let stderr = String::from_utf8_lossy(&output.stderr);
    let is_expected = !output.status.success() && stderr.contains(expected);
    ensure!(is_expected, "expected `{expected}`: {output:?}");
    Ok(())
}
