//! Explanations for pending jobs.

use serde_json::{Value, json};

use crate::fake_head::{FakeHead, Response};
use crate::support::{Home, finished_job, job};

/// A head whose job 7 is pending for this reason; with `ends`, it succeeds after some requests.
fn head(reason: &'static str, code: &'static str, ends: bool) -> FakeHead {
    let waits = job(
        7,
        "pending",
        &json!({"reason": reason, "reason_code": code}),
    );
    FakeHead::new(move |before, request| match request.route().as_str() {
        "POST /jobs" => Response::json(201, &json!({"id": 7, "name": "x", "replayed": false})),
        "POST /jobs/7/cancel" => Response::json(200, &json!({"items": []})),
        "GET /jobs/7/logs" => Response::problem(404, "NOT_FOUND", "nothing yet"),
        "GET /jobs/7" => Response::json(200, &waits),
        _ if ends && before > 30 => Response::json(200, &finished_job(7, "succeeded", 0)),
        _ => {
            std::thread::sleep(std::time::Duration::from_millis(100));
            Response::json(200, &waits)
        }
    })
}

const UNSATISFIABLE: &str = "requests 99 cpu, 1G; ready nodes have at most 4 cpu, 4G";

#[test]
fn unsatisfiable_job_is_cancelled_with_the_reason() {
    let head = head(UNSATISFIABLE, "Unsatisfiable", false);
    let home = Home::with_heads(&[&head.url()]);
    for command in [&["run"][..], &["submit", "--wait"]] {
        let before = head.calls().len();
        let output = home.run(&[command, &["--cpu", "99", "--", "true"]].concat());
        output.assert_exit(
            125,
            &["job 7 can never start: requests 99 cpu", "it was cancelled"],
        );
        let calls = &head.calls()[before..];
        assert!(
            calls.contains(&"POST /jobs/7/cancel".to_owned()),
            "{calls:?}"
        );
    }
}

#[test]
fn pending_reason_is_printed_once() {
    let head = head("waiting for 1 cpu on one of 3 nodes", "Resources", true);
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["submit", "--wait", "--", "true"]);
    assert_eq!(output.code, 0, "{output:?}");
    let count = output
        .stderr
        .matches("job 7 is pending: waiting for 1 cpu on one of 3 nodes (see goctl why 7)")
        .count();
    assert_eq!(count, 1, "{output:?}");
}

#[test]
fn unknown_reason_codes_are_accepted() {
    let shown: Value = job(
        7,
        "pending",
        &json!({"reason": "r", "reason_code": "Weather"}),
    );
    let head = FakeHead::new(move |_, _| Response::json(200, &shown));
    let home = Home::with_heads(&[&head.url()]);
    assert!(home.run(&["show", "7"]).success().contains("reason     r"));
}

#[test]
fn submit_warns_about_unsatisfiable_jobs() {
    let head = head(UNSATISFIABLE, "Unsatisfiable", false);
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["submit", "--cpu", "99", "--", "true"]);
    output.assert_exit(0, &["warning: job 7 can never start: requests 99 cpu"]);
    let output = home.run(&["submit", "-q", "--cpu", "99", "--", "true"]);
    assert_eq!((output.success(), output.stderr.as_str()), ("7\n", ""));
}
