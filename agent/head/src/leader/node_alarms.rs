//! Raises alarms for what only the sessions show: wrong clocks, copies of nodes, and nodes that do
//! not work as configured.

use std::collections::BTreeMap;
use std::time::Duration;

use model::cluster::alarm::{NODE_CLOCK, NODE_DEGRADED, NODE_DUPLICATE};
use model::command::SetAlarm;
use model::files::volume_view::VolumeLack;
use model::nodes::availability::GpuCondition;
use model::nodes::{Node, NodeStatus};
use model::store::ReplicatedStore;
use model::{Command, State};

use super::context::LeaderContext;

/// Interval of the checks, each of which reads all nodes.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);
/// Nodes that one alarm names.
const NAMED_MAX: usize = 3;
/// Checks after which a volume whose nodes cannot be compared raises an alarm.
const UNCOMPARED_CHECKS_MAX: u32 = 60;

pub(super) async fn run(ctx: LeaderContext) {
    let mut uncompared = BTreeMap::new();
    loop {
        tokio::time::sleep(CHECK_INTERVAL).await;
        let commands = changes(&ctx, &ctx.raft.read(), &mut uncompared);
        for command in commands {
            ctx.propose(command).await;
        }
    }
}

/// True if other machines agree with the clock of this head: most heads, or for a single head at
/// least one other node and half of those that are up. A cluster of one node has no second clock.
pub(super) async fn is_clock_confirmed(ctx: &LeaderContext) -> bool {
    let status = ctx.raft.status();
    if status.members.iter().filter(|member| member.voter).count() > 1 {
        return ctx.raft.check_clock().await;
    }
    let state = ctx.raft.read();
    let others = state.nodes().filter(|node| node.id != status.node);
    let (agreeing, rest): (Vec<_>, Vec<_>) = others.partition(|node| {
        let warnings = ctx
            .sessions
            .get(node.id)
            .and_then(|session| session.warnings());
        warnings.is_some_and(|warnings| warnings.clock_offset_seconds == 0)
    });
    let is_up = |node: &&&Node| matches!(node.status, NodeStatus::Ready | NodeStatus::NotReady);
    rest.is_empty() || agreeing.len() >= rest.iter().filter(is_up).count().max(1)
}

/// `uncompared`: at how many checks in a row each volume has waited for a comparison.
fn changes(
    ctx: &LeaderContext,
    state: &State,
    uncompared: &mut BTreeMap<String, u32>,
) -> Vec<Command> {
    let (mut clocks, mut degraded) = (Vec::new(), Vec::new());
    let mut nodes_by_warning: BTreeMap<String, Vec<&str>> = BTreeMap::new();
    for node in state.nodes() {
        let warnings = ctx
            .sessions
            .get(node.id)
            .and_then(|session| session.warnings());
        let (name, warnings) = (&node.name, warnings.unwrap_or_default());
        let seconds = warnings.clock_offset_seconds;
        if seconds != 0 {
            let side = if seconds > 0 { "ahead of" } else { "behind" };
            let distance = rounded(seconds.unsigned_abs());
            clocks.push(format!(
                "the clock of {name} is {distance} {side} that of the leader"
            ));
        }
        if let Some(warning) = warnings.degraded {
            nodes_by_warning.entry(warning).or_default().push(name);
        }
        degraded.extend(
            (unapproved_gpus(node).into_iter())
                .chain(faults(node))
                .map(|reason| format!("{name}: {reason}")),
        );
    }
    // Many nodes may have the same warning, which must not hide the faults of others.
    for (warning, nodes) in nodes_by_warning {
        degraded.push(format!("{}: {warning}", some_of(&nodes)));
    }
    let waiting = state
        .volumes()
        .filter(|it| it.nodes.needs_probe && it.nodes.home.is_none());
    *uncompared = waiting
        .map(|it| {
            (
                it.name.clone(),
                uncompared.get(&it.name).map_or(0, |checks| checks + 1),
            )
        })
        .collect();
    let overdue = uncompared
        .iter()
        .filter(|(_, checks)| **checks > UNCOMPARED_CHECKS_MAX);
    degraded.extend(overdue.map(|(name, _)| VolumeLack::NotCompared.describe(name)));
    let duplicates = ctx.sessions.duplicates.recent().clone().into_iter();
    let duplicates = duplicates.filter_map(|(node, copy)| {
        Some(format!(
            "a copy of {} at {} was refused",
            state.node(node)?.name,
            copy.address
        ))
    });
    let alarms = [
        (NODE_CLOCK, clocks),
        (NODE_DEGRADED, degraded),
        (NODE_DUPLICATE, duplicates.collect()),
    ];
    alarms
        .into_iter()
        .filter_map(|(name, problems)| change(state, name, problems))
        .collect()
}

fn some_of(nodes: &[&str]) -> String {
    match nodes.split_at_checked(NAMED_MAX) {
        Some((named, others @ [_, ..])) => {
            format!("{} and {} more", named.join(", "), others.len())
        }
        Some(_) | None => nodes.join(", "),
    }
}

fn rounded(seconds: u64) -> String {
    match seconds {
        ..7_200 => format!("{} minutes", (seconds + 30) / 60),
        7_200..172_800 => format!("{} hours", (seconds + 1_800) / 3_600),
        172_800.. => format!("{} days", (seconds + 43_200) / 86_400),
    }
}

/// Its faulty GPUs that nobody has drained, and the volumes that it has lost.
fn faults(node: &Node) -> impl Iterator<Item = String> {
    let gpus = node.gpus().filter_map(|gpu| {
        let (condition, detail) = node.gpu_condition(&gpu.id)?;
        (condition == GpuCondition::Faulty).then(|| format!("GPU {} is faulty: {detail}", gpu.id))
    });
    let volumes = node.availability.volumes.iter().filter_map(|(name, view)| {
        let reason = view.missing.as_ref()?;
        (view.directory.is_some() || view.is_hidden).then(|| format!("volume {name}: {reason}"))
    });
    gpus.chain(volumes)
        .filter(|_| node.status != NodeStatus::Down)
}

fn unapproved_gpus(node: &Node) -> Option<String> {
    let has_more = node.info.capacity?.gpus > node.approved_capacity?.gpus;
    has_more.then(|| {
        format!(
            "its new GPUs are used after `goctl admin node undrain {}`",
            node.name
        )
    })
}

/// Returns the command that raises, changes or clears an alarm, if that is due.
fn change(state: &State, name: &str, mut problems: Vec<String>) -> Option<Command> {
    if let others @ 1.. = problems.len().saturating_sub(NAMED_MAX) {
        problems.truncate(NAMED_MAX);
        problems.push(format!("and {others} more"));
    }
    let message = (!problems.is_empty()).then(|| model::text::truncated(problems.join("; ")));
    let raised = state.alarms().find(|alarm| alarm.name == name);
    (raised.map(|alarm| &alarm.message) != message.as_ref()).then(|| {
        let name = name.into();
        Command::SetAlarm(SetAlarm { name, message })
    })
}
