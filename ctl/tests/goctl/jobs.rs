//! `submit`, `run`, `logs`, `wait` and `show --spec`.

use serde_json::{Value, json};

use crate::fake_head::{FakeHead, ReceivedRequest, Response};
use crate::support::{Home, finished_job, job};

fn output(attempt: u32, offset: usize, body: &str) -> Response {
    let headers = vec![
        ("GoDocker-Log-Attempt", format!("7_0#{attempt}")),
        ("GoDocker-Log-Offset", offset.to_string()),
    ];
    Response::text(headers, body)
}

/// The requested offset; negative values count from the end.
fn offset(request: &ReceivedRequest, length: usize) -> usize {
    let (_, behind) = request.path.split_once("offset=").unwrap();
    let offset: isize = behind.split('&').next().unwrap().parse().unwrap();
    if offset < 0 {
        length.saturating_sub(offset.unsigned_abs())
    } else {
        offset.unsigned_abs()
    }
}

fn is_stdout(request: &ReceivedRequest) -> bool {
    request.path.contains("stream=stdout")
}

/// A head with job 7, which has finished with this state and exit code.
fn with_job(state: &'static str, code: i32) -> FakeHead {
    FakeHead::new(move |_, request| match request.route().as_str() {
        "POST /jobs" => Response::json(201, &json!({"id": 7, "name": "align", "replayed": false})),
        "GET /jobs/7/logs" if is_stdout(request) => {
            let text = "hello\nno newline at the end";
            let from = offset(request, text.len());
            output(1, from, &text[from..])
        }
        "GET /jobs/7/logs" => {
            let text = "warning\n";
            let from = offset(request, text.len());
            output(1, from, &text[from..])
        }
        "GET /jobs/7/wait" | "GET /jobs/7" => Response::json(200, &finished_job(7, state, code)),
        _ => Response::problem(404, "NOT_FOUND", "no such thing"),
    })
}

#[test]
fn run_streams_output_and_propagates_the_exit_code() {
    let head = with_job("failed", 3);
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["run", "--image", "debian:12", "--", "sh", "-c", "exit 3"]);
    assert_eq!(
        (output.code, output.stdout.as_str()),
        (3, "hello\nno newline at the end")
    );
    assert!(
        output.stderr.starts_with("job 7 \"align\" submitted\n"),
        "{}",
        output.stderr
    );
    assert!(output.stderr.contains("warning\n"), "{}", output.stderr);
    assert!(
        output.stderr.ends_with("on node-3: exit code 3\n"),
        "{}",
        output.stderr
    );
    let quiet = home.run(&["run", "-q", "--", "true"]);
    assert_eq!((quiet.code, quiet.stderr.as_str()), (3, "warning\n"));
}

#[test]
fn submit_prints_the_job_in_every_format() {
    let head = with_job("succeeded", 0);
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["submit", "--", "true"]);
    assert_eq!(output.success(), "job 7 \"align\" submitted\n");
    assert_eq!(output.stderr, "  to follow the output: goctl logs -f 7\n");
    let output = home.run(&["submit", "-q", "--", "true"]);
    assert_eq!((output.success(), output.stderr.as_str()), ("7\n", ""));
    let json = home.run(&["submit", "-o", "jsonl", "--", "true"]);
    assert_eq!(
        json.success(),
        "{\"id\":7,\"name\":\"align\",\"replayed\":false}\n"
    );
    assert_eq!(json.stderr, "");
    let waited = home.run(&["submit", "--wait", "--", "true"]);
    assert!(
        waited.stderr.contains("succeeded after 03:10 on node-3"),
        "{waited:?}"
    );
    assert_eq!(waited.code, 0);
}

#[test]
fn request_combines_script_and_arguments() {
    let head = with_job("succeeded", 0);
    let home = Home::with_heads(&[&head.url()]);
    let script = "#!/bin/sh\n#GO --cpu 2 --mem 2G -v genomes:ro\necho $1\n";
    home.write("align.sh", script);
    home.run(&["submit", "-q", "--cpu", "0.5", "align.sh", "-n", "3", "x"])
        .success();
    let expected = json!({
        "name": "align", "script": script, "args": ["-n", "3", "x"], "cpu": 0.5,
        "memory_bytes": 2_147_483_648_u64,
        "volumes": [{"name": "genomes", "read_only": true}],
    });
    assert_eq!(head.requests()[0].json(), expected);
    home.run_with_stdin(&["submit", "-q", "-"], "#GO --tag t\ntrue\n")
        .success();
    assert_eq!(
        head.requests()[1].json(),
        json!({"tags": ["t"], "script": "#GO --tag t\ntrue\n"})
    );
}

/// A job request with options other than resources.
fn place() -> Value {
    json!({
        "argv": ["a b"], "image": "debian:12", "project": "lab", "queue": "short",
        "network": "bridge", "run_as_root": true, "entrypoint": ["/bin/sh", "-c"],
        "output_limit_bytes": 104_857_600, "disk_limit_bytes": 10_737_418_240_u64, "ports": [8_888],
        "volumes": [{"name": "home", "read_only": true, "sub_path": "ada/run 1"}], "nice": 100,
    })
}

#[test]
fn job_options_work_as_arguments_directives_and_files() {
    let head = with_job("succeeded", 0);
    let home = Home::with_heads(&[&head.url()]);
    let words = [
        &[
            "submit",
            "-q",
            "-i",
            "debian:12",
            "--project",
            "lab",
            "--queue",
            "short",
            "--root",
        ][..],
        &[
            "--network",
            "bridge",
            "--entrypoint",
            "/bin/sh -c",
            "--output-limit",
            "100M",
            "--disk-limit",
            "10G",
            "--publish",
            "8888",
        ],
        &["-v", "home/ada/run 1:ro", "--nice", "100", "--", "a b"],
    ];
    home.run(&words.concat()).success();
    assert_eq!(head.requests()[0].json(), place());
    home.write("job.json", &place().to_string());
    let yaml = home.run(&["submit", "--dry-run", "-f", "job.json"]);
    home.write("job.yaml", yaml.success());
    home.run(&["submit", "-q", "-f", "job.yaml"]).success();
    assert_eq!(head.requests()[1].json(), place());
    let toml = "argv = [\"a b\"]\nimage = \"debian:12\"\nproject = \"lab\"\nqueue = \"short\"\n\
        network = \"bridge\"\nrun_as_root = true\nentrypoint = [\"/bin/sh\", \"-c\"]\n\
        output_limit_bytes = 104857600\ndisk_limit_bytes = 10737418240\nports = [8888]\n\
        nice = 100\n[[volumes]]\nname = \"home\"\nread_only = true\n\
        sub_path = \"ada/run 1\"\n";
    home.write("job.toml", toml);
    home.run(&["submit", "-q", "-f", "job.toml"]).success();
    assert_eq!(head.requests()[2].json(), place());
    let script = "#GO --project lab --queue short --network bridge --root --output-limit 100M\n\
        #GO -v 'home/ada/run 1:ro' -i debian:12 --disk-limit 10G -p 8888 -p 8888\n\
        #GO --nice=100\ntrue\n";
    home.run_with_stdin(&["submit", "-q", "--queue", "long", "-"], script)
        .success();
    let mut expected = place();
    expected["queue"] = json!("long");
    expected["script"] = json!(script);
    for field in ["argv", "entrypoint"] {
        expected.as_object_mut().unwrap().remove(field);
    }
    assert_eq!(head.requests()[3].json(), expected);
}

#[test]
fn dry_run_prints_the_request_without_sending_it() {
    let home = Home::with_heads(&[&FakeHead::unreachable_url()]);
    let args = [
        "submit",
        "--dry-run",
        "-i",
        "debian:12",
        "--time",
        "1h",
        "--",
        "sort",
        "-u",
    ];
    let expected = "image: debian:12\nargv:\n- sort\n- -u\ntime_limit_seconds: 3600\n";
    let output = home.run(&args);
    assert_eq!(output.success(), expected);
    home.write("again.yaml", output.success());
    assert_eq!(
        home.run(&["submit", "--dry-run", "-f", "again.yaml"])
            .success(),
        expected
    );
    assert_eq!(
        home.run_with_stdin(&["submit", "--dry-run", "-f", "-"], expected)
            .success(),
        expected
    );
}

#[test]
fn printed_job_spec_can_be_resubmitted() {
    let mut spec = place();
    spec["name"] = json!("align");
    spec["cpu"] = json!(0.5);
    let shown = job(7, "running", &json!({ "spec": spec }));
    let head = FakeHead::new(move |_, request| match request.route().as_str() {
        "POST /jobs" => Response::json(201, &json!({"id": 8, "name": "align", "replayed": false})),
        _ => Response::json(200, &shown),
    });
    let home = Home::with_heads(&[&head.url()]);
    let text = home.run(&["show", "7", "--spec", "-o", "json"]);
    home.write("job.json", text.success());
    home.run(&["submit", "-q", "-f", "job.json"]).success();
    assert_eq!(head.requests()[1].json(), spec);
    home.write("job.yaml", home.run(&["show", "7", "--spec"]).success());
    home.run(&["submit", "-q", "-f", "job.yaml"]).success();
    assert_eq!(head.requests()[3].json(), spec);
}

#[test]
fn interrupted_logs_resume_on_another_head() {
    let truncated = FakeHead::new(|before, request| match before {
        0 => {
            assert_eq!(offset(request, 0), 0);
            let headers = vec![
                ("GoDocker-Log-Attempt", "7_0#1".to_owned()),
                ("GoDocker-Log-Offset", "0".to_owned()),
            ];
            Response::Truncated {
                headers,
                body: b"hello".to_vec(),
            }
        }
        _ => Response::Close,
    });
    let live = with_job("succeeded", 0);
    let home = Home::with_heads(&[&truncated.url(), &live.url()]);
    let output = home.run(&["logs", "-f", "--stdout", "7"]);
    assert_eq!(output.success(), "hello\nno newline at the end");
    let logs: Vec<ReceivedRequest> = live
        .requests()
        .into_iter()
        .filter(|request| request.route() == "GET /jobs/7/logs")
        .collect();
    assert_eq!(offset(&logs[0], 0), 5);
    assert!(logs[0].path.contains("attempt=1"), "{:?}", logs[0]);
}

#[test]
fn logs_follow_the_next_attempt() {
    let attempts = |second: bool| {
        let attempt = |number: u32, state: &str| {
            json!({"id": format!("7_0#{number}"), "number": number, "state": state,
                "node": format!("node-{number}"), "assigned_at": "2026-11-01T10:00:05Z"})
        };
        match second {
            false => job(
                7,
                "pending",
                &json!({"attempts": [attempt(1, "node_failed")]}),
            ),
            true => job(
                7,
                "succeeded",
                &json!({
                "attempts": [attempt(1, "node_failed"), attempt(2, "succeeded")]}),
            ),
        }
    };
    let head = FakeHead::new(move |before, request| match request.route().as_str() {
        "GET /jobs/7/logs" => {
            let (number, text) = match request.path.contains("attempt=2") {
                true => (2, "whole"),
                false => (1, "half"),
            };
            let from = offset(request, text.len());
            output(number, from, &text[from..])
        }
        _ => Response::json(200, &attempts(before > 5)),
    });
    let home = Home::with_heads(&[&head.url()]);
    let result = home.run(&["logs", "-f", "--stdout", "7"]);
    assert_eq!(result.success(), "halfwhole");
    assert_eq!(result.stderr, "job 7 was requeued to node-2\n");
    let only = home.run(&["logs", "-f", "--stdout", "--attempt", "1", "7"]);
    assert_eq!(only.success(), "half");
}

#[test]
fn logs_wait_for_an_attempt_unknown_to_its_node() {
    let starting = json!({"attempts": [{"id": "7_0#1", "number": 1, "state": "starting",
        "node": "node-3", "assigned_at": "2026-11-01T10:00:05Z"}]});
    let head = FakeHead::new(move |before, request| match request.route().as_str() {
        "GET /jobs/7/logs" if before < 4 => Response::problem(404, "NOT_FOUND", "not here"),
        "GET /jobs/7/logs" => {
            let from = offset(request, 5);
            output(1, from, &"hello"[from..])
        }
        _ if before < 6 => Response::json(200, &job(7, "starting", &starting)),
        _ => Response::json(200, &finished_job(7, "succeeded", 0)),
    });
    let home = Home::with_heads(&[&head.url()]);
    assert_eq!(home.run(&["logs", "--stdout", "7"]).success(), "");
    assert_eq!(
        home.run(&["logs", "--stdout", "-f", "7"]).success(),
        "hello"
    );
}

#[test]
fn deleted_output_is_an_error() {
    let head = FakeHead::new(|_, request| match request.route().as_str() {
        "GET /jobs/7/logs" => Response::problem(404, "NOT_FOUND", "the node has dropped it"),
        _ => Response::json(200, &finished_job(7, "succeeded", 0)),
    });
    let home = Home::with_heads(&[&head.url()]);
    for args in [&["logs", "7"][..], &["logs", "-f", "7"]] {
        let output = home.run(args);
        assert_eq!(output.code, 3, "{args:?}: {output:?}");
        assert!(output.stderr.contains("has dropped it"), "{output:?}");
    }
}

#[test]
fn logs_can_select_a_stream_and_an_offset() {
    let head = with_job("succeeded", 0);
    let home = Home::with_heads(&[&head.url()]);
    let both = home.run(&["logs", "7"]);
    assert_eq!(
        (both.success(), both.stderr.as_str()),
        ("hello\nno newline at the end", "warning\n")
    );
    let err = home.run(&["logs", "--err", "7#1"]);
    assert_eq!((err.success(), err.stderr.as_str()), ("warning\n", ""));
    assert_eq!(
        home.run(&["logs", "--out", "--offset", "6", "7"]).success(),
        "no newline at the end"
    );
    assert_eq!(
        home.run(&["logs", "--out", "--offset", "-3", "7"])
            .success(),
        "end"
    );
}

#[test]
fn logs_can_show_only_the_last_lines() {
    let head = with_job("succeeded", 0);
    let home = Home::with_heads(&[&head.url()]);
    let last = home.run(&["logs", "-n", "1", "--out", "7"]);
    assert_eq!(last.success(), "no newline at the end");
    for args in [
        &["logs", "--tail", "20", "7"][..],
        &["logs", "-f", "-n", "20", "7"],
    ] {
        let all = home.run(args);
        assert_eq!(
            (all.success(), all.stderr.as_str()),
            ("hello\nno newline at the end", "warning\n")
        );
    }
    assert_eq!(home.run(&["logs", "--lines=0", "7"]).success(), "");
}

#[test]
fn wait_exit_code_reflects_the_jobs() {
    let head = FakeHead::new(|_, request| match request.route().as_str() {
        "GET /jobs/7/wait" => Response::json(200, &finished_job(7, "succeeded", 0)),
        "GET /jobs/8/wait" => Response::json(200, &finished_job(8, "failed", 4)),
        "GET /jobs/7" => Response::json(200, &finished_job(7, "succeeded", 0)),
        "GET /jobs/8" => Response::json(200, &finished_job(8, "failed", 4)),
        "GET /jobs/9" | "GET /jobs/9/wait" => Response::problem(404, "NOT_FOUND", "no job 9"),
        _ => Response::json(200, &json!({"items": [finished_job(8, "failed", 4)]})),
    });
    let home = Home::with_heads(&[&head.url()]);
    assert_eq!(home.run(&["wait", "7"]).code, 0);
    assert_eq!(home.run(&["wait", "8"]).code, 4);
    assert_eq!(home.run(&["wait", "last"]).code, 4);
    assert_eq!(home.run(&["wait", "7", "8"]).code, 10);
    assert_eq!(home.run(&["wait", "7-9"]).code, 10);
    assert_eq!(home.run(&["wait", "9"]).code, 125);
    let jsonl = home.run(&["wait", "7", "-o", "jsonl"]);
    let value: Value = serde_json::from_str(&jsonl.stdout).unwrap();
    assert_eq!((value["id"].as_u64(), jsonl.stderr.as_str()), (Some(7), ""));
}

#[test]
fn wait_polls_until_the_job_finishes() {
    let head = FakeHead::new(|before, _| match before {
        0 | 1 => Response::json(200, &job(7, "running", &json!({}))),
        _ => Response::json(200, &finished_job(7, "succeeded", 0)),
    });
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["wait", "7"]);
    assert_eq!((output.code, head.calls().len()), (0, 3), "{output:?}");
}

#[test]
fn wait_fails_after_the_timeout() {
    let head = FakeHead::new(|_, _| {
        std::thread::sleep(std::time::Duration::from_millis(50));
        Response::json(200, &job(7, "running", &json!({})))
    });
    let home = Home::with_heads(&[&head.url()]);
    assert_eq!(home.run(&["wait", "7", "--timeout", "400ms"]).code, 8);
}

#[test]
fn rerun_replaces_the_outputs_and_raises_the_maximum_memory() {
    let outputs = |destination| json!([{"path": "a", "destination": destination}]);
    let mut old = finished_job(7, "out_of_memory", 137);
    old["spec"] = json!({
        "argv": ["true"], "outputs": outputs("data/old"), "retry": "2:oom",
        "retry_memory_factor": 2.0, "retry_memory_max_bytes": 1 << 20,
    });
    let head = FakeHead::new(move |_, request| match request.route().as_str() {
        "POST /jobs" => Response::json(201, &json!({"id": 8, "name": "align", "replayed": false})),
        _ => Response::json(200, &old),
    });
    let home = Home::with_heads(&[&head.url()]);
    for (line, destination, max) in [
        ("rerun -q 7", "data/old", 1 << 20),
        (
            "rerun -q 7 --output a:data/new --mem 4M",
            "data/new",
            4 << 20,
        ),
    ] {
        home.run(&line.split(' ').collect::<Vec<_>>()).success();
        let request = head.requests().last().unwrap().json();
        assert_eq!(request["outputs"], outputs(destination));
        assert_eq!(request["retry_memory_max_bytes"], max);
    }
}
