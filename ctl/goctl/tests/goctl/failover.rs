//! Failover between heads, and which requests are retried.

use std::time::{Duration, Instant};

use model::store::StoreError;
use serde_json::json;

use crate::cluster::Cluster;
use crate::home::{Home, Output, UNREACHABLE, assert_contains};
use crate::proxy::Fault;

const SUBMIT: &str = "submit -q -- true";

/// Submits a job; the store rejects the first request with this error.
fn submit_after(cluster: &Cluster, error: &StoreError) -> Output {
    let output = cluster.intercept(SUBMIT, |_, earlier| {
        let error = (earlier == 0).then(|| error.clone());
        cluster.head.store.fail(error, None);
        Fault::None
    });
    assert_eq!(output.success(), "1\n");
    output
}

#[test]
fn reachable_head_is_remembered_for_the_next_command() {
    let cluster = Cluster::new();
    let second = cluster.listen(1);
    cluster.use_heads(&[UNREACHABLE, &cluster.url, &second, &cluster.listen(2)]);
    let output = cluster.run_with_faults(SUBMIT, [Fault::DropRequest]);
    assert_eq!(output.success(), "1\n");
    assert_eq!(output.heads(), [0, 1]);
    assert_contains(&cluster.read("last-heads.toml"), &second);
    assert_eq!(cluster.run("nodes").heads(), [1]);
}

#[test]
fn interrupted_submission_is_retried_with_the_same_key() {
    let cluster = Cluster::with_two_heads("alice");
    let output = cluster.run_with_faults(SUBMIT, [Fault::DropResponse]);
    assert_eq!(output.success(), "1\n");
    assert_eq!(output.heads(), [0, 1]);
    assert_eq!(output.headers("Idempotency-Key")[0].unwrap().len(), 32);
    assert_eq!(cluster.ok(SUBMIT), "2\n", "each submission has its own key");
}

#[test]
fn unknown_outcome_is_retried_with_the_same_key() {
    let output = submit_after(&Cluster::new(), &StoreError::OutcomeUnknown);
    let keys = output.headers("Idempotency-Key");
    assert_eq!(keys, [Some(keys[0].unwrap()); 2]);
}

#[test]
fn given_idempotency_key_is_sent() {
    let cluster = Cluster::new();
    let line = "submit --idempotency-key nightly-1 -- true";
    let first = cluster.run(line);
    assert_eq!(first.headers("Idempotency-Key")[0], Some("nightly-1"));
    let expected = "job 1 \"true\" was already submitted with this key\n";
    assert_eq!(cluster.ok(line), expected);
}

#[test]
fn retry_after_is_respected() {
    let cluster = Cluster::new();
    let started = Instant::now();
    let output = submit_after(&cluster, &StoreError::Overloaded);
    assert!(started.elapsed() >= Duration::from_secs(1), "retried early");
    assert_eq!(output.heads(), [0, 0]);
}

#[test]
fn head_without_a_leader_is_skipped() {
    let cluster = Cluster::with_two_heads("alice");
    let output = submit_after(&cluster, &StoreError::NoLeader);
    assert_eq!(output.heads(), [0, 1]);
}

#[test]
fn non_idempotent_request_is_not_retried() {
    let cluster = Cluster::with_two_heads("admin");
    let line = "admin join-token create --role worker";
    let output = cluster.run_with_faults(line, [Fault::DropResponse]);
    assert_eq!(output.heads(), [0], "the request must be sent once");
    output.assert_exit(7, &["may have taken effect"]);
}

#[test]
fn idempotent_request_is_retried() {
    let cluster = Cluster::with_two_heads("alice");
    cluster.start(cluster.submit(""));
    let output = cluster.run_with_faults("cancel 1 --reason x", [Fault::DropResponse]);
    assert_eq!(output.success(), "job 1: stopping\n");
    assert_eq!(output.heads(), [0, 1]);
    assert_eq!(output.body(), json!({"ids": [1], "reason": "x"}));
}

#[test]
fn unreachable_heads_are_listed() {
    let home = Home::offline();
    let other = "http://localhost:0";
    home.use_heads(&[UNREACHABLE, other]);
    home.run("ps")
        .assert_exit(7, &[UNREACHABLE, other, "hint: "]);
}

#[test]
fn submission_waits_for_heads_that_restart() {
    let output = Home::offline().run("submit --timeout 3s -- true");
    output.assert_exit(8, &[]);
}

#[test]
fn timeout_limits_retries() {
    let output = Cluster::new().run_with_faults("ps --timeout 300ms -o json", [Fault::Hang]);
    assert_eq!(output.code, 8);
    assert_eq!(output.error()["code"], "TIMED_OUT");
}

#[test]
fn raft_status_comes_from_the_leader() {
    let cluster = Cluster::logged_in_as("admin");
    let leader = cluster.listen(1);
    let follower = || Fault::alter(|status| status["node"] = json!(9));
    let address = Fault::alter(move |info| info["heads"][0]["url"] = json!(leader));
    let lagging = Fault::alter(|status| {
        let mut member = status["members"][0].clone();
        member["node"] = json!(9);
        member["name"] = json!("head9");
        member["matched"] = json!(4);
        member["lag"] = json!(5);
        status["members"].as_array_mut().unwrap().push(member);
    });
    let output = cluster.run_with_faults("admin raft status", [follower(), address, lagging]);
    let expected = "\
term 3, leader head1, last quorum contact 12 ms ago
log 9, committed 9, applied 9, snapshot none   (reported by head1)
history 4K

HEAD   ID  ROLE    DESIRED  MATCH  LAG  ADDRESS
head1   1  leader  voter        9    0  head1.lab:8444
head9   9  voter   voter        4    5  head1.lab:8444
";
    assert_eq!(output.success(), expected);
    assert_eq!(output.heads(), [0, 0, 1]);
    let local = cluster.run_with_faults("admin raft status --local -o jsonl", [follower()]);
    assert_contains(local.success(), "{\"node\":9,");
    assert_eq!(local.heads(), [0]);
}

#[test]
fn stale_response_is_printed_with_a_warning() {
    let cluster = Cluster::new();
    cluster.head.store.fail(None, Some(StoreError::NoLeader));
    cluster.run("nodes").assert_exit(0, &["may be out of date"]);
}
