//! The time by which the leader removes old records and history.
//!
//! Several heads correct each other's clocks. A single head has no such second clock, so it counts
//! like a node does for its job directories ([`TrustedTime`]).

use std::path::{Path, PathBuf};
use std::time::Duration;

use agent_core::clock;
use agent_core::trusted_time::{Clocks, TrustedTime};
use model::store::ReplicatedStore;
use model::{Millis, Timestamp};
use tokio::sync::watch;
use tokio::time::sleep;

/// Has the time for the next start, beside the log.
const FILE: &str = "expiry-time";
/// Interval at which the time is read and stored.
const READ_INTERVAL: Duration = Duration::from_secs(10);
/// A wall clock that has not jumped for this long is trusted.
const STEADY_MIN: Millis = Millis::seconds(30 * 86_400);

/// A time that one wrong clock cannot move ahead.
pub(super) struct ExpiryClock {
    file: PathBuf,
    time: watch::Sender<Timestamp>,
}

impl ExpiryClock {
    /// Continues from the stored time, or else from the last entry. Call it before the head
    /// proposes any with its present clock.
    pub(super) fn open(raft: &raft::RaftNode) -> ExpiryClock {
        let file = raft.dir().join(FILE);
        let state = raft.read();
        let last_entry = state.is_initialized().then(|| state.now());
        let time = read(&file).or(last_entry).unwrap_or_else(|| raft.now());
        ExpiryClock {
            file,
            time: watch::Sender::new(time),
        }
    }

    /// The time at the latest reading.
    pub(super) fn time(&self) -> Timestamp {
        *self.time.borrow()
    }

    /// Advances the time, also while this head follows, until dropped.
    pub(super) async fn run(&self, raft: &raft::RaftNode) {
        let mut trusted = TrustedTime::new(self.time(), clocks(raft, false));
        loop {
            let members = raft.status().members;
            let has_peers = members.iter().filter(|member| member.voter).count() > 1;
            let is_confirmed = has_peers && raft.check_clock().await;
            trusted.advance(clocks(raft, is_confirmed), STEADY_MIN);
            self.time.send_replace(trusted.time());
            let new = self.file.with_extension("new");
            // An older time only keeps records longer.
            if tokio::fs::write(&new, trusted.time().0.to_string())
                .await
                .is_ok()
            {
                let _ = tokio::fs::rename(new, &self.file).await;
            }
            sleep(READ_INTERVAL).await;
        }
    }
}

fn clocks(raft: &raft::RaftNode, is_confirmed: bool) -> Clocks {
    let wall = raft.now();
    Clocks {
        wall,
        boottime: clock::boottime(),
        of_head: is_confirmed.then_some(wall),
    }
}

fn read(file: &Path) -> Option<Timestamp> {
    let text = std::fs::read_to_string(file).ok()?;
    text.trim().parse().ok().map(Timestamp)
}
