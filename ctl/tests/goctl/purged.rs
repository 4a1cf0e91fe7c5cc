//! Jobs and tasks that are purged from the history do not hide the others.

use serde_json::json;

use crate::fake_head::{FakeHead, Response};
use crate::support::{Home, job};

#[test]
fn ps_lists_the_other_jobs() {
    let head = FakeHead::new(|_, request| match request.route().ends_with("/2") {
        true => Response::problem(404, "PURGED", "job 2 has been purged"),
        false => Response::json(200, &job(5, "failed", &json!({"name": "kept"}))),
    });
    let output = Home::with_heads(&[&head.url()]).run(&["ps", "2", "5"]);
    output.assert_exit(3, &["job 2 has been purged"]);
    assert!(output.stdout.contains("kept"), "{output:?}");
}

#[test]
fn logs_continue_with_the_next_task() {
    let head = FakeHead::new(|_, request| {
        let route = request.route();
        if route.ends_with("/4_1/logs") {
            Response::problem(404, "PURGED", "task 4_1 has been purged")
        } else if route.ends_with("/4_2/logs") {
            Response::text(Vec::new(), "second\n")
        } else {
            let states = json!([{"state": "succeeded", "count": 2, "indices": "1-2"}]);
            let array = json!({"indices": "1-2", "count": 2, "states": states});
            Response::json(200, &job(4, "succeeded", &json!({"array": array})))
        }
    });
    let output = Home::with_heads(&[&head.url()]).run(&["logs", "--stdout", "4_*"]);
    output.assert_exit(3, &["task 4_1 has been purged"]);
    assert_eq!(output.stdout, "second\n");
}

#[test]
fn eff_says_why_there_is_no_usage() {
    let head = FakeHead::new(|_, _| {
        let purged = json!({"message": "any attempts have been purged"});
        Response::json(200, &job(4, "succeeded", &purged))
    });
    let output = Home::with_heads(&[&head.url()]).run(&["eff", "4"]);
    output.assert_exit(1, &["no recorded usage: any attempts have been purged"]);
}
