//! The overview for `goctl top`, and the usage series of an attempt.

use api::limits::TOP_NODES_MAX;
use api_types::jobs::top::Top;
use model::nodes::NodeRole;
use serde_json::json;

use crate::support::TestHead;
use crate::support::backend::BackendMode;

async fn top(head: &TestHead, user: &str, query: &str) -> Top {
    let response = head
        .request(user, "GET", &format!("/top?{query}"), "")
        .await;
    serde_json::from_value(response.expect(200)).unwrap()
}

fn ids(top: &Top) -> Vec<u64> {
    top.tasks.iter().map(|task| task.id).collect()
}

#[tokio::test(start_paused = true)]
async fn top_sorts_and_sums_only_visible_tasks() {
    let head = TestHead::new().await;
    for user in ["alice", "bob", "alice"] {
        let job = head.submit(user).await;
        head.start(job).await;
    }
    head.submit("bob").await;
    for (user, query, expected) in [
        ("alice", "", &[3, 1][..]),
        ("alice", "all_users=true&sort=id", &[1, 3]),
        ("alice", "node=other", &[]),
        ("admin", "", &[]),
        ("admin", "all_users=true&limit=2", &[3, 2]),
    ] {
        assert_eq!(ids(&top(&head, user, query).await), expected, "{query}");
    }
    let own = top(&head, "alice", "all_users=true").await;
    assert_eq!((own.nodes[0].cpu, own.partial), (Some(4.0), false));
    assert_eq!((own.cluster.running, own.queues[0].pending), (3, 1));
    for (query, status) in [("limit=0", 422), ("limit=1001", 422), ("queue=no", 404)] {
        let path = format!("/top?{query}");
        (head.request("alice", "GET", &path, "").await).expect_status(status);
    }

    *head.backend.mode.lock().unwrap() = BackendMode::Hang;
    let without_node = top(&head, "alice", "").await;
    assert_eq!(ids(&without_node), [1, 3]);
    assert!(without_node.tasks.iter().all(|task| task.usage.is_none()));
}

#[tokio::test]
async fn series_and_stream_are_empty_until_the_start() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    let get = async |path| head.request("alice", "GET", path, "").await;
    assert_eq!(
        get("/jobs/1/usage/series").await.expect(200),
        json!({"items": []})
    );
    assert!(get("/jobs/1/usage/stream").await.body.is_empty());
    head.start(job).await;
    let series = get("/jobs/1/usage/series").await.expect(200);
    assert_eq!(series["items"][0]["cpu"], 1.0);
    let stream = get("/jobs/1/usage/stream").await;
    assert!(stream.body.starts_with(b"event: usage\ndata: {"));
    get("/jobs/1/usage/series?attempt=2")
        .await
        .expect_status(404);
}

#[tokio::test]
async fn top_reads_a_limited_number_of_nodes() {
    let mut head = TestHead::new().await;
    for number in 0..=TOP_NODES_MAX {
        head.node = head.join(&format!("w{number}"), NodeRole::Worker).await;
        let job = head.submit("alice").await;
        head.place(job).await;
    }
    let all = top(&head, "alice", "limit=1000").await;
    assert_eq!((all.tasks.len(), all.partial), (TOP_NODES_MAX, true));
    let last = top(&head, "alice", &format!("node=w{TOP_NODES_MAX}")).await;
    assert_eq!((last.tasks.len(), last.partial), (1, false));
}
