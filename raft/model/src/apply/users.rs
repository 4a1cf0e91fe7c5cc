//! Creates, updates and removes users, bearer tokens and SSH keys, and removes expired records.

pub(super) mod authorize;
pub(super) mod secret;
mod sync;

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use rpds::RedBlackTreeSetSync as Set;

use super::cluster::policy::check_unix_account;
use super::{ApplyContext, check_name, forbidden, invalid, limit_exceeded, not_found};
use crate::command::{
    ObjectKind, PutUser, RebindUser, Rejection, RemoveSshKey, Reply, RevokeToken, RotateToken,
    SetPassword,
};
use crate::limits;
use crate::nodes::JoinToken;
use crate::since;
use crate::table::RecordKey;
use crate::text::truncated;
use crate::unit::Timestamp;
use crate::users::caller::Credential;
use crate::users::{
    ExternalIdentity, Role, Scope, SshKey, Token, TokenId, USED_CODE_TTL, UnixIds, UsedCode, User,
    UserName,
};

/// Codes of devices that one user may confirm within [`USED_CODE_TTL`].
const USED_CODES_MAX: usize = 100;

impl ApplyContext<'_> {
    pub(super) fn put_user(&mut self, put: PutUser) -> Result<Reply, Rejection> {
        check_name(&put.name.0)?;
        let current = self.state.users.get(&put.name).cloned();
        if current.is_none() && self.state.users.size() >= limits::USERS_MAX {
            return Err(limit_exceeded("users", limits::USERS_MAX));
        }
        let ids = put.ids.clone().unwrap_or_else(placeholder_ids);
        check_unix_account(&ids, &put.home, &put.mail)?;
        // An account that has got such an ID from an earlier release can still be disabled.
        let has_new_ids = current.as_ref().is_none_or(|user| user.ids != put.ids);
        if self.state.has(since::ACCOUNT_CHECKS) && has_new_ids && ids.has_minus_one() {
            return Err(invalid("uid, gid, groups", "must be below 4294967295"));
        }
        let loses_admin = put.role != Role::Admin || put.disabled;
        if loses_admin && self.is_last_admin(&put.name) {
            let what = format!("{} is the last administrator", put.name);
            return Err(Rejection::Conflict { what });
        }
        let now = self.now();
        let previous = current.unwrap_or(User {
            created_at: now,
            ..User::default()
        });
        let user = User {
            name: put.name.clone(),
            role: put.role,
            ids: put.ids,
            disabled: put.disabled,
            home: put.home,
            mail: put.mail,
            ..previous
        };
        if user.disabled {
            self.revoke_credentials(&put.name, None);
            self.pause_schedules(&put.name);
        }
        self.state.users.insert_mut(put.name.clone(), user);
        self.mark_dirty(RecordKey::User(put.name));
        Ok(Reply::Done)
    }

    pub(super) fn rebind_user(&mut self, rebind: RebindUser) -> Result<Reply, Rejection> {
        let RebindUser {
            name,
            provider,
            issuer,
        } = rebind;
        let mut user = self.user(&name)?.clone();
        if !self.state.identity_providers.contains_key(&provider) {
            return Err(not_found(ObjectKind::IdentityProvider, &provider));
        }
        if user.is_local_admin()
            && self
                .state
                .users()
                .filter(|user| user.is_local_admin())
                .count()
                == 1
        {
            let what = format!("{name} is the last administrator with a local password");
            return Err(Rejection::Conflict { what });
        }
        user.password.clear();
        user.must_change_password = false;
        user.external = Some(ExternalIdentity {
            provider,
            synced_at: self.now(),
            subject: None,
            awaited_issuer: issuer,
        });
        self.state.users.insert_mut(name.clone(), user);
        self.mark_dirty(RecordKey::User(name));
        Ok(Reply::Done)
    }

    fn is_last_admin(&self, name: &UserName) -> bool {
        let is_admin = |user: &User| user.role == Role::Admin && !user.disabled;
        self.state.users.get(name).is_some_and(is_admin)
            && !self
                .state
                .users
                .values()
                .any(|user| is_admin(user) && user.name != *name)
    }

    /// Changes a password and revokes the user's other credentials, because the old password may
    /// have leaked. The token that the caller uses remains valid.
    pub(super) fn set_password(&mut self, set: SetPassword) -> Result<Reply, Rejection> {
        let Some(mut user) = self.state.users.get(&set.user).cloned() else {
            return Err(not_found(ObjectKind::User, &set.user));
        };
        if set.replaces.is_some_and(|old| old != user.password) {
            let what = "the password was changed concurrently".to_string();
            return Err(Rejection::Conflict { what });
        }
        user.password = set.password;
        user.must_change_password = set.must_change;
        self.state.users.insert_mut(set.user.clone(), user);
        self.revoke_tokens(&set.user)?;
        self.mark_dirty(RecordKey::User(set.user));
        Ok(Reply::Done)
    }

    pub(super) fn revoke_tokens(&mut self, user: &UserName) -> Result<Reply, Rejection> {
        if !self.state.users.contains_key(user) {
            return Err(not_found(ObjectKind::User, user));
        }
        let except = self.caller_token().map(|token| token.id.clone());
        self.revoke_credentials(user, except.as_ref());
        Ok(Reply::Done)
    }

    /// The token that the caller authenticated with.
    fn caller_token(&self) -> Option<&Token> {
        match &self.caller.as_ref()?.credential {
            Credential::Token(id) => self.state.token(id),
            Credential::Password | Credential::SshKey(_) | Credential::Attempt(_) => None,
        }
    }

    /// Revokes all bearer tokens of a user except one, and the unused join tokens that they
    /// created.
    fn revoke_credentials(&mut self, user: &UserName, except: Option<&TokenId>) {
        let tokens = self.state.tokens_of(user).map(|token| token.id.clone());
        let tokens: Vec<TokenId> = tokens.filter(|id| Some(id) != except).collect();
        for id in tokens {
            self.state.remove_token(&id);
            self.mark_dirty(RecordKey::Token(id));
        }
        let is_unused = |token: &&JoinToken| token.created_by == *user && token.used_by.is_none();
        let join_tokens = self.state.join_tokens().filter(is_unused);
        let join_tokens: Vec<TokenId> = join_tokens.map(|token| token.id.clone()).collect();
        for id in join_tokens {
            self.state.remove_join_token(&id);
            self.mark_dirty(RecordKey::JoinToken(id));
        }
    }

    /// Without a password, a caller may only create tokens with a subset of the current token's
    /// scopes and no later expiry. Otherwise a stolen token could be renewed forever.
    fn check_token_grant(
        &self,
        scopes: &BTreeSet<Scope>,
        expires_at: Timestamp,
    ) -> Result<(), Rejection> {
        let Some(caller_token) = self.caller_token() else {
            return Ok(());
        };
        if !scopes.is_subset(&caller_token.scopes) {
            return Err(forbidden(
                "a token cannot grant a scope that it lacks".into(),
            ));
        }
        if expires_at > caller_token.expires_at {
            let what =
                "the password is required for a token that expires later than the current one";
            return Err(forbidden(what.into()));
        }
        Ok(())
    }

    pub(super) fn create_token(&mut self, token: Token) -> Result<Reply, Rejection> {
        let expires_at = self.token_expiry(token.expires_at);
        self.check_token_grant(&token.scopes, expires_at)?;
        if self
            .state
            .users
            .get(&token.user)
            .is_none_or(|user| user.disabled)
        {
            return Err(not_found(ObjectKind::User, &token.user));
        }
        if self.state.tokens.contains_key(&token.id) {
            return Err(Rejection::Conflict {
                what: "the token already exists".to_string(),
            });
        }
        let count = self.state.tokens_of(&token.user).count();
        if count >= limits::TOKENS_PER_USER_MAX && !self.evict_expired_token(&token.user) {
            return Err(limit_exceeded(
                "tokens of one user",
                limits::TOKENS_PER_USER_MAX,
            ));
        }
        if token.is_device_code {
            self.use_code(&token)?;
        }
        self.mark_dirty(RecordKey::Token(token.id.clone()));
        self.state.put_token(Token {
            created_at: self.now(),
            expires_at,
            label: truncated(token.label),
            ..token
        });
        Ok(Reply::Done)
    }

    /// The expiry of a new token, within the limit of the policy.
    fn token_expiry(&self, requested: Timestamp) -> Timestamp {
        self.state.policy.web.token_expiry(self.now(), requested)
    }

    /// Applies the limit of the policy to existing tokens. That of the caller counts as new, so
    /// that the administrator can correct a mistake.
    pub(super) fn shorten_tokens(&mut self) {
        let own = self.caller_token().map(|token| &token.id);
        let shortened = self.state.tokens().filter_map(|token| {
            let start = if own == Some(&token.id) {
                self.now()
            } else {
                token.created_at.min(self.now())
            };
            let expires_at = self.state.policy.web.token_expiry(start, token.expires_at);
            (expires_at < token.expires_at).then(|| Token {
                expires_at,
                ..token.clone()
            })
        });
        for token in Vec::from_iter(shortened) {
            self.mark_dirty(RecordKey::Token(token.id.clone()));
            self.state.put_token(token);
        }
    }

    /// Records that a user has confirmed the code of a device. Fails if anybody has done so before.
    fn use_code(&mut self, token: &Token) -> Result<(), Rejection> {
        let now = self.now();
        let is_recent = |code: &UsedCode| now.since(code.at) < USED_CODE_TTL;
        let is_used = self
            .state
            .users()
            .flat_map(|user| &user.used_codes)
            .any(|code| code.id == token.id && is_recent(code));
        if is_used {
            let what = "this code has been confirmed already".into();
            return Err(Rejection::Conflict { what });
        }
        let mut user = self.user(&token.user)?.clone();
        user.used_codes.retain(is_recent);
        if user.used_codes.len() >= USED_CODES_MAX {
            let hours = USED_CODE_TTL.0 / 3_600_000;
            return Err(forbidden(format!(
                "a user can confirm at most {USED_CODES_MAX} codes in {hours} hours"
            )));
        }
        user.used_codes.push(UsedCode {
            id: token.id.clone(),
            at: now,
        });
        self.state.users.insert_mut(token.user.clone(), user);
        self.mark_dirty(RecordKey::User(token.user.clone()));
        Ok(())
    }

    /// Makes room for a token. A single head removes expired ones late after it was off.
    fn evict_expired_token(&mut self, user: &UserName) -> bool {
        let first = self
            .state
            .tokens_of(user)
            .min_by_key(|token| token.expires_at);
        let expired = first.filter(|token| {
            self.state.has(since::ACCOUNT_CHECKS) && token.expires_at <= self.now()
        });
        let Some(id) = expired.map(|token| token.id.clone()) else {
            return false;
        };
        self.state.remove_token(&id);
        self.mark_dirty(RecordKey::Token(id));
        true
    }

    pub(super) fn revoke_token(&mut self, revoke: &RevokeToken) -> Result<Reply, Rejection> {
        let token = self.state.tokens.get(&revoke.id);
        let is_owned = |token: &&Token| revoke.user.as_ref().is_none_or(|user| *user == token.user);
        if token.filter(is_owned).is_none() {
            return Err(not_found(ObjectKind::Token, &revoke.id.0));
        }
        self.state.remove_token(&revoke.id);
        self.mark_dirty(RecordKey::Token(revoke.id.clone()));
        Ok(Reply::Done)
    }

    /// Replaces a token by a new one with the same label and scopes.
    pub(super) fn rotate_token(&mut self, rotate: &RotateToken) -> Result<Reply, Rejection> {
        let is_owned = |token: &&Token| token.user == rotate.user;
        let Some(old) = self.state.tokens.get(&rotate.old).filter(is_owned).cloned() else {
            return Err(not_found(ObjectKind::Token, &rotate.old.0));
        };
        if self.state.tokens.contains_key(&rotate.id) {
            return Err(Rejection::Conflict {
                what: "the token already exists".to_string(),
            });
        }
        let expires_at = self.token_expiry(rotate.expires_at);
        self.check_token_grant(&old.scopes, expires_at)?;
        self.state.remove_token(&old.id);
        self.mark_dirty(RecordKey::Token(old.id.clone()));
        self.mark_dirty(RecordKey::Token(rotate.id.clone()));
        self.state.put_token(Token {
            id: rotate.id.clone(),
            hash: rotate.hash,
            created_at: self.now(),
            expires_at,
            ..old
        });
        Ok(Reply::Done)
    }

    pub(super) fn put_ssh_key(&mut self, key: SshKey) -> Result<Reply, Rejection> {
        self.user(&key.user)?;
        let is_single_line = |text: &str| !text.is_empty() && !text.chars().any(char::is_control);
        let max = limits::SSH_KEY_BYTES_MAX;
        if !is_single_line(&key.key) || !is_single_line(&key.fingerprint) || key.key.len() > max {
            return Err(invalid("key", format!("one line of at most {max} bytes")));
        }
        if key.fingerprint.len() > limits::NAME_BYTES_MAX {
            return Err(invalid(
                "fingerprint",
                format!("at most {} bytes", limits::NAME_BYTES_MAX),
            ));
        }
        let holder = self.state.ssh_key_user(&key.fingerprint);
        if holder.is_some_and(|holder| *holder != key.user) {
            let what = "another user has registered this key: create a new one".into();
            return Err(Rejection::Conflict { what });
        }
        let exists = holder.is_some();
        let record_key = (key.user.clone(), key.fingerprint.clone());
        let count = self.state.ssh_keys_of(&key.user).count();
        if !exists && count >= limits::SSH_KEYS_PER_USER_MAX {
            return Err(limit_exceeded(
                "SSH keys of one user",
                limits::SSH_KEYS_PER_USER_MAX,
            ));
        }
        self.mark_dirty(RecordKey::SshKey(
            record_key.0.clone(),
            record_key.1.clone(),
        ));
        let (created_at, label) = (self.now(), truncated(key.label));
        let key = SshKey {
            created_at,
            label,
            ..key
        };
        let (user, fingerprint) = record_key.clone();
        self.state.ssh_key_users.insert_mut(fingerprint, user);
        self.state.ssh_keys.insert_mut(record_key, key);
        Ok(Reply::Done)
    }

    pub(super) fn remove_ssh_key(&mut self, remove: RemoveSshKey) -> Result<Reply, Rejection> {
        let key = (remove.user, remove.fingerprint);
        if !self.state.ssh_keys.remove_mut(&key) {
            return Err(not_found(ObjectKind::SshKey, &key.1));
        }
        self.state.ssh_key_users.remove_mut(&key.1);
        self.mark_dirty(RecordKey::SshKey(key.0, key.1));
        Ok(Reply::Done)
    }

    /// Removes expired records, at most [`limits::EXPIRE_BATCH_MAX`] of each kind.
    pub(super) fn expire(&mut self, now: Timestamp) -> Reply {
        let max = limits::EXPIRE_BATCH_MAX;
        let is_expired = |key: &&(UserName, String)| {
            let record = self.state.idempotency_keys.get(key);
            record.is_none_or(|record| record.at.plus(limits::IDEMPOTENCY_KEY_TTL) <= now)
        };
        let keys = self
            .state
            .idempotency_keys_by_age
            .values()
            .take_while(is_expired);
        let keys: Vec<(UserName, String)> = keys.take(max).cloned().collect();
        let expired = |index: &Set<(Timestamp, TokenId)>| -> Vec<TokenId> {
            let expired = index
                .iter()
                .take_while(|(expires_at, _)| *expires_at <= now);
            expired.map(|(_, id)| id.clone()).take(max).collect()
        };
        let tokens = expired(&self.state.token_expiries);
        let join_tokens = expired(&self.state.join_token_expiries);
        let reservations = self.remove_reservations(|reservation| reservation.ends_at <= now);
        let count = keys.len()
            + tokens.len()
            + join_tokens.len()
            + reservations
            + self.expire_uploads(now)
            + self.expire_checkpoints(now);
        for (user, key) in keys {
            self.state.remove_idempotency_key(&user, &key);
            self.mark_dirty(RecordKey::IdempotencyKey(user, key));
        }
        for id in tokens {
            self.state.remove_token(&id);
            self.mark_dirty(RecordKey::Token(id));
        }
        for id in join_tokens {
            self.state.remove_join_token(&id);
            self.mark_dirty(RecordKey::JoinToken(id));
        }
        Reply::Expired(u32::try_from(count).unwrap_or(u32::MAX))
    }
}

/// Valid placeholder ids, so that the checks also work for accounts without ids.
fn placeholder_ids() -> UnixIds {
    UnixIds {
        uid: u32::MAX - 1,
        gid: u32::MAX - 1,
        groups: Vec::new(),
    }
}
