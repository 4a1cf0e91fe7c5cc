//! Dependencies between jobs.

use anyhow::ensure;
use tests::cluster::eventually;
use tests::live_cluster::LiveCluster;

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
        "ran without its parent"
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
fn finished_parents_count_after_a_restart() -> anyhow::Result<()> {
    let mut live = LiveCluster::process()?;
    let good = submit(&live, &["--begin", "+1s"], "true")?;
    let bad = submit(&live, &["--array", "1-3"], "[ $GO_TASK_ID != 2 ]")?;
    let held = submit(&live, &["--hold"], "true")?;
    let waiting = child(&live, "afterok", held)?;
    live.wait_finished(good)?;
    live.wait_finished(bad)?;
    live.cluster.kill("head-1")?;
    live.cluster.restart("head-1")?;
    eventually("the head accepts commands", || {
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
