//! What a transfer compares of two files before it reads them.

use std::fs::Metadata;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

/// The size of a file, and the time of its modification if that is known.
#[derive(Clone, Copy, Debug)]
pub struct SizeAndTime(u64, Option<SystemTime>);

impl SizeAndTime {
    /// From an earlier look at a file.
    pub fn new(size: u64, modified: SystemTime) -> SizeAndTime {
        SizeAndTime(size, Some(modified))
    }

    /// From a record with the milliseconds since 1970.
    pub fn of_record(size: u64, modified_ms: u64) -> SizeAndTime {
        SizeAndTime(
            size,
            UNIX_EPOCH.checked_add(Duration::from_millis(modified_ms)),
        )
    }

    /// As a record would have them: in whole milliseconds, and not before 1970.
    pub fn as_recorded(size: u64, modified: SystemTime) -> SizeAndTime {
        let since_1970 = modified.duration_since(UNIX_EPOCH).unwrap_or_default();
        let modified_ms = u64::try_from(since_1970.as_millis()).unwrap_or(u64::MAX);
        SizeAndTime::of_record(size, modified_ms)
    }

    /// True if both are equal, and the time is known. The bytes may still differ.
    pub fn matches(self, other: impl Into<SizeAndTime>) -> bool {
        let other = other.into();
        self.0 == other.0 && self.1.is_some() && self.1 == other.1
    }
}

impl From<&Metadata> for SizeAndTime {
    fn from(found: &Metadata) -> SizeAndTime {
        SizeAndTime(found.len(), found.modified().ok())
    }
}
