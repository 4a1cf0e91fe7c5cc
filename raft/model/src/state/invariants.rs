//! Invariants of the state. A violation is a bug.
//!
//! `check` reads the whole state: simulation and tests call it after every step. `debug_check` runs
//! after every `apply` in debug builds while the state is small.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use super::{JobIdBitmap, State};
use crate::account::{Role, TokenId, User, UserName};
use crate::class::JobClass;
use crate::id::{JobId, NodeId};
use crate::job::{Job, Outcome, TaskState};
use crate::limits;
use crate::node::{DesiredRaftRole, Node, NodeRole, NodeStatus};
use crate::quota::QuotaSubject;
use crate::quota_usage::QuotaUsage;
use crate::resource::Resources;
use crate::unit::{Bytes, Timestamp};

/// Debug builds check the state after every entry as long as it has at most this many unfinished
/// jobs and idempotency keys.
#[cfg(debug_assertions)]
const CHECK_RECORDS_MAX: usize = 256;

impl State {
    /// Checks every invariant.
    ///
    /// # Errors
    /// Describes the first violation.
    pub fn check(&self) -> Result<(), String> {
        self.check_jobs()?;
        self.check_spec_bytes()?;
        self.check_usage()?;
        self.check_allocations()?;
        self.check_nodes()?;
        self.check_accounts()?;
        self.check_secrets()?;
        self.check_ports_and_disk_usage()
    }

    #[cfg(debug_assertions)]
    pub(crate) fn debug_check(&self) {
        if self.active_jobs() + self.idempotency_keys.size() <= CHECK_RECORDS_MAX {
            let result = self.check();
            assert!(result.is_ok(), "invariant violated: {result:?}");
        }
    }

    /// Job ids are below the counter, the indexes match the jobs, and attempts are numbered without
    /// gaps within their limit.
    fn check_jobs(&self) -> Result<(), String> {
        let (mut pending, mut requeued) = (BTreeSet::new(), BTreeSet::new());
        for (id, job) in self.jobs.iter() {
            if *id != job.id || !self.was_issued(*id) {
                return Err(format!("job {id} is stored under a wrong id"));
            }
            if job.next_attempt() > limits::ATTEMPTS_MAX + 1 {
                return Err(format!("job {id} has too many attempts"));
            }
            check_finished_attempts(job)?;
            let is_indexed = self
                .user_indexes
                .get(&job.owner)
                .is_some_and(|index| index.jobs.contains(*id));
            if !is_indexed {
                return Err(format!("job {id} is missing from its owner's index"));
            }
            match &job.task {
                TaskState::Pending { .. } if job.cancel.is_some() => {
                    return Err(format!("job {id} is pending although it is cancelled"));
                }
                TaskState::Pending { .. } => {
                    pending.insert(*id);
                    requeued.extend((!job.finished_attempts.is_empty()).then_some(*id));
                }
                TaskState::Allocated(attempt) if attempt.fencing_token.0 == 0 => {
                    return Err(format!("the attempt of job {id} has no fencing token"));
                }
                TaskState::Allocated(_) => {}
            }
        }
        let indexed_count: usize = self
            .user_indexes
            .values()
            .map(|index| index.jobs.len())
            .sum();
        let indexed_requeued: BTreeSet<JobId> = self.requeued_jobs.iter().collect();
        if indexed_requeued != requeued || indexed_count != self.jobs.size() {
            return Err(String::from("an index of the jobs differs from the jobs"));
        }
        self.check_classes(&pending)
    }

    /// The indexed memory of specs matches the unfinished jobs.
    fn check_spec_bytes(&self) -> Result<(), String> {
        let mut users: BTreeMap<&UserName, usize> = BTreeMap::new();
        for job in self.jobs() {
            *users.entry(&job.owner).or_default() += job.spec.heap_bytes();
        }
        let total: usize = users.values().sum();
        let indexed = self.user_indexes.iter();
        let indexed = indexed.map(|(user, index)| (user, index.spec_bytes));
        if total == self.spec_bytes && users.into_iter().eq(indexed) {
            return Ok(());
        }
        Err(String::from(
            "the indexed memory of specs differs from the unfinished jobs",
        ))
    }

    /// The equivalence classes contain exactly the pending jobs.
    fn check_classes(&self, pending: &BTreeSet<JobId>) -> Result<(), String> {
        let mut indexed = BTreeSet::new();
        for (class, jobs) in &self.pending {
            let in_class = |id| {
                let job = self.jobs.get(&id);
                job.is_some_and(|job| JobClass::of(job) == *class)
            };
            if jobs.is_empty() || !jobs.iter().all(in_class) {
                return Err(String::from("a class is empty or contains a wrong job"));
            }
            indexed.extend(jobs.iter());
        }
        if indexed != *pending {
            return Err(String::from("a pending job is missing from its class"));
        }
        Ok(())
    }

    /// The indexed usage of users, queues and projects matches the unfinished jobs, whose projects
    /// and queues exist.
    fn check_usage(&self) -> Result<(), String> {
        let mut users: BTreeMap<&UserName, QuotaUsage> = BTreeMap::new();
        let mut queues: BTreeMap<(&UserName, &str), QuotaUsage> = BTreeMap::new();
        let mut projects: BTreeMap<&str, QuotaUsage> = BTreeMap::new();
        let mut queue_sizes: BTreeMap<&str, usize> = BTreeMap::new();
        let mut volumes: BTreeMap<&str, Vec<JobId>> = BTreeMap::new();
        for job in self.jobs() {
            let (spec, usage) = (&job.spec, QuotaUsage::of(job));
            if self.project(&spec.project).is_none() || self.queue(&spec.queue).is_none() {
                return Err(format!(
                    "the project or queue of job {} does not exist",
                    job.id
                ));
            }
            add(users.entry(&job.owner).or_default(), &usage);
            add(queues.entry((&job.owner, &spec.queue)).or_default(), &usage);
            add(projects.entry(&spec.project).or_default(), &usage);
            *queue_sizes.entry(&spec.queue).or_default() += 1;
            for volume in &spec.volumes {
                volumes.entry(&volume.name).or_default().push(job.id);
            }
        }
        let indexed_users = self
            .user_indexes
            .iter()
            .map(|(user, index)| (user, index.usage));
        let indexed_queues = self.user_indexes.iter().flat_map(|(user, index)| {
            let queues = index.queues.iter();
            queues.map(move |(queue, usage)| ((user, queue.as_str()), *usage))
        });
        let indexed_projects = self
            .project_usages
            .iter()
            .map(|(name, usage)| (name.as_str(), *usage));
        let indexed_queue_sizes = self
            .queue_sizes
            .iter()
            .map(|(name, count)| (name.as_str(), *count));
        let indexed_volumes = self.volume_jobs.iter();
        let indexed_volumes =
            indexed_volumes.map(|(name, jobs)| (name.as_str(), jobs.iter().collect()));
        if users.into_iter().eq(indexed_users)
            && volumes.into_iter().eq(indexed_volumes)
            && queues.into_iter().eq(indexed_queues)
            && projects.into_iter().eq(indexed_projects)
            && queue_sizes.into_iter().eq(indexed_queue_sizes)
        {
            return Ok(());
        }
        Err(String::from(
            "the indexed usage differs from the unfinished jobs",
        ))
    }

    /// The allocated resources of a node are the sum of its attempts, and a node that is down has
    /// no attempts that may be requeued. Allocations may exceed a node's capacity: a node can
    /// return with less than before and keeps its attempts. `apply` places nothing beyond the
    /// capacity.
    fn check_allocations(&self) -> Result<(), String> {
        let mut allocations: BTreeMap<NodeId, (Resources, BTreeSet<JobId>)> = BTreeMap::new();
        for job in self.jobs() {
            if let Some(attempt) = job.attempt() {
                let entry = allocations.entry(attempt.node).or_default();
                entry.0 = entry.0.plus(&job.spec.resources);
                entry.1.insert(job.id);
            }
        }
        if allocations.len() != self.allocations.size() {
            return Err(String::from(
                "the allocation index differs from the attempts",
            ));
        }
        for (node, (total, jobs)) in allocations {
            let allocation = self.allocations.get(&node);
            let matches = allocation.is_some_and(|allocation| {
                allocation.allocated == total
                    && allocation.jobs.iter().collect::<BTreeSet<_>>() == jobs
            });
            if !matches {
                return Err(format!(
                    "the allocation of node {node} differs from its attempts"
                ));
            }
            let Some(record) = self.nodes.get(&node) else {
                return Err(format!("node {node} has attempts but does not exist"));
            };
            let may_requeue = |id: &JobId| {
                let job = self.jobs.get(id);
                job.is_some_and(|job| job.spec.requeue)
            };
            match record.status {
                NodeStatus::Initializing => {
                    return Err(format!("node {node} has attempts but never connected"));
                }
                NodeStatus::Down if jobs.iter().any(may_requeue) => {
                    return Err(format!(
                        "node {node} is down but has attempts that may be requeued"
                    ));
                }
                NodeStatus::Ready
                | NodeStatus::NotReady
                | NodeStatus::Suspect
                | NodeStatus::Down => {}
            }
        }
        Ok(())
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

    /// Published ports belong to placed jobs. Disk usage belongs to existing nodes, and its totals
    /// match those of the nodes that are not drained.
    fn check_ports_and_disk_usage(&self) -> Result<(), String> {
        let is_placed = |id: &JobId| self.job(*id).is_some_and(|job| job.attempt().is_some());
        if let Some(id) = self.ports.keys().find(|id| !is_placed(id)) {
            return Err(format!("job {id} has published ports but is not placed"));
        }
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

fn add(total: &mut QuotaUsage, usage: &QuotaUsage) {
    *total = total.plus(usage);
}

/// Finished attempts are numbered from 1 without gaps, and each of them allowed a requeue.
fn check_finished_attempts(job: &Job) -> Result<(), String> {
    for (number, result) in (1..).zip(&job.finished_attempts) {
        let may_requeue = matches!(
            result.outcome,
            Outcome::SystemError | Outcome::NodeFailed | Outcome::NotStarted
        );
        if result.number != number || !may_requeue {
            return Err(format!(
                "attempt {} of job {} is out of order",
                result.number, job.id
            ));
        }
    }
    let next = u32::try_from(job.finished_attempts.len())
        .unwrap_or(u32::MAX)
        .saturating_add(1);
    match job.attempt() {
        Some(attempt) if attempt.number != next => Err(format!(
            "job {} skipped an attempt before {}",
            job.id, attempt.number
        )),
        Some(_) | None => Ok(()),
    }
}
