//! Tests of the Prometheus metrics: valid format, values that match the other routes, and labels of
//! limited cardinality.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use api::backend::Counters;
use model::Timestamp;
use model::histogram::Histogram;
use model::jobs::attempt::Outcome;

use crate::support::{TestHead, request};

/// Parses the text format strictly; returns the samples by name and labels.
fn read(text: &str) -> BTreeMap<String, f64> {
    let (mut samples, mut types) = (BTreeMap::new(), BTreeMap::new());
    let (mut with_help, mut metric) = (BTreeSet::new(), String::new());
    assert!(text.ends_with('\n'));
    for line in text.lines() {
        if let Some(rest) = line.strip_prefix("# HELP ") {
            let (name, help) = rest.split_once(' ').unwrap();
            assert!(
                !help.is_empty() && with_help.insert(name.to_owned()),
                "{line}"
            );
        } else if let Some(rest) = line.strip_prefix("# TYPE ") {
            let (name, kind) = rest.split_once(' ').unwrap();
            assert!(
                with_help.contains(name),
                "{line}: HELP must come before TYPE"
            );
            let counts = name.ends_with("_total");
            assert_eq!(kind == "counter", counts, "{line}");
            assert!(["counter", "gauge", "histogram"].contains(&kind), "{line}");
            assert!(
                types.insert(name.to_owned(), kind.to_owned()).is_none(),
                "{line}"
            );
            metric = name.to_owned();
        } else {
            let (key, value) = line.rsplit_once(' ').unwrap();
            let (name, labels) = key.split_once('{').unwrap_or((key, "}"));
            let labels = labels.strip_suffix('}').unwrap();
            let parts = [
                name.to_owned(),
                format!("{metric}_bucket"),
                format!("{metric}_sum"),
            ];
            let parts = parts.into_iter().chain([format!("{metric}_count")]);
            let allowed_names: Vec<String> = match types[&metric].as_str() {
                "histogram" => parts.skip(1).collect(),
                _ => vec![metric.clone()],
            };
            assert!(
                allowed_names.contains(&name.to_owned()),
                "{line}: does not belong to {metric}"
            );
            let is_valid = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b == b'_';
            assert!(
                name.starts_with("godocker_") && name.bytes().all(is_valid),
                "{line}"
            );
            check_labels(labels, line);
            let value: f64 = value.parse().unwrap();
            assert!(
                samples.insert(key.to_owned(), value).is_none(),
                "{line}: duplicate sample"
            );
        }
    }
    check_buckets(&samples);
    samples
}

fn check_labels(labels: &str, line: &str) {
    let mut rest = labels;
    while !rest.is_empty() {
        let (name, tail) = rest.split_once("=\"").unwrap();
        let known = [
            "state", "queue", "head", "method", "route", "status", "le", "version", "alarm",
            "kind", "check", "node",
        ];
        assert!(
            known.contains(&name),
            "{line}: label {name} may have unlimited cardinality"
        );
        let (value, tail) = tail.split_once('"').unwrap();
        assert!(!value.contains('\\'), "{line}");
        rest = tail.strip_prefix(',').unwrap_or(tail);
        assert!(rest.is_empty() || tail.starts_with(','), "{line}");
    }
}

/// Checks that the `+Inf` bucket of each histogram equals its count.
fn check_buckets(samples: &BTreeMap<String, f64>) {
    let counts = samples.iter().filter(|(key, _)| key.contains("_count"));
    for (key, count) in counts {
        let le_first = match key.split_once("_count{") {
            Some((name, labels)) => {
                format!("{name}_bucket{{le=\"+Inf\",{labels}")
            }
            None => format!("{}_bucket{{le=\"+Inf\"}}", key.trim_end_matches("_count")),
        };
        let le_last = match key.split_once("_count{") {
            Some((name, labels)) => {
                let labels = labels.trim_end_matches('}');
                format!("{name}_bucket{{{labels},le=\"+Inf\"}}")
            }
            None => le_first.clone(),
        };
        let last = samples.get(&le_first).or_else(|| samples.get(&le_last));
        assert_eq!(last, Some(count), "{key}");
    }
}

pub async fn metrics(head: &TestHead) -> BTreeMap<String, f64> {
    let response = head.request("op", "GET", "/metrics", "").await;
    response.expect_status(200);
    let kind = response.header("content-type");
    assert_eq!(kind, Some("text/plain; version=0.0.4; charset=utf-8"));
    read(std::str::from_utf8(&response.body).unwrap())
}

#[tokio::test]
async fn metrics_match_the_other_routes() {
    let head = TestHead::new().await;
    let (started, _) = (head.submit("alice").await, head.submit("alice").await);
    head.start(started).await;
    let mut commits = Histogram::default();
    commits.observe(Duration::from_millis(3));
    *head.backend.counters.lock().unwrap() = Counters {
        commits,
        finished_jobs: [(Outcome::OutOfMemory, 4)].into(),
        placements: 9,
        planned_at: Some(Timestamp(1_500)),
        is_inconsistent: true,
        ..Counters::default()
    };
    let samples = metrics(&head).await;
    let check = |key: &str, expected: f64| {
        assert_eq!(samples.get(key), Some(&expected), "{key} in {samples:#?}");
    };
    check("godocker_jobs{state=\"pending\"}", 1.0);
    check("godocker_jobs{state=\"running\"}", 1.0);
    check("godocker_jobs{state=\"unknown\"}", 0.0);
    check(
        "godocker_queue_jobs{queue=\"default\",state=\"pending\"}",
        1.0,
    );
    check(
        "godocker_queue_jobs{queue=\"default\",state=\"assigned\"}",
        1.0,
    );
    check("godocker_jobs_submitted_total", 2.0);
    check("godocker_jobs_finished_total{state=\"out_of_memory\"}", 4.0);
    check("godocker_jobs_finished_total{state=\"node_failed\"}", 0.0);
    check("godocker_cpu_allocated_cores", 1.0);
    check("godocker_memory_allocated_bytes", f64::from(1 << 30));
    check("godocker_scheduler_placed_total", 9.0);
    check("godocker_state_inconsistent", 1.0);
    check("godocker_scheduler_last_plan_timestamp_seconds", 1.5);
    check("godocker_raft_commit_seconds_bucket{le=\"0.0025\"}", 0.0);
    check("godocker_raft_commit_seconds_bucket{le=\"0.005\"}", 1.0);
    check("godocker_raft_commit_seconds_count", 1.0);
    let list = head.request("op", "GET", "/nodes", "").await.expect(200);
    let nodes = list["items"].as_array().unwrap();
    let cores = nodes
        .iter()
        .filter_map(|node| node["capacity"]["cpu"].as_f64());
    check("godocker_cpu_cores", cores.sum());
    let ready = nodes
        .iter()
        .filter(|node| node["status"] == "ready")
        .count();
    check("godocker_nodes{status=\"ready\"}", ready as f64);
}

/// Clients must not be able to create new time series.
#[tokio::test]
async fn requests_are_labeled_by_route_pattern() {
    let head = TestHead::new().await;
    for number in 1..=20 {
        head.request("alice", "GET", &format!("/jobs/{number}"), "")
            .await;
        head.request("alice", "GET", &format!("/nowhere-{number}"), "")
            .await;
        let unknown_method = request(&format!("M{number}"), "/jobs").body("".into());
        head.send(unknown_method.unwrap()).await;
    }
    let samples = metrics(&head).await;
    let count = |method: &str, route: &str, status: u16| {
        let labels = format!("method=\"{method}\",route=\"{route}\",status=\"{status}\"");
        samples
            .get(&format!("godocker_http_requests_total{{{labels}}}"))
            .copied()
    };
    assert_eq!(count("GET", "/api/v1/jobs/{id}", 404), Some(20.0));
    assert_eq!(count("GET", "none", 404), Some(20.0));
    let requests = |key: &&String| key.starts_with("godocker_http_requests_total");
    let series: Vec<&String> = samples.keys().filter(requests).collect();
    assert!(series.len() < 12, "{series:#?}");
}

#[tokio::test]
async fn metrics_require_an_operator_on_both_paths() {
    let head = TestHead::new().await;
    let get = async |user: &str, path: &str| {
        let token = head.token(user).await;
        let request = axum::http::Request::get(path);
        let request = request.header("Authorization", format!("Bearer {token}"));
        head.send(request.body("".into()).unwrap()).await
    };
    for path in ["/metrics", "/api/v1/metrics"] {
        get("op", path).await.expect_status(200);
        get("alice", path).await.expect_status(403);
        let anonymous = axum::http::Request::get(path).body("".into()).unwrap();
        head.send(anonymous).await.expect_status(401);
    }
}
