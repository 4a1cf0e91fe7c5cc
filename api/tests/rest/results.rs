//! Progress, summaries and results of jobs, and their inputs and outputs in requests.

use model::files::results::Results;
use model::jobs::assignment::{AttemptEvent, ExitReport};
use model::jobs::attempt::{ExitStatus, Outcome, Usage};
use serde_json::{Value, json};

use crate::support::{NOW, TestHead};

async fn get(head: &TestHead, path: &str) -> Value {
    head.request("alice", "GET", path, "").await.expect(200)
}

fn set_file(head: &TestHead, path: &str, content: &str) {
    *head.backend.files.files.lock().unwrap() = Ok([(path.into(), content.into())].into());
}

async fn finish_with(head: &TestHead, json: &str) {
    let job = head.submit("alice").await;
    head.start(job).await;
    let report = ExitReport {
        start_info: None,
        exited_at: NOW,
        outcome: Outcome::Succeeded,
        status: ExitStatus::default(),
        usage: Usage::default(),
        message: String::new(),
        results: Some(Box::new(Results {
            json: json.into(),
            ..Results::default()
        })),
        not_started: None,
    };
    head.report(job, AttemptEvent::Exited(report)).await;
}

#[tokio::test]
async fn last_valid_line_is_the_progress() {
    let head = TestHead::new().await;
    head.start(head.submit("alice").await).await;
    assert_eq!(get(&head, "/jobs/1/progress").await, json!({}));
    let cut_line = format!("{}1\n", "0".repeat(5_000));
    for (content, expected) in [
        (
            "0.1 a\n0.5 two words\n",
            json!({"fraction": 0.5, "text": "two words"}),
        ),
        ("10%\r25%", json!({"fraction": 0.25})),
        (
            "3/4 \x1b[2Jx\n2\n-1\nNaN\n0/0\nx\n",
            json!({"fraction": 0.75, "text": "[2Jx"}),
        ),
        ("", json!({})),
        (&cut_line, json!({})),
    ] {
        set_file(&head, "work/.go-progress", content);
        assert_eq!(
            get(&head, "/jobs/1/progress").await,
            expected,
            "{content:?}"
        );
    }
    let response = head.request("bob", "GET", "/jobs/1/progress", "").await;
    response.problem(404, "NOT_FOUND");
}

#[tokio::test]
async fn summary_is_truncated_and_has_no_control_characters() {
    let head = TestHead::new().await;
    head.start(head.submit("alice").await).await;
    set_file(
        &head,
        "work/.go-summary.md",
        &format!("#\x1b\u{9b}\r\n{}", "x".repeat(70_000)),
    );
    let summary = get(&head, "/jobs/1/summary").await;
    let markdown = format!("#\n{}", "x".repeat((64 << 10) - 6));
    assert_eq!(summary, json!({"markdown": markdown, "truncated": true}));
}

#[tokio::test]
async fn results_are_filtered_and_invalid_ones_of_a_node_are_dropped() {
    let head = TestHead::new().await;
    let deep = format!(r#"{{"auc":1,"a":{}{}}}"#, "[".repeat(125), "]".repeat(125));
    let long = format!(r#"{{"auc":1,"a":"{}"}}"#, "x".repeat(3_000));
    for json in [
        r#"{"auc":0.95}"#,
        r#"{"auc":0.5}"#,
        &deep,
        &long,
        "{",
        "[1]",
    ] {
        finish_with(&head, json).await;
    }
    head.submit("alice").await;
    let page = get(&head, "/jobs?where=result.auc%3E0.9").await;
    let found: Vec<_> = page["items"].as_array().unwrap().iter().collect();
    assert_eq!(found.len(), 1, "{page}");
    assert_eq!(found[0]["result"], json!({"auc": 0.95}));
    for job in 3..=6 {
        assert_eq!(
            get(&head, &format!("/jobs/{job}")).await.get("result"),
            None
        );
    }
    let response = head.request("alice", "GET", "/jobs?where=auc", "").await;
    assert_eq!(response.expect(422)["field"], "where");
}

#[tokio::test]
async fn errors_of_inputs_and_outputs_name_their_field() {
    let head = TestHead::new().await;
    let many = vec![json!({"source": "a/b"}); model::limits::JOB_INPUTS_MAX + 1];
    for (list, entries, field) in [
        (
            "inputs",
            json!([{"source": "a/b"}, {"source": "file:///etc/passwd"}]),
            "inputs[1]",
        ),
        ("inputs", json!(many), "inputs"),
        (
            "outputs",
            json!([{"path": "a", "destination": "missing/a"}]),
            "outputs",
        ),
    ] {
        let body = json!({"argv": ["true"], list: entries}).to_string();
        let problem = head
            .request("alice", "POST", "/jobs", &body)
            .await
            .expect(422);
        assert_eq!(problem["field"], field, "{problem}");
    }
}
