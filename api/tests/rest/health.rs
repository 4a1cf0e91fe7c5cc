//! Tests of `GET /health`: each check fails for its cause, and no other check does.
//!
//! `head_unavailable` needs several heads: see `tests/tests/e2e/monitoring.rs`.

use api::backend::Counters;
use api::backend::files::Backlog;
use model::cluster::alarm;
use model::command::{Command, DrainNode, RegisterNode, ReportNodeCondition, SetAlarm};
use model::id::FIRST_HEAD_ID;
use model::jobs::assignment::{AttemptEvent, ExitReport};
use model::jobs::attempt::{ExitStatus, Outcome, Usage};
use model::nodes::{NodeInfo, NodeRole};
use model::store::{ReplicatedStore, StoreError};
use model::{NodeId, Timestamp};

use crate::metrics::metrics;
use crate::support::backend::CA_EXPIRES_AT;
use crate::support::{NOW, TestHead};

const DAY_MILLIS: u64 = 86_400_000;

/// A cluster without findings: its head and `n1` run the same release.
async fn healthy_head() -> TestHead {
    let head = TestHead::new().await;
    register(&head, FIRST_HEAD_ID, "0.1.0").await;
    assert_findings(&head, &[]).await;
    head
}

async fn register(head: &TestHead, node: NodeId, version: &str) {
    let info = NodeInfo {
        version: version.into(),
        ..head.store.read().node(node).unwrap().info.clone()
    };
    head.apply(Command::RegisterNode(RegisterNode { node, info }))
        .await;
}

async fn set_drain(head: &TestHead, reason: Option<&str>) {
    head.apply(Command::DrainNode(DrainNode {
        node: head.node,
        reason: reason.map(String::from),
        deadline: None,
    }))
    .await;
}

fn set_counters(head: &TestHead, change: impl FnOnce(&mut Counters)) {
    let mut counters = Counters::default();
    change(&mut counters);
    *head.backend.counters.lock().unwrap() = counters;
}

/// Compares the findings with lines `SEVERITY CHECK: MESSAGE`, and the metrics with the findings.
async fn assert_findings(head: &TestHead, expected: &[&str]) {
    let health = head.request("op", "GET", "/health", "").await.expect(200);
    let health: api_types::cluster::health::Health = serde_json::from_value(health).unwrap();
    let lines = (health.findings.iter())
        .map(|it| format!("{} {}: {}", it.severity.as_str(), it.check, it.message));
    assert_eq!(lines.collect::<Vec<_>>(), expected);
    let worst = expected.first().and_then(|line| line.split(' ').next());
    assert_eq!(health.status.as_str(), worst.unwrap_or("ok"));

    let mut checks: Vec<&str> = health.findings.iter().map(|it| &*it.check).collect();
    checks.sort_unstable();
    let samples = metrics(head).await;
    let failing = samples.iter().filter(|(_, value)| **value > 0.0);
    let failing = failing.filter_map(|(key, _)| {
        let rest = key.strip_prefix("godocker_health_check_failing{check=\"")?;
        rest.strip_suffix("\"}")
    });
    assert_eq!(failing.collect::<Vec<_>>(), checks);
}

#[tokio::test]
async fn head_without_quorum_is_critical() {
    // No request before the failure: its result would be cached.
    let head = TestHead::new().await;
    register(&head, FIRST_HEAD_ID, "0.1.0").await;
    head.store.fail(None, Some(StoreError::NoLeader));
    let line =
        "critical no_leader: no leader with a quorum responds, so no job is accepted or started";
    assert_findings(&head, &[line]).await;
}

#[tokio::test]
async fn faults_of_the_head_are_reported_worst_first() {
    let head = healthy_head().await;
    set_counters(&head, |it| it.is_inconsistent = true);
    let line = "critical state_inconsistent: head1 has loaded a state that violates an invariant";
    assert_findings(&head, &[line]).await;

    set_counters(&head, |it| {
        (it.clock_offset_millis, it.has_disk_pressure) = (-90_000, true);
    });
    *head.backend.missing_segments.lock().unwrap() = 2;
    let lines = [
        "critical disk_pressure: head1 has less than `raft.min_free_mib` free, and accepts no jobs \
         as leader",
        "warning clock_wrong: head1 has a clock that is -90 s from those of the other heads",
        "warning history_incomplete: head1 has yet to fetch 2 segments of the history",
    ];
    assert_findings(&head, &lines).await;
}

#[tokio::test]
async fn blobs_that_a_head_lacks_are_reported_with_the_cause() {
    let head = healthy_head().await;
    for (has_no_room, unavailable, cause) in [
        (false, 0, ""),
        (true, 0, ", and has no room for them"),
        (false, 2, ", and no head that responds has 2 of them"),
    ] {
        set_counters(&head, |it| {
            it.backlog = Backlog {
                blobs: 26,
                has_no_room,
                unavailable,
            }
        });
        let line =
            format!("warning uploads_missing: head1 lacks 26 of the blobs of uploads{cause}");
        assert_findings(&head, &[&line]).await;
    }
}

#[tokio::test]
async fn scheduler_is_stalled_after_a_minute_without_a_pass() {
    let head = healthy_head().await;
    set_counters(&head, |it| it.planned_at = Some(Timestamp(NOW.0 - 60_000)));
    assert_findings(&head, &[]).await;
    set_counters(&head, |it| it.planned_at = Some(Timestamp(NOW.0 - 61_000)));
    let line = "critical scheduler_stalled: head1 has not scheduled for 61 s";
    assert_findings(&head, &[line]).await;

    // A pass that a slow clock has recorded is not old.
    set_counters(&head, |it| {
        (it.planned_at, it.clock_offset_millis) = (Some(Timestamp(NOW.0 - 90_000)), -90_000);
    });
    let line = "warning clock_wrong: head1 has a clock that is -90 s from those of the other heads";
    assert_findings(&head, &[line]).await;
}

#[tokio::test]
async fn drained_cluster_is_critical_only_with_pending_jobs() {
    let head = healthy_head().await;
    set_drain(&head, Some("repair")).await;
    assert_findings(&head, &[]).await;
    head.submit("alice").await;
    let line = "critical no_schedulable_node: no node accepts jobs, and 1 are pending";
    assert_findings(&head, &[line]).await;
    set_drain(&head, None).await;
    assert_findings(&head, &[]).await;
}

#[tokio::test]
async fn nodes_that_are_not_ready_are_named_with_the_first_reason() {
    let head = healthy_head().await;
    let report = |node| {
        let condition = Some("no engine".into());
        Command::ReportNodeCondition(ReportNodeCondition { node, condition })
    };
    head.apply(report(head.node)).await;
    let start = "warning node_not_ready: nodes that cannot start jobs:";
    assert_findings(&head, &[&format!("{start} n1 (no engine)")]).await;
    for name in ["n2", "n3", "n4", "n5"] {
        let node = head.join(name, NodeRole::Worker).await;
        head.apply(report(node)).await;
    }
    let line = format!("{start} n1, n2, n3 and 2 more (n1: no engine)");
    assert_findings(&head, &[&line]).await;
}

#[tokio::test]
async fn jobs_of_a_node_that_is_down_are_reported_even_if_it_is_drained() {
    let head = healthy_head().await;
    let job = head.submit("alice").await;
    head.start(job).await;
    head.mark_node_down().await;
    let lines = [
        "warning node_down: nodes that do not respond: n1",
        "warning jobs_unknown: jobs whose node is down: 1, such as job 1",
    ];
    assert_findings(&head, &lines).await;
    set_drain(&head, Some("repair")).await;
    assert_findings(&head, &lines[1..]).await;
}

#[tokio::test]
async fn node_that_was_drained_for_its_failures_is_reported() {
    let head = healthy_head().await;
    head.join("spare", NodeRole::Worker).await;
    let threshold = head.store.read().policy().jobs.drain_after_failures;
    for user in ["alice", "bob"] {
        for _ in 0..threshold {
            assert_findings(&head, &[]).await;
            let job = head.submit(user).await;
            head.start(job).await;
            let exit = ExitReport {
                start_info: None,
                exited_at: NOW,
                outcome: Outcome::SystemError,
                status: ExitStatus::default(),
                usage: Usage::default(),
                message: String::new(),
                results: None,
                not_started: None,
            };
            head.report(job, AttemptEvent::Exited(exit)).await;
        }
    }
    let line = "warning node_failing: nodes that were drained because jobs fail on them: n1";
    assert_findings(&head, &[line]).await;
    set_drain(&head, None).await;
    assert_findings(&head, &[]).await;
}

#[tokio::test]
async fn each_alarm_is_a_finding() {
    let head = healthy_head().await;
    for name in [
        alarm::BACKUP,
        alarm::CERTIFICATE_RENEWAL,
        alarm::SCHEDULER_PLUGIN,
    ] {
        let set = |message: Option<&str>| {
            let (name, message) = (name.into(), message.map(String::from));
            Command::SetAlarm(SetAlarm { name, message })
        };
        head.apply(set(Some("it has failed"))).await;
        assert_findings(&head, &[&format!("warning {name}: it has failed")]).await;
        head.apply(set(None)).await;
    }
}

#[tokio::test]
async fn ca_is_reported_half_a_year_before_it_expires() {
    let head = healthy_head().await;
    let days_before = |days: u64| Timestamp(CA_EXPIRES_AT.0 - days * DAY_MILLIS);
    *head.backend.now.lock().unwrap() = days_before(180);
    assert_findings(&head, &[]).await;
    *head.backend.now.lock().unwrap() = days_before(179);
    let line = "warning ca_expiring: the CA expires at 2026-11-24T16:00:00.000Z";
    assert_findings(&head, &[line]).await;
}

#[tokio::test]
async fn node_with_an_older_release_is_reported() {
    let head = healthy_head().await;
    register(&head, FIRST_HEAD_ID, "0.2.0").await;
    let line = "warning upgrade_incomplete: nodes that run an older release than others: n1";
    assert_findings(&head, &[line]).await;
    register(&head, head.node, "0.2.0").await;
    assert_findings(&head, &[]).await;
}
