//! Job selectors: tags, names and ranges.

use serde_json::{Value, json};

use crate::fake_head::{FakeHead, ReceivedRequest, Response};
use crate::support::{Home, finished_job, job};

fn list(items: &Value) -> Response {
    Response::json(200, &json!({ "items": items })).with("GoDocker-Index", "40")
}

fn lists_finished(request: &ReceivedRequest) -> bool {
    request.path.contains("state=succeeded")
}

/// A head with the finished jobs 7 and 8, which have the tag `nightly`.
fn nightly() -> FakeHead {
    FakeHead::new(|_, request| match request.route().as_str() {
        "GET /jobs" if request.path.contains("tag=nightly") && lists_finished(request) => {
            list(&json!([
                finished_job(8, "succeeded", 0),
                finished_job(7, "failed", 3)
            ]))
        }
        "GET /jobs"
            if request.path.contains("tag=nightly")
                && request.path.contains("include_finished=true") =>
        {
            list(&json!([finished_job(7, "failed", 3)]))
        }
        "GET /jobs" => list(&json!([])),
        _ => Response::problem(404, "NOT_FOUND", "no such job"),
    })
}

#[test]
fn finished_jobs_are_selected_by_tag() {
    let head = nightly();
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["wait", "tag:nightly"]);
    assert_eq!(output.code, 10, "{output:?}");
    assert!(
        output.stderr.contains("job 7 \"align\" failed"),
        "{output:?}"
    );
    assert!(
        output.stderr.contains("job 8 \"align\" succeeded"),
        "{output:?}"
    );
    let ps = home.run(&["ps", "tag:nightly", "-o", "name"]);
    assert_eq!(ps.success(), "8\n7\n");
    home.run(&["wait", "tag:nightly", "--since", "2026-11-01", "--utc"]);
    let last = head.requests().last().unwrap().path.clone();
    assert!(last.contains("since=2026-11-01T00%3A00%3A00Z"), "{last}");
}

#[test]
fn unknown_tags_and_names_are_errors() {
    let head = nightly();
    let home = Home::with_heads(&[&head.url()]);
    for command in ["wait", "eff", "cancel", "ps"] {
        for selector in ["tag:nigthly", "name:aling*"] {
            let output = home.run(&[command, selector]);
            let code = if command == "wait" { 125 } else { 3 };
            output.assert_exit(code, &["no job of yours", "goctl ps -a"]);
        }
    }
    // A known tag without active jobs is not an error.
    let output = home.run(&["cancel", "tag:nightly", "--yes"]);
    assert_eq!(
        (output.code, output.stderr.as_str()),
        (0, "no matching jobs to cancel\n")
    );
    home.run(&["ps", "40-42"])
        .assert_exit(3, &["none of these jobs exists"]);
}

/// A head whose jobs from `first` to `last` run until the events are read.
fn busy(first: u64, last: u64) -> FakeHead {
    FakeHead::new(move |_, request| match request.route().as_str() {
        "GET /jobs" if lists_finished(request) => list(&json!([])),
        "GET /jobs" => {
            let items = (first..=last)
                .rev()
                .map(|id| job(id, "running", &json!({})));
            list(&items.collect())
        }
        "GET /whoami" => Response::json(
            200,
            &json!({"user": {"name": "ada", "role": "user", "created_at": ""}, "token": "t",
                "expires_at": "", "cluster": "lab"}),
        ),
        "GET /events" => {
            assert!(request.path.contains("after=40"), "{request:?}");
            let event = |id: u64| {
                let event =
                    json!({"index": 40 + id, "time": "", "type": "job.finished", "job": id});
                format!("event: job.finished\nid: {}\ndata: {event}\n\n", 40 + id)
            };
            let body: String = (1..=last).map(event).collect();
            Response::text(vec![("Content-Type", "text/event-stream".into())], &body)
        }
        path => {
            let id = path.split('/').nth(2).and_then(|id| id.parse().ok());
            Response::json(200, &finished_job(id.unwrap(), "succeeded", 0))
        }
    })
}

#[test]
fn wait_uses_one_event_stream_for_many_jobs() {
    let head = busy(100, 400);
    let home = Home::with_heads(&[&head.url()]);
    let any = home.run(&["wait", "--any", "all"]);
    assert_eq!(any.code, 0, "{any:?}");
    assert!(
        any.stderr.contains("job 100 \"align\" succeeded"),
        "{any:?}"
    );
    assert_eq!(
        head.calls(),
        [
            "GET /jobs",
            "GET /whoami",
            "GET /events",
            "GET /jobs/100/wait"
        ]
    );
    let head = busy(1, 30);
    let home = Home::with_heads(&[&head.url()]);
    let all = home.run(&["wait", "all"]);
    assert_eq!((all.code, all.stderr.lines().count()), (0, 30), "{all:?}");
    let streams = head
        .calls()
        .iter()
        .filter(|call| *call == "GET /events")
        .count();
    assert_eq!(streams, 1);
}

#[test]
fn cancelling_jobs_of_others_by_range_needs_confirmation() {
    let head = FakeHead::new(|_, request| match request.route().as_str() {
        "GET /whoami" => Response::json(
            200,
            &json!({"user": {"name": "ada", "role": "operator", "created_at": ""}, "token": "t",
                "expires_at": "", "cluster": "lab"}),
        ),
        "GET /jobs/41" => Response::json(200, &job(41, "running", &json!({"owner": "bob"}))),
        "GET /jobs/42" => Response::json(200, &finished_job(42, "succeeded", 0)),
        "POST /jobs:cancel" => {
            let items = request.json()["ids"].as_array().unwrap().clone();
            let items = items
                .iter()
                .map(|id| json!({"id": id, "result": "stopping"}));
            Response::json(200, &json!({"items": items.collect::<Value>()}))
        }
        _ => Response::json(200, &job(40, "running", &json!({}))),
    });
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["cancel", "40-42"]);
    output.assert_exit(2, &["Cancel 1 job of bob", "--yes"]);
    assert!(!head.calls().contains(&"POST /jobs:cancel".to_owned()));
    home.run(&["cancel", "40-42", "--yes"]).success();
    home.run(&["cancel", "41"]).success();
}

#[test]
fn truncated_ids_on_stdin_are_rejected() {
    let head = FakeHead::new(|_, _| Response::json(200, &json!({"items": []})));
    let home = Home::with_heads(&[&head.url()]);
    let many = "12345678901234567890123\n".repeat(100_001);
    home.run_with_stdin(&["cancel", "@-"], &many)
        .assert_exit(2, &["more than 100000 jobs"]);
    assert_eq!(head.calls(), [""; 0]);
}

#[test]
fn all_jobs_of_a_user_can_be_cancelled() {
    let head = FakeHead::new(|_, request| match request.route().as_str() {
        "GET /jobs" => {
            assert!(request.path.contains("user=alice"), "{request:?}");
            list(&json!([job(4, "running", &json!({"owner": "alice"}))]))
        }
        _ => Response::json(200, &json!({"items": [{"id": 4, "result": "stopping"}]})),
    });
    let home = Home::with_heads(&[&head.url()]);
    let args = ["cancel", "--user", "alice"];
    home.run(&args)
        .assert_exit(2, &["Cancel 1 job of alice", "--yes"]);
    let output = home.run(&[&args[..], &["--yes"]].concat());
    assert_eq!(output.success(), "job 4: stopping\n");
    assert_eq!(head.requests().pop().unwrap().json()["ids"], json!([4]));
    home.run(&["cancel", "--user", ""])
        .assert_exit(2, &["--user"]);
}

#[test]
fn single_job_can_be_selected_by_tag_or_name() {
    let head = FakeHead::new(|_, request| match request.route().as_str() {
        "GET /jobs" if lists_finished(request) => list(&json!([])),
        "GET /jobs" if request.path.contains("tag=one") => {
            list(&json!([job(4, "running", &json!({}))]))
        }
        "GET /jobs" => list(&json!([
            job(5, "running", &json!({})),
            job(4, "running", &json!({}))
        ])),
        _ => Response::json(200, &job(4, "running", &json!({}))),
    });
    let home = Home::with_heads(&[&head.url()]);
    home.run(&["show", "tag:one"]).success();
    assert!(head.calls().contains(&"GET /jobs/4".to_owned()));
    for command in [&["show"][..], &["logs"], &["files", "ls"]] {
        for selector in ["name:align", "last:2"] {
            let output = home.run(&[command, &[selector]].concat());
            output.assert_exit(2, &["several jobs match", "5, 4"]);
        }
    }
}
