//! Tests the permission table exhaustively: every operation without a token, with expired, revoked
//! and invalid tokens, with every role, with every single scope, and with all scopes but one.
//!
//! Only the middleware is tested, so the resources in the paths need not exist. Ownership is tested
//! in `access`.

use std::collections::BTreeSet;

use api::authz::{PERMISSIONS, Permission};
use axum::http::StatusCode;
use model::command::{Command, RevokeToken};
use model::store::ReplicatedStore;
use model::users::{Role, Scope, Token, TokenId};

use crate::openapi::{document, operations};
use crate::support::{NOW, TestHead, TestResponse, request};

/// Part of the error for a missing scope.
const MISSING_SCOPE: &str = "the token lacks the scope";

/// Returns a path that matches the permission's pattern.
fn path(permission: &Permission) -> String {
    let segment = |segment: &str| match segment {
        "{id}" if permission.path.starts_with("/jobs") => "4711".to_owned(),
        segment if segment.starts_with('{') => "nothing".to_owned(),
        segment => segment.to_owned(),
    };
    let segments: Vec<String> = permission.path.split('/').map(segment).collect();
    segments.join("/")
}

async fn send_request(
    head: &TestHead,
    permission: &Permission,
    token: Option<&str>,
) -> TestResponse {
    let mut request = request(permission.method, &path(permission));
    if let Some(token) = token {
        request = request.header("Authorization", format!("Bearer {token}"));
    }
    // The body is empty: handlers reject it only after the permission check.
    head.send(request.body("".into()).unwrap()).await
}

/// True if the permission check rejected the request.
fn is_forbidden(response: &TestResponse) -> bool {
    let text = String::from_utf8_lossy(&response.body);
    response.status == StatusCode::FORBIDDEN
        && (text.contains(MISSING_SCOPE) || text.contains("is not an "))
}

async fn token(head: &TestHead, user: &str, scopes: BTreeSet<Scope>) -> String {
    let expires_at = NOW.plus(model::Millis::seconds(3600));
    let (text, token) = api::credentials::new_token(user.into(), "matrix", expires_at);
    let token = Token { scopes, ..token };
    head.apply(Command::CreateToken(token)).await;
    text
}

async fn revoke(head: &TestHead, text: &str) {
    let id = text["god_".len()..].split('_').next().unwrap();
    let revoke = RevokeToken {
        id: TokenId(id.into()),
        user: None,
    };
    head.apply(Command::RevokeToken(revoke)).await;
}

/// False for the event stream, whose response never ends.
fn has_finite_response(permission: &Permission) -> bool {
    permission.path != "/events"
}

#[tokio::test]
async fn permission_table_matches_the_authenticated_routes() {
    let document = document();
    let routes: BTreeSet<(String, String)> = operations(&document)
        .iter()
        .filter(|(_, _, operation)| operation["security"] != serde_json::json!([]))
        .map(|(path, method, _)| (method.to_string(), path.to_string()))
        .collect();
    let rows = PERMISSIONS
        .iter()
        .map(|permission| (permission.method.into(), permission.path.into()));
    assert_eq!(routes, rows.collect());
}

#[tokio::test]
async fn invalid_token_is_rejected_everywhere() {
    let head = TestHead::new().await;
    let expired = head.token_until("admin", NOW).await;
    let revoked = token(&head, "admin", Scope::ALL.into()).await;
    revoke(&head, &revoked).await;
    let malformed = format!("{}_", &revoked[..revoked.len() - 1]);
    let tokens = [None, Some(&expired), Some(&revoked), Some(&malformed)];
    for permission in PERMISSIONS {
        for token in tokens {
            let response = send_request(&head, permission, token.map(|token| token.as_str())).await;
            assert_eq!(
                response.status, 401,
                "{} {}",
                permission.method, permission.path
            );
        }
    }
}

#[tokio::test]
async fn role_is_checked_for_every_operation() {
    let head = TestHead::new().await;
    let roles = [
        ("alice", Role::User),
        ("op", Role::Operator),
        ("admin", Role::Admin),
    ];
    let mut checked = 0;
    for permission in PERMISSIONS
        .iter()
        .filter(|permission| has_finite_response(permission))
    {
        for (user, role) in roles {
            let token = token(&head, user, Scope::ALL.into()).await;
            let response = send_request(&head, permission, Some(&token)).await;
            let allowed = role >= permission.role;
            assert_eq!(
                !is_forbidden(&response),
                allowed,
                "{user}: {} {}",
                permission.method,
                permission.path
            );
            revoke_if_present(&head, &token).await;
            checked += 1;
        }
    }
    assert_eq!(checked, 3 * (PERMISSIONS.len() - 1));
}

#[tokio::test]
async fn scope_is_checked_for_every_operation() {
    let head = TestHead::new().await;
    for permission in PERMISSIONS
        .iter()
        .filter(|permission| has_finite_response(permission))
    {
        for scope in Scope::ALL {
            let single_scope = token(&head, "admin", [scope].into()).await;
            let response = send_request(&head, permission, Some(&single_scope)).await;
            let allowed = scope == permission.scope;
            assert_eq!(
                !is_forbidden(&response),
                allowed,
                "{scope:?}: {} {}",
                permission.method,
                permission.path
            );
            revoke_if_present(&head, &single_scope).await;
        }
        let mut others = BTreeSet::from(Scope::ALL);
        others.remove(&permission.scope);
        let others = token(&head, "admin", others).await;
        let response = send_request(&head, permission, Some(&others)).await;
        assert!(
            is_forbidden(&response),
            "all others: {} {}",
            permission.method,
            permission.path
        );
        revoke(&head, &others).await;
    }
}

/// Revokes a token unless the tested request was a logout, which has revoked it.
async fn revoke_if_present(head: &TestHead, text: &str) {
    let id = text["god_".len()..].split('_').next().unwrap();
    let id = TokenId(id.into());
    let exists = head.store.read().token(&id).is_some();
    if exists {
        head.apply(Command::RevokeToken(RevokeToken { id, user: None }))
            .await;
    }
}
