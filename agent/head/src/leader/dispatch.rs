//! Dispatch: sends each worker the difference between its node's assignments and the attempts that
//! it is known to have. Only committed assignments are sent.
//!
//! There can be a difference only if one side is not empty, so a pass does not visit idle nodes.

use std::collections::BTreeSet;

use model::command::UpdateAttempts;
use model::limits::STATUS_UPDATES_MAX;
use model::store::ReplicatedStore;
use model::{Command, NodeId};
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
        let lost = finish_lost_attempts(&ctx);
        sleep(started.elapsed() * PAUSE_FACTOR).await;
        if let Some(command) = lost {
            ctx.propose(command).await;
            continue;
        }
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

/// The command that finishes attempts whose results a recovery has lost, if there are any.
fn finish_lost_attempts(ctx: &LeaderContext) -> Option<Command> {
    let state = ctx.raft.read();
    state.fence()?;
    let sessions = (state.nodes_with_tasks()).filter_map(|node| ctx.sessions.get(node));
    let updates = sessions.flat_map(|session| {
        let lost = session.lost_attempts(ctx.term, &state).into_iter();
        lost.map(move |update| (session.node, update))
    });
    let updates: Vec<_> = updates.take(STATUS_UPDATES_MAX).collect();
    (!updates.is_empty()).then_some(Command::UpdateAttempts(UpdateAttempts { updates }))
}
