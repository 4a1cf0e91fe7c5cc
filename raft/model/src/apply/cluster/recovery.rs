//! Records backups, and continues the cluster with one head after a part of the log was lost.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec;
use alloc::vec::Vec;

use crate::apply::nodes::check_node_info;
use crate::apply::{ApplyContext, check_name, invalid};
use crate::cluster::recovery::{Fence, RECOVERY_USER, Recover, Recovery};
use crate::command::{AuditedAction, Rejection, RemoveNode, Reply, UpdateNodeStatus};
use crate::history::accounting::{Actor, AuditResult};
use crate::id::{JobId, NodeId};
use crate::limits;
use crate::nodes::{DesiredRaftRole, Node, NodeRole, NodeStatus};
use crate::table::RecordKey;
use crate::text::truncated_to;
use crate::unit::Timestamp;
use crate::users::UserName;

impl ApplyContext<'_> {
    pub(in crate::apply) fn record_backup(&mut self, taken_at: Timestamp) -> Reply {
        let taken_at = Some(taken_at.min(self.now()));
        self.state.meta.last_backup = self.state.meta.last_backup.max(taken_at);
        self.mark_dirty(RecordKey::Meta);
        Reply::Done
    }

    pub(in crate::apply) fn recover(&mut self, recover: Recover) -> Result<Reply, Rejection> {
        self.check_recover(&recover)?;
        let (index, head) = (self.at.index, recover.head);
        let former_heads = self.demote_heads_except(head)?;
        match self.node(head) {
            Ok(mut node) => {
                node.info.peer_addr = recover.info.peer_addr;
                node.info.api_addr = recover.info.api_addr;
                (node.raft_role, node.key_hash) = (DesiredRaftRole::Voter, recover.key_hash);
                self.put_node(node);
            }
            Err(_) => {
                self.free_name(&recover.name)?;
                let role = NodeRole::Head;
                self.admit_node(head, recover.name, role, recover.info, recover.key_hash);
            }
        }
        self.distrust_state()?;
        let recovery = Recovery {
            at: self.now(),
            fence: Fence { index, head },
            former_heads,
            skipped_jobs: self.state.meta.next_job..recover.next_job.0,
        };
        Arc::make_mut(&mut self.state.meta.recoveries).push(recovery);
        self.state.meta.next_job = recover.next_job.0;
        self.mark_dirty(RecordKey::Meta);
        self.record_actions(vec![AuditedAction {
            actor: Actor {
                user: RECOVERY_USER.into(),
                ..Actor::default()
            },
            request: recover.request,
            result: AuditResult::Done,
        }])
    }

    fn check_recover(&self, recover: &Recover) -> Result<(), Rejection> {
        check_node_info(&recover.info)?;
        let ids = self.state.meta.next_job..=limits::RECOVERED_JOB_ID_MAX;
        if !ids.contains(&recover.next_job.0) {
            let message = format!("{} to {}", ids.start(), ids.end());
            return Err(invalid("next job id", message));
        }
        let is_worker = |id: &NodeId| self.node(*id).is_ok_and(|it| it.role == NodeRole::Worker);
        let is_new = recover.head.0 == self.at.index.0;
        if !is_new {
            self.node(recover.head)?;
        } else {
            check_name(&recover.name)?;
        }
        let namesake = self.state.node_names.get(&recover.name).filter(|_| is_new);
        if is_worker(&recover.head) || namesake.is_some_and(is_worker) {
            let what = format!("{} is a worker: choose another node.name", recover.name);
            return Err(Rejection::Conflict { what });
        }
        Ok(())
    }

    /// Returns the addresses of the demoted heads.
    fn demote_heads_except(&mut self, head: NodeId) -> Result<Vec<String>, Rejection> {
        let members = self.state.raft_members().map(|node| node.id);
        let mut addresses = Vec::new();
        for id in members.filter(|id| *id != head).collect::<Vec<_>>() {
            let mut node = self.node(id)?;
            addresses.push(node.info.peer_addr.clone());
            node.raft_role = DesiredRaftRole::None;
            self.put_node(node);
        }
        Ok(addresses)
    }

    /// Removes the former head with this name, or renames it if it has attempts.
    fn free_name(&mut self, name: &String) -> Result<(), Rejection> {
        let Some(id) = self.state.node_names.get(name).copied() else {
            return Ok(());
        };
        if self.remove_node(&RemoveNode { node: id }).is_err() {
            let name = truncated_to(format!("old-{id}.{name}"), limits::NAME_BYTES_MAX);
            let node = self.node(id)?;
            self.put_node(Node { name, ..node });
        }
        Ok(())
    }

    /// In the lost log, any job may have run, any join token been used, and any node failed.
    fn distrust_state(&mut self) -> Result<(), Rejection> {
        for id in self.state.jobs().map(|job| job.id).collect::<Vec<JobId>>() {
            self.update_job(id, |job| {
                job.held_by = Some(Box::new(recovery_holder(job.held_by.as_deref())));
            });
        }
        for id in self.state.join_tokens.keys().cloned().collect::<Vec<_>>() {
            self.revoke_join_token(id)?;
        }
        for id in self.state.nodes.keys().copied().collect::<Vec<_>>() {
            let nodes = vec![(id, NodeStatus::Suspect)];
            self.update_node_status(&UpdateNodeStatus { nodes })?;
        }
        Ok(())
    }
}

/// Who holds a job after a recovery. The name keeps that of an earlier holder, so that later
/// recoveries can also list such jobs separately.
fn recovery_holder(earlier: Option<&UserName>) -> UserName {
    match earlier {
        None => RECOVERY_USER.into(),
        Some(holder) if holder.0.starts_with(RECOVERY_USER) => holder.clone(),
        Some(holder) => UserName(format!("{RECOVERY_USER} {holder}")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn recovery_replaces_the_hold_of_a_user_and_keeps_it_recognizable() {
        let of_recovery = recovery_holder(None);
        let of_both = recovery_holder(Some(&UserName::from("ada")));
        assert_eq!(of_recovery.0, RECOVERY_USER);
        assert_ne!(of_both, of_recovery);
        // No user can have this name, so only operators can release the job.
        assert!(check_name(&of_both.0).is_err());
        for holder in [of_recovery, of_both] {
            assert_eq!(recovery_holder(Some(&holder)), holder);
        }
    }
}
