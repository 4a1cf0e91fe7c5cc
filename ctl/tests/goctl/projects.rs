//! Projects, queues and quotas: output, and changes by single options.

use serde_json::{Value, json};

use crate::fake_head::{FakeHead, ReceivedRequest, Response};
use crate::support::Home;

fn lab() -> Value {
    json!({"name": "lab", "description": "wet lab", "open_to_all": false, "members": ["ada", "bob"],
        "managers": ["eve"], "jobs_shared": true, "closed": false, "priority": 60, "shares": 3,
        "quota": {"cpu": 16.0, "core_hours": 100.0}})
}

fn view(subject: &str, is_default: bool) -> Value {
    json!({"subject": subject, "is_default": is_default, "usage_window_days": 30,
        "quota": {"cpu": 16.0, "memory_bytes": 68_719_476_736_u64, "running_jobs": 10,
            "core_hours": 100.0, "disk_bytes": 107_374_182_400_u64},
        "used": {"cpu": 4.5, "memory_bytes": 8_589_934_592_u64, "running_jobs": 2,
            "pending_jobs": 5, "core_hours": 12.25, "memory_gib_hours": 25.5,
            "reserved_core_hours": 16.0, "reserved_memory_gib_hours": 32.0,
            "disk_bytes": 6_442_450_944_u64, "reserved_disk_bytes": 2_147_483_648_u64}})
}

fn queue() -> Value {
    let spec = json!({"description": "an hour", "closed": false, "stopped": true,
        "access": {"everyone": false, "users": ["ada"], "projects": ["lab"]},
        "max_time_limit_seconds": 3_600, "default_time_limit_seconds": 600, "max_cpu": 8.0,
        "max_memory_bytes": 17_179_869_184_u64, "max_running_per_user": 4,
        "priority": 20, "preemptible": true});
    json!({"name": "short", "spec": spec, "jobs": 3})
}

/// A cluster with a project, a queue and quotas. Writes return the existing object.
fn cluster(_: usize, request: &ReceivedRequest) -> Response {
    match request.route().as_str() {
        "GET /projects" => Response::json(200, &json!({ "items": [lab()] })),
        "GET /projects/lab" | "PUT /projects/lab" => Response::json(200, &lab()),
        "PUT /projects/new" => Response::json(200, &lab()),
        "GET /projects/lab/quota" => Response::json(200, &view("project lab", false)),
        "GET /whoami" => Response::json(
            200,
            &json!({"user": {"name": "ada", "role": "user", "created_at": ""}, "token": "t",
                "expires_at": "", "cluster": "lab"}),
        ),
        "GET /users/ada/quota" | "PUT /users/ada/quota" | "DELETE /users/ada/quota" => {
            Response::json(200, &view("user ada", true))
        }
        "GET /queues" => Response::json(200, &json!({ "items": [queue()] })),
        "GET /queues/short" | "PUT /queues/short" | "PUT /queues/new" => {
            Response::json(200, &queue())
        }
        "GET /projects/new" | "GET /queues/new" => {
            Response::problem(404, "NOT_FOUND", "there is no such thing")
        }
        _ => Response::Complete {
            status: 204,
            headers: Vec::new(),
            body: Vec::new(),
        },
    }
}

#[test]
fn projects_are_listed_with_their_usage() {
    let head = FakeHead::new(cluster);
    let home = Home::with_heads(&[&head.url()]);
    let expected = "\
PROJECT  DESCRIPTION  MEMBERS  RUNNING  QUOTA
lab      wet lab            3        2  4.5/16 cpu, 28.25/100 core-hours
";
    assert_eq!(home.run(&["projects"]).success(), expected);
    assert_eq!(head.calls(), ["GET /projects", "GET /projects/lab/quota"]);
    let json: Value =
        serde_json::from_str(home.run(&["projects", "-o", "json"]).success()).unwrap();
    assert_eq!(json[0]["members"], json!(["ada", "bob"]));
    assert_eq!(json[0]["used"]["running_jobs"], 2);
    let page = "\
project      lab
description  wet lab
open to      its members
managers     eve
members      ada, bob
jobs         visible to all members
state        open
priority     60
shares       3
running      2
pending      5
quota        4.5/16 cpu, 28.25/100 core-hours
hours        summed over 30 days, including today
";
    assert_eq!(home.run(&["project", "show", "lab"]).success(), page);
    assert_eq!(home.run(&["project", "show", "new"]).code, 3);
}

#[test]
fn usage_is_omitted_for_many_projects() {
    let many: Vec<Value> = (0..201).map(|_| lab()).collect();
    let head = FakeHead::new(move |_, _| Response::json(200, &json!({ "items": many })));
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["projects"]);
    assert_eq!(output.success().lines().count(), 202);
    assert!(
        output.stderr.contains("goctl project show NAME"),
        "{}",
        output.stderr
    );
    assert_eq!(head.calls(), ["GET /projects"]);
}

#[test]
fn members_can_be_added_and_removed() {
    let head = FakeHead::new(cluster);
    let home = Home::with_heads(&[&head.url()]);
    let add = home.run(&["project", "members", "add", "lab", "bob"]);
    assert_eq!(add.success(), "bob is now a member of project lab\n");
    let manager = home.run(&["project", "members", "add", "lab", "eve", "--manager"]);
    assert_eq!(manager.success(), "eve is now a manager of project lab\n");
    let gone = home.run(&["project", "members", "remove", "lab", "bob"]);
    assert_eq!(gone.success(), "bob removed from project lab\n");
    let calls = [
        "PUT /projects/lab/members/bob",
        "PUT /projects/lab/members/eve",
        "DELETE /projects/lab/members/bob",
    ];
    assert_eq!(head.calls(), calls);
    let bodies: Vec<Value> = head.requests()[..2]
        .iter()
        .map(ReceivedRequest::json)
        .collect();
    assert_eq!(
        bodies,
        [json!({"manager": false}), json!({"manager": true})]
    );
}

#[test]
fn quota_shows_used_and_remaining_resources() {
    let head = FakeHead::new(cluster);
    let home = Home::with_heads(&[&head.url()]);
    let expected = "\
RESOURCE    LIMIT   USED  RESERVED  AVAILABLE  WINDOW   SOURCE
cpu            16    4.5         -       11.5  -        default
mem           64G     8G         -        56G  -        default
running        10      2         -          8  -        default
pending         -      5         -          -  -        -
core-hours    100  12.25        16      71.75  30 days  default
gib-hours       -   25.5        32          -  30 days  -
disk         100G     6G        2G        92G  -        default
";
    let output = home.run(&["quota"]);
    assert_eq!(output.success(), expected);
    let message = "user ada: default limits; hours are summed over 30 days, including today\n";
    assert_eq!(output.stderr, message);
    let project = home.run(&["quota", "--project", "lab"]);
    assert!(project.success().contains("own") && project.stderr.starts_with("project lab: "));
    let json: Value = serde_json::from_str(
        home.run(&["quota", "--user", "ada", "-o", "json"])
            .success(),
    )
    .unwrap();
    assert_eq!(json["used"]["reserved_core_hours"], 16.0);
    assert_eq!(
        home.run(&["quota", "-o", "name"]).success().lines().count(),
        7
    );
}

#[test]
fn queues_are_listed_with_their_limits() {
    let head = FakeHead::new(cluster);
    let home = Home::with_heads(&[&head.url()]);
    let expected = "\
QUEUE  STATE    JOBS  PRIORITY  PREEMPTIBLE  TIME-MAX  TIME-DEFAULT  CPU-MAX  MEM-MAX  \
RUNNING/USER  PENDING/USER  DESCRIPTION
short  stopped     3        20  yes           1:00:00         10:00        8      16G  \
\x20          4             -  an hour
";
    assert_eq!(home.run(&["queues"]).success(), expected);
    let page = "\
queue        short
description  an hour
state        stopped: accepts new jobs, starts none
jobs         3
open to      users ada; projects lab
priority     20
preemptible  by queues with a higher priority
time         at most 1:00:00 per job, default 10:00
cpu          at most 8 per job
mem          at most 16G per job
running      at most 4 per user
";
    assert_eq!(home.run(&["queue", "show", "short"]).success(), page);
}

/// Runs a command and returns the body of its PUT request.
#[track_caller]
fn put(args: &str) -> Value {
    let head = FakeHead::new(cluster);
    let home = Home::with_heads(&[&head.url()]);
    let args: Vec<&str> = args.split(' ').collect();
    home.run(&args).success();
    let requests = head.requests();
    let put = requests
        .iter()
        .find(|request| request.method == "PUT")
        .unwrap();
    put.json()
}

#[test]
fn omitted_project_options_stay_unchanged() {
    let known = json!({"description": "wet lab", "open_to_all": false, "jobs_shared": true,
        "closed": false, "priority": 60, "shares": 3, "quota": {"cpu": 16.0, "core_hours": 100.0}});
    assert_eq!(put("admin project set lab"), known);
    let changed = json!({"description": "dry", "open_to_all": true, "jobs_shared": false,
        "closed": true, "priority": 7, "shares": 2,
        "quota": {"memory_bytes": 1_073_741_824, "core_hours": 0.5}});
    let line = "admin project set lab --description dry --open-to-all --jobs-shared=no --close \
        --priority 7 --shares 2 --cpu none --mem 1G --core-hours 0.5";
    assert_eq!(put(line), changed);
    let new = json!({"open_to_all": false, "jobs_shared": false, "closed": false, "quota": {}});
    assert_eq!(put("admin project set new"), new);
}

#[test]
fn stopping_or_closing_creates_nothing() {
    let head = FakeHead::new(cluster);
    let home = Home::with_heads(&[&head.url()]);
    for (kind, option) in [("queue", "--stop"), ("project", "--close")] {
        let output = home.run(&["admin", kind, "set", "new", option]);
        assert_eq!(output.code, 3, "{output:?}");
    }
    assert!(
        head.requests()
            .iter()
            .all(|request| request.method == "GET")
    );
}

#[test]
fn omitted_queue_options_stay_unchanged() {
    assert_eq!(put("admin queue set short"), queue()["spec"]);
    let line = "admin queue set short --start --close --users bob,eve --max-time none \
        --default-time 5m --max-cpu 2 --max-mem none --max-running-per-user none \
        --max-pending-per-user 9 --priority 90 --preemptible=no";
    let changed = json!({"description": "an hour", "closed": true, "stopped": false,
        "access": {"everyone": false, "users": ["bob", "eve"], "projects": ["lab"]},
        "default_time_limit_seconds": 300, "max_cpu": 2.0, "max_pending_per_user": 9,
        "priority": 90, "preemptible": false});
    assert_eq!(put(line), changed);
    let lowered = put("admin queue set short --max-time 1m");
    assert_eq!(lowered["default_time_limit_seconds"], 60);
    let everyone = json!({"everyone": true});
    let put_access = put("admin queue set short --everyone")["access"].clone();
    assert_eq!(put_access, everyone);
    let new = json!({"access": everyone, "closed": false, "stopped": false, "preemptible": false});
    assert_eq!(put("admin queue set new"), new);
}

#[test]
fn user_quota_can_be_set_reset_and_cleared() {
    let set = json!({"cpu": 16.0, "memory_bytes": 68_719_476_736_u64, "running_jobs": 0,
        "memory_gib_hours": 7.0});
    let line =
        "admin quota set ada --running-jobs 0 --core-hours none --memory-gib-hours 7 --disk none";
    assert_eq!(put(line), set);
    let head = FakeHead::new(cluster);
    let home = Home::with_heads(&[&head.url()]);
    let table = home.run(&["admin", "quota", "clear", "ada"]);
    assert!(table.success().starts_with("RESOURCE"), "{table:?}");
    for (noun, verb, name) in [
        ("quota", "reset-usage", "ada"),
        ("project", "reset-usage", "lab"),
        ("project", "remove", "lab"),
        ("queue", "remove", "short"),
    ] {
        let args = ["admin", noun, verb, name];
        home.run(&args)
            .assert_exit(2, &["cannot prompt for confirmation", "--yes"]);
        home.run(&[&args[..], &["--yes"]].concat()).success();
    }
    let calls = [
        "DELETE /users/ada/quota",
        "DELETE /users/ada/quota/usage",
        "DELETE /projects/lab/quota/usage",
        "DELETE /projects/lab",
        "DELETE /queues/short",
    ];
    assert_eq!(head.calls(), calls);
}
