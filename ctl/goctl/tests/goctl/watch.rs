//! `watch` without a terminal.

use model::JobId;
use model::jobs::assignment::AttemptEvent;
use model::jobs::control::ControlEvent;
use model::store::ReplicatedStore;

use crate::cluster::{Cluster, task};
use crate::proxy::Fault;

#[test]
fn array_is_polled_until_it_ends_with_its_exit_code() {
    let cluster = Cluster::new();
    cluster.submit("--array 1-10 --mem 1G");
    (1..=4).for_each(|index| cluster.complete(task(1, index), 0));
    (5..=10).for_each(|index| cluster.start(task(1, index)));
    let output = cluster.intercept("watch 1", |_, earlier| {
        if earlier == 2 {
            (5..=10).for_each(|index| cluster.exit(task(1, index), 3));
        }
        Fault::None
    });
    output.assert_exit(3, &["40% 4 done, 6 running", "100% 4 done, 6 failed"]);
    assert_eq!(output.stderr.lines().count(), 3, "{}", output.stderr);
}

#[test]
fn many_jobs_are_one_row_and_are_read_from_the_list() {
    let cluster = Cluster::new();
    cluster.submit_many(100);
    let output = cluster.intercept("watch", |route, earlier| {
        match (route, earlier) {
            ("GET /jobs", 0) => (1..=100).for_each(|job| cluster.start(task(job, 0))),
            ("GET /jobs", 1) => cluster.exit(task(1, 0), 3),
            ("GET /jobs", _) => {
                (2..=100).for_each(|job| cluster.exit(task(job, 0), 0));
                cluster.run_as("alice", "submit -- unrelated").success();
            }
            _ => {}
        }
        Fault::None
    });
    let steps = ["100 jobs: 1% 1 failed, 99 running", "99 done, 1 failed"];
    output.assert_exit(10, &steps);
    assert_eq!(output.stderr.lines().count(), 4, "{}", output.stderr);
    assert_eq!(output.requests.len(), 3 + 100);
}

#[test]
fn suspension_of_tasks_is_shown_when_it_begins_and_ends() {
    let cluster = Cluster::new();
    cluster.submit("--array 1-2");
    (1..=2).for_each(|index| cluster.start(task(1, index)));
    cluster.run_as("op", "suspend 1").success();
    for index in 1..=2 {
        let state = cluster.head.store.read();
        let attempt = state.job(JobId(1)).unwrap().tasks[&index]
            .attempt()
            .unwrap();
        let frozen = ControlEvent::Frozen(attempt.control.as_ref().unwrap().revision);
        cluster.report(task(1, index), AttemptEvent::Control(frozen));
    }
    let output = cluster.intercept("watch 1", |_, earlier| {
        match earlier {
            0 => {}
            1 => cluster.run_as("op", "resume 1").assert_exit(0, &[]),
            _ => (1..=2).for_each(|index| cluster.exit(task(1, index), 0)),
        }
        Fault::None
    });
    output.assert_exit(0, &["0% 2 suspended\n", "0% 2 running\n", "100% 2 done\n"]);
}
