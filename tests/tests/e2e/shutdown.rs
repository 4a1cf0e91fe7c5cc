//! What a node leaves behind in its process when it stops.

use agent::config::Config;
use anyhow::Context;
use nix::sys::signal::Signal;
use tests::cluster::{Cluster, Layout, eventually};
use tests::live_cluster::tolerate_stalls;
use tokio::sync::oneshot;

/// Far more than the other tokio tasks of a worker.
const ATTEMPTS: usize = 100;

/// Blocking calls fail while tokio shuts down, and an attempt would record that as its outcome.
/// That moment is too short to hit on purpose. So the node runs in a runtime that outlives it.
#[test]
fn stopped_node_follows_no_attempt() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(&Layout {
        heads: 1,
        workers: 1,
        runtime: "mock",
        extra_args: vec!["--cpus".into(), "64".into()],
    })?;
    tolerate_stalls(&cluster)?;
    cluster.stop_node("worker-1", Signal::SIGTERM)?;

    transport::tls::install_crypto();
    let config = Config::read(&cluster.node("worker-1")?.config, true, std::iter::empty())?;
    let runtime = tokio::runtime::Runtime::new()?;
    let (stop, stopped) = oneshot::channel();
    let stopped = async { stopped.await.unwrap_or(()) };
    let handle = runtime.handle().clone();
    let node = std::thread::spawn(move || {
        handle.block_on(Box::pin(agent::daemon::run(config, None, || (), stopped)))
    });
    let tasks = || runtime.metrics().num_alive_tasks();

    let submit = format!("submit -q --cpu 0.1 --mem 16M --array 1-{ATTEMPTS} -- sleep 1000");
    let job = cluster.goctl(&submit.split(' ').collect::<Vec<_>>())?;
    eventually("all attempts run, each in a tokio task", || {
        let states = &cluster.goctl_json(&["show", job.trim()])?["array"]["states"];
        let all_run = states[0]["state"] == "running" && states[0]["count"] == ATTEMPTS;
        Ok((all_run && tasks() > ATTEMPTS).then_some(()))
    })?;

    stop.send(()).ok().context("the node has ended early")?;
    node.join().unwrap()?;
    let left = tasks();
    assert!(left < ATTEMPTS, "{left} tasks outlive the node");
    Ok(())
}
