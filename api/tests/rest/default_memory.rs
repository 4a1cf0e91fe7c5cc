//! Tests of the default memory of queues, which needs cluster version 2.

use serde_json::{Value, json};

use crate::multi_tenancy::{put, submit};
use crate::support::TestHead;

const MIB: u64 = 1 << 20;
const QUEUE: &str = "/queues/default";

/// The mebibytes that a job gets.
async fn memory_of(head: &TestHead, job: Value) -> u64 {
    let id = submit(head, "alice", job).await.expect(201)["id"].clone();
    let shown = head
        .request("alice", "GET", &format!("/jobs/{id}"), "")
        .await;
    shown.expect(200)["memory_bytes"].as_u64().unwrap() / MIB
}

#[tokio::test]
async fn job_without_memory_gets_the_larger_default_within_the_maximum() {
    let head = TestHead::new().await;
    let growing = json!({"retry": "2:oom", "retry_memory_factor": 2,
        "retry_memory_max_bytes": 512 * MIB});
    for (per_cpu, per_job, max, job, expected) in [
        (0, 0, 0, json!({"cpu": 32}), 1024),
        (2000, 0, 0, json!({"cpu": 32}), 64_000),
        (2000, 0, 0, json!({"cpu": 2, "array": "1-9"}), 4000),
        (1024, 0, 0, json!({"cpu": 0.1}), 103),
        (10, 0, 0, json!({"cpu": 0.1}), 6),
        (0, 500, 0, json!({"cpu": 32}), 500),
        (2000, 5000, 0, json!({"cpu": 2}), 5000),
        (2000, 5000, 0, json!({"cpu": 3}), 6000),
        (2000, 0, 9000, json!({"cpu": 32}), 9000),
        (1 << 30, 0, 9000, json!({"cpu": 32}), 9000),
        (2000, 5000, 0, json!({"memory_bytes": 1024 * MIB}), 1024),
        (2000, 0, 0, json!({"cpu": 32, "exclusive": true}), 1024),
        (0, 256, 0, growing.clone(), 256),
        (0, 5000, 0, growing, 512),
    ] {
        let bytes = |mib: u64| (mib > 0).then_some(mib * MIB);
        let memory = json!({"per_cpu_bytes": bytes(per_cpu), "per_job_bytes": bytes(per_job)});
        let queue = json!({"default_memory": memory, "max_memory_bytes": bytes(max)});
        put(&head, QUEUE, &queue).await;
        assert_eq!(
            memory_of(&head, job.clone()).await,
            expected,
            "{job} in {queue}"
        );
    }
}

#[tokio::test]
async fn client_that_knows_only_the_spec_keeps_the_default() {
    let head = TestHead::new().await;
    let before = put(&head, QUEUE, &json!({})).await;
    let memory = json!({"per_job_bytes": 500 * MIB});
    let set = put(&head, QUEUE, &json!({"default_memory": memory})).await;
    assert_eq!(set["spec"], before["spec"]);
    assert_eq!(
        put(&head, QUEUE, &set["spec"]).await["default_memory"],
        memory
    );
    assert_eq!(
        put(&head, QUEUE, &json!({"default_memory": {}})).await,
        before
    );
}

#[tokio::test]
async fn default_that_no_job_could_request_is_rejected() {
    let head = TestHead::new().await;
    for (field, bytes) in [("per_cpu_bytes", 2000), ("per_job_bytes", u64::MAX)] {
        let body = json!({"default_memory": {field: bytes}}).to_string();
        let response = head.request("admin", "PUT", QUEUE, &body).await;
        assert_eq!(
            response.problem(422, "INVALID").field,
            Some(format!("default_memory.{field}"))
        );
    }
}
