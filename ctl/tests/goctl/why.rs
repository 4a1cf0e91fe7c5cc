//! `why`, `submit --check`, `fairshare`, and the placement and priority of jobs.

use serde_json::{Value, json};

use crate::fake_head::{FakeHead, Response};
use crate::support::{Home, finished_job, job};

fn explanation() -> Value {
    json!({
        "time": "2026-11-01T10:00:00Z", "state": "pending", "pending": true, "position": 3,
        "blockers": [
            {"reason_code": "Quota", "reason": "quota of user ada: 8 of 8 cpu in use"},
            {"reason_code": "Priority", "reason": "waiting for its turn"},
        ],
        "nodes": [
            {"code": "busy", "message": "not enough free CPUs", "count": 12},
            {"code": "drained", "message": "drained", "count": 1},
        ],
        "start": {"expected": "2026-11-01T10:30:00Z", "earliest": "2026-11-01T10:00:00Z"},
        "suggestion": {"starts_now": true, "can_update": true, "time_limit_seconds": 5400},
        "is_fallback": true,
    })
}

/// Runs `goctl` against a head that answers these routes, and returns the output and the head.
fn run(line: &str, routes: Vec<(&'static str, Value)>) -> (String, FakeHead) {
    let head = FakeHead::new(move |_, request| {
        match routes.iter().find(|(route, _)| *route == request.route()) {
            Some((_, body)) => Response::json(200, body),
            None => Response::problem(404, "NOT_FOUND", "no such path"),
        }
    });
    let args: Vec<&str> = line.split(' ').collect();
    let output = Home::with_heads(&[&head.url()]).run(&args);
    (output.success().to_owned(), head)
}

#[test]
fn why_prints_the_whole_explanation() {
    let routes = || vec![("GET /jobs/7/why", explanation())];
    let expected = "\
job 7 is pending
blockers  Quota: quota of user ada: 8 of 8 cpu in use
          Priority: waiting for its turn
nodes     12: not enough free CPUs
          1: drained
position  3 in the queue
start     2026-11-01T10:30:00Z (earliest now, latest unknown)
sooner    with --time 1h30m it would start now: goctl update 7 --time 1h30m
note      a program orders the jobs; position and start are those of its fallback, multifactor
";
    assert_eq!(run("why 7 --utc", routes()).0, expected);
    let printed: Value = serde_json::from_str(&run("why 7 -o json", routes()).0).unwrap();
    assert_eq!(printed, explanation());
}

#[test]
fn why_describes_a_job_that_is_not_pending() {
    let why = json!({
        "time": "2026-11-01T11:00:00Z", "state": "preempted", "pending": false, "blockers": [],
        "nodes": [], "is_fallback": false,
    });
    let routes = vec![
        ("GET /jobs/7/why", why),
        ("GET /jobs/7", finished_job(7, "preempted", 143)),
    ];
    let expected = "job 7 \"align\" was preempted after 03:10 on node-3: exit code 143\n";
    assert_eq!(run("why 7", routes).0, expected);
}

#[test]
fn check_sends_the_job_and_submits_nothing() {
    let line =
        "submit --check -C ssd -C !old --prefer a=b --exclusive --placement spread -N 2 -- x";
    let (text, head) = run(line, vec![("POST /jobs:check", explanation())]);
    assert!(
        text.starts_with("the job would be pending; nothing was submitted\n"),
        "{text}"
    );
    assert!(
        text.contains("with --time 1h30m it would start now\n"),
        "{text}"
    );
    assert_eq!(head.calls(), ["POST /jobs:check"]);
    let expected = json!({
        "argv": ["x"], "constraints": ["ssd", "!old"], "preferences": ["a=b"], "exclusive": true,
        "placement": "spread", "nodes": 2,
    });
    assert_eq!(head.requests()[0].json(), expected);
}

#[test]
fn check_of_an_array_is_about_its_first_task() {
    let mut why = explanation();
    (why["task"], why["blockers"]) = (json!(1), json!([]));
    let (text, _) = run(
        "submit --check --array 1-20 -- x",
        vec![("POST /jobs:check", why)],
    );
    assert!(
        text.starts_with("the first task of the job would start now;"),
        "{text}"
    );
}

#[test]
fn show_explains_the_priority_only_of_pending_jobs() {
    let spec = json!({"constraints": ["ssd", "!old"]});
    let pending = job(
        7,
        "pending",
        &json!({"reason_code": "Priority", "spec": spec}),
    );
    let priority = json!({
        "policy": "multifactor", "is_fallback": false, "nice": 30, "points": 4995.0, "factors": [
            {"name": "fair_share", "value": 0.5, "weight": 10_000, "points": 5000.0},
            {"name": "size", "value": 0.25, "weight": 100, "points": 25.0},
        ],
    });
    let routes = vec![("GET /jobs/7", pending), ("GET /jobs/7/priority", priority)];
    let expected = "\
requires   ssd, !old
priority   4995 points; higher goes first
           fair share   5000 = 0.500 x 10000
           size           25 = 0.250 x 100
           nice          -30
see also   goctl why 7
";
    let (text, _) = run("show 7", routes);
    assert!(text.ends_with(expected), "{text}");
    let (_, head) = run(
        "show 7",
        vec![("GET /jobs/7", finished_job(7, "failed", 1))],
    );
    assert_eq!(head.calls(), ["GET /jobs/7"]);
}

#[test]
fn fairshare_lists_projects_with_their_users() {
    let none = json!({"cpu": 0.0, "memory_bytes": 0.0, "gpus": 0.0});
    let some = json!({"cpu": 2.5, "memory_bytes": 1 << 30, "gpus": 0.25});
    let report = json!({"half_life_seconds": 604_800, "is_used": true, "items": [
        {"project": "lab", "shares": 3, "active": true, "entitled": 0.75, "average": some,
         "running": none},
        {"project": "lab", "user": "ada", "active": true, "entitled": 0.25, "usage": 0.75,
         "factor": 0.25, "average": some, "running": none},
    ]});
    let (text, _) = run("fairshare", vec![("GET /fairshare", report)]);
    let expected = "\
PROJECT  USER   SHARES  ENTITLED  USAGE  FACTOR  RUNNING  AVERAGE
lab      (all)       3     75.0%                 -        2.5 cpu, 1G, 0.25 gpu
lab      ada               25.0%  75.0%   0.250  -        2.5 cpu, 1G, 0.25 gpu
";
    assert_eq!(text, expected);
}
