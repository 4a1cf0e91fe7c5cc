//! Parser of `/proc/PID/mountinfo` (proc(5)).
//!
//! Reading it does not access the mounted file systems, so an unreachable file server cannot block
//! it.

use std::fs::File;
use std::io::Read;
use std::os::unix::ffi::OsStringExt;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use rustix::event::{PollFd, PollFlags, Timespec, poll};

use crate::error::PathError;
use crate::limits::MOUNTINFO_BYTES_MAX;

const PATH: &str = "/proc/thread-self/mountinfo";
const FSTAB: &str = "/etc/fstab";
/// The kernel reports each mount and unmount, but not that a folder above one was renamed.
const READING_AGE_MAX: Duration = Duration::from_millis(200);

/// A mounted file system.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FileSystem {
    /// Where it is mounted.
    pub point: PathBuf,
    /// Its major and minor number, which all its mounts share.
    pub device: String,
    /// Its directory that is seen there.
    pub root: PathBuf,
    /// Its type, such as `ext4`.
    pub kind: String,
    /// Its device or server.
    pub source: String,
    /// True if another user than root has mounted it, with FUSE.
    pub is_of_user: bool,
    /// True for a directory of autofs whose entries are mounted at their first use.
    pub is_indirect_map: bool,
}

/// The mounted file systems, which are read again only after a change.
#[derive(Default)]
pub struct MountTable {
    reading: Option<Reading>,
    expected: Option<Expected>,
}

struct Expected {
    /// The size and the time of the file that names them.
    version: Option<(u64, SystemTime)>,
    at: Instant,
    points: Arc<[PathBuf]>,
}

struct Reading {
    changes: File,
    at: Instant,
    mounted: Arc<[FileSystem]>,
}

impl FileSystem {
    /// Those that the current thread sees, in the order in which they were mounted.
    ///
    /// # Errors
    /// If `/proc` cannot be read.
    pub fn mounted() -> Result<Vec<FileSystem>, PathError> {
        read_lines(|line| {
            let mut fields = line.split(|byte| *byte == b' ');
            let device = String::from_utf8_lossy(fields.nth(2)?).into();
            let root = to_path(fields.next()?);
            let point = to_path(fields.next()?);
            let mut rest = fields
                .skip_while(|field| *field != b"-")
                .map(String::from_utf8_lossy);
            let kind = rest.nth(1)?;
            let source = rest.next()?;
            let options = rest.next()?;
            Some(FileSystem {
                point,
                device,
                root,
                is_indirect_map: kind == "autofs"
                    && options.split(',').any(|option| option == "indirect"),
                kind: kind.into(),
                source: source.into(),
                is_of_user: options
                    .split(',')
                    .filter_map(|option| option.strip_prefix("user_id="))
                    .any(|uid| uid != "0"),
            })
        })
    }

    fn expected_points() -> Vec<PathBuf> {
        let table = std::fs::read_to_string(FSTAB).unwrap_or_default();
        let points = table.lines().filter_map(|line| {
            let mut fields = line.split_whitespace();
            let (source, point, options) = (
                fields.next()?,
                fields.next()?,
                fields.nth(1).unwrap_or_default(),
            );
            (!source.starts_with('#') && options.split(',').all(|option| option != "noauto"))
                .then(|| to_path(point.as_bytes()))
        });
        points.collect()
    }
}

impl MountTable {
    /// Like [`FileSystem::mounted`].
    ///
    /// # Errors
    /// If `/proc` cannot be read.
    pub fn current(&mut self) -> Result<Arc<[FileSystem]>, PathError> {
        if let Some(known) = self.reading.as_ref().filter(|known| known.is_current()) {
            return Ok(known.mounted.clone());
        }
        self.reading = None;
        // Opened first, so that it reports each change after the reading.
        let changes = File::open(PATH).map_err(unreadable)?;
        let known = Reading {
            changes,
            at: Instant::now(),
            mounted: FileSystem::mounted()?.into(),
        };
        Ok(self.reading.insert(known).mounted.clone())
    }

    /// The mount points that `/etc/fstab` has mounted at each boot.
    pub fn expected_points(&mut self) -> Arc<[PathBuf]> {
        let file = std::fs::metadata(FSTAB).ok();
        let version = file.and_then(|file| Some((file.len(), file.modified().ok()?)));
        self.expected
            .take_if(|known| known.version != version || known.at.elapsed() >= READING_AGE_MAX);
        let known = self.expected.get_or_insert_with(|| Expected {
            version,
            at: Instant::now(),
            points: FileSystem::expected_points().into(),
        });
        known.points.clone()
    }
}

impl Reading {
    fn is_current(&self) -> bool {
        let mut changes = [PollFd::new(&self.changes, PollFlags::PRI)];
        self.at.elapsed() < READING_AGE_MAX
            && poll(&mut changes, Some(&Timespec::default())) == Ok(0)
    }
}

fn unreadable(source: std::io::Error) -> PathError {
    PathError::System {
        what: "read",
        path: PATH.into(),
        source,
    }
}

fn to_path(field: &[u8]) -> PathBuf {
    std::ffi::OsString::from_vec(unescape(field)).into()
}

/// Reads the mount points that the current thread sees.
pub(crate) fn mount_points() -> Result<Vec<Vec<u8>>, PathError> {
    read_lines(parse_line)
}

fn read_lines<T>(parse: fn(&[u8]) -> Option<T>) -> Result<Vec<T>, PathError> {
    let mut text = Vec::new();
    let mut file = File::open(PATH)
        .map_err(unreadable)?
        .take(MOUNTINFO_BYTES_MAX);
    file.read_to_end(&mut text).map_err(unreadable)?;
    Ok(text
        .split(|byte| *byte == b'\n')
        .filter_map(parse)
        .collect())
}

fn parse_line(line: &[u8]) -> Option<Vec<u8>> {
    line.split(|byte| *byte == b' ').nth(4).map(unescape)
}

/// Decodes the octal escapes of the kernel (`\040`).
fn unescape(field: &[u8]) -> Vec<u8> {
    let mut bytes = Vec::with_capacity(field.len());
    let mut index = 0;
    while index < field.len() {
        let escaped =
            (field[index] == b'\\').then(|| field.get(index + 1..index + 4).and_then(octal));
        match escaped.flatten() {
            Some(byte) => {
                bytes.push(byte);
                index += 4;
            }
            None => {
                bytes.push(field[index]);
                index += 1;
            }
        }
    }
    bytes
}

fn octal(digits: &[u8]) -> Option<u8> {
    digits.iter().try_fold(0_u8, |byte, digit| {
        let digit = digit.checked_sub(b'0').filter(|digit| *digit < 8)?;
        byte.checked_mul(8)?.checked_add(digit)
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn line_is_parsed() {
        let line = br"36 35 98:0 /mnt\0401 /run/a\134b\012 rw,noatime shared:1 - ext4 /dev/root rw";
        let found = parse_line(line).unwrap();
        assert_eq!(found, b"/run/a\\b\n");
        assert_eq!(parse_line(b""), None);
        assert_eq!(unescape(br"a\9\77"), br"a\9\77");
    }
}
