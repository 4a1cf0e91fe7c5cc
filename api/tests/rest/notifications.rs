//! The policy for notifications, the keys of webhooks, and the recipients of jobs.

use model::JobId;
use model::command::Command;
use model::notifications::{DeliveryFailure, UpdateNotifications};
use model::store::ReplicatedStore;
use model::users::UserName;
use serde_json::{Value, json};

use crate::support::{TestHead, TestResponse};

async fn put(head: &TestHead, policy: &Value) -> TestResponse {
    let body = json!({"notifications": policy}).to_string();
    head.request("admin", "PUT", "/policy", &body).await
}

async fn submit(head: &TestHead, mut job: Value) -> TestResponse {
    job["argv"] = json!(["true"]);
    let body = job.to_string();
    head.request("alice", "POST", "/jobs", &body).await
}

#[tokio::test]
async fn smtp_password_is_not_shown_and_stays_with_its_server() {
    let head = TestHead::new().await;
    let smtp = json!({"host": "mx", "from": "jobs@lab", "login": "jobs", "password": "hunter2"});
    let shown = put(&head, &json!({"smtp": smtp})).await.expect(200);
    assert!(!shown.to_string().contains("hunter2") && !head.store.dump().contains("hunter2"));
    let stored = || head.store.read().policy().notifications.clone();
    let before = stored();
    put(&head, &shown["notifications"]).await.expect(200);
    assert_eq!(stored(), before);
    for (field, value) in [
        ("host", "evil"),
        ("security", "none"),
        ("from", "a@b\r\nBcc: c@d"),
    ] {
        let mut changed = shown["notifications"].clone();
        changed["smtp"][field] = value.into();
        put(&head, &changed).await.expect(422);
    }
    for user in ["alice", "op"] {
        let policy = head.request(user, "GET", "/policy", "").await.expect(200);
        assert_eq!(policy["notifications"], Value::Null);
    }
}

#[tokio::test]
async fn webhook_needs_a_key_and_defaults_to_the_end() {
    let head = TestHead::new().await;
    let policy = json!({"webhook_access": {"everyone": true}});
    put(&head, &policy).await.expect(200);
    let key = "c2VjcmV0".repeat(4);
    for (value, status) in [
        ("whsec_c2VjcmV0", 422),
        (&key, 422),
        (&format!("whsec_{key}\n"), 201),
    ] {
        let body = json!({"value": value, "webhook": "https://chat.org/a"}).to_string();
        let response = head.request("alice", "PUT", "/secrets/chat", &body).await;
        assert!(!response.expect(status).to_string().contains("c2VjcmV0"));
    }
    submit(&head, json!({"webhook": "chat"})).await.expect(201);
    let job = head
        .request("alice", "GET", "/jobs/1", "")
        .await
        .expect(200);
    assert_eq!(job["spec"]["notify"], json!(["end"]));
    let body = job["spec"].to_string();
    head.request("bob", "POST", "/jobs", &body)
        .await
        .expect(422);
}

#[tokio::test]
async fn address_cannot_carry_headers() {
    let head = TestHead::new().await;
    let policy = json!({"smtp": {"host": "mx", "from": "jobs@lab"}, "mail_domains": ["lab"]});
    put(&head, &policy).await.expect(200);
    for (address, status) in [
        ("a@lab\r\nBcc: eve@evil.org", 422),
        ("eve@evil.org\r\nCc: a@lab", 422),
        ("\"eve@evil.org\"@lab", 422),
        ("eve@evil.org", 403),
        ("a.b+c@lab", 201),
    ] {
        let response = submit(&head, json!({"mail_user": address})).await;
        response.expect(status);
    }
}

#[tokio::test]
async fn only_the_owner_and_operators_see_delivery_failures() {
    let head = TestHead::new().await;
    let policy = json!({"smtp": {"host": "mx", "from": "jobs@lab"}, "mail_domains": ["lab"]});
    put(&head, &policy).await.expect(200);
    let shared = json!({"members": ["alice", "bob"], "jobs_shared": true}).to_string();
    let created = head.request("admin", "PUT", "/projects/lab", &shared).await;
    created.expect(201);
    let job = json!({"project": "lab", "mail_user": "a@lab"});
    submit(&head, job).await.expect(201);
    head.run(JobId(1), 0).await;
    let alice = UserName("alice".into());
    let outbox = || {
        let state = head.store.read();
        let outbox = state.outboxes_of(&alice).next();
        outbox.unwrap().clone()
    };
    let key = (alice.clone(), outbox().recipient.key());
    let advance = UpdateNotifications {
        outboxes: vec![(key.clone(), None)],
        ..UpdateNotifications::default()
    };
    head.apply(Command::UpdateNotifications(advance)).await;
    let failure = DeliveryFailure {
        message: outbox().message.unwrap().id,
        reason: "550 mailbox is full".into(),
        is_dropped: false,
    };
    let fail = UpdateNotifications {
        failures: vec![(key, failure)],
        ..UpdateNotifications::default()
    };
    head.apply(Command::UpdateNotifications(fail)).await;
    for (user, is_shown) in [("alice", true), ("op", true), ("bob", false)] {
        let job = head.request(user, "GET", "/jobs/1", "").await.expect(200);
        assert_eq!(job.to_string().contains("mailbox"), is_shown, "{user}");
    }
}
