//! Jobs and tasks that are purged from the history do not hide the others.

use crate::cluster::{Cluster, task};
use crate::home::assert_contains;

/// A cluster whose job 1 and task 2_1 are purged, and whose task 2_2 is not.
fn purged() -> Cluster {
    let cluster = Cluster::new();
    cluster.complete(cluster.submit(""), 0);
    cluster.submit("--name kept --array 1-2");
    cluster.complete(task(2, 1), 0);
    cluster.runtime.block_on(cluster.head.store.purge());
    cluster.complete(task(2, 2), 0);
    cluster.set_logs("second\n", "");
    cluster
}

#[test]
fn ps_lists_the_other_jobs() {
    let output = purged().run("ps 1 2");
    output.assert_exit(3, &["job 1 has been purged"]);
    assert_contains(&output.stdout, "kept");
}

#[test]
fn logs_continue_with_the_next_task() {
    let cluster = purged();
    let log = [("stdout.log".into(), b"second\n".into())];
    *cluster.head.backend.files.files.lock().unwrap() = Ok(log.into());
    let output = cluster.run("logs --stdout 2_*");
    output.assert_exit(3, &["task 2_1: any attempts have been purged"]);
    assert_eq!(output.stdout, "second\n");
}

#[test]
fn eff_says_why_there_is_no_usage() {
    let output = purged().run("eff 2_1");
    output.assert_exit(1, &["no recorded usage: any attempts have been purged"]);
}
