//! Raft membership: changes the quorum one step at a time towards the desired members.

use std::collections::BTreeMap;
use std::time::Duration;

use model::nodes::DesiredRaftRole;
use model::{NodeId, State};
use transport::message::HeadAddr;

use model::store::ReplicatedStore;

use super::context::LeaderContext;

/// Delay after a failed membership change.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn run(ctx: LeaderContext) {
    loop {
        let index = ctx.raft.applied();
        let state = ctx.raft.read();
        let (voters, learners) = (
            desired_members(&state, DesiredRaftRole::Voter),
            desired_members(&state, DesiredRaftRole::Learner),
        );
        drop(state);
        if !voters.is_empty()
            && let Err(error) = ctx.raft.reconcile_members(voters, learners).await
        {
            tracing::warn!(%error, "membership change failed, retrying");
            tokio::time::sleep(RETRY_INTERVAL).await;
            continue;
        }
        ctx.raft.wait_applied(index).await;
    }
}

fn desired_members(state: &State, role: DesiredRaftRole) -> BTreeMap<NodeId, String> {
    let heads = state.raft_members().filter(|node| node.raft_role == role);
    heads
        .map(|node| (node.id, node.info.peer_addr.clone()))
        .collect()
}

/// Addresses of all heads.
pub fn addresses(state: &State) -> Vec<HeadAddr> {
    state
        .raft_members()
        .map(|node| HeadAddr {
            node: node.id,
            addr: node.info.peer_addr.clone(),
        })
        .collect()
}
