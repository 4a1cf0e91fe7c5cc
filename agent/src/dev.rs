//! `goagent dev`: runs a whole cluster on loopback, one process per node, in a temporary directory.
//!
//! The nodes are created as an administrator would do it: `init`, join tokens, `join`, `run`. They
//! stop when the command ends for any reason. With `--dir` they can be started again.

mod args;
mod cleanup;
mod cluster;
mod node;

pub use args::DevArgs;

use crate::config::RuntimeChoice;

/// Runs the cluster until SIGINT or SIGTERM, or until a node fails to start.
///
/// # Errors
/// If a node cannot start.
pub async fn run(args: DevArgs) -> anyhow::Result<()> {
    let is_available = cfg!(feature = "mock") || args.runtime != RuntimeChoice::Mock;
    anyhow::ensure!(is_available, crate::error::MOCK_UNAVAILABLE);
    let mut cluster = cluster::Cluster::new(args).await?;
    let result = tokio::select! {
        served = cluster.serve() => served,
        signal = stop_signal() => signal,
    };
    cluster.stop().await;
    result
}

async fn stop_signal() -> anyhow::Result<()> {
    use tokio::signal::unix::{SignalKind, signal};
    let mut term = signal(SignalKind::terminate())?;
    let mut int = signal(SignalKind::interrupt())?;
    tokio::select! {
        _ = term.recv() => {}
        _ = int.recv() => {}
    }
    Ok(())
}
