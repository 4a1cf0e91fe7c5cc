//! Metrics of the health checks, of single nodes, and of the daemon.

use model::nodes::Node;
use model::{Resources, State};
use prometheus_client::registry::Unit;

use super::{label, labelled};
use crate::backend::{Backend, ProcessUsage};
use crate::cluster::health::checks::{CHECKS, Observed};
use crate::convert::cpu;
use crate::limits::NODE_METRICS_MAX;
use crate::metrics::{Family, Labels, Values};

const OUTSIDE: &str = "The part of that which other processes use, on a shared node.";
const GPU_INFO: &str = "1, with the state of a GPU and who uses it as labels.";
const ALLOCATED: &str = "The part that is allocated to jobs on the node.";

pub(super) fn health(backend: &dyn Backend, has_quorum: bool) -> Family {
    let observed = Observed::by(backend, has_quorum);
    let values = CHECKS.iter().map(|(name, check)| {
        let fails = check(&observed).is_some();
        (label("check", name), f64::from(u8::from(fails)))
    });
    let help = "1 while this check of `goctl admin health` fails on this head.";
    labelled("health_check_failing", help, None, values.collect())
}

/// Only the first job of each class is read, not all pending ones.
pub(super) fn oldest_pending(state: &State) -> Family {
    let oldest = state.first_jobs_of_classes().map(|job| job.submitted_at);
    let oldest = oldest.min().map(|at| (Vec::new(), at.0 as f64 / 1e3));
    labelled(
        "oldest_pending_job_timestamp",
        "When the oldest job that waits to be scheduled was submitted. Absent if there is none.",
        Some(Unit::Seconds),
        oldest.into_iter().collect(),
    )
}

pub(super) fn each_node(state: &State) -> [Family; 14] {
    let nodes: Vec<&Node> = state.nodes().take(NODE_METRICS_MAX).collect();
    let family = |name, help, unit, value: &dyn Fn(&Node) -> f64| {
        let values = (nodes.iter()).map(|node| (label("node", &node.name), value(node)));
        labelled(name, help, unit, values.collect())
    };
    let info = nodes.iter().map(|node| {
        let labels: Labels = vec![
            ("node", node.name.clone()),
            ("status", node.status.as_str().into()),
            ("version", node.info.version.clone()),
        ];
        (labels, 1.0)
    });
    let gpus = |name, help, of: &dyn Fn(&Node) -> Resources| {
        let count: f64 = state.nodes().map(|node| f64::from(of(node).gpus)).sum();
        labelled(name, help, None, vec![(Vec::new(), count)])
    };
    let cores = || Some(Unit::Other("cores".into()));
    let bytes = || Some(Unit::Bytes);
    let used = |node: &Node| state.occupied(node.id);
    let info_help = "1, with the status and the version of the node as labels.";
    [
        labelled("node_info", info_help, None, info.collect()),
        family("node_drained", "1 if it is drained.", None, &|node| {
            f64::from(u8::from(node.drain_reason.is_some()))
        }),
        family("node_attempts", "Attempts on the node.", None, &|node| {
            state.allocations_on(node.id).count() as f64
        }),
        family("node_cpu", "CPU cores of the node.", cores(), &|node| {
            cpu(node.capacity().cpu)
        }),
        family("node_cpu_allocated", ALLOCATED, cores(), &|node| {
            cpu(used(node).cpu)
        }),
        family("node_memory", "Memory of the node.", bytes(), &|node| {
            node.capacity().memory.0 as f64
        }),
        family("node_memory_allocated", ALLOCATED, bytes(), &|node| {
            used(node).memory.0 as f64
        }),
        family("node_gpus", "GPUs of the node.", None, &|node| {
            f64::from(node.capacity().gpus)
        }),
        family("node_gpus_allocated", ALLOCATED, None, &|node| {
            f64::from(used(node).gpus)
        }),
        family("node_cpu_used_outside", OUTSIDE, cores(), &|node| {
            cpu(node.availability.withheld.cpu)
        }),
        family("node_memory_used_outside", OUTSIDE, bytes(), &|node| {
            node.availability.withheld.memory.0 as f64
        }),
        labelled(
            "gpu_info",
            GPU_INFO,
            None,
            nodes
                .iter()
                .flat_map(|node| gpu_info(state, node))
                .collect(),
        ),
        gpus("gpus", "GPUs of all nodes.", &|node| node.capacity()),
        gpus("gpus_allocated", "GPUs allocated to jobs.", &used),
    ]
}

fn gpu_info(state: &State, node: &Node) -> impl Iterator<Item = (Labels, f64)> {
    let all = Vec::from_iter(state.gpu_users(node.id));
    node.gpus().map(move |gpu| {
        let owners = all
            .iter()
            .filter(|(id, ..)| *id == gpu.id)
            .map(|(_, job, _)| job.owner.0.as_str());
        let mut users = std::collections::BTreeSet::from_iter(owners);
        let mut name = if users.is_empty() {
            "free"
        } else {
            "allocated"
        };
        if let Some((condition, detail)) = node.gpu_condition(&gpu.id) {
            name = condition.as_str();
            users.extend(
                detail
                    .split_terminator(", ")
                    .filter(|_| condition == model::nodes::availability::GpuCondition::UsedOutside),
            );
        }
        (
            vec![
                ("node", node.name.clone()),
                ("gpu", gpu.id.clone()),
                ("state", name.replace(' ', "_")),
                ("users", Vec::from_iter(users).join(",")),
            ],
            1.0,
        )
    })
}

pub(super) fn process(usage: &ProcessUsage) -> [Family; 4] {
    let bytes = |name, help, value: Option<u64>| {
        let value = value.map(|bytes| (Vec::new(), bytes as f64));
        labelled(name, help, Some(Unit::Bytes), value.into_iter().collect())
    };
    let size = usage.disk_bytes;
    let free = usage.disk_available_bytes;
    [
        Family {
            name: "process_cpu",
            help: "CPU time of the daemon of this head since its start.",
            unit: Some(Unit::Seconds),
            values: Values::Seconds(usage.cpu.map(|time| time.as_secs_f64())),
        },
        bytes(
            "process_resident_memory",
            "Resident memory of the daemon of this head.",
            usage.resident_bytes,
        ),
        bytes("disk_size", "Size of the disk of the Raft log.", size),
        bytes("disk_available", "Free space on that disk.", free),
    ]
}
