//! Nodes: list, show, label, drain, resume and remove them.

use std::collections::BTreeMap;

use api_types::nodes::{DrainRequest, LabelRequest, Node, NodeList};
use model::command::{Command, DrainNode, LabelNode, RemoveNode};
use model::limits::{LABELS_MAX, NAME_BYTES_MAX};
use model::nodes::label::is_valid_label;
use model::nodes::{self, DesiredRaftRole};
use model::users::{Role, Scope};
use model::{NodeId, State, Timestamp};

use super::caller::Caller;
use super::error::Error;
use super::{Service, Snapshot, convert};

impl Caller {
    /// Lists all nodes, and the alarms of the cluster.
    pub(crate) async fn list_nodes(&self) -> Result<Snapshot<NodeList>, Error> {
        self.require(Scope::Read, Role::User)?;
        let snapshot = Snapshot {
            stale: self.service.is_stale().await,
            ..self.service.local_snapshot()
        };
        let leader = self.service.store().leader();
        let nodes = snapshot
            .data
            .nodes()
            .map(|node| convert::node::node(&snapshot.data, node, leader));
        let list = NodeList {
            items: nodes.collect(),
            alarms: convert::node::alarms(&snapshot.data, self.can_view_all()),
        };
        Ok(snapshot.with(list))
    }

    /// Returns a node.
    pub(crate) fn show_node(&self, name: &str) -> Result<Node, Error> {
        let state = self.read()?;
        let id = find_node(&state, name)?.id;
        self.service.node(&state, id)
    }

    /// Sets and removes labels of a node. For operators.
    pub(crate) async fn label_node(
        &self,
        name: String,
        request: LabelRequest,
    ) -> Result<Node, Error> {
        let labels = label_changes(request)?;
        let node = find_node(&self.service.state(), &name)?.id;
        let command = Command::LabelNode(LabelNode { node, labels });
        let state = self.apply_and_read(command).await?;
        self.service.node(&state, node)
    }

    /// Drains a node: schedule no new jobs on it. Running jobs continue until the deadline, if
    /// there is one. For operators.
    pub(crate) async fn drain_node(
        &self,
        name: String,
        request: DrainRequest,
    ) -> Result<Node, Error> {
        let reason = match request.reason.trim() {
            "" => format!("drained by {}", self.name()),
            reason => convert::checked_reason(reason.into())?,
        };
        let deadline = request.deadline.as_deref();
        let deadline = deadline.map(|text| convert::parse_time("deadline", text));
        self.set_drain(&name, Some(reason), deadline.transpose()?)
            .await
    }

    /// Resumes a drained node: schedule jobs on it again. For operators.
    pub(crate) async fn resume_node(&self, name: String) -> Result<Node, Error> {
        self.set_drain(&name, None, None).await
    }

    async fn set_drain(
        &self,
        name: &str,
        reason: Option<String>,
        deadline: Option<Timestamp>,
    ) -> Result<Node, Error> {
        let node = find_node(&self.service.state(), name)?.id;
        let state = self
            .apply_and_read(Command::DrainNode(DrainNode {
                node,
                reason,
                deadline,
            }))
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

/// The new values by key; `None` removes a label.
fn label_changes(request: LabelRequest) -> Result<BTreeMap<String, Option<String>>, Error> {
    let set = request.set.into_iter();
    let set = set.map(|(key, value)| ("set", key, Some(value)));
    let remove = request.remove.into_iter().map(|key| ("remove", key, None));
    if let Some((field, _)) = [("set", set.len()), ("remove", remove.len())]
        .into_iter()
        .find(|(_, count)| *count > LABELS_MAX)
    {
        let message = format!("at most {LABELS_MAX} labels");
        return Err(Error::invalid(field, message, "use fewer labels"));
    }
    let mut changes = BTreeMap::new();
    for (field, key, value) in set.chain(remove) {
        let shown: String = key.chars().take(NAME_BYTES_MAX).collect();
        if !is_valid_label(&key, value.as_deref().unwrap_or_default()) {
            let hint = format!(
                "for a key or value, use at most {NAME_BYTES_MAX} letters, digits, `.`, `_` and `-`"
            );
            return Err(Error::invalid(
                field,
                format!("the label `{shown}` is not valid"),
                hint,
            ));
        }
        if changes.insert(key, value).flatten().is_some() {
            let message = format!("the label `{shown}` is also set");
            return Err(Error::invalid(field, message, "either set or remove it"));
        }
    }
    Ok(changes)
}

/// Finds a node by name or ID.
pub(super) fn find_node<'a>(state: &'a State, text: &str) -> Result<&'a nodes::Node, Error> {
    let by_id = || text.parse().ok().and_then(|id| state.node(NodeId(id)));
    let node = state.node_named(text).or_else(by_id);
    node.ok_or_else(|| Error::unknown("node", text))
}
