//! Detects what a task has left in the parts of its container that the next task would share: the
//! writable layer, the image's volumes, and the network namespace.

use std::fs;
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::profile::Unsupported;

/// Most files in the writable parts of a new container. Each is checked after every task.
const FILES_MAX: usize = 256;

/// The shared state of a container before its first task.
#[derive(Debug)]
pub(super) struct Baseline {
    /// Parents before their children.
    files: Vec<(PathBuf, Version)>,
    /// The file with the socket counters of its network namespace, and their values.
    sockets: Option<(PathBuf, Vec<String>)>,
}

/// Inode and time of its last change. A new entry changes the time of its directory, and no user
/// can set that time.
type Version = (u64, i64, i64);

impl Baseline {
    /// Records the files in and below `paths`, and the sockets of the network namespace of `pid`.
    /// Blocking.
    pub(super) fn take(paths: &[PathBuf], pid: Option<u32>) -> Result<Baseline, Unsupported> {
        let unreadable = |error| format!("the container's files cannot be read: {error}");
        let (mut files, mut remaining) = (Vec::new(), paths.to_vec());
        while let Some(path) = remaining.pop() {
            if files.len() + remaining.len() >= FILES_MAX {
                return Err(format!("the image's volumes have over {FILES_MAX} files"));
            }
            let metadata = fs::symlink_metadata(&path).map_err(unreadable)?;
            if metadata.is_dir() {
                for entry in fs::read_dir(&path).map_err(unreadable)?.take(FILES_MAX) {
                    remaining.push(entry.map_err(unreadable)?.path());
                }
            }
            files.push((path, version(&metadata)));
        }
        let sockets = pid.map(|pid| {
            let path = PathBuf::from(format!("/proc/{pid}/net"));
            socket_counters(&path).map(|counters| (path, counters))
        });
        let sockets = sockets.transpose().map_err(unreadable)?;
        Ok(Baseline { files, sockets })
    }

    /// True if nothing has changed. Call it only while no task runs. Blocking.
    pub(super) fn is_current(&self) -> bool {
        let is_unchanged = |(path, before): &(PathBuf, Version)| {
            fs::symlink_metadata(path).is_ok_and(|now| version(&now) == *before)
        };
        let has_same_sockets =
            |(path, before): &(PathBuf, _)| socket_counters(path).is_ok_and(|now| now == *before);
        self.files.iter().all(is_unchanged) && self.sockets.iter().all(has_same_sockets)
    }
}

fn version(metadata: &fs::Metadata) -> Version {
    (metadata.ino(), metadata.ctime(), metadata.ctime_nsec())
}

/// The counters of TCP sockets that are in use or in `TIME_WAIT`. They outlive their process, and
/// occupy its ports. And the list of Unix sockets: one that was sent to itself keeps any
/// descriptors open until the kernel collects it.
fn socket_counters(net_dir: &Path) -> io::Result<Vec<String>> {
    let mut text = fs::read_to_string(net_dir.join("sockstat"))?;
    // Missing without IPv6.
    text += &fs::read_to_string(net_dir.join("sockstat6")).unwrap_or_default();
    let lines = text.lines().filter(|line| line.starts_with("TCP"));
    let words: Vec<&str> = lines.flat_map(str::split_whitespace).collect();
    // The other counters are those of the whole host.
    let own = words
        .windows(2)
        .filter(|it| matches!(it[0], "inuse" | "tw"));
    let unix = fs::read_to_string(net_dir.join("unix"))?;
    Ok(own.map(|pair| pair[1].to_owned()).chain([unix]).collect())
}
