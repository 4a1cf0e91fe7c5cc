//! A head that is started with another release than its state has.

use std::sync::Arc;
use std::time::Duration;

use agent::config::Config;
use agent::identity::DataDir;
use anyhow::{Context, ensure};
use model::command::{CreateJoinToken, RedeemJoinToken, RegisterNode};
use model::format::{CLUSTER_VERSION, ClusterVersions};
use model::nodes::{NodeInfo, NodeRole};
use model::store::ReplicatedStore;
use model::users::TokenId;
use model::{Command, NodeId, Timestamp};
use raft::RaftNode;
use tests::cluster::eventually;
use tokio::runtime::Runtime;
use transport::Endpoint;

use crate::local_node::LocalNode;

/// Longer than the interval at which the leader checks the versions of all nodes.
const VERSION_CHECK: Duration = Duration::from_millis(1_500);

/// Runs Raft on the node's data as a release with this cluster version would.
fn run_release(
    node: &LocalNode,
    cluster_version: u8,
    action: impl FnOnce(&RaftNode, &Runtime) -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    transport::tls::install_crypto();
    let config = Config::read(&node.config(), true, std::iter::empty())?;
    let dir = DataDir(node.data());
    let record = dir.load()?;
    let raft_config = raft::Config {
        cluster_version,
        ..agent::bootstrap::raft_config(&config, &dir, NodeId(record.node))
    };
    let runtime = Runtime::new()?;
    let _context = runtime.enter();
    let endpoint = Arc::new(Endpoint::dialer(&dir.identity(&record)?)?);
    let raft = runtime.block_on(RaftNode::start(raft_config, endpoint))?;
    action(&raft, &runtime)?;
    Ok(runtime.block_on(raft.shutdown())?)
}

fn wait_raised(raft: &RaftNode) -> anyhow::Result<()> {
    eventually("the cluster version is raised", || {
        Ok((raft.read().meta().version > CLUSTER_VERSION).then_some(()))
    })
}

/// Runs the next release until it has raised the cluster version.
fn run_next_release(node: &LocalNode) -> anyhow::Result<()> {
    run_release(node, CLUSTER_VERSION + 1, |raft, _| wait_raised(raft))
}

/// Adds a worker of this release to the state.
async fn admit_worker(raft: &RaftNode) -> anyhow::Result<()> {
    let (id, hash) = (TokenId("t".into()), [1; 32]);
    let token = CreateJoinToken {
        id: id.clone(),
        hash,
        role: NodeRole::Worker,
        by: "admin".into(),
        expires_at: Timestamp(u64::MAX),
    };
    raft.propose(Command::CreateJoinToken(token)).await?;
    let redeem = RedeemJoinToken {
        id,
        hash,
        key_hash: [2; 32],
        name: "worker".into(),
        info: NodeInfo::default(),
    };
    raft.propose(Command::RedeemJoinToken(redeem)).await?;
    Ok(())
}

#[test]
fn releases_can_be_skipped_and_the_cluster_version_waits_for_workers() -> anyhow::Result<()> {
    let node = LocalNode::initialised()?;
    run_release(&node, CLUSTER_VERSION, |raft, runtime| {
        runtime.block_on(admit_worker(raft))
    })?;
    run_release(&node, CLUSTER_VERSION + 5, |raft, runtime| {
        eventually("the head leads", || Ok(raft.is_leading().then_some(())))?;
        std::thread::sleep(VERSION_CHECK);
        ensure!(raft.read().meta().version == CLUSTER_VERSION);
        let node = raft.read().node_named("worker").context("no worker")?.id;
        let info = NodeInfo {
            cluster_versions: ClusterVersions::up_to(CLUSTER_VERSION + 5),
            ..NodeInfo::default()
        };
        runtime.block_on(raft.propose(Command::RegisterNode(RegisterNode { node, info })))?;
        wait_raised(raft)
    })
}

#[test]
fn head_with_a_newer_state_waits_for_its_upgrade() -> anyhow::Result<()> {
    let node = LocalNode::initialised()?;
    run_next_release(&node)?;
    let log = node.serve()?.log();
    ensure!(log.contains("waits for its upgrade"), "{log}");
    // The old release has not damaged the state.
    run_next_release(&node)
}
