//! An engine that responds but starts no containers. Its node is always empty, so the scheduler
//! would prefer it, and one job after the other would fail there.

use anyhow::{Context, ensure};
use serde_json::Value;
use tests::cluster::eventually;
use tests::dockerd::{Dockerd, DockerdOptions};
use tests::live_cluster::{LiveCluster, shared_engine};

use super::fixture::{attempts, node, submit, wait_single_attempt};

/// The node with the faulty engine. It joined first, so it is preferred among equals.
const FAULTY: &str = "worker-1";
const HEALTHY: &str = "worker-2";
/// The engine's error.
const ERROR: &str = "/runtime: no such file or directory";
/// Jobs submitted while the engine is faulty.
const JOBS: usize = 4;

#[test]
fn node_with_faulty_engine_gets_no_jobs() -> anyhow::Result<()> {
    let engine = Dockerd::start(DockerdOptions::default())?;
    let mut live = LiveCluster::on(&shared_engine()?, 2)?;
    move_to(&mut live, &engine.socket())?;
    let first = submit(&live, &[], "true")?;
    let first = wait_single_attempt(&live, first, "succeeded", 0)?;
    ensure!(
        first["node"] == FAULTY,
        "the job was placed on another node: {first:#}"
    );

    // A failure caused by the job itself does not count against the node.
    let failing = submit(&live, &["-e", "FAIL_CREATE=1"], "true")?;
    let failing = eventually("the failing job is retried elsewhere", || {
        let job = live.show(failing)?;
        let tried = attempts(&job)?
            .iter()
            .any(|attempt| attempt["state"] == "system_error");
        Ok(tried.then_some(failing))
    })?;
    ensure!(node(&live, FAULTY)?["status"] == "ready");
    live.cluster.goctl(&["cancel", &failing.to_string()])?;

    engine.hide_runtime(true)?;
    let mut failed_there = 0;
    for _ in 0..JOBS {
        // This job must not run twice, but it is retried because it has not started.
        let job = submit(&live, &["--no-requeue"], "echo done")?;
        let job = live.wait_finished(job)?;
        ensure!(job["state"] == "succeeded", "{job:#}");
        let tried = attempts(&job)?;
        failed_there += tried
            .iter()
            .filter(|attempt| attempt["node"] == FAULTY)
            .count();
        ensure!(
            tried.last().context("no attempt")?["node"] == HEALTHY,
            "{job:#}"
        );
    }
    ensure!(
        failed_there == 1,
        "{failed_there} attempts on the faulty node"
    );
    let unhealthy = node(&live, FAULTY)?;
    ensure!(unhealthy["status"] == "not_ready", "{unhealthy:#}");
    let condition = unhealthy["status_reason"].as_str().unwrap_or_default();
    ensure!(condition.contains(ERROR), "{condition}");
    let table = live.cluster.goctl(&["nodes"])?;
    ensure!(
        table.contains("NOT_READY") && table.contains(ERROR),
        "{table}"
    );

    engine.hide_runtime(false)?;
    eventually("the node is ready again", || {
        Ok((node(&live, FAULTY)?["status"] == "ready").then_some(()))
    })?;
    let last = submit(&live, &[], "true")?;
    let last = wait_single_attempt(&live, last, "succeeded", 0)?;
    ensure!(last["node"] == FAULTY, "{last:#}");
    check_condition_events(&live)
}

/// Moves the node to its own engine.
fn move_to(live: &mut LiveCluster, socket: &str) -> anyhow::Result<()> {
    let shared = shared_engine()?;
    let config = live.cluster.node(FAULTY)?.config.clone();
    let text = std::fs::read_to_string(&config)?;
    ensure!(text.contains(&shared), "{text}");
    live.cluster.kill(FAULTY)?;
    std::fs::write(&config, text.replace(&shared, socket))?;
    live.cluster.restart(FAULTY)?;
    eventually("the node uses its own engine", || {
        let log = live.cluster.log_of(FAULTY);
        Ok((log.matches("starting").count() == 2).then_some(()))
    })?;
    eventually("the node is ready", || {
        let up = live.cluster.ready_nodes()?;
        Ok(up.iter().any(|name| name == FAULTY).then_some(()))
    })
}

/// Checks that the node became unhealthy only once.
fn check_condition_events(live: &LiveCluster) -> anyhow::Result<()> {
    let events = live
        .cluster
        .goctl(&["events", "--after", "0", "-o", "jsonl"])?;
    let mut unhealthy = 0;
    for line in events.lines() {
        let event: Value = serde_json::from_str(line)?;
        unhealthy += usize::from(event.to_string().contains("\"not_ready\""));
    }
    ensure!(
        unhealthy == 1,
        "the node became unhealthy {unhealthy} times:\n{events}"
    );
    Ok(())
}
