//! Tests of logins through an identity provider, here a shell script. The providers themselves are
//! tested in the package `identity`.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use axum::http::Request;
use serde_json::{Value, json};

use crate::support::{TestHead, TestResponse, request};

/// The provider's program. It knows `ada` with the password `enigma`, and `eve`, whom it reports as
/// root. The file `mode` beside it makes it fail (`broken`) or forget `ada` (`removed`).
const PROGRAM: &str = r#"#!/bin/sh
read -r request
case $(cat "$(dirname "$0")/mode") in
    broken) exit 1 ;;
    removed) echo '{"status":"unknown"}'; exit ;;
esac
account='{"login":"ada","uid":4001,"gid":4002,"groups":[4003],"home":"/home/ada"}'
case $request in
    *'"authenticate"'*'"eve"'*)
        echo '{"status":"granted","account":{"login":"eve","uid":0,"gid":0}}' ;;
    *'"authenticate"'*'"ada"'*'"enigma"'*) echo "{\"status\":\"granted\",\"account\":$account}" ;;
    *'"authenticate"'*) echo '{"status":"denied"}' ;;
    *'"ada"'*) echo "{\"status\":\"granted\",\"account\":$account}" ;;
    *) echo '{"status":"unknown"}' ;;
esac
"#;

struct Fixture {
    head: TestHead,
    dir: tempfile::TempDir,
}

impl Fixture {
    async fn new() -> Fixture {
        let dir = tempfile::tempdir().unwrap();
        let program = dir.path().join("accounts");
        std::fs::write(&program, PROGRAM).unwrap();
        std::fs::set_permissions(&program, PermissionsExt::from_mode(0o755)).unwrap();
        let fixture = Fixture {
            head: TestHead::new().await,
            dir,
        };
        fixture.set_mode("ok");
        let settings = json!({"kind": "exec", "command": [path(&program)], "cache_ttl_ms": 0});
        let body = json!({"settings": settings}).to_string();
        let saved = fixture
            .head
            .request("admin", "PUT", "/identity-providers/site", &body)
            .await;
        assert_eq!(saved.expect(201)["cache_ttl_seconds"], 1);
        fixture
    }

    fn set_mode(&self, mode: &str) {
        std::fs::write(self.dir.path().join("mode"), mode).unwrap();
    }

    async fn login(&self, user: &str, password: &str) -> TestResponse {
        let body = json!({"user": user, "password": password}).to_string();
        let http_request = request("POST", "/login").body(body.into()).unwrap();
        self.head.send(http_request).await
    }

    async fn whoami(&self, token: &Value) -> TestResponse {
        let bearer = format!("Bearer {}", token.as_str().unwrap());
        let http_request: Request<_> = request("GET", "/whoami")
            .header("Authorization", bearer)
            .body("".into())
            .unwrap();
        self.head.send(http_request).await
    }
}

fn path(path: &Path) -> String {
    path.to_string_lossy().into_owned()
}

#[tokio::test]
async fn login_creates_an_account_with_the_ids_of_the_provider() {
    let fixture = Fixture::new().await;
    let created = fixture.login("ada", "enigma").await.expect(200);
    let response = fixture.whoami(&created["token"]).await.expect(200);
    let user = &response["user"];
    assert_eq!(
        (&user["uid"], &user["gid"], &user["groups"]),
        (&json!(4001), &json!(4002), &json!([4003]))
    );
    assert_eq!(
        (&user["identity_provider"], &user["home"]),
        (&json!("site"), &json!("/home/ada"))
    );
    assert_eq!(user["has_password"], false);
    for (user, password) in [
        ("ada", "wrong"),
        ("ada", ""),
        ("bertha", "enigma"),
        ("ADA", "enigma"),
    ] {
        fixture
            .login(user, password)
            .await
            .problem(401, "BAD_CREDENTIALS");
    }
    // An account with user id 0 is rejected.
    fixture
        .login("eve", "enigma")
        .await
        .problem(403, "FORBIDDEN");
    let body = json!({"password": "12345678"}).to_string();
    let rejected = fixture
        .head
        .request("admin", "PUT", "/users/ada/password", &body)
        .await;
    rejected.problem(403, "FORBIDDEN");
}

#[tokio::test]
async fn local_account_takes_precedence_over_the_provider() {
    let fixture = Fixture::new().await;
    // If the provider were request, the login would fail with 503.
    fixture.set_mode("broken");
    fixture
        .login("alice", "wrong")
        .await
        .problem(401, "BAD_CREDENTIALS");
    fixture
        .login("alice", crate::support::PASSWORD)
        .await
        .expect(200);
}

#[tokio::test]
async fn unavailable_provider_rejects_logins_and_tokens() {
    let fixture = Fixture::new().await;
    let created = fixture.login("ada", "enigma").await.expect(200);
    fixture.set_mode("broken");
    // The cached account is valid for one second.
    let rejected = loop {
        let response = fixture.whoami(&created["token"]).await;
        if response.status != 200 {
            break response;
        }
        tokio::task::yield_now().await;
    };
    rejected.problem(503, "OVERLOADED");
    assert!(rejected.header("retry-after").is_some());
    fixture
        .login("ada", "enigma")
        .await
        .problem(503, "OVERLOADED");
    fixture.set_mode("ok");
    fixture.whoami(&created["token"]).await.expect(200);
}

#[tokio::test]
async fn account_removed_at_the_provider_invalidates_its_tokens() {
    let fixture = Fixture::new().await;
    let created = fixture.login("ada", "enigma").await.expect(200);
    fixture.set_mode("removed");
    while fixture.whoami(&created["token"]).await.status == 200 {
        tokio::task::yield_now().await;
    }
    fixture
        .whoami(&created["token"])
        .await
        .problem(401, "UNAUTHENTICATED");
    fixture
        .head
        .request("admin", "DELETE", "/identity-providers/site", "")
        .await
        .expect(204);
    fixture.set_mode("ok");
    fixture
        .whoami(&created["token"])
        .await
        .problem(401, "UNAUTHENTICATED");
    fixture
        .login("ada", "enigma")
        .await
        .problem(401, "BAD_CREDENTIALS");
}

#[tokio::test]
async fn invalid_provider_settings_are_rejected() {
    let fixture = Fixture::new().await;
    for settings in [
        json!({}),
        json!({"kind": "nis"}),
        json!({"kind": "exec", "command": []}),
        json!({"kind": "exec", "command": ["/bin/true"], "shell": true}),
        json!({"kind": "exec", "command": ["relative"]}),
    ] {
        let body = json!({ "settings": settings }).to_string();
        let rejected = fixture
            .head
            .request("admin", "PUT", "/identity-providers/site", &body)
            .await;
        assert_eq!(
            rejected.problem(422, "INVALID").field.as_deref(),
            Some("settings")
        );
    }
    // Programs take no secret.
    let settings = json!({"kind": "exec", "command": ["/bin/true"]});
    let body = json!({"settings": settings, "secret": "hush"}).to_string();
    let rejected = fixture
        .head
        .request("admin", "PUT", "/identity-providers/site", &body)
        .await;
    rejected.problem(422, "INVALID");
    let body = json!({"login": "ada"}).to_string();
    let found = fixture
        .head
        .request("admin", "POST", "/identity-providers/site/test", &body)
        .await;
    assert_eq!(found.expect(200)["uid"], 4001);
}

#[tokio::test]
async fn authenticating_a_token_proposes_nothing() {
    let fixture = Fixture::new().await;
    let created = fixture.login("ada", "enigma").await.expect(200);
    let before = fixture.head.store.proposals();
    // As long as the account is unchanged, no quorum is needed.
    fixture
        .head
        .store
        .fail(Some(model::store::StoreError::NoLeader), None);
    fixture.whoami(&created["token"]).await.expect(200);
    assert_eq!(fixture.head.store.proposals(), before);
}

#[tokio::test]
async fn unavailable_provider_does_not_count_as_a_failed_login() {
    let fixture = Fixture::new().await;
    fixture.set_mode("broken");
    for _ in 0..3 * api::limits::LOGIN_BACKOFF_THRESHOLD {
        fixture
            .login("ada", "enigma")
            .await
            .problem(503, "OVERLOADED");
    }
    fixture.set_mode("ok");
    fixture.login("ada", "enigma").await.expect(200);
}

#[tokio::test]
async fn provider_test_bypasses_the_cache() {
    let fixture = Fixture::new().await;
    fixture.login("ada", "enigma").await.expect(200);
    fixture.set_mode("removed");
    let body = json!({"login": "ada"}).to_string();
    let path = "/identity-providers/site/test";
    let found = fixture.head.request("admin", "POST", path, &body).await;
    assert_eq!(found.expect(200)["found"], false);
}

#[tokio::test]
async fn open_stream_outlives_the_cached_account() {
    let fixture = Fixture::new().await;
    let created = fixture.login("ada", "enigma").await.expect(200);
    let token = created["token"].as_str().unwrap();
    let job = json!({"argv": ["true"], "image": "a"}).to_string();
    let submit = request("POST", "/jobs").header("Authorization", format!("Bearer {token}"));
    let created = fixture.head.send(submit.body(job.into()).unwrap()).await;
    let id = model::JobId(created.expect(201)["id"].as_u64().unwrap());
    fixture.head.start(id).await;
    let (sender, receiver) = tokio::sync::mpsc::channel(1);
    *fixture.head.backend.follow.lock().unwrap() = Some(receiver);
    let path = format!("/jobs/{id}/logs?follow=true");
    let mut stream = fixture.head.open_as(token, &path).await;
    tokio::time::pause();
    for minute in 1..5 {
        tokio::time::sleep(std::time::Duration::from_secs(60)).await;
        let now = crate::support::NOW.plus(model::Millis::seconds(60 * minute));
        *fixture.head.backend.now.lock().unwrap() = now;
        sender.send(Ok("a".into())).await.unwrap();
        assert_eq!(stream.chunk().await.unwrap().unwrap(), b"a");
    }
}

#[tokio::test]
async fn guessing_is_throttled_while_a_later_provider_is_unavailable() {
    let (fixture, broken) = (Fixture::new().await, Fixture::new().await);
    broken.set_mode("broken");
    let command = [path(&broken.dir.path().join("accounts"))];
    let body = json!({"settings": {"kind": "exec", "command": command}}).to_string();
    let saved = fixture
        .head
        .request("admin", "PUT", "/identity-providers/zone", &body);
    saved.await.expect(201);
    for _ in 0..20 {
        if fixture.login("ada", "wrong").await.status == 429 {
            return;
        }
    }
    panic!("no login was throttled");
}

#[tokio::test]
async fn schedule_waits_for_the_provider_and_ends_with_the_account() {
    let fixture = Fixture::new().await;
    let head = &fixture.head;
    fixture.login("ada", "enigma").await.expect(200);
    crate::schedules::create(head, "ada", "0 2 * * *", "UTC", "allow").await;
    let runs_after = async |mode, time| {
        fixture.set_mode(mode);
        crate::schedules::tick(head, time).await;
        fixture.set_mode("ok");
        head.request("ada", "GET", "/schedules/s", "")
            .await
            .expect(200)["runs"]
            .clone()
    };
    let runs = runs_after("broken", "2025-11-25T02:00Z").await;
    assert_eq!(
        runs[0]["reason"],
        "postponed: identity provider site is unavailable"
    );
    let late = json!([{"due_at": "2025-11-25T02:00:00.000Z", "job": 1, "state": "pending"}]);
    assert_eq!(runs_after("ok", "2025-11-25T02:01Z").await, late);
    let runs = runs_after("removed", "2025-11-26T02:00Z").await;
    assert_eq!(
        runs[0]["reason"],
        "skipped: the identity provider no longer has the account"
    );
}
