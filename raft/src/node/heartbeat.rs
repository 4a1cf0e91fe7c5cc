//! Sends the leader's heartbeats at the configured interval.
//!
//! openraft has one setting for both the heartbeat interval and the response timeout. Sending
//! heartbeats here decouples them, so that heads on slow links have time to respond. At most one
//! heartbeat per peer is in flight.

use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use tokio::time::MissedTickBehavior;
use tokio_util::sync::CancellationToken;

use super::Raft;

/// Sends heartbeats while this head is leader, until cancelled or until raft has stopped.
pub(super) async fn run(raft: Raft, interval: Duration, cancel: CancellationToken) {
    let metrics = raft.metrics();
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    loop {
        tokio::select! {
            _ = ticks.tick() => {}
            () = cancel.cancelled() => return,
        }
        let is_leader = metrics.borrow_watched().state == ServerState::Leader;
        if is_leader && raft.trigger().heartbeat().await.is_err() {
            return;
        }
    }
}
