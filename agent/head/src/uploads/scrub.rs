//! Reads the blobs of this head back. A damaged blob is dropped, and then fetched from another head
//! or from the backups like any missing one.

use std::time::Duration;

use api::backend::files::Blobs;
use model::Timestamp;
use model::files::upload::{Blob, Digest};
use model::store::ReplicatedStore;
use model::users::UserName;
use tokio::time::{Instant, sleep};

use super::{Uploads, needed_blobs};

/// The time until the first pass, and between later ones. Each backup also begins one.
const FIRST_DELAY: Duration = Duration::from_secs(30);
const PASS_INTERVAL: Duration = Duration::from_secs(3_600);
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Bytes that one pass reads, and bytes per second.
const PASS_BYTES: u64 = 8 << 30;
const RATE: u32 = 32 << 20;

/// When the passes over a store begin.
pub(crate) struct ScrubSchedule {
    raft: raft::RaftNode,
    due_at: Instant,
    backup: Option<Timestamp>,
}

impl ScrubSchedule {
    pub(crate) fn new(raft: &raft::RaftNode) -> ScrubSchedule {
        ScrubSchedule {
            raft: raft.clone(),
            due_at: Instant::now() + FIRST_DELAY,
            backup: raft.read().meta().last_backup,
        }
    }

    /// Waits for the next one.
    pub(crate) async fn next(&mut self) {
        let last_backup = || self.raft.read().meta().last_backup;
        while Instant::now() < self.due_at && last_backup() == self.backup {
            sleep(POLL_INTERVAL).await;
        }
        self.backup = last_backup();
        self.due_at = Instant::now() + PASS_INTERVAL;
    }
}

impl Uploads {
    pub(super) async fn scrub(&self) {
        let mut schedule = ScrubSchedule::new(&self.raft);
        // A random place, so that frequent restarts leave no blob unread. Any other would do.
        let mut last = Digest([0; 32]);
        let _ = getrandom::fill(&mut last.0);
        loop {
            schedule.next().await;
            let state = self.raft.read();
            let select = move || next_pass(needed_blobs(&state), Some(last), PASS_BYTES);
            for (user, blob) in tokio::task::spawn_blocking(select)
                .await
                .unwrap_or_default()
            {
                // The store logs and drops a damaged one.
                let _ = self.read_local(&user, blob).await;
                last = blob.digest;
                sleep(Duration::from_secs(blob.size.into()) / RATE).await;
            }
        }
    }
}

/// The blobs after `last` in the order of their digests, and then the first ones, until they have
/// `bytes`. Equal blobs of several users stay together.
pub(crate) fn next_pass(blobs: Blobs, last: Option<Digest>, bytes: u64) -> Vec<(UserName, Blob)> {
    let mut order = Vec::from_iter(blobs);
    order.sort_by_key(|(_, blob)| (Some(blob.digest) <= last, blob.digest));
    let mut pass = Vec::new();
    let mut total = 0;
    for equal in order.chunk_by(|(_, one), (_, other)| one == other) {
        if total >= bytes {
            break;
        }
        for (user, blob) in equal {
            total += u64::from(blob.size);
            pass.push((user.clone(), *blob));
        }
    }
    pass
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn passes_are_bounded_and_reach_every_blob_in_turn() {
        let stored = [("ann", 1), ("ann", 2), ("bob", 2), ("ann", 4), ("bob", 3)];
        let blobs = Blobs::from(stored.map(|(user, number)| {
            let digest = Digest([number; 32]);
            (user.into(), Blob { digest, size: 10 })
        }));
        let pass = |last: Option<u8>, bytes| {
            let pass = next_pass(blobs.clone(), last.map(|last| Digest([last; 32])), bytes);
            Vec::from_iter(pass.iter().map(|(_, blob)| blob.digest.0[0]))
        };
        assert_eq!(pass(None, 20), [1, 2, 2]);
        assert_eq!(pass(Some(2), 20), [3, 4]);
        assert_eq!(pass(Some(3), 20), [4, 1]);
        assert_eq!(pass(Some(3), 1_000), [4, 1, 2, 2, 3]);
    }
}
