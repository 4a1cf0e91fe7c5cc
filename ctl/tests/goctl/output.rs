//! Output of lists and details in every format.

use serde_json::{Value, json};

use crate::fake_head::{FakeHead, Response};
use crate::support::{Home, finished_job, job};

fn jobs() -> FakeHead {
    let reason = "needs 9 cpus; the largest node has 4";
    let items = json!([
        job(
            12,
            "pending",
            &json!({"reason": reason, "name": "a, \"b\"\u{1b}[2J"})
        ),
        job(
            11,
            "running",
            &json!({"node": "node-3", "started_at": "2026-11-01T10:00:10Z"})
        ),
        finished_job(10, "failed", 3),
        finished_job(9, "succeeded", 0),
    ]);
    FakeHead::new(move |_, _| Response::json(200, &json!({"items": items, "active_total": 2})))
}

#[test]
fn ps_prints_a_table() {
    let head = jobs();
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["ps", "--columns", "job,name,state,cpu,mem,node"]);
    let expected = "\
JOB  NAME        STATE      CPU  MEM  NODE
 12  a, \"b\" [2J  PENDING    0.5   2G  (needs 9 cpus; the largest node has 4)
 11  align       RUNNING    0.5   2G  node-3
 10  align       FAILED 3   0.5   2G  node-3
  9  align       SUCCEEDED  0.5   2G  node-3
";
    assert_eq!(output.success(), expected);
    let plain = home.run(&["ps", "--no-headers", "--columns", "job,time"]);
    let last = plain.success().lines().last().unwrap();
    assert_eq!(last.split_whitespace().collect::<Vec<_>>(), ["9", "03:10"]);
}

#[test]
fn ps_prints_csv_json_and_yaml() {
    let head = jobs();
    let home = Home::with_heads(&[&head.url()]);
    let format = |format: &str| home.run(&["ps", "--columns", "job,name", "-o", format]);
    assert_eq!(format("name").success(), "12\n11\n10\n9\n");
    assert_eq!(
        format("csv").success(),
        "job,name\n12,\"a, \"\"b\"\" [2J\"\n11,align\n10,align\n9,align\n"
    );
    let json: Value = serde_json::from_str(format("json").success()).unwrap();
    assert_eq!(
        (json[0]["name"].as_str(), json.as_array().unwrap().len()),
        (Some("a, \"b\"\u{1b}[2J"), 4)
    );
    assert_eq!(format("jsonl").success().lines().count(), 4);
    assert!(format("yaml").success().starts_with("- id: 12\n"));
}

#[test]
fn csv_has_plain_numbers_with_units_in_the_header() {
    let head = jobs();
    let home = Home::with_heads(&[&head.url()]);
    let columns = [
        "--columns",
        "job,state,cpu,memory_bytes,time,node",
        "-o",
        "csv",
    ];
    let csv = home.run(&[&["ps", "--color", "always"], &columns[..]].concat());
    let lines: Vec<&str> = csv.success().lines().collect();
    assert_eq!(
        lines[0],
        "job,state,exit_code,oom_killed,cpu,memory_bytes,time_seconds,node,reason"
    );
    assert_eq!(lines[3], "10,failed,3,false,0.5,2147483648,190,node-3,");
}

#[test]
fn oom_kill_is_shown_for_succeeded_jobs() {
    let mut killed = finished_job(10, "succeeded", 0);
    killed["oom_killed"] = json!(true);
    let head = FakeHead::new(move |_, request| match request.route().as_str() {
        "GET /jobs" => Response::json(200, &json!({"items": [killed]})),
        _ => Response::json(200, &killed),
    });
    let home = Home::with_heads(&[&head.url()]);
    assert!(home.run(&["ps", "-a"]).success().contains("SUCCEEDED OOM"));
    let words = "a process was killed by the OOM killer";
    assert!(home.run(&["show", "10"]).success().contains(words));
    let record = home.run(&["show", "10", "-o", "csv"]);
    let fields: Vec<&str> = record
        .success()
        .lines()
        .next()
        .unwrap()
        .split(',')
        .collect();
    assert!(fields.contains(&"memory_bytes"), "{record:?}");
    assert!(home.run(&["wait", "10"]).stderr.contains(words));
}

#[test]
fn total_is_omitted_for_finished_jobs() {
    let head = FakeHead::new(|_, _| {
        let items = json!([finished_job(10, "succeeded", 0)]);
        Response::json(
            200,
            &json!({"items": items, "next_cursor": "more", "active_total": 0}),
        )
    });
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["ps", "-a", "-n", "1"]);
    assert!(
        output.stderr.starts_with("showing the first 1; use -n 0"),
        "{output:?}"
    );
}

#[test]
fn ps_sends_filters_and_reads_pages_up_to_the_limit() {
    let head = FakeHead::new(|before, _| {
        let id = 100 - u64::try_from(before).unwrap();
        let next = (before < 5).then(|| format!("cursor-{before}"));
        let items = json!([job(id, "pending", &json!({}))]);
        Response::json(
            200,
            &json!({"items": items, "next_cursor": next, "active_total": 6}),
        )
    });
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&[
        "ps",
        "-A",
        "-s",
        "pending,running",
        "--tag",
        "t&u",
        "--name",
        "al",
        "--node",
        "n1",
        "--since",
        "2026-11-01",
        "--utc",
        "-n",
        "3",
        "-o",
        "name",
    ]);
    assert_eq!(output.success(), "100\n99\n98\n");
    assert_eq!(
        output.stderr,
        "showing the first 3 of 6; use -n 0 for all, or filter with --since\n"
    );
    let requests = head.requests();
    for part in [
        "state=pending%2Crunning",
        "all_users=true",
        "tag=t%26u",
        "name=al",
        "node=n1",
        "since=2026-11-01T00%3A00%3A00Z",
        "limit=3",
    ] {
        assert!(
            requests[0].path.contains(part),
            "{part}: {}",
            requests[0].path
        );
    }
    assert!(
        requests[1].path.contains("cursor=cursor-0"),
        "{}",
        requests[1].path
    );
    assert!(requests[2].path.contains("limit=1"), "{}", requests[2].path);
}

#[test]
fn show_prints_all_details() {
    let mut shown = finished_job(10, "out_of_memory", 137);
    shown["oom_killed"] = json!(true);
    shown["tags"] = json!(["x", "y"]);
    shown["time_limit_seconds"] = json!(7_200);
    shown["usage"] = json!({"cpu_seconds": 12.34, "memory_bytes": 0,
        "memory_peak_bytes": 2_147_483_648_u64, "processes": 0, "processes_peak": 4,
        "io_read_bytes": 1_048_576, "io_written_bytes": 10});
    shown["project"] = json!("lab");
    shown["queue"] = json!("short");
    shown["spec"] = json!({"argv": ["sort", "a b"], "entrypoint": ["nice"], "run_as_root": true,
        "network": "bridge", "output_limit_bytes": 1_048_576, "disk_limit_bytes": 2_097_152,
        "grace_period_seconds": 60, "requeue": false, "pull": "missing", "nice": 100,
        "ports": [80, 90], "secrets": [{"name": "db"}, {"name": "key", "file": "id"}],
        "volumes": [{"name": "d", "read_only": true}, {"name": "e", "sub_path": "x/y"}]});
    let head = FakeHead::new(move |_, _| Response::json(200, &shown));
    let home = Home::with_heads(&[&head.url()]);
    let expected = "\
job        10  align
state      OUT_OF_MEMORY, 03:10 on node-3
exit       exit code 137, out of memory
owner      ada
project    lab
queue      short
tags       x, y
image      debian:12
command    nice sort 'a b'
options    disk limit 2M, grace period 01:00, network bridge, nice 100, output limit 1M, run as root
resources  0.5 cpu, 2G memory, time limit 2:00:00
volumes    d:ro, e/x/y
secrets    db, key as id
ports      80, 90
submitted  2026-11-01T10:00:00Z
started    2026-11-01T10:00:10Z
finished   2026-11-01T10:03:20Z
used       12.3 s CPU time, 2G peak memory, at most 4 processes, 1M read, 10 written
";
    assert_eq!(home.run(&["show", "10", "--utc"]).success(), expected);
}

#[test]
fn nodes_are_listed_with_allocated_and_total_resources() {
    let node = |id: u64, name: &str, extra: Value| {
        let mut node = json!({
            "id": id, "name": name, "role": "head", "status": "ready", "jobs": 1,
            "schedulable": true, "status_since": "2026-11-01T10:00:00Z",
            "raft_role": "voter", "runtime": "docker",
            "allocated": {"cpu": 0.5, "memory_bytes": 1_073_741_824}, "version": "0.1.0",
            "joined_at": "2026-11-01T10:00:00Z",
            "capacity": {"cpu": 4.0, "memory_bytes": 8_589_934_592_u64},
        });
        for (key, value) in extra.as_object().unwrap() {
            node[key] = value.clone();
        }
        node
    };
    let items = json!([
        node(1, "head-1", json!({"leader": true, "capacity": null})),
        node(
            2,
            "head-2",
            json!({"raft_role": "learner", "status": "suspect"})
        ),
        node(
            3,
            "node-3",
            json!({"role": "worker", "raft_role": "none", "drain_reason": "new fans"})
        ),
        node(
            4,
            "node-4",
            json!({"role": "worker", "raft_role": "none", "status": "not_ready",
                "status_reason": "no runc"})
        ),
    ]);
    let head = FakeHead::new(move |_, _| Response::json(200, &json!({ "items": items })));
    let home = Home::with_heads(&[&head.url()]);
    let expected = "\
NODE    STATUS     ROLE              CPU    MEM  JOBS  RUNTIME  REASON   DRAINED
head-1  READY      head*               -      -     1  -
head-2  SUSPECT    head (learner)  0.5/4  1G/8G     1  docker
node-3  DRAINED    worker          0.5/4  1G/8G     1  docker            new fans
node-4  NOT_READY  worker          0.5/4  1G/8G     1  docker   no runc
";
    let words = |text: &str| {
        text.lines()
            .map(|l| l.split_whitespace().map(str::to_owned).collect())
            .collect::<Vec<Vec<_>>>()
    };
    let table = home.run(&["nodes"]);
    assert_eq!(words(table.success()), words(expected));
    assert!(
        table.success().lines().all(|line| line == line.trim_end()),
        "{table:?}"
    );
}

#[test]
fn message_does_not_continue_the_last_line_of_the_job() {
    let head = FakeHead::new(|_, request| match request.route().as_str() {
        "POST /jobs" => Response::json(201, &json!({"id": 7, "name": "align", "replayed": false})),
        "GET /jobs/7/logs" => {
            let is_new =
                request.path.contains("stream=stdout") && request.path.contains("offset=0");
            let (offset, text) = if is_new { (0, "42") } else { (2, "") };
            let headers = vec![
                ("GoDocker-Log-Attempt", "7_0#1".to_owned()),
                ("GoDocker-Log-Offset", offset.to_string()),
            ];
            Response::text(headers, text)
        }
        _ => Response::json(200, &finished_job(7, "failed", 1)),
    });
    let home = Home::with_heads(&[&head.url()]);
    let both = std::fs::File::create(home.path("both")).unwrap();
    let mut command = home.command(&["run", "--", "true"]);
    command.stdout(both.try_clone().unwrap()).stderr(both);
    assert_eq!(command.status().unwrap().code(), Some(1));
    let expected = "job 7 \"align\" submitted\n42\n\
        job 7 \"align\" failed after 03:10 on node-3: exit code 1\n";
    assert_eq!(home.read("both"), expected);
    // Separate output stays as the job wrote it.
    assert_eq!(home.run(&["run", "--", "true"]).stdout, "42");
}

#[test]
fn colours_are_optional() {
    let head = jobs();
    let home = Home::with_heads(&[&head.url()]);
    let colored = home.run(&["ps", "--color", "always"]);
    assert!(
        colored.success().contains("\u{1b}[31mFAILED 3\u{1b}[0m"),
        "{colored:?}"
    );
    assert!(!home.run(&["ps"]).success().contains('\u{1b}'));
    let mut forced = home.command(&["ps"]);
    forced.env("CLICOLOR_FORCE", "1");
    assert!(
        crate::support::finish(forced, "")
            .success()
            .contains('\u{1b}')
    );
    let mut both = home.command(&["ps"]);
    both.env("CLICOLOR_FORCE", "1").env("NO_COLOR", "1");
    assert!(
        !crate::support::finish(both, "")
            .success()
            .contains('\u{1b}')
    );
}
