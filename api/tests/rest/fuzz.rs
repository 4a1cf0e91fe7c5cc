//! Fuzz tests: no request, however malformed, causes a server error, and every rejection is
//! explained.
//!
//! Bodies and queries are mutations of valid ones. The seed is printed; `API_SEED=… cargo nextest
//! run -p api fuzz` repeats a run.

use axum::body::Body;
use serde_json::{Map, Value, json};

use crate::openapi::{document, operations};
use crate::support::{TestHead, request};

/// Number of requests per test.
const CASES: usize = 4_000;

/// SplitMix64 pseudo-random number generator (Steele, Lea, Flood 2014).
struct Rng(u64);

impl Rng {
    #[allow(clippy::print_stdout, reason = "the seed is needed to repeat a run")]
    fn new(name: &str) -> Rng {
        let seed = std::env::var("API_SEED")
            .ok()
            .and_then(|text| text.parse().ok());
        let seed = seed.unwrap_or(20_251_124);
        println!("repeat with API_SEED={seed} cargo nextest run -p api {name}");
        Rng(seed)
    }

    fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9e37_79b9_7f4a_7c15);
        let mut mixed = self.0;
        mixed = (mixed ^ (mixed >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
        mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
        mixed ^ (mixed >> 31)
    }

    fn below(&mut self, end: usize) -> usize {
        usize::try_from(self.next() % end as u64).unwrap()
    }

    fn pick<'a, T>(&mut self, from: &'a [T]) -> &'a T {
        &from[self.below(from.len())]
    }

    fn one_in(&mut self, count: usize) -> bool {
        self.below(count) == 0
    }
}

fn valid_bodies() -> Vec<(&'static str, &'static str, Value)> {
    let job = json!({
        "name": "n", "tags": ["t"], "image": "debian:12", "pull": "missing", "script": "true",
        "args": ["a"], "env": {"A": "b"}, "cpu": 1.5, "memory_bytes": 1 << 30,
        "time_limit_seconds": 60, "grace_period_seconds": 5, "requeue": false,
        "volumes": [{"name": "data", "read_only": true}], "nice": 10,
    });
    let timeouts = json!({
        "heartbeat_ms": 1000, "suspect_after_ms": 15000, "lease_ms": 60000,
        "lease_margin_ms": 15000,
    });
    let labels = json!({"set": {"a": "b"}, "remove": ["c"]});
    let reserve = json!({"selector": ["!c"], "duration_seconds": 60, "access": {"users": ["bob"]}});
    let scheduler = json!({"policy": "fifo", "half_life_seconds": 60});
    vec![
        ("POST", "/jobs", job.clone()),
        ("POST", "/jobs", json!({"argv": ["true"], "cpu": 0.1})),
        ("POST", "/jobs:batch", json!({"jobs": [job.clone(), job]})),
        (
            "POST",
            "/jobs:cancel",
            json!({"ids": [1, 2], "reason": "r", "grace_period_seconds": 1}),
        ),
        (
            "POST",
            "/jobs/1/cancel",
            json!({"reason": "r", "grace_period_seconds": 1}),
        ),
        ("POST", "/nodes/n1/drain", json!({"reason": "r"})),
        ("POST", "/nodes/n1/labels", labels),
        ("PUT", "/reservations/r", reserve),
        ("PUT", "/policy", json!({ "scheduler": scheduler })),
        ("PUT", "/raft/members/head1", json!({"raft_role": "voter"})),
        ("POST", "/raft/transfer", json!({"to": "head1"})),
        ("PUT", "/policy", json!({ "timeouts": timeouts })),
        (
            "PUT",
            "/users/carol",
            json!({"role": "user", "uid": 1, "gid": 1, "disabled": false}),
        ),
        (
            "PUT",
            "/volumes/v",
            json!({"host_path": "/a", "mount_path": "/b", "writable": true}),
        ),
        (
            "POST",
            "/tokens",
            json!({"label": "l", "ttl_seconds": 3600}),
        ),
        (
            "POST",
            "/join-tokens",
            json!({"role": "worker", "ttl_seconds": 3600}),
        ),
        (
            "POST",
            "/login",
            json!({"user": "alice", "password": "p", "new_password": "q"}),
        ),
        (
            "PUT",
            "/users/bob/password",
            json!({"password": "p", "current": "q", "must_change_password": true}),
        ),
    ]
}

fn bodies_of_version_2() -> [(&'static str, &'static str, Value); 5] {
    let digest = format!("sha256:{}", "07".repeat(32));
    let part = json!({"digest": digest, "size_bytes": 9, "entries": 2});
    let schedule = json!({
        "template": "t", "cron": "*/5 1-3,7 L JAN-MAY 1#2", "time_zone": "Europe/Paris",
        "overlap": "allow",
    });
    let policy = json!({
        "default_image": "debian:12", "upload_quota_bytes": 100, "build_network": "bridge",
        "upload_retention_seconds": 7200, "conda_channels": ["conda-forge"],
    });
    let environment = json!({"name": "requirements.txt", "content": "six[a]>=1", "image": "a"});
    let sheet = json!({"argv": ["true"], "columns": ["a", "b"], "rows": [["1", "2"]]});
    [
        ("PUT", "/schedules/s", schedule),
        ("PUT", "/policy/software", policy),
        (
            "POST",
            "/uploads",
            json!({"name": "n", "kind": "entries", "parts": [part]}),
        ),
        ("POST", "/environments", environment),
        ("POST", "/jobs", sheet),
    ]
}

fn random_value(rng: &mut Rng) -> Value {
    let texts = [
        "",
        " ",
        "\0",
        "\u{202e}x",
        "..",
        "/",
        "a/../b",
        "🦀",
        "-1",
        "null",
        "GODOCKER_X",
    ];
    match rng.below(12) {
        0 => Value::Null,
        1 => json!(rng.one_in(2)),
        2 => json!(rng.next()),
        3 => json!(-i64::try_from(rng.next() >> 1).unwrap()),
        4 => json!(f64::from_bits(rng.next())),
        5 => json!(*rng.pick(&[0.0, -0.0, 1e-9, 0.0005, 1e15, 1e300, f64::MIN_POSITIVE])),
        6 => json!(*rng.pick(&[0_u64, 1, 1 << 50, (1 << 50) + 1, 1 << 63, u64::MAX])),
        7 | 8 => json!(*rng.pick(&texts)),
        9 => json!("x".repeat(rng.below(400))),
        10 => json!(vec![json!(*rng.pick(&texts)); rng.below(70)]),
        _ => json!({*rng.pick(&texts): *rng.pick(&texts)}),
    }
}

/// Replaces, removes or adds a random part of the value.
fn mutate(value: &mut Value, rng: &mut Rng) {
    if rng.one_in(4) {
        *value = random_value(rng);
        return;
    }
    match value {
        Value::Object(object) => mutate_object(object, rng),
        Value::Array(list) if !list.is_empty() => {
            let at = rng.below(list.len());
            match rng.below(4) {
                0 => list.push(list[at].clone()),
                1 => drop(list.remove(at)),
                2 | 3 => mutate(&mut list[at], rng),
                _ => {}
            }
        }
        Value::Array(_) | Value::Null | Value::Bool(_) | Value::Number(_) | Value::String(_) => {
            *value = random_value(rng);
        }
    }
}

fn mutate_object(object: &mut Map<String, Value>, rng: &mut Rng) {
    let names: Vec<String> = object.keys().cloned().collect();
    match names.len() {
        0 => drop(object.insert("x".into(), random_value(rng))),
        count => {
            let name = &names[rng.below(count)];
            match rng.below(6) {
                0 => drop(object.remove(name)),
                1 => drop(object.insert(format!("{name}s"), random_value(rng))),
                _ => mutate(object.get_mut(name).unwrap(), rng),
            }
        }
    }
}

/// Serializes a body, sometimes with corrupted bytes.
fn serialize(body: &Value, rng: &mut Rng) -> Vec<u8> {
    let mut bytes = body.to_string().into_bytes();
    for _ in 0..rng.below(4) {
        if bytes.is_empty() || !rng.one_in(3) {
            continue;
        }
        let at = rng.below(bytes.len());
        match rng.below(4) {
            0 => bytes.truncate(at),
            1 => drop(bytes.remove(at)),
            2 => bytes[at] = *rng.pick(b"\0\"{}[],:\\\xff0e-"),
            _ => bytes.insert(at, *rng.pick(b"\0\"{}[],:\\\xff0e-")),
        }
    }
    bytes
}

/// The clock is paused so that time-outs pass at once.
#[tokio::test(start_paused = true)]
async fn mutated_body_causes_no_server_error() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    head.run(job, 0).await;
    let mut rng = Rng::new("mutated_body_causes_no_server_error");
    head.request("admin", "PUT", "/templates/t", r#"{"argv":["true"]}"#)
        .await
        .expect(201);
    let mut templates = valid_bodies();
    templates.extend(bodies_of_version_2());
    let mut status_counts = std::collections::BTreeMap::new();
    for _ in 0..CASES {
        let (method, path, template) = rng.pick(&templates);
        let mut body = template.clone();
        for _ in 0..rng.below(4) {
            mutate(&mut body, &mut rng);
        }
        let bytes = serialize(&body, &mut rng);
        // Requested each time, because a mutated request may have revoked it.
        let token = head.cached_token("admin").await;
        let request = request(method, path).header("Authorization", format!("Bearer {token}"));
        let response = head
            .send(request.body(Body::from(bytes.clone())).unwrap())
            .await;
        let status = response.status.as_u16();
        *status_counts.entry(status).or_insert(0) += 1;
        let text = String::from_utf8_lossy(&bytes).into_owned();
        assert!(status < 500, "{method} {path} {text}: {status}");
        if status >= 400 {
            let code = response.json()["code"].as_str().unwrap().to_owned();
            response.problem(status, &code);
        }
    }
    println!("{status_counts:?}");
    assert!(
        status_counts[&201] > 50 && status_counts[&422] > 500 && status_counts[&400] > 100,
        "{status_counts:?}"
    );
}

/// Values of path and query parameters.
const VALUES: [&str; 34] = [
    "",
    "0",
    "1",
    "2",
    "-1",
    "true",
    "false",
    "all",
    "x",
    "%00",
    "%ff",
    "%F0%9F%A6%80",
    "a%2Fb",
    "18446744073709551615",
    "18446744073709551616",
    "1e3",
    "n1",
    "alice",
    "*",
    "..",
    "%2e%2e",
    "running,failed",
    "2025-11-24T16:00:00Z",
    "9999999999-01-01",
    "stderr",
    "stale",
    "job",
    "RS4w",
    "+1",
    "%20",
    "a&b=c",
    "a=b",
    "null",
    "[]",
];

/// Fills the path parameters and the query of an operation with random values.
fn random_path(path: &str, operation: &Value, rng: &mut Rng) -> String {
    let mut target = path.to_owned();
    for parameter in ["{id}", "{node}", "{name}"] {
        target = target.replace(parameter, VALUES[rng.below(VALUES.len())]);
    }
    let parameters = operation["parameters"]
        .as_array()
        .cloned()
        .unwrap_or_default();
    let query_parameters = parameters
        .iter()
        .filter(|parameter| parameter["in"] == "query");
    let names: Vec<&str> = query_parameters
        .map(|parameter| parameter["name"].as_str().unwrap())
        .collect();
    let mut query = Vec::new();
    for _ in 0..rng.below(4) {
        let name = if names.is_empty() || rng.one_in(8) {
            "x"
        } else {
            *rng.pick(&names)
        };
        query.push(format!("{name}={}", rng.pick(&VALUES)));
    }
    if path == "/events" {
        query.push("follow=false".into());
    }
    format!("{target}?{}", query.join("&"))
}

#[tokio::test(start_paused = true)]
async fn random_path_or_query_causes_no_server_error() {
    let head = TestHead::new().await;
    let job = head.submit("alice").await;
    head.run(job, 0).await;
    head.submit("alice").await;
    let mut rng = Rng::new("random_path_or_query_causes_no_server_error");
    let document = document();
    let gets: Vec<_> = operations(&document)
        .into_iter()
        .filter(|(_, method, _)| method == "GET")
        .collect();
    let token = head.cached_token("op").await;
    let (mut succeeded, mut rejected) = (0, 0);
    for _ in 0..CASES {
        let (path, _, operation) = rng.pick(&gets);
        let target = random_path(path, operation, &mut rng);
        let request = request("GET", &target).header("Authorization", format!("Bearer {token}"));
        // Some values do not form a valid URI.
        let Ok(request) = request.body(Body::empty()) else {
            continue;
        };
        let response = head.send(request).await;
        assert!(
            response.status.as_u16() < 500,
            "{target}: {}",
            response.status
        );
        if response.status.is_success() {
            succeeded += 1;
        } else {
            rejected += 1;
        }
    }
    assert!(
        succeeded > 500 && rejected > 500,
        "{succeeded} succeeded, {rejected} rejected"
    );
}
