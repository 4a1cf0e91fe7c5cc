//! Purged jobs, the retention policy, and a head that lacks the history.

use serde_json::{Value, json};

use crate::support::{TestHead, TestResponse};

async fn submit(head: &TestHead, user: &str, job: Value) -> TestResponse {
    head.request(user, "POST", "/jobs", &job.to_string()).await
}

fn dependent(dependency: &str) -> Value {
    json!({"argv": ["true"], "dependency": dependency})
}

async fn cancel(head: &TestHead, id: &str) -> Value {
    let path = format!("/jobs/{id}/cancel");
    head.request("alice", "POST", &path, "").await.expect(200)
}

#[tokio::test]
async fn only_those_who_could_see_a_job_learn_that_it_is_purged() {
    let head = TestHead::new().await;
    head.run(head.submit("alice").await, 3).await;
    head.store.purge().await;
    for path in ["/jobs/1", "/jobs/1/logs", "/jobs/1/files", "/jobs/1/wait"] {
        let response = head.request("alice", "GET", path, "").await;
        let detail = response.problem(404, "PURGED").detail;
        let expected = "job 1 has been purged from the history; it ended as failed at 20";
        assert!(detail.starts_with(expected), "{detail}");
        let response = head.request("bob", "GET", path, "").await;
        assert_eq!(
            response.problem(404, "NOT_FOUND").detail,
            "there is no job 1"
        );
    }
    assert_eq!(
        cancel(&head, "1").await["items"][0]["result"],
        "already_finished"
    );
    let response = submit(&head, "bob", dependent("afterany:1")).await;
    response.problem(404, "NOT_FOUND");
}

#[tokio::test]
async fn dependency_has_the_same_result_after_its_parent_is_purged() {
    let head = TestHead::new().await;
    head.run(head.submit("alice").await, 0).await;
    head.run(head.submit("alice").await, 1).await;
    submit(&head, "alice", json!({"argv": ["true"], "array": "1-3"}))
        .await
        .expect(201);
    cancel(&head, "3").await;
    let results = async || {
        let mut results = Vec::new();
        let plain = [
            "afterok:1",
            "afterok:2",
            "afternotok:1",
            "afternotok:2",
            "after:1+600",
        ];
        let arrays = ["1-3", "1-4"]
            .map(|array| json!({"argv": ["true"], "array": array, "dependency": "aftercorr:3"}));
        for job in plain.map(dependent).into_iter().chain(arrays) {
            let mut job = submit(&head, "alice", job).await.json();
            if let Some(id) = job["id"].as_u64() {
                let plan = model::command::CommitPlan {
                    evaluate: vec![model::JobId(id)],
                    ..Default::default()
                };
                head.apply(model::Command::CommitPlan(plan)).await;
                let path = format!("/jobs/{id}");
                job = head.request("alice", "GET", &path, "").await.expect(200);
                cancel(&head, &id.to_string()).await;
            }
            results.push(["state", "reason", "message", "detail"].map(|key| job[key].clone()));
        }
        results
    };
    let before = results().await;
    let states: Vec<_> = before
        .iter()
        .map(|it| it[0].as_str().unwrap_or("-"))
        .collect();
    let (waits, fails) = ("pending", "dependency_failed");
    assert_eq!(states, [waits, fails, fails, waits, waits, fails, "-"]);
    head.store.purge().await;
    assert_eq!(results().await, before);
}

#[tokio::test]
async fn purged_task_of_an_active_array_keeps_its_state() {
    let head = TestHead::new().await;
    submit(&head, "alice", json!({"argv": ["true"], "array": "0-3"}))
        .await
        .expect(201);
    head.run(model::JobId(1), 1).await;
    head.store.purge().await;
    let task = head
        .request("alice", "GET", "/jobs/1_0", "")
        .await
        .expect(200);
    assert_eq!(task["state"], "failed");
    assert_eq!(
        task["message"],
        "any attempts have been purged from the history"
    );
    let response = head.request("alice", "GET", "/jobs/1_0/logs", "").await;
    response.problem(404, "PURGED");
}

#[tokio::test]
async fn usage_report_begins_where_the_history_does() {
    let head = TestHead::new().await;
    let since =
        async || head.request("alice", "GET", "/usage", "").await.expect(200)["since"].clone();
    let before = since().await;
    head.store.purge().await;
    assert!(since().await.as_str() > before.as_str());
}

#[tokio::test]
async fn head_without_the_history_sends_clients_to_another() {
    let head = TestHead::new().await;
    head.run(head.submit("alice").await, 0).await;
    head.store.drop_history();
    for path in ["/jobs/1", "/jobs?include_finished=true", "/usage", "/audit"] {
        let response = head.request("admin", "GET", path, "").await;
        response.problem(503, "HISTORY_UNAVAILABLE");
        assert_eq!(response.header("retry-after"), Some("1"), "{path}");
    }
    let response = submit(&head, "alice", dependent("afterok:1")).await;
    response.problem(503, "HISTORY_UNAVAILABLE");
    assert_eq!(head.submit("alice").await.0, 2);
    for path in ["/jobs/2", "/jobs"] {
        head.request("alice", "GET", path, "").await.expect(200);
    }
}

#[tokio::test]
async fn node_is_not_removed_while_others_need_its_history() {
    let head = TestHead::new().await;
    *head.backend.history_source.lock().unwrap() = Some(head.node);
    let response = head.request("admin", "DELETE", "/nodes/n1", "").await;
    assert!(
        response
            .problem(409, "CONFLICT")
            .detail
            .contains("has history")
    );
}

#[tokio::test]
async fn retention_is_validated_and_set_by_administrators() {
    let head = TestHead::new().await;
    let put = async |user, history: &Value| {
        let body = json!({"history": history}).to_string();
        head.request(user, "PUT", "/policy", &body).await
    };
    for (field, value) in [
        ("max_age_seconds", 3_599),
        ("max_bytes", 8_191),
        ("segment_bytes", 0),
        ("segment_bytes", u64::MAX),
    ] {
        let mut history = json!({"segment_bytes": 1_024});
        history[field] = value.into();
        let problem = put("admin", &history).await.problem(422, "INVALID");
        assert_eq!(problem.field, Some(format!("history.{field}")));
    }
    let history = json!({"max_bytes": 8_192, "segment_bytes": 1_024});
    put("alice", &history).await.problem(403, "FORBIDDEN");
    assert_eq!(put("admin", &history).await.expect(200)["history"], history);
}
