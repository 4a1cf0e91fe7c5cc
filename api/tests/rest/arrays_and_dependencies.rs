//! Tasks of arrays; dependencies within a submission, and on jobs of other users.

use serde_json::{Value, json};

use crate::support::TestHead;

fn job(dependency: &str) -> Value {
    json!({"argv": ["true"], "dependency": dependency})
}

#[tokio::test]
async fn foreign_and_unknown_parents_are_rejected_alike() {
    let head = TestHead::new().await;
    head.submit("alice").await;
    head.submit("alice").await;
    head.request("alice", "POST", "/jobs/2/cancel", "")
        .await
        .expect(200);
    for parent in 1..=3 {
        let body = job(&format!("afterany:{parent}")).to_string();
        let problem = head
            .request("bob", "POST", "/jobs", &body)
            .await
            .problem(404, "NOT_FOUND");
        assert_eq!(problem.detail, format!("there is no job {parent}"));
    }
}

#[tokio::test]
async fn job_of_a_batch_depends_on_earlier_ones_only() {
    let head = TestHead::new().await;
    head.submit("alice").await;
    for (first, status) in [("afterok:@1", 422), ("afterok:@0", 422), ("afterok:1", 201)] {
        let body = json!({"jobs": [job(first), job("afterok:@0")]}).to_string();
        head.request("alice", "POST", "/jobs:batch", &body)
            .await
            .expect(status);
    }
    let second = head
        .request("alice", "GET", "/jobs/3", "")
        .await
        .expect(200);
    assert_eq!(second["reason"], "waiting for afterok:2");
}

#[tokio::test]
async fn cancelling_a_task_again_is_no_error() {
    let head = TestHead::new().await;
    let body = r#"{"argv":["true"],"array":"1-3"}"#;
    head.request("alice", "POST", "/jobs", body)
        .await
        .expect(201);
    for expected in ["cancelled", "already_finished"] {
        let response = head.request("alice", "POST", "/jobs/1_2/cancel", "").await;
        assert_eq!(response.expect(200)["items"][0]["result"], expected);
    }
    for (user, task) in [("bob", "1_2"), ("bob", "1_3"), ("alice", "1_4")] {
        let path = format!("/jobs/{task}/cancel");
        head.request(user, "POST", &path, "")
            .await
            .problem(404, "NOT_FOUND");
    }
}

#[tokio::test]
async fn empty_entries_and_expanding_batches_are_rejected() {
    let head = TestHead::new().await;
    for (job, count, expected) in [
        (
            json!({"argv": ["true"], "entries": []}),
            1,
            "at least one entry",
        ),
        (
            json!({"argv": ["true"], "array": "0-1990:2,1"}),
            200,
            "ranges of indices",
        ),
    ] {
        let body = json!({"jobs": vec![job; count]}).to_string();
        let response = head.request("alice", "POST", "/jobs:batch", &body).await;
        let text = String::from_utf8_lossy(&response.body);
        assert!(
            response.status.is_client_error() && text.contains(expected),
            "{text}"
        );
    }
}

#[tokio::test]
async fn brief_view_of_an_array_has_only_counts() {
    let head = TestHead::new().await;
    let body = r#"{"argv":["true"],"array":"1-100000000"}"#;
    let submitted = head.request("alice", "POST", "/jobs", body).await;
    submitted.expect(201);
    let job = head.request("alice", "GET", "/jobs/1?brief=true", "");
    let job = job.await.expect(200);
    let states = json!([{"state": "pending", "count": 100_000_000}]);
    assert_eq!(
        (&job["array"]["states"], &job["spec"]),
        (&states, &Value::Null)
    );
}

#[tokio::test]
async fn begin_delay_is_limited_and_excludes_a_time() {
    let head = TestHead::new().await;
    for (delay, at, status) in [
        (u64::MAX, None, 422),
        (60, Some("2030-01-01T00:00:00Z"), 422),
        (60, None, 201),
    ] {
        let body = json!({"argv": ["true"], "begin_delay_seconds": delay, "begin_at": at});
        let response = head
            .request("alice", "POST", "/jobs", &body.to_string())
            .await;
        response.expect(status);
    }
    let job = head
        .request("alice", "GET", "/jobs/1", "")
        .await
        .expect(200);
    let (begin, submitted) = (&job["spec"]["begin_at"], &job["submitted_at"]);
    assert!(begin.as_str() > submitted.as_str(), "{job}");
}
