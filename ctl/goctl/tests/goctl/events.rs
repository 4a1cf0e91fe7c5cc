//! `goctl events`: past and new events, and interrupted streams.

use model::command::Command;
use model::store::ReplicatedStore;

use crate::cluster::Cluster;
use crate::home::assert_contains;
use crate::proxy::Fault;

#[test]
fn interrupted_stream_resumes_without_duplicates() {
    let cluster = Cluster::new();
    cluster.submit_many(5);
    cluster.ok("cancel 5");
    let before = cluster.head.store.newest();
    let line = "events -f --type job.finished --columns message -o csv";
    let output = cluster.intercept(line, |route, earlier| match (route, earlier) {
        ("GET /events", 0) => {
            cluster.run_as("alice", "cancel 1").success();
            // One log entry has three events; the stream breaks within the last one.
            cluster.run_as("alice", "cancel 2 3 4").success();
            Fault::CutAfter("\"job\":4")
        }
        ("GET /events", 1) => {
            cluster.run_as("alice", "submit -- true").success();
            cluster.run_as("alice", "cancel 6").success();
            Fault::CutAfter("\"job\":6")
        }
        ("GET /events", _) => {
            cluster.head.store.delete_events();
            Fault::None
        }
        _ => Fault::None,
    });
    let expected = "message\n1 cancelled\n2 cancelled\n3 cancelled\n4 cancelled\n";
    assert_eq!(output.stdout, expected);
    output.assert_exit(1, &["EVENTS_EXPIRED"]);
    for (request, after) in output.requests[1..].iter().zip(before..) {
        assert_eq!(request.query["after"], after.to_string());
    }
}

#[test]
fn stream_resumes_after_unmatched_events_and_ends_with_its_error() {
    let cluster = Cluster::new();
    cluster.submit("");
    let newest = cluster.head.store.newest();
    let store = cluster.head.store.clone();
    let expire = Fault::AfterOpening(Box::pin(async move {
        store.propose(Command::Expire).await.unwrap();
        store.delete_events();
    }));
    let faults = [Fault::CutAfter("no matching events\n\n"), expire];
    let output = cluster.run_with_faults("events -f --after 0 --type job.finished", faults);
    output.assert_exit(1, &[&format!("events after {newest} have been deleted")]);
    assert_eq!(output.requests.len(), 2);
    assert_eq!(output.requests[1].query["after"], newest.to_string());
}

#[test]
fn past_events_are_printed_in_every_format() {
    let cluster = Cluster::new();
    cluster.complete(cluster.submit(""), 0);
    let index = cluster.head.store.newest();
    let line = "events --after 0 --type job.finished,node.drain --utc";
    let table = cluster.ok(line);
    let expected = format!(
        "INDEX TIME TYPE USER MESSAGE {index} 2025-11-24T16:03:10Z job.finished alice 1 succeeded"
    );
    assert_eq!(Vec::from_iter(table.split_whitespace()).join(" "), expected);
    assert_eq!(cluster.ok(&format!("{line} -o name")), format!("{index}\n"));
    assert_eq!(cluster.json(line)[0]["job"], 1);
    assert_eq!(cluster.ok(&format!("{line} -o jsonl")).lines().count(), 1);
}

#[test]
fn history_is_shortened_to_retained_events() {
    let cluster = Cluster::new();
    cluster.submit("");
    cluster.head.store.delete_events();
    cluster.submit("");
    for _ in 0..99 {
        cluster.apply(Command::Expire);
    }
    let output = cluster.run("events --columns message -o csv");
    assert_eq!(output.success(), "message\n2\n");
    assert_eq!(output.routes()[1..], ["GET /events"; 2]);
}

#[test]
fn follow_ends_after_the_timeout() {
    let output = Cluster::new().run("events -f --timeout 1s");
    output.assert_exit(8, &["--timeout exceeded"]);
}

#[test]
fn number_of_cancelled_tasks_is_not_a_range_of_jobs() {
    let cluster = Cluster::new();
    cluster.submit("--array 1-9");
    cluster.ok("cancel 1_[1-3]");
    assert_contains(&cluster.ok("events --after 0"), "1, 3 of its tasks\n");
}
