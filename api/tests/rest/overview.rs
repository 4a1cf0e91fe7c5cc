//! Numbers of jobs, and the summary of the cluster.

use api::limits::COUNT_SCAN_MAX;
use api_types::jobs::overview::{JobCounts, Overview};
use api_types::jobs::{JobPage, ReasonCode};
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::support::TestHead;

async fn get<T: DeserializeOwned>(head: &TestHead, user: &str, path: &str) -> T {
    serde_json::from_value(head.request(user, "GET", path, "").await.expect(200)).unwrap()
}

/// The counts as `GROUP STATE JOBS`, separated by commas.
async fn counts(head: &TestHead, user: &str, query: &str) -> String {
    let counts: JobCounts = get(head, user, &format!("/job-counts/{query}")).await;
    let lines = counts.items.iter().flat_map(|item| {
        let states = item.states.iter();
        states.map(|it| format!("{} {} {}", item.group, it.state.as_str(), it.jobs))
    });
    lines.collect::<Vec<_>>().join(", ")
}

#[tokio::test]
async fn counts_follow_states_filters_and_permissions() {
    let head = TestHead::new().await;
    head.run(head.submit("alice").await, 1).await;
    head.start(head.submit("alice").await).await;
    head.submit("bob").await;
    let held = r#"{"argv":["true"],"name":"a","tags":["x","y"],"hold":true}"#;
    head.request("alice", "POST", "/jobs", held)
        .await
        .expect(201);
    for (user, query, expected) in [
        ("alice", "user", "alice held 1, alice running 1"),
        ("alice", "user?project=default&state=pending", ""),
        ("alice", "tag", "x held 1, y held 1"),
        ("alice", "name?tag=x", "a held 1"),
        ("alice", "state?node=n1", "running running 1"),
        ("alice", "queue?state=failed", "default failed 1"),
        ("bob", "user?include_finished=true", "bob pending 1"),
        ("op", "user?all_users=true&state=pending", "bob pending 1"),
    ] {
        assert_eq!(counts(&head, user, query).await, expected, "{query}");
    }
    head.mark_node_down().await;
    for (query, expected) in [
        ("user", "alice held 1, alice unknown 1"),
        ("user?state=running", ""),
        ("user?state=unknown", "alice unknown 1"),
        ("user?state=unknown&node=n1", "alice unknown 1"),
    ] {
        assert_eq!(counts(&head, "alice", query).await, expected, "{query}");
    }
    let unknown: JobPage = get(&head, "alice", "/jobs?state=unknown").await;
    assert_eq!(unknown.items.len(), 1);
    let invalid = head.request("alice", "GET", "/job-counts/colour", "").await;
    invalid.expect_status(422);
}

#[tokio::test]
async fn states_are_counted_and_listed_without_a_scan() {
    let head = TestHead::new().await;
    let jobs = vec![json!({"argv": ["true"]}); COUNT_SCAN_MAX / 2];
    let batch = json!({ "jobs": jobs }).to_string();
    for _ in 0..2 {
        let response = head.request("admin", "POST", "/jobs:batch", &batch).await;
        response.expect(201);
    }
    let held = r#"{"argv":["true"],"hold":true}"#;
    let response = head.request("admin", "POST", "/jobs", held).await;
    response.expect(201);
    let expected = format!("admin pending {COUNT_SCAN_MAX}, admin held 1");
    assert_eq!(counts(&head, "admin", "user").await, expected);
    // A scan would stop at the limit, and return a cursor.
    let held: JobPage = get(&head, "admin", "/jobs?state=held&limit=1").await;
    assert_eq!((held.items.len(), held.next_cursor), (1, None));
    let names: JobCounts = get(&head, "admin", "/job-counts/name").await;
    assert!(names.partial_active);
    assert_eq!(names.items[0].jobs, COUNT_SCAN_MAX as u64);
}

#[tokio::test]
async fn overview_sums_each_attempt_once_and_hides_jobs_of_others() {
    let head = TestHead::new().await;
    let attempts = async || {
        let overview: Overview = get(&head, "alice", "/overview").await;
        let hours = overview.hours.iter().filter(|hour| hour.attempts > 0);
        hours.map(|it| (it.attempts, it.failed)).collect::<Vec<_>>()
    };
    head.run(head.submit("bob").await, 1).await;
    assert_eq!(attempts().await, [(1, 1)]);
    head.run(head.submit("bob").await, 0).await;
    assert_eq!(attempts().await, [(2, 1)]);
    head.store.skip_time(2 * 3_600_000);
    head.run(head.submit("bob").await, 0).await;
    assert_eq!(attempts().await, [(2, 1), (1, 0)]);
    head.store.skip_time(23 * 3_600_000);
    head.submit("bob").await;
    head.submit("bob").await;
    assert_eq!(attempts().await, [(1, 0)]);

    let held = r#"{"argv":["true"],"hold":true}"#;
    head.request("alice", "POST", "/jobs", held)
        .await
        .expect(201);
    let own: Overview = get(&head, "alice", "/overview").await;
    let reasons: Vec<_> = own.waiting.iter().map(|it| it.reason_code).collect();
    assert_eq!((reasons, own.cluster.pending), (vec![ReasonCode::Held], 3));
    let all: Overview = get(&head, "op", "/overview").await;
    let owners = all.waiting.iter().map(|it| (it.owner.as_str(), it.jobs));
    assert_eq!(owners.collect::<Vec<_>>(), [("bob", 2), ("alice", 1)]);
}
