//! Published ports and disk limits of jobs.

use std::io::Read;
use std::net::TcpStream;

use anyhow::{Context, ensure};
use serde_json::Value;
use tests::cluster::eventually;
use tests::live_cluster::{LiveCluster, Program, TestJob};

fn set_policy(live: &LiveCluster, args: &[&str]) -> anyhow::Result<()> {
    let all: Vec<&str> = ["admin", "policy", "set"]
        .iter()
        .chain(args)
        .copied()
        .collect();
    live.cluster.goctl(&all).map(drop)
}

/// Returns the node port of a job's published port.
fn node_port(job: &Value, port: u64) -> Option<u16> {
    let ports = job["attempts"].as_array()?.last()?["ports"].as_array()?;
    let found = ports.iter().find(|binding| binding["container"] == port)?;
    u16::try_from(found["host"].as_u64()?).ok()
}

#[test]
fn published_port_is_reachable_while_the_job_runs() -> anyhow::Result<()> {
    check_published_port(&LiveCluster::docker()?)
}

pub(super) fn check_published_port(live: &LiveCluster) -> anyhow::Result<()> {
    let program = Program::Script("while :; do echo from inside | nc -l -p 8080; done");
    let args = &["--publish", "8080", "-p", "9090"];
    let rejected = live.submit(&TestJob { args, program });
    let message = format!(
        "{:#}",
        rejected
            .err()
            .context("the port was published without permission")?
    );
    ensure!(message.contains("publishing ports"), "{message}");

    set_policy(live, &["--publish-everyone"])?;
    let id = live.submit(&TestJob { args, program })?;
    let port = eventually("the job reports its port", || {
        Ok(node_port(&live.show(id)?, 8080))
    })?;
    ensure!(node_port(&live.show(id)?, 9090).is_some_and(|other| other != port));
    let response = eventually("the port responds", || {
        let mut response = String::new();
        let mut stream = TcpStream::connect(("127.0.0.1", port))?;
        // Docker's proxy accepts connections before the job does.
        let received = stream.read_to_string(&mut response).is_ok() && !response.is_empty();
        Ok(received.then_some(response))
    })?;
    ensure!(response == "from inside\n", "{response}");
    let page = live.cluster.goctl(&["show", &id.to_string()])?;
    ensure!(page.contains(&format!("8080 at worker-1:{port}")), "{page}");

    live.cluster.goctl(&["cancel", &id.to_string()])?;
    let job = live.wait_finished(id)?;
    ensure!(node_port(&job, 8080).is_none(), "{job:#}");
    Ok(())
}

/// Exceeds the disk limit. The remaining files count against the user's quota, and block the next
/// job until they are removed.
fn check_disk_limit(live: &LiveCluster) -> anyhow::Result<()> {
    // Allocates everything at once: a writing program would be stopped at an unknown size.
    let program = Program::Script("fallocate -l 70M big; sleep 600");
    let id = live.submit(&TestJob {
        args: &["--disk-limit", "32M"],
        program,
    })?;
    let job = live.wait_finished(id)?;
    ensure!(job["state"] == "disk_limit_exceeded", "{job:#}");
    let message = job["message"].as_str().unwrap_or_default();
    ensure!(message.contains("disk limit exceeded"), "{job:#}");

    let disk_usage = eventually("the disk usage is reported", || {
        let quota = live.cluster.goctl_json(&["quota"])?;
        Ok(quota["used"]["disk_bytes"]
            .as_u64()
            .filter(|bytes| *bytes > 0))
    })?;
    ensure!((70 << 20..80 << 20).contains(&disk_usage), "{disk_usage}");
    set_policy(live, &["--user-disk", "64M"])?;
    let next = live.submit(&TestJob {
        args: &["--disk-limit", "1M"],
        program: Program::Script("true"),
    })?;
    eventually("the next job is pending with the reason", || {
        let job = live.show(next)?;
        let message = job["reason"].as_str().unwrap_or_default();
        Ok(message.contains("of 64M disk in use").then_some(()))
    })?;
    let id = id.to_string();
    live.cluster.goctl(&["files", "rm", &id, "work/big"])?;
    let job = live.wait_finished(next)?;
    ensure!(job["state"] == "succeeded", "{job:#}");
    Ok(())
}

#[test]
fn docker_disk_limits_and_quotas_are_enforced() -> anyhow::Result<()> {
    check_disk_limit(&LiveCluster::docker()?)
}

#[test]
fn process_disk_limits_and_quotas_are_enforced() -> anyhow::Result<()> {
    check_disk_limit(&LiveCluster::process()?)
}

#[test]
fn uploads_cannot_exceed_a_disk_quota_together() -> anyhow::Result<()> {
    let live = LiveCluster::process()?;
    let mut jobs = Vec::new();
    for _ in 0..6 {
        let (args, program) = (&[], Program::Script("true"));
        let id = live.submit(&TestJob { args, program })?;
        live.wait_finished(id)?;
        jobs.push(id.to_string());
    }
    set_policy(&live, &["--user-disk", "5M"])?;
    let file = live.cluster.path().join("upload");
    std::fs::write(&file, vec![1; 2 << 20])?;
    let file = file.to_str().context("the path is not UTF-8")?;
    let upload = |job: &String| live.cluster.goctl(&["files", "put", job, file]);

    upload(&jobs[0])?;
    let errors: Vec<anyhow::Error> = std::thread::scope(|scope| {
        let threads = jobs[1..].iter().map(|job| scope.spawn(|| upload(job)));
        let threads: Vec<_> = threads.collect();
        threads
            .into_iter()
            .filter_map(|thread| thread.join().ok()?.err())
            .collect()
    });
    ensure!(errors.len() >= 4, "only {} were rejected", errors.len());
    for error in errors {
        ensure!(
            format!("{error:#}").contains("disk quota of user"),
            "{error:#}"
        );
    }
    // Rejected uploads have released their reservations.
    set_policy(&live, &["--user-disk", "7M"])?;
    eventually("another upload fits", || Ok(upload(&jobs[1]).ok())).map(drop)
}

#[test]
fn grace_period_of_a_cancellation_lifts_no_limit() -> anyhow::Result<()> {
    let live = LiveCluster::process()?;
    let program = Program::Script(
        "trap 'fallocate -l 8M big; yes | head -c 99999' TERM; echo up; while :; do sleep 1; done",
    );
    let mut jobs = Vec::new();
    for limit in ["--time=8s", "--disk-limit=1M", "--output-limit=8K"] {
        let args = &[limit, "--grace=1s"];
        let id = live.submit(&TestJob { args, program })?;
        eventually("the job handles SIGTERM", || {
            Ok(live.logs(id, &[])?.starts_with(b"up").then_some(()))
        })?;
        // On a slow host, the job has reached its time limit already.
        let cancelled = live
            .cluster
            .goctl(&["cancel", &id.to_string(), "--grace=1h"]);
        ensure!(cancelled.is_ok() || live.show(id)?["state"] == "timed_out");
        jobs.push(id);
    }
    jobs.into_iter()
        .try_for_each(|id| live.wait_finished(id).map(drop))
}
