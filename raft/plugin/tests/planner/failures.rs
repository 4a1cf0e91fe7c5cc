//! Each failure gives the plan of the fallback in the same pass. Restarts do not delay passes.

use std::time::{Duration, Instant};

use model::scheduling::policy::PolicyKind;
use model::{Millis, NodeId};

use crate::answers::placements;
use crate::fixture::{ANSWERING, Fixture, LONG, spec, wait_until};

const SHORT: Millis = Millis(50);

#[track_caller]
fn assert_fallback(mut fixture: Fixture, expected: &str) {
    assert_eq!(fixture.planned_jobs().first(), Some(&1), "{expected}");
    fixture.assert_failure(expected);
}

#[test]
fn broken_programs_fall_back() {
    let cases = [
        ("read l; echo oops >&2; exit 3", "with: oops"),
        (
            "read l; exec >&-; sleep 100",
            "closed its standard input or output",
        ),
        (
            "read l; echo hello; read l",
            "invalid answer: `hello`: expected value",
        ),
        ("read l; echo 7; read l", "expected a JSON object"),
        (
            r#"read l; echo '{"id":2,"order":[]}'; read l"#,
            "it has the id 2",
        ),
        ("cat /dev/zero", "longer than 4194304 bytes"),
        (r"read l; printf '\377\033[2J\n'; read l", "invalid answer"),
        (
            r"head -c 999999 /dev/zero | tr '\0' '\377' >&2; echo end >&2",
            "\u{fffd}end",
        ),
    ];
    for (script, expected) in cases {
        assert_fallback(Fixture::with_job(script), expected);
    }
}

#[test]
fn invalid_answers_fall_back() {
    let node = Fixture::new(ANSWERING).add_node("one", 4);
    let cases = [
        (r#""order":["9"]"#.into(), r#"no class with the id "9""#),
        (
            r#""order":["1","1"]"#.into(),
            "class 1 is in the order twice",
        ),
        (r#""order":[1]"#.into(), "expected a string"),
        (r#""order":null"#.into(), "either `order` or `placements`"),
        (r#""order":[],"placements":[]"#.into(), "either `order`"),
        (r#""ordre":[]"#.into(), "unknown field `ordre`"),
        (format!(r#""{}":1"#, "x".repeat(9999)), "unknown field"),
        (placements(&[]), "although one could: the cluster is idle"),
        (placements(&[(9, &[node])]), "no class with the id"),
        (placements(&[(1, &[NodeId(99)])]), "no node with the id"),
        (placements(&[(1, &[])]), "needs 1 different nodes"),
        (placements(&[(1, &[node, node])]), "needs 1 different nodes"),
        (
            placements(&[(1, &[node][..]); 5]),
            "exceed what is free on one",
        ),
    ];
    for (answer, expected) in cases {
        let fixture = Fixture::with_job(ANSWERING);
        fixture.answer(&answer);
        assert_fallback(fixture, expected);
    }
}

#[test]
fn time_out_covers_writing_and_reading() {
    // A request with 400 classes does not fit in a pipe.
    let cases = [
        (0, "sleep 100", "within 50 ms (does it flush"),
        (0, "yes >&2", "did not answer within 50 ms"),
        (400, "sleep 100", "did not read its request within 50 ms"),
    ];
    for (classes, script, expected) in cases {
        let mut fixture = Fixture::with_job(script);
        (0..classes).for_each(|at| fixture.submit(spec(5 + at)));
        fixture.set_policy(|policy| policy.plugin_timeout = SHORT);
        assert_fallback(fixture, expected);
    }
}

#[test]
fn exit_is_noticed_without_jobs_and_forgotten_with_the_policy() {
    for (script, expected) in [("exit 3", "exited with code 3"), ("kill -9 $$", "signal 9")] {
        let mut fixture = Fixture::new(script);
        wait_until(|| fixture.plan().is_empty() && fixture.planner.failure().is_some());
        fixture.assert_failure(expected);
        fixture.set_policy(|policy| policy.kind = PolicyKind::Fifo);
        fixture.plan();
        assert_eq!(fixture.planner.failure(), None);
    }
}

#[test]
fn hanging_program_delays_only_one_pass() {
    for first_answer in ["", r#"read -r line; echo '{"id":1,"order":[]}';"#] {
        let mut fixture = Fixture::with_job("sleep 100");
        fixture.set_policy(|policy| policy.plugin_timeout = SHORT);
        fixture.plan();
        fixture.install(&format!("{first_answer} read l; touch asked; sleep 100"));
        fixture.set_policy(|policy| policy.plugin_timeout = LONG);
        fixture.advance(Millis::seconds(1));
        let started = Instant::now();
        wait_until(|| {
            assert_eq!(fixture.planned_jobs(), [1]);
            fixture.file("asked").exists()
        });
        assert!(started.elapsed() < Duration::from_millis(LONG.0));
        fixture.assert_failure("did not answer within 50 ms");
    }
}

#[test]
fn restart_delay_doubles_and_a_working_program_recovers() {
    let mut fixture = Fixture::with_job(ANSWERING);
    fixture.submit(spec(2));
    for delay in [1000, 2000, 4000] {
        fixture.answer(r#""order":["9"]"#);
        assert_eq!(fixture.planned_jobs().len(), 2);
        fixture.assert_failure("no class");
        fixture.answer(r#""order":["2","1"]"#);
        fixture.advance(Millis(delay - 1));
        // A start would now fail, with another message.
        std::fs::remove_file(fixture.file("policy")).unwrap();
        fixture.plan();
        fixture.assert_failure("no class");
        fixture.install(ANSWERING);
        fixture.advance(Millis(1));
        wait_until(|| fixture.planned_jobs().len() == 2 && fixture.planner.failure().is_none());
        assert_eq!(fixture.planned_jobs(), [2, 1]);
    }
}
