//! Failover between heads, and which requests are retried.

use std::time::{Duration, Instant};

use serde_json::json;

use crate::fake_head::{FakeHead, ReceivedRequest, Response};
use crate::support::Home;

fn accepted(request: &ReceivedRequest) -> Response {
    match request.route().as_str() {
        "POST /jobs" => Response::json(201, &json!({"id": 7, "name": "true", "replayed": false})),
        _ => Response::json(200, &json!({"items": []})),
    }
}

const SUBMIT: [&str; 4] = ["submit", "-q", "--", "true"];

#[test]
fn reachable_head_is_remembered_for_the_next_command() {
    let healthy = FakeHead::new(|_, request| accepted(request));
    let silent = FakeHead::new(|_, _| Response::Close);
    let home = Home::with_heads(&[&FakeHead::unreachable_url(), &healthy.url(), &silent.url()]);
    assert_eq!(home.run(&SUBMIT).success(), "7\n");
    assert!(home.read("last-heads.toml").contains(&healthy.url()));
    home.run(&["nodes"]).success();
    assert_eq!(healthy.calls(), ["POST /jobs", "GET /nodes"]);
    assert_eq!(silent.calls(), Vec::<String>::new());
}

#[test]
fn interrupted_submission_is_retried_with_the_same_key() {
    let broken = FakeHead::new(|_, _| Response::Close);
    let healthy = FakeHead::new(|_, request| accepted(request));
    let home = Home::with_heads(&[&broken.url(), &healthy.url()]);
    assert_eq!(home.run(&SUBMIT).success(), "7\n");
    let (first, second) = (&broken.requests()[0], &healthy.requests()[0]);
    let key = first.header("Idempotency-Key").unwrap();
    assert_eq!(key.len(), 32);
    assert_eq!(second.header("Idempotency-Key"), Some(key));
    assert_eq!(first.json(), second.json());
    assert_eq!(home.run(&SUBMIT).success(), "7\n");
    let next = healthy.requests()[1]
        .header("Idempotency-Key")
        .unwrap()
        .to_owned();
    assert_ne!(next, key, "each submission must have its own key");
}

#[test]
fn unknown_outcome_is_retried_with_the_same_key() {
    let head = FakeHead::new(|before, request| match before {
        0 => Response::problem(504, "OUTCOME_UNKNOWN", "may or may not be"),
        _ => accepted(request),
    });
    let home = Home::with_heads(&[&head.url()]);
    assert_eq!(home.run(&SUBMIT).success(), "7\n");
    let requests = head.requests();
    assert_eq!(requests.len(), 2);
    assert_eq!(
        requests[0].header("Idempotency-Key"),
        requests[1].header("Idempotency-Key")
    );
}

#[test]
fn given_idempotency_key_is_sent() {
    let head = FakeHead::new(|_, _| {
        Response::json(200, &json!({"id": 7, "name": "true", "replayed": true}))
    });
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["submit", "--idempotency-key", "nightly-1", "--", "true"]);
    assert_eq!(
        output.success(),
        "job 7 \"true\" was already submitted with this key\n"
    );
    assert_eq!(
        head.requests()[0].header("Idempotency-Key"),
        Some("nightly-1")
    );
}

#[test]
fn retry_after_is_respected() {
    let head = FakeHead::new(|before, request| match before {
        0 => Response::problem(503, "OVERLOADED", "too much").with("Retry-After", "1"),
        _ => accepted(request),
    });
    let home = Home::with_heads(&[&head.url()]);
    let started = Instant::now();
    assert_eq!(home.run(&SUBMIT).success(), "7\n");
    assert!(
        started.elapsed() >= Duration::from_secs(1),
        "retried after {:?}",
        started.elapsed()
    );
    assert_eq!(head.calls().len(), 2);
}

#[test]
fn head_without_a_leader_is_skipped() {
    let cut_off = FakeHead::new(|_, _| Response::problem(503, "NO_LEADER", "no quorum"));
    let healthy = FakeHead::new(|_, request| accepted(request));
    let home = Home::with_heads(&[&cut_off.url(), &healthy.url()]);
    assert_eq!(home.run(&SUBMIT).success(), "7\n");
    assert_eq!((cut_off.calls().len(), healthy.calls().len()), (1, 1));
}

#[test]
fn non_idempotent_request_is_not_retried() {
    let broken = FakeHead::new(|_, _| Response::Close);
    let healthy = FakeHead::new(|_, _| Response::Close);
    let home = Home::with_heads(&[&broken.url(), &healthy.url()]);
    let output = home.run(&["admin", "join-token", "create", "--role", "worker"]);
    assert_eq!(output.code, 7, "{output:?}");
    assert!(
        output.stderr.contains("may have taken effect"),
        "{output:?}"
    );
    assert_eq!((broken.calls().len(), healthy.calls().len()), (1, 0));
}

#[test]
fn idempotent_request_is_retried() {
    let broken = FakeHead::new(|_, _| Response::Close);
    let response = json!({"items": [{"id": 4, "result": "stopping"}]});
    let healthy = FakeHead::new(move |_, _| Response::json(200, &response));
    let home = Home::with_heads(&[&broken.url(), &healthy.url()]);
    assert_eq!(
        home.run(&["cancel", "4", "--reason", "x"]).success(),
        "job 4: stopping\n"
    );
    assert_eq!(
        broken.requests()[0].json(),
        json!({"ids": [4], "reason": "x"})
    );
    assert_eq!(
        healthy.requests()[0].json(),
        json!({"ids": [4], "reason": "x"})
    );
}

#[test]
fn unreachable_heads_are_listed() {
    let (one, two) = (FakeHead::unreachable_url(), "http://127.0.0.1:2".to_owned());
    let output = Home::with_heads(&[&one, &two]).run(&["ps"]);
    assert_eq!(output.code, 7, "{output:?}");
    assert!(
        output.stderr.contains(&one) && output.stderr.contains(&two),
        "{output:?}"
    );
    assert!(output.stderr.contains("hint: "), "{output:?}");
}

#[test]
fn submission_waits_for_heads_that_restart() {
    let home = Home::with_heads(&[&FakeHead::unreachable_url()]);
    let output = home.run(&["submit", "--timeout", "3s", "--", "true"]);
    assert_eq!(output.code, 8, "{output:?}");
}

#[test]
fn timeout_limits_retries() {
    let silent = FakeHead::new(|_, _| Response::Hang);
    let home = Home::with_heads(&[&silent.url()]);
    let output = home.run(&["ps", "--timeout", "300ms", "-o", "json"]);
    assert_eq!(
        (output.code, &output.error()["code"]),
        (8, &json!("TIMED_OUT")),
        "{output:?}"
    );
}

#[test]
fn raft_status_comes_from_the_leader() {
    let status = |node: u64, lag: Option<u64>| {
        json!({"node": node, "name": format!("head-{node}"), "term": 3, "leader": 2,
        "role": "x", "last_log": 40, "committed": 40, "applied": 40,
        "members": [
            {"node": 1, "name": "head-1", "addr": "127.0.0.1:1", "voter": true,
             "desired_role": "voter", "matched": lag.map(|lag| 40 - lag), "lag": lag},
            {"node": 2, "name": "head-2", "addr": "127.0.0.1:2", "voter": true,
             "desired_role": "voter", "matched": lag.map(|_| 40), "lag": lag.map(|_| 0)},
        ]})
    };
    let leader = FakeHead::new(move |_, _| Response::json(200, &status(2, Some(5))));
    let url = leader.url();
    let follower = FakeHead::new(move |_, request| match request.route().as_str() {
        "GET /cluster" => Response::json(
            200,
            &json!({
            "name": "lab", "id": "x", "version": "1", "api_version": "1.0", "ca_sha256": "",
            "ca_pem": "", "heads": [
                {"id": 1, "name": "head-1", "url": "https://h:1", "leader": false},
                {"id": 2, "name": "head-2", "url": url, "leader": true},
            ]}),
        ),
        _ => Response::json(200, &status(1, None)),
    });
    let home = Home::with_heads(&[&follower.url()]);
    let expected = "\
term 3, leader head-2
log 40, committed 40, applied 40, snapshot none   (reported by head-2)
history 0

HEAD    ID  ROLE    DESIRED  MATCH  LAG  ADDRESS
head-1   1  voter   voter       35    5  127.0.0.1:1
head-2   2  leader  voter       40    0  127.0.0.1:2
";
    assert_eq!(home.run(&["admin", "raft", "status"]).success(), expected);
    let local = home.run(&["admin", "raft", "status", "--local", "-o", "json"]);
    let local: serde_json::Value = serde_json::from_str(local.success()).unwrap();
    assert_eq!(local["node"], 1);
    assert_eq!(leader.calls(), ["GET /raft"]);
}

#[test]
fn stale_response_is_printed_with_a_warning() {
    let head = FakeHead::new(|_, request| accepted(request).with("GoDocker-Stale", "true"));
    let output = Home::with_heads(&[&head.url()]).run(&["nodes"]);
    output.assert_exit(0, &["may be out of date"]);
}
