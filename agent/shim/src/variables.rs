//! The variables of a job, as its commands read them.

use std::ffi::OsString;
use std::str::FromStr;

/// `sbatch` passes a variable whose name the API does not allow, such as a function of bash, as
/// `NAME=VALUE` in one with this prefix.
const EXPORTED_PREFIX: &str = "SLURM_EXPORTED_";

/// A task has the variables with these beginnings from its own node, not from `srun`.
pub(crate) const NODE_VARIABLES: [&str; 16] = [
    "GO_IMAGE_ID",
    "GO_RANK",
    "GO_TASK_ID",
    "GO_CPU",
    "GO_MEMORY",
    "GODOCKER_TASK_ID",
    "GOGOCKER_TASK_ID",
    "HOSTNAME",
    "CUDA_VISIBLE_DEVICES",
    "NVIDIA_VISIBLE_DEVICES",
    "SLURMD_NODENAME",
    "SLURM_NODEID",
    "SLURM_CPUS_ON_NODE",
    "SLURM_JOB_GPUS",
    "SLURM_MEM_PER_NODE",
    "GO_DEFAULTS",
];

pub(crate) fn variable(name: &str) -> Option<String> {
    std::env::var(name).ok()
}

pub(crate) fn number<T: FromStr>(name: &str) -> Option<T> {
    variable(name)?.parse().ok()
}

/// True if a variable still has the default that the cluster has given it.
pub(crate) fn is_default(name: &str) -> bool {
    let own = format!("{name}={}", variable(name).unwrap_or_default());
    variable("GO_DEFAULTS")
        .is_some_and(|defaults| defaults.split(' ').any(|default| default == own))
}

/// Puts the variables of [`EXPORTED_PREFIX`] before the others.
pub(crate) fn with_exported(
    env: impl Iterator<Item = (OsString, OsString)>,
) -> impl Iterator<Item = (OsString, OsString)> {
    let env = Vec::from_iter(env);
    let exported = env.iter().filter_map(|(name, value)| {
        name.to_str()?.strip_prefix(EXPORTED_PREFIX)?;
        value
            .to_str()?
            .split_once('=')
            .map(|(name, value)| (name.into(), value.into()))
    });
    Vec::from_iter(exported).into_iter().chain(env)
}
