//! Turns Slurm's tasks, CPUs, GPUs and memory into the resources of one container for each node.

use api_types::jobs::request::JobRequest;

use super::options::{Options, items, refused};
use super::values::{count, size};
use crate::error::CliError;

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
    /// Zero for all memory of the node.
    memory_bytes: Option<u64>,
    /// The options that have a variable of their own in the job.
    variables: Vec<(&'static str, String)>,
}

/// Parses `2` or `a100:2`.
fn gpus(text: &str) -> Result<(Option<String>, u32), &'static str> {
    let (model, number) = match text.rsplit_once(':') {
        Some((model, number)) => (Some(model), number),
        None if text.starts_with(|c: char| c.is_ascii_alphabetic()) => (Some(text), "1"),
        None => (None, text),
    };
    let number = number.parse().map_err(|_| "COUNT or MODEL:COUNT")?;
    Ok((model.map(String::from), number))
}

/// The GPUs in the value of `--gres`.
fn gres(text: &str) -> Result<(Option<String>, u32), CliError> {
    let mut found = (None, 0);
    for item in items(text) {
        let name = item.trim_start_matches("gres:").trim_start_matches("gres/");
        found = match name.split_once(':').unwrap_or((name, "1")) {
            ("none" | "NONE", _) => (None, 0),
            ("gpu", rest) if found.1 == 0 => {
                gpus(rest).map_err(|example| super::options::invalid("gres", rest, example))?
            }
            _ => {
                let remedy =
                    "--gres has only GPUs, of one model; for local scratch space use $TMPDIR";
                return Err(refused(&format!("--gres={item}"), remedy));
            }
        };
    }
    Ok(found)
}

impl Resources {
    pub(super) fn new(options: &Options) -> Result<Resources, CliError> {
        let number = |name| options.parsed(name, count);
        let least = |range: &str| count(range.split('-').next().unwrap_or(range));
        let (nodes, tasks) = (options.parsed("nodes", least)?, number("ntasks")?);
        let per_node = number("ntasks-per-node")?;
        let needed = tasks.zip(per_node).map(|(all, each)| all.div_ceil(each));
        let nodes = nodes
            .max(needed)
            .unwrap_or(1)
            .min(tasks.unwrap_or(u32::MAX));
        let gpu_option = options.last_of(&["gres", "gpus", "gpus-per-node", "gpus-per-task"]);
        let (gpu_model, gpus) = match gpu_option {
            Some(("gres", text)) => gres(text)?,
            Some((name, _)) => options.parsed(name, gpus)?.unwrap_or_default(),
            None => (None, 0),
        };
        let per_gpu = number("ntasks-per-gpu")?.map(|each| each.saturating_mul(gpus.max(1)));
        let tasks = tasks.or(per_node.map(|each| each.saturating_mul(nodes)));
        let tasks = tasks.or(per_gpu).unwrap_or(nodes);
        let gpus = match gpu_option {
            Some(("gpus", _)) => gpus.div_ceil(nodes),
            Some(("gpus-per-task", _)) => gpus.saturating_mul(tasks.div_ceil(nodes)),
            Some(_) | None => gpus,
        };
        let cpus_per_task = number("cpus-per-task")?.unwrap_or(1);
        let for_gpus = number("cpus-per-gpu")?.map(|each| each.saturating_mul(gpus));
        let cpus = cpus_per_task.saturating_mul(tasks.div_ceil(nodes));
        let cpus = cpus.max(for_gpus.max(number("mincpus")?).unwrap_or(0));
        let mut variables = Vec::new();
        let memory_bytes = match options.last_of(&["mem", "mem-per-cpu", "mem-per-gpu"]) {
            Some((name, _)) => options.parsed(name, size)?.map(|bytes| match name {
                "mem-per-cpu" => {
                    variables.push(("SLURM_MEM_PER_CPU", (bytes >> 20).to_string()));
                    bytes.saturating_mul(cpus.into())
                }
                "mem-per-gpu" => bytes.saturating_mul(gpus.max(1).into()),
                _ => bytes,
            }),
            None => None,
        };
        variables.extend(per_node.map(|each| ("SLURM_NTASKS_PER_NODE", each.to_string())));
        Ok(Resources {
            nodes,
            tasks,
            cpus_per_task,
            cpus,
            gpus,
            gpu_model,
            memory_bytes,
            variables,
        })
    }

    /// Sets the resources of a request, and the variables that describe them.
    pub(super) fn apply(&self, request: &mut JobRequest) {
        request.nodes = Some(self.nodes).filter(|nodes| *nodes > 1);
        request.cpu = Some(self.cpus.into());
        request.gpus = Some(self.gpus).filter(|gpus| *gpus > 0);
        request.gpu_model = self.gpu_model.clone().filter(|_| self.gpus > 0);
        request.memory_bytes = self.memory_bytes.filter(|bytes| *bytes > 0);
        request.exclusive |= self.memory_bytes == Some(0);
        let per_node = match self.nodes {
            1 => self.tasks.to_string(),
            nodes => format!("{}(x{nodes})", self.tasks / nodes),
        };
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

#[cfg(test)]
mod tests {
    use super::super::job_options::of_script;
    use super::*;

    fn resources(line: &str) -> Result<Resources, CliError> {
        Resources::new(&of_script(&format!("#SBATCH {line}"))?)
    }

    #[test]
    fn tasks_multiply_cpus_gpus_and_memory() {
        for (line, expected) in [
            ("-J a", (1, 1, 1, 0, None)),
            ("-n4 -c2 --mem 1G --mem-per-cpu 10", (1, 4, 8, 0, Some(80))),
            ("-N 2-4 --ntasks-per-node 3", (2, 6, 3, 0, None)),
            ("-n 4 --ntasks-per-node 2", (2, 4, 2, 0, None)),
            ("-N 2 -n 1", (1, 1, 1, 0, None)),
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

    #[test]
    fn gres_is_one_model_of_gpus() {
        assert_eq!(gres("gpu:a100:2").unwrap(), (Some("a100".into()), 2));
        assert_eq!(gres("gpu:a100").unwrap(), (Some("a100".into()), 1));
        assert!(gres("tmpspace:10G").is_err() && gres("gpu:a:1,gpu:b:1").is_err());
    }
}
