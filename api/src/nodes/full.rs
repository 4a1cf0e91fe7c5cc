//! Says who has the space of a full node, and how to free it.

use model::State;
use model::nodes::Node;
use model::users::UserName;

/// How the space of a full node is freed.
pub const FULL_NODE_REMEDY: &str = "its users remove results with `goctl files rm JOB work`, or \
                                    keep them with `goctl keep JOB .`, after which the node may \
                                    remove its own copy";
/// Nodes in one text.
const NAMED_NODES_MAX: usize = 3;

/// Names the first full ones of these nodes, with their largest users.
pub(crate) fn describe<'a>(state: &State, nodes: impl Iterator<Item = &'a Node>) -> Option<String> {
    let full = nodes.filter(|node| node.is_full()).take(NAMED_NODES_MAX);
    let sentences = Vec::from_iter(full.map(|node| {
        let users = state.describe_disk_users(node.id);
        format!("{} is full, and takes no new jobs: {users}", node.name)
    }));
    (!sentences.is_empty()).then(|| sentences.join("; "))
}

/// The notice for a user who has results on a full node.
pub(crate) fn notice(state: &State, user: &UserName) -> Option<String> {
    let has_results = |node: &&Node| {
        let users = state.disk_users_on(node.id);
        users.iter().any(|(other, _)| *other == user)
    };
    let full = state.nodes().filter(|node| node.is_full());
    let nodes = describe(state, full.filter(has_results))?;
    Some(format!("{nodes}. To free it, {FULL_NODE_REMEDY}"))
}
