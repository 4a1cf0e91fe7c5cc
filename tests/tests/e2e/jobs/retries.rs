//! Retries by cause, and memory that grows.

use anyhow::ensure;
use tests::cluster::eventually;
use tests::live_cluster::LiveCluster;

use super::arrays::{exit_code, submit, wait_for_states};

/// Task 0 succeeds at once, task 1 at its second attempt, and task 2 needs more than 16 MiB. Task 3
/// fails with a code that is not retried.
const SCRIPT: &str = "case $GO_TASK_ID/$GO_ATTEMPT in 1/1) exit 75;; 3/1) exit 3;; \
    2/*) exec dd if=/dev/zero of=/dev/null bs=40M count=1;; esac";

fn check_retries(live: &LiveCluster) -> anyhow::Result<()> {
    let options = "--array 0-3 --mem 16M --retry 2:oom,exit=75 --retry-delay 1s --retry-mem 6x";
    let id = submit(live, &options.split(' ').collect::<Vec<_>>(), SCRIPT)?;
    ensure!(exit_code(live, &["wait", &id.to_string()])? == 3);
    wait_for_states(live, id, "succeeded 0-2; failed 3")?;
    for (task, expected) in [
        (1, ["#1 failed on ", ": exit code 75\n", "#2 succeeded on "]),
        (2, ["#1 out_of_memory on ", " with 16M: ", " with 96M\n"]),
    ] {
        let page = live.cluster.goctl(&["show", &format!("{id}_{task}")])?;
        ensure!(expected.iter().all(|text| page.contains(text)), "{page}");
    }
    Ok(())
}

#[test]
fn docker_retries_tasks_by_cause() -> anyhow::Result<()> {
    check_retries(&LiveCluster::docker()?)
}

#[test]
fn process_retries_tasks_by_cause() -> anyhow::Result<()> {
    check_retries(&LiveCluster::process()?)
}

#[test]
fn job_is_cancelled_in_its_backoff_and_runs_again_without_retries() -> anyhow::Result<()> {
    let live = LiveCluster::process()?;
    let options = "--retry 3 --retry-delay 1h --retry-mem 2x --begin +0s --idempotency-key once";
    let options: Vec<&str> = options.split(' ').collect();
    let options = [&options[..], &["--name", "flaky"]].concat();
    let id = submit(&live, &options, "exit 75")?;
    ensure!(submit(&live, &options, "exit 75")? == id);
    eventually("the job waits for its retry", || {
        Ok((live.show(id)?["reason_code"] == "Backoff").then_some(()))
    })?;
    ensure!(live.cluster.goctl(&["cancel", "1"])? == "job 1: cancelled\n");
    let page = live.cluster.goctl(&["show", "1"])?;
    ensure!(
        page.contains("1_0#1 failed on worker-1: exit code 75"),
        "{page}"
    );

    ensure!(exit_code(&live, &["rerun", "--wait", "--retry", "0", "1"])? == 75);
    let spec = &live.show(2)?["spec"];
    ensure!(
        spec["retry"].is_null() && spec["requeue"] == false,
        "{spec}"
    );
    Ok(())
}
