//! Tests of logins, passwords and tokens.

use api::limits::{
    LOGIN_BACKOFF_THRESHOLD, LOGIN_TOKEN_SECONDS, PASSWORD_CHECK_INTERVAL, PASSWORD_CHECKS_BURST,
    PASSWORD_REQUESTS_PER_CLIENT_MAX,
};
use api_types::problem::Problem;
use axum::body::Body;
use axum::http::Request;
use futures_util::future::join_all;
use model::Timestamp;
use model::command::{Command, PutUser};
use model::limits::TOKENS_PER_USER_MAX;
use model::store::{ReplicatedStore, StoreError};
use model::users::{Role, TokenId};
use serde_json::{Value, json};
use tokio::time::Instant;

use crate::support::{NOW, PASSWORD, TestHead, TestResponse, request};

fn login_request(body: &Value) -> Request<Body> {
    request("POST", "/login")
        .body(body.to_string().into())
        .unwrap()
}

async fn login(head: &TestHead, user: &str, password: &str) -> TestResponse {
    head.send(login_request(&json!({"user": user, "password": password})))
        .await
}

async fn whoami(head: &TestHead, token: &str) -> TestResponse {
    let get = request("GET", "/whoami").header("Authorization", format!("Bearer {token}"));
    head.send(get.body(Body::empty()).unwrap()).await
}

#[tokio::test]
async fn login_creates_a_token_and_stores_only_its_digest() {
    let head = TestHead::new().await;
    let response = login(&head, "alice", PASSWORD).await.expect(200);
    assert_eq!(response["expires_at"], "2025-12-01T16:00:00.000Z");
    let text = response["token"].as_str().unwrap();
    let user = whoami(&head, text).await.expect(200);
    assert_eq!(
        (&user["user"]["name"], &user["cluster"]),
        (&json!("alice"), &json!("lab"))
    );
    let (id, secret) = text.strip_prefix("god_").unwrap().split_once('_').unwrap();
    assert_eq!(user["token"], id);
    let state = head.store.read();
    let stored = state.token(&TokenId(id.into())).unwrap();
    assert_eq!(stored.hash, api::credentials::digest(secret));
    assert_eq!(
        stored.expires_at,
        Timestamp(NOW.0 + LOGIN_TOKEN_SECONDS * 1000)
    );
    let dump = head.store.dump();
    assert!(!dump.contains(secret) && !dump.contains(PASSWORD));
}

#[tokio::test]
async fn one_time_password_requires_a_new_password() {
    let head = TestHead::new().await;
    let before = head.store.dump();
    let response = login(&head, "admin", PASSWORD).await;
    let problem = response.problem(403, "PASSWORD_CHANGE_REQUIRED");
    assert_eq!(problem.field.as_deref(), Some("new_password"));
    assert_eq!(head.store.dump(), before);
    let body = json!({"user": "admin", "password": PASSWORD, "new_password": "my own words"});
    head.send(login_request(&body)).await.expect(200);
    login(&head, "admin", PASSWORD)
        .await
        .problem(401, "BAD_CREDENTIALS");
    login(&head, "admin", "my own words").await.expect(200);
}

#[tokio::test]
async fn one_time_password_works_for_one_of_two_concurrent_logins() {
    let head = TestHead::new().await;
    head.set_password("bob", true).await;
    let body = |new: &str| json!({"user": "bob", "password": PASSWORD, "new_password": new});
    let logins = join_all([
        head.send(login_request(&body("the first one"))),
        head.send(login_request(&body("the other one"))),
    ]);
    let mut statuses: Vec<_> = logins
        .await
        .iter()
        .map(|response| response.status.as_u16())
        .collect();
    statuses.sort_unstable();
    // The second login is rejected when its command is applied, or finds the password already
    // changed.
    assert!(
        statuses == [200, 409] || statuses == [200, 401],
        "{statuses:?}"
    );
    let tokens = head
        .store
        .read()
        .tokens()
        .filter(|token| token.user.0 == "bob")
        .count();
    assert_eq!(tokens, 1);
}

#[tokio::test]
async fn error_does_not_reveal_whether_a_user_exists() {
    let head = TestHead::new().await;
    let without_request_id = |response: TestResponse| {
        let problem = response.problem(401, "BAD_CREDENTIALS");
        Problem {
            request_id: String::new(),
            ..problem
        }
    };
    let expected = without_request_id(login(&head, "alice", "not hers").await);
    assert_eq!(
        without_request_id(login(&head, "mallory", "not hers").await),
        expected
    );
    assert_eq!(
        without_request_id(login(&head, "", "not hers").await),
        expected
    );
    assert_eq!(
        without_request_id(login(&head, &"x".repeat(1000), "not hers").await),
        expected
    );
    assert_eq!(
        without_request_id(login(&head, "alice", &"x".repeat(2000)).await),
        expected
    );
}

#[tokio::test]
async fn known_device_can_log_in_during_a_guessing_attack() {
    let head = TestHead::new().await;
    let first_login = login(&head, "alice", PASSWORD).await.expect(200);
    let mut response = login(&head, "alice", "guess").await;
    while response.status != 429 {
        response = login(&head, "alice", "guess").await;
    }
    let body = json!({"user": "alice", "password": PASSWORD, "device": first_login["device"]});
    head.send(login_request(&body)).await.expect(200);
}

#[tokio::test]
async fn valid_token_can_change_the_password_during_a_guessing_attack() {
    let head = TestHead::new().await;
    while login(&head, "alice", "guess").await.status != 429 {}
    let body = json!({"password": PASSWORD}).to_string();
    head.request("alice", "POST", "/tokens", &body)
        .await
        .expect(201);
    let body = json!({"password": "a new pass word", "current": PASSWORD}).to_string();
    head.request("alice", "PUT", "/users/alice/password", &body)
        .await
        .expect(204);
}

#[tokio::test]
async fn failed_logins_are_throttled_per_user() {
    let head = TestHead::new().await;
    for _ in 0..LOGIN_BACKOFF_THRESHOLD {
        login(&head, "alice", "guess")
            .await
            .problem(401, "BAD_CREDENTIALS");
    }
    // The delay doubles with each failure. On a slow machine, the first short ones may already be
    // over.
    let mut rejected = None;
    for _ in 0..10 {
        let response = login(&head, "alice", "guess").await;
        if response.status == 429 {
            rejected = Some(response);
            break;
        }
    }
    let rejected = rejected.expect("failed logins are not throttled");
    rejected.problem(429, "OVERLOADED");
    assert!(
        rejected
            .header("retry-after")
            .unwrap()
            .parse::<u64>()
            .unwrap()
            >= 1
    );
    login(&head, "bob", PASSWORD).await.expect(200);
}

#[tokio::test(start_paused = true)]
async fn concurrent_guesses_are_throttled_too() {
    let head = TestHead::new().await;
    let responses = join_all((0..40).map(|_| login(&head, "alice", "guess"))).await;
    let checked = responses
        .iter()
        .filter(|response| response.status == 401)
        .count();
    let limit = usize::try_from(LOGIN_BACKOFF_THRESHOLD).unwrap() + 1;
    assert!(
        (limit..limit + 5).contains(&checked),
        "{checked} guesses were checked"
    );
    assert!(
        responses
            .iter()
            .all(|response| response.status == 401 || response.status == 429)
    );
}

#[tokio::test(start_paused = true)]
async fn failed_logins_delay_only_their_own_address() {
    let head = TestHead::new().await;
    let first_login = login(&head, "alice", PASSWORD).await.expect(200);
    let (more, started) = (8, Instant::now());
    let repeated = async {
        let names = (0..PASSWORD_CHECKS_BURST + more).map(|i| format!("user{i}"));
        let names: Vec<String> = names.collect();
        join_all(names.iter().map(|name| login(&head, name, "guess"))).await;
        started.elapsed()
    };
    let known_device = async {
        let body = json!({"user": "alice", "password": PASSWORD, "device": first_login["device"]});
        head.send(login_request(&body)).await.expect(200);
        started.elapsed()
    };
    let (repeated, known_device) = tokio::join!(repeated, known_device);
    assert!(repeated >= PASSWORD_CHECK_INTERVAL * more, "{repeated:?}");
    assert!(known_device < PASSWORD_CHECK_INTERVAL, "{known_device:?}");
}

#[tokio::test(start_paused = true)]
async fn too_many_concurrent_logins_are_rejected() {
    let head = TestHead::new().await;
    let names: Vec<String> = (0..100).map(|i| format!("user{i}")).collect();
    let responses = join_all(names.iter().map(|name| login(&head, name, "guess"))).await;
    let rejected: Vec<_> = responses
        .iter()
        .filter(|response| response.status == 429)
        .collect();
    assert_eq!(rejected.len(), 100 - PASSWORD_REQUESTS_PER_CLIENT_MAX);
    for response in rejected {
        response.problem(429, "OVERLOADED");
        assert_eq!(response.header("retry-after"), Some("1"));
    }
}

#[tokio::test]
async fn token_expires() {
    let head = TestHead::new().await;
    let token = head.token_until("alice", Timestamp(NOW.0 + 1000)).await;
    whoami(&head, &token).await.expect(200);
    *head.backend.now.lock().unwrap() = Timestamp(NOW.0 + 999);
    whoami(&head, &token).await.expect(200);
    *head.backend.now.lock().unwrap() = Timestamp(NOW.0 + 1000);
    let problem = whoami(&head, &token).await.problem(401, "UNAUTHENTICATED");
    assert_eq!(problem.detail, "the token has expired");
}

#[tokio::test]
async fn logout_revokes_only_its_own_token() {
    let head = TestHead::new().await;
    let (one, other) = (head.token("alice").await, head.token("alice").await);
    let logout = request("POST", "/logout").header("Authorization", format!("Bearer {one}"));
    head.send(logout.body(Body::empty()).unwrap())
        .await
        .expect(204);
    whoami(&head, &one).await.problem(401, "UNAUTHENTICATED");
    whoami(&head, &other).await.expect(200);
}

#[tokio::test]
async fn token_can_be_created_listed_and_revoked_by_its_user() {
    let head = TestHead::new().await;
    let body = r#"{"label":"ci","ttl_seconds":3600}"#;
    let created = head
        .request("alice", "POST", "/tokens", body)
        .await
        .expect(201);
    assert_eq!(created["expires_at"], "2025-11-24T17:00:00.000Z");
    let (text, id) = (
        created["token"].as_str().unwrap(),
        created["id"].as_str().unwrap(),
    );
    let list = head
        .request("alice", "GET", "/tokens", "")
        .await
        .expect(200);
    let items = list["items"].as_array().unwrap();
    assert!(
        items
            .iter()
            .any(|token| token["id"] == id && token["label"] == "ci")
    );
    assert_eq!(
        items
            .iter()
            .filter(|token| token["current"] == true)
            .count(),
        1
    );
    assert!(items.iter().all(|token| token["user"] == "alice"));
    let secret = text.rsplit_once(&format!("{id}_")).unwrap().1;
    assert!(!list.to_string().contains(secret) && !head.store.dump().contains(secret));
    let path = format!("/tokens/{id}");
    head.request("bob", "DELETE", &path, "")
        .await
        .problem(404, "NOT_FOUND");
    whoami(&head, text).await.expect(200);
    head.request("alice", "DELETE", &path, "").await.expect(204);
    whoami(&head, text).await.problem(401, "UNAUTHENTICATED");
    let created = head
        .request("alice", "POST", "/tokens", "")
        .await
        .expect(201);
    let path = format!("/tokens/{}", created["id"].as_str().unwrap());
    head.request("admin", "DELETE", &path, "").await.expect(204);
}

#[tokio::test]
async fn login_replaces_the_oldest_login_token_at_the_limit() {
    let head = TestHead::new().await;
    head.store.start_clock();
    let first = login(&head, "alice", PASSWORD).await.expect(200);
    for _ in 1..TOKENS_PER_USER_MAX {
        head.token("alice").await;
    }
    let second = login(&head, "alice", PASSWORD).await.expect(200);
    whoami(&head, first["token"].as_str().unwrap())
        .await
        .problem(401, "UNAUTHENTICATED");
    let body = r#"{"label":"one more"}"#;
    let post = request("POST", "/tokens").header(
        "Authorization",
        format!("Bearer {}", second["token"].as_str().unwrap()),
    );
    let rejected = head.send(post.body(body.into()).unwrap()).await;
    rejected.problem(409, "LIMIT_REACHED");
    for _ in 0..TOKENS_PER_USER_MAX {
        head.token("bob").await;
    }
    // Only login tokens are replaced, and bob has none.
    login(&head, "bob", PASSWORD)
        .await
        .problem(409, "LIMIT_REACHED");
}

#[tokio::test]
async fn unknown_token_is_looked_up_linearizably() {
    let head = TestHead::new().await;
    head.store.fall_behind();
    let token = head.token("alice").await;
    whoami(&head, &token).await.expect(200);
    head.store.fall_behind();
    let token = head.token("alice").await;
    head.store.fail(None, Some(StoreError::NoLeader));
    let response = whoami(&head, &token).await;
    response.problem(503, "NO_LEADER");
    assert_eq!(response.header("retry-after"), Some("1"));
}

#[tokio::test]
async fn changing_a_password_needs_the_current_one() {
    let head = TestHead::new().await;
    let body = json!({"password": "a new pass word", "current": PASSWORD}).to_string();
    head.request("alice", "PUT", "/users/alice/password", &body)
        .await
        .expect(204);
    login(&head, "alice", PASSWORD)
        .await
        .problem(401, "BAD_CREDENTIALS");
    login(&head, "alice", "a new pass word").await.expect(200);
    let body = json!({"password": "only for today", "must_change_password": true}).to_string();
    head.request("admin", "PUT", "/users/bob/password", &body)
        .await
        .expect(204);
    login(&head, "bob", "only for today")
        .await
        .problem(403, "PASSWORD_CHANGE_REQUIRED");
    assert!(!head.store.dump().contains("only for today"));
}

#[tokio::test]
async fn disabled_user_cannot_log_in_or_use_tokens() {
    let head = TestHead::new().await;
    let token = head.token("alice").await;
    head.apply(Command::PutUser(PutUser {
        name: "alice".into(),
        role: Role::User,
        disabled: true,
        ..PutUser::default()
    }))
    .await;
    whoami(&head, &token).await.problem(401, "UNAUTHENTICATED");
    login(&head, "alice", PASSWORD)
        .await
        .problem(403, "FORBIDDEN");
    // With a wrong password, the response does not reveal that the account is disabled.
    login(&head, "alice", "guess")
        .await
        .problem(401, "BAD_CREDENTIALS");
}
