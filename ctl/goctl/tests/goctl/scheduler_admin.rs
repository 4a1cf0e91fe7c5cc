//! The scheduler policy, alarms, labels, drain deadlines, reservations and licenses.

use jiff::Timestamp;
use model::command::{Command, SetAlarm};
use serde_json::json;

use crate::cluster::Cluster;
use crate::home::assert_contains;
use crate::proxy::Fault;
use crate::support::NOW;

/// A cluster with a running job and the reservation `course`.
fn reserved() -> Cluster {
    let cluster = Cluster::logged_in_as("admin");
    cluster.admin("project set lab");
    cluster.admin("policy set --license matlab:3");
    cluster.start(cluster.submit("-L matlab:3"));
    // goctl rejects times in the past, and the head those too far ahead. This is 2127-01-01.
    cluster.advance(4_954_435_200 - NOW.0 / 1_000);
    cluster.admin(
        "reservation create course --nodes n1 --projects lab --start 2127-03-01T08:00 \
        --duration 4h",
    );
    cluster
}

#[test]
fn scheduler_options_change_only_their_settings() {
    let cluster = Cluster::logged_in_as("admin");
    cluster.admin("policy set --weight-size 3 --user-priority alice:80 --user-priority bob:20");
    let mut expected = cluster.json("admin policy")["scheduler"].take();
    let output = cluster.run(
        "admin policy set --scheduler exec:/opt/p --plugin-timeout 250ms --weight-age 0 \
        --max-wait 2d --placement spread --user-priority alice:none --user-priority op:1",
    );
    expected["policy"] = json!("exec:/opt/p");
    expected["plugin_timeout_ms"] = json!(250);
    expected["weights"]["age"] = json!(0);
    expected["max_wait_seconds"] = json!(172_800);
    expected["placement"] = json!("spread");
    expected["user_priorities"] = json!({"bob": 20, "op": 1});
    assert_eq!(output.accepted(), json!({"scheduler": expected}));
    assert_contains(&output.stdout, "plugin-timeout     250ms\n");
    assert_contains(&output.stdout, "user-priorities    bob:20, op:1\n");
    output.assert_exit(0, &["goctl nodes shows an alarm"]);
}

#[test]
fn nodes_are_listed_with_labels_deadlines_and_alarms() {
    let cluster = reserved();
    cluster.admin("node label n1 rack=r1 ssd");
    let drained = cluster.ok("admin node drain n1 --deadline 2127-03-01T08:00 --utc");
    let expected = "n1 drained; jobs still running: 1; deadline: 2127-03-01T08:00:00Z\n";
    assert_eq!(drained, expected);
    cluster.apply(Command::SetAlarm(SetAlarm {
        name: "scheduler_plugin".into(),
        message: Some("failed".into()),
    }));
    let hostile = Fault::alter(|list| list["alarms"][0]["message"] = json!("no\u{1b}answer"));
    let output = cluster.run_with_faults("nodes --utc", [hostile]);
    assert_contains(output.success(), "2127-03-01T08:00:00Z  rack=r1,ssd\n");
    let alarm = "alarm scheduler_plugin since 2127-01-01T00:00:00Z: no answer\n";
    assert_eq!(output.stderr, alarm);
}

#[test]
fn labels_are_changed_as_by_kubectl() {
    let cluster = Cluster::logged_in_as("admin");
    cluster.admin("node label n1 old new");
    let printed = cluster.ok("admin node label n1 rack=r0 ssd old- rack=r1- new new-");
    assert_eq!(printed, "n1 has the labels rack=r1-,ssd\n");
}

#[test]
fn deadline_counts_forward_from_now() {
    let cluster = Cluster::logged_in_as("admin");
    cluster.advance(Timestamp::now().as_second().unsigned_abs() - NOW.0 / 1_000);
    for (text, hours) in [("now", 0), ("2h", 2), ("+2h", 2), ("now+1d", 24)] {
        let before = Timestamp::now();
        let node = cluster.json(&format!("admin node drain n1 --deadline {text}"));
        let deadline: Timestamp = node["drain_deadline"].as_str().unwrap().parse().unwrap();
        assert_eq!(deadline.duration_since(before).as_hours(), hours, "{text}");
    }
}

#[test]
fn reservation_options_replace_their_alternatives() {
    let cluster = reserved();
    cluster.admin("node label n1 rack=r1 ssd");
    let output = cluster.run("admin reservation create new -l rack=r1,ssd --duration 1h");
    let expected = json!({"selector": ["rack=r1", "ssd"], "duration_seconds": 3600,
        "all_nodes": false, "access": {"everyone": false}});
    assert_eq!(output.accepted(), expected);
    assert_contains(&output.stdout, "1 running attempt may not have ended");
    let set = |options| cluster.json(&format!("admin reservation set course {options}"));
    let mut expected = cluster.json("reservations")[1].take();
    expected["overlapping_attempts"] = json!(1);
    expected["access"]["users"] = json!(["bob"]);
    assert_eq!(set("--users bob"), expected);
    expected["all_nodes"] = json!(true);
    expected["nodes"] = json!([]);
    expected["ends_at"] = json!("2127-03-01T08:01:00.000Z");
    assert_eq!(set("--all-nodes --duration 1m"), expected);
}

#[test]
fn mistakes_change_nothing() {
    let cluster = reserved();
    let proposals = cluster.head.store.proposals();
    let reservation = |line| cluster.run(&format!("admin reservation {line}"));
    reservation("create course --all-nodes --duration 1h").assert_exit(9, &["already exists"]);
    reservation("create new --duration 1h").assert_exit(2, &["--all-nodes"]);
    reservation("create new --nodes n1").assert_exit(2, &["--duration"]);
    reservation("create new --nodes n1 --end soon").assert_exit(2, &["is not a time"]);
    reservation("create new --all-nodes --end 20:00").assert_exit(2, &["is ambiguous"]);
    reservation("create new --all-nodes --duration 60").assert_exit(2, &["has no unit"]);
    reservation("set new --duration 1h").assert_exit(3, &["no reservation new"]);
    reservation("rm course").assert_exit(2, &["--yes"]);
    let admin = |line| cluster.run(&format!("admin {line}"));
    admin("node drain n1 --deadline=-2h").assert_exit(2, &["is not a time"]);
    admin("node drain n1 --deadline 18:00").assert_exit(2, &["is ambiguous"]);
    admin("node drain n1 --deadline 10").assert_exit(2, &["is ambiguous"]);
    admin("node drain n1 --deadline 2020-01-01T08:00").assert_exit(2, &["--deadline now"]);
    admin("node label n1 =x").assert_exit(2, &["KEY=VALUE"]);
    admin("policy set --scheduler easy").assert_exit(2, &["--backfill-depth 1"]);
    admin("policy set --user-priority ada").assert_exit(2, &["ada:80"]);
    assert_eq!(cluster.head.store.proposals(), proposals);
}

#[test]
fn reservations_and_licenses_are_listed() {
    let cluster = reserved();
    cluster.ok("project members add lab admin");
    let expected = "\
RESERVATION  STATE     START                 END                   NODES  USABLE  FOR           \
DESCRIPTION
course       upcoming  2127-03-01T08:00:00Z  2127-03-01T12:00:00Z  n1     yes     projects lab
";
    assert_eq!(cluster.ok("reservations --utc"), expected);
    cluster.admin("policy set --license matlab:2");
    let expected = "LICENSE  TOTAL  USED  FREE\nmatlab       2     3     0\n";
    assert_eq!(cluster.ok("licenses"), expected);
}
