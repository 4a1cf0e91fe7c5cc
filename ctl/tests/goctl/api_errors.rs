//! Error responses: exit codes, fields and hints.

use serde_json::json;

use crate::fake_head::{FakeHead, Response};
use crate::support::{Home, finished_job};

/// Status, code, exit code of goctl.
const API_ERRORS: [(u16, &str, i32); 14] = [
    (400, "BAD_REQUEST", 1),
    (401, "UNAUTHENTICATED", 4),
    (403, "FORBIDDEN", 5),
    (404, "NOT_FOUND", 3),
    (409, "CONFLICT", 9),
    (409, "LIMIT_REACHED", 5),
    (413, "TOO_LARGE", 1),
    (422, "INVALID", 2),
    (422, "REFERENCE_NOT_FOUND", 3),
    (422, "QUOTA_EXCEEDED", 5),
    (500, "INTERNAL", 1),
    (500, "STORAGE_ERROR", 1),
    (502, "NODE_UNREACHABLE", 1),
    (405, "METHOD_NOT_ALLOWED", 1),
];

#[test]
fn error_codes_map_to_exit_codes() {
    for (status, code, exit) in API_ERRORS {
        let head = FakeHead::new(move |_, _| Response::problem(status, code, "because"));
        let home = Home::with_heads(&[&head.url()]);
        let output = home.run(&["submit", "-o", "json", "--", "true"]);
        assert_eq!(
            (output.code, output.stdout.as_str()),
            (exit, ""),
            "{status} {code}: {output:?}"
        );
        let error = output.error();
        assert_eq!(
            (&error["code"], &error["message"]),
            (&json!(code), &json!("because"))
        );
        assert_eq!(
            (&error["status"], &error["exit"]),
            (&json!(status), &json!(exit))
        );
        assert_eq!(error["request_id"], "r-1");
        assert_eq!(head.calls().len(), 1, "{code} must not be retried");
    }
}

#[test]
fn cli_errors_are_distinct_from_job_exit_codes() {
    let head = FakeHead::new(|_, _| Response::problem(403, "FORBIDDEN", "no"));
    let home = Home::with_heads(&[&head.url()]);
    for args in [
        &["run", "--", "true"][..],
        &["wait", "4"],
        &["submit", "--wait", "--", "true"],
    ] {
        assert_eq!(home.run(args).code, 125, "{args:?}");
        let mut command = home.command(args);
        command.env("GOCTL_EXIT_ERROR", "99");
        assert_eq!(crate::support::finish(command, "").code, 99, "{args:?}");
    }
}

#[test]
fn configured_exit_code_covers_failures_of_the_cluster() {
    let head = FakeHead::new(|_, request| match request.route().as_str() {
        "POST /jobs" => Response::json(201, &json!({"id": 4, "name": "x", "replayed": false})),
        _ => Response::json(200, &finished_job(4, "image_pull_failed", 0)),
    });
    let home = Home::with_heads(&[&head.url()]);
    for args in [&["wait", "4"][..], &["submit", "--wait", "--", "true"]] {
        assert_eq!(home.run(args).code, 125, "{args:?}");
        let mut command = home.command(args);
        command.env("GOCTL_EXIT_ERROR", "99");
        assert_eq!(crate::support::finish(command, "").code, 99, "{args:?}");
    }
}

#[test]
fn invalid_fields_are_listed_with_hints() {
    let head = FakeHead::new(|_, _| {
        let body = json!({
            "status": 422, "code": "INVALID", "title": "invalid", "request_id": "r-2",
            "detail": "2 fields are wrong", "hint": "change them",
            "errors": [
                {"field": "cpu", "message": "at most 1000", "hint": "ask for less"},
                {"field": "tags[0]", "message": "too long", "hint": ""},
            ],
        });
        Response::json(422, &body)
    });
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["submit", "--cpu", "9999", "--", "true"]);
    let expected = "\
error: 2 fields are wrong
  --cpu: at most 1000 (ask for less)
  --tag: too long
  hint: change them
  [INVALID] request r-2
";
    assert_eq!((output.code, output.stderr.as_str()), (2, expected));
}

#[test]
fn single_invalid_field_is_printed_once() {
    let head = FakeHead::new(|_, _| {
        let body = json!({
            "status": 422, "code": "INVALID", "detail": "cpu: at most 1000", "hint": "ask for less",
            "errors": [{"field": "cpu", "message": "at most 1000", "hint": "ask for less"}],
        });
        Response::json(422, &body)
    });
    let output = Home::with_heads(&[&head.url()]).run(&["submit", "--", "true"]);
    assert_eq!(
        output.stderr,
        "error: --cpu: at most 1000\n  hint: ask for less\n  [INVALID]\n"
    );
}

#[test]
fn long_retry_after_fails_immediately() {
    let head = FakeHead::new(|_, _| {
        Response::problem(429, "OVERLOADED", "too many failed logins").with("Retry-After", "300")
    });
    let output = Home::with_heads(&[&head.url()]).run(&["ps"]);
    assert_eq!((output.code, head.calls().len()), (1, 1), "{output:?}");
    assert!(
        output.stderr.contains("too many failed logins"),
        "{output:?}"
    );
}

#[test]
fn submission_without_response_prints_its_key() {
    // On a busy machine, a short time-out expires before the first request.
    let (head, output) = ["500ms", "5s", "60s"]
        .into_iter()
        .find_map(|timeout| {
            let head = FakeHead::new(|_, _| Response::problem(504, "OUTCOME_UNKNOWN", "timed out"));
            let home = Home::with_heads(&[&head.url()]);
            let output = home.run(&["submit", "--timeout", timeout, "--", "true"]);
            (!head.requests().is_empty()).then_some((head, output))
        })
        .unwrap();
    let requests = head.requests();
    let key = requests[0].header("Idempotency-Key").unwrap();
    assert_eq!(output.code, 8, "{output:?}");
    assert!(
        output
            .stderr
            .contains(&format!("--idempotency-key {key} returns the same job")),
        "{output:?}"
    );
    assert!(
        requests
            .iter()
            .all(|request| request.header("Idempotency-Key") == Some(key))
    );
}

#[test]
fn invalid_response_is_reported() {
    let head = FakeHead::new(|_, _| Response::text(Vec::new(), "<html>"));
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["show", "4"]);
    assert_eq!(output.code, 1);
    assert!(
        output.stderr.contains("invalid response") && output.stderr.contains("goctl version"),
        "{output:?}"
    );
}

#[test]
fn binary_error_response_is_reported() {
    let head = FakeHead::new(|_, _| Response::Complete {
        status: 418,
        headers: Vec::new(),
        body: vec![0xff; 100_000],
    });
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["show", "4"]);
    assert_eq!(output.code, 1);
    assert!(output.stderr.contains("418"), "{output:?}");
}

#[test]
fn missing_job_is_named() {
    let head = FakeHead::new(|_, request| match request.route().as_str() {
        "GET /whoami" => Response::json(
            200,
            &json!({"user": {"name": "ada", "role": "user", "created_at": ""}, "token": "t",
                "expires_at": "", "cluster": "lab"}),
        ),
        _ => {
            let items = json!([{"id": 4, "result": "cancelled"}, {"id": 5, "result": "not_found"}]);
            Response::json(200, &json!({ "items": items }))
        }
    });
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["cancel", "4", "5"]);
    assert_eq!(
        (output.code, output.stdout.as_str()),
        (3, "job 4: cancelled\n")
    );
    assert!(output.stderr.contains("job 5 not found"), "{output:?}");
    let range = home.run(&["cancel", "4-5"]);
    assert_eq!(range.code, 0, "ranges may have gaps: {range:?}");
}

/// An invalid field, its message, the error code, the exit code of goctl, and the expected output.
const FIELDS: [(&str, &str, &str, i32, &str); 4] = [
    (
        "time_limit_seconds",
        "requests 10 core-hours, the quota of user ada is 1",
        "QUOTA_EXCEEDED",
        5,
        "error: --time: requests 10",
    ),
    (
        "memory_bytes",
        "8G exceeds the limit of queue short: at most 4G",
        "QUOTA_EXCEEDED",
        5,
        "error: --mem: 8G",
    ),
    (
        "queue",
        "queue short does not exist or is not accessible",
        "REFERENCE_NOT_FOUND",
        3,
        "hint: see `goctl queues`, or ask",
    ),
    (
        "volumes[0].name",
        "must not be empty",
        "INVALID",
        2,
        "error: --volume: must",
    ),
];

#[test]
fn invalid_fields_are_named_by_their_options() {
    for (field, message, code, exit, expected) in FIELDS {
        let hint = "see GET /api/v1/queues (`goctl queues`), or ask an administrator";
        let body = json!({
            "status": 422, "code": code, "detail": format!("{field}: {message}"), "hint": hint,
            "errors": [{"field": field, "message": message, "hint": hint}],
        });
        let head = FakeHead::new(move |_, _| Response::json(422, &body));
        let home = Home::with_heads(&[&head.url()]);
        home.run(&["submit", "--", "true"])
            .assert_exit(exit, &[expected]);
        // Errors in a job file keep the names of the fields.
        home.write("job.yaml", "argv: [a]\n");
        home.run(&["submit", "-f", "job.yaml"])
            .assert_exit(exit, &[&format!("error: {field}: {message}")]);
    }
}
