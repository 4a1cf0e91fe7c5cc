//! The plan of an attempt: its stages, the layout of its ranks, and what it reuses of other tasks.
//!
//! [`AttemptPlan::new`] names every field of the spec, so a new option does not compile until it is
//! decided here. `apply` reads [`AttemptPlan::prefetch`], which therefore must not change for a
//! spec that a release could store.

use super::array::ArraySpec;
use super::assignment::Assignment;
use super::execution::Execution;
use super::spec::{Compat, ContainerReuse, JobSpec};
use crate::files::upload::Attachments;
use crate::resource::Resources;
use crate::scheduling::placement::PlacementSpec;
use crate::since;

/// Smaller arrays would save less by silent tasks than their own files cost.
const SILENT_TASKS_MIN: u64 = 64;
/// Each unused index is a hole in the file with the records of silent tasks.
const UNUSED_INDICES_MAX: u64 = 100_000;

/// The kinds of reuse, as bits.
const WARM: u8 = 1;
const PREFETCH: u8 = 2;
const SILENT: u8 = 4;

/// What follows from a spec for each of its attempts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct AttemptPlan {
    /// What happens around the program. Turn, prolog and epilog depend on the node instead.
    pub stages: Stages,
    /// Where the program and its steps run.
    pub ranks: Ranks,
    /// Running in a container that other tasks have used.
    pub warm_container: Reuse,
    /// Waiting on a node for the resources of another task.
    pub prefetch: Reuse,
    /// Passing its directory on, if it has written no file.
    pub silent_task: Reuse,
    /// True if its start needs no record of its own when it has exited already.
    pub reports_start_with_exit: bool,
}

/// The stages that an attempt has, in their order.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Stages {
    /// It fetches inputs, uploads or an environment, or tries its destinations.
    pub inputs: bool,
    /// It waits until all ranks of its gang are ready.
    pub barrier: bool,
    /// Its container is kept if the program fails.
    pub debug_hold: bool,
    /// After a success, it waits with its outputs until all ranks of its gang have succeeded.
    pub exit_barrier: bool,
    /// It copies outputs, or stores the environment or the image that it has built.
    pub outputs: bool,
    /// It saves its checkpoint.
    pub checkpoint: bool,
}

/// The layout of the processes of a job.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Ranks {
    /// True if only the first node runs the program.
    pub first_node_only: bool,
    /// True if it can start processes on its other nodes.
    pub has_steps: bool,
    /// The CPUs of each process.
    pub cpus_per_task: u64,
    nodes: u64,
    /// The processes on all nodes; `None`: as many as fit.
    tasks: Option<u64>,
}

/// Whether an attempt can have one kind of reuse.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Reuse {
    /// There are too few other tasks, or the user has switched it off.
    Unwanted,
    /// Nothing in the spec prevents it.
    Allowed,
    /// The reason against it, which completes "because".
    Prevented(&'static str),
}

impl AttemptPlan {
    /// The plan for the attempts of a job.
    pub fn of_job(spec: &JobSpec) -> AttemptPlan {
        let indices = spec.array.as_ref().map(|array| &array.indices);
        let size = indices.and_then(|indices| Some((indices.len(), indices.bounds()?.1)));
        AttemptPlan::new(spec, size)
    }

    /// The plan of an assignment, whose spec lacks the array.
    pub fn of(assignment: &Assignment) -> AttemptPlan {
        let array = assignment.array.as_ref();
        AttemptPlan::new(&assignment.spec, array.map(|task| (task.count, task.max)))
    }

    /// `size`: the number of indices of the array, and the highest one.
    #[rustfmt::skip]
    fn new(spec: &JobSpec, size: Option<(u64, u32)>) -> AttemptPlan {
        let JobSpec {
            env, resources, licenses, run_as_root, ports, staging, array, container_reuse, compat,
            version,
            // Read through their methods.
            placement: _, execution: _, attachments: _, sizing: _,
            // Equal for all tasks of an array. Jobs share a container only if they agree in them.
            image: _, project: _, network: _, volumes: _, secrets: _,
            // The shim and the worker apply these to each task.
            pull: _, program: _, entrypoint: _, encrypted_env: _, terminal: _, time_limit: _,
            grace_period: _, warning_signal: _, output_limit: _, disk_limit: _,
            // These decide when and where a task is placed, or describe it.
            name: _, tags: _, annotations: _, submitter: _, notify: _, queue: _, nice: _, hold: _,
            dependency: _, begin_at: _, gpu_model: _, requeue: _, retry: _,
        } = spec;
        let Resources { gpus, gpu_parts, scratch, cpu: _, memory: _, named: _ } = *resources;
        let PlacementSpec {
            exclusive, nodes, resources: named, first_node_only,
            required: _, preferred: _, strategy: _, only_nodes: _, excluded_nodes: _, gpu_memory: _,
            nodes_without_image: _, gpu_share: _,
        } = spec.placement();
        let Execution {
            mounts, init_steps, debug,
            paths: _, append_output: _, shared_streams: _, no_api: _, web_port: _, full_api: _,
            allow_oom_kills: _, output_on_failure: _, exit_after_signal: _,
        } = spec.execution();
        let Attachments {
            files, build, is_build, lineage, images, entries: _, columns: _, environment: _,
        } = spec.attachments();
        let takes_results = lineage.iter().any(|lineage| !lineage.inputs.is_empty());
        let has_row_files = spec.attachments().lineage().row_upload().is_some();
        let watches = !spec.attachments().lineage().watched().is_empty();
        let sends_to_heads = *is_build || images.iter().any(|images| images.save_as.is_some());
        let has_outputs = sends_to_heads || staging.iter().any(|staging| staging.has_outputs());
        // A server could stall a whole chain.
        let stays_nearby = *version >= since::STUDIES && !sends_to_heads
            && spec.checkpoint().is_none()
            && staging.iter().all(|staging| !staging.has_urls());
        let with_files = if stays_nearby { SILENT } else { PREFETCH | SILENT };
        let limits_failures = array.as_deref().is_some_and(|array| {
            let ArraySpec { max_failures, indices: _, only: _, max_running: _, entries: _ } = array;
            max_failures.is_some()
        });
        let (count, last_index) = size.unwrap_or((1, 0));
        let is_sparse = u64::from(last_index) >= count.saturating_add(UNUSED_INDICES_MAX);

        let obstacles = [
            (*run_as_root,                    WARM | SILENT,     "the job runs as root"),
            (gpus > 0 || gpu_parts > 0,       WARM | PREFETCH,   "the job has GPUs"),
            (!ports.is_empty(),               WARM | PREFETCH,   "the job publishes ports"),
            (scratch.0 > 0,                   WARM | PREFETCH,   "the job has scratch space"),
            (!init_steps.is_empty(),   WARM | PREFETCH | SILENT, "the job has init steps"),
            (!mounts.is_empty(),              WARM | SILENT,     "the job has mounts"),
            (nodes.is_some(),                 WARM,              "the job has several nodes"),
            (spec.checkpoint().is_some(),     PREFETCH | SILENT, "the job has a checkpoint"),
            (staging.is_some(),               with_files,        "the job has inputs or outputs"),
            (takes_results,                   with_files,        "the job takes results"),
            (has_row_files,                   PREFETCH | SILENT, "its rows have uploads"),
            (watches,                         SILENT,            "the job watches files"),
            (*exclusive,                      PREFETCH,          "the job takes whole nodes"),
            (!licenses.is_empty(),            PREFETCH,          "the job has licenses"),
            (!named.is_empty(),               PREFETCH,          "the job has named resources"),
            (spec.auto_memory().is_some(),    PREFETCH,          "the job has automatic memory"),
            (*debug,                          PREFETCH,          "the job keeps failed tasks"),
            (limits_failures,                 PREFETCH,          "the job limits failed tasks"),
            (!files.is_empty(),               SILENT,            "the job has uploads"),
            (build.is_some(),                 SILENT,            "the job has an environment"),
            (*compat == Some(Compat::Legacy), SILENT,            "the job uses the original API"),
            (is_sparse,                       SILENT,            "the indices have large gaps"),
        ];
        let reuse = |kind: u8, is_wanted: bool| {
            match obstacles.iter().find(|(applies, kinds, _)| *applies && kinds & kind != 0) {
                _ if !is_wanted => Reuse::Unwanted,
                Some((_, _, reason)) => Reuse::Prevented(reason),
                None => Reuse::Allowed,
            }
        };
        // `sbatch` of every release passes its counts as variables.
        let number = |wanted: &str| env.iter().rfind(|(name, _)| name == wanted)?.1.parse().ok();
        AttemptPlan {
            stages: Stages {
                inputs: !files.is_empty() || build.is_some() || takes_results || staging.is_some()
                    || has_row_files,
                barrier: nodes.is_some(),
                debug_hold: *debug,
                exit_barrier: has_outputs && nodes.is_some() && spec.protects_outputs(),
                checkpoint: spec.checkpoint().is_some(),
                outputs: has_outputs,
            },
            ranks: Ranks {
                first_node_only: *first_node_only,
                // A Slurm job that runs on each node is a step itself.
                has_steps: nodes.is_some() && (*first_node_only || *compat != Some(Compat::Slurm)),
                cpus_per_task: number("SLURM_CPUS_PER_TASK").unwrap_or(1_u64).max(1),
                nodes: nodes.unwrap_or(1).max(1).into(),
                tasks: number("SLURM_NTASKS").filter(|_| number("SLURM_FILL_NODES").is_none()),
            },
            warm_container: reuse(WARM, match container_reuse {
                ContainerReuse::Default => count > 1,
                ContainerReuse::Fresh => false,
                ContainerReuse::Warm => true,
            }),
            prefetch: reuse(PREFETCH, size.is_some() && nodes.is_none()),
            silent_task: reuse(SILENT, count >= SILENT_TASKS_MIN),
            reports_start_with_exit: size.is_some() && init_steps.is_empty()
                && (staging.is_none() || stays_nearby),
        }
    }
}

impl Ranks {
    /// How many processes `mpirun` starts on the node with this rank and these CPUs.
    pub fn tasks_on(&self, rank: u64, cpus: u64) -> u64 {
        let share = |tasks| tasks / self.nodes + u64::from(rank < tasks % self.nodes);
        self.tasks.map_or(cpus / self.cpus_per_task, share).max(1)
    }
}
