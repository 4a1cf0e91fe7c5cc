//! Dispatch: sends each worker the difference between its node's assignments and the attempts that
//! it is known to have. Only committed assignments are sent.
//!
//! There can be a difference only if one side is not empty, so a pass does not visit idle nodes.

use std::collections::BTreeSet;

use model::NodeId;
use model::store::ReplicatedStore;
use tokio::time::{Instant, sleep};

use super::context::LeaderContext;

/// Pause after each pass, as a multiple of its duration: with very many attempts, continuous passes
/// would use a whole CPU.
const PAUSE_FACTOR: u32 = 2;

pub(super) async fn run(ctx: LeaderContext) {
    let changes = ctx.sessions.changes();
    // Between passes: the workers that are known to have attempts.
    let mut nodes = BTreeSet::new();
    loop {
        let started = Instant::now();
        let index = ctx.raft.applied();
        nodes.extend(changes.take());
        nodes.extend(ctx.raft.read().nodes_with_tasks());
        nodes.retain(|node| dispatch(&ctx, *node));
        sleep(started.elapsed() * PAUSE_FACTOR).await;
        tokio::select! {
            _ = ctx.raft.wait_applied(index) => {}
            () = changes.wait() => {}
        }
    }
}

/// Sends a worker its commands. Returns true if it is known to have attempts.
fn dispatch(ctx: &LeaderContext, node: NodeId) -> bool {
    let Some(session) = ctx.sessions.get(node) else {
        return false;
    };
    if !ctx.sessions.lease_suspended(node) {
        session.dispatch(ctx.term, || ctx.raft.read());
    }
    session.is_synced(ctx.term) && !session.is_idle(ctx.term)
}
