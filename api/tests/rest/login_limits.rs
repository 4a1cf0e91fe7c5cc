//! Codes work once, tokens end with the limit of the policy, and mail addresses are checked.

use model::command::{Command, PutUser};
use model::store::ReplicatedStore;
use model::{Millis, Timestamp};
use serde_json::{Value, json};

use crate::support::{NOW, PASSWORD, TestHead, TestResponse, request};

/// An hour after [`NOW`].
pub const IN_AN_HOUR: &str = "2025-11-24T17:00:00.000Z";
const LIMIT: &str = r#"{"max_token_lifetime_seconds":3600}"#;
const HOUR: Millis = Millis::seconds(3600);

async fn new_head() -> TestHead {
    let head = TestHead::new().await;
    head.set_password("admin", false).await;
    head
}

async fn send(head: &TestHead, token: &str, method: &str, path: &str, body: Value) -> TestResponse {
    let request = request(method, path)
        .header("Authorization", format!("Bearer {token}"))
        .header(api_types::header::REVISION, "3");
    head.send(request.body(body.to_string().into()).unwrap())
        .await
}

async fn post(head: &TestHead, path: &str, body: Value) -> TestResponse {
    send(head, "", "POST", path, body).await
}

async fn poll_device(head: &TestHead) -> Value {
    post(head, "/login:device", json!({"secret": "s".repeat(32)}))
        .await
        .expect(200)
}

async fn confirm(head: &TestHead, user: &str, code: &Value) -> TestResponse {
    let body = json!({"code": code}).to_string();
    head.request(user, "POST", "/login-codes:confirm", &body)
        .await
}

fn advance(head: &TestHead, by: Millis) {
    head.store.advance(by.0);
    let mut now = head.backend.now.lock().unwrap();
    *now = now.plus(by);
}

#[tokio::test]
async fn device_code_gives_one_login() {
    let head = new_head().await;
    let code = &poll_device(&head).await["code"];
    advance(&head, HOUR);
    confirm(&head, "alice", code).await.expect(204);
    confirm(&head, "bob", code).await.problem(409, "CONFLICT");
    assert_eq!(poll_device(&head).await["login"]["user"], "alice");
    assert_eq!(poll_device(&head).await["login"], Value::Null);

    head.apply(Command::RevokeTokens("alice".into())).await;
    confirm(&head, "bob", code).await.problem(409, "CONFLICT");
    // When the state has forgotten the code, the secret no longer leads to it.
    advance(&head, model::users::USED_CODE_TTL);
    confirm(&head, "bob", code).await.expect(204);
    assert_eq!(poll_device(&head).await["login"], Value::Null);
}

#[tokio::test]
async fn login_code_gives_one_login_when_two_heads_receive_it() {
    let head = new_head().await;
    let mut other = TestHead::empty();
    other.router = api::router(head.backend.clone());
    let code = head
        .request("alice", "POST", "/login-codes", "")
        .await
        .expect(201);
    let (first, second) = tokio::join!(
        post(&head, "/login:code", code.clone()),
        post(&other, "/login:code", code),
    );
    let mut statuses = [first.status, second.status];
    statuses.sort();
    assert_eq!(statuses, [200, 401]);
}

#[tokio::test]
async fn every_new_token_ends_with_the_limit() {
    let head = new_head().await;
    head.request("admin", "PUT", "/policy/web", LIMIT)
        .await
        .expect(200);
    let credentials = json!({"user": "alice", "password": PASSWORD});
    let login = post(&head, "/login", credentials).await.expect(200);
    let token = login["token"].as_str().unwrap();
    let create = async |path: &str, body| send(&head, token, "POST", path, body).await;
    let created = create("/tokens", json!({"password": PASSWORD}))
        .await
        .expect(201);
    let rotate = format!("/tokens/{}/rotate", created["id"].as_str().unwrap());
    for path in ["/tokens", &rotate] {
        let longer = json!({"password": PASSWORD, "ttl_seconds": 3601});
        let problem = create(path, longer).await.problem(422, "INVALID");
        assert_eq!(problem.field.as_deref(), Some("ttl_seconds"));
    }
    let rotated = create(&rotate, json!({})).await.expect(201);
    let code = create("/login-codes", json!({})).await.expect(201);
    let browser = post(&head, "/login:code", code).await.expect(200);
    confirm(&head, "bob", &poll_device(&head).await["code"])
        .await
        .expect(204);
    let device = &poll_device(&head).await["login"];
    for response in [&login, &created, &rotated, &browser, device] {
        assert_eq!(response["expires_at"], IN_AN_HOUR, "{response}");
    }

    // Also that of a head which has not seen the limit yet.
    head.token_until("op", Timestamp(u64::MAX)).await;
    let state = head.store.read();
    assert!(
        state
            .tokens()
            .all(|token| token.expires_at == NOW.plus(HOUR))
    );
}

#[tokio::test]
async fn administrator_without_an_own_password_cannot_set_the_limit() {
    let head = new_head().await;
    head.set_password("admin", true).await;
    let admin = head.token("admin").await;
    let limit = json!({"max_token_lifetime_seconds": 3600});
    let refused = send(&head, &admin, "PUT", "/policy/web", limit).await;
    refused.problem(422, "INVALID");
    assert_eq!(head.store.read().policy().web.max_token_lifetime, None);
}

#[tokio::test]
async fn limit_shortens_existing_tokens_for_good() {
    let head = new_head().await;
    let (admin, old) = (head.token("admin").await, head.token("alice").await);
    advance(&head, HOUR);
    let young = head.token("alice").await;
    let status = async |token| send(&head, token, "GET", "/whoami", json!({})).await.status;
    let put = async |body| send(&head, &admin, "PUT", "/policy/web", body).await;
    put(json!({"max_token_lifetime_seconds": 59}))
        .await
        .problem(422, "INVALID");
    put(json!({"max_token_lifetime_seconds": 3600}))
        .await
        .expect(200);
    assert_eq!(
        [
            status(&old).await,
            status(&young).await,
            status(&admin).await
        ],
        [401, 200, 200]
    );

    put(json!({})).await.expect(200);
    assert_eq!(head.store.read().policy().web.max_token_lifetime, None);
    advance(&head, HOUR);
    assert_eq!([status(&young).await, status(&admin).await], [401, 401]);
}

#[tokio::test]
async fn client_that_may_not_know_the_limit_does_not_remove_it() {
    let head = new_head().await;
    head.request("admin", "PUT", "/policy/web", LIMIT)
        .await
        .expect(200);
    let policy = head
        .request("admin", "PUT", "/policy/web", "{}")
        .await
        .expect(200);
    assert_eq!(policy["max_token_lifetime_seconds"], 3600);
    assert_eq!(
        head.store.read().policy().web.max_token_lifetime,
        Some(HOUR)
    );
}

#[tokio::test]
async fn new_mail_address_must_be_valid() {
    let head = new_head().await;
    let put = async |body: Value| {
        head.request("admin", "PUT", "/users/cy", &body.to_string())
            .await
    };
    for mail in ["not a mail", "cy", "cy@", "@lab", "cy@lab,dan@lab"] {
        let problem = put(json!({"mail": mail})).await.problem(422, "INVALID");
        assert_eq!(problem.field.as_deref(), Some("mail"));
    }
    put(json!({"mail": "cy@lab"})).await.expect(201);
    head.apply(Command::PutUser(PutUser {
        name: "cy".into(),
        mail: "not a mail".into(),
        ..PutUser::default()
    }))
    .await;
    put(json!({"mail": "not a mail", "disabled": true}))
        .await
        .expect(200);
}
