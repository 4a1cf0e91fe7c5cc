//! The scheduler policy, alarms, labels, drain deadlines, reservations and licenses.

use jiff::Timestamp;
use serde_json::{Value, json};

use crate::fake_head::{FakeHead, ReceivedRequest, Response};
use crate::support::{Home, Output};

fn scheduler() -> Value {
    json!({"policy": "multifactor", "placement": "pack", "plugin_timeout_ms": 1000,
        "weights": {"fair_share": 5, "age": 4, "size": 3, "queue": 2, "project": 1},
        "half_life_seconds": 604_800, "max_age_seconds": 86_400, "backfill_depth": 8,
        "max_wait_seconds": 3600, "assumed_time_limit_seconds": 7200,
        "user_priorities": {"ada": 80, "bob": 20}})
}

fn node() -> Value {
    json!({"id": 2, "name": "n1", "role": "worker", "status": "ready", "status_since": "",
        "schedulable": false, "raft_role": "none", "runtime": "docker", "jobs": 3, "version": "",
        "allocated": {"cpu": 0.0, "memory_bytes": 0}, "joined_at": "", "drain_reason": "fans",
        "drain_deadline": "2127-03-01T08:00:00Z", "labels": {"rack": "r1", "ssd": ""}})
}

fn course() -> Value {
    json!({"name": "course", "description": "", "active": false, "all_nodes": false,
        "starts_at": "2127-03-01T08:00:00Z", "ends_at": "2127-03-01T12:00:00Z", "nodes": ["n1"],
        "maintenance": false, "usable": true, "overlapping_attempts": 2,
        "access": {"everyone": false, "projects": ["lab"]}})
}

fn cluster(_: usize, request: &ReceivedRequest) -> Response {
    let alarm = json!({"name": "scheduler_plugin", "since": "2127-03-01T07:00:00Z",
        "message": "no\u{1b}answer"});
    let body = match request.route().as_str() {
        "GET /policy" | "PUT /policy" => json!({"scheduler": scheduler()}),
        "GET /nodes" => json!({"items": [node()], "alarms": [alarm]}),
        "POST /nodes/n1/labels" | "POST /nodes/n1/drain" => node(),
        "GET /licenses" => json!({"items": [{"name": "matlab", "total": 2, "used": 3}]}),
        "GET /reservations" => json!({"items": [course()]}),
        "GET /reservations/course" | "PUT /reservations/course" | "PUT /reservations/new" => {
            course()
        }
        _ => return Response::problem(404, "NOT_FOUND", "there is no such thing"),
    };
    Response::json(200, &body)
}

/// Runs a command, and returns its output and the body of its last request.
fn run(line: &str) -> (Output, Value) {
    let head = FakeHead::new(cluster);
    let args: Vec<&str> = line.split_whitespace().chain(["--utc"]).collect();
    let output = Home::with_heads(&[&head.url()]).run(&args);
    let last = head.requests().pop().unwrap_or_default();
    (output, serde_json::from_str(&last.body).unwrap_or_default())
}

#[test]
fn scheduler_options_change_only_their_settings() {
    let (output, body) = run(
        "admin policy set --scheduler exec:/opt/p --plugin-timeout 250ms \
        --weight-age 0 --max-wait 2d --placement spread --user-priority ada:none \
        --user-priority eve:1",
    );
    let mut expected = scheduler();
    expected["policy"] = json!("exec:/opt/p");
    expected["plugin_timeout_ms"] = json!(250);
    expected["weights"]["age"] = json!(0);
    expected["max_wait_seconds"] = json!(172_800);
    expected["placement"] = json!("spread");
    expected["user_priorities"] = json!({"bob": 20, "eve": 1});
    assert_eq!(body, json!({"scheduler": expected}));
    let page = "\
scheduler        multifactor
plugin-timeout   1s
weights          fair-share 5, age 4, size 3, queue 2, project 1
half-life        7d
max-age          1d
backfill-depth   8
max-wait         1:00:00
assumed-time     2:00:00
placement        pack
user-priorities  ada:80, bob:20
";
    assert_eq!(output.success(), page);
    output.assert_exit(0, &["goctl nodes shows an alarm"]);
}

#[test]
fn nodes_are_listed_with_labels_deadlines_and_alarms() {
    let (output, _) = run("nodes");
    let row = output.success().lines().nth(1).unwrap();
    assert!(row.ends_with("2127-03-01T08:00:00Z  rack=r1,ssd"), "{row}");
    let alarm = "alarm scheduler_plugin since 2127-03-01T07:00:00Z: no answer\n";
    assert_eq!(output.stderr, alarm);
}

#[test]
fn labels_are_changed_as_by_kubectl() {
    let (output, body) = run("admin node label n1 rack=r0 ssd old- rack=r1- new new-");
    assert_eq!(output.success(), "n1 has the labels rack=r1,ssd\n");
    assert_eq!(
        body,
        json!({"set": {"rack": "r1-", "ssd": ""}, "remove": ["new", "old"]})
    );
}

#[test]
fn deadline_is_a_time_or_counts_forward_from_now() {
    let (output, body) = run("admin node drain n1 --deadline 2127-03-01T08:00");
    assert_eq!(body["deadline"], "2127-03-01T08:00:00Z");
    let line = "n1 drained; jobs still running: 3; deadline: 2127-03-01T08:00:00Z\n";
    assert_eq!(output.success(), line);
    for (text, hours) in [("now", 0), ("2h", 2), ("+2h", 2), ("now+1d", 24)] {
        let before = Timestamp::now();
        let (_, body) = run(&format!("admin node drain n1 --deadline {text}"));
        let deadline: Timestamp = body["deadline"].as_str().unwrap().parse().unwrap();
        assert_eq!(deadline.duration_since(before).as_hours(), hours, "{text}");
    }
}

#[test]
fn reservation_options_replace_their_alternatives() {
    let (output, body) = run("admin reservation create new -l rack=r1,ssd --duration 1h");
    let expected = json!({"selector": ["rack=r1", "ssd"], "duration_seconds": 3600,
        "all_nodes": false, "access": {"everyone": false}});
    assert_eq!(body, expected);
    assert!(
        output
            .success()
            .contains("2 running attempts may not have ended")
    );
    let mut expected = json!({"starts_at": "2127-03-01T08:00:00Z", "nodes": ["n1"],
        "ends_at": "2127-03-01T12:00:00Z", "all_nodes": false,
        "access": {"everyone": false, "users": ["ada"], "projects": ["lab"]}});
    assert_eq!(run("admin reservation set course --users ada").1, expected);
    expected = json!({"starts_at": "2127-03-01T08:00:00Z", "duration_seconds": 60,
        "all_nodes": true, "access": course()["access"]});
    assert_eq!(
        run("admin reservation set course --all-nodes --duration 1m").1,
        expected
    );
}

#[test]
fn mistakes_change_nothing() {
    for (line, code, text) in [
        (
            "reservation create course --all-nodes --duration 1h",
            9,
            "already exists",
        ),
        ("reservation create new --duration 1h", 2, "--all-nodes"),
        ("reservation create new --nodes n1", 2, "--duration"),
        (
            "reservation create new --nodes n1 --end soon",
            2,
            "is not a time",
        ),
        ("reservation set new --duration 1h", 3, "no such thing"),
        ("reservation rm course", 2, "--yes"),
        ("node drain n1 --deadline=-2h", 2, "is not a time"),
        ("node drain n1 --deadline 18:00", 2, "is ambiguous"),
        ("node drain n1 --deadline 10", 2, "is ambiguous"),
        (
            "node drain n1 --deadline 2020-01-01T08:00",
            2,
            "--deadline now",
        ),
        (
            "reservation create new --all-nodes --end 20:00",
            2,
            "is ambiguous",
        ),
        (
            "reservation create new --all-nodes --duration 60",
            2,
            "has no unit",
        ),
        ("policy set --scheduler easy", 2, "--backfill-depth 1"),
        ("node label n1 =x", 2, "KEY=VALUE"),
        ("policy set --user-priority ada", 2, "ada:80"),
    ] {
        let (output, body) = run(&format!("admin {line}"));
        output.assert_exit(code, &[text]);
        assert_eq!(body, Value::Null, "{line}");
    }
}

#[test]
fn reservations_and_licenses_are_listed() {
    let expected = "\
RESERVATION  STATE     START                 END                   NODES  USABLE  FOR           \
DESCRIPTION
course       upcoming  2127-03-01T08:00:00Z  2127-03-01T12:00:00Z  n1     yes     projects lab
";
    assert_eq!(run("reservations").0.success(), expected);
    let expected = "LICENSE  TOTAL  USED  FREE\nmatlab       2     3     0\n";
    assert_eq!(run("licenses").0.success(), expected);
}
