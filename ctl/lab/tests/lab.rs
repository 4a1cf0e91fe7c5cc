//! Replays traces whose schedules are worked out by hand, and holds the accuracy of estimates.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::num::NonZeroUsize;

use lab::{Cluster, Error, History, Policy, ReadOptions, Schedule, Shape, Summary, Trace};
use serde_json::{Value, json};

fn shape(nodes: u32, cpus: u64) -> Shape {
    Shape {
        nodes,
        millicpus: cpus * 1000,
        memory_bytes: 64 << 30,
    }
}

fn parse(text: &str, shape: Shape) -> Result<Trace, Error> {
    let options = ReadOptions {
        shape,
        every: NonZeroUsize::MIN,
        jobs_max: usize::MAX,
        seed: 1,
    };
    Trace::parse(text, &options)
}

/// Lines from submit time, run time, processors and requested time.
fn swf(jobs: &[[i32; 4]]) -> String {
    let line = |[at, run, cpus, limit]: &[i32; 4]| {
        format!("1 {at}.0 0 {run} {cpus} -1 -1 -1 {limit} -1 1 7 -1 -1 -1 -1 -1 -1\n")
    };
    jobs.iter().map(line).collect()
}

fn policy(text: &str, cluster: &Cluster) -> Result<Policy, String> {
    Policy::parse(text, cluster, |text| {
        text.parse().map_err(|_| "no time".into())
    })
}

fn replay(trace: &Trace, cluster: &Cluster, name: &str, estimates: usize) -> Schedule {
    lab::replay(trace, cluster, &policy(name, cluster).unwrap(), estimates).unwrap()
}

fn summary(trace: &Trace, cluster: &Cluster, name: &str, estimates: usize) -> Summary {
    Summary::of(&replay(trace, cluster, name, estimates), trace, cluster)
}

#[test]
fn easy_lets_only_the_short_job_pass_a_gang_and_depth_0_lets_both() {
    let jobs = [
        [0, 100, 2, 100],
        [10, 50, 4, 50],
        [20, 200, 2, 200],
        [30, 40, 2, 60],
    ];
    let (trace, cluster) = (parse(&swf(&jobs), shape(2, 2)).unwrap(), shape(2, 2).into());
    assert_eq!((trace.job_count(), trace.task_count()), (4, 5));
    // The jobs start at 0, 100, 150 and 30.
    let easy = summary(&trace, &cluster, "easy", 0);
    assert_eq!(easy.wait_mean_seconds, (90.0 + 130.0) / 4.0);
    assert_eq!(
        (easy.wait_median_seconds, easy.wait_p95_seconds),
        (0.0, 130.0)
    );
    assert_eq!(
        (easy.widest_wait_max_seconds, easy.makespan_seconds),
        (90.0, 350.0)
    );
    assert!((easy.bounded_slowdown - (1.0 + 2.8 + 1.65 + 1.0) / 4.0).abs() < 1e-9);
    assert_eq!(easy.utilisation, 0.5);
    // They start at 0, 220, 20 and 100.
    let greedy = summary(&trace, &cluster, "fifo:backfill_depth=0", 0);
    assert_eq!(greedy.wait_mean_seconds, (210.0 + 70.0) / 4.0);
    assert_eq!(greedy.widest_wait_max_seconds, 210.0);
}

#[test]
fn fairness_is_the_index_of_the_slowdowns_of_users() {
    let other_user = swf(&[[0, 50, 1, 100]]).replace(" 7 ", " 8 ");
    let trace = parse(&(swf(&[[0, 100, 1, 100]]) + &other_user), shape(1, 1)).unwrap();
    let summary = summary(&trace, &shape(1, 1).into(), "fifo", 0);
    // The slowdowns are 1 and 3.
    assert_eq!((summary.fairness, summary.utilisation), (0.8, 1.0));
}

#[test]
fn jobs_that_cannot_run_are_counted() {
    let jobs = swf(&[[0, 500, 1, 60], [0, -1, 1, 60], [0, 5, 9, 60]]);
    let trace = parse(&format!("; Version: 2\n\n{jobs}"), shape(2, 4)).unwrap();
    assert_eq!(trace.skipped.values().sum::<usize>(), 1);
    let summary = summary(&trace, &shape(2, 4).into(), "multifactor", 0);
    assert_eq!((summary.jobs, summary.jobs_never_ran), (1, 1));
    assert_eq!(summary.makespan_seconds, 60.0, "it ends at its time limit");
}

#[test]
fn spar_tasks_are_arrays_that_follow_their_parents() {
    let text = "0,j_1,J3_1_2,5,100.0,0.3,1\n0,j_1,M1,10,100.0,0.3,4\n0,j_1,R2_1,20,50.0,0.3,4\n";
    let trace = parse(text, shape(1, 2)).unwrap();
    let summary = summary(&trace, &shape(1, 2).into(), "fifo", 0);
    assert_eq!(summary.makespan_seconds, 2.0 * 10.0 + 20.0 + 5.0);
    // Half of the tasks of M1 wait for 10 seconds. Waiting for a parent does not count.
    assert_eq!(
        (summary.wait_max_seconds, summary.wait_median_seconds),
        (5.0, 0.0)
    );
}

#[test]
fn errors_name_line_and_field() {
    let good = swf(&[[0, 5, 1, 60]]);
    let cases = [
        (
            format!(";\n{good}1 2 3"),
            "line 3: 3 fields, but the Standard",
        ),
        (
            good.replace(" 60 ", " NaN "),
            "line 1: field 9 (requested time): \"NaN\"",
        ),
        (swf(&[[-1, 5, 1, 60]]), "line 1: field 2 (submit time)"),
        ("0,j,M1,5,50,1,0".into(), "line 1: field 7 (instances)"),
        (
            "0,j,M1,5,50,1,1\n0,j,R2_2,5,50,1,1".into(),
            "line 2: field 3 (task)",
        ),
    ];
    for (text, expected) in cases {
        let error = parse(&text, shape(1, 1)).unwrap_err().to_string();
        assert!(error.starts_with(expected), "{error}");
    }
    let cases = [
        ("lifo", "or easy"),
        ("fifo:depth=1", "depth: not a setting"),
        ("easy:backfill_depth=9999", "at most 1000"),
        ("fifo:age=5000", "age: this policy has no weights"),
    ];
    for (text, expected) in cases {
        let error = policy(text, &Cluster::default()).unwrap_err();
        assert!(error.contains(expected), "{error}");
    }
}

#[test]
fn failing_program_is_an_error() {
    let (trace, cluster) = (lab::synthetic(&shape(1, 4), 3, 1.0, 1), shape(1, 4).into());
    let policy = policy("exec:/bin/false:backfill_depth=1", &cluster).unwrap();
    let result = lab::replay(&trace, &cluster, &policy, 0);
    assert!(matches!(result, Err(Error::Policy { .. })), "{result:?}");
}

#[test]
fn same_seed_gives_the_same_schedule_with_and_without_estimates() {
    let cluster = shape(2, 4).into();
    let plots = |seed, estimates| {
        let trace = lab::synthetic(&shape(2, 4), 16, 1.0, seed);
        let schedule = replay(&trace, &cluster, "multifactor", estimates);
        lab::plots(&[schedule], &cluster).unwrap()
    };
    let first = plots(1, 0);
    assert!(first == plots(1, 3) && first != plots(2, 0));
}

fn finished(id: u64, [submitted, start, end]: [u32; 3], more: &Value) -> api_types::jobs::Job {
    let time = |second| format!("2026-01-01T00:00:{second:02}Z");
    let mut job = json!({
        "id": id, "name": "x", "tags": [], "owner": "ada", "project": "lab", "queue": "short",
        "state": "succeeded", "image": "", "cpu": 1.0, "memory_bytes": 1 << 30,
        "oom_killed": false, "submitted_at": time(submitted), "finished_at": time(end), "spec": {},
        "attempts": [{"id": "x", "number": 1, "node": "n", "state": "succeeded",
            "oom_killed": false, "memory_bytes": 1 << 30,
            "assigned_at": time(start), "finished_at": time(end)}],
    });
    let fields = more.as_object().unwrap().clone();
    job.as_object_mut().unwrap().extend(fields);
    serde_json::from_value(job).unwrap()
}

#[test]
fn history_is_replayed_beside_what_was_recorded() {
    let states = json!([{"state": "succeeded", "count": 64, "indices": "1-64"}]);
    let array = finished(
        1,
        [0, 4, 14],
        &json!({"array": {"count": 64, "states": states}}),
    );
    let tasks = History::sampled_tasks(&array);
    assert_eq!((tasks.len(), tasks[1]), (32, 3));
    let mut history = History::default();
    history.add(&array, &vec![finished(1, [0, 4, 14], &json!({})); 32]);
    history.add(&finished(2, [1, 16, 19], &json!({"parents": [1]})), &[]);
    history.add(&finished(3, [1, 2, 2], &json!({"attempts": []})), &[]);
    let ((trace, recorded), cluster) = (history.finish(), shape(1, 32).into());
    assert_eq!((trace.task_count(), trace.skipped.len()), (65, 1));
    let recorded = Summary::of(&recorded, &trace, &cluster);
    assert_eq!(
        (recorded.wait_mean_seconds, recorded.makespan_seconds),
        (3.0, 19.0)
    );
    let replayed = summary(&trace, &cluster, "fifo", 0);
    assert_eq!(
        (replayed.wait_mean_seconds, replayed.makespan_seconds),
        (2.5, 23.0)
    );
}

/// Holds the level that was reached; docs/src/concepts/scheduling-lab.md has the larger figures.
#[test]
fn estimated_starts_are_as_good_as_they_were() {
    let (trace, cluster) = (lab::synthetic(&shape(1, 4), 80, 0.7, 1), shape(1, 4).into());
    let waited = summary(&trace, &cluster, "fifo", 30)
        .estimates
        .unwrap()
        .waited;
    assert!(
        waited.jobs >= 15 && waited.missing + waited.open_ranges == 0,
        "{waited:?}"
    );
    assert!(waited.median_error.unwrap() <= 0.4, "{waited:?}");
    assert!(waited.inside_range.unwrap() >= 0.9, "{waited:?}");
    assert!(waited.median_range_width.unwrap() <= 4.0, "{waited:?}");
}

#[test]
fn automatic_memory_shortens_a_workflow_and_reruns_only_on_a_full_node() {
    let row =
        |peak| format!("STAR (a, b)\tCOMPLETED\t2026-01-01 10:00:00.000\t1m 40s\t32 GB\t{peak}\n");
    let text = format!(
        "name\tstatus\tsubmit\trealtime\tmemory\tpeak_rss\n{}{}{}",
        row("4 GB").repeat(12),
        row("30.5 GB"),
        row("4294967296").repeat(27)
    );
    for (cpus, reruns) in [(32, 1.0), (4, 0.0)] {
        let trace = parse(&text, shape(1, cpus)).unwrap();
        let [fixed, auto] =
            ["fifo", "fifo:mem=auto"].map(|name| summary(&trace, &shape(1, cpus).into(), name, 0));
        assert!((fixed.memory_gib_hours - 40.0 * 32.0 / 36.0).abs() < 1e-9);
        assert_eq!((auto.jobs, auto.run_twice), (40, reruns / 40.0));
        assert!(
            auto.memory_gib_hours < fixed.memory_gib_hours
                && auto.wait_mean_seconds < fixed.wait_mean_seconds
        );
    }
    let error = parse(&text.replace("memory", "vmem"), shape(1, 1)).unwrap_err();
    assert!(error.to_string().contains("no column memory"));
}

#[test]
fn added_nodes_shorten_the_waits() {
    let trace = parse(&swf(&[[0, 100, 2, 100]; 4]), shape(1, 2)).unwrap();
    let cluster = Cluster::from(shape(1, 2));
    let add = |text| cluster.with_nodes(text, |_| Err("no size".into()));
    for (text, wait) in [("1", 50.0), ("1:cpu=6", 0.0), ("3:gpus=2", 0.0)] {
        let found = summary(&trace, &add(text).unwrap(), "fifo", 0);
        assert_eq!((found.wait_mean_seconds, found.utilisation), (wait, 1.0));
    }
    for text in ["0", "2:node9", "2:cpu=0", "2:disk=1"] {
        assert!(add(text).is_err(), "{text}");
    }
}
