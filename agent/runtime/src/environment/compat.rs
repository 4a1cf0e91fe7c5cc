//! The variables of other schedulers, for jobs that were written for them.

use std::collections::BTreeMap;

use model::jobs::assignment::Assignment;
use model::jobs::spec::{Compat, JobSpec};

use crate::gang;

/// Where the original GO-Docker mounts the personal storage of a user.
const LEGACY_DATA_DIR: &str = "/mnt/god-data";

/// The variables that [`model::jobs::spec::JobSpec::compat`] adds.
pub(super) fn variables(assignment: &Assignment) -> impl Iterator<Item = (String, String)> {
    let vars = match assignment.spec.compat {
        Some(Compat::Slurm) => slurm(assignment),
        Some(Compat::Legacy) => vec![
            ("GODOCKER_JID", job_number(assignment).to_string()),
            ("GODOCKER_DATA", LEGACY_DATA_DIR.into()),
        ],
        None => Vec::new(),
    };
    vars.into_iter().map(|(name, value)| (name.into(), value))
}

/// Follows the lists of names that `sbatch` passes as variables.
pub(super) fn apply_markers(
    vars: &mut BTreeMap<String, String>,
    spec: &JobSpec,
    image_env: &[String],
) {
    if let Some(named) = vars.remove("SLURM_OVERRIDES_IMAGE") {
        for (name, value) in image_env.iter().filter_map(|line| line.split_once('=')) {
            let is_copied = spec
                .env
                .iter()
                .any(|(own, value)| own == name && vars.get(name) == Some(value));
            if is_copied && !name.starts_with("SLURM") && named.split(' ').all(|own| own != name) {
                vars.insert(name.into(), value.into());
            }
        }
    }
    // The profiles of the shells read these, so scripts keep the values and programs lack them.
    for name in vars.remove("SLURM_IMPLIED").unwrap_or_default().split(' ') {
        if name.starts_with("SLURM_")
            && let Some(value) = vars.remove(name)
        {
            vars.insert(format!("GO_{name}"), value);
        }
    }
}

/// In both schedulers, each task of an array has a job id. A gang has only one.
fn job_number(assignment: &Assignment) -> u64 {
    let task = assignment.attempt.task;
    match assignment.array.is_some() && assignment.hosts().is_empty() {
        true => task.number(),
        false => task.job.0,
    }
}

fn slurm(assignment: &Assignment) -> Vec<(&'static str, String)> {
    let (spec, task) = (&assignment.spec, assignment.attempt.task);
    let hosts = assignment.hosts().iter().map(|host| host.name.as_str());
    let (nodes, rank): (Vec<&str>, u32) = match assignment.hosts() {
        [] => (vec![&assignment.node], 0),
        _ => (hosts.collect(), task.index),
    };
    let cpus = gang::whole_cpus(spec.resources.cpu).to_string();
    let memory_mib = spec.announced_memory().0 >> 20;
    let mut vars = vec![
        ("SLURM_JOB_ID", job_number(assignment).to_string()),
        ("SLURM_JOBID", job_number(assignment).to_string()),
        ("SLURM_JOB_NAME", spec.name.clone()),
        ("SLURM_JOB_USER", assignment.owner.0.clone()),
        ("SLURM_JOB_ACCOUNT", spec.project.clone()),
        ("SLURM_JOB_PARTITION", spec.queue.clone()),
        ("SLURM_JOB_NODELIST", nodes.join(",")),
        ("SLURM_NODELIST", nodes.join(",")),
        ("SLURM_JOB_NUM_NODES", nodes.len().to_string()),
        ("SLURM_NNODES", nodes.len().to_string()),
        ("SLURMD_NODENAME", assignment.node.clone()),
        ("SLURM_NODEID", rank.to_string()),
        ("SLURM_PROCID", rank.to_string()),
        ("SLURM_LOCALID", "0".into()),
        ("SLURM_CPUS_ON_NODE", cpus.clone()),
        (
            "SLURM_JOB_CPUS_PER_NODE",
            if spec.placement().first_node_only {
                shim::step::compress_counts(
                    assignment
                        .hosts()
                        .iter()
                        .map(|host| gang::whole_cpus(host.cpu)),
                )
            } else {
                cpus
            },
        ),
        ("SLURM_MEM_PER_NODE", memory_mib.to_string()),
    ];
    if spec.resources.scratch.0 == 0 {
        vars.push(("SLURM_TMPDIR", "/tmp".into()));
    }
    if let restarts @ 1.. = assignment.attempt.number.saturating_sub(1) {
        vars.push(("SLURM_RESTART_COUNT", restarts.to_string()));
    }
    if let gpus @ 1.. = assignment.gpus.len() {
        vars.push(("SLURM_GPUS_ON_NODE", gpus.to_string()));
        vars.push(("SLURM_JOB_GPUS", assignment.gpus.join(",")));
    }
    if let Some(array) = assignment.array.as_ref().filter(|it| it.hosts.is_empty()) {
        vars.extend([
            ("SLURM_ARRAY_JOB_ID", task.job.to_string()),
            ("SLURM_ARRAY_TASK_ID", task.index.to_string()),
            ("SLURM_ARRAY_TASK_COUNT", array.count.to_string()),
            ("SLURM_ARRAY_TASK_MIN", array.min.to_string()),
            ("SLURM_ARRAY_TASK_MAX", array.max.to_string()),
            ("SLURM_ARRAY_TASK_STEP", array.step.to_string()),
        ]);
    }
    vars
}
