//! The variables of a job, as its commands read them.

use std::ffi::OsString;
use std::str::FromStr;

/// `sbatch` passes a variable whose name the API does not allow, such as a function of bash, as
/// `NAME=VALUE` in one with this prefix.
const EXPORTED_PREFIX: &str = "SLURM_EXPORTED_";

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
