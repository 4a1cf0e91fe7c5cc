//! Changes of the replicated records of nodes: status after silence, condition and info.

use std::collections::BTreeMap;

use model::command::{RegisterNode, ReportNodeCondition};
use model::nodes::{Node, NodeInfo, NodeStatus};
use model::{Command, NodeId, State};

/// Nodes that are about to be marked as down, whose leases must be suspended first.
pub fn newly_down(overdue: &[(NodeId, NodeStatus)]) -> Vec<NodeId> {
    let down = overdue
        .iter()
        .filter(|(_, status)| *status == NodeStatus::Down);
    down.map(|(node, _)| *node).collect()
}

/// Nodes that were overdue before their lease was suspended and still are: one that has sent a
/// heartbeat in between has a lease.
pub fn still_overdue(
    before: Vec<(NodeId, NodeStatus)>,
    after: &[(NodeId, NodeStatus)],
) -> Vec<(NodeId, NodeStatus)> {
    let after: BTreeMap<NodeId, NodeStatus> = after.iter().copied().collect();
    let is_overdue = |(node, status): &(NodeId, NodeStatus)| after.get(node) == Some(status);
    before.into_iter().filter(is_overdue).collect()
}

/// Returns the commands that update a connected node's condition and info. The condition comes
/// first: otherwise registering a node that was down would briefly mark it as ready.
pub fn node_changes(
    state: &State,
    node: &Node,
    info: &NodeInfo,
    condition: Option<&str>,
) -> impl Iterator<Item = Command> + use<> {
    let id = node.id;
    let is_registered = match node.status {
        NodeStatus::Ready | NodeStatus::NotReady => true,
        NodeStatus::Initializing | NodeStatus::Suspect | NodeStatus::Down => condition.is_some(),
    };
    let report = (state.node_condition(id) != condition).then(|| {
        let condition = condition.map(str::to_owned);
        Command::ReportNodeCondition(ReportNodeCondition {
            node: id,
            condition,
        })
    });
    // During an upgrade, the state lacks the fields that are newer than the cluster version.
    let stored = |info| model::format::encode_for(state.meta().version, info);
    let has_changed = node.info != *info && stored(&node.info) != stored(info);
    let register = (!is_registered || has_changed).then(|| {
        let info = info.clone();
        Command::RegisterNode(RegisterNode { node: id, info })
    });
    report.into_iter().chain(register)
}
