//! Disk usage of a running attempt outside its job directory: files of its runtime, such as the
//! container's writable layer or `/tmp`, and deleted files that its processes still use. They
//! disappear with the attempt.
//!
//! Files on a tmpfs count as memory.

use std::collections::{BTreeMap, BTreeSet};
use std::fs::{self, Metadata};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use nix::sys::statfs::{HUGETLBFS_MAGIC, TMPFS_MAGIC, statfs};
use runtime::usage::processes::written_bytes;
use safepath::{Credentials, PathError, Root, file_usage};

use super::measured_usage::{MeasuredUsage, measured_usage};

/// Unit of `st_blocks`.
const BLOCK_BYTES: u64 = 512;
/// Maximum number of open and mapped files examined per attempt, which takes about one second. An
/// attempt with more is over its disk limit.
pub(super) const OPEN_FILES_MAX: usize = 1 << 19;

/// Measures the extra files of an attempt with these processes and mounts of its working directory.
pub(super) fn measured(
    pids: &BTreeSet<u32>,
    mount_points: &[PathBuf],
    ids: &Credentials,
    extra_files: &[PathBuf],
) -> Result<MeasuredUsage, PathError> {
    let mut usage = unlinked(pids, mount_points, OPEN_FILES_MAX);
    if usage.more {
        return Ok(usage);
    }
    for path in extra_files {
        usage.add(&extra_file_usage(path, ids)?);
    }
    Ok(usage)
}

/// Measures a file or directory; 0 if it was removed with its container, or if the engine is on
/// another machine.
fn extra_file_usage(path: &Path, ids: &Credentials) -> Result<MeasuredUsage, PathError> {
    match fs::symlink_metadata(path) {
        Ok(metadata) if metadata.is_dir() => match Root::open(path, ids.clone()) {
            Err(PathError::Missing(_)) => Ok(MeasuredUsage::default()),
            opened => measured_usage(&opened?),
        },
        Ok(metadata) if metadata.is_file() => Ok(MeasuredUsage {
            bytes: file_usage(path).unwrap_or(0),
            ..MeasuredUsage::default()
        }),
        Ok(_) | Err(_) => Ok(MeasuredUsage::default()),
    }
}

/// Measures deleted files that are open, mapped or mounted, counting each file once. The result is
/// incomplete if the processes have more than `max` open and mapped files.
fn unlinked(pids: &BTreeSet<u32>, mount_points: &[PathBuf], max: usize) -> MeasuredUsage {
    let mut usage = MeasuredUsage {
        written: written_bytes(pids),
        ..MeasuredUsage::default()
    };
    let mut files = BTreeMap::new();
    let mut examine = |path: &Path| {
        if let Ok(metadata) = fs::metadata(path)
            && is_unlinked(&metadata)
            && !is_in_memory(path)
            && !is_in_scratch(path, &metadata)
        {
            // The descriptor may have been closed since.
            let bytes = file_usage(path).unwrap_or(metadata.blocks().saturating_mul(BLOCK_BYTES));
            files.insert((metadata.dev(), metadata.ino()), bytes);
        }
    };
    for path in mount_points {
        examine(path);
    }
    let mut examined = 0;
    for pid in pids {
        let proc_dir = PathBuf::from(format!("/proc/{pid}"));
        // The entries of both are numbers. `maps` has paths, which a job can make any length.
        let dirs = ["fd", "map_files"].map(|dir| fs::read_dir(proc_dir.join(dir)));
        for entry in dirs.into_iter().flatten().flatten().flatten() {
            examined += 1;
            if examined > max {
                usage.more = true;
                return usage;
            }
            examine(&entry.path());
        }
    }
    usage.bytes = files.into_values().fold(0, u64::saturating_add);
    usage
}

fn is_unlinked(metadata: &Metadata) -> bool {
    metadata.is_file() && metadata.nlink() == 0
}

/// Scratch space has a limit of its own. The path alone is no proof, because an image may have it.
fn is_in_scratch(descriptor: &Path, metadata: &Metadata) -> bool {
    /// The major number of loop devices.
    const LOOP: u64 = 7;
    nix::sys::stat::major(metadata.dev()) == LOOP
        && fs::read_link(descriptor).is_ok_and(|path| path.starts_with(runtime::SCRATCH_DIR))
}

fn is_in_memory(path: &Path) -> bool {
    let kind = statfs(path).map(|stat| stat.filesystem_type());
    kind.is_ok_and(|kind| kind == TMPFS_MAGIC || kind == HUGETLBFS_MAGIC)
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use std::ffi::OsStr;
    use std::os::unix::ffi::OsStrExt;
    use std::process::Command;
    use std::time::{Duration, Instant};

    use super::*;

    #[test]
    fn too_many_open_files_are_reported_as_incomplete() {
        let own = [std::process::id()].into();
        assert!(!unlinked(&own, &[], OPEN_FILES_MAX).more);
        assert!(unlinked(&own, &[], 2).more);
    }

    #[test]
    fn mapped_deleted_file_counts_whatever_its_name_is() {
        // On a disk: files in memory do not count.
        let executable = std::env::current_exe().unwrap();
        let dir = tempfile::tempdir_in(executable.parent().unwrap()).unwrap();
        // A process maps its executable without having it open.
        let program = dir.path().join(OsStr::from_bytes(b"\xff\n"));
        let copied = Command::new("cp").arg("/bin/sleep").arg(&program).status();
        assert!(copied.unwrap().success());
        let mut child = Command::new(&program).arg("600").spawn().unwrap();
        fs::remove_file(&program).unwrap();
        let pids = [child.id()].into();
        // The program is mapped shortly after `spawn` returns.
        let started = Instant::now();
        let mut usage = unlinked(&pids, &[], OPEN_FILES_MAX);
        while usage.bytes == 0 && started.elapsed() < Duration::from_secs(60) {
            std::thread::yield_now();
            usage = unlinked(&pids, &[], OPEN_FILES_MAX);
        }
        child.kill().unwrap();
        child.wait().unwrap();
        assert!(usage.bytes >= 4 << 10, "{}", usage.bytes);
    }

    #[test]
    fn extra_files_and_directories_are_measured() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("hosts");
        fs::write(&file, vec![7; 300 << 10]).unwrap();
        let (uid, gid) = (nix::unistd::geteuid(), nix::unistd::getegid());
        let ids = Credentials::new(uid.as_raw().max(1), gid.as_raw().max(1), Vec::new()).unwrap();
        for path in [dir.path(), file.as_path()] {
            let usage = extra_file_usage(path, &ids).unwrap();
            assert!(
                usage.bytes >= 300 << 10,
                "{}: {}",
                path.display(),
                usage.bytes
            );
        }
        let missing = extra_file_usage(&dir.path().join("missing"), &ids).unwrap();
        assert_eq!(missing.bytes, 0);
    }
}
