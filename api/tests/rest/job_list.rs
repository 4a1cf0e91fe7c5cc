//! Tests of the job list: filters, order, and pagination without missing or duplicate jobs.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use model::command::{Command, SubmitJobs};
use model::jobs::spec::{JobSpec, Program};
use model::nodes::NodeRole;
use model::{Bytes, JobId, MilliCpus, Resources};
use serde_json::{Value, json};

use crate::support::TestHead;

fn ids(page: &Value) -> Vec<u64> {
    let items = page["items"].as_array().unwrap();
    items
        .iter()
        .map(|job| job["id"].as_u64().unwrap())
        .collect()
}

async fn page(head: &TestHead, user: &str, query: &str, cursor: Option<&str>) -> Value {
    let cursor = cursor
        .map(|cursor| format!("&cursor={cursor}"))
        .unwrap_or_default();
    head.request(user, "GET", &format!("/jobs?{query}{cursor}"), "")
        .await
        .expect(200)
}

/// Reads all pages of a list. `between` runs after each page.
async fn all_pages(
    head: &TestHead,
    user: &str,
    query: &str,
    mut between: impl AsyncFnMut(),
) -> Vec<u64> {
    let (mut listed, mut cursor) = (Vec::new(), None::<String>);
    for _ in 0..1000 {
        let page = page(head, user, query, cursor.as_deref()).await;
        listed.extend(ids(&page));
        let Some(next) = page["next_cursor"].as_str() else {
            return listed;
        };
        cursor = Some(next.into());
        between().await;
    }
    panic!("the list has more than 1000 pages");
}

#[tokio::test]
async fn pages_are_consistent_while_jobs_are_submitted() {
    let head = TestHead::new().await;
    for _ in 0..25 {
        head.submit("alice").await;
    }
    for limit in [1, 4, 5, 24, 25, 26] {
        let last = head.submit("alice").await.0;
        let query = format!("limit={limit}");
        let submit_job = async || {
            head.submit("alice").await;
        };
        let listed = all_pages(&head, "alice", &query, submit_job).await;
        let expected: Vec<u64> = (1..=last).rev().collect();
        assert_eq!(listed, expected, "limit {limit}");
    }
}

#[tokio::test]
async fn pages_miss_no_job_while_jobs_end() {
    let head = TestHead::new().await;
    head.store.start_clock();
    for _ in 0..20 {
        head.submit("alice").await;
    }
    // Some of these jobs have already been listed, some have not.
    let mut order = [20, 9, 19, 1, 8, 10, 7, 2, 6, 3].map(JobId).into_iter();
    let finish_jobs = async || {
        for job in order.by_ref().take(2) {
            head.run(job, 0).await;
        }
    };
    let mut listed = all_pages(&head, "alice", "limit=3&include_finished=true", finish_jobs).await;
    listed.sort_unstable();
    listed.dedup();
    assert_eq!(listed, (1..=20).collect::<Vec<u64>>());
}

#[tokio::test]
async fn active_jobs_are_listed_before_finished_ones() {
    let head = TestHead::new().await;
    head.store.start_clock();
    for _ in 0..8 {
        head.submit("alice").await;
    }
    for job in [3, 7, 1, 5] {
        head.run(JobId(job), 0).await;
    }
    for limit in 1..=9 {
        let listed = all_pages(
            &head,
            "alice",
            &format!("limit={limit}&include_finished=true"),
            async || {},
        )
        .await;
        assert_eq!(listed, [8, 6, 4, 2, 5, 1, 7, 3], "limit {limit}");
    }
    let active = page(&head, "alice", "", None).await;
    assert_eq!(
        (ids(&active), &active["active_total"]),
        (vec![8, 6, 4, 2], &json!(4))
    );
    assert!(active["next_cursor"].is_null());
}

#[tokio::test]
async fn filters_select_matching_jobs() {
    let head = TestHead::new().await;
    let jobs = [
        r#"{"argv":["a"],"name":"align-1","tags":["phage"]}"#,
        r#"{"argv":["a"],"name":"align-2","tags":["phage","big"]}"#,
        r#"{"argv":["a"],"name":"merge"}"#,
        r#"{"argv":["a"],"name":"merge-2"}"#,
    ];
    for body in jobs {
        head.request("alice", "POST", "/jobs", body)
            .await
            .expect(201);
    }
    head.request("bob", "POST", "/jobs", jobs[0])
        .await
        .expect(201);
    head.start(JobId(2)).await;
    head.run(JobId(3), 1).await;
    head.run(JobId(4), 0).await;
    let cases = [
        ("", vec![2, 1]),
        ("tag=phage", vec![2, 1]),
        ("tag=big", vec![2]),
        ("tag=bi", vec![]),
        ("name=align", vec![2, 1]),
        ("name=merge", vec![]),
        ("name=merge&include_finished=true", vec![4, 3]),
        ("state=running", vec![2]),
        ("state=pending,failed", vec![1, 3]),
        ("state=succeeded", vec![4]),
        ("state=cancelled", vec![]),
        ("node=n1", vec![2]),
        ("node=n1&include_finished=true", vec![2]),
        ("since=2025-11-24T16:00:00Z", vec![2, 1]),
        (
            "since=2025-11-24T16:00:00.001Z&include_finished=true",
            vec![],
        ),
        ("until=2025-11-24T16:00:00Z&include_finished=true", vec![]),
        ("until=2025-11-24T17:00:00.001%2B01:00", vec![2, 1]),
        ("user=alice", vec![2, 1]),
    ];
    for (query, expected) in cases {
        assert_eq!(
            ids(&page(&head, "alice", query, None).await),
            expected,
            "{query}"
        );
    }
    assert_eq!(
        ids(&page(&head, "op", "all_users=true", None).await),
        [5, 2, 1]
    );
    assert_eq!(ids(&page(&head, "op", "user=bob", None).await), [5]);
    assert_eq!(ids(&page(&head, "op", "", None).await), [0; 0]);
    assert_eq!(
        ids(&page(&head, "bob", "include_finished=true", None).await),
        [5]
    );
}

/// A manipulated cursor either selects jobs that the user may see or is rejected.
#[tokio::test]
async fn forged_cursor_reveals_no_jobs() {
    let head = TestHead::new().await;
    head.store.start_clock();
    for user in ["alice", "bob", "alice", "bob", "alice"] {
        let job = head.submit(user).await;
        if job.0 % 2 == 1 {
            head.run(job, 0).await;
        }
        head.submit(user).await;
    }
    let first = page(&head, "alice", "limit=1&include_finished=true", None).await;
    let cursor = first["next_cursor"].as_str().unwrap().to_owned();
    let decoded = String::from_utf8(URL_SAFE_NO_PAD.decode(&cursor).unwrap()).unwrap();
    let list = decoded.split('.').next().unwrap();
    let forged = [
        "L.1",
        "L.2",
        "L.18446744073709551615",
        "L.18446744073709551616",
        "L.-1",
        "L",
        "L.1.1",
        "E",
        "E.",
        "E.0.0",
        "E.18446744073709551615.18446744073709551615",
        "E.1",
        "X.1",
        "",
        ".",
        "L.0",
        "E.1764000000005.3",
    ];
    let forged = forged
        .iter()
        .map(|position| URL_SAFE_NO_PAD.encode(format!("{list}.{position}")));
    let modified = (0..cursor.len()).map(|i| {
        let mut bytes = cursor.clone().into_bytes();
        bytes[i] = if bytes[i] == b'A' { b'B' } else { b'A' };
        String::from_utf8(bytes).unwrap()
    });
    let truncated = (0..cursor.len()).map(|i| cursor[..i].to_owned());
    for cursor in forged.chain(modified).chain(truncated) {
        let path = format!("/jobs?limit=100&include_finished=true&cursor={cursor}");
        let response = head.request("alice", "GET", &path, "").await;
        if response.status == 422 {
            let problem = response.problem(422, "INVALID");
            assert_eq!(problem.field.as_deref(), Some("cursor"));
            continue;
        }
        let page = response.expect(200);
        let items = page["items"].as_array().unwrap();
        assert!(items.iter().all(|job| job["owner"] == "alice"), "{cursor}");
    }
}

/// A page scans a limited number of jobs, so it may be empty without being the last.
#[tokio::test]
async fn rare_job_is_found_after_empty_pages() {
    let head = TestHead::new().await;
    let spec = |tag: &str| JobSpec {
        name: "n".into(),
        tags: vec![tag.into()],
        program: Program::Exec(vec!["true".into()]),
        resources: Resources {
            cpu: MilliCpus(1000),
            memory: Bytes(1 << 30),
            gpus: 0,
            ..Resources::default()
        },
        ..JobSpec::default()
    };
    let submit = |specs| {
        Command::SubmitJobs(SubmitJobs {
            by: "alice".into(),
            key: None,
            specs,
            finished_parents: Default::default(),
            study: None,
        })
    };
    head.apply(submit(vec![spec("rare")])).await;
    for _ in 0..6 {
        head.apply(submit(vec![spec("common"); 10_000])).await;
    }
    let first = page(&head, "alice", "tag=rare", None).await;
    assert_eq!(ids(&first), [0; 0]);
    let second = page(&head, "alice", "tag=rare", first["next_cursor"].as_str()).await;
    assert_eq!(ids(&second), [1]);
    assert!(second["next_cursor"].is_null());
    let full_page = page(&head, "alice", "limit=1000", None).await;
    assert_eq!(
        (ids(&full_page).len(), &full_page["active_total"]),
        (1000, &json!(60_001))
    );
}

#[tokio::test]
async fn node_filter_accepts_the_node_id() {
    let head = TestHead::new().await;
    let other = head.join("n2", NodeRole::Worker).await;
    let job = head.submit("alice").await;
    head.start(job).await;
    let query = format!("node={}", head.node);
    assert_eq!(ids(&page(&head, "alice", &query, None).await), [1]);
    assert_eq!(
        ids(&page(&head, "alice", &format!("node={other}"), None).await),
        [0; 0]
    );
}
