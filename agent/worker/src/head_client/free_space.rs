//! Free space shared by concurrent uploads to one attempt, so that together they cannot exceed it.

use std::collections::HashMap;
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, PoisonError, Weak};

use model::AttemptId;

/// Free space of all attempts whose files are being changed.
#[derive(Default)]
pub(super) struct FreeSpaceCache(Mutex<HashMap<AttemptId, Weak<FreeSpace>>>);

/// Bytes that all requests together may still write into one attempt's directory. Requests that
/// change files hold it until the directory has been measured again.
#[derive(Default)]
pub(super) struct FreeSpace {
    /// `None` until the first upload.
    remaining: Mutex<Option<u64>>,
    measure_lock: Mutex<()>,
}

impl FreeSpaceCache {
    /// Returns the free space of an attempt, shared with concurrent requests.
    pub(super) fn of(&self, attempt: AttemptId) -> Arc<FreeSpace> {
        let mut attempts = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(space) = attempts.get(&attempt).and_then(Weak::upgrade) {
            return space;
        }
        attempts.retain(|_, space| space.strong_count() > 0);
        let space = Arc::default();
        attempts.insert(attempt, Arc::downgrade(&space));
        space
    }
}

impl FreeSpace {
    /// Returns the remaining bytes; the first call takes them from `free`. Blocks.
    pub(super) fn remaining(&self, free: impl FnOnce() -> u64) -> u64 {
        let mut remaining = self
            .remaining
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        *remaining.get_or_insert_with(free)
    }

    /// Reserves bytes that are about to be written.
    ///
    /// # Errors
    /// [`ErrorKind::StorageFull`] if fewer bytes remain.
    pub(super) fn reserve(&self, bytes: u64) -> io::Result<()> {
        let mut remaining = self
            .remaining
            .lock()
            .unwrap_or_else(PoisonError::into_inner);
        let rest = remaining.unwrap_or(0).checked_sub(bytes).ok_or_else(|| {
            let reason = "the job directory is full, including other uploads in progress";
            io::Error::new(ErrorKind::StorageFull, reason)
        })?;
        *remaining = Some(rest);
        Ok(())
    }

    /// Measures the directory after a change. Serialized, so that the last result is the newest.
    pub(super) fn measure(&self, measure: impl FnOnce()) {
        let _guard = self.measure_lock.lock();
        measure();
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]
    use model::JobId;

    use super::*;

    #[test]
    fn uploads_to_one_attempt_share_its_free_space() {
        let cache = FreeSpaceCache::default();
        let attempt = |job| JobId(job).task().attempt(1);
        let (first, second) = (cache.of(attempt(1)), cache.of(attempt(1)));
        assert_eq!(first.remaining(|| 100), 100);
        first.reserve(70).unwrap();
        assert_eq!(second.remaining(|| 100), 30);
        assert_eq!(
            second.reserve(31).unwrap_err().kind(),
            ErrorKind::StorageFull
        );
        second.reserve(30).unwrap();
        assert_eq!(cache.of(attempt(2)).remaining(|| 100), 100);

        drop(first);
        assert_eq!(cache.of(attempt(1)).remaining(|| 100), 0);
        drop(second);
        assert_eq!(cache.of(attempt(1)).remaining(|| 50), 50);
    }
}
