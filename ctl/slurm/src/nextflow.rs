//! `goctl slurm nextflow`: a profile with which Nextflow submits to this cluster through `sbatch`.

use api_types::nodes::{Node, NodeList};
use api_types::projects::{Queue, QueueRequest};

use super::context::Context;
use super::job_options::SBATCH;
use super::sinfo::DEFAULT_QUEUE;
use super::site::Site;
use ctl::error::CliError;
use ctl::output::write_stdout;
use ctl::session::Session;

const PROFILE: &str = include_str!("nextflow.config");
/// A function of bash. It has no backslash, because it becomes a string of Groovy.
const CHECK_MEMORY: &str = include_str!("nextflow_memory.sh");
/// That of its place in the profile.
const CHECK_MEMORY_INDENT: usize = 16;

/// The most that one task can get.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
struct Size {
    memory_mib: u64,
    cpus: u64,
}

/// Prints the profile. `volumes` are as in `--container-mounts`.
pub(super) async fn print_profile(session: &Session, volumes: &[String]) -> Result<(), CliError> {
    if let Some(option) = volumes.iter().find(|word| word.starts_with('-')) {
        let error = CliError::usage(format!("nextflow takes volumes, not the option {option}"));
        return Err(error.hint("use goctl slurm nextflow [VOLUME[:ro]…]"));
    }
    let context = Context::connect(session).await?;
    let mut words = Vec::new();
    for volume in volumes {
        words.push(format!("--container-mounts={volume}"));
    }
    let site = Site::read(&context, &SBATCH.parse(&words)?).await?;
    let queue: Queue = context.get(&format!("/queues/{DEFAULT_QUEUE}")).await?;
    let mut nodes = context.get::<NodeList>("/nodes").await?.items;
    nodes.retain(|node| node.capacity.is_some());
    prefer(&mut nodes, |node| node.runtime != "process");
    prefer(&mut nodes, |node| node.schedulable);
    let mut sizes = Vec::new();
    for capacity in nodes.iter().filter_map(|node| node.capacity.as_ref()) {
        sizes.push(within(&queue.spec, capacity.cpu, capacity.memory_bytes));
    }
    let Some(size) = largest(sizes) else {
        let error = CliError::failed("no node offers a whole CPU");
        return Err(error.hint("see goctl nodes, and ask your administrators"));
    };

    let mut limits = format!("cpus: {}, memory: '{} MB'", size.cpus, size.memory_mib);
    if let Some(seconds) = queue.spec.max_time_limit_seconds {
        limits += &format!(", time: '{seconds}s'");
    }
    let mut mounts = site.mount_list();
    if !mounts.is_empty() {
        mounts.insert_str(0, "--container-mounts=");
    }
    let is_code = |line: &&str| !line.trim_start().starts_with('#');
    let check_memory = Vec::from_iter(CHECK_MEMORY.lines().filter(is_code));
    let check_memory = check_memory.join(&format!("\n{}", " ".repeat(CHECK_MEMORY_INDENT)));
    let profile = PROFILE
        .replace("@CHECK_MEMORY@", &check_memory)
        .replace("@LIMITS@", &limits)
        .replace("@MOUNTS@", &mounts);
    write_stdout(profile.as_bytes())
}

/// Keeps only the better nodes, if there are any.
fn prefer(nodes: &mut Vec<Node>, is_better: impl Fn(&Node) -> bool) {
    if nodes.iter().any(&is_better) {
        nodes.retain(is_better);
    }
}

/// What a task of a queue can get of one node.
#[allow(
    clippy::cast_possible_truncation,
    clippy::cast_sign_loss,
    reason = "rounds down to whole CPUs"
)]
fn within(queue: &QueueRequest, cpu: f64, memory_bytes: u64) -> Size {
    let cpu = cpu.min(queue.max_cpu.unwrap_or(f64::MAX));
    let memory_bytes = memory_bytes.min(queue.max_memory_bytes.unwrap_or(u64::MAX));
    Size {
        memory_mib: memory_bytes >> 20,
        cpus: cpu as u64,
    }
}

/// Both values are those of one node. A task with too few CPUs is slow, but one with too little
/// memory fails.
fn largest(sizes: Vec<Size>) -> Option<Size> {
    let usable = sizes.into_iter().filter(|size| size.cpus > 0);
    usable.max_by_key(|size| (size.memory_mib, size.cpus))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn limits_fit_one_node_and_the_queue() {
        let limits = |queue: &QueueRequest| {
            let nodes = [(64.0, 8 << 30), (7.5, 512 << 30), (0.5, 999 << 30)];
            let sizes = nodes.map(|(cpu, memory)| within(queue, cpu, memory));
            largest(sizes.into()).map(|size| (size.cpus, size.memory_mib))
        };
        assert_eq!(limits(&QueueRequest::default()), Some((7, 512 << 10)));
        let small = QueueRequest {
            max_cpu: Some(16.0),
            max_memory_bytes: Some(4 << 30),
            ..QueueRequest::default()
        };
        assert_eq!(limits(&small), Some((16, 4 << 10)));
    }
}
