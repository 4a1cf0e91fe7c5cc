//! Tests of failures of the replicated store, a node, the disk or the head itself: clients get the
//! right error, and no false claims.

use std::convert::Infallible;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::Duration;

use api::backend::BackendError;
use api::limits::{
    BARRIER_TIMEOUT, BODY_BYTES_PER_SECOND_MIN, BODY_TIMEOUT, DRAIN_BYTES_MAX, DRAIN_TIMEOUT,
    NODE_TIMEOUT, PROPOSE_TIMEOUT, READY_TIMEOUT, SHORT_REQUESTS_PER_USER_MAX,
};
use axum::body::Body;
use axum::http::Request;
use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::stream;
use model::NodeId;
use model::store::{ReplicatedStore, StoreError};
use tokio::time::Instant;
use tower::ServiceExt;

use crate::support::backend::BackendMode;
use crate::support::{TestHead, TestResponse, request};

const JOB: &str = r#"{"argv":["true"],"image":"debian:12"}"#;

/// Every request that proposes a command, sent as administrator.
const CHANGES: [(&str, &str, &str); 15] = [
    ("POST", "/jobs", JOB),
    ("POST", "/jobs:batch", r#"{"jobs":[{"argv":["true"]}]}"#),
    ("POST", "/jobs:cancel", r#"{"ids":[1]}"#),
    ("POST", "/jobs/1/cancel", ""),
    ("POST", "/jobs/1/mark-lost", ""),
    ("POST", "/nodes/n1/drain", ""),
    ("DELETE", "/nodes/n1/drain", ""),
    ("DELETE", "/nodes/n1", ""),
    (
        "PUT",
        "/volumes/v",
        r#"{"host_path":"/a","mount_path":"/b"}"#,
    ),
    ("DELETE", "/volumes/v", ""),
    ("PUT", "/users/carol", "{}"),
    ("PUT", "/users/bob/password", r#"{"password":"12345678"}"#),
    ("POST", "/tokens", ""),
    ("POST", "/join-tokens", r#"{"role":"worker"}"#),
    ("POST", "/logout", ""),
];

/// Sends a request with an existing token, because creating one would propose a command.
async fn send_request(
    head: &TestHead,
    token: &str,
    method: &str,
    path: &str,
    body: &str,
) -> TestResponse {
    let request = request(method, path).header("Authorization", format!("Bearer {token}"));
    head.send(request.body(body.to_owned().into()).unwrap())
        .await
}

#[tokio::test]
async fn failed_proposal_changes_nothing_and_returns_its_error() {
    let head = TestHead::new().await;
    head.submit("alice").await;
    let token = head.token("admin").await;
    let before = head.store.dump();
    let cases = [
        (StoreError::NoLeader, 503, "NO_LEADER", true),
        (StoreError::Overloaded, 503, "OVERLOADED", true),
        (StoreError::Stopped, 503, "SHUTTING_DOWN", true),
        (StoreError::OutcomeUnknown, 504, "OUTCOME_UNKNOWN", false),
        (
            StoreError::Storage("/var/lib/x: bad block".into()),
            500,
            "STORAGE_ERROR",
            false,
        ),
    ];
    for (error, status, code, retryable) in cases {
        head.store.fail(Some(error), None);
        for (method, path, body) in CHANGES {
            let response = send_request(&head, &token, method, path, body).await;
            let problem = response.problem(status, code);
            assert_eq!(
                response.header("retry-after").is_some(),
                retryable,
                "{method} {path}"
            );
            assert!(
                !problem.detail.contains("/var/lib"),
                "the response contains a path of the head"
            );
        }
    }
    assert_eq!(head.store.dump(), before);
    head.store.fail(None, None);
    head.request("alice", "POST", "/jobs", JOB)
        .await
        .expect(201);
}

#[tokio::test]
async fn reads_are_marked_stale_without_a_quorum() {
    let head = TestHead::new().await;
    head.submit("alice").await;
    let token = head.token("alice").await;
    head.store
        .fail(Some(StoreError::NoLeader), Some(StoreError::NoLeader));
    let response = send_request(&head, &token, "GET", "/jobs/1", "").await;
    assert_eq!(response.header("godocker-stale"), Some("true"));
    assert_eq!(response.expect(200)["state"], "pending");
    let nodes = send_request(&head, &token, "GET", "/nodes", "").await;
    assert_eq!(nodes.header("godocker-stale"), Some("true"));
    for path in ["/jobs", "/nodes", "/whoami", "/cluster", "/policy"] {
        send_request(&head, &token, "GET", path, "")
            .await
            .expect(200);
    }
    let ready = send_request(&head, &token, "GET", "/readyz", "").await;
    assert_eq!(ready.header("content-type"), Some("application/json"));
    let ready = ready.expect(503);
    assert_eq!(ready["ready"], false);
    assert!(ready["reasons"][0].as_str().unwrap().contains("quorum"));
    let login = r#"{"user":"alice","password":"open sesame"}"#;
    send_request(&head, &token, "POST", "/login", login)
        .await
        .problem(503, "NO_LEADER");
    send_request(&head, &token, "GET", "/livez", "")
        .await
        .expect_status(200);
}

#[tokio::test(start_paused = true)]
async fn probe_that_failed_during_an_election_marks_no_later_read() {
    for path in ["/jobs", "/nodes", "/queues"] {
        let head = TestHead::new().await;
        let token = head.token("alice").await;
        head.store.fail(None, Some(StoreError::NoLeader));
        send_request(&head, &token, "GET", "/readyz", "")
            .await
            .expect_status(503);
        head.store.fail(None, None);
        let response = send_request(&head, &token, "GET", path, "").await;
        assert_eq!(response.header("godocker-stale"), None, "{path}");
        response.expect(200);
    }
}

#[tokio::test(start_paused = true)]
async fn only_the_first_read_of_an_outage_waits_for_the_quorum() {
    let head = TestHead::new().await;
    let token = head.token("alice").await;
    head.store.fail(None, Some(StoreError::NoLeader));
    for is_first in [true, false] {
        tokio::time::sleep(10 * BARRIER_TIMEOUT).await;
        let started = Instant::now();
        let response = send_request(&head, &token, "GET", "/queues", "").await;
        assert_eq!(response.header("godocker-stale"), Some("true"));
        assert_eq!(started.elapsed() >= BARRIER_TIMEOUT, is_first);
    }
}

#[tokio::test]
async fn job_is_read_linearizably_by_default() {
    let head = TestHead::new().await;
    let token = head.token("alice").await;
    head.submit("alice").await;
    head.store.fall_behind();
    let job = head.submit("alice").await;
    let path = format!("/jobs/{job}");
    send_request(
        &head,
        &token,
        "GET",
        &format!("{path}?consistency=stale"),
        "",
    )
    .await
    .problem(404, "NOT_FOUND");
    assert_eq!(
        send_request(&head, &token, "GET", &path, "")
            .await
            .expect(200)["id"],
        job.0
    );
}

#[tokio::test(start_paused = true)]
async fn hung_store_times_out() {
    let head = TestHead::new().await;
    head.submit("alice").await;
    let token = head.token("admin").await;
    head.store.hang();
    let started = Instant::now();
    send_request(&head, &token, "POST", "/jobs", JOB)
        .await
        .problem(504, "OUTCOME_UNKNOWN");
    assert_eq!(started.elapsed(), PROPOSE_TIMEOUT);
    let started = Instant::now();
    let response = send_request(&head, &token, "GET", "/jobs/1", "").await;
    assert_eq!(
        (response.header("godocker-stale"), started.elapsed()),
        (Some("true"), BARRIER_TIMEOUT)
    );
    let started = Instant::now();
    send_request(&head, &token, "GET", "/readyz", "")
        .await
        .expect_status(503);
    assert_eq!(started.elapsed(), READY_TIMEOUT);
}

#[tokio::test(start_paused = true)]
async fn committed_but_unapplied_change_is_not_reported_as_not_found() {
    let head = TestHead::new().await;
    let token = head.token("admin").await;
    head.store.fall_behind();
    let response = send_request(&head, &token, "PUT", "/users/carol", "{}").await;
    let problem = response.problem(504, "OUTCOME_UNKNOWN");
    assert!(problem.detail.contains("committed"), "{}", problem.detail);
    assert!(head.store.dump().contains("carol"));
    // Requests whose response needs no applied state succeed.
    send_request(&head, &token, "POST", "/jobs", JOB)
        .await
        .expect(201);
    send_request(&head, &token, "POST", "/tokens", "")
        .await
        .expect(201);
}

#[tokio::test(start_paused = true)]
async fn unreachable_node_is_reported_with_its_error() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    head.start(job).await;
    let unreachable = BackendError::Unreachable("no session".into());
    *head.backend.output.lock().unwrap() = Err(unreachable.clone());
    *head.backend.usage.lock().unwrap() = Err(unreachable);
    for path in ["/jobs/1/logs", "/jobs/1/usage"] {
        let response = head.request("alice", "GET", path, "").await;
        assert!(
            response
                .problem(502, "NODE_UNREACHABLE")
                .detail
                .contains("no session")
        );
        assert_eq!(response.header("retry-after"), Some("1"));
    }
    *head.backend.mode.lock().unwrap() = BackendMode::Hang;
    for path in ["/jobs/1/logs", "/jobs/1/usage"] {
        let started = Instant::now();
        head.request("alice", "GET", path, "")
            .await
            .problem(502, "NODE_UNREACHABLE");
        assert_eq!(started.elapsed(), NODE_TIMEOUT);
    }
    head.request("alice", "GET", "/jobs/1", "")
        .await
        .expect(200);
}

#[tokio::test(start_paused = true)]
async fn failed_leadership_transfer_is_reported() {
    let head = TestHead::new().await;
    let cases = [
        (
            BackendError::NotLeading(Some(NodeId(7))),
            409,
            "CONFLICT",
            "node 7 is",
        ),
        (
            BackendError::NotLeading(None),
            503,
            "NO_LEADER",
            "no leader",
        ),
        (
            BackendError::Rejected("head2 is a learner".into()),
            409,
            "CONFLICT",
            "learner",
        ),
        (
            BackendError::Store(StoreError::Overloaded),
            503,
            "OVERLOADED",
            "in flight",
        ),
    ];
    for (error, status, code, text) in cases {
        *head.backend.transfer.lock().unwrap() = Err(error);
        let response = head.request("admin", "POST", "/raft/transfer", "").await;
        let detail = response.problem(status, code).detail;
        assert!(detail.contains(text), "{detail}");
    }
    *head.backend.mode.lock().unwrap() = BackendMode::Hang;
    let started = Instant::now();
    head.request("admin", "POST", "/raft/transfer", "")
        .await
        .problem(409, "CONFLICT");
    assert_eq!(started.elapsed(), NODE_TIMEOUT);
}

#[tokio::test]
async fn disk_error_does_not_reveal_paths() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    head.run(job, 0).await;
    head.store.fail_disk_reads();
    for path in [
        "/jobs/1",
        "/jobs?include_finished=true",
        "/events?after=1",
        "/jobs/1/logs",
    ] {
        let problem = head
            .request("alice", "GET", path, "")
            .await
            .problem(500, "STORAGE_ERROR");
        assert!(!problem.detail.contains("/var/lib"), "{}", problem.detail);
    }
    head.request("alice", "GET", "/jobs", "").await.expect(200);
}

#[tokio::test]
async fn panic_returns_an_internal_error_without_details() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    head.start(job).await;
    *head.backend.mode.lock().unwrap() = BackendMode::Panic;
    let response = head.request("alice", "GET", "/jobs/1/usage", "").await;
    let problem = response.problem(500, "INTERNAL");
    assert!(!problem.detail.contains("mock backend panic"));
    head.request("alice", "GET", "/jobs/1", "")
        .await
        .expect(200);
}

/// A request that sends `first` bytes of its body and then nothing.
fn unfinished(method: &str, path: &str, token: &str, first: usize) -> Request<Body> {
    let chunks = stream::iter((0..first.div_ceil(1 << 16)).map(move |at| {
        let rest = (first - (at << 16)).min(1 << 16);
        Ok::<_, Infallible>(Bytes::from(vec![b' '; rest]))
    }));
    let body = Body::from_stream(futures_util::StreamExt::chain(chunks, stream::pending()));
    let request = request(method, path).header("Authorization", format!("Bearer {token}"));
    request.body(body).unwrap()
}

#[tokio::test(start_paused = true)]
async fn incomplete_body_times_out() {
    let head = TestHead::new().await;
    let token = head.token("alice").await;
    // Each second's worth of received data extends the time-out by a second.
    for (bytes, extra_seconds) in [(10, 0), (3 * BODY_BYTES_PER_SECOND_MIN, 3)] {
        let started = Instant::now();
        let response = head.send(unfinished("POST", "/jobs", &token, bytes)).await;
        response.problem(408, "REQUEST_TIMEOUT");
        let expected = BODY_TIMEOUT + Duration::from_secs(extra_seconds);
        assert_eq!(started.elapsed(), expected);
    }
    head.request("alice", "POST", "/jobs", JOB)
        .await
        .expect(201);
}

/// Without this, a client that is still sending gets a connection reset instead of the response.
#[tokio::test(start_paused = true)]
async fn rejected_body_is_drained_within_limits() {
    let head = TestHead::new().await;
    let token = head.token("alice").await;
    let rejected = async |chunks: usize, more: bool| {
        let received = Arc::new(AtomicUsize::new(0));
        let count = received.clone();
        let chunks = stream::iter((0..chunks).map(move |_| {
            count.fetch_add(1 << 16, Ordering::Relaxed);
            Ok::<_, Infallible>(Bytes::from(vec![b' '; 1 << 16]))
        }));
        let body = if more {
            Body::from_stream(futures_util::StreamExt::chain(chunks, stream::pending()))
        } else {
            Body::from_stream(chunks)
        };
        let request = request("PUT", "/policy").header("Authorization", format!("Bearer {token}"));
        let started = Instant::now();
        let response = head.send(request.body(body).unwrap()).await;
        response.problem(403, "FORBIDDEN");
        (received.load(Ordering::Relaxed), started.elapsed())
    };
    assert_eq!(rejected(100, false).await, (100 << 16, Duration::ZERO));
    let (received, _) = rejected(100_000, false).await;
    assert!(received <= DRAIN_BYTES_MAX + (1 << 17), "{received} bytes");
    assert_eq!(rejected(1, true).await, (1 << 16, DRAIN_TIMEOUT));
}

#[tokio::test(start_paused = true)]
async fn too_many_requests_of_one_user_are_rejected() {
    let head = TestHead::new().await;
    let token = head.token("alice").await;
    head.store.hang();
    let in_progress = join_all(
        (0..SHORT_REQUESTS_PER_USER_MAX).map(|_| send_request(&head, &token, "POST", "/jobs", JOB)),
    );
    let check = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let response = send_request(&head, &token, "POST", "/jobs", JOB).await;
        let limit = SHORT_REQUESTS_PER_USER_MAX.to_string();
        let problem = response.problem(429, "OVERLOADED");
        assert!(problem.detail.contains(&limit), "{}", problem.detail);
        assert_eq!(response.header("retry-after"), Some("1"));
        // Reads have their own limit, and a client with an invalid token learns nothing of it.
        send_request(&head, "no", "GET", "/nodes", "")
            .await
            .problem(401, "UNAUTHENTICATED");
        send_request(&head, &token, "GET", "/livez", "")
            .await
            .expect_status(200);
    };
    let (in_progress, ()) = tokio::join!(in_progress, check);
    assert!(in_progress.iter().all(|response| response.status == 504));
    send_request(&head, &token, "GET", "/nodes", "")
        .await
        .expect(200);
}

#[tokio::test]
async fn head_without_cluster_state_is_not_ready() {
    let head = TestHead::empty();
    let ready = head
        .send(request("GET", "/readyz").body(Body::empty()).unwrap())
        .await
        .expect(503);
    assert!(
        ready["reasons"][0]
            .as_str()
            .unwrap()
            .contains("has not received")
    );
    let login = r#"{"user":"admin","password":"open sesame"}"#;
    send_request(&head, "no", "POST", "/login", login)
        .await
        .problem(401, "BAD_CREDENTIALS");
    assert_eq!(head.store.read().users().count(), 0);
    let router = head.router.clone();
    let cluster = request("GET", "/cluster").body(Body::empty()).unwrap();
    assert_eq!(router.oneshot(cluster).await.unwrap().status(), 200);
}
