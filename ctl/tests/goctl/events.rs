//! `goctl events`: past and new events, and interrupted streams.

use serde_json::json;

use crate::fake_head::{FakeHead, Response};
use crate::support::Home;

fn message(index: u64, part: u32, last: bool) -> String {
    let event = json!({
        "index": index, "sequence": part, "time": "2026-11-01T10:00:00Z", "type": "job.finished",
        "job": index * 10 + u64::from(part), "owner": "ada", "state": "succeeded",
    });
    let id = if last {
        format!("id: {index}\n")
    } else {
        String::new()
    };
    format!("event: job.finished\n{id}data: {event}\n\n")
}

fn stream(messages: &[String]) -> Response {
    Response::text(
        vec![("Content-Type", "text/event-stream".into())],
        &messages.concat(),
    )
}

#[test]
fn interrupted_stream_resumes_without_duplicates() {
    let head = FakeHead::new(|before, request| match before {
        0 => Response::json(200, &json!({"items": []})).with("GoDocker-Index", "4"),
        1 => {
            assert!(request.path.contains("after=4"), "{request:?}");
            // Log entry 6 has three events; the stream breaks before the last one.
            let first = [
                message(5, 0, true),
                message(6, 0, false),
                message(6, 1, false),
            ]
            .concat();
            Response::Truncated {
                headers: Vec::new(),
                body: first.into_bytes(),
            }
        }
        2 => {
            assert!(request.path.contains("after=5"), "{request:?}");
            let quiet = ": no matching events\nid: 9\n\n".to_owned();
            stream(&[
                message(6, 0, false),
                message(6, 1, false),
                message(6, 2, true),
                quiet,
            ])
        }
        _ => {
            assert!(request.path.contains("after=9"), "{request:?}");
            let problem = json!({"status": 410, "code": "EVENTS_EXPIRED", "detail": "gone"});
            stream(&[format!("event: error\ndata: {problem}\n\n")])
        }
    });
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["events", "-f", "--columns", "index,message", "-o", "csv"]);
    let expected = "index,message\n5,50 succeeded\n6,60 succeeded\n\
        6,61 succeeded\n6,62 succeeded\n";
    assert_eq!(
        (output.code, output.stdout.as_str()),
        (1, expected),
        "{output:?}"
    );
    assert!(output.stderr.contains("gone"), "{output:?}");
}

#[test]
fn past_events_are_printed_in_every_format() {
    let head = FakeHead::new(|_, request| {
        assert!(
            request.path.contains("after=0") && request.path.contains("follow=false"),
            "{request:?}"
        );
        assert!(request.path.contains("type=job%2Cnode"), "{request:?}");
        stream(&[message(5, 0, true)])
    });
    let home = Home::with_heads(&[&head.url()]);
    let run_events = |format: &str| {
        home.run(&[
            "events", "--after", "0", "--type", "job,node", "--utc", "-o", format,
        ])
    };
    let table = "  INDEX  TIME                       TYPE             USER      MESSAGE\n      \
        5  2026-11-01T10:00:00Z       job.finished        ada       50 succeeded\n";
    let output = run_events("table");
    let words = |text: &str| {
        text.split_whitespace()
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    assert_eq!(words(output.success()), words(table));
    assert_eq!(run_events("name").success(), "5\n");
    let json: serde_json::Value = serde_json::from_str(run_events("json").success()).unwrap();
    assert_eq!(json[0]["job"], 50);
    assert_eq!(run_events("jsonl").success().lines().count(), 1);
}

#[test]
fn history_is_shortened_to_retained_events() {
    let head = FakeHead::new(|before, request| match before {
        0 => Response::json(200, &json!({"items": []})).with("GoDocker-Index", "5000"),
        1 => {
            assert!(request.path.contains("after=4000"), "{request:?}");
            Response::problem(410, "EVENTS_EXPIRED", "no longer kept")
        }
        _ => {
            assert!(request.path.contains("after=4900"), "{request:?}");
            stream(&[message(4901, 0, true)])
        }
    });
    let home = Home::with_heads(&[&head.url()]);
    assert_eq!(
        home.run(&["events", "-o", "jsonl"])
            .success()
            .lines()
            .count(),
        1
    );
}

#[test]
fn follow_ends_after_the_timeout() {
    let head = FakeHead::new(|before, _| match before {
        0 => Response::json(200, &json!({"items": []})).with("GoDocker-Index", "4"),
        _ => Response::Hang,
    });
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["events", "-f", "--timeout", "1s"]);
    output.assert_exit(8, &["--timeout exceeded"]);
}

#[test]
fn number_of_cancelled_tasks_is_not_a_range_of_jobs() {
    let event =
        json!({"index": 5, "time": "", "type": "job.cancel_requested", "job": 7, "count": 3});
    let head = FakeHead::new(move |_, _| stream(&[format!("id: 5\ndata: {event}\n\n")]));
    let output = Home::with_heads(&[&head.url()]).run(&["events", "--after", "4"]);
    assert!(
        output.success().ends_with("7, 3 of its tasks\n"),
        "{output:?}"
    );
}
