//! Leadership transfer.

use model::NodeId;
use openraft::Instant;
use openraft::type_config::TypeConfigExt;

use super::{RaftMetrics, RaftNode, fatal};
use crate::error::RaftError;
use crate::limits;
use crate::types::TypeConfig;

impl RaftNode {
    /// Transfers leadership to the voter `to`, or to the most advanced one. Without `to`, does
    /// nothing if this head is not leader.
    ///
    /// # Errors
    /// [`RaftError::NotTransferred`] if `to` did not become leader; [`RaftError::Membership`] if
    /// there is no other voter; [`RaftError::TimedOut`] if no other head was elected in time.
    pub async fn transfer_leadership(&self, to: Option<NodeId>) -> Result<(), RaftError> {
        let me = self.me().0;
        let mut leader = self.metrics().current_leader;
        if leader == Some(me) && to != Some(self.me()) {
            let successor = match to {
                Some(to) => self.check_successor(to).await.map(|()| to.0)?,
                None => self.best_successor()?,
            };
            self.raft()
                .trigger()
                .transfer_leader(successor)
                .await
                .map_err(fatal)?;
            let wait = self.raft().wait(Some(limits::TRANSFER_TIMEOUT));
            let has_changed = |now: &RaftMetrics| now.current_leader.is_some_and(|new| new != me);
            let changed = wait.metrics(has_changed, "another leader").await;
            leader = changed
                .map_err(|_| RaftError::TimedOut("leadership transfer"))?
                .current_leader;
        }
        match to {
            Some(to) if leader != Some(to.0) => Err(RaftError::NotTransferred {
                to,
                reason: "it did not win the election",
            }),
            Some(_) | None => Ok(()),
        }
    }

    /// Fails unless a head can take over now. A transfer that fails stops all writes until the next
    /// election.
    async fn check_successor(&self, to: NodeId) -> Result<(), RaftError> {
        let refused = |reason| Err(RaftError::NotTransferred { to, reason });
        let before = self.metrics();
        if !before.membership_config.voter_ids().any(|id| id == to.0) {
            return refused("it is not a voter");
        }
        let start = Some(TypeConfig::now());
        let responds = |now: &RaftMetrics| last_response(now, to.0) >= start;
        let is_ready =
            |now: &RaftMetrics| responds(now) && matched(now, to.0) >= before.last_log_index;
        let wait = self.raft().wait(Some(limits::SUCCESSOR_TIMEOUT));
        match wait.metrics(is_ready, "the successor").await {
            Ok(_) => Ok(()),
            Err(_) if !self.is_leader() => refused("the leader has changed meanwhile"),
            Err(_) if responds(&self.metrics()) => refused("it has not caught up with the log"),
            Err(_) => refused("it does not respond"),
        }
    }

    /// Voters that responded recently come first: the others may be dead.
    fn best_successor(&self) -> Result<u64, RaftError> {
        let metrics = self.metrics();
        let rank = |node: &u64| {
            let is_recent = last_response(&metrics, *node)?.elapsed() <= self.election_timeout();
            Some((is_recent, matched(&metrics, *node)))
        };
        let voters = metrics.membership_config.voter_ids();
        let best = voters.filter(|node| *node != self.me().0).max_by_key(rank);
        best.ok_or_else(|| RaftError::Membership {
            reason: "no other voter to transfer leadership to".into(),
        })
    }
}

/// When the leader sent the last message that a member has answered.
fn last_response(
    metrics: &RaftMetrics,
    node: u64,
) -> Option<openraft::alias::InstantOf<TypeConfig>> {
    Some(**metrics.heartbeat.as_ref()?.get(&node)?.as_ref()?)
}

/// The index of the last entry that a member has.
fn matched(metrics: &RaftMetrics, node: u64) -> Option<u64> {
    Some(metrics.replication.as_ref()?.get(&node)?.as_ref()?.index)
}
