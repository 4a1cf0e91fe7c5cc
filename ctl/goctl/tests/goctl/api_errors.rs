//! Error responses: exit codes, fields and hints.

use api::BackendError;
use api::backend::files::FileError;
use axum::http::{Method, StatusCode};
use model::store::StoreError;
use serde_json::json;

use crate::cluster::Cluster;
use crate::home::Output;
use crate::proxy::Fault;

/// Asserts that a command printed this error of the API as JSON, without a retry.
#[track_caller]
pub(crate) fn assert_problem(output: &Output, status: u16, code: &str, exit: i32) {
    output.assert_exit(exit, &[]);
    assert_eq!(output.stdout, "");
    let error = output.error();
    assert_eq!(error["code"], code);
    assert_eq!(error["status"], status);
    assert_eq!(error["exit"], exit);
    assert_ne!(error["request_id"].as_str().unwrap(), "");
    assert_eq!(output.requests.len(), 1, "{code} must not be retried");
}

#[test]
fn rejections_map_to_exit_codes() {
    let cluster = Cluster::new();
    cluster.admin("queue set default --max-cpu 1");
    cluster.submit("--idempotency-key once");
    for (line, status, code, exit) in [
        ("GOCTL_TOKEN=god_a_b ps", 401, "UNAUTHENTICATED", 4),
        ("admin audit", 403, "FORBIDDEN", 5),
        ("show 4", 404, "NOT_FOUND", 3),
        ("submit --idempotency-key once -- x", 409, "CONFLICT", 9),
        ("submit --mem 1M -- x", 422, "INVALID", 2),
        ("submit --queue no -- x", 422, "REFERENCE_NOT_FOUND", 3),
        ("submit --cpu 2 -- x", 422, "QUOTA_EXCEEDED", 5),
    ] {
        let output = cluster.run(&format!("GOCTL_FORMAT=json {line}"));
        assert_problem(&output, status, code, exit);
    }
    let output = cluster.run_with_faults("nodes -o json", [Fault::Method(Method::PATCH)]);
    assert_problem(&output, 405, "METHOD_NOT_ALLOWED", 1);
}

#[test]
fn failures_of_heads_and_nodes_exit_with_1() {
    let cluster = Cluster::new();
    cluster.start(cluster.submit(""));
    let file = |error| BackendError::File(error, "x".into());
    let storage = StoreError::Storage("x".into());
    let unreachable = BackendError::Unreachable("x".into());
    for (error, status, code) in [
        (file(FileError::Aborted), 400, "BAD_REQUEST"),
        (file(FileError::TooLarge), 413, "TOO_LARGE"),
        (BackendError::Failed("x".into()), 500, "INTERNAL"),
        (BackendError::Store(storage), 500, "STORAGE_ERROR"),
        (unreachable, 502, "NODE_UNREACHABLE"),
    ] {
        *cluster.head.backend.files.files.lock().unwrap() = Err(error);
        assert_problem(&cluster.run("files ls 1 -o json"), status, code, 1);
    }
}

#[test]
fn cli_errors_are_distinct_from_job_exit_codes() {
    let cluster = Cluster::new();
    for line in ["run -v no -- x", "wait 4", "submit -v no --wait -- x"] {
        assert_eq!(cluster.run(line).code, 125, "{line}");
        assert_eq!(cluster.run(&format!("GOCTL_EXIT_ERROR=99 {line}")).code, 99);
    }
}

#[test]
fn configured_exit_code_covers_failures_of_the_cluster() {
    let cluster = Cluster::new();
    for (variable, code) in [("", 125), ("GOCTL_EXIT_ERROR=99", 99)] {
        let fail = cluster.on_submission(|job| cluster.fail_image_pull(job));
        let output = cluster.intercept(&format!("{variable} submit --wait -- true"), fail);
        output.assert_exit(code, &["failed to pull"]);
        assert_eq!(cluster.run(&format!("{variable} wait 1")).code, code);
    }
}

#[test]
fn invalid_fields_are_listed_once_with_hints() {
    let cluster = Cluster::new();
    let submit = |options: &str| {
        let fixed_id = Fault::alter(|problem| problem["request_id"] = json!("r-2"));
        let output = cluster.run_with_faults(&format!("submit {options} -- x"), [fixed_id]);
        assert_eq!(output.code, 2);
        output.stderr
    };
    let expected = "\
error: --mem: 1M is outside 6M to 1024T
  hint: request an amount within these limits
  [INVALID] request r-2
";
    assert_eq!(submit("--mem 1M"), expected);
    let expected = "\
error: 2 invalid fields
  --tag: `tttttttttttttttttttttttttttttttttttttttt` is not 1 to 128 printable bytes (use short, \
printable tags)
  --mem: 1M is outside 6M to 1024T (request an amount within these limits)
  [INVALID] request r-2
";
    let tag = "t".repeat(999);
    assert_eq!(submit(&format!("--mem 1M --tag {tag}")), expected);
    // A hint that no field has is printed below the fields.
    let no_hint = Fault::alter(|problem| problem["errors"][0]["hint"] = json!(""));
    let output = cluster.run_with_faults(&format!("submit --mem 1M --tag {tag} -- x"), [no_hint]);
    output.assert_exit(2, &["printable bytes\n", "\n  hint: use short"]);
}

#[test]
fn long_retry_after_fails_immediately() {
    let cluster = Cluster::logged_out();
    let line = format!("login {} --user bob --password-stdin", cluster.url);
    let login = |_| {
        cluster.execute(cluster.command(&line), "wrong", |_, _| {
            Fault::RetryAfter(300)
        })
    };
    let output = (0..20).map(login).find(|output| output.code != 4).unwrap();
    output.assert_exit(1, &["too many failed logins"]);
    assert_eq!(output.routes(), ["GET /cluster", "POST /login"]);
}

#[test]
fn submission_without_response_prints_its_key() {
    let submit = |timeout| {
        let cluster = Cluster::new();
        let store = &cluster.head.store;
        store.fail(Some(StoreError::OutcomeUnknown), None);
        cluster.run(&format!("submit --timeout {timeout} -- true"))
    };
    // On a busy machine, a short timeout expires before the first request.
    let mut outputs = ["500ms", "5s", "60s"].into_iter().map(submit);
    let output = outputs.find(|output| !output.requests.is_empty()).unwrap();
    let keys = output.headers("Idempotency-Key");
    let hint = format!(
        "--idempotency-key {} returns the same job",
        keys[0].unwrap()
    );
    output.assert_exit(8, &[&hint]);
    assert!(keys.iter().all(|key| *key == keys[0]));
}

#[test]
fn responses_of_other_servers_are_reported() {
    let cluster = Cluster::new();
    let show = |status, body| cluster.run_with_faults("show 4", [Fault::Foreign(status, body)]);
    show(StatusCode::OK, "<html>".into()).assert_exit(1, &["invalid response", "goctl version"]);
    show(StatusCode::IM_A_TEAPOT, vec![0xff; 100_000]).assert_exit(1, &["418"]);
}

#[test]
fn missing_job_is_named() {
    let cluster = Cluster::new();
    cluster.submit("");
    let output = cluster.run("cancel 1 2");
    output.assert_exit(3, &["job 2 not found"]);
    assert_eq!(output.stdout, "job 1: cancelled\n");
    cluster.submit("");
    // Ranges may have gaps.
    assert_eq!(cluster.ok("cancel 2-3"), "job 2: cancelled\n");
}

#[test]
fn invalid_fields_are_named_by_their_options() {
    let cluster = Cluster::new();
    cluster.admin("queue set default --max-time 1h --max-mem 4G");
    for (option, exit, expected, field) in [
        ("--time 10h", 5, "error: --time: ", "time_limit_seconds"),
        ("--mem 8G", 5, "error: --mem: 8G", "memory_bytes"),
        ("--queue no", 3, "hint: see `goctl queues`, or ask", "queue"),
        ("--volume no", 3, "error: --volume: ", "volumes[0].name"),
    ] {
        let output = cluster.run(&format!("submit {option} -- true"));
        output.assert_exit(exit, &[expected]);
        // Errors in a job file keep the names of the fields.
        let output = cluster.run_with_stdin("submit -f -", &output.body().to_string());
        output.assert_exit(exit, &[&format!("error: {field}: ")]);
    }
}
