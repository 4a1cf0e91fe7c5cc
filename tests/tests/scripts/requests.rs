//! Every request in every state, for a plain job, a task of an array and a gang.
//!
//! The simulation's invariants check the effect of each accepted request, up to the end of the
//! attempt. The table says which are accepted, and the cause of each refusal.

use std::collections::BTreeSet;
use std::fmt::Write;

use api_types::jobs::JobState;

const TABLE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/scripts/requests.txt");
/// The options of the job, its placement, and how a request names it.
const SHAPES: [[&str; 4]; 3] = [
    ["job", "", "1_0@n1", "1"],
    ["task", "array=0-1", "1_0@n1", "1 tasks=0"],
    ["gang", "nodes=2", "1_0@n1 1_1@n2", "1"],
];
/// The commands that lead to each state. `EACH` is a report for each task on a node.
const STATES: [(&str, &str); 14] = [
    ("pending", ""),
    (
        "pending/requeued",
        "RUN;requeue IT;EACH finished ID cancelled",
    ),
    ("held", "update 1 hold=yes"),
    ("starting", "PLACE"),
    ("running", "RUN"),
    ("running/suspending", "RUN;suspend IT"),
    ("running/at-limit", "RUN;clock 1h"),
    ("suspended", "RUN;suspend IT;EACH frozen ID"),
    ("stopping/cancelled", "RUN;cancel IT"),
    ("stopping/requeued", "RUN;requeue IT"),
    (
        "stopping/preempted",
        "RUN;drain n1 repair deadline=0s;preempt 1_0#1",
    ),
    ("stopping/at-limit", "RUN;clock 1h;EACH timed-out ID 1h"),
    ("unknown", "RUN;node-status n1:down"),
    ("finished", "RUN;EACH finished ID succeeded code=0"),
];
const REQUESTS: [(&str, &str); 9] = [
    ("cancel", "cancel IT"),
    ("signal", "cancel IT signal=INT"),
    ("suspend", "suspend IT"),
    ("resume", "resume IT"),
    ("hold", "update 1 hold=yes"),
    ("release", "update 1 hold=no"),
    ("requeue", "requeue IT"),
    ("own requeue", "requeue IT from=1_0"),
    ("update", "update 1 time=2h"),
];

/// The reply to the request, and the outcome of the first attempt if its node then reports this.
fn run([_, options, placement, name]: [&str; 4], state: &str, request: &str, exit: &str) -> String {
    let setup = format!("cluster;node n1;node n2;submit {options} time=1h;{state}");
    let setup = setup
        .replace("RUN", "PLACE;EACH running ID")
        .replace("PLACE", &format!("place {placement}"));
    let mut script = String::new();
    for command in setup.split(';').filter(|command| !command.is_empty()) {
        let Some(report) = command.strip_prefix("EACH ") else {
            writeln!(script, "quietly {command}").unwrap();
            continue;
        };
        for task in placement.split(' ') {
            writeln!(
                script,
                "quietly {}",
                report.replace("ID", &task[..3].replace('_', " task="))
            )
            .unwrap();
        }
    }
    writeln!(script, "{request}").unwrap();
    if setup.contains("place") && !setup.contains("finished") {
        writeln!(script, "finished 1 {exit}").unwrap();
    }
    let script = script.replace("IT", name) + "----\n";
    let (trace, _) =
        tests::datadriven::run(&script).unwrap_or_else(|error| panic!("{script}{error:#}"));
    let trace = trace.split_once("----\n").unwrap().1;
    let reply = trace.lines().next().unwrap().split_once(" 1 ").unwrap().1;
    let end = trace
        .lines()
        .find(|line| line.contains("1_0#1 of ada finished"));
    let end = end.map(|line| format!(" -> {}", line.rsplit_once(": ").unwrap().1));
    format!("{reply}{}", end.unwrap_or_default())
}

#[test]
fn each_request_has_its_effect_or_a_cause_in_each_state() {
    let known = BTreeSet::from(STATES.map(|(name, _)| name.split('/').next().unwrap()));
    for state in JobState::ALL
        .into_iter()
        .filter(|state| !state.is_finished())
    {
        assert!(known.contains(state.as_str()), "{state:?} has no rows");
    }
    let mut table = String::new();
    for (state, setup) in STATES {
        writeln!(table, "{state}").unwrap();
        let exit = match state {
            _ if state.ends_with("at-limit") => "timed_out",
            _ if state.starts_with("stopping") => "cancelled",
            _ => "succeeded code=0",
        };
        for (name, request) in REQUESTS {
            let results = SHAPES.map(|shape| (shape[0], run(shape, setup, request, exit)));
            for equal in results.chunk_by(|one, other| one.1 == other.1) {
                let shapes = Vec::from_iter(equal.iter().map(|(shape, _)| *shape)).join(",");
                writeln!(table, "  {name:12} {shapes:14} {}", equal[0].1).unwrap();
            }
        }
    }
    if std::env::var_os("UPDATE").is_some_and(|value| value == "1") {
        std::fs::write(TABLE, &table).unwrap();
    }
    let expected = std::fs::read_to_string(TABLE).unwrap();
    assert_eq!(
        table
            .lines()
            .zip(expected.lines())
            .find(|(own, other)| own != other),
        None
    );
    assert_eq!(table.len(), expected.len(), "a pair is missing");
}
