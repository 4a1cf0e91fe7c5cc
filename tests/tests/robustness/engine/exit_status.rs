//! The tasks of an array end in known ways while heads, workers and the engine are killed. Each
//! must run exactly once, and the cluster must report how it ended.
//!
//! The tasks record their runs in their work directories, which the test reads without asking the
//! cluster.

use std::collections::BTreeMap;
use std::path::PathBuf;

use anyhow::{Context, ensure};
use serde_json::{Value, json};
use simulation::rng::Rng;
use tests::cluster::eventually;
use tests::dockerd::{Dockerd, DockerdOptions};
use tests::live_cluster::LiveCluster;
use tests::robustness::env::print_line;
use tests::robustness::env_or;

use super::fixture::{attempts, submit};

/// Number of tasks, unless `ATTEMPTS` is set.
const ATTEMPTS: u64 = 10;
/// Most tasks that start between two faults, unless `TASKS_BETWEEN` is set.
const TASKS_BETWEEN_MAX: u64 = 5;
/// The engine, the workers, and the leader are killed in turn.
const FAULT_KINDS: u32 = 3;
const WORKERS: [&str; 2] = ["worker-1", "worker-2"];

/// Ends as [`expected`] says. In the last case, only the child process allocates memory, and it is
/// the preferred victim of the OOM killer.
const SCRIPT: &str = "echo run >>runs; sleep 0.$((GO_TASK_ID % 7)); touch ending
case $((GO_TASK_ID % 5)) in
0) exit 0;;
1) exit $((1 + GO_TASK_ID % 120));;
2) kill -KILL $$;;
3) kill -USR1 $$;;
4) (echo 1000 >/proc/self/oom_score_adj; exec dd if=/dev/zero of=/dev/null bs=200M count=1)
   exit 3;;
esac";

/// The state, exit code and OOM flag of a task.
fn expected(task: u64) -> Value {
    match task % 5 {
        0 => json!(["succeeded", 0, false]),
        1 => json!(["failed", 1 + task % 120, false]),
        2 => json!(["failed", 137, false]),
        3 => json!(["failed", 138, false]),
        _ => json!(["out_of_memory", 3, true]),
    }
}

#[test]
fn tasks_run_once_and_keep_their_exit_status() -> anyhow::Result<()> {
    let (count, seed) = (env_or("ATTEMPTS", ATTEMPTS)?, env_or("SEED", 1)?);
    let between = env_or("TASKS_BETWEEN", TASKS_BETWEEN_MAX)?;
    println!("replay with: SEED={seed} ATTEMPTS={count} TASKS_BETWEEN={between}");
    let mut rng = Rng::new(seed);
    let mut engine = Dockerd::start(DockerdOptions {
        live_restore: true,
        separate_containerd: true,
    })?;
    let mut live = LiveCluster::replicated(Some(&engine.socket()))?;
    let array = format!("0-{}%4", count - 1);
    let job = submit(&live, &["--array", &array, "--mem", "32M"], SCRIPT)?;

    let mut faults = 0;
    while faults < FAULT_KINDS || (started(&live)?.len() as u64) < count {
        let mut affected = wait_for_starts(&live, 1 + rng.below(between), count)?;
        let (kills_engine, nodes) = match faults % FAULT_KINDS {
            0 => (true, Vec::new()),
            1 => (rng.below(2) == 0, WORKERS.map(String::from).into()),
            _ => (false, vec![live.cluster.leader()?]),
        };
        nodes.iter().try_for_each(|node| live.cluster.kill(node))?;
        if kills_engine {
            engine.kill()?;
        }
        eventually("the running tasks end during the fault", || {
            if kills_engine {
                // A start may have been under way.
                affected = started(&live)?;
            }
            let have_ended = affected.iter().all(|dir| dir.join("ending").exists());
            Ok(have_ended.then_some(()))
        })?;
        if kills_engine {
            engine.restart()?;
        }
        nodes
            .iter()
            .try_for_each(|node| live.cluster.restart(node))?;
        faults += 1;
    }
    live.wait_finished(job)?;
    check_tasks(&live, job, count)?;
    print_line(&format!(
        "{count} tasks ran once and ended as expected, {faults} faults"
    ));
    Ok(())
}

/// Waits until `more` further tasks have started, or all `count`. Returns the work directories of
/// all that have.
fn wait_for_starts(live: &LiveCluster, more: u64, count: u64) -> anyhow::Result<Vec<PathBuf>> {
    let wanted = (started(live)?.len() as u64 + more).min(count);
    eventually(&format!("{wanted} tasks have started"), || {
        Ok(Some(started(live)?).filter(|dirs| dirs.len() as u64 >= wanted))
    })
}

/// The work directories of all attempts whose program has started.
fn started(live: &LiveCluster) -> anyhow::Result<Vec<PathBuf>> {
    let mut dirs = Vec::new();
    for worker in WORKERS {
        let attempts = live.cluster.node(worker)?.data_dir.join("attempts");
        for attempt in std::fs::read_dir(attempts)? {
            dirs.push(attempt?.path().join("work"));
        }
    }
    dirs.retain(|dir| dir.join("runs").exists());
    Ok(dirs)
}

/// Reports all tasks that did not run once, or whose result is wrong.
fn check_tasks(live: &LiveCluster, job: u64, count: u64) -> anyhow::Result<()> {
    let mut runs: BTreeMap<u64, usize> = BTreeMap::new();
    for dir in started(live)? {
        // The parent directory is named JOB-TASK-ATTEMPT.
        let name = dir.parent().and_then(|dir| dir.file_name()?.to_str());
        let task = name.and_then(|name| name.split('-').nth(1)?.parse().ok());
        let lines = std::fs::read_to_string(dir.join("runs"))?.lines().count();
        *runs.entry(task.context("no task index")?).or_default() += lines;
    }
    let mut wrong = Vec::new();
    for index in 0..count {
        let task = live
            .cluster
            .goctl_json(&["show", &format!("{job}_{index}")])?;
        let actual = json!([task["state"], task["exit_code"], task["oom_killed"]]);
        let starts = attempts(&task)?.iter();
        let starts = starts.filter(|attempt| attempt["started_at"].is_string());
        let (runs, starts) = (runs.get(&index).copied().unwrap_or(0), starts.count());
        if actual != expected(index) || (runs, starts) != (1, 1) {
            let (expected, attempts) = (expected(index), &task["attempts"]);
            wrong.push(format!(
                "task {index}: {runs} runs, expected {expected}: {attempts}"
            ));
        }
    }
    ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}
