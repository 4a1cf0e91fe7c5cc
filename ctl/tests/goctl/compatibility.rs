//! Habits from other systems, such as Slurm options.

use serde_json::json;

use crate::fake_head::{FakeHead, Response};
use crate::support::{Home, job};

#[test]
fn logs_without_output_print_the_outcome() {
    let extra = json!({"finished_at": "2026-11-01T10:03:20Z", "message": "no such image: debain"});
    let finished = job(7, "image_pull_failed", &extra);
    let head = FakeHead::new(move |_, request| match request.route().as_str() {
        "GET /jobs/7/logs" => Response::problem(404, "NOT_FOUND", "no output"),
        _ => Response::json(200, &finished),
    });
    let home = Home::with_heads(&[&head.url()]);
    for args in [&["logs", "7"][..], &["logs", "-f", "7"]] {
        let output = home.run(args);
        assert_eq!(output.success(), "");
        let message = "job 7 \"align\" failed to pull its image: no such image: debain\n";
        assert_eq!(output.stderr, message, "{args:?}");
    }
}

#[test]
fn job_file_works_without_an_option() {
    let head = FakeHead::new(|_, _| {
        Response::json(201, &json!({"id": 7, "name": "x", "replayed": false}))
    });
    let home = Home::with_heads(&[&head.url()]);
    home.write("job.yaml", "image: debian:12\nargv: [ls]\n");
    home.run(&["submit", "-q", "job.yaml"]).success();
    let expected = json!({"image": "debian:12", "argv": ["ls"]});
    assert_eq!(head.requests()[0].json(), expected);
    home.run(&["submit", "job.yaml", "yeast"])
        .assert_exit(2, &["accepts no arguments"]);
}

#[test]
fn slurm_options_have_hints() {
    let home = Home::with_heads(&[&FakeHead::unreachable_url()]);
    home.write("job.sh", "true\n");
    home.run(&["submit", "-c", "4", "job.sh"])
        .assert_exit(3, &["context `4` not found", "--cpu 4"]);
    home.run(&["submit", "-J", "align", "job.sh"])
        .assert_exit(2, &["'-J'", "hint: use --name NAME"]);
    home.write("job.sh", "#GO --ntasks 2\ntrue\n");
    home.run(&["submit", "job.sh"])
        .assert_exit(2, &["job.sh:1", "hint: a job has one task on each node"]);
    let output = home.run(&["ps", "-J", "align"]);
    assert!(!output.stderr.contains("--name NAME"), "{output:?}");
}
