//! `sinfo`: queues as partitions, each with all nodes that run jobs.

use std::collections::BTreeMap;
use std::rc::Rc;

use api_types::nodes::{Amount, Node, NodeList, NodeStatus};
use api_types::projects::{Queue, QueueList};
use jiff::Timestamp;

use super::columns::{Field, Layout, field};
use super::context::Context;
use super::hostlist;
use super::options::{Options, Support, Syntax};
use super::values::short_duration;
use ctl::error::CliError;

pub(super) const SYNTAX: Syntax = Syntax {
    usage: "sinfo [OPTIONS]",
    tables: &[&[
        (
            Support::Works,
            &[
                "a all",
                "M cluster clusters=",
                "e exact",
                "federation",
                "o format=",
                "O Format=",
                "hide",
                "R list-reasons",
                "local",
                "l long",
                "N Node",
                "n nodes=",
                "h noheader",
                "noconvert",
                "p partition=",
                "S sort=",
                "t states=",
                "s summarize",
            ],
        ),
        (
            Support::Refused("use goctl reservations"),
            &["T reservation"],
        ),
        (
            Support::Refused("use goctl nodes"),
            &["d dead", "i iterate=", "json", "r responding", "yaml"],
        ),
    ]],
    runs_program: false,
};

/// The queue of jobs that name none.
pub(super) const DEFAULT_QUEUE: &str = "default";
/// The options that choose a format, and their formats. The first is the default.
const FORMATS: [(&str, &str); 5] = [
    ("", "%#P %.5a %.10l %.6D %.6t %N"),
    ("long", "%#P %.5a %.10l %.6D %.11T %N"),
    ("summarize", "%#P %.5a %.10l %.16F %N"),
    ("Node", "%#N %.6D %#P %6t"),
    ("list-reasons", "%20E %19H %N"),
];
/// Headers of the fields that sum up nodes. Nodes share a row if their other fields are equal.
const SUMS: &str = "NODES NODELIST NODES(A/I) NODES(A/I/O/T) CPUS(A/I/O/T)";

/// Nodes of a partition.
pub(super) struct Group {
    pub(super) queue: Rc<Queue>,
    pub(super) nodes: Vec<Rc<Node>>,
}

impl Group {
    /// A value that all nodes have in common.
    fn each(&self, value: impl Fn(&Node) -> String) -> String {
        self.nodes
            .first()
            .map_or_else(|| "n/a".into(), |it| value(it))
    }

    fn capacity(&self) -> Amount {
        let first = self.nodes.first();
        first.and_then(|node| node.capacity).unwrap_or_default()
    }

    /// The numbers of allocated, idle, other and all nodes.
    fn node_counts(&self) -> [usize; 4] {
        let usable = || self.nodes.iter().filter(|node| node.schedulable);
        let (allocated, total) = (usable().filter(|it| it.jobs > 0).count(), self.nodes.len());
        let usable = usable().count();
        [allocated, usable - allocated, total - usable, total]
    }

    /// The numbers of allocated, idle, other and all CPUs.
    pub(super) fn cpu_counts(&self) -> [f64; 4] {
        let mut counts = [0.0; 4];
        for node in &self.nodes {
            let total = node.capacity.unwrap_or_default().cpu.floor();
            let allocated = node.allocated.cpu.ceil().min(total);
            counts[0] += allocated;
            counts[if node.schedulable { 1 } else { 2 }] += total - allocated;
            counts[3] += total;
        }
        counts
    }
}

/// The name and the code of the state of a node.
fn state(node: &Node) -> (&'static str, &'static str) {
    let is_full = node.allocated.cpu >= node.capacity.unwrap_or_default().cpu;
    match node.status {
        NodeStatus::Initializing => ("unknown", "unk"),
        NodeStatus::Suspect | NodeStatus::Down | NodeStatus::NotReady => ("down", "down"),
        NodeStatus::Ready if node.drain_reason.is_some() && node.jobs > 0 => ("draining", "drng"),
        NodeStatus::Ready if node.drain_reason.is_some() => ("drained", "drain"),
        NodeStatus::Ready if node.jobs == 0 => ("idle", "idle"),
        NodeStatus::Ready if is_full => ("allocated", "alloc"),
        NodeStatus::Ready => ("mixed", "mix"),
    }
}

fn reason(node: &Node) -> String {
    let reason = node.drain_reason.as_ref().or(node.status_reason.as_ref());
    let is_silent = matches!(node.status, NodeStatus::Suspect | NodeStatus::Down);
    let default = if is_silent { "Not responding" } else { "none" };
    reason.map_or(default, String::as_str).into()
}

/// Since when the [`reason`] applies; `None` without one, or if the cluster has not recorded it.
fn reason_time(node: &Node) -> Option<Timestamp> {
    match node.drain_reason {
        Some(_) => node.drained_at.as_ref()?.parse().ok(),
        None if node.status == NodeStatus::Ready => None,
        None => node.status_since.parse().ok(),
    }
}

/// Who has set the [`reason`]. Slurm names its own account for what it does by itself.
fn reason_user(node: &Node) -> String {
    let cluster = reason_time(node).map_or("Unknown", |_| "slurm");
    node.drained_by.as_deref().unwrap_or(cluster).into()
}

fn features(node: &Node) -> String {
    let labels = ctl::commands::nodes::labels(node);
    or_null(Some(labels).filter(|text| !text.is_empty()).as_slice())
}

fn gres(node: &Node) -> String {
    let mut counts = BTreeMap::<&str, u32>::new();
    for gpu in &node.gpus {
        *counts.entry(&gpu.model).or_default() += 1;
    }
    let models = counts.iter().map(|(model, count)| match *model {
        "" => format!("gpu:{count}"),
        _ => format!("gpu:{model}:{count}"),
    });
    or_null(&models.collect::<Vec<_>>())
}

fn or_null(items: &[String]) -> String {
    match items {
        [] => "(null)".into(),
        _ => items.join(","),
    }
}

fn slashed<T: ToString>(numbers: &[T]) -> String {
    let numbers: Vec<String> = numbers.iter().map(T::to_string).collect();
    numbers.join("/")
}

pub(super) const FIELDS: &[Field<Group>] = &[
    field("P Partition", "PARTITION", |group, _| {
        let name = &group.queue.name;
        format!("{name}{}", if name == DEFAULT_QUEUE { "*" } else { "" })
    }),
    field("R PartitionName", "PARTITION", |group, _| {
        group.queue.name.clone()
    }),
    field("V Cluster", "CLUSTER", |_, it| it.me.cluster.clone()),
    field("a Available", "AVAIL", |group, _| {
        let state = match (group.queue.spec.closed, group.queue.spec.stopped) {
            (false, false) => "up",
            (false, true) => "down",
            (true, false) => "drain",
            (true, true) => "inact",
        };
        state.into()
    }),
    field("l Time", "TIMELIMIT", |group, _| {
        let limit = group.queue.spec.max_time_limit_seconds;
        limit.map_or_else(|| "infinite".into(), short_duration)
    }),
    field("L DefaultTime", "DEFAULTTIME", |group, _| {
        let limit = group.queue.spec.default_time_limit_seconds;
        limit.map_or_else(|| "n/a".into(), short_duration)
    }),
    field("p PriorityTier", "PRIO_TIER", |group, _| {
        group.queue.spec.priority.unwrap_or_default().to_string()
    }),
    field("D Nodes", "NODES", |group, _| group.nodes.len().to_string()),
    field("A NodeAI", "NODES(A/I)", |group, _| {
        slashed(&group.node_counts()[..2])
    }),
    field("F NodeAIOT", "NODES(A/I/O/T)", |group, _| {
        slashed(&group.node_counts())
    }),
    field("C CPUsState", "CPUS(A/I/O/T)", |group, _| {
        slashed(&group.cpu_counts())
    }),
    field("N NodeList", "NODELIST", |group, _| {
        let mut names: Vec<&str> = group.nodes.iter().map(|it| it.name.as_str()).collect();
        hostlist::sort(&mut names);
        hostlist::compress(&names)
    }),
    field("n NodeHost", "HOSTNAMES", |group, _| {
        group.each(|node| node.name.clone())
    }),
    field("t StateCompact", "STATE", |group, _| {
        group.each(|node| state(node).1.into())
    }),
    field("T StateLong", "STATE", |group, _| {
        group.each(|node| state(node).0.into())
    }),
    field("E Reason", "REASON", |group, _| group.each(reason)),
    field("H TimeStamp", "TIMESTAMP", |group, context| {
        group.each(|node| context.time(reason_time(node), "Unknown"))
    }),
    field("u User", "USER", |group, _| group.each(reason_user)),
    field("c CPUs", "CPUS", |group, _| {
        group.capacity().cpu.floor().to_string()
    }),
    field("m Memory", "MEMORY", |group, _| {
        (group.capacity().memory_bytes >> 20).to_string()
    }),
    field("d Disk", "TMP_DISK", |group, _| {
        (group.capacity().scratch_bytes.unwrap_or(0) >> 20).to_string()
    }),
    field("AllocMem", "ALLOCMEM", |group, _| {
        group.each(|node| (node.allocated.memory_bytes >> 20).to_string())
    }),
    field("G Gres", "GRES", |group, _| {
        let first = group.nodes.first();
        first.map_or_else(|| or_null(&[]), |node| gres(node))
    }),
    field("f Features", "AVAIL_FEATURES", |it, _| it.each(features)),
    field("b features_act", "ACTIVE_FEATURES", |group, _| {
        group.each(features)
    }),
];

/// The queues, and the nodes that run jobs.
pub(super) async fn read(
    context: &Context<'_>,
) -> Result<(Vec<Rc<Queue>>, Vec<Rc<Node>>), CliError> {
    let queues: QueueList = context.get("/queues").await?;
    let nodes: NodeList = context.get("/nodes").await?;
    let nodes = nodes.items.into_iter().filter(|it| it.capacity.is_some());
    let queues = queues.items.into_iter().map(Rc::new);
    Ok((queues.collect(), nodes.map(Rc::new).collect()))
}

fn is_in_states(node: &Node, states: &[&str]) -> bool {
    let (name, code) = state(node);
    let drain = node.drain_reason.as_ref().map_or(name, |_| "drain");
    let is_named = |word: &&str| [name, code, drain, "all"].contains(&&*word.to_lowercase());
    states.is_empty() || states.iter().any(is_named)
}

pub(super) async fn run(context: &Context<'_>, options: &Options) -> Result<u8, CliError> {
    let chosen = FORMATS.iter().rfind(|(option, _)| options.has(option));
    let layout = Layout::of_queue_command(FIELDS, options, chosen.unwrap_or(&FORMATS[0]).1)?;
    let (mut queues, mut nodes) = read(context).await?;
    let (partitions, states) = (options.list("partition"), options.list("states"));
    let names = options.parsed("nodes", hostlist::expand)?;
    queues.retain(|queue| partitions.is_empty() || partitions.contains(&queue.name.as_str()));
    nodes.retain(|node| names.as_ref().is_none_or(|it| it.contains(&node.name)));
    nodes.retain(|node| is_in_states(node, &states));
    nodes.retain(|node| !options.has("list-reasons") || !node.schedulable);
    let shows_queues = layout.headers().any(|header| header == "PARTITION");
    let (mut groups, mut positions) = (Vec::<Group>::new(), BTreeMap::new());
    for queue in &queues {
        let group = |nodes| Group {
            queue: queue.clone(),
            nodes,
        };
        if nodes.is_empty() && shows_queues && !options.has("Node") {
            groups.push(group(Vec::new()));
        }
        for node in &nodes {
            let own = group(vec![node.clone()]);
            let values = layout.headers().zip(layout.values(&own, context));
            let shared = values.filter(|(header, _)| !SUMS.split(' ').any(|sum| sum == *header));
            let key = (
                Vec::from_iter(shared),
                options.has("Node").then_some(node.id),
            );
            let position = *positions.entry(key).or_insert(groups.len());
            match groups.get_mut(position) {
                // All queues have the same nodes, which count once.
                Some(group) if Rc::ptr_eq(&group.queue, queue) => group.nodes.push(node.clone()),
                Some(_) => {}
                None => groups.push(own),
            }
        }
    }
    let seconds = |group: &Group, letter: &str, _: &Context<'_>| {
        let limit = match letter {
            "l" => group.queue.spec.max_time_limit_seconds,
            "L" => group.queue.spec.default_time_limit_seconds,
            _ => return None,
        };
        Some(limit.map_or(f64::MAX, |limit| limit as f64))
    };
    let groups = super::sort::sort(groups, FIELDS, seconds, options, context)?;
    layout.print(&groups, context).map(|()| 0)
}
