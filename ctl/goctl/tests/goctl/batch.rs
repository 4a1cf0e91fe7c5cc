//! `submit --batch`: scripts, their `#GO` lines, and the printed IDs.

use axum::http::StatusCode;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::home::Home;
use crate::proxy::Fault;

#[test]
fn options_override_fields_and_fields_override_directives() {
    let cluster = Cluster::new();
    let script = "#GO --cpu 2 --mem 32M --nice 1 -e A=1 -e B=1 --begin +1h\ntrue\n";
    cluster.write("flow/step.sh", script);
    let batch = "jobs:
- {script: step.sh, cpu: 3, nice: 2, env: {B: 2}, args: [5], begin_at: '2026-01-01T00:00:00Z'}
- {script: \"#GO --time 1m\\ntrue\"}";
    cluster.write("flow/all.yaml", batch);
    let output = cluster.run("submit --nice=3 --batch=flow/all.yaml");
    assert_eq!(output.success(), "jobs 1-2 submitted\n");
    let expected = json!([
        {"name": "step", "script": script, "args": ["5"], "cpu": 3.0, "memory_bytes": 32 << 20,
         "nice": 3, "env": {"A": "1", "B": "2"}, "begin_at": "2026-01-01T00:00:00Z"},
        {"script": "#GO --time 1m\ntrue", "time_limit_seconds": 60, "nice": 3},
    ]);
    assert_eq!(output.body()["jobs"], expected);

    cluster.write("one.yaml", "jobs: [{script: flow/step.sh}]");
    let output = cluster.run("submit --no-directives --batch=one.yaml");
    assert_eq!(output.success(), "job 3 submitted\n");
    let expected = json!([{"name": "step", "script": script}]);
    assert_eq!(output.body()["jobs"], expected);
}

/// The response of release 0.4.0 to a batch with the field `file`.
fn refusal_of_file() -> Fault {
    let message = "unknown field `file`, expected `jobs` or `scripts`";
    let hint = "see the schema in /api/v1/openapi.json";
    let problem = json!({
        "type": "urn:godocker:problem:invalid",
        "title": "Invalid request",
        "status": 422,
        "code": "INVALID",
        "detail": format!("file: {message}"),
        "field": "file",
        "hint": hint,
        "request_id": "1",
        "errors": [{"field": "file", "message": message, "hint": hint}],
    });
    Fault::Foreign(StatusCode::UNPROCESSABLE_ENTITY, problem.to_string().into())
}

#[test]
fn batch_is_repeated_without_the_digests_that_an_older_head_refuses() {
    let cluster = Cluster::new();
    cluster.write("step.sh", "true\n");
    cluster.write("all.yaml", "jobs: [{script: step.sh}, {script: step.sh}]");
    let output = cluster.run_with_faults("submit --batch=all.yaml", [refusal_of_file()]);
    output.assert_output("jobs 1-2 submitted\n", "");
    assert_eq!(output.routes(), ["POST /jobs:batch"; 2]);
    let refused: Value = serde_json::from_slice(&output.requests[0].body).unwrap();
    assert!(refused["file"].is_object(), "{refused}");
    assert_eq!(
        output.body(),
        json!({"jobs": refused["jobs"], "scripts": refused["scripts"]})
    );
}

#[test]
fn missing_script_and_invalid_directive_are_named() {
    let home = Home::new();
    for (script, words) in [
        ("absent.sh", ["absent.sh", "use argv"]),
        ("'#GO --cpu many'", ["jobs[0].script:1", "`many`"]),
    ] {
        home.write("all.yaml", format!("jobs: [{{script: {script}}}]"));
        home.run("submit --batch=all.yaml").assert_exit(2, &words);
    }
}

#[test]
fn job_with_script_and_argv_is_named() {
    let home = Home::new();
    let batch = "jobs: [{argv: [a]}, {argv: [a], script: echo a}]";
    home.write("all.yaml", batch);
    home.run("submit --batch=all.yaml")
        .assert_exit(2, &["jobs[1]: ", "both a script and an argv"]);
}
