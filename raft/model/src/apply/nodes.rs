//! Initializes the cluster; registers, labels, drains and removes nodes; sets Raft roles and
//! timeouts.

pub(super) mod auto_drain;
mod availability;
pub(super) mod join;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{ApplyContext, invalid, limit_exceeded};
use crate::change::Event;
use crate::cluster::policy::{JobApi, Policy, Timeouts};
use crate::command::{
    ClearPreviousLeases, DrainNode, InitCluster, LabelNode, RegisterNode, Rejection, RemoveNode,
    Reply, ReportNodeCondition, SetRaftRole,
};
use crate::files::disk_usage::DiskUsage;
use crate::history::PurgePoints;
use crate::id::{ClusterId, FIRST_HEAD_ID, NodeId};
use crate::limits;
use crate::name::{is_printable_name, is_valid_name};
use crate::nodes::label::is_valid_label;
use crate::nodes::{DesiredRaftRole, Drain, Node, NodeInfo, NodeRole, NodeStatus};
use crate::since;
use crate::state::Meta;
use crate::table::RecordKey;
use crate::text::truncated;
use crate::users::{Role, User};

impl ApplyContext<'_> {
    pub(super) fn init_cluster(&mut self, init: InitCluster) -> Result<Reply, Rejection> {
        if init.cluster == ClusterId::default() || !is_printable_name(&init.name) {
            return Err(invalid(
                "name",
                "the cluster needs an id and a printable name",
            ));
        }
        if !is_valid_name(&init.head_name) || !is_valid_name(&init.admin.0) {
            return Err(invalid(
                "head_name, admin",
                "letters, digits, `.`, `_` and `-` only",
            ));
        }
        if let Err(message) = init.timeouts.validate() {
            return Err(invalid("timeouts", message));
        }
        check_node_info(&init.head_info)?;
        let now = self.now();
        self.state.meta = Meta {
            last_job_of_version_2: 0,
            version: crate::format::FIRST_CLUSTER_VERSION,
            cluster: init.cluster,
            name: init.name,
            next_job: 1,
            purged: PurgePoints::default(),
            last_backup: None,
            recoveries: Arc::default(),
            imports: Default::default(),
            now,
        };
        self.state.policy = Arc::new(Policy {
            timeouts: init.timeouts,
            ..Policy::default()
        });
        let admin = User {
            name: init.admin.clone(),
            role: Role::Admin,
            password: init.admin_password,
            must_change_password: true,
            created_at: now,
            ..User::default()
        };
        self.state.users.insert_mut(init.admin.clone(), admin);
        self.mark_dirty(RecordKey::Meta);
        self.mark_dirty(RecordKey::Policy);
        self.mark_dirty(RecordKey::User(init.admin));
        let (role, info) = (NodeRole::Head, init.head_info);
        // The first Raft member needs an id before the log has an entry. Index 1 is never a
        // command.
        Ok(Reply::Joined(self.admit_node(
            FIRST_HEAD_ID,
            init.head_name,
            role,
            info,
            init.head_key,
        )))
    }

    /// Never lowers the version, because any member's log may have entries that need the current
    /// one.
    pub(super) fn set_cluster_version(&mut self, version: u8) -> Reply {
        if version > self.state.meta.version {
            // Only version 2 gave jobs the full API, so skipping it keeps them confined.
            if !self.state.has(since::FULL_JOB_API) && version > since::FULL_JOB_API {
                Arc::make_mut(&mut self.state.policy).jobs.job_api = JobApi::Confined;
                self.mark_dirty(RecordKey::Policy);
            }
            if !self.state.has(since::UPLOADS_BESIDE_RESULTS)
                && version >= since::UPLOADS_BESIDE_RESULTS
            {
                self.state.meta.last_job_of_version_2 = self.state.meta.next_job.saturating_sub(1);
            }
            self.state.meta.version = version;
            self.mark_dirty(RecordKey::Meta);
        }
        Reply::Done
    }

    pub(super) fn admit_node(
        &mut self,
        id: NodeId,
        name: String,
        role: NodeRole,
        info: NodeInfo,
        key_hash: [u8; 32],
    ) -> NodeId {
        let now = self.now();
        let raft_role = match role {
            NodeRole::Head => DesiredRaftRole::Voter,
            NodeRole::Worker => DesiredRaftRole::None,
        };
        self.emit(Event::NodeJoined {
            node: id,
            name: name.clone(),
        });
        self.put_node(Node {
            id,
            name,
            role,
            joined_at: now,
            info,
            status: NodeStatus::Initializing,
            status_since: now,
            drain_reason: None,
            drain_deadline: None,
            labels: BTreeMap::new(),
            images: Arc::default(),
            raft_role,
            key_hash,
            certificate: None,
            approved_capacity: None,
            failures: BTreeMap::new(),
            drained: None,
            availability: Arc::default(),
        });
        id
    }

    pub(super) fn register_node(&mut self, register: RegisterNode) -> Result<Reply, Rejection> {
        let mut node = self.node(register.node)?;
        check_node_info(&register.info)?;
        let is_connected = match node.status {
            NodeStatus::Ready | NodeStatus::NotReady => true,
            NodeStatus::Initializing | NodeStatus::Suspect | NodeStatus::Down => false,
        };
        if is_connected && node.info == register.info {
            return Ok(Reply::Done);
        }
        if !is_connected {
            self.set_status(&mut node, NodeStatus::Ready);
        }
        node.info = register.info;
        node.approved_capacity = node.approved_capacity.or(node.info.capacity);
        self.put_node(node);
        Ok(Reply::Done)
    }

    fn set_status(&mut self, node: &mut Node, status: NodeStatus) {
        node.status = status;
        node.status_since = self.now();
        self.emit(Event::NodeStatus {
            node: node.id,
            status,
        });
    }

    /// Marks a node as not ready while its agent reports a condition. The report also proves that
    /// the node is connected, whatever its status was.
    pub(super) fn report_node_condition(
        &mut self,
        report: ReportNodeCondition,
    ) -> Result<Reply, Rejection> {
        let mut node = self.node(report.node)?;
        let is_not_ready = node.status == NodeStatus::NotReady;
        match report.condition.map(truncated) {
            Some(reason) => {
                if self.state.node_condition(node.id) != Some(reason.as_str()) {
                    self.mark_dirty(RecordKey::NodeCondition(node.id));
                    self.state.node_conditions.insert_mut(node.id, reason);
                    self.state.node_changes.record(node.id);
                }
                if !is_not_ready {
                    self.set_status(&mut node, NodeStatus::NotReady);
                    self.put_node(node);
                }
            }
            None if is_not_ready => {
                self.set_status(&mut node, NodeStatus::Ready);
                self.put_node(node);
            }
            None => {}
        }
        Ok(Reply::Done)
    }

    pub(super) fn drain_node(&mut self, drain: DrainNode) -> Result<Reply, Rejection> {
        let mut node = self.node(drain.node)?;
        self.set_drain_reason(&mut node, drain.reason.map(truncated));
        node.drain_deadline = drain.deadline.filter(|_| node.drain_reason.is_some());
        if node.drain_reason.is_none() {
            node.approved_capacity = node.info.capacity;
            node.failures.clear();
        }
        self.put_node(node);
        Ok(Reply::Done)
    }

    /// Drains a node, or without a reason resumes it. The caller stores the node.
    fn set_drain_reason(&mut self, node: &mut Node, reason: Option<String>) {
        node.drained = (reason.is_some() && self.state.has(since::DRAIN_AUTHORS)).then(|| Drain {
            at: self.now(),
            by: self.caller.as_ref().map(|caller| caller.user.clone()),
        });
        node.drain_reason.clone_from(&reason);
        self.emit(Event::NodeDrain {
            node: node.id,
            reason,
        });
    }

    pub(super) fn label_node(&mut self, label: LabelNode) -> Result<Reply, Rejection> {
        let mut node = self.node(label.node)?;
        for (key, value) in label.labels {
            match value {
                Some(value) if is_valid_label(&key, &value) => node.labels.insert(key, value),
                Some(_) => {
                    let max = limits::NAME_BYTES_MAX;
                    let message = format!("letters, digits, `.`, `_` and `-`, at most {max} bytes");
                    return Err(invalid("labels", message));
                }
                None => node.labels.remove(&key),
            };
        }
        if node.labels.len() > limits::LABELS_MAX {
            return Err(limit_exceeded("labels of a node", limits::LABELS_MAX));
        }
        self.put_node(node);
        Ok(Reply::Done)
    }

    /// Records that a node has started an image.
    pub(super) fn record_image(&mut self, id: NodeId, image: &String) {
        let node = self.state.node(id);
        let Some(node) = node.filter(|node| !image.is_empty() && !node.images.contains(image))
        else {
            return;
        };
        let mut node = node.clone();
        let images = Arc::make_mut(&mut node.images);
        images.push(image.clone());
        images.drain(..images.len().saturating_sub(limits::NODE_IMAGES_MAX));
        self.put_node(node);
    }

    pub(super) fn set_raft_role(&mut self, set: &SetRaftRole) -> Result<Reply, Rejection> {
        let mut node = self.node(set.node)?;
        if node.role != NodeRole::Head {
            let what = format!("node {} is a worker: join it again as a head", node.name);
            return Err(Rejection::Conflict { what });
        }
        let is_fenced = self.state.fence().is_some_and(|it| it.excludes(node.id));
        if is_fenced && set.raft_role != DesiredRaftRole::None {
            let what = format!(
                "a recovery has excluded {}: remove the node and join it again",
                node.name
            );
            return Err(Rejection::Conflict { what });
        }
        if set.raft_role != DesiredRaftRole::Voter {
            self.check_quorum_without(&node)?;
        }
        node.raft_role = set.raft_role;
        self.put_node(node);
        Ok(Reply::Done)
    }

    /// Checks that the other voters form a quorum without this node: there are some, and a majority
    /// of them is reachable. Otherwise nothing could be committed, not even reverting the change.
    fn check_quorum_without(&self, node: &Node) -> Result<(), Rejection> {
        let is_other_voter =
            |other: &&Node| other.raft_role == DesiredRaftRole::Voter && other.id != node.id;
        let unreachable = |other: &&Node| match other.status {
            NodeStatus::Suspect | NodeStatus::Down => true,
            NodeStatus::Initializing | NodeStatus::Ready | NodeStatus::NotReady => false,
        };
        let voters = self.state.nodes.values().filter(is_other_voter).count();
        let unreachable: Vec<&str> = self
            .state
            .nodes
            .values()
            .filter(is_other_voter)
            .filter(unreachable)
            .map(|other| other.name.as_str())
            .collect();
        if voters == 0 {
            let what = format!("{} is the last voter", node.name);
            return Err(Rejection::Conflict { what });
        }
        if (voters - unreachable.len()) * 2 <= voters {
            let what = format!(
                "without {} the quorum is lost (unreachable: {}): remove unreachable heads first",
                node.name,
                unreachable.join(", ")
            );
            return Err(Rejection::Conflict { what });
        }
        Ok(())
    }

    pub(super) fn remove_node(&mut self, remove: &RemoveNode) -> Result<Reply, Rejection> {
        let node = self.node(remove.node)?;
        if let Some(what) = self.state.obstacle_to_removal(&node) {
            return Err(Rejection::Conflict { what });
        }
        if self.state.node_conditions.remove_mut(&node.id) {
            self.mark_dirty(RecordKey::NodeCondition(node.id));
        }
        self.set_disk_usage(node.id, DiskUsage::default());
        self.update_reservations(|it| it.nodes.as_mut().is_some_and(|all| all.remove(&node.id)));
        self.state.remove_node(node.id);
        for name in Vec::from_iter(self.state.volumes.keys().cloned()) {
            self.settle_volume(&name);
        }
        self.mark_dirty(RecordKey::Node(node.id));
        self.emit(Event::NodeRemoved {
            node: node.id,
            name: node.name,
        });
        Ok(Reply::Done)
    }

    pub(super) fn set_timeouts(&mut self, timeouts: Timeouts) -> Result<Reply, Rejection> {
        if let Err(message) = timeouts.validate() {
            return Err(invalid("timeouts", message));
        }
        self.state.policy = Arc::new(self.state.policy.with(timeouts, self.now()));
        self.mark_dirty(RecordKey::Policy);
        Ok(Reply::Done)
    }

    /// Does nothing if the timeouts were changed while the leader waited.
    pub(super) fn clear_previous_leases(&mut self, clear: &ClearPreviousLeases) -> Reply {
        let policy = &self.state.policy;
        if policy.timeouts == clear.timeouts
            && policy.previous_leases == Some(clear.previous_leases)
        {
            self.state.policy = Arc::new(Policy {
                previous_leases: None,
                ..Policy::clone(policy)
            });
            self.mark_dirty(RecordKey::Policy);
        }
        Reply::Done
    }
}

/// Checks the text fields that a node reports about itself.
pub(super) fn check_node_info(info: &NodeInfo) -> Result<(), Rejection> {
    match info.invalid_field() {
        None => Ok(()),
        Some((field, message)) => Err(Rejection::Invalid {
            field: field.into(),
            message,
        }),
    }
}
