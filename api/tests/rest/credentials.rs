//! Tests of permissions that change: token scopes, passwords, token lifetimes, project membership,
//! and optimistic concurrency control with ETags.

use axum::body::Body;
use axum::http::Request;
use bytes::Bytes;
use model::command::Command;
use model::store::ReplicatedStore;
use model::users::{Scope, Token};
use serde_json::{Value, json};
use tokio::sync::mpsc;

use crate::support::{NOW, PASSWORD, TestHead, TestResponse, request};

/// Creates a request with this token and an optional JSON body.
fn with(token: &str, method: &str, path: &str, body: &Value) -> Request<Body> {
    let body = if body.is_null() {
        Body::empty()
    } else {
        body.to_string().into()
    };
    let request = request(method, path).header("Authorization", format!("Bearer {token}"));
    request.body(body).unwrap()
}

async fn token(head: &TestHead, user: &str, scopes: &[Scope]) -> String {
    let expires_at = NOW.plus(model::Millis::seconds(7 * 86_400));
    let (text, token) = api::credentials::new_token(user.into(), "test", expires_at);
    let scopes = scopes.iter().copied().collect();
    head.apply(Command::CreateToken(Token { scopes, ..token }))
        .await;
    text
}

/// Returns the body of a successful response.
#[track_caller]
fn ok(response: TestResponse) -> Value {
    let status = response.status.as_u16();
    assert!((200..205).contains(&status), "{response:?}");
    response.expect(status)
}

async fn whoami(head: &TestHead, token: &str) -> u16 {
    let get = with(token, "GET", "/whoami", &Value::Null);
    head.send(get).await.status.as_u16()
}

#[tokio::test]
async fn role_needs_the_scope_admin() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    let project = json!({"managers": ["bob"]}).to_string();
    ok(head
        .request("admin", "PUT", "/projects/lab", &project)
        .await);
    let operator = token(&head, "op", &[Scope::Jobs, Scope::Read]).await;
    let cancel = format!("/jobs/{job}/cancel");
    let rejected = head
        .send(with(&operator, "POST", &cancel, &Value::Null))
        .await;
    let hint = rejected.problem(404, "NOT_FOUND").hint.unwrap();
    assert!(hint.contains("scope `admin`"), "{hint}");
    assert!(head.store.read().job(job).is_some());
    let admin = token(&head, "admin", &[Scope::Account, Scope::Read]).await;
    for (path, body) in [
        ("/projects/lab/members/alice", json!({})),
        ("/projects/lab/secrets/db", json!({"value": "x"})),
    ] {
        let rejected = head.send(with(&admin, "PUT", path, &body)).await;
        rejected.problem(404, "NOT_FOUND");
        head.request("admin", "PUT", path, &body.to_string())
            .await
            .expect_status(if body == json!({}) { 204 } else { 201 });
    }
}

async fn set_password(
    head: &TestHead,
    token: &str,
    user: &str,
    current: Option<&str>,
) -> TestResponse {
    let body = json!({"password": "correct horse", "current": current});
    let path = format!("/users/{user}/password");
    head.send(with(token, "PUT", &path, &body)).await
}

#[tokio::test]
async fn new_password_or_disabled_account_revokes_tokens() {
    let head = TestHead::new().await;
    let (own, other_session) = (head.token("alice").await, head.token("alice").await);
    let changed = set_password(&head, &own, "alice", Some(PASSWORD)).await;
    changed.expect_status(204);
    assert_eq!(
        (
            whoami(&head, &own).await,
            whoami(&head, &other_session).await
        ),
        (200, 401)
    );
    let admin = head.token("admin").await;
    let reset = set_password(&head, &admin, "alice", None).await;
    reset.expect_status(204);
    assert_eq!(
        (whoami(&head, &own).await, whoami(&head, &admin).await),
        (401, 200)
    );
    let before = head.token("bob").await;
    for disabled in [true, false] {
        let body = json!({ "disabled": disabled });
        let put = head.send(with(&admin, "PUT", "/users/bob", &body)).await;
        ok(put);
    }
    assert_eq!(whoami(&head, &before).await, 401);
}

#[tokio::test]
async fn token_cannot_create_a_longer_lived_one_without_the_password() {
    let head = TestHead::new().await;
    let login = token(&head, "alice", &Scope::ALL).await;
    let create = |path: &'static str, body: Value| {
        let (head, login) = (&head, &login);
        async move { head.send(with(login, "POST", path, &body)).await }
    };
    let year = 365 * 86_400;
    let long_lived = create("/tokens", json!({"ttl_seconds": year})).await;
    let rejected = long_lived.problem(403, "PASSWORD_REQUIRED");
    assert_eq!(rejected.field.as_deref(), Some("password"));
    let wrong = json!({"ttl_seconds": year, "password": "guessed!"});
    create("/tokens", wrong)
        .await
        .problem(401, "BAD_CREDENTIALS");
    let default_token = create("/tokens", json!({})).await.expect(201);
    assert_eq!(default_token["expires_at"], "2025-12-01T16:00:00.000Z");
    let correct = json!({"ttl_seconds": year, "password": PASSWORD});
    let created = create("/tokens", correct).await.expect(201);
    let created = created["token"].as_str().unwrap();
    assert_eq!(whoami(&head, created).await, 200);
    // Neither does rotating the token.
    let id = login.split('_').nth(1).unwrap();
    let rotate = format!("/tokens/{id}/rotate");
    let long_lived = with(&login, "POST", &rotate, &json!({"ttl_seconds": year}));
    head.send(long_lived)
        .await
        .problem(403, "PASSWORD_REQUIRED");
    let same = with(&login, "POST", &rotate, &Value::Null);
    let next = head.send(same).await.expect(201);
    assert_eq!(next["expires_at"], default_token["expires_at"]);
}

#[tokio::test]
async fn administrators_list_and_revoke_tokens_of_other_users() {
    let head = TestHead::new().await;
    let (one, other) = (head.token("bob").await, head.token("bob").await);
    let path = "/users/bob/tokens";
    for user in ["alice", "op"] {
        head.request(user, "GET", path, "")
            .await
            .problem(404, "NOT_FOUND");
        head.request(user, "DELETE", path, "")
            .await
            .problem(404, "NOT_FOUND");
    }
    let list = head.request("admin", "GET", path, "").await.expect(200);
    assert_eq!(list["items"].as_array().unwrap().len(), 2);
    assert!(!list.to_string().contains(&one["god_".len() + 17..]));
    head.send(with(&one, "DELETE", path, &Value::Null))
        .await
        .expect(204);
    assert_eq!(
        (whoami(&head, &one).await, whoami(&head, &other).await),
        (200, 401)
    );
    head.request("admin", "DELETE", path, "").await.expect(204);
    assert_eq!(whoami(&head, &one).await, 401);
}

#[tokio::test(start_paused = true)]
async fn removed_project_member_loses_open_streams() {
    let head = TestHead::new().await;
    let project = json!({"members": ["alice", "bob"], "jobs_shared": true}).to_string();
    ok(head
        .request("admin", "PUT", "/projects/lab", &project)
        .await);
    let job = json!({"argv": ["true"], "image": "a", "project": "lab"}).to_string();
    let created = head
        .request("alice", "POST", "/jobs", &job)
        .await
        .expect(201);
    let id = model::JobId(created["id"].as_u64().unwrap());
    head.start(id).await;
    let (sender, receiver) = mpsc::channel(2);
    *head.backend.follow.lock().unwrap() = Some(receiver);
    let path = format!("/jobs/{id}/logs?follow=true");
    let mut stream = head.open("bob", &path).await;
    sender.send(Ok(Bytes::from("a"))).await.unwrap();
    assert_eq!(stream.chunk().await.unwrap().unwrap(), b"a");
    head.request("admin", "DELETE", "/projects/lab/members/bob", "")
        .await
        .expect(204);
    assert!(stream.chunk().await.unwrap().is_err());
    assert!(sender.is_closed());
}

#[tokio::test]
async fn jobs_of_a_deleted_project_are_not_shown_to_its_successor() {
    let head = TestHead::new().await;
    head.store.start_clock();
    let put = async |body: Value| {
        ok(head
            .request("admin", "PUT", "/projects/lab", &body.to_string())
            .await);
    };
    put(json!({"members": ["alice"]})).await;
    let job = json!({"argv": ["true"], "image": "a", "project": "lab"}).to_string();
    let created = head
        .request("alice", "POST", "/jobs", &job)
        .await
        .expect(201);
    let id = model::JobId(created["id"].as_u64().unwrap());
    head.run(id, 0).await;
    head.request("admin", "DELETE", "/projects/lab", "")
        .await
        .expect(204);
    put(json!({"managers": ["bob"]})).await;
    let path = format!("/jobs/{id}");
    head.request("bob", "GET", &path, "")
        .await
        .problem(404, "NOT_FOUND");
    head.request("alice", "GET", &path, "").await.expect(200);
    let page = head
        .request("bob", "GET", "/jobs?project=lab&include_finished=true", "")
        .await;
    assert_eq!(page.expect(200)["items"], json!([]));
    let usage = head.request("bob", "GET", "/usage?project=lab", "").await;
    assert_eq!(usage.expect(200)["items"], json!([]));
}

#[tokio::test]
async fn concurrent_update_of_the_same_version_is_rejected() {
    let head = TestHead::new().await;
    let admin = head.token("admin").await;
    let put = async |path: &str, header: &str, version: &str, body: &Value| {
        let mut request = with(&admin, "PUT", path, body);
        let version = version.parse().unwrap();
        request
            .headers_mut()
            .insert(axum::http::HeaderName::try_from(header).unwrap(), version);
        head.send(request).await
    };
    for (path, body) in [
        ("/projects/lab", json!({"members": ["alice"]})),
        ("/queues/default", json!({"closed": true})),
        ("/users/bob", json!({"role": "operator"})),
        ("/users/bob/quota", json!({"running_jobs": 3})),
        ("/policy", json!({"jobs": {"usage_window_days": 7}})),
        (
            "/volumes/data",
            json!({"host_path": "/srv", "mount_path": "/data"}),
        ),
    ] {
        if head.request("admin", "GET", path, "").await.status == 404 {
            ok(put(path, "If-Match", "\"default\"", &body).await);
            put(path, "If-None-Match", "*", &body)
                .await
                .problem(412, "PRECONDITION_FAILED");
        }
        let read = head.request("admin", "GET", path, "").await;
        let version = read.header("etag").unwrap().to_owned();
        let changed = put(path, "If-Match", &version, &body).await;
        ok(changed);
        let now = head.request("admin", "GET", path, "").await;
        if now.header("etag") != Some(&version) {
            let stale = put(path, "If-Match", &version, &body).await;
            stale.problem(412, "PRECONDITION_FAILED");
        }
    }
}

#[tokio::test]
async fn users_see_only_policy_entries_that_concern_them() {
    let head = TestHead::new().await;
    let project = json!({"members": ["alice"]}).to_string();
    ok(head
        .request("admin", "PUT", "/projects/lab", &project)
        .await);
    let root = json!({"users": ["alice", "bob"], "projects": ["lab"]});
    let policy = json!({"jobs": {"root_access": root}}).to_string();
    ok(head.request("admin", "PUT", "/policy", &policy).await);
    for (user, visible) in [
        ("admin", root),
        ("alice", json!({"users": ["alice"], "projects": ["lab"]})),
        ("bob", json!({"users": ["bob"]})),
    ] {
        let policy = head.request(user, "GET", "/policy", "").await.expect(200);
        let mut actual = policy["jobs"]["root_access"].clone();
        actual.as_object_mut().unwrap().remove("everyone");
        assert_eq!(actual, visible, "{user}");
    }
}
