//! The fields of tasks and their order, in `goctl ps` and in the API.

use axum::http::StatusCode;
use model::files::results::Results;
use serde_json::{Value, json};

use crate::cluster::{Cluster, task};
use crate::proxy::Fault;
use crate::support::TestResponse;

/// Job 1 has four rows. Task 2 has failed without a result.
fn sweep() -> Cluster {
    sweep_with(&[
        (0, r#"{"auc":9,"fit":{"note":" =1+1"}}"#),
        (0, r#"{"auc":10,"p.value":0.01}"#),
        (1, ""),
        (0, r#"{"auc":-1}"#),
    ])
}

/// Job 1 has a task for each exit code and result.
fn sweep_with(tasks: &[(i32, &str)]) -> Cluster {
    let cluster = Cluster::new();
    cluster.write("grid.csv", "name,lr\na,0.1\nb,1e-3\nc,10\nd,9\n");
    cluster.submit("--each-row grid.csv");
    for (index, (code, json)) in (0..).zip(tasks) {
        finish(&cluster, (1, index), *code, json);
    }
    cluster
}

fn finish(cluster: &Cluster, (job, index): (u64, u32), code: i32, json: &str) {
    cluster.start(task(job, index));
    cluster.exit_with(task(job, index), code, |report| {
        report.results = Some(Box::new(Results {
            json: json.into(),
            ..Results::default()
        }));
    });
}

fn get(cluster: &Cluster, user: &str, query: &str) -> TestResponse {
    let path = format!("/jobs/1/tasks?{query}");
    let request = cluster.head.request(user, "GET", &path, "");
    cluster.runtime.block_on(request)
}

fn ids(page: &Value) -> String {
    let tasks = page["items"].as_array().unwrap().iter();
    Vec::from_iter(tasks.map(|task| format!("{}_{}", task["id"], task["task"]))).join(" ")
}

/// Checks the order of `goctl`, and that of the API over pages of three tasks.
#[track_caller]
fn assert_order(cluster: &Cluster, sort: &str, expected: &str) {
    let listed = cluster.ok(&format!("ps 1 -o name --sort {sort}"));
    assert_eq!(listed.trim().replace('\n', " "), expected, "goctl");
    let first = get(cluster, "alice", &format!("sort={sort}&limit=3")).expect(200);
    let cursor = first["next_cursor"].as_str().unwrap();
    let last = get(cluster, "alice", &format!("sort={sort}&cursor={cursor}")).expect(200);
    assert_eq!(format!("{} {}", ids(&first), ids(&last)), expected, "API");
    assert_eq!(first["fields"], last["fields"]);
}

#[test]
fn tasks_are_sorted_by_value_and_those_without_one_come_last() {
    let cluster = sweep();
    assert_order(&cluster, "result.auc", "1_3 1_0 1_1 1_2");
    assert_order(&cluster, "-result.auc", "1_1 1_0 1_3 1_2");
    assert_order(&cluster, "row.lr", "1_1 1_0 1_3 1_2");
    assert_order(&cluster, "-sample", "1_3 1_2 1_1 1_0");
    let best = "ps '1_*' --columns job,row.lr,result.auc --sort -result.auc -n 2";
    let table = "JOB  ROW.LR  RESULT.AUC\n1_1    1e-3          10\n1_0     0.1           9\n";
    cluster.run(best).assert_output(table, "");
    let filtered = "ps 1 --where 'result.p.value<0.05' --sort task -o name";
    assert_eq!(cluster.ok(filtered), "1_1\n");
    let plain = get(&cluster, "alice", "").expect(200).to_string();
    assert!(!plain.contains("fields"), "{plain}");
}

#[test]
fn failed_tasks_come_last_in_a_ranking() {
    let cluster = sweep_with(&[
        (1, r#"{"auc":0.9}"#),
        (0, r#"{"auc":"NA"}"#),
        (1, r#"{"auc":0.1}"#),
        (0, r#"{"auc":0.8}"#),
    ]);
    assert_order(&cluster, "-result.auc", "1_3 1_1 1_0 1_2");
    assert_order(&cluster, "result.auc", "1_3 1_1 1_2 1_0");
    assert_order(&cluster, "task", "1_0 1_1 1_2 1_3");
    let best = "ps 1 --where 'result.auc>0.85' --sort -result.auc --no-headers --columns job";
    cluster.run(best).assert_exit(1, &["none of the tasks"]);
    assert_eq!(cluster.ok(&format!("{best} -s failed")), "1_0\n");
    assert!(cluster.ok(&format!("{best},state")).contains("FAILED"));
    for options in ["", "--sort task"] {
        let line = format!("ps 1 -o name --where 'result.auc>0.5' {options}");
        cluster.run(&line).assert_exit(1, &["1_0 matches but"]);
        assert_eq!(cluster.ok(&format!("{line} -s succeeded")), "1_3\n");
    }
    let misspelled = cluster.run("ps 1 --where 'result.acu>0.5'");
    misspelled.assert_exit(2, &["`result.acu`", "result.auc"]);
}

#[test]
fn conditions_and_rankings_agree_on_numbers_and_names() {
    let cluster = sweep_with(&[
        (0, r#"{"mAP@0.5":"NA"}"#),
        (0, r#"{"mAP@0.5":[10.5]}"#),
        (0, r#"{"mAP@0.5":"1e-05"}"#),
        (0, r#"{"mAP@0.5":9.5}"#),
    ]);
    assert_order(&cluster, "-result.mAP@0.5", "1_1 1_3 1_2 1_0");
    for (condition, expected) in [
        ("result.mAP@0.5>0.05", "1_1\n1_3\n"),
        ("result.mAP@0.5<0.05", "1_2\n"),
        ("row.lr<0.01", "1_1\n"),
        ("row.lr>=9,result.mAP@0.5>1", "1_3\n"),
    ] {
        for sort in ["", "--sort task"] {
            let line = format!("ps 1 -o name --where '{condition}' {sort}");
            assert_eq!(cluster.ok(&line), expected, "{line}");
        }
    }
    let misspelled = cluster.run("ps 1 --where row.rl=1");
    misspelled.assert_exit(2, &["`row.rl`", "row.lr"]);
    let without_job = cluster.run("ps --where row.lr=1");
    without_job.assert_exit(2, &["need selected jobs"]);
}

#[test]
fn result_that_could_not_be_read_is_not_passed_over() {
    let cluster = sweep_with(&[
        (0, r#"{"go_unread":"all fields"}"#),
        (0, r#"{"auc":0.7}"#),
        (0, r#"{"auc":0.8,"go_unread":"1 of 2 fields"}"#),
        (1, r#"{"go_unread":"all fields"}"#),
    ]);
    for (options, expected) in [
        ("--sort -result.auc -n 1", "1_2\n"),
        ("--where 'result.auc>0.75'", "1_2\n"),
        ("--where 'result.auc<0.75' --sort task", "1_1\n"),
    ] {
        let line = format!("ps 1 -o name {options}");
        let refusal = ["cannot compare 1_0, whose", "--allow-missing-results"];
        cluster.run(&line).assert_exit(1, &refusal);
        let allowed = cluster.run(&format!("{line} --allow-missing-results"));
        allowed.assert_output(expected, "");
    }
    let others = "ps 1 -o name --where 'row.name!=a' --sort -result.auc";
    assert_eq!(cluster.ok(others), "1_2\n1_1\n1_3\n");
    let csv = cluster.ok("ps 1_0 -o csv --columns 'job,result.*'");
    assert_eq!(csv, "job,result.go_unread\n1_0,all fields\n");

    let problem = get(&cluster, "alice", "sort=-result.auc").expect(409);
    assert_eq!(problem["field"], "allow_missing_results");
    let query = "sort=-result.auc&allow_missing_results=true";
    let page = get(&cluster, "alice", query).expect(200);
    assert_eq!(ids(&page), "1_2 1_1 1_0 1_3");

    cluster.submit("");
    finish(&cluster, (2, 0), 0, r#"{"go_unread":"all fields"}"#);
    for options in ["", "--count-by state"] {
        let line = format!("ps -a --where 'result.auc>0.75' {options}");
        let search = cluster.run(&line);
        search.assert_exit(1, &["cannot compare 2, whose"]);
        cluster.ok(&format!("{line} --allow-missing-results"));
    }
}

#[test]
fn ranking_names_its_unfinished_tasks() {
    let cluster = sweep_with(&[(0, r#"{"auc":0.5}"#)]);
    let warning = "this ranking may change (unfinished tasks: 3)";
    let ranking = cluster.run("ps 1 -o name --sort -result.auc --where result.auc>0");
    ranking.assert_output("1_0\n", &format!("warning: {warning}\n"));
    let page = get(&cluster, "alice", "sort=-result.auc").expect(200);
    assert_eq!(page["warnings"], json!([warning]));
}

#[test]
fn partial_count_is_refused() {
    let cluster = Cluster::new();
    cluster.submit_many(1_001);
    assert!(cluster.ok("ps -a --count-by state").contains("1001"));
    cluster.ok("cancel 1-1001 --yes");
    let output = cluster.run("ps -a --count-by state");
    output.assert_exit(1, &["more matching jobs", "--since"]);
    let part = cluster.ok("ps -a --count-by state --allow-missing-results");
    assert!(part.contains("1000"), "{part}");
}

#[test]
fn local_time_of_a_filter_needs_a_time_zone() {
    let cluster = Cluster::new();
    let local = cluster.run("TZ=Europe/Pariss ps --since 2026-11-01");
    local.assert_exit(2, &["is a local time"]);
    for since in ["-6h", "2026-11-01T00:00:00Z", "2026-11-01 --utc"] {
        cluster.ok(&format!("TZ=Europe/Pariss ps --since {since}"));
    }
}

#[test]
fn local_time_of_a_start_needs_a_time_zone() {
    let cluster = Cluster::new();
    for (time, code) in [("2036-11-01", 2), ("2036-11-01T00:00:00Z", 0), ("+1h", 0)] {
        let command = format!("TZ=Europe/Pariss submit --dry-run --begin {time} -- true");
        cluster.run(&command).assert_exit(code, &[]);
    }
}

#[test]
fn csv_has_a_cell_for_each_field_and_no_formula() {
    let csv = sweep().ok("ps '1_[0,3]' -o csv --columns 'job,row.*,result.*'");
    let expected = "job,row.name,row.lr,result.auc,result.fit.note\n\
                    1_0,a,0.1,9,'=1+1\n\
                    1_3,d,9,-1,\n";
    assert_eq!(csv, expected);
}

#[test]
fn unknown_field_is_an_error_unless_a_task_may_still_write_it() {
    let cluster = sweep();
    let known = "result.auc, result.fit.note, result.p.value, row.name, row.lr";
    for option in ["--sort", "--columns"] {
        let output = cluster.run(&format!("ps 1 {option} result.acu"));
        output.assert_exit(2, &["`result.acu`", known]);
    }
    let problem = get(&cluster, "alice", "sort=result.acu").expect(422);
    assert!(problem["hint"].as_str().unwrap().contains(known));
    cluster.submit("--each-row grid.csv");
    let output = cluster.run("ps 2 --sort result.auc");
    output.assert_exit(0, &["warning", "`result.auc` yet"]);
    let output = cluster.run("ps --sort result.auc");
    output.assert_exit(2, &["need selected jobs"]);
}

#[test]
fn ranking_has_the_values_of_the_newest_successful_repair() {
    let cluster = sweep();
    let page = get(&cluster, "alice", "sort=-result.auc&limit=1").expect(200);
    cluster.ok("rerun '1_[1-3]'");
    finish(&cluster, (2, 1), 0, r#"{"auc":7}"#);
    finish(&cluster, (2, 2), 0, r#"{"auc":8}"#);
    finish(&cluster, (2, 3), 1, r#"{"auc":99}"#);
    cluster.ok("rerun 1_1");
    let output = cluster.run("ps 1 --sort result.auc");
    output.assert_exit(0, &["job 3, which repeats tasks of job 1, has not"]);
    finish(&cluster, (3, 1), 0, r#"{"auc":1}"#);
    assert_order(&cluster, "-result.auc", "1_0 2_2 3_1 1_3");
    assert_eq!(
        cluster.ok("ps 1-3 -s succeeded -o name --sort -result.auc"),
        "1_0\n2_2\n3_1\n1_3\n"
    );
    for (query, expected) in [
        ("fields=true&state=succeeded&cursor=1", "3_1 2_2 1_3"),
        ("fields=true&state=any_failure", ""),
        ("state=any_failure", "1_2"),
    ] {
        assert_eq!(ids(&get(&cluster, "alice", query).expect(200)), expected);
    }
    // The second page would repeat task 1, and lack task 0.
    let cursor = page["next_cursor"].as_str().unwrap();
    let query = format!("sort=-result.auc&cursor={cursor}");
    get(&cluster, "alice", &query).expect(409);
}

#[test]
fn guest_gets_results_and_samples_but_no_columns() {
    let cluster = sweep();
    let body = r#"{"add":["bob"]}"#;
    let share = cluster
        .head
        .request("alice", "POST", "/jobs/1/guests", body);
    assert!(cluster.runtime.block_on(share).status.is_success());
    let page = get(&cluster, "bob", "sort=-result.auc").expect(200);
    assert_eq!(page["items"][0]["entry"], "b");
    let fields = json!({"result.auc": 10, "result.p.value": 0.01});
    assert_eq!(page["items"][0]["fields"], fields);
    assert!(!page.to_string().contains("row."), "{page}");
    let problem = get(&cluster, "bob", "sort=row.lr").expect(422);
    assert!(!problem["hint"].to_string().contains("row."), "{problem}");
}

#[test]
fn huge_array_is_sorted_only_in_parts() {
    let cluster = Cluster::new();
    cluster.submit("--array 0-999999 --hold");
    let problem = get(&cluster, "alice", "sort=task").expect(422);
    assert!(problem["detail"].to_string().contains("at most 100000"));
    let page = get(&cluster, "alice", "sort=-task&tasks=7-9").expect(200);
    assert_eq!(ids(&page), "1_9 1_8 1_7");
}

#[test]
fn older_head_is_named_as_the_cause() {
    let cluster = sweep();
    let output = cluster.intercept("ps 1 --sort result.auc", |route, _| {
        let problem = json!({
            "status": 422, "code": "INVALID",
            "detail": "fields: unknown field `fields`, expected one of `tasks`, `state`",
        });
        let body = problem.to_string().into();
        Fault::Foreign(StatusCode::UNPROCESSABLE_ENTITY, body).only_if(route.ends_with("/tasks"))
    });
    output.assert_exit(2, &["this head is older than goctl"]);
    let mistyped = cluster.run("show 99");
    mistyped.assert_exit(3, &[]);
    assert!(!mistyped.stderr.contains("older"), "{}", mistyped.stderr);
}
