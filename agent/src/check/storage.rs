//! Checks of the data directory (free space, fsync latency) and of the shared storage for job
//! directories.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::sys::statvfs::{FsFlags, statvfs};
use worker::AttemptDirs;

use super::result::CheckResult;
use crate::config::{Config, RuntimeChoice};
use crate::identity::DataDir;

/// Minimum free space for the Raft log and the jobs' output.
const FREE_BYTES_MIN: u64 = 5 << 30;
/// Number of measured fsyncs.
const SYNCS: usize = 50;
/// Bytes per fsync: about one log entry.
const SYNC_BYTES: usize = 4 << 10;
/// Median latency above which every submission is slow.
const SYNC_SLOW: Duration = Duration::from_millis(10);
/// Median latency above which heads would lose their leader without need.
const SYNC_BAD: Duration = Duration::from_millis(100);

pub(super) fn run(data_dir: &Path) -> Vec<CheckResult> {
    let dir = nearest_existing(data_dir);
    vec![free_space(&dir), sync(&dir)]
}

/// Checks that job directories can be created on the configured shared storage.
pub(super) async fn shared(config: &Config) -> Option<CheckResult> {
    let name = "shared storage";
    let runs_jobs = config.runtime.kind != RuntimeChoice::None;
    let root = config.storage.shared_dir().filter(|_| runs_jobs)?;
    let detail = root.display().to_string();
    let dir = DataDir(config.node.data_dir.clone());
    let Ok(cluster) = dir.cluster() else {
        if !root.is_dir() {
            let detail = format!("storage.shared_dir: {detail} does not exist");
            return Some(CheckResult::fail(name, detail, "mount it"));
        }
        let detail =
            format!("{detail}: cannot check the owning cluster before this node has joined");
        return Some(CheckResult::warn(
            name,
            detail,
            "join the cluster, then check again",
        ));
    };
    let storage = AttemptDirs::new(dir.attempts(), cluster).with_shared(Some(root));
    Some(match storage.probe().await {
        Ok(()) => CheckResult::ok(
            name,
            format!("{detail} belongs to this cluster and is writable"),
        ),
        Err(error) => {
            let hint = "fix it, or empty storage.shared_dir to use the local disk; jobs cannot \
                run until then";
            CheckResult::fail(name, error.to_string(), hint)
        }
    })
}

/// Returns the directory, or its nearest parent that exists.
fn nearest_existing(dir: &Path) -> PathBuf {
    let existing = dir.ancestors().find(|path| path.is_dir());
    existing.unwrap_or(Path::new("/")).to_path_buf()
}

fn free_space(dir: &Path) -> CheckResult {
    let name = "disk space";
    let stat = match statvfs(dir) {
        Ok(stat) => stat,
        Err(error) => {
            let detail = format!("{}: {error}", dir.display());
            return CheckResult::fail(name, detail, "choose another node.data_dir");
        }
    };
    if stat.flags().contains(FsFlags::ST_NOEXEC) {
        let detail = format!("{} is mounted with noexec", dir.display());
        let hint = "mount it with exec, or choose another node.data_dir: jobs start from there";
        return CheckResult::fail(name, detail, hint);
    }
    let free = stat.blocks_available().saturating_mul(stat.fragment_size());
    let detail = format!("{} MiB free in {}", free >> 20, dir.display());
    if free < FREE_BYTES_MIN {
        let hint = format!(
            "free some space: at least {} MiB are recommended for the Raft log and output",
            FREE_BYTES_MIN >> 20
        );
        return CheckResult::warn(name, detail, hint);
    }
    CheckResult::ok(name, detail)
}

fn sync(dir: &Path) -> CheckResult {
    let name = "disk sync";
    let times = match time_syncs(dir) {
        Ok(times) => times,
        Err(error) => {
            let detail = format!("cannot write in {}: {error}", dir.display());
            return CheckResult::fail(name, detail, "make node.data_dir writable for goagent");
        }
    };
    let (median, worst) = (times[times.len() / 2], times[times.len() - 1]);
    let detail = format!(
        "{:.1} ms to sync {} KiB (median of {SYNCS}), {:.1} ms maximum",
        median.as_secs_f64() * 1e3,
        SYNC_BYTES >> 10,
        worst.as_secs_f64() * 1e3
    );
    if median > SYNC_BAD {
        CheckResult::fail(name, detail, "put node.data_dir on a local SSD")
    } else if median > SYNC_SLOW {
        CheckResult::warn(name, detail, "put node.data_dir of heads on a local SSD")
    } else {
        CheckResult::ok(name, detail)
    }
}

/// Measures fsync latencies. Returns them in ascending order.
fn time_syncs(dir: &Path) -> io::Result<Vec<Duration>> {
    let path = dir.join(format!(".godocker-check-{}", std::process::id()));
    let mut file = File::create_new(&path)?;
    let mut times = Vec::with_capacity(SYNCS);
    let timed = (0..SYNCS).try_for_each(|_| {
        file.write_all(&[0; SYNC_BYTES])?;
        let started = Instant::now();
        file.sync_data()?;
        times.push(started.elapsed());
        Ok(())
    });
    let removed = std::fs::remove_file(&path);
    timed.and(removed)?;
    times.sort_unstable();
    Ok(times)
}
