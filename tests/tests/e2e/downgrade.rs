//! A head that is started with an older release than its state requires.

use std::sync::Arc;

use agent::config::Config;
use agent::identity::DataDir;
use anyhow::ensure;
use model::NodeId;
use model::format::CLUSTER_VERSION;
use model::store::ReplicatedStore;
use tests::cluster::eventually;
use transport::Endpoint;

use crate::local_node::LocalNode;

/// Runs Raft on the node's data as the next release would, until it has raised the cluster version.
fn run_next_release(node: &LocalNode) -> anyhow::Result<()> {
    transport::tls::install_crypto();
    let config = Config::read(&node.config(), true, std::iter::empty())?;
    let dir = DataDir(node.data());
    let record = dir.load()?;
    let raft_config = raft::Config {
        cluster_version: CLUSTER_VERSION + 1,
        ..agent::bootstrap::raft_config(&config, &dir, NodeId(record.node))
    };
    let runtime = tokio::runtime::Runtime::new()?;
    let _context = runtime.enter();
    let endpoint = Arc::new(Endpoint::dialer(&dir.identity(&record)?)?);
    let raft = runtime.block_on(raft::RaftNode::start(raft_config, endpoint))?;
    eventually("the cluster version is raised", || {
        Ok((raft.read().meta().version > CLUSTER_VERSION).then_some(()))
    })?;
    Ok(runtime.block_on(raft.shutdown())?)
}

#[test]
fn head_with_a_newer_state_waits_for_its_upgrade() -> anyhow::Result<()> {
    let node = LocalNode::initialised()?;
    run_next_release(&node)?;
    let log = node.serve()?.log();
    ensure!(log.contains("only runs jobs until it is upgraded"), "{log}");
    // The old release has not damaged the state.
    run_next_release(&node)
}
