//! `submit`, `run`, `logs`, `wait` and `show`.

use api::BackendError;
use model::jobs::attempt::Outcome;
use serde_json::json;

use crate::cluster::{Cluster, task};
use crate::home::{Home, assert_contains};
use crate::proxy::Fault;

const STDOUT: &str = "hello\nno newline at the end";
const STDERR: &str = "warning\n";
const OPTIONS: &str = "-i debian:12 --project lab --queue short --root --network bridge \
    --output-limit 100M --disk-limit 10G --publish 8888 -v 'data/ada/run 1:ro' --nice=100";

/// A cluster whose job 1 has succeeded.
fn finished() -> Cluster {
    let cluster = Cluster::with_two_heads("alice");
    cluster.complete(cluster.submit(""), 0);
    cluster.set_logs(STDOUT, STDERR);
    cluster
}

#[test]
fn run_streams_output_and_propagates_the_exit_code() {
    let cluster = Cluster::new();
    cluster.set_logs(STDOUT, STDERR);
    let fail = || cluster.on_submission(|job| cluster.complete(job, 3));
    let output = cluster.intercept("run --image debian:12 -- sh -c 'exit 3'", fail());
    assert_eq!((output.code, &*output.stdout), (3, STDOUT));
    let expected = "job 1 \"sh\" submitted\nwarning\n\
        job 1 \"sh\" failed after 03:10 on n1: exit code 3\n";
    assert_eq!(output.stderr, expected);
    let quiet = cluster.intercept("run -q -- true", fail());
    assert_eq!((quiet.code, &*quiet.stderr), (3, STDERR));
}

#[test]
fn array_with_a_timed_out_task_exits_with_124() {
    let cluster = Cluster::new();
    let finish = cluster.on_submission(|first| {
        cluster.complete(first, 0);
        cluster.start(task(1, 1));
        cluster.exit_with(task(1, 1), 143, |report| report.outcome = Outcome::TimedOut);
    });
    let waited = cluster.intercept("submit --wait --array 0-1 --time 1m -- true", finish);
    waited.assert_exit(124, &["1 succeeded, 1 timed_out"]);
    cluster.run("wait 1").assert_exit(124, &[]);
}

#[test]
fn hint_for_a_pending_task_is_a_command_that_works() {
    let cluster = Cluster::new();
    cluster.submit("--array 0-1");
    for (line, remedy, state) in [
        ("suspend 1_1", "hold 1", "held"),
        ("resume 1_1", "release 1", "pending"),
    ] {
        let hint = format!(": goctl {remedy}\n");
        cluster.run(line).assert_exit(9, &[&hint]);
        cluster.ok(remedy);
        assert_eq!(cluster.state_of(1), state);
    }
}

#[test]
fn submit_prints_the_job_in_every_format() {
    let cluster = Cluster::new();
    let submit = |options| cluster.run(&format!("submit {options} -- true"));
    let advice = "  to follow the output: goctl logs -f 1\n";
    submit("").assert_output("job 1 \"true\" submitted\n", advice);
    submit("-q").assert_output("2\n", "");
    submit("-o jsonl").assert_output("{\"id\":3,\"name\":\"true\",\"replayed\":false}\n", "");
    let succeed = cluster.on_submission(|job| cluster.complete(job, 0));
    let waited = cluster.intercept("submit --wait -- true", succeed);
    waited.assert_exit(0, &["succeeded after 03:10 on n1"]);
}

#[test]
fn request_combines_script_and_arguments() {
    let cluster = Cluster::permissive();
    let script = "#!/bin/sh\n#GO --cpu 2 --mem 2G -v data:ro\necho $1\n";
    cluster.write("align.sh", script);
    let output = cluster.run("submit --cpu 0.5 align.sh -n 3 x");
    let expected = json!({
        "name": "align", "script": script, "args": ["-n", "3", "x"], "cpu": 0.5,
        "memory_bytes": 2_u64 << 30, "volumes": [{"name": "data", "read_only": true}],
    });
    assert_eq!(output.accepted(), expected);
    let script = "#GO --tag t\ntrue\n";
    let output = cluster.run_with_stdin("submit -", script);
    assert_eq!(output.accepted(), json!({"tags": ["t"], "script": script}));
}

#[test]
fn job_options_work_as_arguments_directives_and_files() {
    let cluster = Cluster::permissive();
    let mut expected = json!({
        "argv": ["a b"], "image": "debian:12", "project": "lab", "queue": "short",
        "network": "bridge", "run_as_root": true, "entrypoint": ["/bin/sh", "-c"],
        "output_limit_bytes": 100 << 20, "disk_limit_bytes": 10_u64 << 30, "ports": [8_888],
        "volumes": [{"name": "data", "read_only": true, "sub_path": "ada/run 1"}], "nice": 100,
    });
    let line = format!("submit {OPTIONS} --entrypoint '/bin/sh -c' -- 'a b'");
    cluster.write("job.json", expected.to_string());
    cluster.write("job.yaml", cluster.ok("submit --dry-run -f job.json"));
    cluster.write("job.toml", toml::to_string(&expected).unwrap());
    for line in [&line, "submit -f job.yaml", "submit -f job.toml"] {
        assert_eq!(cluster.run(line).accepted(), expected, "{line}");
    }
    let script = format!("#GO {OPTIONS}\n#GO -p 8888\ntrue\n");
    let output = cluster.run_with_stdin("submit --queue default -", &script);
    expected["queue"] = json!("default");
    expected["script"] = json!(script);
    for field in ["argv", "entrypoint"] {
        expected.as_object_mut().unwrap().remove(field);
    }
    assert_eq!(output.accepted(), expected);
}

#[test]
fn dry_run_prints_the_request_without_sending_it() {
    let home = Home::offline();
    let expected = "image: debian:12\nargv:\n- sort\n- -u\ntime_limit_seconds: 3600\n";
    home.write("job.yaml", expected);
    for options in ["-i debian:12 --time 1h -- sort -u", "-f job.yaml", "-f -"] {
        let output = home.run_with_stdin(&format!("submit --dry-run {options}"), expected);
        assert_eq!(output.success(), expected);
    }
}

#[test]
fn printed_job_spec_can_be_resubmitted() {
    let cluster = Cluster::permissive();
    cluster.submit(&format!("{OPTIONS} --entrypoint nice"));
    let spec = &cluster.json("show 1")["spec"];
    for (file, format) in [("job.json", "-o json"), ("job.yaml", "")] {
        cluster.write(file, cluster.ok(&format!("show 1 --spec {format}")));
        let id = cluster.ok(&format!("submit -q -f {file}"));
        assert_eq!(cluster.json(&format!("show {id} --spec")), *spec);
    }
}

#[test]
fn interrupted_logs_resume_on_another_head() {
    let faults = [Fault::CutAfter("hello"), Fault::DropRequest];
    let output = finished().run_with_faults("logs -f --stdout 1", faults);
    assert_eq!(output.success(), STDOUT);
    let resumed = &output.requests[2];
    assert_eq!(resumed.head, 1);
    assert_eq!(resumed.query["offset"], "5");
    assert_eq!(resumed.query["attempt"], "1");
}

#[test]
fn logs_follow_the_next_attempt() {
    let cluster = Cluster::new();
    let job = cluster.submit("--requeue");
    cluster.start(job);
    cluster.set_logs("half", "");
    let output = cluster.intercept("logs -f --stdout 1", |route, earlier| {
        match (route, earlier) {
            ("GET /jobs/1/wait", 0) => {
                cluster.exit_with(job, 1, |report| report.outcome = Outcome::NodeFailed);
                Fault::PollTimeout
            }
            ("GET /jobs/1/wait", 1) => Fault::PollTimeout,
            ("GET /jobs/1/wait", 2) => {
                cluster.complete(job, 0);
                cluster.set_logs("whole", "");
                Fault::None
            }
            _ => Fault::None,
        }
    });
    output.assert_output("halfwhole", "job 1 was requeued to n1\n");
    cluster.set_logs("half", "");
    assert_eq!(cluster.ok("logs -f --stdout --attempt 1 1"), "half");
}

#[test]
fn logs_wait_for_an_attempt_unknown_to_its_node() {
    let cluster = Cluster::new();
    let job = cluster.submit("");
    cluster.start(job);
    *cluster.head.backend.output.lock().unwrap() = Err(BackendError::Missing);
    assert_eq!(cluster.ok("logs --stdout 1"), "");
    let output = cluster.intercept("logs --stdout -f 1", |route, earlier| {
        if route == "GET /jobs/1/logs" && earlier == 2 {
            cluster.set_logs("hello", "");
            cluster.exit(job, 0);
        }
        Fault::None
    });
    assert_eq!(output.success(), "hello");
}

#[test]
fn deleted_output_is_an_error() {
    let cluster = finished();
    *cluster.head.backend.output.lock().unwrap() = Err(BackendError::Missing);
    for line in ["logs 1", "logs -f 1"] {
        cluster.run(line).assert_exit(3, &["delete the output"]);
    }
}

#[test]
fn logs_can_select_a_stream_an_offset_and_the_last_lines() {
    let cluster = finished();
    let logs = |options| cluster.run(&format!("logs {options}"));
    logs("1").assert_output(STDOUT, STDERR);
    logs("--err 1#1").assert_output(STDERR, "");
    logs("--out --offset 6 1").assert_output("no newline at the end", "");
    logs("--out --offset -3 1").assert_output("end", "");
    logs("-n 1 --out 1").assert_output("no newline at the end", "");
    logs("--tail 20 1").assert_output(STDOUT, STDERR);
    logs("-f -n 20 1").assert_output(STDOUT, STDERR);
    logs("--lines=0 1").assert_output("", "");
}

#[test]
fn wait_exit_code_reflects_the_jobs() {
    let cluster = finished();
    cluster.complete(cluster.submit(""), 4);
    assert_eq!(cluster.run("wait 1").code, 0);
    assert_eq!(cluster.run("wait 2").code, 4);
    assert_eq!(cluster.run("wait last").code, 4);
    assert_eq!(cluster.run("wait 1 2").code, 10, "one of two jobs failed");
    assert_eq!(cluster.run("wait 1-3").code, 10);
    assert_eq!(cluster.run("wait 3").code, 125);
    assert_eq!(cluster.json("wait 1")["id"], 1);
    assert_eq!(cluster.run("wait 1 -o jsonl").stderr, "");
}

#[test]
fn wait_polls_until_the_job_finishes() {
    let cluster = Cluster::new();
    let job = cluster.submit("");
    let output = cluster.intercept("wait 1", |_, earlier| {
        if earlier == 2 {
            cluster.complete(job, 0);
        }
        Fault::PollTimeout
    });
    assert_eq!((output.code, output.requests.len()), (0, 3), "{output:?}");
}

#[test]
fn wait_fails_after_the_timeout() {
    let cluster = Cluster::new();
    cluster.submit("");
    assert_eq!(cluster.run("wait 1 --timeout 400ms").code, 8);
}

#[test]
fn show_has_the_end_of_the_error_output_unless_the_node_hangs() {
    let cluster = Cluster::new();
    cluster.complete(cluster.submit(""), 1);
    cluster.set_logs(
        "out\n",
        &format!("first\n{}10%\rno \u{1b}[2J genome\n", "more\n".repeat(9)),
    );
    let text = cluster.ok("show 1");
    assert_contains(&text, "exit code 1\nstderr     more\n");
    assert_contains(&text, "more\n           no  [2J genome\n");
    cluster.set_logs("out\n", "");
    assert_contains(&cluster.ok("show 1"), "stdout     out\n");
    let output = cluster.run_with_faults("show 1", [Fault::None, Fault::Hang]);
    assert_contains(output.success(), "unavailable: its node does not respond");
}

#[test]
fn equal_failures_of_an_array_are_grouped() {
    let cluster = Cluster::new();
    cluster.write("list", "gut\nliver\nlung\nskin\nbone\n");
    let logs = [("stderr.log".into(), b"reading\nno genome\n".into())];
    *cluster.head.backend.files.files.lock().unwrap() = Ok(logs.into());
    let fail = cluster.on_submission(|_| {
        (0..)
            .zip([2, 1, 1, 0, 1])
            .for_each(|(index, code)| cluster.complete(task(1, index), code));
    });
    let output = cluster.intercept("submit --wait --each-line list -- true", fail);
    output.assert_exit(
        2,
        &[
            "3  1,2,4  liver,lung,bone  failed     1  no genome",
            "goctl rerun --failed 1",
        ],
    );
    let lines = Fault::alter(|page| {
        page["items"][1]["last_line"] = json!("liver.fa: line 7 is empty");
        page["items"][2]["last_line"] = json!("lung.fa: line 120 is empty");
    });
    let expected = "\
failures   COUNT  TASKS  SAMPLES     STATE   EXIT  LAST LINE
               2  1,2    liver,lung  failed     1  liver.fa: line 7 is empty
               1  0      gut         failed     2  no genome
               1  4      bone        failed     1  no genome
";
    assert_contains(
        cluster
            .run_with_faults("show 1", [Fault::None, lines])
            .success(),
        expected,
    );
    assert_contains(&cluster.ok("ps 1_*"), "n1    liver\n");
    assert_eq!(
        cluster.ok("ps 1_* -s succeeded --columns job,entry"),
        "JOB  SAMPLE\n1_3  skin\n"
    );
}

#[test]
fn advice_after_out_of_memory_can_be_followed() {
    let cluster = Cluster::new();
    for (options, command) in [
        ("", "rerun --mem 4096M 1"),
        ("--array 0-0", "rerun --failed --mem 4096M 3"),
    ] {
        let task = cluster.submit(options);
        cluster.start(task);
        cluster.exit_with(task, 137, |report| {
            report.outcome = Outcome::OutOfMemory;
            report.status.oom_killed = true;
        });
        assert_contains(&cluster.ok("show last"), &format!("goctl {command}\n"));
        cluster.ok(command);
        assert_eq!(cluster.json("show last")["memory_bytes"], 4_u64 << 30);
    }
}

#[test]
fn show_has_the_output_of_a_failed_build() {
    let cluster = Cluster::new();
    cluster.complete(cluster.submit(""), 1);
    cluster.submit("--dependency afterok:1");
    cluster.set_logs("", "no solution\n");
    let as_build = Fault::alter(|job| job["environment_build"] = json!(1));
    let output = cluster.run_with_faults("show 2", [as_build]);
    assert_contains(output.success(), "its environment was not built: job 1");
    assert_contains(output.success(), "no solution\n");
}
