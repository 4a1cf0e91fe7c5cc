//! Nodes: list, show, drain, resume and remove them.

use api_types::node::{DrainRequest, Node, NodeList};
use model::account::{Role, Scope};
use model::command::{Command, DrainNode, RemoveNode};
use model::node::DesiredRaftRole;
use model::{NodeId, State, node};

use super::caller::Caller;
use super::error::Error;
use super::{Service, Snapshot, convert};

impl Caller {
    /// Lists all nodes.
    pub(crate) fn list_nodes(&self) -> Result<Snapshot<NodeList>, Error> {
        self.require(Scope::Read, Role::User)?;
        let snapshot = Snapshot {
            stale: false,
            ..self.service.local_snapshot()
        };
        let leader = self.service.store().leader();
        let nodes = snapshot
            .data
            .nodes()
            .map(|node| convert::node::node(&snapshot.data, node, leader));
        let list = NodeList {
            items: nodes.collect(),
        };
        Ok(snapshot.with(list))
    }

    /// Returns a node.
    pub(crate) fn show_node(&self, name: &str) -> Result<Node, Error> {
        let state = self.read()?;
        let id = find_node(&state, name)?.id;
        self.service.node(&state, id)
    }

    /// Drains a node: schedule no new jobs on it. Running jobs continue. For operators.
    pub(crate) async fn drain_node(
        &self,
        name: String,
        request: DrainRequest,
    ) -> Result<Node, Error> {
        let reason = match request.reason.trim() {
            "" => format!("drained by {}", self.name()),
            reason => convert::checked_reason(reason.into())?,
        };
        self.set_drain(&name, Some(reason)).await
    }

    /// Resumes a drained node: schedule jobs on it again. For operators.
    pub(crate) async fn resume_node(&self, name: String) -> Result<Node, Error> {
        self.set_drain(&name, None).await
    }

    async fn set_drain(&self, name: &str, reason: Option<String>) -> Result<Node, Error> {
        let node = find_node(&self.service.state(), name)?.id;
        let state = self
            .apply_and_read(Command::DrainNode(DrainNode { node, reason }))
            .await?;
        self.service.node(&state, node)
    }

    /// Removes a node that has no jobs. Its certificate is rejected from then on. For
    /// administrators.
    pub(crate) async fn remove_node(&self, name: String) -> Result<(), Error> {
        let state = self.service.state();
        let found = find_node(&state, &name)?;
        let (node, is_leaving) = (found.id, found.raft_role == DesiredRaftRole::None);
        if is_leaving && self.can_view_all() && self.service.backend().is_history_source(node).await
        {
            let detail = format!("{name} has history that most voters have yet to fetch");
            let hint = "retry when `goctl admin raft status` no longer lists it";
            return Err(Error::conflict(detail, hint));
        }
        self.apply(Command::RemoveNode(RemoveNode { node })).await
    }
}

impl Service {
    /// Returns the node with this ID.
    pub(super) fn node(&self, state: &State, id: NodeId) -> Result<Node, Error> {
        let node = state
            .node(id)
            .ok_or_else(|| Error::not_found(format!("node {id}")))?;
        Ok(convert::node::node(state, node, self.store().leader()))
    }
}

/// Finds a node by name or ID.
pub(super) fn find_node<'a>(state: &'a State, text: &str) -> Result<&'a node::Node, Error> {
    let by_id = || text.parse().ok().and_then(|id| state.node(NodeId(id)));
    let node = state.node_named(text).or_else(by_id);
    node.ok_or_else(|| Error::unknown("node", text))
}
