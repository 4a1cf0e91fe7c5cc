//! The tasks of a step of `srun`: their variables, input and output files.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::fs::File;
use std::io;
use std::os::unix::ffi::OsStringExt;
use std::rc::Rc;

use shim::launcher;
use shim::step::{
    Channel, Input, MEMORY_VARIABLE, NodeStep, Task, compress_counts, torchrun_variables,
};

use super::layout::{Request, Share};
use super::memory::Memory;
use super::options::Options;
use super::pattern::Symbols;
use super::slots::Slots;
use crate::context::Context;
use crate::launchers::OPEN_MPI_GUARD;
use crate::launchers::options::asks_for_one_node;
use crate::steps::hosts::Hosts;
use crate::steps::output::Output;
use crate::variables::{is_default, number, variable};

/// Tasks have the variables with these beginnings whatever `--export` says.
const ALWAYS_EXPORTED: [&str; 5] = ["SLURM", "GO_", "GODOCKER_", "PATH", "TMPDIR"];

/// A step that may start.
pub(super) struct Step<'a> {
    pub(super) options: &'a Options,
    pub(super) hosts: &'a Hosts,
    pub(super) request: &'a Request,
    pub(super) slots: &'a Slots,
    pub(super) memory: Option<Memory>,
}

impl Step<'_> {
    /// What each node runs, with its position in the job.
    pub(super) fn parts(&self) -> io::Result<Vec<(usize, NodeStep)>> {
        if self.options.has("pty") && !self.is_one_local_task() {
            return Err(io::Error::other(
                "--pty runs one task on this node: enter another with goctl exec -it JOB_RANK",
            ));
        }
        let common = NodeStep {
            argv: self.options.argv.clone(),
            env: self.environment(),
            dir: std::env::current_dir()?,
            has_pmi: self.has_pmi(),
            tasks: Vec::new(),
        };
        let part = |(index, share): (usize, &Share)| {
            let mut tasks =
                Vec::from_iter((0..share.ranks.len()).map(|local| self.task(index, local)));
            if let Some(memory) = self.memory
                && let Some(limit) =
                    memory.limit(share.cpus.len(), self.hosts.all[share.position].cpus)?
            {
                for task in &mut tasks {
                    task.env.push((MEMORY_VARIABLE.into(), limit.to_string()));
                }
            }
            Ok((
                share.position,
                NodeStep {
                    tasks,
                    ..common.clone()
                },
            ))
        };
        self.slots.shares.iter().enumerate().map(part).collect()
    }

    /// Opens the files. Several tasks may write to the same one.
    pub(super) fn output(&self) -> io::Result<Output> {
        let options = self.options;
        let mut output = Output::default();
        output.is_unbuffered = options.has("unbuffered") || self.request.tasks == 1;
        output.label_width = options
            .has("label")
            .then(|| (self.request.tasks - 1).to_string().len());
        let mut opened: BTreeMap<String, Rc<File>> = BTreeMap::new();
        for (channel, pattern) in [
            (Channel::Stdout, options.get("output")),
            (
                Channel::Stderr,
                options.get("error").or(options.get("output")),
            ),
        ] {
            let Some(pattern) = pattern.filter(|pattern| *pattern != "all") else {
                continue;
            };
            for (index, share) in self.slots.shares.iter().enumerate() {
                for rank in &share.ranks {
                    let path = self.symbols(index, *rank).expand(pattern);
                    let file = match opened.get(&path) {
                        Some(file) => file.clone(),
                        None => Rc::new(self.open(&path).context(format!("cannot open {path}"))?),
                    };
                    output.files.insert((*rank, channel), file.clone());
                    opened.insert(path, file);
                }
            }
        }
        Ok(output)
    }

    fn open(&self, path: &str) -> io::Result<File> {
        let file = File::options()
            .append(true)
            .create(true)
            .open(if path == "none" { "/dev/null" } else { path })?;
        let mode = self
            .options
            .get("open-mode")
            .map(String::from)
            .or_else(|| variable("SLURM_OPEN_MODE"));
        if !mode.is_some_and(|mode| mode.starts_with('a')) && file.metadata()?.is_file() {
            file.set_len(0)?;
        }
        Ok(file)
    }

    fn environment(&self) -> Vec<(OsString, OsString)> {
        let exported = Vec::from_iter(self.options.get("export").unwrap_or("ALL").split(','));
        let is_exported = |name: &str| {
            exported
                .iter()
                .any(|item| *item == name || item.eq_ignore_ascii_case("ALL"))
                || ALWAYS_EXPORTED
                    .iter()
                    .any(|prefix| name.starts_with(prefix))
        };
        let inherited =
            std::env::vars_os().filter(|(name, _)| is_exported(&name.to_string_lossy()));
        // A task that starts `mpirun` must lose the guard.
        let socket =
            variable(shim::STEPS_VARIABLE).or(variable("GO_API_SOCKET").filter(|_| self.has_pmi()));
        let preload = socket.and_then(|socket| {
            let list = variable("LD_PRELOAD").or(self.has_pmi().then(String::new))?;
            let list = if is_exported("LD_PRELOAD") { &list } else { "" };
            let list =
                launcher::with_library(list.as_bytes(), socket.rsplit_once('/')?.0.as_bytes());
            Some(("LD_PRELOAD".into(), OsString::from_vec(list.collect())))
        });
        inherited
            .chain(preload)
            .chain(
                self.variables()
                    .into_iter()
                    .map(|(name, value)| (name.into(), value.into())),
            )
            .collect()
    }

    fn variables(&self) -> Vec<(&'static str, String)> {
        let (request, shares) = (self.request, &self.slots.shares);
        let names = Vec::from_iter(
            shares
                .iter()
                .map(|share| self.hosts.all[share.position].name.as_str()),
        );
        let groups: [(&[&str], String); 6] = [
            (
                &["SLURM_NTASKS", "SLURM_NPROCS", "SLURM_STEP_NUM_TASKS"],
                request.tasks.to_string(),
            ),
            (
                &["SLURM_TASKS_PER_NODE", "SLURM_STEP_TASKS_PER_NODE"],
                compress_counts(shares.iter().map(|share| share.ranks.len() as u64)),
            ),
            (
                &["SLURM_NNODES", "SLURM_STEP_NUM_NODES"],
                shares.len().to_string(),
            ),
            (&["SLURM_STEP_NODELIST"], names.join(",")),
            (
                &["SLURM_STEP_ID", "SLURM_STEPID"],
                self.slots.step.to_string(),
            ),
            (
                &["SLURM_LAUNCH_NODE_IPADDR", "SLURM_SRUN_COMM_HOST"],
                self.hosts.all[self.hosts.own].address.clone(),
            ),
        ];
        let mut variables = Vec::from_iter(
            groups
                .iter()
                .flat_map(|(names, value)| names.iter().map(|name| (*name, value.clone()))),
        );
        variables.extend(
            self.options
                .get("cpus-per-task")
                .map(|cpus| ("SLURM_CPUS_PER_TASK", cpus.into())),
        );
        if self.has_pmi() {
            variables.push((OPEN_MPI_GUARD.0, OPEN_MPI_GUARD.1.into()));
        }
        if is_default("OMP_NUM_THREADS") && (self.is_exact() || request.tasks > shares.len()) {
            variables.push(("OMP_NUM_THREADS", request.cpus_per_task.to_string()));
        }
        variables.extend(
            self.has_pmi()
                .then(|| ("PMI_SIZE", request.tasks.to_string())),
        );
        variables
    }

    /// The task with the position `local` on the node with the position `index` in the step.
    fn task(&self, index: usize, local: usize) -> Task {
        let share = &self.slots.shares[index];
        let rank = share.ranks[local];
        let mut env = vec![
            ("SLURM_PROCID", rank.to_string()),
            ("SLURM_LOCALID", local.to_string()),
            (
                "SLURM_GTIDS",
                Vec::from_iter(share.ranks.iter().map(usize::to_string)).join(","),
            ),
        ];
        env.extend((self.hosts.all.len() > 1).then(|| ("SLURM_NODEID", index.to_string())));
        env.extend(self.has_pmi().then(|| ("PMI_RANK", rank.to_string())));
        env.extend(self.torchrun(index));
        let has_no_gpus = matches!(self.options.get("gres"), Some("none" | "NONE" | "gpu:0"));
        env.extend(has_no_gpus.then(|| ("CUDA_VISIBLE_DEVICES", String::new())));
        let exported = self.options.get("export").unwrap_or_default().split(',');
        let given = exported
            .filter_map(|item| item.split_once('='))
            .map(|(name, value)| (name, value.to_owned()));
        let gpus = match self.request.gpus_per_task {
            0 => &share.gpus[..],
            each => &share.gpus[local * each..][..each],
        };
        Task {
            rank,
            env: env
                .into_iter()
                .chain(given)
                .map(|(name, value)| (name.into(), value))
                .collect(),
            input: self.input(index, rank),
            inherits_output: self.is_one_local_task()
                && !["label", "output", "error"]
                    .iter()
                    .any(|name| self.options.get(name).is_some()),
            gpus: gpus.into(),
        }
    }

    /// The defaults of `torchrun`, for a step with one task on each of several nodes.
    fn torchrun(&self, index: usize) -> impl Iterator<Item = (&'static str, String)> {
        let shares = &self.slots.shares;
        let args = self.options.argv.iter().filter_map(|arg| arg.to_str());
        let words = Vec::from_iter(args.flat_map(str::split_whitespace));
        let is_launcher = |word: &&str| launcher::named(word.as_bytes()).is_some();
        let applies = shares.len() > 1
            && shares.len() == self.request.tasks
            && (words.iter().any(is_launcher) || !asks_for_one_node(&words));
        let first = &self.hosts.all[shares[0].position].address;
        torchrun_variables(
            shares.len(),
            index,
            first,
            (number("GO_JOB_ID").unwrap_or(0), self.slots.step),
        )
        .into_iter()
        .filter(move |(name, _)| applies && (variable(name).is_none() || is_default(name)))
    }

    fn input(&self, index: usize, rank: usize) -> Input {
        let pattern = self.options.get("input").unwrap_or("all");
        let reader = pattern
            .parse::<usize>()
            .ok()
            .filter(|reader| *reader < self.request.tasks);
        if pattern == "none" || reader.is_some_and(|reader| reader != rank) {
            Input::File("/dev/null".into())
        } else if pattern != "all" && reader.is_none() {
            Input::File(self.symbols(index, rank).expand(pattern).into())
        } else if self.is_one_local_task() {
            Input::Inherited
        } else {
            Input::Forwarded
        }
    }

    fn symbols(&self, node_index: usize, rank: usize) -> Symbols<'_> {
        Symbols {
            step: self.slots.step,
            rank,
            node_index,
            node: &self.hosts.all[self.slots.shares[node_index].position].name,
        }
    }

    /// Otherwise, as in Slurm, it may use all CPUs of the job on its nodes.
    pub(super) fn is_exact(&self) -> bool {
        ["cpus-per-task", "exact", "exclusive"]
            .iter()
            .any(|name| self.options.has(name))
    }

    fn is_one_local_task(&self) -> bool {
        self.request.tasks == 1 && self.slots.shares[0].position == self.hosts.own
    }

    fn has_pmi(&self) -> bool {
        self.request.tasks > 1 && self.options.get("mpi") != Some("none")
    }
}
