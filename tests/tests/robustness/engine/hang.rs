//! The engine or its containerd hangs for a while. The agent must infer nothing from missing
//! responses, and continue where it was.

use std::time::Duration;

use anyhow::ensure;
use nix::sys::signal::Signal;
use tests::cluster::eventually;
use tests::dockerd::{Dockerd, DockerdOptions};
use tests::live_cluster::LiveCluster;
use tests::robustness::env_or;

use super::fixture::{
    COUNTER_SCRIPT, check_output, create_file, node, submit, wait_file, wait_output,
    wait_single_attempt,
};

const WORKER: &str = "worker-1";
/// Minimum length of each hang, unless `HANG_SECONDS` is set.
const HANG_SECONDS: u64 = 3;
/// Records each start, so that a second one is noticed.
const START_SCRIPT: &str =
    "echo started >>starts; while [ ! -e go ]; do sleep 0.02; done; cat starts";

/// All cases share one engine, because it starts slowly.
#[test]
fn hanging_engine_loses_no_jobs() -> anyhow::Result<()> {
    let engine = Dockerd::start(DockerdOptions {
        live_restore: true,
        separate_containerd: true,
    })?;
    let mut live = LiveCluster::on(&engine.socket(), 1)?;
    let counter = submit(&live, &[], COUNTER_SCRIPT)?;
    live.wait_running(counter)?;
    wait_output(&live, WORKER, counter, 1)?;
    engine_hangs(&engine, &live)?;
    socket_disappears(&engine, &live)?;
    containerd_hangs(&engine, &mut live)?;
    wait_output(&live, WORKER, counter, 1)?;
    create_file(&live, WORKER, counter, "stop")?;
    wait_single_attempt(&live, counter, "succeeded", 0)?;
    println!("{} lines, each once", check_output(&live, counter)?);
    let all = live.cluster.goctl_json(&["ps", "--all"])?;
    let text = all.to_string();
    ensure!(!text.contains("system_error"), "{all:#}");
    Ok(())
}

/// Waits for the length of the fault.
fn wait_fault_duration() -> anyhow::Result<()> {
    let seconds = env_or("HANG_SECONDS", HANG_SECONDS)?;
    std::thread::sleep(Duration::from_secs(seconds));
    Ok(())
}

/// Waits until the agent has noticed the hang, and reports its node as not ready.
fn wait_not_ready(live: &LiveCluster) -> anyhow::Result<()> {
    eventually("the node reports the hanging engine", || {
        let node = node(live, WORKER)?;
        ensure!(node["status"] == "not_ready", "{node:#}");
        let reason = node["status_reason"].as_str().unwrap_or_default();
        ensure!(reason.contains("container engine timed out"), "{node:#}");
        Ok(Some(()))
    })
}

fn wait_ready(live: &LiveCluster) -> anyhow::Result<()> {
    eventually("the node is ready", || {
        Ok((node(live, WORKER)?["status"] == "ready").then_some(()))
    })
}

fn engine_hangs(engine: &Dockerd, live: &LiveCluster) -> anyhow::Result<()> {
    let running = submit(live, &[], START_SCRIPT)?;
    live.wait_running(running)?;
    let exiting = submit(
        live,
        &["-e", "CODE=4"],
        "while [ ! -e go ]; do sleep 0.02; done; exit 4",
    )?;
    live.wait_running(exiting)?;
    engine.signal(Signal::SIGSTOP)?;
    create_file(live, WORKER, exiting, "go")?;
    let new = submit(live, &[], START_SCRIPT)?;
    wait_fault_duration()?;
    wait_not_ready(live)?;
    // The shim has recorded the exit.
    wait_single_attempt(live, exiting, "failed", 4)?;
    for job in [running, new] {
        let job = live.show(job)?;
        ensure!(
            !job["finished_at"].is_string(),
            "reported as finished: {job:#}"
        );
    }
    engine.signal(Signal::SIGCONT)?;
    for job in [running, new] {
        live.wait_running(job)?;
        create_file(live, WORKER, job, "go")?;
        wait_single_attempt(live, job, "succeeded", 0)?;
        ensure!(
            live.logs(job, &[])? == b"started\n",
            "job {job} started twice"
        );
    }
    wait_ready(live)
}

fn socket_disappears(engine: &Dockerd, live: &LiveCluster) -> anyhow::Result<()> {
    let exiting = submit(live, &[], "while [ ! -e go ]; do sleep 0.02; done; exit 4")?;
    live.wait_running(exiting)?;
    engine.hide_socket(true)?;
    create_file(live, WORKER, exiting, "go")?;
    let new = submit(live, &[], "echo new")?;
    // Not for a fixed time: after a few seconds, the node would give the attempt up.
    eventually("the agent misses the socket", || {
        let failure = format!("create failed attempt={new}_0#1");
        // A probe may miss it first. Then the node does not get the job.
        let is_missed = live.cluster.log_of(WORKER).contains(&failure)
            || node(live, WORKER)?["status"] == "not_ready";
        Ok(is_missed.then_some(()))
    })?;
    engine.hide_socket(false)?;
    wait_single_attempt(live, exiting, "failed", 4)?;
    wait_single_attempt(live, new, "succeeded", 0)?;
    wait_ready(live)
}

/// While containerd hangs, the engine answers most requests but does nothing. The agent also
/// crashes, between requesting a start and receiving the response.
fn containerd_hangs(engine: &Dockerd, live: &mut LiveCluster) -> anyhow::Result<()> {
    let killed = submit(
        live,
        &[],
        "trap '' TERM; touch up; while :; do sleep 0.1; done",
    )?;
    live.wait_running(killed)?;
    wait_file(live, WORKER, killed, "up")?;
    engine.signal_containerd(Signal::SIGSTOP)?;
    let new = submit(live, &[], START_SCRIPT)?;
    let name = format!("-{new}-0-1");
    eventually("the new job waits for its start", || {
        let containers = engine.docker(&["ps", "--all", "--format", "{{.Names}} {{.Status}}"])?;
        let is_created = |line: &str| line.contains(&name) && line.ends_with("Created");
        ensure!(containers.lines().any(is_created), "{containers}");
        Ok(Some(()))
    })?;
    live.cluster
        .goctl(&["cancel", &killed.to_string(), "--grace", "0s"])?;
    wait_single_attempt(live, killed, "cancelled", 137)?;
    wait_fault_duration()?;
    wait_not_ready(live)?;
    ensure!(!live.show(new)?["finished_at"].is_string());
    live.cluster.kill(WORKER)?;
    live.cluster.restart(WORKER)?;
    engine.signal_containerd(Signal::SIGCONT)?;
    live.wait_running(new)?;
    create_file(live, WORKER, new, "go")?;
    wait_single_attempt(live, new, "succeeded", 0)?;
    ensure!(
        live.logs(new, &[])? == b"started\n",
        "job {new} started twice"
    );
    wait_ready(live)
}
