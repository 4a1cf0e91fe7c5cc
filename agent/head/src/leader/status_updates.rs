//! Status updates: commits the updates of workers in batches, and acknowledges them afterwards.

use std::collections::BTreeMap;
use std::sync::Arc;

use agent_core::status_updates::{Updates, acks_by_node, split};
use agent_core::update_inbox::text_bytes;
use agent_core::worker_view::Acks;
use model::command::UpdateAttempts;
use model::store::ReplicatedStore;
use model::{Command, NodeId, Reply, limits};

use super::context::LeaderContext;
use crate::sessions::Session;

/// Maximum updates of one node in a batch, so that a node with many does not delay the others.
const NODE_UPDATES_MAX: usize = 512;
/// Approximate maximum of text bytes in one log entry.
const BATCH_BYTES_MAX: usize = 1 << 20;

/// Runs until aborted.
pub(super) async fn run(ctx: LeaderContext) {
    // Last node in the previous batch: round robin.
    let mut last = NodeId(0);
    loop {
        let updates = next_batch(ctx.sessions.all(), &mut last);
        if updates.is_empty() {
            ctx.sessions.wait_updates().await;
            continue;
        }
        let (new, stale) = split(&ctx.raft.read(), updates);
        acknowledge(&ctx, acks_by_node(&stale));
        if new.is_empty() {
            continue;
        }
        let acks = acks_by_node(&new);
        let command = Command::UpdateAttempts(UpdateAttempts { updates: new });
        // If the outcome is unknown, the workers resend.
        if ctx.propose(command).await == Some(Reply::Done) {
            acknowledge(&ctx, acks);
        }
    }
}

/// Takes updates of each node, starting after the last node of the previous batch.
fn next_batch(mut sessions: Vec<Arc<Session>>, last: &mut NodeId) -> Updates {
    let start = sessions.partition_point(|session| session.node <= *last);
    sessions.rotate_left(start);
    let (mut batch, mut bytes) = (Updates::new(), 0);
    for session in sessions {
        let max = NODE_UPDATES_MAX.min(limits::STATUS_UPDATES_MAX - batch.len());
        if max == 0 || bytes >= BATCH_BYTES_MAX {
            break;
        }
        let updates = session.take_updates(max, BATCH_BYTES_MAX - bytes);
        if !updates.is_empty() {
            *last = session.node;
        }
        bytes += updates
            .iter()
            .map(|update| text_bytes(&update.event))
            .sum::<usize>();
        batch.extend(updates.into_iter().map(|update| (session.node, update)));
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
