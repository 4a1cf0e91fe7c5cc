//! The progress of an upgrade: the release of each node, and which nodes may restart now.

use api_types::cluster::upgrade::{NodeVersion, UpgradeStatus};
use api_types::nodes::NodeStatus;
use model::format::{MIXED_VERSION, UPGRADE_TOGETHER};
use model::nodes::{Node, NodeRole};
use model::users::{Role, Scope};
use model::{NodeId, State};

use crate::backend::{Backend, RaftMember, RaftStatus};
use crate::front_end::extract::Json;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// A voter that lags behind by more entries than this is still catching up.
const LAG_MAX: u64 = 1_000;

/// Show the release of each node, and which nodes may restart now. For operators.
///
/// Send this request to the leader: other heads do not know which heads are catching up.
#[utoipa::path(
    get, path = "/upgrade", tag = "nodes", responses((status = 200, body = UpgradeStatus)),
)]
pub(crate) async fn upgrade_status(caller: Caller) -> Result<Json<UpgradeStatus>, Error> {
    caller.require(Scope::Admin, Role::Operator)?;
    let state = caller.service.state();
    let backend = caller.service.backend();
    let raft = backend.raft_status();
    Ok(Json(status(&state, &raft, &voters(backend, &raft))))
}

/// Each voter, and whether it is connected to this head and has caught up.
pub(crate) fn voters(backend: &dyn Backend, raft: &RaftStatus) -> Vec<(NodeId, bool)> {
    let is_healthy = |voter: &RaftMember| {
        voter.node == raft.node
            || (backend.is_connected_to(voter.node) && voter.lag.unwrap_or(0) <= LAG_MAX)
    };
    let voters = raft.members.iter().filter(|member| member.voter);
    voters.map(|it| (it.node, is_healthy(it))).collect()
}

/// The nodes that run an older release than another one.
pub(crate) fn outdated_nodes(state: &State) -> Vec<&Node> {
    let newest = state.nodes().map(release).max();
    let nodes = state.nodes();
    nodes.filter(|node| Some(release(node)) < newest).collect()
}

/// `voters` has each voter, and whether it is connected and has caught up.
fn status(state: &State, raft: &RaftStatus, voters: &[(NodeId, bool)]) -> UpgradeStatus {
    let newest = state.nodes().max_by_key(|node| release(node));
    let newest_release = newest.map(release);
    let mut nodes: Vec<&Node> = state.nodes().collect();
    nodes.sort_by_key(|node| (node.role == NodeRole::Head, raft.leader == Some(node.id)));
    let is_disconnected = |node| voters.contains(&(node, false));
    let nodes = nodes.into_iter().map(|node| {
        let reason = restart_risk(state, node.id, voters);
        NodeVersion {
            name: node.name.clone(),
            role: node.role,
            leader: raft.leader == Some(node.id),
            status: match node.status {
                // Without a quorum, nobody can record that.
                NodeStatus::Ready if is_disconnected(node.id) => NodeStatus::Suspect,
                status => status,
            },
            version: node.info.version.clone(),
            oldest_cluster_version: node.info.cluster_versions.oldest,
            newest_cluster_version: node.info.cluster_versions.newest,
            outdated: Some(release(node)) < newest_release,
            safe_to_restart: reason.is_none(),
            reason,
        }
    });
    let nodes: Vec<NodeVersion> = nodes.collect();
    UpgradeStatus {
        cluster_version: state.meta().version,
        newest_version: newest.map_or_else(String::new, |node| node.info.version.clone()),
        complete: nodes.iter().all(|node| !node.outdated),
        next: next_step(&nodes, state.meta().version),
        nodes,
    }
}

/// Orders the releases of nodes.
fn release(node: &Node) -> (u8, (Vec<u64>, bool, &str)) {
    let newest = node.info.cluster_versions.newest;
    (newest, version_order(&node.info.version))
}

/// Orders versions by their numbers; a pre-release comes before its release.
fn version_order(version: &str) -> (Vec<u64>, bool, &str) {
    let (numbers, pre_release) = version.split_once('-').unwrap_or((version, ""));
    let numbers = numbers.split('.').map_while(|number| number.parse().ok());
    (numbers.collect(), pre_release.is_empty(), pre_release)
}

/// Why the cluster would not serve while this node restarts.
fn restart_risk(state: &State, node: NodeId, voters: &[(NodeId, bool)]) -> Option<String> {
    // A worker, a learner, or a voter that is already missing.
    if !voters.contains(&(node, true)) {
        return None;
    }
    let healthy = voters.iter().filter(|(_, healthy)| *healthy).count();
    if (healthy - 1) * 2 > voters.len() {
        return None;
    }
    let missing = voters.iter().filter(|(_, healthy)| !healthy);
    let missing: Vec<&str> = missing
        .filter_map(|(voter, _)| Some(state.node(*voter)?.name.as_str()))
        .collect();
    Some(if missing.is_empty() {
        "fewer than three heads vote: jobs continue, but nothing can be submitted \
                 while it restarts"
            .into()
    } else {
        format!(
            "the quorum would be lost: wait for {} to return and catch up",
            missing.join(", ")
        )
    })
}

/// Middleware in front of all routes. No request works with a version before [`MIXED_VERSION`].
pub(crate) async fn await_upgrade(
    axum::extract::State(service): axum::extract::State<crate::service::Service>,
    request: axum::extract::Request,
    next: axum::middleware::Next,
) -> axum::response::Response {
    let is_old =
        |state: &model::State| state.is_initialized() && state.meta().version < MIXED_VERSION;
    if !is_old(&service.state()) {
        return next.run(request).await;
    }
    let detail = "the leader has not raised the cluster version yet";
    let hint = format!("retry; {UPGRADE_TOGETHER}");
    let error = Error::new(crate::service::error::Code::NoLeader, detail, hint);
    axum::response::IntoResponse::into_response(error)
}

fn next_step(nodes: &[NodeVersion], cluster_version: u8) -> String {
    let outdated = || nodes.iter().filter(|node| node.outdated);
    let is_absent =
        |node: &&NodeVersion| matches!(node.status, NodeStatus::Suspect | NodeStatus::Down);
    if let Some(NodeVersion { name, .. }) = outdated().next()
        && outdated().all(|node| is_absent(&node))
    {
        return format!(
            "{name} does not respond: upgrade and start it, or remove it if it is lost"
        );
    }
    let present = || outdated().filter(|node| !is_absent(node));
    if let Some(node) = present().find(|node| node.safe_to_restart) {
        let left = outdated().count();
        return format!("upgrade {} ({left} of {} left)", node.name, nodes.len());
    }
    if let Some(node) = present().next() {
        let reason = node.reason.as_deref().unwrap_or_default();
        return format!("upgrade {}, but {reason}", node.name);
    }
    if let Some(NodeVersion { name, .. }) = nodes.iter().find(is_absent) {
        return format!("nothing to upgrade, but {name} does not respond: see its log");
    }
    if (nodes.iter()).all(|node| node.newest_cluster_version > cluster_version) {
        "the leader raises the cluster version once all heads are connected".into()
    } else {
        "nothing: all nodes run the same release".into()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn next_step_names_a_node_that_does_not_respond() {
        let next = |status, outdated| {
            let node = NodeVersion {
                name: "n1".into(),
                role: api_types::nodes::NodeRole::Worker,
                leader: false,
                status,
                version: String::new(),
                oldest_cluster_version: 1,
                newest_cluster_version: 1,
                outdated,
                safe_to_restart: true,
                reason: None,
            };
            next_step(&[node], 1)
        };
        assert!(next(NodeStatus::Down, true).ends_with("remove it if it is lost"));
        assert!(next(NodeStatus::Suspect, false).ends_with("see its log"));
        assert!(next(NodeStatus::Ready, false).starts_with("nothing"));
    }

    #[test]
    fn versions_are_ordered_by_number() {
        let versions = ["", "0.9.3", "0.10.0-rc.1", "0.10.0", "1.0.0"];
        assert!(versions.is_sorted_by(|a, b| version_order(a) < version_order(b)));
    }
}
