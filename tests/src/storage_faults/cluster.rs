//! A cluster for storage fault injection: three heads, each with its data directory on its own
//! disk, and two workers with the mock runtime.

use std::collections::BTreeMap;
use std::os::unix::fs::symlink;
use std::path::PathBuf;
use std::sync::Arc;

use anyhow::Context;
use nix::sys::signal::Signal;
use tempfile::TempDir;
use tokio::runtime::Runtime;

use super::disk::{self, Disk};
use super::stale_runs;
use crate::client::Client;
use crate::cluster::{Cluster, Layout};
use crate::robustness::env::RobustnessEnv;

/// Frequent snapshots and log purges, so that power losses also hit those.
const ENV: [(&str, &str); 2] = [
    ("GODOCKER_RAFT__SNAPSHOT_THRESHOLD", "200"),
    ("GODOCKER_RAFT__TRAILING_LOGS", "100"),
];

/// The cluster and its disks.
pub struct DiskFaultCluster {
    /// Declared first, so that the processes exit before their disks are unmounted.
    pub nodes: Cluster,
    disks: BTreeMap<String, Disk>,
    /// Contains all files.
    root: TempDir,
}

/// Disk sizes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Sizes {
    /// Size of each disk.
    pub disk_mib: u64,
    /// Space that each head reserves.
    pub min_free_mib: u64,
}

impl Default for Sizes {
    fn default() -> Self {
        Sizes {
            disk_mib: 1_024,
            min_free_mib: 16,
        }
    }
}

/// Starts a cluster under load.
///
/// # Errors
/// If it does not start.
pub fn open(sizes: Sizes) -> anyhow::Result<RobustnessEnv<DiskFaultCluster>> {
    let cluster = DiskFaultCluster::start(sizes)?;
    // Frequent segments of the history, so that faults also hit those.
    let args = ["admin", "policy", "set", "--history-segment-size", "32K"];
    cluster.nodes.goctl(&args)?;
    let client = Client::for_admin(&cluster.nodes)?;
    let runtime = Arc::new(Runtime::new()?);
    let log_dir = tempfile::tempdir_in(cluster.root.path())?;
    let execution_log = cluster.execution_log();
    Ok(RobustnessEnv::start(
        cluster,
        client,
        runtime,
        log_dir,
        execution_log,
    ))
}

impl DiskFaultCluster {
    fn start(sizes: Sizes) -> anyhow::Result<DiskFaultCluster> {
        disk::isolate_mounts()?;
        let root = stale_runs::fresh_dir()?;
        let dir = tempfile::tempdir_in(root.path())?;
        let cluster = dir.path().join("cluster");
        std::fs::create_dir(&cluster)?;
        let mut disks = BTreeMap::new();
        for number in 1..=3 {
            let name = format!("head-{number}");
            let disk = Disk::create(root.path().join(&name), sizes.disk_mib)?;
            // A symlink, so that removing the cluster's directory does not touch the mount point.
            symlink(disk.path(), cluster.join(&name))?;
            disks.insert(name, disk);
        }
        let execution_log = root.path().join("execution.log");
        let args = ["--cpus", "64", "--log", "warn", "--mock-trace"];
        let mut extra_args = args.map(str::to_owned).to_vec();
        extra_args.push(execution_log.display().to_string());
        let layout = Layout {
            heads: 3,
            workers: 2,
            runtime: "mock",
            extra_args,
        };
        let reserve = sizes.min_free_mib.to_string();
        let env = [
            &ENV[..],
            &[("GODOCKER_RAFT__MIN_FREE_MIB", reserve.as_str())],
        ]
        .concat();
        Ok(DiskFaultCluster {
            nodes: Cluster::start_in(dir, &layout, &env)?,
            disks,
            root,
        })
    }

    fn execution_log(&self) -> PathBuf {
        self.root.path().join("execution.log")
    }

    /// Returns a head's disk.
    ///
    /// # Errors
    /// If there is no such head.
    pub fn disk(&self, head: &str) -> anyhow::Result<&Disk> {
        self.disks
            .get(head)
            .with_context(|| format!("{head} has no disk"))
    }

    /// Returns the names of the heads.
    pub fn heads(&self) -> Vec<String> {
        self.disks.keys().cloned().collect()
    }

    /// Simulates a power loss of these heads: stops all of them with SIGSTOP, drops their unsynced
    /// data, and kills them.
    ///
    /// # Errors
    /// If one of them has already exited.
    pub fn power_off(&mut self, heads: &[String]) -> anyhow::Result<()> {
        for head in heads {
            self.nodes.signal(head, Signal::SIGSTOP)?;
        }
        for head in heads {
            self.disk(head)?.shut_down()?;
        }
        for head in heads {
            self.nodes.kill(head)?;
        }
        Ok(())
    }

    /// Remounts the disks of these heads and restarts them.
    ///
    /// # Errors
    /// If a disk cannot be mounted.
    pub fn power_on(&mut self, heads: &[String]) -> anyhow::Result<()> {
        for head in heads {
            self.disk(head)?.remount()?;
            self.nodes.restart(head)?;
        }
        Ok(())
    }

    /// True if a head is stopped, at a failpoint or by a signal.
    ///
    /// # Errors
    /// If its process has exited.
    pub fn is_stopped(&self, head: &str) -> anyhow::Result<bool> {
        let pid = self.nodes.node(head)?.pid;
        let stat = std::fs::read_to_string(format!("/proc/{pid}/stat"))
            .with_context(|| format!("{head} has exited: {}", self.log_tail(head)))?;
        let (_, rest) = stat.rsplit_once(')').context("invalid /proc/PID/stat")?;
        Ok(rest.trim_start().starts_with('T'))
    }

    /// Returns the end of a head's log.
    pub fn log_tail(&self, head: &str) -> String {
        let log = self.nodes.log_of(head);
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(12)..].join("\n")
    }

    /// Checks every file system, with its head stopped meanwhile, one after the other.
    ///
    /// # Errors
    /// If a file system has errors.
    pub fn check_disks(&mut self) -> anyhow::Result<()> {
        for head in self.heads() {
            self.nodes.kill(&head)?;
            self.disk(&head)?.check()?;
            self.nodes.restart(&head)?;
        }
        Ok(())
    }
}
