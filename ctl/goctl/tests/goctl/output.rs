//! Output of lists and details in every format.

use model::command::{Command, ReportNodeCondition, SetRaftRole, UpdateNodeStatus};
use model::jobs::attempt::Outcome;
use model::nodes::{DesiredRaftRole, NodeRole, NodeStatus};
use serde_json::{Value, json};

use crate::cluster::{Cluster, task};
use crate::home::assert_contains;
use crate::proxy::Fault;

/// A cluster with a succeeded, a failed, a running and a pending job.
fn jobs() -> Cluster {
    let cluster = Cluster::new();
    cluster.complete(cluster.submit(""), 0);
    cluster.complete(cluster.submit(""), 3);
    cluster.start(cluster.submit(""));
    cluster.submit("--cpu 9");
    cluster
}

/// Lists all jobs. The first one has a name that a head would reject.
fn ps(cluster: &Cluster, options: &str) -> String {
    let hostile = Fault::alter(|list| list["items"][0]["name"] = json!("a, \"b\"\u{1b}[2J"));
    let output = cluster.run_with_faults(&format!("ps -a {options}"), [hostile]);
    output.success().into()
}

#[test]
fn ps_prints_a_table() {
    let cluster = jobs();
    let expected = "\
JOB  NAME        STATE      CPU  MEM  NODE
  4  a, \"b\" [2J  PENDING      9   2G  (requests 9 cpu, 2G; ready nodes have at most 4 cpu, 8G)
  3  align       RUNNING    0.5   2G  n1
  2  align       FAILED 3   0.5   2G  n1
  1  align       SUCCEEDED  0.5   2G  n1
";
    let table = ps(&cluster, "--columns job,name,state,cpu,mem,node");
    assert_eq!(table, expected);
    let plain = cluster.ok("ps 1 --no-headers --columns job,time");
    assert_eq!(Vec::from_iter(plain.split_whitespace()), ["1", "03:10"]);
}

#[test]
fn ps_prints_csv_json_and_yaml() {
    let cluster = jobs();
    let format = |format| ps(&cluster, &format!("--columns job,name -o {format}"));
    assert_eq!(format("name"), "4\n3\n2\n1\n");
    let csv = "job,name\n4,\"a, \"\"b\"\" [2J\"\n3,align\n2,align\n1,align\n";
    assert_eq!(format("csv"), csv);
    let json: [Value; 4] = serde_json::from_str(&format("json")).unwrap();
    assert_eq!(json[0]["name"], "a, \"b\"\u{1b}[2J");
    assert_eq!(format("jsonl").lines().count(), 4);
    assert!(format("yaml").starts_with("- id: 4\n"));
}

#[test]
fn csv_has_plain_numbers_with_units_in_the_header() {
    let line = "ps 2 --color always --columns job,state,cpu,memory_bytes,time,node -o csv";
    let expected = "job,state,exit_code,oom_killed,cpu,memory_bytes,time_seconds,node,reason\n\
        2,failed,3,false,0.5,2147483648,190,n1,\n";
    assert_eq!(jobs().ok(line), expected);
}

#[test]
fn oom_kill_is_shown_for_succeeded_jobs() {
    let cluster = Cluster::new();
    let job = cluster.submit("");
    cluster.start(job);
    cluster.exit_with(job, 0, |report| report.status.oom_killed = true);
    assert_contains(&cluster.ok("ps -a"), "SUCCEEDED OOM");
    let words = "a process was killed by the OOM killer";
    assert_contains(&cluster.ok("show 1"), words);
    assert_contains(&cluster.ok("show 1 -o csv"), ",memory_bytes,");
    assert_contains(&cluster.run("wait 1").stderr, words);
}

#[test]
fn total_is_omitted_for_finished_jobs() {
    let cluster = jobs();
    let active = cluster.run("ps -n 1");
    active.assert_exit(0, &["showing the first 1 of 2; use -n 0"]);
    let output = cluster.run("ps -a -n 1");
    output.assert_exit(0, &["showing the first 1; use -n 0"]);
}

#[test]
fn ps_sends_filters_and_reads_pages_up_to_the_limit() {
    let cluster = Cluster::logged_in_as("op");
    for job in 1..=6 {
        cluster.run_as("bob", "submit --name align --tag t&u --cpu 0.1 -- x");
        cluster.start(task(job, 0));
    }
    // Each of these jobs fails one filter.
    cluster.submit("--tag t&u");
    cluster.start(cluster.submit("--mem 16M"));
    cluster.start(cluster.submit("--mem 16M --tag t&u --name sort"));
    let line = "ps -A -s pending,running --tag t&u --name al --node n1 --since 2025-11-01 --utc \
        -n 3 -o name";
    let output = cluster.intercept(line, |_, _| Fault::PageSize(1));
    let advice = "showing the first 3; use -n 0 for all, or filter with --since\n";
    output.assert_output("6\n5\n4\n", advice);
    for (request, limit) in output.requests.iter().zip(["3", "2", "1"]) {
        assert_eq!(request.query["state"], "pending,running");
        assert_eq!(request.query["since"], "2025-11-01T00:00:00Z");
        assert_eq!(request.query["limit"], limit);
    }
}

#[test]
fn show_prints_all_details() {
    let cluster = Cluster::permissive();
    cluster.admin("volume set e --path /srv/e --mount /e --rw");
    cluster.run_with_stdin("secret set db", "x").success();
    let options = "--tag x --tag y --time 2h --project lab --queue short --entrypoint nice --root \
        --network bridge --output-limit 1M --disk-limit 2M --grace 1m --no-requeue --nice 100 \
        -p 80 -p 90 --secret db --secret key=id -v data:ro -v e/x/y";
    let job = cluster.submit(options);
    cluster.advance(10);
    cluster.start(job);
    cluster.advance(190);
    cluster.exit_with(job, 137, |report| {
        report.outcome = Outcome::OutOfMemory;
        report.status.oom_killed = true;
    });
    let expected = "\
job        1  align
state      OUT_OF_MEMORY, 03:10 on n1
exit       exit code 137, out of memory
advice     it needs more memory, for example: goctl rerun --mem 4096M 1
owner      alice
project    lab
queue      short
tags       x, y
image      debian:12
command    nice sort 'a b'
options    disk limit 2M, grace period 01:00, network bridge, nice 100, output limit 1M, run as root
resources  0.5 cpu, 2G memory, time limit 2:00:00
volumes    data:ro, e/x/y
secrets    db, key as id
ports      80, 90
submitted  2025-11-24T16:00:00Z
started    2025-11-24T16:00:10Z
finished   2025-11-24T16:03:20Z
used       190.0 s CPU time, 256M peak memory, at most 4 processes, 1M read, 10 written
";
    assert_eq!(cluster.ok("show 1 --utc"), expected);
}

#[test]
fn nodes_are_listed_with_allocated_and_total_resources() {
    let cluster = Cluster::logged_in_as("admin");
    cluster.start(cluster.submit(""));
    cluster.admin("node drain n1 --reason 'new fans'");
    let node = cluster.join("head2", NodeRole::Head);
    let raft_role = DesiredRaftRole::Learner;
    cluster.apply(Command::SetRaftRole(SetRaftRole { node, raft_role }));
    let nodes = vec![(node, NodeStatus::Suspect)];
    cluster.apply(Command::UpdateNodeStatus(UpdateNodeStatus { nodes }));
    cluster.apply(Command::ReportNodeCondition(ReportNodeCondition {
        node: cluster.join("n2", NodeRole::Worker),
        condition: Some("no runc".into()),
    }));
    let expected = "\
NODE   STATUS     ROLE              CPU    MEM  JOBS  RUNTIME  REASON   DRAINED
head1  READY      head*               -      -     0  -
n1     DRAINED    worker          0.5/4  2G/8G     1  mock              new fans
head2  SUSPECT    head (learner)    0/4   0/8G     0  mock
n2     NOT_READY  worker            0/4   0/8G     0  mock     no runc
";
    assert_eq!(cluster.ok("nodes"), expected);
}

#[test]
fn message_does_not_continue_the_last_line_of_the_job() {
    let cluster = Cluster::new();
    cluster.set_logs("42", "");
    let fail = || cluster.on_submission(|job| cluster.complete(job, 1));
    let both = std::fs::File::create(cluster.path("both")).unwrap();
    let mut command = cluster.command("run -- x");
    command.stdout(both.try_clone().unwrap()).stderr(both);
    assert_eq!(cluster.execute(command, "", fail()).code, 1);
    let expected = "job 1 \"x\" submitted\n42\njob 1 \"x\" failed after 03:10 on n1: exit code 1\n";
    assert_eq!(cluster.read("both"), expected);
    // Separate output stays as the job wrote it.
    assert_eq!(cluster.intercept("run -- x", fail()).stdout, "42");
}

#[test]
fn colours_are_optional() {
    let cluster = jobs();
    let red = "\u{1b}[31mFAILED 3\u{1b}[0m";
    assert_contains(&ps(&cluster, "--color always"), red);
    assert_contains(&cluster.ok("CLICOLOR_FORCE=1 ps -a"), red);
    assert!(!ps(&cluster, "").contains('\u{1b}'));
    let both = cluster.ok("CLICOLOR_FORCE=1 NO_COLOR=1 ps -a");
    assert!(!both.contains('\u{1b}'));
}
