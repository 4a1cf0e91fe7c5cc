//! Options of `goagent dev`.

use std::path::{Path, PathBuf};

use clap::Args;

use crate::bootstrap::PolicyArgs;
use crate::config::RuntimeChoice;

/// Options of `goagent dev`.
#[derive(Args, Clone, Debug)]
pub struct DevArgs {
    /// Number of heads
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(1..=7))]
    pub heads: u32,
    /// Number of workers; with 0 the heads run jobs themselves
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u32).range(0..=32))]
    pub workers: u32,
    /// Container runtime of the nodes: docker or auto, process (without images),
    /// exec:PATH (a plugin) or mock (only in builds with that cargo feature)
    #[arg(long, default_value = "auto")]
    pub runtime: RuntimeChoice,
    /// Store everything in this directory instead of a temporary one; a cluster that it already
    /// contains is started again with its data and settings, without the jobs that were running
    #[arg(long, value_name = "DIR")]
    pub dir: Option<PathBuf>,
    /// CPUs that each worker offers; 0: all of the machine
    #[arg(long, default_value_t = 0.0)]
    pub cpus: f64,
    /// Mebibytes of memory that each worker offers; 0: an equal share of the machine
    #[arg(long, default_value_t = 0)]
    pub memory_mib: u64,
    /// Socket of the Docker engine
    #[arg(
        long,
        value_name = "URL",
        env = "DOCKER_HOST",
        default_value = "unix:///var/run/docker.sock"
    )]
    pub docker_socket: String,
    /// Directory of the programs that the scheduling policy exec:PATH may name
    #[arg(long, value_name = "DIR", value_parser = |dir: &str| std::fs::canonicalize(dir))]
    pub scheduler_programs: Option<PathBuf>,
    /// The policy of a new cluster.
    #[command(flatten)]
    pub policy: PolicyArgs,
    /// Do not set up environments and a default image, even if uv is in PATH
    #[arg(long)]
    pub bare: bool,
    /// Log filter of the nodes, which log to DIR/NAME.log
    #[arg(long, default_value = "info")]
    pub log: String,
    /// Heartbeat interval of the nodes, in milliseconds; the other timeouts are derived from it
    #[arg(long, value_name = "MS", default_value_t = 250)]
    pub heartbeat_ms: u64,
    /// Time a disconnected node keeps running tasks that may be requeued, in milliseconds
    #[arg(long, value_name = "MS", default_value_t = 10_000)]
    pub lease_ms: u64,
    /// Trace file of the mock runtime
    #[arg(long, value_name = "FILE", default_value = "")]
    pub mock_trace: String,
}

impl DevArgs {
    /// Rejects `--config`, which the nodes would not read. `inherited` is `GODOCKER_CONFIG`, which
    /// may be set for other commands.
    ///
    /// # Errors
    /// If `config` is set and does not come from that variable.
    pub fn reject_config(config: Option<&Path>, inherited: Option<&Path>) -> anyhow::Result<()> {
        anyhow::ensure!(
            config.is_none() || config == inherited,
            "--config does not apply to `goagent dev`, which configures its nodes itself: set \
             variables instead, for example GODOCKER_RUNTIME__GPUS=0:a100 for runtime.gpus"
        );
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn config_is_rejected_unless_it_is_inherited() {
        let file = Some(Path::new("g.toml"));
        assert!(DevArgs::reject_config(file, None).is_err());
        assert!(DevArgs::reject_config(file, file).is_ok());
        assert!(DevArgs::reject_config(None, None).is_ok());
    }
}
