//! Projects, queues and quotas: output, and changes by single options.

use model::Bytes;
use model::command::{Command, ReportDiskUsage};
use model::files::disk_usage::DiskUsage;
use model::projects::Project;
use model::projects::quota::QuotaSubject;
use serde_json::json;

use crate::cluster::{Cluster, task};

/// A cluster with the project `lab`, the queue `short` and default quotas.
fn configured(user: &str) -> Cluster {
    let cluster = Cluster::logged_in_as(user);
    for line in [
        "admin project set lab --description 'wet lab' --jobs-shared --priority 60 --shares 3 \
            --cpu 16 --core-hours 100",
        "project members add lab alice",
        "project members add lab op --manager",
        "admin queue set short --description 'an hour' --users alice --projects lab --max-time 1h \
            --default-time 10m --max-cpu 8 --max-mem 16G --max-running-per-user 4 --priority 20 \
            --preemptible",
        "admin queue set short --stop",
        "admin policy set --user-cpu 16 --user-mem 64G --user-running-jobs 10 \
            --user-core-hours 100 --user-disk 100G",
    ] {
        cluster.run_as("admin", line).success();
    }
    cluster
}

/// Like [`configured`], with a finished, a running and a pending job of `alice` in `lab`.
fn busy() -> Cluster {
    let cluster = configured("alice");
    let options = "--project lab --time 4h --grace 0 --disk-limit 2G";
    let job = cluster.submit(options);
    cluster.start(job);
    cluster.advance(9_000);
    cluster.exit(job, 0);
    cluster.start(cluster.submit(options));
    cluster.submit("--project lab --queue short --disk-limit 2G");
    let by_subject = [(QuotaSubject::User("alice".into()), Bytes(6 << 30))].into();
    cluster.apply(Command::ReportDiskUsage(ReportDiskUsage {
        node: cluster.head.node,
        usage: DiskUsage { by_subject },
    }));
    cluster
}

#[test]
fn projects_are_listed_with_their_usage() {
    let cluster = busy();
    let expected = "\
PROJECT  DESCRIPTION  MEMBERS  RUNNING  QUOTA
default                   all        0  -
lab      wet lab            2        1  0.5/16 cpu, 3.25/100 core-hours
";
    assert_eq!(cluster.ok("projects"), expected);
    let lab = &cluster.json("projects")[1];
    assert_eq!(lab["members"], json!(["alice"]));
    assert_eq!(lab["used"]["running_jobs"], 1);
    let page = "\
project      lab
description  wet lab
open to      its members
managers     op
members      alice
jobs         visible to all members
state        open
priority     60
shares       3
running      1
pending      1
quota        0.5/16 cpu, 3.25/100 core-hours
hours        summed over 30 days, including today
";
    assert_eq!(cluster.ok("project show lab"), page);
    assert_eq!(cluster.run("project show new").code, 3);
}

#[test]
fn usage_is_omitted_for_many_projects() {
    let cluster = Cluster::logged_in_as("admin");
    for number in 0..200 {
        cluster.apply(Command::PutProject(Project {
            name: format!("p{number}"),
            ..Project::default_project()
        }));
    }
    let output = cluster.run("projects");
    output.assert_exit(0, &["goctl project show NAME"]);
    assert_eq!(output.stdout.lines().count(), 202);
    assert_eq!(output.routes(), ["GET /projects"]);
}

#[test]
fn members_can_be_added_and_removed() {
    let cluster = configured("admin");
    for (line, message) in [
        ("add lab bob", "bob is now a member of"),
        ("add lab alice --manager", "alice is now a manager of"),
        ("add lab alice", "alice is now a manager of"),
        ("add lab op --no-manager", "op is now a member of"),
        ("remove lab op", "op removed from"),
    ] {
        let printed = cluster.ok(&format!("project members {line}"));
        assert_eq!(printed, format!("{message} project lab\n"));
    }
    let lab = cluster.json("project show lab");
    assert_eq!(lab["members"], json!(["bob"]));
    assert_eq!(lab["managers"], json!(["alice"]));
}

#[test]
fn removal_says_that_a_member_may_be_left_without_a_project() {
    let cluster = configured("admin");
    let removed = cluster.run("project members remove lab op");
    assert_eq!(removed.stderr, "");
    cluster.ok("admin project set default --open-to-all=no");
    let removed = cluster.run("project members remove lab alice");
    removed.assert_exit(0, &["alice can no longer submit"]);
}

#[test]
fn quota_shows_used_and_remaining_resources() {
    let cluster = busy();
    let expected = "\
RESOURCE    LIMIT  USED  RESERVED  AVAILABLE  WINDOW   SOURCE
cpu            16   0.5         -       15.5  -        default
mem           64G    2G         -        62G  -        default
running        10     1         -          9  -        default
pending         -     1         -          -  -        -
core-hours    100  1.25         2      96.75  30 days  default
gib-hours       -     5         8          -  30 days  -
disk         100G    6G        2G        92G  -        default
uploads       20G     0         -        20G  -        default
kept          50G     0         -        50G  -        default
";
    let message = "user alice: default limits; hours are summed over 30 days, including today\n";
    cluster.run("quota").assert_output(expected, message);
    let project = cluster.run("quota --project lab");
    assert!(project.success().contains("own") && project.stderr.starts_with("project lab: "));
    let quota = cluster.json("quota --user alice");
    assert_eq!(quota["used"]["reserved_core_hours"], 2.0);
    assert_eq!(cluster.ok("quota -o name").lines().count(), 9);
}

#[test]
fn queues_are_listed_with_their_limits() {
    let cluster = busy();
    let expected = "\
QUEUE    STATE    JOBS  PRIORITY  PREEMPTIBLE  TIME-MAX  TIME-DEFAULT  CPU-MAX  MEM-MAX  \
RUNNING/USER  PENDING/USER  DESCRIPTION
default  open        1        50  no                  -             -        -        \
-             -             -
short    stopped     1        20  yes           1:00:00         10:00        8      \
16G             4             -  an hour
";
    assert_eq!(cluster.ok("queues"), expected);
    let page = "\
queue        short
description  an hour
state        stopped: accepts new jobs, starts none
jobs         1
open to      users alice; projects lab
priority     20
preemptible  by queues with a higher priority
time         at most 1:00:00 per job, default 10:00
cpu          at most 8 per job
mem          at most 16G per job
running      at most 4 per user
";
    assert_eq!(cluster.run_as("admin", "queue show short").success(), page);
}

#[test]
fn omitted_project_options_stay_unchanged() {
    let cluster = configured("admin");
    let set = |options| cluster.run(&format!("admin project set {options}"));
    let before = cluster.json("project show lab");
    set("lab").success();
    assert_eq!(cluster.json("project show lab"), before);
    let options = "lab --description dry --open-to-all --jobs-shared=no --close --priority 7 \
        --shares 2 --cpu none --mem 1G --core-hours 0.5";
    let changed = json!({"description": "dry", "open_to_all": true, "jobs_shared": false,
        "closed": true, "priority": 7, "shares": 2,
        "quota": {"memory_bytes": 1 << 30, "core_hours": 0.5}});
    assert_eq!(set(options).accepted(), changed);
    let new = json!({"open_to_all": false, "jobs_shared": false, "closed": false, "quota": {}});
    assert_eq!(set("new").accepted(), new);
}

#[test]
fn stopping_or_closing_creates_nothing() {
    let cluster = Cluster::logged_in_as("admin");
    for (kind, option) in [("queue", "--stop"), ("project", "--close")] {
        let output = cluster.run(&format!("admin {kind} set new {option}"));
        output.assert_exit(3, &[]);
        assert_eq!(cluster.ok(&format!("{kind}s -o name")), "default\n");
    }
}

#[test]
fn omitted_queue_options_stay_unchanged() {
    let cluster = configured("admin");
    let set = |options| cluster.json(&format!("admin queue set {options}"))["spec"].take();
    let before = cluster.json("queue show short");
    assert_eq!(set("short"), before["spec"]);
    assert_eq!(set("short --max-time 1m")["default_time_limit_seconds"], 60);
    let options = "short --start --close --users bob,op --max-time none --default-time 5m \
        --max-cpu 2 --max-mem none --max-running-per-user none --max-pending-per-user 9 \
        --priority 90 --preemptible=no";
    let changed = json!({"description": "an hour", "closed": true, "stopped": false,
        "access": {"everyone": false, "users": ["bob", "op"], "projects": ["lab"]},
        "default_time_limit_seconds": 300, "max_cpu": 2.0, "max_pending_per_user": 9,
        "priority": 90, "preemptible": false});
    assert_eq!(set(options), changed);
    assert_eq!(set("short --everyone")["access"], json!({"everyone": true}));
    let new = json!({"access": {"everyone": true}, "closed": false, "stopped": false,
        "priority": 50, "preemptible": false});
    assert_eq!(set("new"), new);
}

#[test]
fn user_quota_can_be_set_and_cleared() {
    let cluster = configured("alice");
    let default = cluster.json("quota");
    cluster.admin("quota set alice --running-jobs 0 --core-hours none --memory-gib-hours 7");
    cluster.admin("quota set alice --disk none");
    let expected = json!({"cpu": 16.0, "memory_bytes": 64_u64 << 30, "running_jobs": 0,
        "memory_gib_hours": 7.0});
    assert_eq!(cluster.json("quota")["quota"], expected);
    let table = cluster.run_as("admin", "admin quota clear alice");
    assert!(table.success().starts_with("RESOURCE"), "{table:?}");
    assert_eq!(cluster.json("quota"), default);
}

#[test]
fn resets_and_removals_need_confirmation() {
    let cluster = busy();
    cluster.exit(task(2, 0), 0);
    cluster.ok("cancel 3");
    cluster.use_token(&cluster.token("admin"));
    let confirm = |line| {
        let output = cluster.run(&format!("admin {line}"));
        output.assert_rejected(&["cannot prompt for confirmation", "--yes"]);
        cluster.admin(&format!("{line} --yes"));
    };
    let hours = |subject| cluster.json(&format!("quota {subject}"))["used"]["core_hours"].take();
    confirm("quota reset-usage alice");
    assert_eq!(hours("--user alice"), 0.0);
    confirm("project reset-usage lab");
    assert_eq!(hours("--project lab"), 0.0);
    confirm("queue remove short");
    assert_eq!(cluster.ok("queues -o name"), "default\n");
    confirm("project remove lab");
    assert_eq!(cluster.ok("projects -o name"), "default\n");
}
