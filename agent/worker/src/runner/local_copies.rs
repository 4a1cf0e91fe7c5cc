//! The results that attempts have published on a volume, and still have on this node.
//!
//! The commit of an exit both lets the node remove them and gives its CPUs to the next task. That
//! task waits for the removal, so that the disk needs room only for the running tasks. A removal
//! needs its volume, which may hang, so only the tasks of that volume wait.
//! Prefetched tasks do not wait.

use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio_util::sync::{CancellationToken, DropGuard};

#[derive(Default)]
pub(super) struct LocalCopies(Mutex<Vec<LocalCopy>>);

#[derive(Clone)]
struct LocalCopy {
    volume: String,
    /// Is cancelled when nobody need wait for it any more.
    removed: CancellationToken,
}

impl LocalCopies {
    /// Counts a copy until the guard is dropped.
    pub(super) fn add(&self, volume: &str) -> DropGuard {
        let removed = CancellationToken::new();
        self.remaining().push(LocalCopy {
            volume: volume.into(),
            removed: removed.clone(),
        });
        removed.drop_guard()
    }

    /// Waits for the copies of a volume that exist now, and not for later ones.
    pub(super) async fn removed(&self, volume: &str) {
        let copies = self.remaining().clone();
        for copy in copies.iter().filter(|copy| copy.volume == volume) {
            copy.removed.cancelled().await;
        }
    }

    fn remaining(&self) -> MutexGuard<'_, Vec<LocalCopy>> {
        let mut copies = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        copies.retain(|copy| !copy.removed.is_cancelled());
        copies
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::LocalCopies;

    #[test]
    fn task_waits_only_for_the_copies_of_its_volume() {
        let copies = LocalCopies::default();
        let is_free = |volume| copies.removed(volume).now_or_never().is_some();
        let hanging = copies.add("one");
        assert!(!is_free("one"));
        assert!(is_free("two"), "it waits for another volume");
        drop(hanging);
        assert!(is_free("one"));
    }
}
