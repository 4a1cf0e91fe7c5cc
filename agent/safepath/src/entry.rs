//! Metadata of a directory entry. Symbolic links are not followed.

use std::ffi::OsString;
use std::os::unix::ffi::OsStrExt;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustix::fs::Stat;

use crate::kind::Kind;
use crate::name::escape;

/// An entry of a directory.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Entry {
    /// The name as raw bytes, not necessarily UTF-8. See also [`Entry::escaped_name`].
    pub name: OsString,
    /// The file type.
    pub kind: Kind,
    /// Size in bytes.
    pub size: u64,
    /// Modification time.
    pub modified: SystemTime,
    /// Permission bits, including the set-id and sticky bits.
    pub mode: u32,
    /// The user id of the owner.
    pub uid: u32,
    /// The group id.
    pub gid: u32,
    /// Target of a symbolic link. Its owner can write anything there.
    pub target: Option<OsString>,
}

impl Entry {
    /// The name in readable form; see [`escape`].
    pub fn escaped_name(&self) -> String {
        escape(self.name.as_bytes())
    }

    pub(crate) fn new(name: OsString, stat: &Stat, target: Option<OsString>) -> Entry {
        Entry {
            name,
            kind: Kind::of(stat),
            size: size(stat),
            modified: modified(stat),
            mode: stat.st_mode & 0o7777,
            uid: stat.st_uid,
            gid: stat.st_gid,
            target,
        }
    }
}

pub(crate) fn size(stat: &Stat) -> u64 {
    u64::try_from(stat.st_size).unwrap_or(0)
}

/// The modification time, or 1970 if it is out of range.
pub(crate) fn modified(stat: &Stat) -> SystemTime {
    let seconds = Duration::from_secs(stat.st_mtime.unsigned_abs());
    let whole = if stat.st_mtime < 0 {
        UNIX_EPOCH.checked_sub(seconds)
    } else {
        UNIX_EPOCH.checked_add(seconds)
    };
    let rest = Duration::from_nanos(stat.st_mtime_nsec);
    let time = whole.and_then(|whole| whole.checked_add(rest));
    time.unwrap_or(UNIX_EPOCH)
}
