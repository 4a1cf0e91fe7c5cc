//! Node lifecycle: registers connected nodes, records conditions that they report, marks silent
//! nodes as suspect or down, and removes expired records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::{Duration, Instant};

use agent_core::clock;
use agent_core::node_lifecycle::{newly_down, node_changes, still_overdue};
use agent_core::trusted_time::CLOCK_TOLERANCE;
use futures_util::{StreamExt, stream};
use model::cluster::certificate::{NodeCertificate, ReportCertificate};
use model::command::{ReportDiskUsage, UpdateNodeStatus};
use model::files::disk_usage::DiskUsage;
use model::limits::CLOCK_SKEW_MAX;
use model::nodes::{Node, NodeInfo, NodeStatus};
use model::store::ReplicatedStore;
use model::unit::Millis;
use model::{Command, NodeId, State, Timestamp};
use scheduler::failure_detector::FailureDetector;
use transport::Refusal;

use super::context::LeaderContext;
use super::node_alarms::is_clock_confirmed;

/// Interval of the loop while no session changes.
const CHECK_INTERVAL: Duration = Duration::from_millis(200);
/// Upper limit of [`detection_interval`].
const DETECTION_INTERVAL_MAX: Millis = Millis(1_000);
/// Nodes whose updates are proposed concurrently, so that they share the writes to the log.
const CONCURRENT_UPDATES_MAX: usize = 64;
/// Interval of the check for expired records.
const EXPIRE_INTERVAL: Duration = Duration::from_secs(30);
/// Minimum time between two committed updates of one node. Otherwise a node whose report changes
/// each time would fill the Raft log.
const NODE_UPDATE_INTERVAL: Millis = Millis(1_000);

pub(super) async fn run(ctx: LeaderContext) {
    let mut failure_detector = FailureDetector::new(clock::monotonic());
    let mut next_detection = Millis(0);
    let mut updates = Updates::default();
    let mut revision = ctx.raft.read().node_changes().revision();
    let changes = ctx.sessions.changes();
    // The nodes whose record may differ from their session.
    let mut nodes = BTreeSet::new();
    loop {
        let started = Instant::now();
        nodes.extend(changes.take());
        let state = ctx.raft.read();
        match state.node_changes().since(revision) {
            Some(changed) => nodes.extend(changed),
            None => nodes.extend(ctx.sessions.nodes()),
        }
        revision = state.node_changes().revision();
        let commands = node_updates(&ctx, &state, &mut nodes, &mut updates);
        let interval = detection_interval(state.policy().timeouts.heartbeat);
        drop(state);
        stream::iter(commands)
            .for_each_concurrent(CONCURRENT_UPDATES_MAX, |list| propose_in_order(&ctx, list))
            .await;
        if clock::monotonic() >= next_detection {
            next_detection = clock::monotonic().plus(interval);
            mark_unreachable(&ctx, &mut failure_detector).await;
        }
        let expired = failure_detector.expired_leases(&ctx.raft.read(), clock::monotonic());
        if let Some(expired) = expired {
            ctx.propose(Command::ClearPreviousLeases(expired)).await;
        }
        // Limits the loop to half of a CPU while nodes report changes all the time.
        tokio::time::sleep(started.elapsed()).await;
        tokio::select! {
            () = tokio::time::sleep(CHECK_INTERVAL) => {}
            () = changes.wait() => {}
        }
    }
}

/// Minimum time between two checks for silent nodes. A check reads every node; twice per heartbeat
/// interval, that is a constant amount of work for each heartbeat.
fn detection_interval(heartbeat: Millis) -> Millis {
    Millis(heartbeat.0 / 2).min(DETECTION_INTERVAL_MAX)
}

async fn propose_in_order(ctx: &LeaderContext, commands: Vec<Command>) {
    for command in commands {
        ctx.propose(command).await;
    }
}

/// Removes expired records. Expiry is by wall-clock time, and a removed record cannot be restored:
/// so only while other nodes confirm the clock, and by a time that cannot have jumped ahead.
pub(super) async fn expire(ctx: LeaderContext) {
    let mut interval = tokio::time::interval(EXPIRE_INTERVAL);
    let mut has_warned = false;
    loop {
        interval.tick().await;
        reset_cluster_time(&ctx).await;
        if !ctx.raft.read().has_expired(ctx.raft.now()) {
            continue;
        }
        if !is_clock_confirmed(&ctx).await {
            tracing::warn!("other nodes do not confirm the clock, not removing expired records");
            continue;
        }
        let now = ctx.raft.now();
        let time = ctx.expiry_clock.time().min(now);
        let is_behind = now.since(time) > CLOCK_TOLERANCE;
        if !ctx.raft.read().has_expired(time) {
            if is_behind && !std::mem::replace(&mut has_warned, true) {
                tracing::warn!(
                    seconds = now.since(time).0 / 1_000,
                    "this head was off or its clock has jumped, removing expired records later"
                );
            }
        } else {
            ctx.propose(Command::ExpireBy(time)).await;
        }
    }
}

/// After a clock that was ahead, tokens count as expired until the next entry of the log. An idle
/// cluster has none, so this proposes one that removes nothing.
async fn reset_cluster_time(ctx: &LeaderContext) {
    let is_ahead = || ctx.raft.read().now().since(ctx.raft.now()) > CLOCK_SKEW_MAX;
    if !is_ahead() {
        return;
    }
    // The comparison may correct the clock of this head instead.
    if ctx.raft.check_clock().await && is_ahead() {
        ctx.propose(Command::ExpireBy(Timestamp(0))).await;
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

/// Compares the records of nodes with their sessions: status, condition, info and disk usage.
/// Returns the commands to propose now, node by node. Only nodes that differ remain in `nodes`.
fn node_updates(
    ctx: &LeaderContext,
    state: &State,
    nodes: &mut BTreeSet<NodeId>,
    updates: &mut Updates,
) -> Vec<Vec<Command>> {
    let (now, mut due) = (clock::monotonic(), Vec::new());
    updates.retain(|_, last| now < last.plus(NODE_UPDATE_INTERVAL));
    nodes.retain(|id| {
        let Some(session) = ctx.sessions.get(*id) else {
            return false;
        };
        let Some(node) = state.node(*id) else {
            // A removed node: `dispatch` stops its attempts first, as the state assigns it none.
            if session.is_idle(ctx.term) {
                session.connection.close(Refusal::NodeRemoved.phrase());
            }
            return true;
        };
        let heartbeat_age = now.minus(session.last_heartbeat());
        let ready =
            heartbeat_age < state.policy().timeouts.suspect_after && session.is_synced(ctx.term);
        let condition = session.unhealthy_reason();
        // Before the node is ready again, so that its old certificate raises no alarm.
        let commands = certificate_change(node, session.certificate()).into_iter();
        let changes = node_changes(state, node, &session.info, condition.as_deref());
        let commands = commands.chain(changes);
        let commands = commands.chain(disk_usage_change(state, node.id, session.disk_usage()));
        let commands: Vec<Command> = commands.collect();
        let differs = !commands.is_empty();
        if differs && ready && is_due(updates, node.id, now) {
            warn_if_grown(node, &session.info);
            due.push(commands);
        }
        differs
    });
    due
}

fn warn_if_grown(node: &Node, info: &NodeInfo) {
    let (name, capacity) = (&node.name, info.capacity.unwrap_or_default());
    if node
        .approved_capacity
        .is_some_and(|approved| !approved.fits(&capacity))
    {
        tracing::warn!(
            name,
            %capacity,
            "node capacity has grown: undrain the node to use all of it"
        );
    }
}

/// Time of the last update of each node that was updated recently.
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

/// Returns the command that records a node's certificate, if it has changed.
fn certificate_change(node: &Node, certificate: Option<NodeCertificate>) -> Option<Command> {
    let certificate = certificate.filter(|new| Some(*new) != node.certificate)?;
    Some(Command::ReportCertificate(ReportCertificate {
        node: node.id,
        certificate,
    }))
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
