//! Dependencies between jobs.

use anyhow::ensure;
use serde_json::{Value, json};
use tests::cluster::eventually;
use tests::live_cluster::{LiveCluster, shared_engine};

use super::arrays::{exit_code, submit, wait_for_states};

fn child(live: &LiveCluster, condition: &str, parent: u64) -> anyhow::Result<u64> {
    submit(live, &["-d", &format!("{condition}:{parent}")], "true")
}

/// Checks that a job has run, or else that it names the parent because of which it has not.
fn expect(live: &LiveCluster, id: u64, runs: bool, parent: u64) -> anyhow::Result<()> {
    let job = live.wait_finished(id)?;
    let state = if runs {
        "succeeded"
    } else {
        "dependency_failed"
    };
    ensure!(
        job["state"] == state && job["attempt"].is_string() == runs,
        "{job:#}"
    );
    ensure!(
        runs || job["message"].to_string().contains(&format!(":{parent},")),
        "{job:#}"
    );
    Ok(())
}

fn failure_ends_the_chain(live: &LiveCluster) -> anyhow::Result<()> {
    let a = submit(live, &["--hold"], "exit 1")?;
    let b = child(live, "afterok", a)?;
    let (c, d) = (child(live, "afterok", b)?, child(live, "afternotok", a)?);
    ensure!(live.show(c)?["reason_code"] == "Dependency");
    live.cluster.goctl(&["release", &a.to_string()])?;
    expect(live, b, false, a)?;
    expect(live, c, false, b)?;
    ensure!(
        exit_code(live, &["rerun", &b.to_string()])? == 2,
        "accepted, although its dependency has failed"
    );
    expect(live, d, true, a)
}

#[test]
fn docker_failure_ends_the_chain() -> anyhow::Result<()> {
    failure_ends_the_chain(&LiveCluster::docker()?)
}

#[test]
fn process_failure_ends_the_chain() -> anyhow::Result<()> {
    failure_ends_the_chain(&LiveCluster::process()?)
}

#[test]
fn rerun_of_a_cancelled_job_waits_for_its_parent() -> anyhow::Result<()> {
    let live = LiveCluster::process()?;
    let parent = submit(&live, &["--hold"], "exit 1")?;
    let cancelled = child(&live, "afterok", parent)?.to_string();
    live.cluster.goctl(&["cancel", &cancelled])?;
    let again = live.cluster.goctl(&["rerun", "-q", &cancelled])?;
    live.cluster.goctl(&["release", &parent.to_string()])?;
    expect(&live, again.trim().parse()?, false, parent)
}

#[test]
fn batch_is_accepted_whole_or_not_at_all() -> anyhow::Result<()> {
    let live = LiveCluster::process()?;
    let file = live.cluster.path().join("batch.json");
    let submit_batch = |jobs: Value| {
        std::fs::write(&file, json!({ "jobs": jobs }).to_string())?;
        let batch = format!("--batch={}", file.display());
        live.cluster.goctl(&["submit", "-q", "--mem=32M", &batch])
    };
    let after = |dependency: &str| json!({"argv": ["true"], "dependency": dependency});
    let cycle = submit_batch(json!([after("afterok:@1"), after("afterok:@0")]));
    ensure!(cycle.is_err_and(|error| error.to_string().contains("only depend on jobs before it")));

    // One job waits for 5,000 others, of which one is enough to fail it.
    let parents: Vec<String> = (0..5_000).map(|at| format!("@{at}")).collect();
    let mut jobs = vec![json!({"argv": ["true"], "hold": true}); parents.len()];
    jobs.push(after(&format!("afterok:{}", parents.join(":"))));
    let ids = submit_batch(jobs.into())?;
    ensure!(
        ids.lines().eq((1..=5_001).map(|id| id.to_string())),
        "{ids:.40}"
    );
    ensure!(live.show(5_001)?["reason_code"] == "Dependency");
    live.cluster.goctl(&["cancel", "4321"])?;
    expect(&live, 5_001, false, 4_321)
}

#[test]
fn docker_finished_parents_count_after_a_restart() -> anyhow::Result<()> {
    finished_parents_count_after_a_restart(LiveCluster::replicated(Some(&shared_engine()?))?)
}

#[test]
fn process_finished_parents_count_after_a_restart() -> anyhow::Result<()> {
    finished_parents_count_after_a_restart(LiveCluster::process()?)
}

fn finished_parents_count_after_a_restart(mut live: LiveCluster) -> anyhow::Result<()> {
    let good = submit(&live, &["--begin", "+1s"], "true")?;
    let bad = submit(&live, &["--array", "1-3"], "[ $GO_TASK_ID != 2 ]")?;
    let held = submit(&live, &["--hold"], "true")?;
    let waiting = child(&live, "afterok", held)?;
    live.wait_finished(good)?;
    live.wait_finished(bad)?;
    let heads = live.cluster.heads();
    heads.iter().try_for_each(|head| live.cluster.kill(head))?;
    heads
        .iter()
        .try_for_each(|head| live.cluster.restart(head))?;
    eventually("the cluster accepts commands", || {
        live.cluster
            .goctl(&["release", &held.to_string()])
            .map(Some)
    })?;
    expect(&live, waiting, true, held)?;
    for (condition, after_good, after_bad) in [
        ("afterok", true, false),
        ("afternotok", false, true),
        ("afterany", true, true),
        ("after", true, true),
    ] {
        expect(&live, child(&live, condition, good)?, after_good, good)?;
        expect(&live, child(&live, condition, bad)?, after_bad, bad)?;
    }
    let by_task = submit(
        &live,
        &["-a", "1-3", "-d", &format!("aftercorr:{bad}")],
        "true",
    )?;
    wait_for_states(&live, by_task, "succeeded 1,3; dependency_failed 2")?;
    for (dependency, expected) in [
        ("afterok:1,1,", 0),
        ("afterok:job 1", 2),
        ("afterok:999", 3),
    ] {
        let code = exit_code(&live, &["submit", "-d", dependency, "--", "true"])?;
        ensure!(code == expected, "{dependency}: {code}");
    }
    Ok(())
}
