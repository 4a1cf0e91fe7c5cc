//! The directory with the writable layer of a container, which the engine does not report for every
//! storage driver.

use std::fs::File;
use std::io::{BufRead, BufReader, Read};
use std::path::PathBuf;

/// Bytes read of a container's mount table. Its root is the first mount.
const MOUNTINFO_BYTES_MAX: u64 = 1 << 20;

/// Finds the writable layer by the container's first process. `None` if the root is not an overlay.
pub(crate) fn find(pid: u32) -> Option<PathBuf> {
    let mounts = File::open(format!("/proc/{pid}/mountinfo")).ok()?;
    let lines = BufReader::new(mounts.take(MOUNTINFO_BYTES_MAX)).lines();
    lines
        .map_while(Result::ok)
        .find_map(|line| upper_dir(&line))
}

/// Parses a line of mountinfo: the upper directory of an overlay mounted at `/`.
fn upper_dir(line: &str) -> Option<PathBuf> {
    let (mount, source) = line.split_once(" - ")?;
    let is_root = mount.split(' ').nth(4)? == "/";
    let mut source = source.split(' ');
    let is_overlay = source.next()? == "overlay";
    let mut options = source.nth(1)?.split(',');
    let upper = options.find_map(|option| option.strip_prefix("upperdir="))?;
    (is_root && is_overlay).then(|| upper.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writable_layer_is_the_upper_directory_of_the_root() {
        let line = |point: &str, kind: &str| {
            format!(
                "620 500 0:55 / {point} rw,relatime master:1 - {kind} overlay \
                 rw,lowerdir=/l/A:/l/B,upperdir=/var/lib/docker/overlay2/c/diff,workdir=/w"
            )
        };
        let layer = PathBuf::from("/var/lib/docker/overlay2/c/diff");
        assert_eq!(upper_dir(&line("/", "overlay")), Some(layer));
        assert_eq!(upper_dir(&line("/other", "overlay")), None);
        assert_eq!(upper_dir("36 35 98:0 / / rw - ext4 /dev/root rw"), None);
    }
}
