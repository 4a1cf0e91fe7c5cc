//! Cluster version: the leader raises it once every node supports a newer one.
//!
//! An old release cannot apply entries in a newer format, so every head writes entries in the
//! format of the cluster version, which follows the oldest node.
//!
//! A head whose state machine has a newer cluster version than it supports starts no Raft. With
//! an older state machine it may still receive newer entries, if it joined with an old release or
//! was downgraded before it applied the new version. It stores them and votes, but never leads.

use std::sync::Weak;

use model::format::{MIXED_VERSION, UPGRADE_TOGETHER};
use model::{Command, NodeId, store::ReplicatedStore};
use tokio_util::sync::CancellationToken;

use super::{Inner, RaftNode};
use crate::limits;

/// Checks at an interval until cancelled or until the node is dropped.
pub(super) async fn run(node: Weak<Inner>, cancel: CancellationToken) {
    loop {
        tokio::select! {
            () = tokio::time::sleep(limits::VERSION_INTERVAL) => {}
            () = cancel.cancelled() => return,
        }
        let Some(inner) = node.upgrade() else {
            return;
        };
        check(&RaftNode(inner)).await;
    }
}

async fn check(head: &RaftNode) {
    if head.state_machine().unsupported().is_some() {
        head.step_down().await;
        return;
    }
    let state = head.read();
    if !head.is_leader() || !state.is_initialized() {
        return;
    }
    if state.meta().version < MIXED_VERSION && head.supported_version() >= MIXED_VERSION {
        return leave_old_version(head).await;
    }
    let common = common_version(head);
    if common <= Some(state.meta().version) {
        return;
    }
    // Workers read the messages of the heads, and a head that has just joined is no member yet.
    let members = head.metrics().membership_config;
    let others = (state.nodes()).filter(|node| members.get_node(&node.id.0).is_none());
    let others = others.map(|node| node.info.cluster_versions.newest);
    let common = common.map(|members| others.fold(members, u8::min));
    if let Some(version) = common.filter(|version| *version > state.meta().version) {
        raise(head, version).await;
    }
}

/// Waits for no absent node, since nobody could remove one that is lost. If an old head runs, lets
/// that one lead.
async fn leave_old_version(head: &RaftNode) {
    let members = head.metrics().membership_config;
    let mut versions = members
        .nodes()
        .filter_map(|(node, _)| head.0.peers.version(*node));
    if versions.all(|version| version >= MIXED_VERSION) {
        return raise(head, MIXED_VERSION).await;
    }
    tracing::error!(hint = UPGRADE_TOGETHER, "another head is too old");
    head.step_down().await;
}

async fn raise(head: &RaftNode, version: u8) {
    match head.propose(Command::SetClusterVersion(version)).await {
        Ok(_) => tracing::info!(version, "cluster version raised"),
        Err(error) => tracing::debug!(%error, "cluster version not raised"),
    }
}

impl RaftNode {
    /// True if the log has entries of a newer release, which this head cannot apply.
    pub fn is_outdated(&self) -> bool {
        self.state_machine().unsupported().is_some()
    }

    /// True if this head has a Raft connection to the other one.
    pub fn is_connected_to(&self, head: NodeId) -> bool {
        self.0.peers.version(head.0).is_some()
    }
}

/// The newest version that every member supports; `None` while a member is not connected.
fn common_version(head: &RaftNode) -> Option<u8> {
    let me = head.me().0;
    let members = head.metrics().membership_config;
    let versions = members.nodes().map(|(node, _)| match *node {
        node if node == me => Some(head.supported_version()),
        node => head.0.peers.version(node),
    });
    versions.collect::<Option<Vec<u8>>>()?.into_iter().min()
}
