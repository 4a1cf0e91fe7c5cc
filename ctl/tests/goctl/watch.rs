//! `watch` without a terminal.

use serde_json::json;

use crate::fake_head::{FakeHead, Response};
use crate::support::{Home, finished_job, job};

#[test]
fn array_is_polled_until_it_ends_with_its_exit_code() {
    let head = FakeHead::new(|before, _| {
        let array = |rest: &str| {
            let group = |state: &str, count: u32| json!({"state": state, "count": count});
            json!({"count": 10, "states": [group("succeeded", 4), group(rest, 6)]})
        };
        let job = match before {
            0 | 1 => job(7, "running", &json!({"array": array("running")})),
            _ => job(
                7,
                "failed",
                &json!({"array": array("failed"), "exit_code": 3}),
            ),
        };
        Response::json(200, &job)
    });
    let output = Home::with_heads(&[&head.url()]).run(&["watch", "7"]);
    output.assert_exit(3, &["40% 4 done, 6 running", "100% 4 done, 6 failed"]);
    assert_eq!(output.stderr.lines().count(), 3, "{output:?}");
}

#[test]
fn many_jobs_are_one_row_and_are_read_from_the_list() {
    let head = FakeHead::new(|before, request| match request.route().as_str() {
        "GET /jobs" => {
            let ids = match before {
                0 => 1..=100,
                1 => 2..=100,
                _ => 101..=101,
            };
            let items: Vec<_> = ids.map(|id| job(id, "running", &json!({}))).collect();
            Response::json(200, &json!({"items": items}))
        }
        "GET /jobs/1" => Response::json(200, &finished_job(1, "failed", 3)),
        route => {
            let id = route.rsplit('/').next().unwrap().parse().unwrap();
            Response::json(200, &finished_job(id, "succeeded", 0))
        }
    });
    let output = Home::with_heads(&[&head.url()]).run(&["watch"]);
    output.assert_exit(
        10,
        &["100 jobs: 1% 1 failed, 99 running", "99 done, 1 failed"],
    );
    assert_eq!(output.stderr.lines().count(), 4, "{output:?}");
    assert_eq!(head.calls().len(), 3 + 100);
}

#[test]
fn suspension_of_tasks_is_shown_when_it_begins_and_ends() {
    let head = FakeHead::new(|before, _| {
        let state = ["suspended", "running", "succeeded"][before.min(2)];
        let array = json!({"count": 2, "states": [{"state": state, "count": 2}]});
        Response::json(200, &job(7, state, &json!({"array": array})))
    });
    let output = Home::with_heads(&[&head.url()]).run(&["watch", "7"]);
    output.assert_exit(0, &["0% 2 suspended\n", "0% 2 running\n", "100% 2 done\n"]);
}
