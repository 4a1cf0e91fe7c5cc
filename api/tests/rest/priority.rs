//! Tests of the priority of a job, and of the report on fair share.

use model::{JobId, Millis};
use serde_json::{Value, json};

use crate::multi_tenancy::{put, submit};
use crate::support::{NOW, TestHead};
use crate::why::{get, set_policy};

const DAY_MS: u64 = 86_400_000;

/// The rows that a user sees, as `project/user`.
async fn rows(head: &TestHead, user: &str) -> String {
    let report = get(head, user, "/fairshare").await;
    let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
    let rows = report["items"].as_array().unwrap().iter();
    let rows = rows.map(|row| format!("{}/{}", text(&row["project"]), text(&row["user"])));
    rows.collect::<Vec<_>>().join(" ")
}

#[tokio::test]
async fn priority_is_explained_for_each_policy() {
    let head = TestHead::new().await;
    submit(&head, "alice", json!({"nice": 30}))
        .await
        .expect(201);
    let priority = get(&head, "alice", "/jobs/1/priority").await;
    let size = json!({"name": "size", "value": 0.25, "weight": 100, "points": 25.0});
    assert_eq!(priority["factors"][2], size);
    assert_eq!(
        priority["points"],
        10_000.0 + 25.0 + 5_000.0 + 5_000.0 - 30.0
    );

    set_policy(&head, "exec:/opt/policy").await;
    let mut fallback = priority;
    fallback["is_fallback"] = json!(true);
    assert_eq!(get(&head, "alice", "/jobs/1/priority").await, fallback);
    set_policy(&head, "fairshare-original").await;
    assert!(get(&head, "alice", "/jobs/1/priority").await["ticket_share"].is_f64());
    set_policy(&head, "fifo").await;
    let fifo = json!({"policy": "fifo", "is_fallback": false, "nice": 30});
    assert_eq!(get(&head, "alice", "/jobs/1/priority").await, fifo);
    assert_eq!(get(&head, "alice", "/fairshare").await["is_used"], false);

    head.run(JobId(1), 0).await;
    let finished = head.request("alice", "GET", "/jobs/1/priority", "").await;
    finished.problem(409, "CONFLICT");
}

#[tokio::test]
async fn fair_share_shows_other_users_only_to_managers_and_operators() {
    let head = TestHead::new().await;
    let lab = json!({"managers": ["alice"], "members": ["bob"], "shares": 3});
    put(&head, "/projects/lab", &lab).await;
    put(&head, "/projects/secret", &json!({"members": ["bob"]})).await;
    submit(&head, "alice", json!({"project": "lab"}))
        .await
        .expect(201);
    for project in ["lab", "secret", "default"] {
        submit(&head, "bob", json!({"project": project}))
            .await
            .expect(201);
    }
    head.start(JobId(1)).await;
    head.start(JobId(3)).await;
    assert_eq!(
        rows(&head, "alice").await,
        "default/ default/alice lab/ lab/alice lab/bob"
    );
    assert_eq!(
        rows(&head, "bob").await,
        "default/ default/bob lab/ lab/bob secret/ secret/bob"
    );
    let all = "default/ default/bob default/op lab/ lab/alice lab/bob secret/ secret/bob";
    assert_eq!(rows(&head, "op").await, all);
    let lab = &get(&head, "bob", "/fairshare?project=lab").await["items"];
    assert_eq!(
        (&lab[0]["shares"], &lab[0]["running"]["cpu"]),
        (&json!(3), &json!(1.0))
    );
    assert_eq!(
        (&lab[0]["entitled"], &lab[1]["entitled"]),
        (&json!(1.0), &json!(0.5))
    );

    put(&head, "/projects/secret", &json!({"members": []})).await;
    assert!(rows(&head, "bob").await.ends_with("lab/bob secret/bob"));
    for project in ["secret", "absent"] {
        let path = format!("/fairshare?project={project}");
        head.request("alice", "GET", &path, "")
            .await
            .problem(404, "NOT_FOUND");
    }
}

#[tokio::test]
async fn usage_counts_while_it_runs_and_fades_without_a_jump() {
    let head = TestHead::new().await;
    submit(&head, "alice", json!({"cpu": 4})).await.expect(201);
    head.start(JobId(1)).await;
    let average = async || {
        let report = get(&head, "alice", "/fairshare").await;
        report["items"][1]["average"]["cpu"].as_f64().unwrap()
    };
    let go_to =
        |day: u32| *head.backend.now.lock().unwrap() = NOW.plus(Millis(u64::from(day) * DAY_MS));
    go_to(7);
    head.store.skip_time(7 * DAY_MS);
    assert!((average().await - 2.0).abs() < 0.01);
    head.report_exit(JobId(1), 0).await;
    for day in 1..=14 {
        go_to(7 + day);
        let (actual, expected) = (average().await, 2.0 * 0.5_f64.powf(f64::from(day) / 7.0));
        assert!((actual - expected).abs() < 0.01, "day {day}: {actual}");
    }
}
