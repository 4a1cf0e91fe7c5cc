//! Turns Slurm's tasks, CPUs, GPUs and memory into the resources of one container for each node.

use api_types::jobs::request::JobRequest;

use super::gres::{Gres, gpus};
use super::options::Options;
use super::values::{count, size};
use ctl::error::CliError;

/// Lists the variables that only the shell of the script gets.
pub(super) const IMPLIED: &str = "SLURM_IMPLIED";

/// What a job requests.
#[derive(PartialEq, Eq, Debug)]
pub(super) struct Resources {
    pub(super) nodes: u32,
    /// Slurm's tasks: the processes that `srun` starts, on all nodes together.
    pub(super) tasks: u32,
    cpus_per_task: u32,
    /// This and the following are for each node.
    cpus: u32,
    gpus: u32,
    gpu_model: Option<String>,
    gres: Gres,
    /// Zero for all memory of the node.
    memory_bytes: Option<u64>,
    /// The options that have a variable of their own in the job.
    variables: Vec<(&'static str, String)>,
}

impl Resources {
    /// `default_nodes` applies without `--nodes`, and within a range of it.
    pub(super) fn new(options: &Options, default_nodes: u32) -> Result<Resources, CliError> {
        let number = |name| options.parsed(name, count);
        let within = |range: &str| {
            let (least, most) = range.split_once('-').unwrap_or((range, range));
            let (least, most) = (count(least)?, count(most)?);
            (least <= most).then_some((least, most)).ok_or("MIN-MAX")
        };
        let (least, most) = options.parsed("nodes", within)?.unwrap_or((1, u32::MAX));
        let nodes = Some(default_nodes.clamp(least, most));
        let gpu_count = |name| {
            Ok::<_, CliError>(
                options
                    .parsed(name, gpus)?
                    .map(|(_, count)| count)
                    .filter(|count| *count > 0),
            )
        };
        let parts_of_gpus = |name| {
            Ok::<_, CliError>(
                gpu_count("gpus")?
                    .zip(gpu_count(name)?)
                    .map(|(all, each)| all.div_ceil(each)),
            )
        };
        let tasks = number("ntasks")?.or(parts_of_gpus("gpus-per-task")?);
        let per_node = number("ntasks-per-node")?;
        let needed = tasks.zip(per_node).map(|(all, each)| all.div_ceil(each));
        let nodes = nodes
            .max(needed)
            .max(parts_of_gpus("gpus-per-node")?.map(|nodes| nodes.min(most)))
            .unwrap_or(1)
            .min(tasks.unwrap_or(u32::MAX));
        if nodes > most {
            return Err(CliError::usage(format!(
                "the tasks need {nodes} nodes, but --nodes allows {most}"
            ))
            .hint("change --nodes, --ntasks or --ntasks-per-node"));
        }
        let gres = Gres::new(options)?;
        let names = ["gres", "gpus", "gpus-per-node", "gpus-per-task"];
        let gpu_option = options.last_of(&names[usize::from(gres.gpus.is_none())..]);
        let (gpu_model, gpus) = match gpu_option {
            Some(("gres", _)) => gres.gpus.clone().unwrap_or_default(),
            Some((name, _)) => options.parsed(name, gpus)?.unwrap_or_default(),
            None => (None, 0),
        };
        let all_gpus = gpu_count("gpus")?.unwrap_or(gpus.max(1).saturating_mul(nodes));
        let per_gpu = number("ntasks-per-gpu")?.map(|each| each.saturating_mul(all_gpus));
        let fills_nodes = options.has("exclusive") && tasks.or(per_node).or(per_gpu).is_none();
        let has_tasks = tasks.or(per_node).or(per_gpu).is_some();
        let tasks = tasks.or(per_node.map(|each| each.saturating_mul(nodes)));
        let tasks = tasks.or(per_gpu).unwrap_or(nodes);
        let gpus = match gpu_option {
            Some(("gpus", _)) => gpus.div_ceil(nodes),
            Some(("gpus-per-task", _)) => gpus.saturating_mul(tasks.div_ceil(nodes)),
            Some(_) | None => gpus,
        };
        let cpus_per_task = number("cpus-per-task")?.unwrap_or(1);
        let for_gpus = number("cpus-per-gpu")?.map(|each| each.saturating_mul(gpus));
        let cpus = cpus_per_task.saturating_mul(if options.has("overcommit") {
            1
        } else {
            tasks.div_ceil(nodes)
        });
        let cpus = cpus.max(for_gpus.max(number("mincpus")?).unwrap_or(0));
        // With it, `mpirun` starts a process for each CPU.
        let mut variables = Vec::from_iter(fills_nodes.then(|| ("SLURM_FILL_NODES", "1".into())));
        let memory_bytes = match options.last_of(&["mem", "mem-per-cpu", "mem-per-gpu"]) {
            Some((name, _)) => {
                options
                    .parsed(name, size_or_auto)?
                    .flatten()
                    .map(|bytes| match name {
                        "mem-per-cpu" => {
                            variables.push(("SLURM_MEM_PER_CPU", (bytes >> 20).to_string()));
                            bytes.saturating_mul(cpus.into())
                        }
                        "mem-per-gpu" => bytes.saturating_mul(gpus.max(1).into()),
                        _ => bytes,
                    })
            }
            None => None,
        };
        variables.extend(markers(options, has_tasks, cpus, gpus));
        variables.extend(per_node.map(|each| ("SLURM_NTASKS_PER_NODE", each.to_string())));
        match gpu_option {
            Some(("gpus-per-task", _)) => variables.push((
                "SLURM_GPUS_PER_TASK",
                (gpus / tasks.div_ceil(nodes)).to_string(),
            )),
            Some(("gpus-per-node", text)) => variables.push(("SLURM_GPUS_PER_NODE", text.into())),
            Some(_) | None => {}
        }
        Ok(Resources {
            nodes,
            tasks,
            cpus_per_task,
            cpus,
            gpus,
            gpu_model,
            gres,
            memory_bytes,
            variables,
        })
    }

    /// Sets the resources of a request, and the variables that describe them.
    pub(super) fn apply(&self, request: &mut JobRequest) {
        request.nodes = Some(self.nodes).filter(|nodes| *nodes > 1);
        request.first_node_only = self.nodes > 1;
        request.scratch_bytes = self.gres.scratch_bytes;
        request.resources.clone_from(&self.gres.named);
        request.gpu_memory_bytes = self.gres.gpu_memory_bytes;
        request.cpu = Some(self.cpus.into());
        request.gpus = Some(self.gpus).filter(|gpus| *gpus > 0);
        request.gpu_model = self.gpu_model.clone().filter(|_| self.gpus > 0);
        request.memory_bytes = self
            .memory_bytes
            .filter(|bytes| *bytes > 0)
            .map(|bytes| bytes.max(api_types::limits::MEMORY_MIN.0));
        request.exclusive |= self.memory_bytes == Some(0);
        let (each, larger) = (self.tasks / self.nodes, self.tasks % self.nodes);
        let runs = [
            (each.saturating_add(1), larger),
            (each, self.nodes - larger),
        ]
        .into_iter()
        .filter_map(|(tasks, nodes)| match nodes {
            0 => None,
            1 => Some(tasks.to_string()),
            _ => Some(format!("{tasks}(x{nodes})")),
        });
        let per_node = Vec::from_iter(runs).join(",");
        let gpus = (request.gpus).map(|each| each.saturating_mul(self.nodes).to_string());
        let variables = [
            ("SLURM_NTASKS", self.tasks.to_string()),
            ("SLURM_NPROCS", self.tasks.to_string()),
            ("SLURM_TASKS_PER_NODE", per_node),
            ("SLURM_CPUS_PER_TASK", self.cpus_per_task.to_string()),
        ];
        let variables = variables.into_iter().chain(self.variables.clone());
        let variables = variables.chain(gpus.map(|gpus| ("SLURM_GPUS", gpus)));
        (request.env).extend(variables.map(|(name, value)| (name.into(), value)));
    }
}

/// Variables for the node. `cpus` and `gpus` are for each node.
fn markers(
    options: &Options,
    has_tasks: bool,
    cpus: u32,
    gpus: u32,
) -> impl Iterator<Item = (&'static str, String)> {
    // Slurm would not set these. Because of them, Lightning would use one GPU, and R one CPU.
    let has_several = |count| count > 1 || options.has("exclusive");
    let implied = [
        (!has_tasks && has_several(gpus)).then_some("SLURM_NTASKS"),
        (!options.has("cpus-per-task") && has_several(cpus)).then_some("SLURM_CPUS_PER_TASK"),
    ];
    let implied = Vec::from_iter(implied.into_iter().flatten()).join(" ");
    let is_harmful = !implied.is_empty();
    let overcommit = options
        .has("overcommit")
        .then(|| ("SLURM_OVERCOMMIT", "1".into()));
    overcommit
        .into_iter()
        .chain(is_harmful.then_some((IMPLIED, implied)))
}

/// The size of `8G` or `auto:8G`; `None` for `auto`.
fn size_or_auto(text: &str) -> Result<Option<u64>, &'static str> {
    notation::sizing::split(text).1.map(size).transpose()
}

#[cfg(test)]
mod tests {
    use super::super::job_options::of_script;
    use super::*;

    fn resources(line: &str) -> Result<Resources, CliError> {
        Resources::new(&of_script(&format!("#SBATCH {line}"))?, 1)
    }

    #[test]
    fn tasks_multiply_cpus_gpus_and_memory() {
        for (line, expected) in [
            ("-J a", (1, 1, 1, 0, None)),
            ("-n4 -c2 --mem 1G --mem-per-cpu 10", (1, 4, 8, 0, Some(80))),
            ("-N 2-4 --ntasks-per-node 3", (2, 6, 3, 0, None)),
            ("-n 4 --ntasks-per-node 2", (2, 4, 2, 0, None)),
            ("-N 2 -n 1", (1, 1, 1, 0, None)),
            ("-N2 --gres gpu:4 --ntasks-per-gpu 1", (2, 8, 4, 4, None)),
            ("-G 8 --gpus-per-node 4", (2, 2, 1, 4, None)),
            ("-G 4 --gpus-per-task 1", (1, 4, 4, 4, None)),
            ("--gres gpu:a100:2,lscratch:10", (1, 1, 1, 2, None)),
            ("--gres gpu --cpus-per-gpu 6", (1, 1, 6, 1, None)),
            ("-G a100:2 --ntasks-per-gpu 2", (1, 4, 4, 2, None)),
            (
                "-n3 --gpus-per-task 2 --mem-per-gpu 5",
                (1, 3, 3, 6, Some(30)),
            ),
        ] {
            let it = resources(line).unwrap();
            let mib = it.memory_bytes.map(|bytes| bytes >> 20);
            assert_eq!(
                (it.nodes, it.tasks, it.cpus, it.gpus, mib),
                expected,
                "{line}"
            );
        }
    }
}
