//! The results that attempts have published on a volume, and still have on this node.
//!
//! The commit of an exit both lets the node remove them and gives its CPUs to the next task. That
//! task waits for the removal, so that the disk needs room only for the running tasks.

use std::sync::{Mutex, MutexGuard, PoisonError};

use tokio_util::sync::{CancellationToken, DropGuard};

/// Has a token for each copy, which is cancelled when nobody need wait for it any more.
#[derive(Default)]
pub(super) struct LocalCopies(Mutex<Vec<CancellationToken>>);

impl LocalCopies {
    /// Counts a copy until the guard is dropped.
    pub(super) fn add(&self) -> DropGuard {
        let removed = CancellationToken::new();
        self.remaining().push(removed.clone());
        removed.drop_guard()
    }

    /// Waits for the copies that exist now, and not for later ones.
    pub(super) async fn removed(&self) {
        let copies = self.remaining().clone();
        for copy in copies {
            copy.cancelled().await;
        }
    }

    fn remaining(&self) -> MutexGuard<'_, Vec<CancellationToken>> {
        let mut copies = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        copies.retain(|copy| !copy.is_cancelled());
        copies
    }
}
