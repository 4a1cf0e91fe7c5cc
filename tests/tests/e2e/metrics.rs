//! Prometheus metrics agree with the output of `goctl`.

use std::collections::BTreeMap;
use std::io::Write;
use std::process::Stdio;

use anyhow::{Context, ensure};
use tests::client::Client;
use tests::cluster::{Cluster, Layout, Permanent, eventually};
use tokio::runtime::Runtime;

use crate::fixture::wait_state;

fn submit(cluster: &Cluster, args: &[&str]) -> anyhow::Result<u64> {
    let all = [&["submit", "-q"], args].concat();
    Ok(cluster.goctl(&all)?.trim().parse()?)
}

/// Returns a head's metrics by name with labels.
async fn metrics(client: &Client, head: usize) -> anyhow::Result<BTreeMap<String, f64>> {
    let text = client.open_stream(head, "/metrics").await?.text().await?;
    check_format(&text).map_err(|error| Permanent(format!("{error:#}")))?;
    let lines = text.lines().filter(|line| !line.starts_with('#'));
    let sample = |line: &str| {
        let (key, value) = line.rsplit_once(' ').context("invalid sample")?;
        Ok((key.to_owned(), value.parse()?))
    };
    lines.map(sample).collect()
}

/// Checks the format with `promtool`.
fn check_format(text: &str) -> anyhow::Result<()> {
    let mut check = std::process::Command::new("promtool");
    check.args(["check", "metrics"]).stdin(Stdio::piped());
    check.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut check = check
        .spawn()
        .context("start promtool: see packaging/setup.sh")?;
    check
        .stdin
        .take()
        .context("promtool has no stdin")?
        .write_all(text.as_bytes())?;
    let output = check.wait_with_output()?;
    let stderr = String::from_utf8_lossy(&output.stderr).into_owned();
    ensure!(
        output.status.success() && stderr.is_empty(),
        "promtool: {stderr}"
    );
    Ok(())
}

#[test]
fn metrics_of_each_head_match_goctl() -> anyhow::Result<()> {
    let cluster = Cluster::start(&Layout {
        heads: 3,
        workers: 2,
        runtime: "process",
        extra_args: vec!["--cpus".into(), "8".into()],
    })?;

    let small = ["--cpu", "0.1", "--mem", "16M", "--"];
    let running_job = submit(
        &cluster,
        &[&small[..], &["/bin/sh", "-c", "sleep 600"]].concat(),
    )?;
    let failed_job = submit(
        &cluster,
        &[&small[..], &["/bin/sh", "-c", "exit 3"]].concat(),
    )?;
    let pending_job = submit(&cluster, &["--cpu", "999", "--", "/bin/true"])?;
    wait_state(&cluster, running_job, "running")?;
    wait_state(&cluster, failed_job, "failed")?;
    wait_state(&cluster, pending_job, "pending")?;
    let runtime = Runtime::new()?;
    // Followers lag, and the leader may change between two requests.
    eventually("the metrics match", || {
        check_metrics(&cluster, &runtime).map(Some)
    })
}

fn check_metrics(cluster: &Cluster, runtime: &Runtime) -> anyhow::Result<()> {
    let head = cluster.leader()?;
    let mut has_led = false;
    let nodes = cluster.goctl_json(&["nodes"])?;
    let nodes = nodes.as_array().context("not a list of nodes")?;
    let cores: f64 = nodes
        .iter()
        .filter_map(|node| node["capacity"]["cpu"].as_f64())
        .sum();
    let client = Client::for_admin(cluster)?;
    for index in 0..client.heads().len() {
        let samples = runtime.block_on(metrics(&client, index))?;
        let check = |key: &str, expected: f64| {
            let value = samples.get(key).copied();
            ensure!(
                value == Some(expected),
                "{key} is {value:?}, not {expected}: {samples:#?}"
            );
            Ok(())
        };
        check("godocker_jobs{state=\"running\"}", 1.0)?;
        check("godocker_jobs{state=\"pending\"}", 1.0)?;
        check(
            "godocker_queue_jobs{queue=\"default\",state=\"assigned\"}",
            1.0,
        )?;
        check("godocker_jobs_submitted_total", 3.0)?;
        check("godocker_jobs_finished_total{state=\"failed\"}", 1.0)?;
        check("godocker_nodes{status=\"ready\"}", nodes.len() as f64)?;
        check("godocker_cpu_cores", cores)?;
        check("godocker_cpu_allocated_cores", 0.1)?;
        check("godocker_raft_voters", 3.0)?;
        let is_leader = client.heads()[index].name == head;
        check("godocker_raft_is_leader", f64::from(u8::from(is_leader)))?;
        let commits = samples["godocker_raft_commit_seconds_count"];
        let plans = samples["godocker_scheduler_plan_seconds_count"];
        has_led |= commits > 0.0 && plans > 0.0;
    }
    ensure!(has_led, "no head has counted commits and plans");
    Ok(())
}
