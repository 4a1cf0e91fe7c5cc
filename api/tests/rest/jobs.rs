//! Tests of the job lifecycle over the API: submit, show, wait and cancel.

use axum::body::Body;
use model::Bytes;
use model::cluster::policy::{JobPolicy, QuotaExceededAction};
use model::command::{Command, CommitPlan};
use model::jobs::attempt::Usage;
use model::projects::quota::Quota;
use model::store::ReplicatedStore;
use serde_json::{Value, json};

use crate::support::{TestHead, request};

#[tokio::test]
async fn submitted_job_is_shown_with_defaults_filled_in() {
    let head = TestHead::new().await;
    let requested = json!({
        "name": "align", "tags": ["phage"], "image": "debian:12", "pull": "always",
        "script": "#!/bin/sh\nbowtie2 \"$@\"\n", "args": ["-x", "a b"], "env": {"A": "1"},
        "cpu": 1.5, "memory_bytes": 536_870_912, "time_limit_seconds": 60,
        "grace_period_seconds": 5, "requeue": true, "volumes": [], "nice": 10,
        "gpus": 2, "gpu_model": "a100",
        "retry": "3:node,oom,exit=75", "retry_delay_seconds": 7, "retry_memory_factor": 1.5,
        "retry_memory_max_bytes": 1_073_741_824,
    });
    let token = head.token("alice").await;
    let post = request("POST", "/jobs").header("Authorization", format!("Bearer {token}"));
    let response = head
        .send(post.body(requested.to_string().into()).unwrap())
        .await;
    assert_eq!(response.header("location"), Some("/api/v1/jobs/1"));
    let created = response.expect(201);
    assert_eq!(
        created,
        json!({"id": 1, "name": "align", "replayed": false})
    );
    let response = head.request("alice", "GET", "/jobs/1", "").await;
    assert_eq!(
        response.header("godocker-index").unwrap().parse(),
        Ok(head.store.applied().0)
    );
    assert_eq!(response.header("godocker-stale"), None);
    let job = response.expect(200);
    let mut spec = requested.clone();
    let fields = spec.as_object_mut().unwrap();
    fields.remove("volumes");
    // Omitted fields are shown with their defaults.
    let defaults = json!({"project": "default", "queue": "default", "network": "none"});
    fields.extend(defaults.as_object().unwrap().clone());
    assert_eq!(job["spec"], spec);
    assert_eq!(
        (&job["state"], &job["owner"]),
        (&json!("pending"), &json!("alice"))
    );
    assert_eq!(job["submitted_at"], "2025-11-24T16:00:00.000Z");
    let repeated = head
        .request("alice", "POST", "/jobs", &job["spec"].to_string())
        .await
        .expect(201);
    assert_eq!(repeated["id"], 2);
}

#[tokio::test]
async fn idempotency_key_returns_the_existing_job() {
    let head = TestHead::new().await;
    let token = head.token("alice").await;
    let bob = head.token("bob").await;
    let post = |token: &str, body: &'static str| {
        let post = request("POST", "/jobs").header("Authorization", format!("Bearer {token}"));
        post.header("Idempotency-Key", "k1")
            .body(Body::from(body))
            .unwrap()
    };
    let first = head
        .send(post(&token, r#"{"argv":["true"],"cpu":1}"#))
        .await
        .expect(201);
    // The same request with other spacing and field order.
    let repeated = head
        .send(post(&token, r#" {"cpu":1.0, "argv":["true"]}"#))
        .await;
    assert_eq!(repeated.header("location"), Some("/api/v1/jobs/1"));
    let repeated = repeated.expect(200);
    assert_eq!(
        (&repeated["id"], &repeated["replayed"]),
        (&first["id"], &json!(true))
    );
    let other = head
        .send(post(&bob, r#"{"argv":["true"],"cpu":1}"#))
        .await
        .expect(201);
    assert_eq!(
        other["id"], 2,
        "idempotency keys must be separate for each user"
    );
    assert_eq!(head.store.read().active_jobs(), 2);
}

#[tokio::test]
async fn batch_with_an_invalid_job_is_rejected_as_a_whole() {
    let head = TestHead::new().await;
    let body = r#"{"jobs":[{"argv":["a"]},{"argv":["b"]},{"argv":["c"]}]}"#;
    let created = head
        .request("alice", "POST", "/jobs:batch", body)
        .await
        .expect(201);
    assert_eq!(created, json!({"first": 1, "count": 3, "replayed": false}));
    let body = r#"{"jobs":[{"argv":["a"]},{"argv":["b"],"volumes":[{"name":"none"}]}]}"#;
    let rejected = head.request("alice", "POST", "/jobs:batch", body).await;
    let problem = rejected.problem(422, "REFERENCE_NOT_FOUND");
    assert_eq!(problem.field.as_deref(), Some("jobs[1].volumes[0].name"));
    assert_eq!(head.store.read().active_jobs(), 3);
}

#[tokio::test]
async fn job_shows_each_state_of_its_life() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    let show = async || {
        head.request("alice", "GET", "/jobs/1", "")
            .await
            .expect(200)
    };
    assert_eq!(show().await["state"], "pending");
    head.place(job).await;
    let placed = show().await;
    assert_eq!(
        (&placed["state"], &placed["node"]),
        (&json!("starting"), &json!("n1"))
    );
    head.report_start(job).await;
    let running = show().await;
    assert_eq!(
        (&running["state"], &running["attempt"]),
        (&json!("running"), &json!("1_0#1"))
    );
    assert_eq!(running["attempts"][0]["image_digest"], "sha256:1");
    head.report_exit(job, 3).await;
    let finished = show().await;
    assert_eq!(
        (&finished["state"], &finished["exit_code"]),
        (&json!("failed"), &json!(3))
    );
    assert_eq!(finished["usage"]["cpu_seconds"], 1.5);
    assert_eq!(finished["usage"]["memory_peak_bytes"], 5);
    assert_eq!(finished["finished_at"], "2025-11-24T16:00:00.000Z");
}

#[tokio::test]
async fn unsatisfiable_job_shows_its_pending_reason() {
    let head = TestHead::new().await;
    let body = r#"{"argv":["true"],"image":"debian:12","cpu":64}"#;
    head.request("alice", "POST", "/jobs", body)
        .await
        .expect(201);
    for path in ["/jobs/1", "/jobs"] {
        let shown = head.request("alice", "GET", path, "").await.expect(200);
        let job = if path == "/jobs" {
            &shown["items"][0]
        } else {
            &shown
        };
        let reason = job["reason"].as_str().unwrap();
        assert!(reason.contains("64") || reason.contains("cpu"), "{reason}");
        assert_eq!(job["reason_code"], "Unsatisfiable");
    }
}

#[tokio::test]
async fn cancel_ends_a_pending_job_and_stops_a_running_one() {
    let head = TestHead::new().await;
    let (pending, running) = (head.submit("alice").await, head.submit("alice").await);
    head.start(running).await;
    let body = r#"{"reason":"wrong reads","grace_period_seconds":7}"#;
    let path = format!("/jobs/{running}/cancel");
    let response = head.request("alice", "POST", &path, body).await.expect(200);
    assert_eq!(
        response["items"][0],
        json!({"id": running.0, "result": "stopping"})
    );
    let shown = head
        .request("alice", "GET", "/jobs/2", "")
        .await
        .expect(200);
    assert_eq!(
        (&shown["state"], &shown["cancel"]["by"]),
        (&json!("stopping"), &json!("alice"))
    );
    assert_eq!(shown["cancel"]["reason"], "wrong reads");
    let path = format!("/jobs/{pending}/cancel");
    for result in ["cancelled", "already_finished"] {
        let response = head.request("alice", "POST", &path, "").await.expect(200);
        assert_eq!(response["items"][0]["result"], result);
    }
    let shown = head
        .request("alice", "GET", "/jobs/1", "")
        .await
        .expect(200);
    assert_eq!(shown["state"], "cancelled");
}

#[tokio::test]
async fn job_that_is_named_repeatedly_is_cancelled_once() {
    let head = TestHead::new().await;
    for _ in 0..2 {
        head.submit("alice").await;
    }
    let body = r#"{"ids":[2,1,2,2,1]}"#;
    let response = head.request("alice", "POST", "/jobs:cancel", body).await;
    let items = response.expect(200)["items"].clone();
    let ids: Vec<_> = items
        .as_array()
        .unwrap()
        .iter()
        .map(|item| &item["id"])
        .collect();
    assert_eq!(ids, [&json!(2), &json!(1)]);
}

/// Users could not see which of several quotas it was.
#[tokio::test]
async fn job_that_exceeded_a_quota_names_the_quota() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    let job_policy = JobPolicy {
        on_quota_exceeded: QuotaExceededAction::Fail,
        user_quota: Quota {
            running: Some(0),
            ..Quota::default()
        },
        ..JobPolicy::default()
    };
    head.apply(Command::SetJobPolicy(job_policy)).await;
    let plan = CommitPlan {
        over_quota: vec![job],
        ..CommitPlan::default()
    };
    head.apply(Command::CommitPlan(plan)).await;
    let shown = head
        .request("alice", "GET", "/jobs/1", "")
        .await
        .expect(200);
    assert_eq!(shown["state"], "quota_exceeded");
    assert_eq!(shown["message"], "quota of user alice: 0 of 0 jobs running");
}

#[tokio::test]
async fn wait_returns_when_the_job_ends() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    head.start(job).await;
    let waiting = head.request("alice", "GET", "/jobs/1/wait?timeout=60", "");
    let finishing = async {
        // Events of other jobs do not end the wait.
        head.submit("bob").await;
        head.report_exit(job, 0).await;
    };
    let (shown, ()) = tokio::join!(waiting, finishing);
    assert_eq!(shown.expect(200)["state"], "succeeded");
}

#[tokio::test(start_paused = true)]
async fn wait_times_out_with_the_current_state() {
    let head = TestHead::new().await;
    head.submit("alice").await;
    let started = tokio::time::Instant::now();
    let shown = head
        .request("alice", "GET", "/jobs/1/wait?timeout=7", "")
        .await
        .expect(200);
    assert_eq!(shown["state"], "pending");
    assert_eq!(started.elapsed().as_secs(), 7);
    let shown = head
        .request("alice", "GET", "/jobs/1/wait", "")
        .await
        .expect(200);
    assert_eq!(
        (&shown["state"], started.elapsed().as_secs()),
        (&json!("pending"), 37)
    );
}

#[tokio::test]
async fn usage_is_live_while_the_job_runs() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    let get_usage = async || {
        head.request("alice", "GET", "/jobs/1/usage", "")
            .await
            .expect(200)
    };
    let none = get_usage().await;
    assert_eq!(
        (&none["live"], &none["usage"]),
        (&json!(false), &Value::Null)
    );
    head.start(job).await;
    let reading = Usage {
        memory: Bytes(77),
        processes: 2,
        ..Usage::default()
    };
    *head.backend.usage.lock().unwrap() = Ok(Some(reading));
    let live = get_usage().await;
    assert_eq!((&live["live"], &live["node"]), (&json!(true), &json!("n1")));
    assert_eq!(live["usage"]["memory_bytes"], 77);
    assert_eq!(
        *head.backend.usage_requests.lock().unwrap(),
        ["alice".into()]
    );
    head.report_exit(job, 0).await;
    let finished = get_usage().await;
    assert_eq!(
        (&finished["live"], &finished["usage"]["memory_peak_bytes"]),
        (&json!(false), &json!(5))
    );
}

#[tokio::test]
async fn operator_can_mark_a_job_of_a_lost_node_as_lost() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    head.start(job).await;
    head.mark_node_down().await;
    let shown = head
        .request("alice", "GET", "/jobs/1", "")
        .await
        .expect(200);
    assert_eq!(shown["state"], "unknown");
    assert!(shown["reason"].as_str().unwrap().contains("lost"));
    let marked = head
        .request("op", "POST", "/jobs/1/mark-lost", "")
        .await
        .expect(200);
    assert_eq!(marked["state"], "node_failed");
}
