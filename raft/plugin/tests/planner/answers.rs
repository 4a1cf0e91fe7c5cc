//! What becomes of valid answers.

use std::sync::Arc;

use model::jobs::spec::JobSpec;
use model::scheduling::placement::PlacementSpec;
use model::{Millis, NodeId};

use crate::fixture::{ANSWERING, Fixture, spec};

pub(crate) fn placements(list: &[(u32, &[NodeId])]) -> String {
    let placements = list.iter().map(|(class, nodes)| {
        let nodes: Vec<_> = nodes.iter().map(NodeId::to_string).collect();
        serde_json::json!({"class": class.to_string(), "nodes": nodes})
    });
    format!(
        r#""placements":{}"#,
        serde_json::Value::from_iter(placements)
    )
}

#[test]
fn classes_start_in_the_order_of_the_answer_and_unlisted_ones_last() {
    let mut fixture = Fixture::new(ANSWERING);
    fixture.add_node("one", 16);
    for cpus in [1, 2, 3, 4, 3] {
        fixture.submit(spec(cpus));
    }
    fixture.answer(r#""order":["3","2"]"#);
    assert_eq!(fixture.planned_jobs(), [3, 5, 2, 1, 4]);
}

#[test]
fn only_the_placements_of_the_answer_are_planned() {
    let mut fixture = Fixture::with_job(ANSWERING);
    let large = fixture.add_node("large", 16);
    (0..3).for_each(|_| fixture.submit(spec(2)));
    fixture.answer(&placements(&[(2, &[large]), (2, &[large])]));
    let plan = fixture.plan();
    let placed = plan.placements.iter().map(|it| (it.task.job.0, it.node));
    assert_eq!(placed.collect::<Vec<_>>(), [(2, large), (3, large)]);
}

#[test]
fn skipped_placement_is_reported_with_the_next_request() {
    let mut fixture = Fixture::with_job(ANSWERING);
    let node = fixture.add_node("two", 4);
    let placement = PlacementSpec {
        required: vec!["ssd".parse().unwrap()],
        ..PlacementSpec::default()
    };
    fixture.submit(JobSpec {
        placement: Some(Arc::new(placement)),
        ..spec(2)
    });
    fixture.answer(&placements(&[(2, &[node])]));
    assert!(fixture.plan().is_empty());
    fixture.advance(Millis::seconds(59));
    assert!(fixture.plan().is_empty());
    let expected = serde_json::json!([{
        "class": "2",
        "nodes": [node.to_string()],
        "reason": "node two: no match for the constraint ssd",
    }]);
    assert_eq!(fixture.requests()[1]["rejected"], expected);
    // After its time-out, a program that does not learn keeps the cluster idle no longer.
    fixture.advance(Millis::seconds(1));
    assert_eq!(fixture.planned_jobs(), [1]);
    fixture.assert_failure("starts no job although one could: node two: no match");
}

#[test]
fn program_may_wait_for_attempts_to_end_until_max_wait() {
    let mut fixture = Fixture::with_job(ANSWERING);
    fixture.set_policy(|policy| policy.max_wait = Millis::seconds(100));
    fixture.run(Millis::seconds(1000));
    fixture.submit(spec(1));
    fixture.run(Millis::seconds(50));
    fixture.submit(spec(1));
    fixture.answer(&placements(&[]));
    // The second job ends after the first of these, which counts as progress.
    for seconds in [0, 99, 99] {
        fixture.advance(Millis::seconds(seconds));
        assert!(fixture.plan().is_empty());
    }
    fixture.advance(Millis::seconds(1));
    assert_eq!(fixture.planned_jobs(), [3]);
    fixture.assert_failure("nothing has started or ended for max_wait");
}
