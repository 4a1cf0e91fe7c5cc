//! Invariants of the state. A violation is a bug.
//!
//! `check` reads the whole state: simulation and tests call it after every step. `debug_check` runs
//! after every `apply` in debug builds while the state is small.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;

use super::{JobIdBitmap, State};
use crate::id::JobId;
use crate::jobs::Job;
use crate::nodes::{DesiredRaftRole, Node, NodeRole, NodeStatus};
use crate::projects::quota::QuotaSubject;
use crate::unit::{Bytes, Timestamp};
use crate::users::{Role, TokenId, User, UserName};

/// Debug builds check the state after every entry as long as it has at most this many unfinished
/// jobs, placed tasks and idempotency keys, and at most this many nodes.
#[cfg(debug_assertions)]
const CHECK_RECORDS_MAX: usize = 256;

impl State {
    /// Checks every invariant.
    ///
    /// # Errors
    /// Describes the first violation.
    pub fn check(&self) -> Result<(), String> {
        self.check_jobs()?;
        self.check_nodes()?;
        self.check_scheduling()?;
        self.check_accounts()?;
        self.check_secrets()?;
        self.check_disk_usage()
    }

    #[cfg(debug_assertions)]
    pub(crate) fn debug_check(&self) {
        let placed: usize = self
            .allocations
            .values()
            .map(|node| node.tasks.size())
            .sum();
        let records = self.active_jobs() + placed + self.idempotency_keys.size();
        if records.max(self.nodes.size()) <= CHECK_RECORDS_MAX {
            let result = self.check();
            assert!(result.is_ok(), "invariant violated: {result:?}");
        }
    }

    /// Node names are unique and indexed. Only heads have a Raft role, and at least one is a voter.
    fn check_nodes(&self) -> Result<(), String> {
        for (id, node) in self.nodes.iter() {
            if *id != node.id || self.node_names.get(&node.name) != Some(id) {
                return Err(format!("node {id} is stored under a wrong id or name"));
            }
            if node.role == NodeRole::Worker && node.raft_role != DesiredRaftRole::None {
                return Err(format!("node {id} is a worker but has a Raft role"));
            }
        }
        let is_voter = |node: &Node| node.raft_role == DesiredRaftRole::Voter;
        if self.is_initialized() && !self.nodes.values().any(is_voter) {
            return Err(String::from("the cluster has no voter"));
        }
        let is_member = |node: &&Node| node.raft_role != DesiredRaftRole::None;
        let members = self.nodes.values().filter(is_member).map(|node| &node.id);
        if !members.eq(self.raft_members.iter()) {
            return Err(String::from(
                "the index of Raft members differs from the nodes",
            ));
        }
        let not_ready = |node: &&Node| node.status == NodeStatus::NotReady;
        let not_ready = self.nodes.values().filter(not_ready).map(|node| &node.id);
        if !not_ready.eq(self.node_conditions.keys()) {
            return Err(String::from(
                "the node conditions differ from the nodes that are not ready",
            ));
        }
        if self.node_names.size() != self.nodes.size() {
            return Err(String::from(
                "the index of node names differs from the nodes",
            ));
        }
        Ok(())
    }

    /// Secrets are stored under their owner and name, their projects exist, and every secret that a
    /// job requests has an owner.
    fn check_secrets(&self) -> Result<(), String> {
        for ((owner, name), secret) in self.secrets.iter() {
            if secret.owner != *owner || secret.name != *name {
                return Err(format!(
                    "secret {name} of {owner} is stored under a wrong key"
                ));
            }
            if let QuotaSubject::Project(project) = owner
                && self.project(project).is_none()
            {
                return Err(format!("the project of secret {name} does not exist"));
            }
        }
        let has_unresolved_owner = |job: &&Job| {
            job.spec
                .secrets
                .iter()
                .any(|secret_ref| secret_ref.owner.is_none())
        };
        match self.jobs().find(has_unresolved_owner) {
            Some(job) => Err(format!("job {} requests a secret without an owner", job.id)),
            None => Ok(()),
        }
    }

    /// Disk usage belongs to existing nodes, and its totals
    /// match those of the nodes that are not drained.
    fn check_disk_usage(&self) -> Result<(), String> {
        let mut totals: BTreeMap<&QuotaSubject, Bytes> = BTreeMap::new();
        for (node, usage) in self.disk_usages.iter() {
            if !self.nodes.contains_key(node) || usage.by_subject.is_empty() {
                return Err(format!(
                    "disk usage of node {node} is empty, or the node does not exist"
                ));
            }
            let counts = self.counts_disk_usage(*node);
            let counted = usage.by_subject.iter();
            for (subject, bytes) in counted.filter(|(_, bytes)| counts && bytes.0 > 0) {
                totals.entry(subject).or_default().0 += bytes.0;
            }
        }
        if !totals
            .iter()
            .map(|(subject, total)| (*subject, total))
            .eq(self.disk_usage_totals.iter())
        {
            return Err(String::from(
                "the disk usage totals differ from the sums over the nodes",
            ));
        }
        Ok(())
    }

    /// The indexes of tokens and idempotency keys match the tables. Tokens and jobs belong to
    /// existing users, idempotency keys to assigned job ids, and there is an enabled administrator.
    fn check_accounts(&self) -> Result<(), String> {
        let mut counts: BTreeMap<&UserName, BTreeSet<&TokenId>> = BTreeMap::new();
        for token in self.tokens.values() {
            counts.entry(&token.user).or_default().insert(&token.id);
        }
        let indexed = self.token_owners.iter();
        let indexed: BTreeMap<_, _> = indexed
            .map(|(user, ids)| (user, ids.iter().collect()))
            .collect();
        if indexed != counts {
            return Err(String::from(
                "the index of token owners differs from the tokens",
            ));
        }
        let expiries = |tokens: &mut dyn Iterator<Item = (Timestamp, TokenId)>| -> BTreeSet<_> {
            tokens.collect()
        };
        let tokens = self
            .tokens
            .values()
            .map(|token| (token.expires_at, token.id.clone()));
        let join_tokens = self.join_tokens.values();
        let join_tokens = join_tokens.map(|token| (token.expires_at, token.id.clone()));
        if expiries(&mut { tokens }) != expiries(&mut self.token_expiries.iter().cloned())
            || expiries(&mut { join_tokens })
                != expiries(&mut self.join_token_expiries.iter().cloned())
        {
            return Err(String::from(
                "the index of token expiries differs from the tokens",
            ));
        }
        let mut owners = counts.keys().copied().chain(self.user_indexes.keys());
        if let Some(user) = owners.find(|user| !self.users.contains_key(*user)) {
            return Err(format!("{user} has tokens or jobs but no account"));
        }
        let is_admin = |user: &User| user.role == Role::Admin && !user.disabled;
        if self.is_initialized() && !self.users.values().any(is_admin) {
            return Err(String::from("there is no administrator"));
        }
        for ((user, key), record) in self.idempotency_keys.iter() {
            let (name, user_keys) = (
                (user.clone(), key.clone()),
                self.idempotency_keys_by_user.get(user),
            );
            let is_indexed = self.idempotency_keys_by_age.get(&record.first) == Some(&name)
                && user_keys.is_some_and(|user_keys| user_keys.contains(record.first));
            let last = JobId((record.first.0 + u64::from(record.count)).saturating_sub(1));
            if !is_indexed || !self.was_issued(last) {
                return Err(format!(
                    "idempotency key {key} of {user} is not indexed, or has unknown jobs"
                ));
            }
        }
        let indexed_count: usize = self
            .idempotency_keys_by_user
            .values()
            .map(JobIdBitmap::len)
            .sum();
        if [self.idempotency_keys_by_age.size(), indexed_count] != [self.idempotency_keys.size(); 2]
        {
            return Err(String::from(
                "the indexes of idempotency keys differ from the keys",
            ));
        }
        Ok(())
    }
}
