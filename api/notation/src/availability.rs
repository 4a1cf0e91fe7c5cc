//! Describes what jobs can have of GPUs, shared nodes and volumes.

use api_types::files::volume::Volume;
use api_types::nodes::{Gpu, GpuJob, Node};

use crate::format;

/// Nodes that the description of a volume names.
const NAMED_NODES_MAX: usize = 4;

/// `free`, `allocated`, or its condition.
pub fn gpu_state(gpu: &Gpu) -> String {
    let without = if gpu.allocated { "allocated" } else { "free" };
    gpu.condition
        .as_deref()
        .unwrap_or(without)
        .replace('_', " ")
}

/// As in `job 12 of ada (6G)`.
pub fn gpu_job(job: &GpuJob) -> String {
    let share = format::or_empty(
        job.share_bytes
            .map(|bytes| format!(" ({})", format::size(bytes))),
    );
    match job.job.as_ref().zip(job.owner.as_ref()) {
        Some((id, owner)) => format!("job {id} of {owner}{share}"),
        None => format!("a job{share}"),
    }
}

/// The details of its condition, and its jobs.
pub fn gpu_details(gpu: &Gpu) -> String {
    Vec::from_iter(
        gpu.detail
            .iter()
            .cloned()
            .chain(gpu.jobs.iter().map(gpu_job)),
    )
    .join(", ")
}

/// What jobs cannot have of a node, as in `1 gpu faulty, 2 cpu used outside`.
pub fn withheld(node: &Node) -> String {
    let mut states = Vec::from_iter(
        node.gpus
            .iter()
            .filter(|gpu| gpu.condition.is_some())
            .map(gpu_state),
    );
    states.sort();
    let gpus = states
        .chunk_by(PartialEq::eq)
        .map(|same| format!("{} gpu {}", same.len(), same[0]));
    let used = node.used_outside.unwrap_or_default();
    let cpu = (used.cpu > 0.0).then(|| format!("{} cpu used outside", format::cpus(used.cpu)));
    let memory = (used.memory_bytes > 0)
        .then(|| format!("{} used outside", format::size(used.memory_bytes)));
    Vec::from_iter(gpus.chain(cpu).chain(memory)).join(", ")
}

/// Its nodes, and whether they see the same files.
pub fn volume_nodes(volume: &Volume) -> String {
    let nodes = match volume.node_count {
        None => return String::new(),
        Some(0) => "none".into(),
        Some(count) if volume.nodes.len() > NAMED_NODES_MAX => format!("{count} nodes"),
        Some(_) => volume.nodes.join(", "),
    };
    let sharing = match volume.shared {
        Some(false) => " (not shared)",
        _ if volume.nodes.is_empty() => "",
        Some(true) if volume.nodes.len() == 1 => "",
        Some(true) => " (shared)",
        None => " (not compared)",
    };
    let home = volume
        .node
        .as_ref()
        .map(|node| format!("; inputs and outputs on {node}"));
    format!("{nodes}{sharing}{}", format::or_empty(home))
}
