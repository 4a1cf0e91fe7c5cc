//! Creates, revokes and redeems join tokens.

use alloc::format;
use alloc::string::ToString;

use super::check_node_info;
use crate::apply::{ApplyContext, check_name, limit_exceeded, not_found};
use crate::command::{CreateJoinToken, ObjectKind, RedeemJoinToken, Rejection, Reply};
use crate::id::NodeId;
use crate::limits;
use crate::nodes::JoinToken;
use crate::state::State;
use crate::table::RecordKey;
use crate::unit::Timestamp;
use crate::users::{Role, TokenId};

impl State {
    /// Checks whether a node may join. Returns its id if it has already joined with the same token
    /// and key. Heads call this before they propose the command, so that only the holder of a token
    /// can cause a log entry.
    ///
    /// # Errors
    /// Why the node may not join.
    pub fn check_join(
        &self,
        redeem: &RedeemJoinToken,
        now: Timestamp,
    ) -> Result<Option<NodeId>, Rejection> {
        let token = self.join_tokens.get(&redeem.id);
        let valid = |token: &&JoinToken| token.hash == redeem.hash && token.expires_at > now;
        let token = token.filter(valid).ok_or(Rejection::InvalidToken)?;
        if let Some((node, key)) = token.used_by {
            let same_node = key == redeem.key_hash && self.nodes.contains_key(&node);
            return same_node
                .then_some(Some(node))
                .ok_or(Rejection::InvalidToken);
        }
        // The creator may have lost the administrator role since.
        let creator = self.user(&token.created_by.0);
        if creator.is_none_or(|creator| creator.disabled || creator.role < Role::Admin) {
            return Err(Rejection::InvalidToken);
        }
        check_name(&redeem.name)?;
        check_node_info(&redeem.info)?;
        if self.node_names.contains_key(&redeem.name) {
            let what = format!("a node named {} already exists", redeem.name);
            return Err(Rejection::Conflict { what });
        }
        if self.nodes.size() >= limits::NODES_MAX {
            return Err(limit_exceeded("nodes", limits::NODES_MAX));
        }
        Ok(None)
    }
}

impl ApplyContext<'_> {
    pub(in crate::apply) fn create_join_token(
        &mut self,
        create: CreateJoinToken,
    ) -> Result<Reply, Rejection> {
        self.require_role(&create.by, Role::Admin, "create join tokens")?;
        if self.state.join_tokens.size() >= limits::JOIN_TOKENS_MAX {
            return Err(limit_exceeded("join tokens", limits::JOIN_TOKENS_MAX));
        }
        if self.state.join_tokens.contains_key(&create.id) {
            return Err(Rejection::Conflict {
                what: "the join token already exists".to_string(),
            });
        }
        let token = JoinToken {
            id: create.id.clone(),
            hash: create.hash,
            role: create.role,
            created_by: create.by,
            expires_at: create.expires_at,
            used_by: None,
        };
        self.put_join_token(create.id, token);
        Ok(Reply::Done)
    }

    pub(in crate::apply) fn revoke_join_token(&mut self, id: TokenId) -> Result<Reply, Rejection> {
        if !self.state.join_tokens.contains_key(&id) {
            return Err(not_found(ObjectKind::JoinToken, id.0));
        }
        self.state.remove_join_token(&id);
        self.mark_dirty(RecordKey::JoinToken(id));
        Ok(Reply::Done)
    }

    fn put_join_token(&mut self, id: TokenId, token: JoinToken) {
        self.mark_dirty(RecordKey::JoinToken(id));
        self.state.put_join_token(token);
    }

    pub(in crate::apply) fn redeem_join_token(
        &mut self,
        redeem: RedeemJoinToken,
    ) -> Result<Reply, Rejection> {
        if let Some(node) = self.state.check_join(&redeem, self.now())? {
            return Ok(Reply::Joined(node));
        }
        // Checked above.
        let Some(mut token) = self.state.join_tokens.get(&redeem.id).cloned() else {
            return Err(Rejection::InvalidToken);
        };
        let id = NodeId(self.at.index.0);
        let id = self.admit_node(id, redeem.name, token.role, redeem.info, redeem.key_hash);
        token.used_by = Some((id, redeem.key_hash));
        self.put_join_token(redeem.id, token);
        Ok(Reply::Joined(id))
    }
}
