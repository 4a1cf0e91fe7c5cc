//! Detects what a task has left in the parts of its container that the next task would share: the
//! writable layer, the image's volumes, and the network namespace.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use super::profile::Unsupported;
use crate::small_file;

/// Most files in the writable parts of a new container. Each is checked after every task.
const FILES_MAX: usize = 256;

/// The shared state of a container before its first task.
#[derive(Debug)]
pub(super) struct Baseline {
    /// Parents before their children.
    files: Vec<(PathBuf, Version)>,
    /// The sockets of its network namespace, and their counters.
    sockets: Option<(Sockets, Vec<String>)>,
}

/// The files that list the sockets of a network namespace.
#[derive(Debug)]
struct Sockets {
    /// For IPv4, and for IPv6 if the kernel has it.
    counters: Vec<File>,
    unix: File,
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
            let sockets = Sockets::open(Path::new(&format!("/proc/{pid}/net")))?;
            sockets.read().map(|counters| (sockets, counters))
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
            |(sockets, before): &(Sockets, _)| sockets.read().is_ok_and(|now| now == *before);
        self.files.iter().all(is_unchanged) && self.sockets.iter().all(has_same_sockets)
    }
}

fn version(metadata: &fs::Metadata) -> Version {
    (metadata.ino(), metadata.ctime(), metadata.ctime_nsec())
}

impl Sockets {
    fn open(net_dir: &Path) -> io::Result<Sockets> {
        let mut counters = vec![File::open(net_dir.join("sockstat"))?];
        counters.extend(File::open(net_dir.join("sockstat6")));
        let unix = File::open(net_dir.join("unix"))?;
        Ok(Sockets { counters, unix })
    }

    /// The counters of TCP sockets that are in use or in `TIME_WAIT`. They outlive their process,
    /// and occupy its ports. And the first Unix sockets, of which a new container has none: one
    /// that was sent to itself keeps any descriptors open until the kernel collects it.
    fn read(&self) -> io::Result<Vec<String>> {
        let texts = self.counters.iter().map(small_file::read_text);
        let text = texts.collect::<io::Result<String>>()?;
        let lines = text.lines().filter(|line| line.starts_with("TCP"));
        let words: Vec<&str> = lines.flat_map(str::split_whitespace).collect();
        // The other counters are those of the whole host.
        let own = words
            .windows(2)
            .filter(|it| matches!(it[0], "inuse" | "tw"));
        let unix = small_file::read_text(&self.unix)?;
        Ok(own.map(|pair| pair[1].to_owned()).chain([unix]).collect())
    }
}
