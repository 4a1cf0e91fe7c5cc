//! Tests of job logs over the API, with a mock backend.

use api::backend::{BackendError, LogStart, LogStream};
use bytes::Bytes;
use model::JobId;
use model::command::{Command, RevokeToken};
use model::nodes::NodeRole;
use model::store::ReplicatedStore;
use model::users::TokenId;
use tokio::sync::mpsc;

use crate::support::TestHead;

/// Returns a head with the finished job 1 of alice, which has this stdout.
async fn with_output(bytes: &[u8]) -> TestHead {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    head.run(job, 0).await;
    *head.backend.output.lock().unwrap() = Ok(bytes.to_vec());
    head
}

#[tokio::test]
async fn log_is_returned_byte_for_byte() {
    let every_byte: Vec<u8> = (0..=255).cycle().take(1000).collect();
    let head = with_output(&every_byte).await;
    let response = head.request("alice", "GET", "/jobs/1/logs", "").await;
    response.expect_status(200);
    assert_eq!(response.body, every_byte);
    assert_eq!(
        response.header("content-type"),
        Some("application/octet-stream")
    );
    assert_eq!(response.header("godocker-log-offset"), Some("0"));
    assert_eq!(response.header("godocker-log-attempt"), Some("1_0#1"));
    let log_request = head.backend.requested.lock().unwrap().pop().unwrap();
    assert_eq!(
        (log_request.node, log_request.stream),
        (head.node, LogStream::Stdout)
    );
    assert_eq!(
        (log_request.attempt.to_string(), log_request.follow),
        ("1_0#1".into(), false)
    );
    assert_eq!(log_request.owner, "alice".into());
    // The request to the node names the job's owner, whoever reads the log.
    head.request("op", "GET", "/jobs/1/logs", "")
        .await
        .expect_status(200);
    let log_request = head.backend.requested.lock().unwrap().pop().unwrap();
    assert_eq!(log_request.owner, "alice".into());
}

#[tokio::test]
async fn log_starts_at_the_requested_offset() {
    let head = with_output(b"0123456789").await;
    let cases = [
        ("offset=0", "0", "0123456789", LogStart::Offset(0)),
        ("offset=4", "4", "456789", LogStart::Offset(4)),
        ("offset=10", "10", "", LogStart::Offset(10)),
        ("offset=99", "10", "", LogStart::Offset(99)),
        ("offset=-3", "7", "789", LogStart::BeforeEnd(3)),
        ("offset=-99", "0", "0123456789", LogStart::BeforeEnd(99)),
        (
            "offset=9223372036854775807",
            "10",
            "",
            LogStart::Offset(i64::MAX.unsigned_abs()),
        ),
        (
            "offset=-9223372036854775808",
            "0",
            "0123456789",
            LogStart::BeforeEnd(1 << 63),
        ),
    ];
    for (query, offset, text, start) in cases {
        let response = head
            .request("alice", "GET", &format!("/jobs/1/logs?{query}"), "")
            .await;
        response.expect_status(200);
        assert_eq!(
            response.header("godocker-log-offset"),
            Some(offset),
            "{query}"
        );
        assert_eq!(response.body, text.as_bytes(), "{query}");
        assert_eq!(
            head.backend
                .requested
                .lock()
                .unwrap()
                .pop()
                .unwrap()
                .position,
            start
        );
    }
    let path = "/jobs/1/logs?stream=stderr&follow=true";
    head.request("alice", "GET", path, "")
        .await
        .expect_status(200);
    let log_request = head.backend.requested.lock().unwrap().pop().unwrap();
    assert_eq!(
        (log_request.stream, log_request.follow),
        (LogStream::Stderr, true)
    );
}

#[tokio::test]
async fn log_is_selected_by_attempt() {
    let mut head = TestHead::new().await;
    let first_node = head.node;
    let body = r#"{"argv":["sleep","1"],"image":"debian:12","requeue":true}"#;
    head.request("alice", "POST", "/jobs", body)
        .await
        .expect(201);
    head.start(JobId(1)).await;
    head.mark_node_down().await;
    head.node = head.join("n2", NodeRole::Worker).await;
    head.store.skip_time(60_000);
    head.start(JobId(1)).await;
    for (query, attempt, node) in [
        ("", "1_0#2", head.node),
        ("?attempt=2", "1_0#2", head.node),
        ("?attempt=1", "1_0#1", first_node),
    ] {
        let response = head
            .request("alice", "GET", &format!("/jobs/1/logs{query}"), "")
            .await;
        assert_eq!(response.header("godocker-log-attempt"), Some(attempt));
        assert_eq!(
            head.backend.requested.lock().unwrap().pop().unwrap().node,
            node
        );
    }
    let response = head
        .request("alice", "GET", "/jobs/1/logs?attempt=3", "")
        .await;
    let problem = response.problem(404, "NOT_FOUND");
    assert_eq!(problem.field.as_deref(), Some("attempt"));
}

#[tokio::test]
async fn followed_log_is_streamed_live() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    head.start(job).await;
    let (sender, receiver) = mpsc::channel(1);
    *head.backend.follow.lock().unwrap() = Some(receiver);
    let mut stream = head.open("alice", "/jobs/1/logs?follow=true").await;
    for chunk in ["one\n", "two", "\nthree\n"] {
        sender.send(Ok(Bytes::from(chunk))).await.unwrap();
        assert_eq!(stream.chunk().await.unwrap().unwrap(), chunk.as_bytes());
    }
    drop(sender);
    assert!(stream.chunk().await.is_none());
}

#[tokio::test]
async fn slow_reader_causes_backpressure() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    head.start(job).await;
    let (sender, receiver) = mpsc::channel(1);
    *head.backend.follow.lock().unwrap() = Some(receiver);
    let mut stream = head.open("alice", "/jobs/1/logs?follow=true").await;
    let mut sent = 0;
    while sender.try_send(Ok(Bytes::from_static(b"x"))).is_ok() {
        sent += 1;
        assert!(sent <= 1, "the server buffers more than the client reads");
        tokio::task::yield_now().await;
    }
    stream.chunk().await.unwrap().unwrap();
    sender.send(Ok(Bytes::from_static(b"y"))).await.unwrap();
    // When the client disconnects, the node's stream is closed.
    drop(stream);
    assert!(sender.is_closed());
}

#[tokio::test]
async fn lost_connection_to_the_node_aborts_the_stream() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    head.start(job).await;
    let (sender, receiver) = mpsc::channel(2);
    *head.backend.follow.lock().unwrap() = Some(receiver);
    let mut stream = head.open("alice", "/jobs/1/logs?follow=true").await;
    sender.send(Ok(Bytes::from("half"))).await.unwrap();
    let unreachable = BackendError::Unreachable("the session ended".into());
    sender.send(Err(unreachable)).await.unwrap();
    assert_eq!(stream.chunk().await.unwrap().unwrap(), b"half");
    assert!(stream.chunk().await.unwrap().is_err());
}

#[tokio::test(start_paused = true)]
async fn revoked_token_aborts_the_stream() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    head.start(job).await;
    let (sender, receiver) = mpsc::channel(2);
    *head.backend.follow.lock().unwrap() = Some(receiver);
    let token = head.token("alice").await;
    let mut stream = head.open_as(&token, "/jobs/1/logs?follow=true").await;
    sender.send(Ok(Bytes::from("a"))).await.unwrap();
    assert_eq!(stream.chunk().await.unwrap().unwrap(), b"a");
    let id = token.split('_').nth(1).unwrap();
    let (id, user) = (TokenId(id.into()), None);
    head.apply(Command::RevokeToken(RevokeToken { id, user }))
        .await;
    assert!(stream.chunk().await.unwrap().is_err());
}

#[tokio::test]
async fn log_of_a_pending_job_is_empty() {
    let head = TestHead::new().await;
    head.submit("alice").await;
    let response = head.request("alice", "GET", "/jobs/1/logs", "").await;
    response.expect_status(200);
    assert_eq!(
        (response.body.len(), response.header("godocker-log-attempt")),
        (0, None)
    );
    assert!(head.backend.requested.lock().unwrap().is_empty());
}

#[tokio::test]
async fn following_a_pending_job_streams_once_it_starts() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    *head.backend.output.lock().unwrap() = Ok(b"hello\n".to_vec());
    let follow = head.request("alice", "GET", "/jobs/1/logs?follow=true", "");
    let placing = async {
        head.submit("bob").await;
        head.start(job).await;
    };
    let (response, ()) = tokio::join!(follow, placing);
    assert_eq!(response.body, b"hello\n");
}

#[tokio::test(start_paused = true)]
async fn following_a_job_that_does_not_start_times_out() {
    let head = TestHead::new().await;
    head.submit("alice").await;
    let started = tokio::time::Instant::now();
    let response = head
        .request("alice", "GET", "/jobs/1/logs?follow=true", "")
        .await;
    response.expect_status(200);
    assert_eq!((response.body.len(), started.elapsed().as_secs()), (0, 60));
    assert_eq!(response.header("godocker-log-attempt"), None);
}

#[tokio::test]
async fn deleted_log_is_not_found() {
    let head = with_output(b"").await;
    *head.backend.output.lock().unwrap() = Err(BackendError::Missing);
    let response = head.request("alice", "GET", "/jobs/1/logs", "").await;
    let problem = response.problem(404, "NOT_FOUND");
    assert!(problem.hint.unwrap().contains("some time after"));
    assert_eq!(head.store.read().active_jobs(), 0);
}
