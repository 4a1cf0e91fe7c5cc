//! Status updates: commits the updates of workers in batches, and acknowledges them afterwards.

use std::collections::{BTreeMap, BTreeSet};

use agent_core::activity;
use agent_core::status_updates::{Updates, acks_by_node, split};
use agent_core::update_inbox::text_bytes;
use agent_core::worker_view::Acks;
use model::command::UpdateAttempts;
use model::store::ReplicatedStore;
use model::{Command, NodeId, Reply, limits};

use super::context::LeaderContext;
use crate::sessions::Sessions;

/// Maximum updates of one node in a batch, so that a node with many does not delay the others.
const NODE_UPDATES_MAX: usize = 512;
/// Approximate maximum of text bytes in one log entry.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// Runs until aborted.
pub(super) async fn run(ctx: LeaderContext) {
    // Last node in the previous batch: round robin.
    let mut last = NodeId(0);
    let senders = ctx.sessions.updates();
    // The nodes that may have updates.
    let mut nodes = BTreeSet::new();
    loop {
        nodes.extend(senders.take());
        let updates = next_batch(&ctx.sessions, &mut nodes, &mut last);
        if updates.is_empty() {
            senders.wait().await;
            continue;
        }
        let (new, stale) = split(&ctx.raft.read(), updates);
        acknowledge(&ctx, acks_by_node(&stale));
        if new.is_empty() {
            continue;
        }
        for (node, update) in &new {
            activity::attempt_event(Some(*node), update.attempt, &update.event);
        }
        let acks = acks_by_node(&new);
        let command = Command::UpdateAttempts(UpdateAttempts { updates: new });
        // If the outcome is unknown, the workers resend.
        if ctx.propose(command).await == Some(Reply::Done) {
            acknowledge(&ctx, acks);
        }
    }
}

/// Takes updates of each node, starting after the last node of the previous batch. Removes the
/// nodes that have none.
fn next_batch(sessions: &Sessions, nodes: &mut BTreeSet<NodeId>, last: &mut NodeId) -> Updates {
    let mut order: Vec<NodeId> = nodes.iter().copied().collect();
    let start = order.partition_point(|node| node <= last);
    order.rotate_left(start);
    let (mut batch, mut bytes) = (Updates::new(), 0);
    for node in order {
        let max = NODE_UPDATES_MAX.min(limits::STATUS_UPDATES_MAX - batch.len());
        if max == 0 || bytes >= BATCH_BYTES_MAX {
            break;
        }
        let updates = sessions.get(node).map_or_else(Vec::new, |session| {
            session.take_updates(max, BATCH_BYTES_MAX - bytes)
        });
        if updates.is_empty() {
            nodes.remove(&node);
            continue;
        }
        *last = node;
        bytes += updates
            .iter()
            .map(|update| text_bytes(&update.event))
            .sum::<usize>();
        batch.extend(updates.into_iter().map(|update| (node, update)));
    }
    batch
}

fn acknowledge(ctx: &LeaderContext, acks: BTreeMap<NodeId, Acks>) {
    for (node, acks) in acks {
        if let Some(session) = ctx.sessions.get(node) {
            session.acknowledge(ctx.term, acks);
        }
    }
}
