//! Who starts first: fair share, backfill and their explanations. `packaging/robustness.sh
//! priority` runs the same tests with larger sizes.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use tests::cluster::{Cluster, Layout, eventually};
use tests::console::words;
use tests::live_cluster::tolerate_stalls;
use tests::robustness::env_or;

use super::arrays::check_time;
use super::dependencies::other_user;
use crate::fixture::wait_state;

/// CPUs of the only worker.
const CPUS: usize = 2;

fn start() -> anyhow::Result<Cluster> {
    let resources = format!("--cpus {CPUS} --memory-mib 8192");
    let cluster = Cluster::start(&Layout {
        heads: 1,
        workers: 1,
        runtime: "process",
        extra_args: resources.split(' ').map(String::from).collect(),
    })?;
    tolerate_stalls(&cluster)?;
    Ok(cluster)
}

/// Submits a job as the administrator.
fn submit(cluster: &Cluster, job: &str) -> anyhow::Result<u64> {
    let id = cluster.goctl(&words(&format!("submit -q --grace 1s {job}")))?;
    Ok(id.trim().parse()?)
}

#[test]
fn job_that_follows_the_advice_of_why_is_backfilled() -> anyhow::Result<()> {
    let cluster = start()?;
    let goctl = |line: &str| cluster.goctl(&words(line));
    let running = submit(&cluster, "--time 1h -- sleep 600")?;
    wait_state(&cluster, running, "running")?;
    let wide = submit(&cluster, "--cpu 2 --time 1h -- true")?;
    let why = goctl(&format!("why {wide}"))?;
    for part in [
        "Resources: ",
        "1: not enough free CPUs",
        "1 in the queue",
        "with --cpu 1 it",
    ] {
        ensure!(why.contains(part), "{why}");
    }

    let short = goctl("submit --check --time 10m -- true")?;
    ensure!(short.starts_with("the job would start now"), "{short}");
    let long = goctl("submit --check --time 2h -- true")?;
    ensure!(
        long.contains("the job would delay one with a higher"),
        "{long}"
    );
    let rejected = cluster.goctl_output(&words("submit --check --queue absent -- true"))?;
    let is_named = rejected.stderr.starts_with(b"error: --queue: ");
    ensure!(
        is_named && rejected.status.code() == Some(3),
        "{rejected:?}"
    );

    let long = submit(&cluster, "--time 2h -- true")?;
    ensure!(long == wide + 1, "a check has submitted a job");
    let why = goctl(&format!("why {long}"))?;
    ensure!(why.contains("2 in the queue"), "{why}");
    ensure!(why.contains("it would start now: goctl update"), "{why}");
    // The gap shrinks while the test runs.
    goctl(&format!("update {long} --time 50m"))?;
    wait_state(&cluster, long, "succeeded")?;
    wait_state(&cluster, wide, "pending")?;
    goctl(&format!("cancel {running}"))?;
    wait_state(&cluster, wide, "succeeded")?;
    let why = goctl(&format!("why {wide}"))?;
    ensure!(why.contains("\"true\" succeeded"), "{why}");
    Ok(())
}

/// Submits a batch as the administrator, spread over projects.
fn flood(cluster: &Cluster, projects: &[String], seconds: u64) -> anyhow::Result<()> {
    let jobs = projects.iter().cycle().take(env_or("JOBS", 200)?);
    let argv = json!(["sleep", seconds.to_string()]);
    let jobs: Vec<_> = jobs
        .map(|it| json!({"project": it, "argv": argv}))
        .collect();
    let file = tempfile::Builder::new().suffix(".json").tempfile()?;
    std::fs::write(file.path(), json!({"jobs": jobs}).to_string())?;
    let batch = format!("--batch={}", file.path().display());
    cluster.goctl(&["submit", "--grace=1s", &batch]).map(drop)
}

#[test]
fn one_job_does_not_wait_for_thousands_of_another_user() -> anyhow::Result<()> {
    let cluster = start()?;
    let (bob, seconds) = (other_user(&cluster)?, env_or("JOB_SECONDS", 1)?);
    let projects = (0..env_or("PROJECTS", 3)?).map(|number| format!("p{number}"));
    let projects: Vec<_> = projects.collect();
    for name in &projects {
        cluster.goctl(&["admin", "project", "set", name])?;
        cluster.goctl(&["project", "members", "add", name, "admin"])?;
    }
    for projects in [vec!["default".into()], projects] {
        flood(&cluster, &projects, seconds)?;
        eventually("the cluster is full", || {
            let running = cluster.goctl(&words("ps --state running -o name"))?;
            Ok((!running.is_empty()).then_some(()))
        })?;
        let start = Instant::now();
        let id = bob.goctl(&words("submit -q -- true"))?.trim().parse()?;
        let job = wait_state(&cluster, id, "succeeded")?;
        check_time("bob's job", start, Duration::from_secs(seconds + 1))?;
        let waited = job["submitted_at"].as_str()..job["attempts"][0]["assigned_at"].as_str();
        let placed = cluster.goctl_json(&words("ps --state starting,running,succeeded"))?;
        let placed = placed.as_array().context("no list")?.iter();
        let times = placed.map(|job| job["attempts"][0]["assigned_at"].as_str());
        // One plan may have been on its way.
        let ahead = times.filter(|time| waited.contains(time)).count();
        ensure!(ahead <= CPUS, "{ahead} jobs started while bob waited");
        let shown = cluster.goctl(&["show", "last"])?;
        ensure!(
            shown.contains("waiting for") && shown.contains("fair share"),
            "{shown}"
        );
        cluster.goctl(&words("cancel all --yes"))?;
    }
    Ok(())
}

#[test]
fn long_jobs_count_while_they_run() -> anyhow::Result<()> {
    let cluster = start()?;
    let bob = other_user(&cluster)?;
    let long = submit(
        &cluster,
        &format!("--array 1-{CPUS} --time 10m -- sleep 600"),
    )?;
    wait_state(&cluster, long, "running")?;
    std::thread::sleep(Duration::from_secs(env_or("RUN_SECONDS", 0)?));
    let ten = "--array 1-10 --time 10m -- sleep 600";
    let own = submit(&cluster, ten)?;
    let other = bob.goctl(&words(&format!("submit -q --grace 1s {ten}")))?;
    let rows = cluster.goctl_json(&["fairshare"])?;
    let [admin, bob] = [&rows[1], &rows[2]];
    ensure!(
        admin["running"]["cpu"] == CPUS as f64 && bob["factor"] == 1.0,
        "{rows}"
    );
    ensure!(admin["factor"].as_f64() < Some(1.0), "{rows}");

    cluster.goctl(&["cancel", &format!("{long}_1")])?;
    let state = |id: &str| anyhow::Ok(cluster.goctl_json(&["show", id])?["state"].clone());
    let states: [Value; 2] = eventually("a job has started", || {
        let states = [state(&own.to_string())?, state(other.trim())?];
        Ok(Some(states).filter(|states| states.iter().any(|state| state != "pending")))
    })?;
    ensure!(states[0] == "pending", "{states:?}");
    Ok(())
}
