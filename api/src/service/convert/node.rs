//! Converts nodes, alarms and the status of the Raft group.

use api_types::cluster::raft::{Member, RaftStatus, StateHash};
use api_types::nodes as api;
use model::nodes::{DesiredRaftRole, Node, NodeRole, NodeStatus, RuntimeKind};
use model::{LogIndex, NodeId, Resources, State};

use super::request::cpu;
use super::{convert_enum, time};
use crate::backend::{self, RaftRole};

/// Converts a node, with the resources allocated to its jobs.
pub(crate) fn node(state: &State, node: &Node, leader: Option<NodeId>) -> api::Node {
    api::Node {
        id: node.id.0,
        name: node.name.clone(),
        role: role(node.role),
        status: status(node.status),
        status_since: time(node.status_since),
        schedulable: node.is_schedulable(),
        status_reason: state.node_condition(node.id).map(Into::into),
        drain_reason: node.drain_reason.clone(),
        drain_deadline: node.drain_deadline.map(time),
        labels: node.labels.clone(),
        raft_role: raft_role(node.raft_role),
        leader: leader == Some(node.id),
        runtime: match node.info.runtime {
            RuntimeKind::Docker => "docker".into(),
            RuntimeKind::Process => "process".into(),
            RuntimeKind::Plugin => "plugin".into(),
            RuntimeKind::Mock => "mock".into(),
        },
        capacity: node.info.capacity.map(|_| amount(&node.capacity())),
        offered: node
            .info
            .capacity
            .filter(|_| node.has_grown())
            .as_ref()
            .map(amount),
        allocated: amount(&state.allocated(node.id)),
        gpus: gpus(state, node),
        jobs: state.tasks_on(node.id).count() as u64,
        version: node.info.version.clone(),
        peer_addr: node.info.peer_addr.clone(),
        api_addr: node.info.api_addr.clone(),
        joined_at: time(node.joined_at),
    }
}

/// Converts the active alarms. Only operators may see their messages.
pub(crate) fn alarms(state: &State, show_messages: bool) -> Vec<api::Alarm> {
    let alarms = state.alarms().map(|alarm| api::Alarm {
        name: alarm.name.clone(),
        since: time(alarm.since),
        message: show_messages.then(|| alarm.message.clone()),
    });
    alarms.collect()
}

fn gpus(state: &State, node: &Node) -> Vec<api::Gpu> {
    let gpus = node.gpus().map(|gpu| api::Gpu {
        id: gpu.id.clone(),
        model: gpu.model.clone(),
        allocated: !state.free_gpus(node).any(|free| free.id == gpu.id),
    });
    gpus.collect()
}

pub(crate) fn amount(resources: &Resources) -> api::Amount {
    api::Amount {
        cpu: cpu(resources.cpu),
        memory_bytes: resources.memory.0,
        gpus: resources.gpus,
    }
}

convert_enum! {
    role, role_from_api: NodeRole => api::NodeRole,
    [Head, Worker]
}

convert_enum! {
    status: NodeStatus => api::NodeStatus,
    [Initializing, Ready, Suspect, Down, NotReady]
}

/// The name of a node status, as events and metrics use it.
pub fn status_name(status: NodeStatus) -> &'static str {
    match status {
        NodeStatus::Initializing => "initializing",
        NodeStatus::Ready => "ready",
        NodeStatus::Suspect => "suspect",
        NodeStatus::Down => "down",
        NodeStatus::NotReady => "not_ready",
    }
}

convert_enum! {
    raft_role, raft_role_from_api: DesiredRaftRole => api::DesiredRaftRole,
    [None, Learner, Voter]
}

/// Converts the status of the Raft group. The names of the nodes come from `state`.
pub(crate) fn raft(state: &State, status: &backend::RaftStatus) -> RaftStatus {
    let name = |id: NodeId| {
        state
            .node(id)
            .map_or_else(String::new, |node| node.name.clone())
    };
    let members = status.members.iter().map(|member| Member {
        node: member.node.0,
        name: name(member.node),
        addr: member.addr.clone(),
        voter: member.voter,
        desired_role: state
            .node(member.node)
            .map(|node| raft_role(node.raft_role))
            .unwrap_or_default(),
        matched: member.matched.map(|index| index.0),
        lag: member.lag,
    });
    RaftStatus {
        node: status.node.0,
        name: name(status.node),
        term: status.term,
        leader: status.leader.map(|leader| leader.0),
        role: match status.role {
            RaftRole::Leader => "leader".into(),
            RaftRole::Follower => "follower".into(),
            RaftRole::Candidate => "candidate".into(),
            RaftRole::Learner => "learner".into(),
            RaftRole::Shutdown => "shutdown".into(),
        },
        last_log: status.last_log.0,
        last_backup_at: state.meta().last_backup.map(super::time),
        committed: status.committed.0,
        applied: status.applied.0,
        snapshot: status.snapshot.map(|index| index.0),
        quorum_ack_age_ms: status.millis_since_quorum_ack,
        history_bytes: status.history_bytes,
        missing_segments: status.missing_segments,
        members: members.collect(),
        alarms: alarms(state, true),
    }
}

pub(crate) fn state_hash(node: NodeId, index: LogIndex, hash: [u8; 32]) -> StateHash {
    StateHash {
        node: node.0,
        index: index.0,
        sha256: hex::encode(hash),
    }
}
