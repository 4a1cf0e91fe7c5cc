//! Explanations for pending jobs.

use serde_json::json;

use crate::cluster::{Cluster, task};
use crate::home::assert_contains;
use crate::proxy::Fault;

#[test]
fn unsatisfiable_job_is_cancelled_with_the_reason() {
    let cluster = Cluster::new();
    for (job, command) in [(1, "run"), (2, "submit --wait")] {
        let output = cluster.run(&format!("{command} --cpu 99 -- true"));
        let reason = format!("job {job} can never start: requests 99 cpu");
        output.assert_exit(125, &[&reason, "it was cancelled"]);
        assert_eq!(cluster.state_of(job), "cancelled");
    }
}

#[test]
fn pending_reason_is_printed_once() {
    let cluster = Cluster::new();
    let blocker = cluster.submit("--cpu 4");
    cluster.start(blocker);
    // The third check of the reason shows that goctl has handled the first two.
    let output = cluster.intercept("submit --wait -- true", |route, earlier| {
        if route == "GET /jobs/2" && earlier == 2 {
            cluster.exit(blocker, 0);
            cluster.complete(task(2, 0), 0);
        }
        Fault::None
    });
    output.assert_exit(0, &["pending: waiting for 1 cpu", "(see goctl why 2)"]);
    assert_eq!(output.stderr.matches("job 2 is pending").count(), 1);
}

#[test]
fn unknown_reason_codes_are_accepted() {
    let cluster = Cluster::new();
    cluster.submit("--cpu 99");
    let newer = Fault::alter(|job| job["reason_code"] = json!("Weather"));
    let output = cluster.run_with_faults("show 1", [newer]);
    assert_contains(output.success(), "reason     requests 99 cpu");
}

#[test]
fn submit_warns_about_unsatisfiable_jobs() {
    let cluster = Cluster::new();
    let output = cluster.run("submit --cpu 99 -- true");
    output.assert_exit(0, &["warning: job 1 can never start: requests 99 cpu"]);
    let quiet = cluster.run("submit -q --cpu 99 -- true");
    quiet.assert_output("2\n", "");
}

#[test]
fn time_limit_that_would_allow_backfill_is_named() {
    let cluster = Cluster::new();
    cluster.admin("policy set --weight-size 0");
    cluster.start(cluster.submit("--cpu 3 --time 1h"));
    cluster.submit("--cpu 4 --time 1h");
    let output = cluster.intercept("submit --wait -i debian:12 -- true", |route, earlier| {
        if route == "GET /jobs/3" && earlier == 2 {
            cluster.complete(task(3, 0), 0);
        }
        Fault::None
    });
    output.assert_exit(0, &["it would start now: goctl update 3 --time 1h"]);
}
