//! The fields of tasks and their order, in `goctl ps` and in the API.

use axum::http::StatusCode;
use model::command::Command;
use model::files::results::Results;
use serde_json::{Value, json};

use crate::cluster::{Cluster, task};
use crate::proxy::Fault;
use crate::support::TestResponse;

/// Job 1 has four rows. Task 2 has failed without a result.
fn sweep() -> Cluster {
    let cluster = Cluster::new();
    cluster.apply(Command::SetClusterVersion(4));
    cluster.write("grid.csv", "name,lr\na,0.1\nb,1e-3\nc,10\nd,9\n");
    cluster.submit("--each-row grid.csv");
    finish(&cluster, (1, 0), 0, r#"{"auc":9,"fit":{"note":" =1+1"}}"#);
    finish(&cluster, (1, 1), 0, r#"{"auc":10,"p.value":0.01}"#);
    finish(&cluster, (1, 2), 1, "");
    finish(&cluster, (1, 3), 0, r#"{"auc":-1}"#);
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
    output.assert_exit(1, &["this head is too old for --sort"]);
}
