//! The tables of `top`, and the lines above them.

use api_types::jobs::top::{ClusterTotals, Top, TopNode, TopQueue, TopTask};
use api_types::jobs::usage_series::UsagePoint;
use api_types::nodes::Amount;
use notation::usage::{byte_rate, cores, percent};

use crate::args::usage::TopTable;
use crate::error::CliError;
use crate::output::format::{self, cpus, number, or_empty, sanitize, size};
use crate::output::table::ColumnPriority::{Always, Low, Normal, Wide};
use crate::output::table::{Column, ColumnPriority, Layout};

/// The tables with their titles.
pub(super) const ALL: [(TopTable, &str); 3] = [
    (TopTable::Jobs, "jobs"),
    (TopTable::Nodes, "nodes"),
    (TopTable::Queues, "queues"),
];

/// Explains [`Top::partial`].
pub(super) const PARTIAL: &str = "only a part of the tasks was read: narrow with --node or --queue";

/// The totals of the cluster.
pub(super) fn summary(top: &Top) -> Vec<String> {
    let partial = top.partial.then(|| PARTIAL.into());
    totals(&top.cluster).into_iter().chain(partial).collect()
}

/// The tasks and the allocated resources, in a line each.
pub(in crate::commands) fn totals(it: &ClusterTotals) -> [String; 2] {
    let of =
        |part: fn(&Amount) -> String| format!("{}/{}", part(&it.allocated), part(&it.capacity));
    let (cpu, memory) = (of(|it| cpus(it.cpu)), of(|it| size(it.memory_bytes)));
    let mut allocated = format!("allocated: {cpu} cpu, {memory} memory");
    if it.capacity.gpus > 0 {
        allocated += &format!(", {} gpu", of(|it| it.gpus.to_string()));
    }
    let counts = format!(
        "tasks: {} running, {} pending; nodes: {} of {} schedulable",
        it.running, it.pending, it.schedulable_nodes, it.nodes
    );
    [counts, allocated]
}

/// Formats one table.
pub(super) fn text(table: TopTable, top: &Top, layout: &Layout<'_>) -> Result<String, CliError> {
    match table {
        TopTable::Jobs => layout.table(&top.tasks, &tasks(top)),
        TopTable::Nodes => layout.table(&top.nodes, &nodes(top)),
        TopTable::Queues => layout.table(&top.queues, &queues(top)),
    }
}

fn gpu_priority(top: &Top) -> ColumnPriority {
    match top.cluster.capacity.gpus {
        0 => Wide,
        1.. => Normal,
    }
}

fn or_dash(text: Option<String>) -> String {
    text.unwrap_or_else(|| "-".into())
}

/// Formats a part of a task's latest sample.
fn sampled(task: &TopTask, cell: fn(&UsagePoint) -> Option<String>) -> String {
    or_dash(task.usage.as_ref().and_then(cell))
}

/// The columns of tasks.
pub(super) fn tasks(top: &Top) -> Vec<Column<TopTask>> {
    let (left, right) = (Column::<TopTask>::left, Column::<TopTask>::right);
    vec![
        right("job", Always, |it, _| it.reference().to_string()),
        left("user", Low, |it, _| sanitize(&it.owner)).csv_name("owner"),
        left("queue", Wide, |it, _| sanitize(&it.queue)),
        left("state", Normal, |it, view| {
            format::state(it.state, if it.idle { " idle" } else { "" }, view)
        })
        .csv("state", |it, _| it.state.as_str().into())
        .csv("idle", |it, _| it.idle.to_string()),
        right("cpu", Always, |it, _| {
            let used = sampled(it, |it| Some(cores(it.cpu)));
            format!("{used}/{}", cpus(it.allocated.cpu))
        })
        .csv("cpu", |it, _| or_empty(it.usage.map(|it| number(it.cpu))))
        .csv("cpu_allocated", |it, _| number(it.allocated.cpu)),
        right("mem", Always, |it, _| {
            let used = sampled(it, |it| Some(size(it.memory_bytes)));
            format!("{used}/{}", size(it.allocated.memory_bytes))
        })
        .csv("memory_bytes", |it, _| {
            or_empty(it.usage.map(|it| it.memory_bytes))
        })
        .csv("memory_allocated_bytes", |it, _| {
            it.allocated.memory_bytes.to_string()
        }),
        right("gpu", gpu_priority(top), |it, _| {
            sampled(it, |it| it.gpu_percent.map(percent))
        })
        .csv("gpu_percent", |it, _| {
            or_empty(it.usage.and_then(|it| it.gpu_percent))
        }),
        right("procs", Low, |it, _| {
            sampled(it, |it| Some(it.processes.to_string()))
        })
        .csv("processes", |it, _| {
            or_empty(it.usage.map(|it| it.processes))
        }),
        right("io", Low, |it, _| {
            sampled(it, |it| Some(byte_rate(it, io_bytes(it))))
        })
        .csv("io_bytes", |it, _| {
            or_empty(it.usage.as_ref().map(io_bytes))
        }),
        right("net", Low, |it, _| {
            sampled(it, |it| Some(byte_rate(it, network_bytes(it)?)))
        })
        .csv("network_bytes", |it, _| {
            or_empty(it.usage.as_ref().and_then(network_bytes))
        }),
        right("time", Normal, |it, _| format::duration(it.elapsed_seconds))
            .csv("elapsed_seconds", |it, _| it.elapsed_seconds.to_string()),
        left("node", Normal, |it, _| sanitize(&it.node)),
        left("name", Always, |it, _| sanitize(&it.name)),
    ]
}

fn io_bytes(point: &UsagePoint) -> u64 {
    point.io_read_bytes.saturating_add(point.io_written_bytes)
}

fn network_bytes(point: &UsagePoint) -> Option<u64> {
    Some((point.network_received_bytes?).saturating_add(point.network_sent_bytes?))
}

/// The columns of nodes.
pub(super) fn nodes(top: &Top) -> Vec<Column<TopNode>> {
    let (left, right) = (Column::<TopNode>::left, Column::<TopNode>::right);
    vec![
        left("node", Always, |it, _| sanitize(&it.name)),
        left("status", Always, |it, _| {
            let drained = if it.drained { ",drained" } else { "" };
            format!("{}{drained}", it.status.as_str())
        }),
        right("cpu used", Always, |it, _| or_dash(it.cpu.map(cores)))
            .csv("cpu", |it, _| or_empty(it.cpu.map(number))),
        right("cpu", Always, |it, _| {
            format!("{}/{}", cpus(it.allocated.cpu), cpus(it.capacity.cpu))
        })
        .csv("cpu_allocated", |it, _| number(it.allocated.cpu))
        .csv("cpu_capacity", |it, _| number(it.capacity.cpu)),
        right("mem used", Normal, |it, _| {
            or_dash(it.memory_bytes.map(size))
        })
        .csv("memory_bytes", |it, _| or_empty(it.memory_bytes)),
        right("mem", Normal, |it, _| {
            let (allocated, capacity) = (it.allocated.memory_bytes, it.capacity.memory_bytes);
            format!("{}/{}", size(allocated), size(capacity))
        })
        .csv("memory_allocated_bytes", |it, _| {
            it.allocated.memory_bytes.to_string()
        })
        .csv("memory_capacity_bytes", |it, _| {
            it.capacity.memory_bytes.to_string()
        }),
        right("gpu", gpu_priority(top), |it, _| {
            format!("{}/{}", it.allocated.gpus, it.capacity.gpus)
        })
        .csv("gpus_allocated", |it, _| it.allocated.gpus.to_string())
        .csv("gpus_capacity", |it, _| it.capacity.gpus.to_string()),
    ]
}

/// The columns of queues.
pub(super) fn queues(top: &Top) -> Vec<Column<TopQueue>> {
    let right = Column::<TopQueue>::right;
    vec![
        Column::<TopQueue>::left("queue", Always, |it, _| sanitize(&it.name)),
        right("running", Always, |it, _| it.running.to_string()),
        right("pending", Always, |it, _| it.pending.to_string()),
        right("cpu", Normal, |it, _| cpus(it.allocated.cpu)),
        right("mem", Normal, |it, _| size(it.allocated.memory_bytes))
            .csv("memory_bytes", |it, _| {
                it.allocated.memory_bytes.to_string()
            }),
        right("gpu", gpu_priority(top), |it, _| {
            it.allocated.gpus.to_string()
        })
        .csv_name("gpus"),
    ]
}
