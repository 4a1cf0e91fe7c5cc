//! `rerun`: options that are inherited from the old job, their removal, and corrections.

use model::command::{Command, CommitPlan, Placement};
use model::jobs::attempt::Outcome;
use model::nodes::NodeRole;
use serde_json::{Value, json};

use crate::cluster::{Cluster, task};
use crate::home::Output;

/// Options, and the fields that they remove.
const REMOVALS: [(&str, &str); 20] = [
    (
        "--retry=0",
        "retry requeue retry_delay_seconds retry_memory_factor retry_memory_max_bytes",
    ),
    (
        "--retry-mem=none",
        "retry_memory_factor retry_memory_max_bytes",
    ),
    ("--retry-mem-max=none", "retry_memory_max_bytes"),
    ("--signal=none", "signal"),
    // The head rejects a signal without a time limit.
    ("--time=none --signal=none", "time_limit_seconds signal"),
    ("-d none", "dependency"),
    ("--begin=none", "begin_at"),
    ("--mail-user=none", "mail_user"),
    ("--webhook=none", "webhook"),
    (
        "--webhook=none --mail-user=none",
        "webhook mail_user notify",
    ),
    ("--tag=none", "tags"),
    ("--input=none", "inputs"),
    ("--output=none", "outputs"),
    ("--license=none", "licenses"),
    ("--volume=none", "volumes"),
    ("--secret=none", "secrets"),
    ("--publish=none", "ports"),
    ("--max-failures=none", "max_failures"),
    ("--output-limit=none", "output_limit_bytes"),
    ("--disk-limit=none", "disk_limit_bytes"),
];

/// A cluster whose job 2 has many options and is cancelled.
fn cancelled() -> Cluster {
    let cluster = Cluster::permissive();
    cluster.admin("policy set --license matlab:1 --license ansys:1");
    // The in-memory head sends no notifications.
    cluster.admin(
        "notifications set --smtp-host mail.invalid --mail-from go@lab.invalid \
        --mail-domains lab.invalid --webhook-everyone",
    );
    let line = "secret set ci --webhook https://ci.invalid/";
    let key = format!("whsec_{}", "A".repeat(32));
    cluster.run_with_stdin(line, &key).success();
    cluster.submit("");
    cluster.submit(
        "--retry 3:oom --retry-delay 5s --retry-mem 2 --retry-mem-max 4G --signal USR1@60 \
        --time 90s -d afterok:1 --begin 2026-01-01T00:00 --notify end --mail-user a@lab.invalid \
        --webhook ci --input data/b --output c:data/{task} -L matlab -v data:ro --secret key \
        --network bridge -p 80 --array 1-2 --max-failures 1 --output-limit 9M --disk-limit 9M \
        --gpus 2:a100 --tag old",
    );
    cluster.ok("cancel 2");
    cluster
}

#[test]
fn none_removes_an_inherited_option_and_no_other() {
    let cluster = cancelled();
    let spec = cluster.json("show 2 --spec");
    for (options, fields) in REMOVALS {
        let mut expected = spec.clone();
        for field in fields.split(' ') {
            expected.as_object_mut().unwrap().remove(field).unwrap();
        }
        let output = cluster.run(&format!("rerun -q 2 {options}"));
        assert_eq!(output.accepted(), expected, "{options}");
    }
}

#[test]
fn values_after_none_replace_the_inherited_ones() {
    let line = "rerun 2 --license=none -L ansys --gpus=none --notify=none --begin=+2h";
    let sent = cancelled().run(line).accepted();
    assert_eq!(sent["licenses"], json!({"ansys": 1}));
    assert_eq!(sent["gpus"], 0);
    assert_eq!(sent["gpu_model"], Value::Null);
    assert_eq!(sent["notify"], json!([]));
    assert_eq!(sent["begin_at"], Value::Null);
    assert_eq!(sent["begin_delay_seconds"], 7_200);
}

#[test]
fn outputs_are_replaced_and_the_maximum_memory_is_raised() {
    let cluster = cancelled();
    cluster.ok("rerun 2 --output a:data/new{task} --mem 8G");
    let spec = cluster.json("show 3 --spec");
    let outputs = json!([{"path": "a", "destination": "data/new{task}"}]);
    assert_eq!(spec["outputs"], outputs);
    assert_eq!(spec["retry_memory_max_bytes"], 8_u64 << 30);
}

#[test]
fn gang_runs_again_as_a_whole() {
    let cluster = Cluster::new();
    let nodes = [cluster.head.node, cluster.join("n2", NodeRole::Worker)];
    cluster.submit("--nodes 2 --constraint !old --exclusive");
    let placements = (0..).zip(nodes).map(|(rank, node)| Placement {
        task: task(1, rank),
        node,
        deadline: None,
    });
    cluster.apply(Command::CommitPlan(CommitPlan {
        placements: placements.collect(),
        ..CommitPlan::default()
    }));
    cluster.exit(task(1, 0), 1);
    cluster.exit_with(task(1, 1), 143, |report| {
        report.outcome = Outcome::Cancelled
    });
    let spec = |job| cluster.json(&format!("show {job} --spec"));
    cluster.run("rerun -q 1 --failed").assert_output("2\n", "");
    assert_eq!(spec(2), spec(1));
    cluster.ok("rerun 1 --nodes=none --constraint=none --no-exclusive");
    cluster.submit("");
    assert_eq!(spec(3), spec(4));
    let rank = cluster.run("rerun 1_1");
    rank.assert_exit(2, &["run only together"]);
}

/// A cluster whose job 1 has the list in `file`, with spaces for line ends. Task 1 has failed.
fn with_failed_row(option: &str, file: &str) -> Cluster {
    let cluster = Cluster::new();
    cluster.write("list", file.replace(' ', "\n"));
    cluster.submit(&format!("{option} list"));
    cluster.complete(task(1, 0), 0);
    cluster.complete(task(1, 1), 1);
    cluster
}

fn correct(cluster: &Cluster, option: &str, file: &str) -> Output {
    cluster.write("list", file.replace(' ', "\n"));
    cluster.run(&format!("rerun 1 --failed {option} list"))
}

#[test]
fn failed_task_finds_its_corrected_row() {
    let cluster = with_failed_row("--each-row", "sample,x a,1 b,bad c,3");
    for (file, sample, warning) in [
        (
            "sample,x a,1 b,2 c,4",
            "b",
            "changed, but not run again: `c`",
        ),
        ("sample,x c,3 a,1 b,2", "b", "under their old indices: `b`"),
        ("sample,x b,2 d,4", "b", "and not run: `d`"),
        ("sample,x a,1 B,2 c,3", "B", "run in place of `b`: `B`"),
    ] {
        if warning.contains("not run") {
            correct(&cluster, "--each-row", file).assert_exit(2, &["--accept"]);
        }
        let output = correct(&cluster, "--accept --each-row", file);
        output.assert_exit(0, &[warning]);
        assert_eq!(output.body()["request"]["only_tasks"], "1");
        assert_eq!(
            output.body()["request"]["rows"][1],
            json!([sample, "2"]),
            "{file}"
        );
    }
    for (file, cause) in [
        ("sample,x a,1 c,3", "lacks `b` of task 1"),
        ("sample,x a,1 c,3 d,4", "lacks `b` of task 1"),
        ("sample,x a,1 b,2 b,3", "not certain which row with `b`"),
    ] {
        correct(&cluster, "--each-row", file).assert_exit(2, &[cause]);
    }
    let sent =
        correct(&cluster, "--accept --each-row", "seed,sample 2,b").accepted()["request"].take();
    assert_eq!(sent["array"], "1");
    assert_eq!(sent["rows"][1], json!(["2", "b"]));
}

#[test]
fn repair_with_other_code_warns_of_the_remaining_results() {
    let cluster = with_failed_row("--each-row", "sample,x a,1 b,bad");
    let warning = "keep their results from the earlier script";
    assert!(
        !correct(&cluster, "--each-row", "sample,x a,1 b,2")
            .stderr
            .contains("earlier script")
    );
    cluster.write("new.sh", "echo new\n");
    cluster
        .run("rerun --failed 1 new.sh")
        .assert_exit(0, &[warning, "rerun all of job 1"]);
}

#[test]
fn edited_row_is_found_by_its_place_or_as_the_only_one_of_its_sample() {
    let cluster = with_failed_row("--each-row", "sample,lane a,1 a,bad");
    let sent = correct(&cluster, "--each-row", "sample,lane a,1 a,2").accepted()["request"].take();
    assert_eq!(sent["rows"][1], json!(["a", "2"]));
    let sent = correct(&cluster, "--each-row", "sample,lane a,2 a,1").accepted()["request"].take();
    assert_eq!(sent["rows"], json!([["a", "1"], ["a", "2"]]));
    for file in ["sample,lane a,3 a,2 a,1", "sample,lane a,1"] {
        correct(&cluster, "--each-row", file).assert_exit(2, &["not certain"]);
    }
    let cluster = with_failed_row("--each-line", "liver lnug");
    let sent = correct(&cluster, "--each-line", "liver lung").accepted()["request"].take();
    assert_eq!(sent["entries"], json!(["liver", "lung"]));
    correct(&cluster, "--each-line", "lung liver").assert_exit(2, &["lacks `lnug`"]);
}

#[test]
fn edited_lanes_must_show_that_they_have_kept_their_places() {
    let cluster = Cluster::new();
    cluster.write("list", "sample,lane,file\na,1,bad\na,2,bad\n");
    cluster.submit("--each-row list");
    cluster.complete(task(1, 0), 1);
    cluster.complete(task(1, 1), 1);
    let swapped = correct(&cluster, "--each-row", "sample,lane,file a,2,y a,1,x");
    swapped.assert_exit(2, &["not certain"]);
    let sent =
        correct(&cluster, "--each-row", "sample,lane,file a,1,x a,2,y").accepted()["request"]
            .take();
    assert_eq!(sent["rows"], json!([["a", "1", "x"], ["a", "2", "y"]]));
}

#[test]
fn rows_in_an_upload_are_matched_by_sample() {
    let rows = (0..40).map(|index| format!(" s{index},{}", "x".repeat(60_000)));
    let cluster = with_failed_row(
        "--each-row",
        &format!("sample,text{}", String::from_iter(rows)),
    );
    assert!(cluster.json("show 1")["spec"]["entries_upload"].is_string());
    let sent =
        correct(&cluster, "--each-row", "sample,text s1,new s0,other").accepted()["request"].take();
    assert_eq!(sent["array"], "1");
    assert_eq!(sent["rows"][1], json!(["s1", "new"]));
    assert_eq!(sent["entries_upload"], Value::Null);
}

#[test]
fn corrected_script_runs_with_and_without_a_new_upload() {
    let cluster = Cluster::new();
    cluster.write("a.py", "old\n");
    let old = cluster.run("submit --upload a.py a.py x").accepted();
    cluster.ok("cancel 1");
    cluster.write("a.py", "new\n");
    let sent = cluster.run("rerun 1 a.py").accepted();
    assert_eq!(sent["script"], "#!/usr/bin/env python3\nnew\n");
    assert_eq!(sent["uploads"], old["uploads"]);
    assert_eq!(sent["args"], json!(["x"]));
    for (script, arg) in [("", "x"), ("a.py -y", "-y")] {
        let sent = cluster
            .run(&format!("rerun --upload a.py 1 {script}"))
            .accepted();
        assert_eq!(sent["script"], old["script"]);
        assert_ne!(sent["uploads"][0], old["uploads"][0]);
        assert_eq!(sent["args"], json!([arg]));
    }
    cluster.write("b.sh", "#GO --mem 9G\n");
    for (words, code, message) in [
        ("b.sh", 2, "a rerun ignores them"),
        ("--upload b.sh", 2, "which the new upload lacks"),
        ("a.py --failed", 2, "follows the script"),
        ("--each-line a.py", 2, "no rows or entries"),
    ] {
        cluster
            .run(&format!("rerun 1 {words}"))
            .assert_exit(code, &[message]);
    }
}

#[test]
fn missing_repeats_failed_tasks_and_those_whose_output_is_gone() {
    let cluster = Cluster::new();
    cluster.submit("--array 0-3");
    for (index, code) in [0, 1, 0].into_iter().enumerate() {
        cluster.complete(task(1, index.try_into().unwrap()), code);
    }
    cluster.start(task(1, 3));
    cluster.exit_with(task(1, 3), 0, |report| report.outcome = Outcome::NodeFailed);
    let repeated = |option: &str| {
        let id = cluster.ok(&format!("rerun -q {option} 1"));
        cluster.json(&format!("show {}", id.trim()))["spec"]["only_tasks"].clone()
    };
    assert_eq!(repeated("--missing"), "1,3");
    *cluster.head.backend.files.files.lock().unwrap() =
        Err(api::BackendError::Unreachable("down".into()));
    for command in ["show 1", "why 1", "logs 1_*", "files get 1_* work"] {
        let output = cluster.run(command);
        let text = output.stdout + &output.stderr;
        assert!(
            text.contains("goctl rerun --missing 1"),
            "{command}: {text}"
        );
    }
    assert_eq!(repeated("--missing"), "0-3", "tasks without output");
    assert_eq!(repeated("--failed"), "1,3");
}

#[test]
fn why_and_logs_name_a_node_that_is_down() {
    let cluster = Cluster::new();
    cluster.submit("--array 0-3");
    cluster.place(task(1, 0));
    cluster.mark_node_down();
    let why = cluster.ok("why 1");
    assert!(why.contains("the node is down (n1)"), "{why}");
    let logs = cluster.run("logs 1_0");
    logs.assert_exit(1, &["on a node that is down"]);
}

#[test]
fn rerun_leaves_automatic_memory_to_the_queue() {
    let cluster = Cluster::new();
    cluster.admin("queue set default --auto-mem");
    cluster.admin("queue set fixed");
    cluster.ok("submit -- true");
    cluster.ok("submit --mem auto -- true");
    cluster.ok("cancel 1 2");
    for (line, is_auto) in [
        ("1", true),
        ("1 --queue fixed", false),
        ("1 --no-requeue", false),
        ("1 --exclusive", false),
        ("2 --queue fixed", true),
    ] {
        cluster.ok(&format!("rerun {line}"));
        let sizing = &cluster.json("show last")["sizing"];
        assert_eq!(sizing["memory_bytes"].is_u64(), is_auto, "{line}");
        assert_ne!(sizing["no_rerun"], true, "{line}");
    }
}
