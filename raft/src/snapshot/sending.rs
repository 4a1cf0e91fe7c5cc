//! Postpones new snapshots while another head receives one, and until it has caught up.
//!
//! openraft purges the log after each new snapshot, even the entries that such a head needs next.
//! Under load, it would get one snapshot after another.

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use tokio::time::Instant;

use crate::limits;

/// The transfers of snapshots to other heads.
#[derive(Default)]
pub(crate) struct Sending {
    /// Each running transfer has a clone.
    transfers: Arc<()>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    /// The heads that have installed a snapshot, and are still behind.
    behind: BTreeSet<u64>,
    /// When a snapshot was first postponed since the last one.
    postponed_since: Option<Instant>,
    /// The next snapshot is not postponed.
    is_urgent: bool,
}

impl Sending {
    /// Counts a transfer as running until the result is dropped.
    #[must_use]
    pub(crate) fn begin(&self) -> Arc<()> {
        self.transfers.clone()
    }

    /// Records that a head has installed a snapshot, and needs the entries after it.
    pub(crate) fn installed(&self, node: u64) {
        self.state().behind.insert(node);
    }

    /// Forgets the heads that are no longer behind.
    pub(crate) fn retain(&self, is_behind: impl Fn(&u64) -> bool) {
        self.state().behind.retain(is_behind);
    }

    /// Admits the next snapshot, whatever other heads need.
    pub(crate) fn admit_next_snapshot(&self) {
        self.state().is_urgent = true;
    }

    /// Decides whether a snapshot that is due is built now.
    ///
    /// The time limit is for all transfers together, so failing ones cannot make the log grow
    /// without end.
    pub(crate) fn admit_snapshot(&self) -> bool {
        let mut state = self.state();
        if self.postpones(&state) {
            state.postponed_since.get_or_insert_with(Instant::now);
            return false;
        }
        *state = State::default();
        true
    }

    /// True if a snapshot was postponed, and would now be admitted.
    pub(crate) fn is_snapshot_overdue(&self) -> bool {
        let state = self.state();
        state.postponed_since.is_some() && !self.postpones(&state)
    }

    fn postpones(&self, state: &State) -> bool {
        let is_needed = Arc::strong_count(&self.transfers) > 1 || !state.behind.is_empty();
        let waited = state.postponed_since.map(|since| since.elapsed());
        is_needed && !state.is_urgent && waited < Some(limits::SNAPSHOT_POSTPONEMENT_MAX)
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn repeated_transfers_postpone_a_snapshot_for_a_limited_time() {
        let sending = Sending::default();
        for _ in 0..2 {
            let _transfer = sending.begin();
            assert!(!sending.admit_snapshot());
            tokio::time::advance(limits::SNAPSHOT_POSTPONEMENT_MAX / 2).await;
        }
        let transfer = sending.begin();
        assert!(sending.admit_snapshot());
        assert!(!sending.admit_snapshot(), "the limit starts again");
        assert!(!sending.is_snapshot_overdue());
        drop(transfer);
        assert!(sending.is_snapshot_overdue());
        assert!(sending.admit_snapshot());
    }

    #[tokio::test(start_paused = true)]
    async fn head_that_never_catches_up_is_forgotten() {
        let sending = Sending::default();
        sending.installed(2);
        sending.retain(|_| true);
        assert!(!sending.admit_snapshot());
        tokio::time::advance(limits::SNAPSHOT_POSTPONEMENT_MAX).await;
        assert!(sending.is_snapshot_overdue());
        assert!(sending.admit_snapshot());
        assert!(!sending.is_snapshot_overdue());
        assert!(sending.admit_snapshot());
    }
}
