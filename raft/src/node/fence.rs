//! Fencing of the heads that a recovery has excluded.
//!
//! The recovered cluster rejects their connections. It also calls their addresses, because they do
//! not know its own if it has moved. A head that learns of a fence stops with
//! [`crate::RaftError::Fenced`].

use std::collections::BTreeSet;
use std::sync::Arc;

use futures_util::future::join_all;
use model::cluster::recovery::Fence;
use model::nodes::DesiredRaftRole;
use model::{LogIndex, NodeId, State, Timestamp};
use tokio::time::{sleep, timeout};
use transport::{Connection, Endpoint, Protocol, TransportError};

use super::RaftNode;
use crate::limits;
use crate::network::message::Request;
use crate::state_machine::StateMachine;

impl RaftNode {
    /// The fence of the last recovery that this head has applied.
    pub(super) fn fence(&self) -> Option<Fence> {
        self.state_machine().view().state.fence()
    }

    /// Stops this head if the fence that `sender` has sent excludes it, and is valid.
    pub(super) fn obey(&self, sender: NodeId, fence: Fence) {
        self.0.peers.obey(sender, fence);
    }
}

/// Checks a fence of `sender` against the state after the entry `applied`.
///
/// # Errors
/// Why the fence must be ignored.
pub(crate) fn check(
    state: &State,
    applied: LogIndex,
    now: Timestamp,
    sender: NodeId,
    fence: Fence,
) -> Result<(), &'static str> {
    let is_removed = match state.node(sender) {
        Some(node) => node.raft_role == DesiredRaftRole::None,
        // Node ids are log indexes: a higher one has joined later, or was created by a recovery.
        None => sender.0 <= applied.0,
    };
    if Some(fence) <= state.fence() {
        Err("this head knows a later recovery")
    } else if fence.excludes(sender) || state.fence().is_some_and(|own| own.excludes(sender)) {
        Err("a recovery has excluded the sender")
    } else if is_removed {
        Err("the sender was removed")
    } else if fence.index > index_at(now.plus(model::limits::CLOCK_SKEW_MAX)) {
        Err("the recovery is in the future: check the clocks")
    } else {
        Ok(())
    }
}

/// True if a head takes part in Raft at the address, or may do so: one with another CA cannot be
/// asked. False for a fenced head, which accepts the certificate and closes the connection.
pub async fn is_head_running(endpoint: &Endpoint, addr: &str) -> bool {
    matches!(
        send(endpoint, addr, None).await,
        Some(
            Ok(Some(()))
                | Err(TransportError::Untrusted { .. }
                    | TransportError::PeerExpired { .. }
                    | TransportError::OwnExpired { .. }
                    | TransportError::Forbidden(_))
        )
    )
}

/// Sends the fence to the addresses of all former heads, until dropped.
pub(super) async fn announce(state_machine: StateMachine, endpoint: Arc<Endpoint>) {
    loop {
        let state = state_machine.view().state.clone();
        let former = state.meta().recoveries.iter();
        let former = former.flat_map(|it| it.former_heads.iter().cloned());
        let mut addresses: BTreeSet<String> = former.collect();
        for member in state.raft_members() {
            addresses.remove(&member.info.peer_addr);
        }
        let fence = state.fence();
        drop(state);
        join_all(addresses.iter().map(|addr| send(&endpoint, addr, fence))).await;
        sleep(limits::FENCE_INTERVAL).await;
    }
}

/// Returns the response, or `None` after the timeout.
async fn send(
    endpoint: &Endpoint,
    addr: &str,
    fence: Option<Fence>,
) -> Option<Result<Option<()>, TransportError>> {
    let exchange = async {
        let connection = endpoint.connect(addr, None, Protocol::Raft).await?;
        let response = request(&connection, fence).await;
        if response.is_err() && !connection.is_open() {
            return Err(connection.closed().await);
        }
        connection.close("done");
        response
    };
    timeout(limits::FENCE_TIMEOUT, exchange).await.ok()
}

async fn request(
    connection: &Connection,
    fence: Option<Fence>,
) -> Result<Option<()>, TransportError> {
    let mut stream = connection.open().await?;
    stream.sender.send(&Request::Fence(fence)).await?;
    stream.sender.finish()?;
    stream.receiver.receive::<()>().await
}

/// The index at which a recovery at this time continues the log.
pub(crate) fn index_at(time: Timestamp) -> LogIndex {
    LogIndex(time.0.saturating_mul(limits::ENTRIES_PER_MILLISECOND_MAX))
}

#[cfg(test)]
mod tests {
    use model::cluster::policy::Timeouts;
    use model::cluster::recovery::Recover;
    use model::command::InitCluster;
    use model::nodes::NodeInfo;
    use model::{ClusterId, Command, EntryMeta, JobId, Millis, Reply};

    use super::*;

    const NOW: Timestamp = Timestamp(1_000_000);

    fn apply(state: &mut State, index: u64, command: Command) {
        let (index, time) = (LogIndex(index), NOW);
        let (reply, _) = state.apply(EntryMeta { index, time }, command);
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
    }

    /// A cluster whose only head has the id 1.
    fn cluster() -> State {
        let mut state = State::default();
        let init = InitCluster {
            cluster: ClusterId([7; 16]),
            name: "test".into(),
            head_name: "h1".into(),
            head_key: [1; 32],
            head_info: NodeInfo::default(),
            admin: "root".into(),
            admin_password: String::new(),
            timeouts: Timeouts::default(),
        };
        apply(&mut state, 2, Command::InitCluster(init));
        state
    }

    /// True if the fence of a recovery on `head` is obeyed when `sender` sends it.
    fn is_obeyed(state: &State, applied: u64, sender: u64, (index, head): (u64, u64)) -> bool {
        let (index, head) = (LogIndex(index), NodeId(head));
        let fence = Fence { index, head };
        check(state, LogIndex(applied), NOW, NodeId(sender), fence).is_ok()
    }

    #[test]
    fn fence_is_obeyed_from_members_and_new_heads_but_not_from_removed_ones() {
        let state = cluster();
        assert!(is_obeyed(&state, 10, 1, (500, 1)));
        assert!(is_obeyed(&state, 10, 500, (500, 500)));
        // It has joined after the recovery.
        assert!(is_obeyed(&state, 10, 600, (500, 500)));
        assert!(!is_obeyed(&state, 10, 5, (500, 5)));
        assert!(!is_obeyed(&state, 10, 1, (500, 500)));
    }

    #[test]
    fn fence_from_the_future_is_ignored() {
        let state = cluster();
        let last = NOW.plus(model::limits::CLOCK_SKEW_MAX);
        assert!(is_obeyed(&state, 10, 1, (index_at(last).0, 1)));
        for index in [index_at(last.plus(Millis(1))).0, u64::MAX] {
            assert!(!is_obeyed(&state, 10, 1, (index, 1)));
        }
    }

    #[test]
    fn recovered_cluster_obeys_only_later_fences_of_heads_that_it_has_not_excluded() {
        let mut state = cluster();
        let recover = Recover {
            head: NodeId(500),
            name: "h2".into(),
            info: NodeInfo::default(),
            key_hash: [2; 32],
            next_job: JobId(100),
            request: "restore".into(),
        };
        apply(&mut state, 500, Command::Recover(Box::new(recover)));
        assert!(is_obeyed(&state, 510, 500, (900, 500)));
        assert!(is_obeyed(&state, 510, 900, (900, 900)));
        assert!(!is_obeyed(&state, 510, 1, (900, 1)));
        assert!(!is_obeyed(&state, 510, 600, (400, 400)));
    }
}
