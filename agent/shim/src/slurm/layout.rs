//! Distributes the tasks of a step over the nodes of its job, as Slurm does.

use std::cmp::Reverse;
use std::io;

use super::options::Options;
use crate::steps::hosts::Hosts;
use crate::variables::{number, variable};

/// More tasks than a job may have processes on a node.
const TASKS_PER_NODE_MAX: usize = 4_096;

/// What a step asks for.
#[derive(Debug, Default)]
pub(super) struct Request {
    pub(super) tasks: usize,
    pub(super) cpus_per_task: usize,
    /// Each task gets its own. Otherwise the tasks of a node share `gpus_per_node`, or all.
    pub(super) gpus_per_task: usize,
    gpus_per_node: usize,
    /// It does not wait for other steps, nor they for it.
    pub(super) overlaps: bool,
    /// The positions in the job of the nodes that it may use.
    pub(super) eligible: Vec<usize>,
    /// Those of them that come first.
    listed: Vec<usize>,
    nodes: usize,
    per_node_max: usize,
    overcommits: bool,
    is_cyclic: bool,
}

/// The CPUs and GPUs of a node that a step could have, by their positions in the job.
#[derive(Clone, Debug, Default)]
pub(super) struct Share {
    /// The position of the node in the job.
    pub(super) position: usize,
    pub(super) cpus: Vec<usize>,
    pub(super) gpus: Vec<usize>,
    /// The tasks that use them.
    pub(super) ranks: Vec<usize>,
}

impl Request {
    pub(super) fn new(options: &Options, hosts: &Hosts) -> io::Result<Request> {
        let (listed, eligible) = eligible_nodes(options, hosts)?;
        let nodes = options
            .nodes(eligible.len())?
            .or((!listed.is_empty()).then_some(listed.len()));
        let per_node = options.count("ntasks-per-node")?;
        let tasks = match options.count("ntasks")? {
            Some(tasks) => tasks,
            None if options.has("pty") => 1,
            None => default_tasks(nodes.unwrap_or(eligible.len()), per_node, hosts.all.len()),
        };
        let for_tasks = per_node.map(|each| tasks.div_ceil(each));
        let nodes = nodes
            .or(for_tasks)
            .unwrap_or(eligible.len())
            .min(tasks)
            .max(1);
        if nodes > eligible.len() {
            let remedy = if eligible.len() < hosts.all.len() {
                "change --relative or --exclude"
            } else {
                "request more with sbatch -N"
            };
            return Err(io::Error::other(format!(
                "the step needs {nodes} nodes, and can use {}: {remedy}",
                eligible.len()
            )));
        }
        let gpus_per_node = options
            .gpus("gres")?
            .or(options.gpus("gpus-per-node")?)
            .or(options.gpus("gpus")?.map(|all| all.div_ceil(nodes)));
        let of_job = || number("SLURM_GPUS_PER_TASK").filter(|_| gpus_per_node.is_none());
        // A step inside a step uses what the outer one has.
        let is_nested = variable("SLURM_STEP_ID").is_some();
        let binding = options
            .get("gpu-bind")
            .map(String::from)
            .or_else(|| variable("SLURM_GPU_BIND"));
        // The script may have selected some itself.
        let has_all = variable("CUDA_VISIBLE_DEVICES")
            .is_none_or(|ids| Some(ids.split(',').count()) >= number("GO_GPUS"));
        let binds_gpus =
            !is_nested && has_all && !binding.is_some_and(|kind| kind.ends_with("none"));
        Ok(Request {
            tasks,
            cpus_per_task: options
                .count("cpus-per-task")?
                .or(number("SRUN_CPUS_PER_TASK"))
                .or(number("SLURM_CPUS_PER_TASK"))
                .unwrap_or(1)
                .max(1),
            gpus_per_task: options
                .gpus("gpus-per-task")?
                .or_else(of_job)
                .filter(|_| binds_gpus)
                .unwrap_or(0),
            gpus_per_node: gpus_per_node.filter(|_| binds_gpus).unwrap_or(0),
            overlaps: is_nested || options.has("overlap"),
            eligible,
            listed,
            nodes,
            per_node_max: per_node.unwrap_or(usize::MAX).min(TASKS_PER_NODE_MAX),
            overcommits: options.has("overcommit") || variable("SLURM_OVERCOMMIT").is_some(),
            is_cyclic: is_cyclic(options)?,
        })
    }

    /// Selects of what is `free`, and gives each node its tasks. `None` if it is not enough.
    pub(super) fn place(&self, mut free: Vec<Share>) -> Option<Vec<Share>> {
        let even = self.tasks.div_ceil(self.nodes);
        free.sort_by_key(|share| {
            (
                !self.listed.contains(&share.position),
                Reverse(self.room(share).min(even)),
            )
        });
        free.truncate(self.nodes);
        free.sort_by_key(|share| share.position);
        let room = &Vec::from_iter(free.iter().map(|share| self.room(share)));
        if room.contains(&0) || room.iter().sum::<usize>() < self.tasks {
            return None;
        }
        let rounds =
            (0..).flat_map(|round| (0..room.len()).filter(move |node| round < room[*node]));
        let mut node_of_rank = Vec::from_iter(rounds.take(self.tasks));
        if !self.is_cyclic {
            node_of_rank.sort_unstable();
        }
        for (rank, node) in node_of_rank.into_iter().enumerate() {
            free[node].ranks.push(rank);
        }
        for share in &mut free {
            share
                .cpus
                .truncate(share.ranks.len().saturating_mul(self.cpus_per_task));
            share
                .gpus
                .truncate((share.ranks.len() * self.gpus_per_task).max(self.gpus_per_node));
        }
        Some(free)
    }

    /// Why it does not fit into `all` that the job has.
    pub(super) fn excess(&self, all: &[Share]) -> io::Error {
        let total =
            |count: fn(&Share) -> usize| all.iter().take(self.nodes).map(count).sum::<usize>();
        let (cpus, gpus) = (
            total(|share| share.cpus.len()),
            total(|share| share.gpus.len()),
        );
        let needed_gpus = self
            .tasks
            .saturating_mul(self.gpus_per_task)
            .max(self.nodes.saturating_mul(self.gpus_per_node));
        let needed = self.tasks.saturating_mul(self.cpus_per_task);
        let place = if all.len() > 1 {
            format!(" on {} of its nodes", self.nodes)
        } else {
            String::new()
        };
        io::Error::other(if needed_gpus > gpus {
            format!("the step needs {needed_gpus} GPUs, the job has {gpus}{place}: request more")
        } else if needed > cpus && !self.overcommits {
            let remedy = "request more with sbatch -n and -c, or add --overcommit";
            format!("the step needs {needed} CPUs, the job has {cpus}{place}: {remedy}")
        } else {
            format!(
                "{} tasks do not fit{place}: change -n, -c or --ntasks-per-node",
                self.tasks
            )
        })
    }

    /// How many tasks fit.
    fn room(&self, free: &Share) -> usize {
        if free.cpus.is_empty() || free.gpus.len() < self.gpus_per_node {
            return 0;
        }
        let by_cpus = if self.overcommits {
            usize::MAX
        } else {
            free.cpus.len() / self.cpus_per_task
        };
        by_cpus
            .min(
                free.gpus
                    .len()
                    .checked_div(self.gpus_per_task)
                    .unwrap_or(usize::MAX),
            )
            .min(self.per_node_max)
    }
}

/// The nodes of `--nodelist`, and all that the step may use.
fn eligible_nodes(options: &Options, hosts: &Hosts) -> io::Result<(Vec<usize>, Vec<usize>)> {
    // A job on one node has often named it by its host name.
    let names = if hosts.all.len() > 1 {
        options.node_names("nodelist")?
    } else {
        Vec::new()
    };
    let mut listed = names
        .iter()
        .map(|name| hosts.find(name))
        .collect::<io::Result<Vec<_>>>()?;
    listed.sort_unstable();
    listed.dedup();
    if options.has("pty") && listed.is_empty() {
        listed.push(hosts.own);
    }
    let excluded = options.node_names("exclude")?;
    let first = options.number("relative")?.unwrap_or(0);
    Ok((
        listed,
        (first..hosts.all.len())
            .filter(|position| !excluded.contains(&hosts.all[*position].name))
            .collect(),
    ))
}

fn default_tasks(nodes: usize, per_node: Option<usize>, nodes_of_job: usize) -> usize {
    let of_job = number("SLURM_NTASKS")
        .filter(|tasks| *tasks > nodes_of_job || variable("SLURM_STEP_ID").is_some() && *tasks > 0);
    let per_node = per_node
        .or(number("SLURM_NTASKS_PER_NODE").filter(|each| *each > 0 && nodes < nodes_of_job));
    per_node
        .map(|each| each.saturating_mul(nodes))
        .or(of_job)
        .unwrap_or(nodes)
}

fn is_cyclic(options: &Options) -> io::Result<bool> {
    let given = options
        .get("distribution")
        .map(String::from)
        .or_else(|| variable("SLURM_DISTRIBUTION"));
    match given.unwrap_or_default().split([':', ',']).next() {
        Some("cyclic") => Ok(true),
        Some(other)
            if (other.starts_with("plane") || other == "arbitrary")
                && variable(shim::STEPS_VARIABLE).is_some() =>
        {
            Err(io::Error::other(format!(
                "--distribution={other} is not supported: use block or cyclic"
            )))
        }
        Some(_) | None => Ok(false),
    }
}
