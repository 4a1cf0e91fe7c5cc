//! Suspending, requeuing and changing running jobs; signals and requests for more time.

use anyhow::ensure;
use tests::cluster::{Cluster, Layout, eventually};
use tests::live_cluster::LiveCluster;

use super::arrays::{submit, wait_for_states};
use crate::fixture::wait_state;

/// Prints lines until it receives SIGUSR2, from a process other than the first.
const COUNTER: &str = "trap 'exit 7' USR2; while :; do echo x; sleep 0.1; done & wait";

fn output_bytes(live: &LiveCluster, task: &str) -> anyhow::Result<usize> {
    Ok(live.cluster.goctl(&["logs", "--stdout", task])?.len())
}

fn wait_for_output(live: &LiveCluster, task: &str) -> anyhow::Result<()> {
    let before = eventually("the task has a log", || output_bytes(live, task).map(Some))?;
    eventually("the task prints", || {
        Ok((output_bytes(live, task)? > before + 4).then_some(()))
    })
}

pub(super) fn suspended_task_stands_still(live: &mut LiveCluster) -> anyhow::Result<()> {
    let id = submit(live, &["--array", "0-2", "--disk-limit", "10M"], COUNTER)?;
    let [job, running, resumed, cancelled] =
        ["", "_0", "_1", "_2"].map(|task| format!("{id}{task}"));
    wait_for_output(live, &cancelled)?;
    wait_for_states(live, id, "running 0-2")?;
    live.cluster.goctl(&["suspend", &format!("{id}_[1-2]")])?;
    wait_for_states(live, id, "running 0; suspended 1-2")?;
    let (listed, counts) = (live.cluster.goctl(&["ps"])?, "(1 running, 2 suspended");
    ensure!(listed.contains(counts), "{listed}");
    wait_for_output(live, &running)?;
    let before = output_bytes(live, &resumed)?;
    for node in ["worker-1", "head-1"] {
        live.cluster.kill(node)?;
        live.cluster.restart(node)?;
    }
    wait_for_output(live, &running)?;
    ensure!(
        output_bytes(live, &resumed)? == before,
        "it ran while suspended"
    );

    live.cluster.goctl(&["resume", &resumed])?;
    wait_for_output(live, &resumed)?;
    live.cluster
        .goctl(&["cancel", "--signal", "USR2", "--grace", "1m", &cancelled])?;
    wait_for_states(live, id, "running 0-1; cancelled 2")?;
    let task = live.cluster.goctl_json(&["show", &cancelled])?;
    ensure!(
        task["exit_code"] == 7 && task["suspended_seconds"].is_u64(),
        "{task:#}"
    );

    live.cluster.goctl(&["suspend", &resumed])?;
    wait_for_states(live, id, "running 0; suspended 1; cancelled 2")?;
    live.cluster.goctl(&["update", &job, "--time", "1s"])?;
    wait_for_states(live, id, "suspended 1; cancelled 2; timed_out 0")?;
    live.cluster.goctl(&["resume", &job])?;
    wait_for_states(live, id, "cancelled 2; timed_out 0-1")
}

fn check_control(mut live: LiveCluster) -> anyhow::Result<()> {
    live.cluster
        .goctl(&["admin", "policy", "set", "--max-extension", "1h"])?;
    let script = r#"trap 'echo 7200 > "$GO_EXTEND"' USR1; echo ready >&2
        until cat "$GO_EXTEND.granted" 2> /dev/null; do sleep 0.1; done"#;
    let extended = submit(&live, &["--time", "1h", "--signal", "USR1@600"], script)?;
    eventually("the job handles the signal", || {
        Ok((live.logs(extended, &["--stderr"])? == b"ready\n").then_some(()))
    })?;
    live.cluster
        .goctl(&["update", &extended.to_string(), "--time", "601"])?;
    let warned = submit(
        &live,
        &["--time", "600", "--signal", "USR1@599"],
        "exec sleep 600",
    )?;
    let script = r#"echo 30min > "$GO_EXTEND"; until cat "$GO_EXTEND.granted"; do sleep 0.1; done"#;
    let invalid = submit(&live, &[], script)?;
    let requeued = submit(&live, &[], "test $GO_ATTEMPT = 2 || sleep 600")?;
    live.wait_running(requeued)?;
    live.cluster.goctl(&["requeue", &requeued.to_string()])?;
    let job = live.wait_finished(requeued)?;
    ensure!(
        job["state"] == "succeeded" && job["attempts"][0]["state"] == "requeued",
        "{job:#}"
    );
    live.wait_finished(extended)?;
    ensure!(live.logs(extended, &["--stdout"])? == b"3600\n");
    live.wait_finished(invalid)?;
    ensure!(live.logs(invalid, &["--stdout"])? == b"0\n");
    live.wait_finished(warned)?;
    for (id, text) in [
        (extended, "time limit 1:10:01, extended from 10:01"),
        (warned, "ended by SIGUSR1, the warning of its time limit"),
    ] {
        let page = live.cluster.goctl(&["show", &id.to_string()])?;
        ensure!(page.contains(text), "{page}");
    }
    suspended_task_stands_still(&mut live)
}

#[test]
fn docker_controls_running_jobs() -> anyhow::Result<()> {
    check_control(LiveCluster::docker()?)
}

#[test]
fn process_controls_running_jobs() -> anyhow::Result<()> {
    check_control(LiveCluster::process()?)
}

/// Jobs of the mock runtime have no cgroup.
#[test]
fn job_that_cannot_be_frozen_keeps_running_and_says_why() -> anyhow::Result<()> {
    let cluster = Cluster::start(&Layout {
        heads: 1,
        workers: 1,
        runtime: "mock",
        extra_args: Vec::new(),
    })?;
    cluster.goctl(&[
        "submit", "--cpu", "0.1", "--mem", "8M", "--", "sleep", "600",
    ])?;
    wait_state(&cluster, 1, "running")?;
    ensure!(cluster.goctl(&["suspend", "1"])? == "job 1: suspending\n");
    let page = eventually("the failure is shown", || {
        Ok(Some(cluster.goctl(&["show", "1"])?).filter(|page| page.contains("not suspended")))
    })?;
    ensure!(
        page.contains("RUNNING") && page.contains("no cgroup"),
        "{page}"
    );
    Ok(())
}
