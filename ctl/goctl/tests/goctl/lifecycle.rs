//! What commands say about tasks that are kept for debugging, or that may run twice.

use model::jobs::assignment::AttemptEvent;
use model::jobs::control::ControlEvent;

use crate::cluster::{Cluster, task};

#[test]
fn ps_shows_a_kept_task_as_failed() {
    let cluster = Cluster::new();
    cluster.submit("--debug --array 0-1");
    for index in 0..2 {
        cluster.start(task(1, index));
    }
    cluster.report(task(1, 1), AttemptEvent::Control(ControlEvent::Kept(3)));
    for (command, words) in [
        ("ps", ["RUNNING", "1 failed and kept"]),
        ("ps 1_0", ["RUNNING", "n1"]),
        ("ps 1_1", ["FAILED KEPT", "exit code 3"]),
    ] {
        let table = cluster.ok(command);
        assert!(words.iter().all(|word| table.contains(word)), "{table}");
    }
}

#[test]
fn sbatch_says_when_its_queue_may_run_the_script_twice() {
    let cluster = Cluster::new();
    cluster.admin("queue set default --auto-mem");
    cluster.admin("volume set data --path /srv/data --mount /data --rw");
    for (option, is_noted) in [
        ("", true),
        ("--parsable", true),
        ("--no-requeue", false),
        ("--mem=1G", false),
    ] {
        let job = "--container-image debian:12 --chdir /data --wrap true";
        let output = cluster.run(&format!("slurm sbatch {option} {job}"));
        assert_eq!(
            output.stderr.contains("may run twice"),
            is_noted,
            "{option}: {}",
            output.stderr
        );
        output.success();
    }
}
