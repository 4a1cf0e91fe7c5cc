//! CheckQuorum: a leader that has lost its quorum disconnects from silent peers.
//!
//! With a one-way link, followers still receive heartbeats from a leader that receives nothing
//! back. It can commit nothing, yet they never start an election. Closing the connection stops the
//! heartbeats, because a new connection needs traffic in both directions.
//!
//! openraft's `quorum_loss_probe_interval` also stops the heartbeats to peers that are only slow,
//! so each stall of one election timeout would cost an election.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use openraft::ServerState;
use openraft::async_runtime::WatchReceiver;
use tokio_util::sync::CancellationToken;

use super::RaftMetrics;
use super::metrics::{MetricsReceiver, since_quorum_ack};
use crate::limits;
use crate::network::peers::Peers;

/// True if this head is leader and no quorum has responded for [`limits::CHECK_QUORUM_TIMEOUTS`]
/// election timeouts.
pub(super) fn quorum_lost(metrics: &RaftMetrics, election_timeout: Duration) -> bool {
    let limit = election_timeout * limits::CHECK_QUORUM_TIMEOUTS;
    metrics.state == ServerState::Leader && since_quorum_ack(metrics).is_some_and(|age| age > limit)
}

/// Checks once per election timeout until cancelled.
pub(super) async fn run(
    metrics: MetricsReceiver,
    election_timeout: Duration,
    peers: Arc<Peers>,
    cancel: CancellationToken,
) {
    let mut previous = BTreeMap::new();
    loop {
        tokio::select! {
            () = tokio::time::sleep(election_timeout) => {}
            () = cancel.cancelled() => return,
        }
        let received = peers.received_datagrams();
        if quorum_lost(&metrics.borrow_watched(), election_timeout) {
            // A slow peer stays connected: reconnecting would only add load to its link.
            for node in idle_peers(&previous, &received) {
                tracing::warn!(node, "quorum lost, disconnecting peer");
                peers.disconnect(node, "quorum lost");
            }
        }
        previous = received;
    }
}

/// Peers from which no datagram arrived between two checks, given the counters at each.
fn idle_peers(previous: &BTreeMap<u64, u64>, current: &BTreeMap<u64, u64>) -> Vec<u64> {
    let idle = current
        .iter()
        .filter(|(node, received)| previous.get(node) == Some(received));
    idle.map(|(node, _)| *node).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_without_new_datagrams_is_idle() {
        let previous = BTreeMap::from([(1, 10), (2, 20), (3, 30)]);
        // 1 sent datagrams, 2 did not, 3 disconnected, 4 is new.
        let current = BTreeMap::from([(1, 11), (2, 20), (4, 5)]);
        assert_eq!(idle_peers(&previous, &current), [2]);
    }
}
