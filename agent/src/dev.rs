//! `goagent dev`: runs a whole cluster on loopback, one process per node, in a temporary directory.
//!
//! The nodes are created as an administrator would do it: `init`, join tokens, `join`, `run`. They
//! stop when the command ends for any reason. With `--dir` they can be started again.

mod args;
mod cleanup;
mod cluster;
mod node;
mod software;

pub use args::DevArgs;

use crate::config::RuntimeChoice;

/// Runs the cluster until `stop`, or until a node fails to start.
///
/// # Errors
/// If a node cannot start.
pub async fn run(args: DevArgs, stop: impl Future<Output = ()>) -> anyhow::Result<()> {
    let is_available = cfg!(feature = "mock") || args.runtime != RuntimeChoice::Mock;
    anyhow::ensure!(is_available, crate::error::MOCK_UNAVAILABLE);
    let mut cluster = cluster::Cluster::new(args).await?;
    let result = tokio::select! {
        served = cluster.serve() => served,
        () = stop => Ok(()),
    };
    cluster.stop().await;
    result
}
