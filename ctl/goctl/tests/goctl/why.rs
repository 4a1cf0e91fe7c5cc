//! `why`, `submit --check`, `fairshare`, and the placement and priority of jobs.

use model::AttemptId;
use model::command::{Command, CommitPlan, Preemption};
use model::jobs::attempt::Outcome;
use model::nodes::NodeRole;
use serde_json::json;

use crate::cluster::Cluster;
use crate::home::assert_contains;
use crate::proxy::Fault;

/// A cluster whose job 1 has 3 of the 4 CPUs for an hour, and whose job 2 waits for all of them.
fn busy() -> Cluster {
    let cluster = Cluster::new();
    cluster.admin("policy set --weight-size 0");
    cluster.start(cluster.submit("--cpu 3 --time 1h"));
    cluster.submit("--cpu 4 --time 1h");
    cluster
}

#[test]
fn why_prints_the_whole_explanation() {
    let cluster = busy();
    cluster.join("n2", NodeRole::Worker);
    cluster.admin("node drain n2");
    cluster.admin("policy set --scheduler exec:/opt/p");
    cluster.submit("--time 2h");
    let expected = "\
job 3 is pending
blockers  Priority: waiting for its turn
nodes     1: drained
          1: free, but the job would delay one with a higher priority
position  2 in the queue
start     2025-11-24T17:00:00Z (earliest 2025-11-24T16:02:18Z, latest 2025-11-24T18:00:00Z)
sooner    with --time 1h it would start now: goctl update 3 --time 1h
note      a program orders the jobs; position and start are those of its fallback, multifactor
";
    assert_eq!(cluster.ok("why 3 --utc"), expected);
    let direct = cluster.head.request("alice", "GET", "/jobs/3/why", "");
    let direct = cluster.runtime.block_on(direct).json();
    assert_eq!(cluster.json("why 3"), direct);
    cluster.admin("quota set alice --cpu 3");
    cluster.admin("queue set default --stop");
    let expected = "\
job 3 is pending
blockers  QueueStopped: queue default is stopped
          Quota: quota of user alice: 3 of 3 cpu in use, requests 0.5
nodes     1: drained
          1: has room
position  2 in the queue
start     unknown: an administrator must start the queue
note      a program orders the jobs; position and start are those of its fallback, multifactor
";
    assert_eq!(cluster.ok("why 3 --utc"), expected);
}

#[test]
fn why_describes_a_job_that_is_not_pending() {
    let cluster = Cluster::new();
    cluster.admin("queue set low --priority 1 --preemptible");
    let task = cluster.submit("--queue low --no-requeue --cpu 4");
    cluster.start(task);
    let preemption = Preemption {
        attempt: AttemptId { task, number: 1 },
        by: Some(cluster.submit("").job),
    };
    cluster.apply(Command::CommitPlan(CommitPlan {
        preemptions: vec![preemption],
        ..CommitPlan::default()
    }));
    cluster.advance(190);
    cluster.exit_with(task, 143, |report| report.outcome = Outcome::Cancelled);
    let expected = "job 1 \"align\" was preempted after 03:10 on n1: exit code 143, \
        preempted by a queue with a higher priority\n";
    assert_eq!(cluster.ok("why 1"), expected);
}

#[test]
fn check_sends_the_job_and_submits_nothing() {
    let cluster = busy();
    let text = cluster.ok("submit --check --time 2h -- x");
    assert_contains(&text, "the job would be pending; nothing was submitted\n");
    assert_contains(&text, "with --time 1h it would start now\n");
    let line =
        "submit --check -C ssd -C !old --prefer a=b --exclusive --placement spread -N 2 -- x";
    let expected = json!({
        "argv": ["x"], "constraints": ["ssd", "!old"], "preferences": ["a=b"], "exclusive": true,
        "placement": "spread", "nodes": 2,
    });
    assert_eq!(cluster.run(line).accepted(), expected);
    assert_eq!(cluster.ok("ps -a -o name"), "2\n1\n");
}

#[test]
fn check_of_an_array_is_about_its_first_task() {
    let text = Cluster::new().ok("submit --check --array 1-20 -- x");
    assert_contains(&text, "the first task of the job would start now;");
}

#[test]
fn show_explains_the_priority_only_of_pending_jobs() {
    let cluster = Cluster::new();
    cluster.admin("node label n1 ssd");
    let job = cluster.submit("-C ssd -C !old --nice 30");
    let expected = "\
requires   ssd, !old
priority   19995 points; higher goes first
           fair share  10000 = 1.000 x 10000
           age             0 = 0.000 x 1000
           size           25 = 0.250 x 100
           queue        5000 = 0.500 x 10000
           project      5000 = 0.500 x 10000
           nice          -30
see also   goctl why 1
";
    let text = cluster.ok("show 1");
    assert_eq!(&text[text.find("requires").unwrap()..], expected);
    cluster.complete(job, 0);
    assert_eq!(cluster.run("show 1").routes(), ["GET /jobs/1"]);
}

#[test]
fn fairshare_lists_projects_with_their_users() {
    let cluster = Cluster::logged_in_as("admin");
    cluster.admin("project set lab --open-to-all --shares 3");
    let job = cluster.submit("--project lab --cpu 4");
    cluster.start(job);
    cluster.advance(7 * 86_400);
    cluster.exit(job, 0);
    cluster.submit("--project lab");
    cluster.start(cluster.submit(""));
    // The node has no GPU.
    let gpus = Fault::alter(|report| report["items"][2]["average"]["gpus"] = json!(0.25));
    let expected = "\
PROJECT  USER   SHARES  ENTITLED   USAGE  FACTOR  RUNNING      AVERAGE
default  (all)       1     25.0%                  0.5 cpu, 2G  -
default  admin             33.3%  100.0%   0.250  0.5 cpu, 2G  -
lab      (all)       3    100.0%                  -            2 cpu, 1G, 0.25 gpu
lab      admin            100.0%  100.0%   0.500  -            2 cpu, 1G
";
    let output = cluster.run_with_faults("fairshare", [gpus]);
    assert_eq!(output.success(), expected);
}
