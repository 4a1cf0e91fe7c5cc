//! Denial-of-service tests: one hostile user or unauthenticated client must not slow down or block
//! the others.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::Duration;

use api::limits::{
    BATCH_BYTES_MAX, CHANGES_ACTIVE_PER_USER_MAX, COMMAND_COSTS_MAX, NODE_REQUESTS_PER_USER_MAX,
    PROPOSED_JOBS_PER_USER_MAX, REJECTED_COMMAND_COST, RESPONSE_KIB_PER_USER_MAX, SCAN_DAYS,
};
use axum::body::Body;
use axum::extract::ConnectInfo;
use axum::http::Request;
use axum::response::Response;
use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use model::Millis;
use model::command::{Command, PutUser};
use tokio::time::Instant;
use tower::ServiceExt;

use crate::support::backend::BackendMode;
use crate::support::{PASSWORD, TestHead, TestResponse, request};

const JOB: &str = r#"{"argv":["true"],"image":"debian:12"}"#;
/// Requests of an attack. Exceeds every concurrency limit.
const MANY: usize = 1_500;
/// The address of the unauthenticated attacker.
const ATTACKER: [u8; 4] = [192, 0, 2, 66];

/// A head with the additional user `mallory`, the attacker.
async fn head_with_mallory() -> TestHead {
    let head = TestHead::new().await;
    let mallory = PutUser {
        name: "mallory".into(),
        ..PutUser::default()
    };
    head.apply(Command::PutUser(mallory)).await;
    for user in ["mallory", "alice", "admin"] {
        head.cached_token(user).await;
    }
    head
}

/// A request body that never ends: `bytes` spaces, then nothing.
fn unfinished(bytes: usize) -> Body {
    let chunks = (0..bytes.div_ceil(1 << 16)).map(move |at| {
        let rest = (bytes - (at << 16)).min(1 << 16);
        Ok::<_, Infallible>(Bytes::from(vec![b' '; rest]))
    });
    Body::from_stream(stream::iter(chunks).chain(stream::pending()))
}

fn from(address: [u8; 4], mut request: Request<Body>) -> Request<Body> {
    let peer = SocketAddr::from((address, 4_711));
    request.extensions_mut().insert(ConnectInfo(peer));
    request
}

/// Runs `check` while the requests are in progress. It must complete without waiting; time is
/// virtual.
async fn during_attack(
    head: &TestHead,
    requests: impl Iterator<Item = Request<Body>>,
    check: impl Future<Output = ()>,
) -> Vec<TestResponse> {
    let attack = join_all(requests.map(|request| head.send(request)));
    let check = async {
        tokio::time::sleep(Duration::from_secs(1)).await;
        let started = Instant::now();
        check.await;
        assert_eq!(started.elapsed(), Duration::ZERO, "other users had to wait");
    };
    tokio::join!(attack, check).0
}

/// Typical requests of other users, which must succeed.
async fn check_other_users(head: &TestHead) {
    for user in ["alice", "admin"] {
        head.request(user, "POST", "/jobs", JOB).await.expect(201);
        head.request(user, "GET", "/jobs", "").await.expect(200);
    }
    check_probes(head).await;
}

async fn check_probes(head: &TestHead) {
    for path in ["/livez", "/readyz", "/cluster"] {
        let probe = request("GET", path).body(Body::empty()).unwrap();
        head.send(probe).await.expect_status(200);
    }
}

async fn mallory_request(head: &TestHead, method: &str, path: &str, body: Body) -> Request<Body> {
    let token = head.cached_token("mallory").await;
    let request = request(method, path).header("Authorization", format!("Bearer {token}"));
    request.body(body).unwrap()
}

/// Counts the responses with this status; each must have `Retry-After`.
fn count_rejected(responses: &[TestResponse], status: u16) -> usize {
    let rejected = responses
        .iter()
        .filter(|response| response.status == status);
    rejected
        .inspect(|response| assert_eq!(response.header("retry-after"), Some("1")))
        .count()
}

#[tokio::test(start_paused = true)]
async fn unfinished_requests_do_not_block_other_users() {
    let head = head_with_mallory().await;
    let mut attack = Vec::new();
    for _ in 0..MANY {
        attack.push(mallory_request(&head, "POST", "/jobs", unfinished(5)).await);
    }
    let responses = during_attack(&head, attack.into_iter(), check_other_users(&head)).await;
    assert!(count_rejected(&responses, 429) > MANY / 2);
}

#[tokio::test(start_paused = true)]
async fn large_unfinished_requests_do_not_block_other_users() {
    let head = head_with_mallory().await;
    let mut attack = Vec::new();
    for _ in 0..8 {
        let body = unfinished(BATCH_BYTES_MAX - 1);
        attack.push(mallory_request(&head, "POST", "/jobs:batch", body).await);
    }
    let responses = during_attack(&head, attack.into_iter(), check_other_users(&head)).await;
    assert!(count_rejected(&responses, 429) > 0);
}

#[tokio::test(start_paused = true)]
async fn unfinished_logins_do_not_block_logins_or_probes() {
    let head = head_with_mallory().await;
    let attack = (0..MANY).map(|_| {
        let login = request("POST", "/login").body(unfinished(5)).unwrap();
        from(ATTACKER, login)
    });
    let login = async {
        let body = format!(r#"{{"user":"alice","password":"{PASSWORD}"}}"#);
        // Also from the attacker's address: a login node has many users.
        for address in [ATTACKER, [192, 0, 2, 1]] {
            let login = request("POST", "/login").body(body.clone().into()).unwrap();
            head.send(from(address, login)).await.expect(200);
        }
        check_probes(&head).await;
    };
    during_attack(&head, attack, login).await;
}

#[tokio::test]
async fn failed_logins_of_one_address_do_not_delay_others() {
    let head = head_with_mallory().await;
    let login = |address, user: String, password: &str| {
        let body = format!(r#"{{"user":"{user}","password":"{password}"}}"#);
        let login = request("POST", "/login").body(body.into()).unwrap();
        head.send(from(address, login))
    };
    let attack = stream::iter((0..40).map(|at| login(ATTACKER, format!("user{at}"), "guess")));
    let mut attack = attack.buffer_unordered(40);
    attack.next().await.unwrap().expect_status(401);
    let alice = login([192, 0, 2, 1], "alice".into(), PASSWORD);
    let mut before = 0;
    let mut alice = std::pin::pin!(alice);
    loop {
        tokio::select! {
            biased;
            response = &mut alice => break response.expect_status(200),
            Some(_) = attack.next() => before += 1,
        }
    }
    assert!(before <= 10, "{before} failed logins were processed first");
}

#[tokio::test(start_paused = true)]
async fn hung_node_blocks_only_users_who_query_it() {
    let head = head_with_mallory().await;
    let job = head
        .request("mallory", "POST", "/jobs", JOB)
        .await
        .expect(201);
    head.start(model::JobId(job["id"].as_u64().unwrap())).await;
    *head.backend.mode.lock().unwrap() = BackendMode::Hang;
    let mut attack = Vec::new();
    for _ in 0..MANY {
        let path = format!("/jobs/{}/usage", job["id"]);
        attack.push(mallory_request(&head, "GET", &path, Body::empty()).await);
    }
    let responses = during_attack(&head, attack.into_iter(), check_other_users(&head)).await;
    assert_eq!(count_rejected(&responses, 502), NODE_REQUESTS_PER_USER_MAX);
    let node_requests = head.backend.usage_requests.lock().unwrap().len();
    assert_eq!(node_requests, NODE_REQUESTS_PER_USER_MAX);
}

#[tokio::test(start_paused = true)]
async fn streams_of_one_user_do_not_exhaust_a_node() {
    let head = head_with_mallory().await;
    let job = head
        .request("mallory", "POST", "/jobs", JOB)
        .await
        .expect(201);
    head.start(model::JobId(job["id"].as_u64().unwrap())).await;
    let others = head.submit("alice").await;
    head.start(others).await;
    let mut open = Vec::new();
    for _ in 0..300 {
        let path = format!("/jobs/{}/logs?follow=true", job["id"]);
        let follow = mallory_request(&head, "GET", &path, Body::empty()).await;
        open.push(head.router.clone().oneshot(follow).await.unwrap());
    }
    let served = open.iter().filter(|response| response.status() == 200);
    assert_eq!(served.count(), NODE_REQUESTS_PER_USER_MAX);
    let path = format!("/jobs/{others}/logs");
    head.request("alice", "GET", &path, "")
        .await
        .expect_status(200);
    drop(open);
    let path = format!("/jobs/{}/logs", job["id"]);
    head.request("mallory", "GET", &path, "")
        .await
        .expect_status(200);
}

#[tokio::test]
async fn unread_responses_count_against_the_user() {
    let head = head_with_mallory().await;
    let script = "#".repeat(1 << 20);
    let job = format!(r##"{{"script":"{script}","image":"debian:12"}}"##);
    let created = head
        .request("mallory", "POST", "/jobs", &job)
        .await
        .expect(201);
    let path = format!("/jobs/{}", created["id"]);
    let mut unread: Vec<Response> = Vec::new();
    loop {
        let show = mallory_request(&head, "GET", &path, Body::empty()).await;
        let response = head.router.clone().oneshot(show).await.unwrap();
        if response.status() == 429 {
            break;
        }
        unread.push(response);
        assert!(unread.len() <= RESPONSE_KIB_PER_USER_MAX / 1_024);
    }
    check_other_users(&head).await;
    unread.clear();
    head.request("mallory", "GET", &path, "").await.expect(200);
}

/// The clock is paused: a refill of the rate limit could let the last request pass.
#[tokio::test(start_paused = true)]
async fn rejected_commands_are_rate_limited() {
    let head = head_with_mallory().await;
    let wrong = r#"{"argv":["true"],"image":"debian:12","project":"nowhere"}"#;
    let before = head.store.proposals();
    let burst = usize::try_from(COMMAND_COSTS_MAX / REJECTED_COMMAND_COST).unwrap();
    let mut responses = Vec::new();
    for _ in 0..burst + 100 {
        responses.push(head.request("mallory", "POST", "/jobs", wrong).await);
    }
    assert!(responses.last().unwrap().status == 429);
    let entries = usize::try_from(head.store.proposals() - before).unwrap();
    assert!(entries < burst + 100, "{entries} entries");
    // Cancelling jobs and logging out is not limited.
    let cancel = head.request("mallory", "POST", "/jobs:cancel", r#"{"ids":[1]}"#);
    cancel.await.expect(200);
    let logout = head.request("mallory", "POST", "/logout", "").await;
    logout.expect_status(204);
    check_other_users(&head).await;
}

#[tokio::test]
async fn usage_report_is_read_in_limited_ranges() {
    let head = head_with_mallory().await;
    let job = head.submit("alice").await;
    head.run(job, 0).await;
    let report = head.request("alice", "GET", "/usage?since=1970-01-01T00:00:00Z", "");
    let report = report.await.expect(200);
    assert_eq!(report["total"]["attempts"], 1);
    let longest = Millis(SCAN_DAYS * 86_400_000);
    // The first range has the decades without records.
    let scans = head.store.scans();
    assert!((2..20).contains(&scans.len()), "{} scans", scans.len());
    assert!(scans[1..].iter().all(|scan| *scan <= longest));
}

/// Sends a request and disconnects after a moment.
async fn abandon(head: &TestHead, user: &str, path: &str, body: &str) {
    let request = head.request(user, "POST", path, body);
    let response = tokio::time::timeout(Duration::from_millis(10), request).await;
    assert!(response.is_err(), "the request was answered");
}

#[tokio::test(start_paused = true)]
async fn jobs_in_uncommitted_commands_are_limited_even_if_the_client_disconnects() {
    let batch = format!(r#"{{"jobs":[{}]}}"#, [JOB; 1_000].join(","));
    let cancel = format!(r#"{{"ids":{:?}}}"#, Vec::from_iter(1..=1_000));
    for (path, body, limit) in [
        ("/jobs:batch", &*batch, PROPOSED_JOBS_PER_USER_MAX / 1_000),
        ("/jobs:cancel", &*cancel, PROPOSED_JOBS_PER_USER_MAX / 1_000),
        ("/jobs", JOB, CHANGES_ACTIVE_PER_USER_MAX),
    ] {
        let head = head_with_mallory().await;
        let before = head.store.proposals();
        head.store.hang();
        for _ in 0..limit + 3 {
            abandon(&head, "mallory", path, body).await;
        }
        assert_eq!(head.store.proposals() - before, limit as u64, "{path}");
        abandon(&head, "alice", path, body).await;
        assert_eq!(head.store.proposals() - before, limit as u64 + 1, "{path}");
    }
}

#[tokio::test(start_paused = true)]
async fn concurrent_readiness_probes_share_one_barrier() {
    let head = head_with_mallory().await;
    let before = head.store.barriers();
    let probe = || request("GET", "/readyz").body(Body::empty()).unwrap();
    for response in join_all((0..MANY).map(|_| head.send(probe()))).await {
        response.expect_status(200);
    }
    assert_eq!(head.store.barriers(), before + 1);
}
