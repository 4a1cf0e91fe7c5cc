//! Write access to the state, which keeps the derived indexes consistent with the tables.

use alloc::string::String;

use super::{IdempotencyRecord, State, UserIndex};
use crate::account::{Token, TokenId, UserName};
use crate::class::JobClass;
use crate::id::{JobId, NodeId};
use crate::job::{Job, TaskState};
use crate::node::{JoinToken, Node};
use crate::quota_usage::QuotaUsage;
use rpds::RedBlackTreeMapSync as Map;

/// Write access, used by `apply` and the loader only.
impl State {
    pub(crate) fn put_job(&mut self, job: Job) {
        self.unindex_job(job.id);
        match &job.task {
            TaskState::Pending { .. } => {
                entry(&mut self.pending, &JobClass::of(&job)).insert(job.id);
                if !job.finished_attempts.is_empty() {
                    self.requeued_jobs.insert(job.id);
                }
            }
            TaskState::Allocated(attempt) => {
                let allocation = entry(&mut self.allocations, &attempt.node);
                allocation.allocated = allocation.allocated.plus(&job.spec.resources);
                allocation.jobs.insert(job.id);
            }
        }
        update_usage(
            &mut self.user_indexes,
            &mut self.project_usages,
            &job,
            QuotaUsage::plus,
        );
        if !self.jobs.contains_key(&job.id) {
            let bytes = job.spec.heap_bytes();
            let index = entry(&mut self.user_indexes, &job.owner);
            index.jobs.insert(job.id);
            index.spec_bytes += bytes;
            self.spec_bytes += bytes;
            *entry(&mut self.queue_sizes, &job.spec.queue) += 1;
            for volume in &job.spec.volumes {
                entry(&mut self.volume_jobs, &volume.name).insert(job.id);
            }
        }
        self.jobs.insert_mut(job.id, job);
    }

    pub(crate) fn remove_job(&mut self, id: JobId) {
        let Some(job) = self.jobs.get(&id) else {
            return;
        };
        let (owner, spec) = (job.owner.clone(), job.spec.clone());
        self.unindex_job(id);
        self.jobs.remove_mut(&id);
        let bytes = spec.heap_bytes();
        self.spec_bytes -= bytes;
        let index = entry(&mut self.user_indexes, &owner);
        index.jobs.remove(id);
        index.spec_bytes -= bytes;
        if index.jobs.is_empty() {
            self.user_indexes.remove_mut(&owner);
        }
        let queue_size = entry(&mut self.queue_sizes, &spec.queue);
        *queue_size -= 1;
        if *queue_size == 0 {
            self.queue_sizes.remove_mut(&spec.queue);
        }
        for volume in &spec.volumes {
            let jobs = entry(&mut self.volume_jobs, &volume.name);
            jobs.remove(id);
            if jobs.is_empty() {
                self.volume_jobs.remove_mut(&volume.name);
            }
        }
    }

    fn unindex_job(&mut self, id: JobId) {
        let Some(job) = self.jobs.get(&id) else {
            return;
        };
        update_usage(
            &mut self.user_indexes,
            &mut self.project_usages,
            job,
            QuotaUsage::minus,
        );
        match &job.task {
            TaskState::Pending { .. } => {
                let class = JobClass::of(job);
                let pending = entry(&mut self.pending, &class);
                pending.remove(id);
                if pending.is_empty() {
                    self.pending.remove_mut(&class);
                }
                self.requeued_jobs.remove(id);
            }
            TaskState::Allocated(attempt) => {
                let allocation = entry(&mut self.allocations, &attempt.node);
                allocation.allocated = allocation.allocated.minus(&job.spec.resources);
                allocation.jobs.remove(id);
                if allocation.jobs.is_empty() {
                    self.allocations.remove_mut(&attempt.node);
                }
            }
        }
    }

    pub(crate) fn put_node(&mut self, node: Node) {
        let id = node.id;
        let counts = self.counts_disk_usage(id);
        self.node_names.insert_mut(node.name.clone(), id);
        self.nodes.insert_mut(id, node);
        if self.counts_disk_usage(id) != counts {
            self.recount_disk_usage(id);
        }
    }

    pub(crate) fn remove_node(&mut self, id: NodeId) {
        if let Some(node) = self.nodes.get(&id) {
            self.node_names.remove_mut(&node.name.clone());
            self.nodes.remove_mut(&id);
        }
    }

    pub(crate) fn put_token(&mut self, token: Token) {
        self.remove_token(&token.id.clone());
        entry(&mut self.token_owners, &token.user).insert_mut(token.id.clone());
        self.token_expiries
            .insert_mut((token.expires_at, token.id.clone()));
        self.tokens.insert_mut(token.id.clone(), token);
    }

    pub(crate) fn remove_token(&mut self, id: &TokenId) {
        let Some(token) = self.tokens.get(id).cloned() else {
            return;
        };
        self.tokens.remove_mut(id);
        self.token_expiries
            .remove_mut(&(token.expires_at, token.id));
        let user_keys = entry(&mut self.token_owners, &token.user);
        user_keys.remove_mut(id);
        if user_keys.is_empty() {
            self.token_owners.remove_mut(&token.user);
        }
    }

    pub(crate) fn put_join_token(&mut self, token: JoinToken) {
        self.remove_join_token(&token.id.clone());
        self.join_token_expiries
            .insert_mut((token.expires_at, token.id.clone()));
        self.join_tokens.insert_mut(token.id.clone(), token);
    }

    pub(crate) fn remove_join_token(&mut self, id: &TokenId) {
        if let Some(token) = self.join_tokens.get(id) {
            let expiry = (token.expires_at, id.clone());
            self.join_token_expiries.remove_mut(&expiry);
            self.join_tokens.remove_mut(id);
        }
    }

    pub(crate) fn put_idempotency_key(
        &mut self,
        user: UserName,
        key: String,
        record: IdempotencyRecord,
    ) {
        self.remove_idempotency_key(&user, &key);
        entry(&mut self.idempotency_keys_by_user, &user).insert(record.first);
        let map_key = (user, key);
        self.idempotency_keys_by_age
            .insert_mut(record.first, map_key.clone());
        self.idempotency_keys.insert_mut(map_key, record);
    }

    pub(crate) fn remove_idempotency_key(&mut self, user: &UserName, key: &str) {
        let map_key = (user.clone(), String::from(key));
        let Some(first) = self
            .idempotency_keys
            .get(&map_key)
            .map(|record| record.first)
        else {
            return;
        };
        self.idempotency_keys.remove_mut(&map_key);
        self.idempotency_keys_by_age.remove_mut(&first);
        let user_keys = entry(&mut self.idempotency_keys_by_user, user);
        user_keys.remove(first);
        if user_keys.is_empty() {
            self.idempotency_keys_by_user.remove_mut(user);
        }
    }
}

/// Returns a mutable reference to the value, inserting a default first if there is none. Changing
/// it in place avoids copying what no other clone of the map shares.
fn entry<'a, K: Ord + Clone, V: Clone + Default>(map: &'a mut Map<K, V>, key: &K) -> &'a mut V {
    if !map.contains_key(key) {
        map.insert_mut(key.clone(), V::default());
    }
    // Inserted above.
    map.get_mut(key).unwrap_or_else(|| unreachable!())
}

/// Adds a job's usage to that of its owner and project, or subtracts it.
fn update_usage(
    by_user: &mut Map<UserName, UserIndex>,
    project_usage: &mut Map<String, QuotaUsage>,
    job: &Job,
    combine: fn(&QuotaUsage, &QuotaUsage) -> QuotaUsage,
) {
    let usage = QuotaUsage::of(job);
    let index = entry(by_user, &job.owner);
    index.usage = combine(&index.usage, &usage);
    update_in(&mut index.queues, &job.spec.queue, &usage, combine);
    update_in(project_usage, &job.spec.project, &usage, combine);
}

/// Updates one usage of a map and removes it if it is zero.
fn update_in(
    map: &mut Map<String, QuotaUsage>,
    name: &String,
    usage: &QuotaUsage,
    combine: fn(&QuotaUsage, &QuotaUsage) -> QuotaUsage,
) {
    let total = entry(map, name);
    *total = combine(total, usage);
    if *total == QuotaUsage::default() {
        map.remove_mut(name);
    }
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;
    use crate::unit::Timestamp;

    /// Submits with a new key each time, as `apply` does, with a limit of `keys_max` keys.
    fn submit(state: &mut State, user: &str, first: u64, keys_max: usize) {
        let record = IdempotencyRecord {
            at: Timestamp(first),
            first: JobId(first),
            count: 1,
            digest: [0; 32],
        };
        state.put_idempotency_key(user.into(), format!("key {first}"), record);
        for _ in 0..crate::limits::IDEMPOTENCY_KEYS_EVICTED {
            let surplus = state.surplus_key_of(&user.into(), keys_max).cloned();
            if let Some((user, key)) = surplus {
                state.remove_idempotency_key(&user, &key);
            }
        }
    }

    #[test]
    fn one_user_evicts_their_own_oldest_keys_only() {
        let (mut state, keys_max) = (State::default(), 100);
        let count = |state: &State, user: &str| {
            let keys = state.idempotency_keys_by_user.get(&UserName::from(user));
            keys.map_or(0, |keys| keys.len())
        };
        for first in 1..=5_000 {
            submit(&mut state, "ada", first, keys_max);
        }
        assert_eq!(count(&state, "ada"), 50);
        assert!(
            state
                .idempotency_record(&"ada".into(), "key 4951")
                .is_some()
        );
        for first in 5_001..=5_010 {
            submit(&mut state, "bob", first, keys_max);
        }
        // When both continue, the user with more keys loses keys.
        for first in 5_011..=6_000 {
            submit(&mut state, "ada", first, keys_max);
        }
        assert_eq!((count(&state, "ada"), count(&state, "bob")), (45, 10));
        assert!(
            state
                .idempotency_record(&"bob".into(), "key 5001")
                .is_some()
        );
        assert!(state.idempotency_keys.size() <= keys_max);
    }
}
