//! Changes of active jobs: suspension, requeue, time limit, tags, and signals.

use serde_json::{Value, json};

use crate::support::TestHead;

async fn post(head: &TestHead, user: &str, verb: &str, body: Value) -> Value {
    let response = head
        .request(user, "POST", &format!("/jobs:{verb}"), &body.to_string())
        .await;
    response.expect(200)["items"][0].clone()
}

#[tokio::test]
async fn only_own_running_jobs_are_suspended_and_requeued() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    let ids = json!({"ids": [job.0]});
    assert_eq!(
        post(&head, "alice", "suspend", ids.clone()).await["result"],
        "not_running"
    );
    head.start(job).await;
    for (verb, state, reason) in [
        ("suspend", "running", json!("being suspended by alice")),
        ("resume", "running", Value::Null),
        ("requeue", "stopping", json!("requeued by alice")),
    ] {
        assert_eq!(
            post(&head, "bob", verb, ids.clone()).await["result"],
            "not_found"
        );
        assert_eq!(
            post(&head, "alice", verb, ids.clone()).await["result"],
            "updated"
        );
        let shown = head
            .request("alice", "GET", "/jobs/1", "")
            .await
            .expect(200);
        assert_eq!(
            (&shown["state"], &shown["reason"]),
            (&json!(state), &reason)
        );
    }
}

#[tokio::test]
async fn updated_fields_are_shown_and_a_denial_is_explained() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    head.start(job).await;
    let change = json!({"ids": [1], "time_limit_seconds": 90, "nice": 7, "tags": ["late"]});
    assert_eq!(
        post(&head, "alice", "update", change).await["result"],
        "updated"
    );
    let denied = post(
        &head,
        "alice",
        "update",
        json!({"ids": [1], "queue": "other", "nice": 1}),
    )
    .await;
    assert_eq!(
        denied["message"],
        "it cannot change its queue while it is on a node"
    );
    let page = head
        .request("alice", "GET", "/jobs?tag=late", "")
        .await
        .expect(200);
    assert_eq!(page["items"][0]["time_limit_seconds"], 90);
    let shown = head
        .request("alice", "GET", "/jobs/1", "")
        .await
        .expect(200);
    assert_eq!(shown["spec"]["nice"], 7);
}

#[tokio::test]
async fn invalid_values_name_their_field() {
    let head = TestHead::new().await;
    for (path, body, field) in [
        ("/jobs:update", json!({"ids": [1], "nice": -1}), "nice"),
        (
            "/jobs:update",
            json!({"ids": [1], "time_limit_seconds": u64::MAX}),
            "time_limit_seconds",
        ),
        (
            "/jobs:update",
            json!({"ids": [1], "tags": ["a", "\n"]}),
            "tags[1]",
        ),
        ("/jobs:update", json!({"ids": [1], "queue": "a b"}), "queue"),
        (
            "/jobs:suspend",
            json!({"ids": [1], "tasks": "5-1"}),
            "tasks",
        ),
        (
            "/jobs:resume",
            json!({"ids": [1, 2], "tasks": "1"}),
            "tasks",
        ),
        (
            "/jobs:cancel",
            json!({"ids": [1], "signal": "STOP"}),
            "signal",
        ),
        (
            "/jobs",
            json!({"argv": ["true"], "signal": "USR1@x"}),
            "signal",
        ),
        (
            "/jobs",
            json!({"argv": ["true"], "signal": "USR1@60"}),
            "signal",
        ),
    ] {
        let response = head.request("alice", "POST", path, &body.to_string()).await;
        let problem = response.expect(422).to_string();
        assert!(
            problem.contains(&format!("\"{field}\"")),
            "{body}: {problem}"
        );
    }
}
