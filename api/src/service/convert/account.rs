//! Converts users and tokens, without their hashes.

use std::collections::BTreeSet;

use api_types::nodes::join_token;
use api_types::users::{self as api, token};
use model::nodes::JoinToken;
use model::users::{Role, Scope, Token, User};

use super::node::role as node_role;
use super::{convert_enum, time};

pub(crate) fn user(user: &User) -> api::User {
    api::User {
        name: user.name.0.clone(),
        role: role(user.role),
        uid: user.ids.as_ref().map(|ids| ids.uid),
        gid: user.ids.as_ref().map(|ids| ids.gid),
        groups: user
            .ids
            .as_ref()
            .map_or_else(Vec::new, |ids| ids.groups.clone()),
        home: user.home.clone(),
        mail: user.mail.clone(),
        identity_provider: user.external.as_ref().map(|source| source.provider.clone()),
        synced_at: user.external.as_ref().map(|source| time(source.synced_at)),
        disabled: user.disabled,
        has_password: !user.password.is_empty(),
        must_change_password: user.must_change_password,
        created_at: time(user.created_at),
    }
}

convert_enum! {
    role, role_from_api: Role => api::Role,
    [User, Operator, Admin]
}

/// Converts a token. `current` is the ID of the token of the request.
pub(crate) fn token(token: &Token, current: &str) -> token::Token {
    token::Token {
        id: token.id.0.clone(),
        user: token.user.0.clone(),
        label: token.label.clone(),
        created_at: time(token.created_at),
        expires_at: time(token.expires_at),
        current: token.id.0 == current,
        scopes: scopes(&token.scopes),
    }
}

pub(crate) fn scopes(scopes: &BTreeSet<Scope>) -> Vec<token::Scope> {
    scopes.iter().copied().map(scope).collect()
}

convert_enum! {
    scope, scope_from_api: Scope => token::Scope,
    [Read, Jobs, Account, Admin]
}

pub(crate) fn join_token(token: &JoinToken) -> join_token::JoinToken {
    join_token::JoinToken {
        id: token.id.0.clone(),
        role: node_role(token.role),
        created_by: token.created_by.0.clone(),
        expires_at: time(token.expires_at),
        used_by: token.used_by.map(|(node, _)| node.0),
    }
}
