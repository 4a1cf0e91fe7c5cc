//! Write access to the state, which keeps the derived indexes consistent with the tables.

use alloc::string::String;

use super::{IdempotencyRecord, State};
use crate::id::NodeId;
use crate::nodes::{DesiredRaftRole, JoinToken, Node};
use crate::users::{Token, TokenId, UserName};
use rpds::RedBlackTreeMapSync as Map;

/// Write access, used by `apply` and the loader only.
impl State {
    pub(crate) fn put_node(&mut self, node: Node) {
        let id = node.id;
        let counts = self.counts_disk_usage(id);
        self.unindex_node(id);
        self.node_names.insert_mut(node.name.clone(), id);
        if node.raft_role != DesiredRaftRole::None {
            self.raft_members.insert_mut(id);
        }
        if let Some(deadline) = node.drain_deadline {
            self.drain_deadlines.insert_mut((deadline, id));
        }
        self.nodes.insert_mut(id, node);
        if self.counts_disk_usage(id) != counts {
            self.recount_disk_usage(id);
        }
    }

    pub(crate) fn remove_node(&mut self, id: NodeId) {
        self.unindex_node(id);
        self.nodes.remove_mut(&id);
    }

    fn unindex_node(&mut self, id: NodeId) {
        self.node_changes.record(id);
        let Some(node) = self.nodes.get(&id) else {
            return;
        };
        self.node_names.remove_mut(&node.name);
        self.raft_members.remove_mut(&id);
        if let Some(deadline) = node.drain_deadline {
            self.drain_deadlines.remove_mut(&(deadline, id));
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
pub(crate) fn entry<'a, K: Ord + Clone, V: Clone + Default>(
    map: &'a mut Map<K, V>,
    key: &K,
) -> &'a mut V {
    if !map.contains_key(key) {
        map.insert_mut(key.clone(), V::default());
    }
    // Inserted above.
    map.get_mut(key).unwrap_or_else(|| unreachable!())
}

#[cfg(test)]
mod tests {
    use alloc::format;

    use super::*;
    use crate::id::JobId;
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
