//! Node lifecycle: registers connected nodes, records conditions that they report, marks silent
//! nodes as suspect or down, and removes expired records.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_core::clock;
use agent_core::node_lifecycle::{newly_down, node_changes, still_overdue};
use agent_core::session_state::NODE_REMOVED;
use model::command::{ReportDiskUsage, UpdateNodeStatus};
use model::disk_usage::DiskUsage;
use model::node::NodeStatus;
use model::store::ReplicatedStore;
use model::unit::Millis;
use model::{Command, NodeId, State};
use scheduler::failure_detector::FailureDetector;

use super::context::LeaderContext;

/// Interval of the check for silent nodes.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Interval of the check for expired records.
const EXPIRE_INTERVAL: Duration = Duration::from_secs(30);
/// Minimum time between two committed updates of one node. Otherwise a node whose report changes
/// each time would fill the Raft log.
const NODE_UPDATE_INTERVAL: Millis = Millis(1_000);

pub(super) async fn run(ctx: LeaderContext) {
    let mut failure_detector = FailureDetector::new(clock::monotonic());
    let mut updates = Updates::default();
    let mut changes = ctx.sessions.changes();
    loop {
        changes.borrow_and_update();
        let started = Instant::now();
        let state = ctx.raft.read();
        sync_nodes(&ctx, &state, &mut updates).await;
        drop(state);
        mark_unreachable(&ctx, &mut failure_detector).await;
        let expired = failure_detector.expired_leases(&ctx.raft.read(), clock::monotonic());
        if let Some(expired) = expired {
            ctx.propose(Command::ClearPreviousLeases(expired)).await;
        }
        // Limits the loop to half of a CPU while nodes report changes all the time.
        tokio::time::sleep(started.elapsed()).await;
        tokio::select! {
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
            _ = changes.changed() => {}
        }
    }
}

/// Removes expired records. Expiry is by wall-clock time, and a removed record cannot be restored:
/// so only while the clocks of most heads agree.
pub(super) async fn expire(ctx: LeaderContext) {
    let mut interval = tokio::time::interval(EXPIRE_INTERVAL);
    loop {
        interval.tick().await;
        let has_expired = || ctx.raft.read().has_expired(ctx.raft.now());
        if !has_expired() {
            continue;
        }
        if !ctx.raft.check_clock().await {
            tracing::warn!("clocks of most heads disagree, not removing expired records");
        } else if has_expired() {
            ctx.propose(Command::Expire).await;
        }
    }
}

/// Marks nodes that have been silent for too long.
///
/// Marking a node as down requeues its tasks, which requires that its lease has expired. The node
/// therefore gets no lease from before the decision until it is committed, and the proposal is
/// repeated until its outcome is known.
async fn mark_unreachable(ctx: &LeaderContext, failure_detector: &mut FailureDetector) {
    let overdue = overdue_now(ctx, failure_detector);
    if overdue.is_empty() {
        return;
    }
    ctx.sessions.suspend_leases(newly_down(&overdue));
    let overdue = still_overdue(overdue, &overdue_now(ctx, failure_detector));
    let command = Command::UpdateNodeStatus(UpdateNodeStatus { nodes: overdue });
    while ctx.propose(command.clone()).await.is_none() {}
    ctx.sessions.suspend_leases(Vec::new());
}

fn overdue_now(
    ctx: &LeaderContext,
    failure_detector: &mut FailureDetector,
) -> Vec<(NodeId, NodeStatus)> {
    for (node, time) in ctx.sessions.last_heartbeats() {
        failure_detector.record_heartbeat(node, time);
    }
    failure_detector.overdue(&ctx.raft.read(), clock::monotonic())
}

/// Updates the replicated record of each connected node: status, condition, info and disk usage.
/// Proposes only differences.
async fn sync_nodes(ctx: &LeaderContext, state: &State, updates: &mut Updates) {
    updates.retain(|node, _| state.node(*node).is_some());
    let suspect_after = state.policy().timeouts.suspect_after;
    for session in ctx.sessions.all() {
        let heartbeat_age = Millis(
            clock::monotonic()
                .0
                .saturating_sub(session.last_heartbeat().0),
        );
        let Some(node) = state.node(session.node) else {
            // A removed node: `dispatch` stops its attempts first, as the state assigns it none.
            if session.is_idle(ctx.term) {
                session.connection.close(NODE_REMOVED);
            }
            continue;
        };
        let ready = heartbeat_age < suspect_after && session.is_synced(ctx.term);
        let condition = session.unhealthy_reason();
        let commands = node_changes(state, node, &session.info, condition.as_deref());
        let commands = commands.chain(disk_usage_change(state, node.id, session.disk_usage()));
        let commands: Vec<Command> = commands.collect();
        if !ready || commands.is_empty() || !is_due(updates, node.id, clock::monotonic()) {
            continue;
        }
        let capacity = session.info.capacity.unwrap_or_default();
        if node
            .approved_capacity
            .is_some_and(|approved| !approved.fits(&capacity))
        {
            let name = &node.name;
            tracing::warn!(
                name,
                %capacity,
                "node capacity has grown: undrain the node to use all of it"
            );
        }
        for command in commands {
            ctx.propose(command).await;
        }
    }
}

/// Time of the last update of each node.
type Updates = BTreeMap<NodeId, Millis>;

/// Applies [`NODE_UPDATE_INTERVAL`]: returns true if the node may be updated now, and records it.
fn is_due(updates: &mut Updates, node: NodeId, now: Millis) -> bool {
    let last = updates.get(&node);
    let due = last.is_none_or(|last| now >= last.plus(NODE_UPDATE_INTERVAL));
    if due {
        updates.insert(node, now);
    }
    due
}

/// Returns the command that updates a node's disk usage, if it has changed.
fn disk_usage_change(
    state: &State,
    node: NodeId,
    usage: Option<Arc<DiskUsage>>,
) -> Option<Command> {
    let counted = state.countable_disk_usage(node, &*usage?);
    let unchanged = state
        .disk_usage_on(node)
        .is_none_or(|known| *known == counted);
    (!unchanged).then_some(Command::ReportDiskUsage(ReportDiskUsage {
        node,
        usage: counted,
    }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn node_is_updated_once_per_interval() {
        let (mut updates, node) = (Updates::default(), NodeId(7));
        let times = (0..5_000).step_by(10).map(Millis);
        let count = times.filter(|now| is_due(&mut updates, node, *now)).count();
        assert_eq!(count, 5);
        assert!(is_due(&mut updates, NodeId(8), Millis(4_999)));
    }
}
