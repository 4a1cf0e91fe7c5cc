//! Tests of the previews of changes.

use model::store::ReplicatedStore;
use serde_json::{Value, json};

use crate::multi_tenancy::put;
use crate::support::TestHead;
use crate::why::schedule;
use crate::workload::submitted;

/// The ID and the effect of each affected job.
async fn preview(head: &TestHead, kind: &str, name: &str, request: Value) -> String {
    let body = json!({"kind": kind, "name": name, "request": request}).to_string();
    let preview = head
        .request("admin", "POST", "/previews", &body)
        .await
        .expect(200);
    Vec::from_iter(preview["items"].as_array().unwrap().iter().map(|job| {
        assert_eq!(job["reason"].is_string(), job["effect"] == "never");
        format!("{} {}", job["id"], job["effect"].as_str().unwrap())
    }))
    .join(", ")
}

#[tokio::test]
async fn preview_names_the_affected_jobs_and_changes_nothing() {
    let head = TestHead::new().await;
    for (user, cpu) in [("bob", 4), ("alice", 2), ("alice", 2)] {
        submitted(&head, user, json!({"cpu": cpu, "time_limit_seconds": 3600})).await;
        schedule(&head).await;
    }
    head.cached_token("admin").await;
    let records = || {
        let state = head.store.read();
        Vec::from_iter(state.records().map(|key| state.record(&key)))
    };
    let before = records();
    let window = json!({"all_nodes": true, "duration_seconds": 36_000});
    for (kind, name, request, expected) in [
        ("quota", "alice", json!({"cpu": 4}), ""),
        ("quota", "alice", json!({"cpu": 2}), "3 later"),
        ("quota", "alice", json!({"cpu": 1}), "2 never, 3 never"),
        (
            "project",
            "default",
            json!({"open_to_all": true, "quota": {"cpu": 2}}),
            "3 later",
        ),
        (
            "queue",
            "default",
            json!({"stopped": true}),
            "2 never, 3 never",
        ),
        (
            "drain",
            "n1",
            json!({"reason": "", "deadline": "2025-11-24T16:01:00Z"}),
            "2 never, 3 never, 1 preempted",
        ),
        ("reservation", "r", window.clone(), "2 later, 3 later"),
    ] {
        assert_eq!(
            preview(&head, kind, name, request).await,
            expected,
            "{kind}"
        );
    }
    assert!(records() == before);
    put(&head, "/reservations/r", &window).await;
    assert_eq!(
        preview(&head, "reservation", "r", Value::Null).await,
        "2 sooner, 3 sooner"
    );
    head.request(
        "op",
        "POST",
        "/previews",
        r#"{"kind":"quota","name":"alice"}"#,
    )
    .await
    .problem(403, "FORBIDDEN");
}
