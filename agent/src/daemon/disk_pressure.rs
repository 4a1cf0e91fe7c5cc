//! Disk pressure on a head. Below the reserve the leader accepts no new jobs, because accepted ones
//! must still be finished and the head must be able to restart. It also transfers leadership, since
//! another head may have more free space.
//!
//! A node that failed because of a full disk restarts only once there is free space again.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use nix::sys::statvfs::statvfs;

use crate::error::AgentError;

/// Interval of the check. The log writes at most a few hundred mebibytes per interval.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
/// Minimum time between two leadership transfers: all heads may be short of space.
const TRANSFER_INTERVAL: Duration = Duration::from_secs(30);
/// A storage error with less free space than this is treated as ENOSPC: RocksDB preallocates files
/// of this size.
const FULL_MIB: u64 = 64;
/// Free space needed to restart. Each of the two RocksDB databases preallocates its write-ahead log
/// and flushes the previous one first; much of that is freed when the node exits.
const RESUME_MIB: u64 = 160;

/// Reports disk pressure to Raft whenever it begins or ends. Never returns.
pub(super) async fn watch(min_free_mib: u64, dir: PathBuf, raft: raft::RaftNode) {
    let mut under_pressure = false;
    let mut last_transfer: Option<Instant> = None;
    loop {
        // statvfs reads no data; if it fails, the last result stays.
        if let Some(free_mib) = free_mib(&dir) {
            let below_reserve = free_mib < min_free_mib;
            if below_reserve != under_pressure {
                raft.set_disk_pressure(below_reserve);
                under_pressure = below_reserve;
                if below_reserve {
                    tracing::error!(
                        free_mib,
                        min_free_mib,
                        "disk pressure: accepting no new jobs"
                    );
                } else {
                    tracing::info!(free_mib, min_free_mib, "disk pressure ended");
                }
            }
        }
        if under_pressure
            && raft.is_leading()
            && last_transfer.is_none_or(|at| at.elapsed() >= TRANSFER_INTERVAL)
        {
            last_transfer = Some(Instant::now());
            // Fails if there is no other head that is up to date.
            if let Err(error) = raft.transfer_leadership(None).await {
                tracing::debug!(%error, "leadership transfer failed");
            }
        }
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

/// Turns a storage error into [`AgentError::DiskFull`] if almost no space is left.
pub(super) fn classify_enospc(error: AgentError, dir: &Path) -> AgentError {
    let full = error.is_storage_error() && free_mib(dir).is_some_and(|free| free < FULL_MIB);
    if full {
        AgentError::DiskFull {
            path: dir.to_owned(),
            source: Box::new(error),
        }
    } else {
        error
    }
}

/// Waits until there is enough free space to restart.
pub(super) async fn wait_for_space(dir: &Path) {
    tracing::error!(dir = %dir.display(), "disk full: restarting when {RESUME_MIB} MiB are free");
    while free_mib(dir).is_none_or(|free| free < RESUME_MIB) {
        tokio::time::sleep(CHECK_INTERVAL).await;
    }
}

fn free_mib(dir: &Path) -> Option<u64> {
    let stat = statvfs(dir).ok()?;
    Some(stat.blocks_available().saturating_mul(stat.fragment_size()) >> 20)
}
