//! The requests that a program receives.

use std::collections::BTreeMap;

use model::command::{DrainNode, LabelNode, RemoveNode, UpdateNodeStatus};
use model::nodes::NodeStatus;
use model::{Command, Millis};
use plugin::{Planner, Programs};
use serde_json::{Value, json};

use crate::fixture::{ANSWERING, Fixture, spec};

const TABLES: [&str; 4] = ["classes", "attempts", "nodes", "shares"];

/// Applies requests as a program does. Classes are keyed by their first job, because their ids
/// depend on the process.
fn rebuild(requests: &[Value]) -> [BTreeMap<String, Value>; 4] {
    TABLES.map(|name| {
        let mut table = BTreeMap::new();
        for (id, record) in requests.iter().flat_map(|it| it[name].as_object().unwrap()) {
            match record {
                Value::Null => assert!(table.remove(id).is_some(), "{name}: {id} is unknown"),
                _ => assert_ne!(
                    table.insert(id.clone(), record.clone()).as_ref(),
                    Some(record)
                ),
            }
        }
        let key = |id, record: &Value| record.get("first_job").map_or(id, Value::to_string);
        let records = table.into_iter();
        records.map(|(id, it)| (key(id, &it), it)).collect()
    })
}

#[test]
fn state_rebuilt_from_changes_equals_the_whole_state() {
    let (mut fixture, fresh) = (Fixture::new(ANSWERING), Fixture::new(ANSWERING));
    // Only the first process writes to the directory of `fixture`.
    let script = format!("[ -e requests ] && cd {}", fresh.dir.path().display());
    fixture.install(&format!("{script}\n{ANSWERING}"));
    let nodes = ["a", "b", "c"].map(|name| fixture.add_node(name, 8));
    let spare = fixture.add_node("spare", 1);
    for step in 0..24_u32 {
        (0..step % 4).for_each(|at| fixture.submit(spec((2 + (step + at) % 5).into())));
        fixture.submit(spec(1));
        let node = nodes[step as usize % 3];
        let (reason, deadline) = ((step % 2 == 0).then(|| "test".into()), None);
        match step {
            3 | 12 => drop(fixture.apply(Command::LabelNode(LabelNode {
                node,
                labels: [("step".into(), Some(step.to_string()))].into(),
            }))),
            4 | 7 => drop(fixture.apply(Command::DrainNode(DrainNode {
                node,
                reason,
                deadline,
            }))),
            // Empties the journal of changed nodes.
            9 => fixture.set_policy(|it| it.assumed_time_limit = Millis::seconds(7)),
            _ => {}
        }
        // Keeps room for a task, so that the program is asked.
        fixture.add_node(&format!("n{step}"), 1);
        let (state, now) = (fixture.simulation.state().clone(), fixture.simulation.now());
        fixture.run(Millis::seconds((10 + step % 3 * 20).into()));
        Planner::new(Programs::Any).plan(&state, &[].into(), now);
        let whole = fresh.requests().pop().unwrap();
        assert_eq!(rebuild(&fixture.requests()), rebuild(&[whole]), "{step}");
        fixture.advance(Millis::seconds(10));
        if step == 15 {
            let nodes = vec![(spare, NodeStatus::Down)];
            fixture.advance(Millis::seconds(60));
            fixture.apply(Command::UpdateNodeStatus(UpdateNodeStatus { nodes }));
            fixture.apply(Command::RemoveNode(RemoveNode { node: spare }));
        }
    }
    let requests = fixture.requests();
    assert_eq!((requests.len(), fixture.planner.failure()), (24, None));
    for name in ["classes", "attempts", "nodes"] {
        let mut records = requests.iter().flat_map(|it| it[name].as_object().unwrap());
        assert!(records.any(|(_, it)| it.is_null()), "{name}: no removal");
    }
}

#[test]
fn request_has_the_documented_form_and_then_only_changes() {
    let mut fixture = Fixture::new(ANSWERING);
    let node = fixture.add_node("one", 4).to_string();
    fixture.add_node("two", 4);
    fixture.submit(spec(1));
    fixture.run(Millis::seconds(60));
    (0..500).for_each(|_| fixture.submit(spec(1)));
    fixture.plan();
    fixture.plan();
    let requests = fixture.requests();
    let cpus =
        |count: u64| json!({"millicpus": count * 1000, "memory_bytes": count << 30, "gpus": 0});
    let class = json!({
        "owner": "ada", "project": "default", "queue": "default", "queue_priority": 50, "nice": 0,
        "resources": cpus(1), "nodes": 1, "exclusive": false, "image": "", "gpu_model": "",
        "constraints": [], "time_limit_ms": null, "jobs": 500, "first_job": 2,
        "first_job_tasks": 1, "waiting_since_ms": 1_000_000_000,
    });
    assert_eq!(requests[1]["classes"], json!({"1": class}));
    let attempt = json!({
        "owner": "ada", "project": "default", "queue": "default", "node": node,
        "resources": cpus(1), "since_ms": 1_000_000_000, "ends_at_ms": null, "stopping": false,
    });
    assert_eq!(requests[1]["attempts"], json!({"1_0#1": attempt}));
    let changed = json!({
        "name": "one", "schedulable": true, "runtime": "mock", "labels": {}, "gpu_models": [],
        "capacity": cpus(4), "free": cpus(3),
    });
    assert_eq!(requests[1]["nodes"], json!({node: changed}));
    let share = json!({"share": 1.0, "usage": 0.0, "factor": 1.0});
    assert_eq!(requests[0]["shares"], json!({"default/ada": share}));
    let unchanged = json!({
        "version": 1, "id": 3, "now_ms": 1_000_000_000,
        "classes": {}, "attempts": {}, "nodes": {}, "shares": {}, "rejected": [],
    });
    assert_eq!(requests[2], unchanged);
    assert!(!json!(requests).to_string().contains("private"));
}

#[test]
fn program_is_not_asked_while_nothing_can_start() {
    let mut fixture = Fixture::new(ANSWERING);
    fixture.add_node("one", 1);
    fixture.plan();
    (0..2).for_each(|_| fixture.submit(spec(1)));
    fixture.run(Millis::seconds(60));
    assert!(fixture.plan().is_empty());
    assert_eq!(fixture.requests().len(), 1);
}
