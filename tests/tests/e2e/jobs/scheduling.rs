//! Labels, preemption, reservations and drain deadlines, on one node with 64 CPUs.

use anyhow::ensure;
use tests::console::words;
use tests::live_cluster::LiveCluster;

use super::arrays;
use crate::fixture::wait_state;

/// Runs until it is stopped at its first attempt, and succeeds at once at later ones.
const FIRST_ATTEMPT_WAITS: &str = "[ $GO_ATTEMPT -gt 1 ] || exec sleep 600";

fn goctl(live: &LiveCluster, line: &str) -> anyhow::Result<String> {
    live.cluster.goctl(&words(line))
}

fn submit(live: &LiveCluster, options: &str, script: &str) -> anyhow::Result<u64> {
    arrays::submit(live, &words(options), script)
}

fn wait_succeeded(live: &LiveCluster, id: u64) -> anyhow::Result<()> {
    wait_state(&live.cluster, id, "succeeded").map(drop)
}

fn check_pending(live: &LiveCluster, id: u64, code: &str) -> anyhow::Result<()> {
    let job = live.show(id)?;
    ensure!(
        job["state"] == "pending" && job["reason_code"] == code,
        "{job}"
    );
    Ok(())
}

/// Starts a job that may be requeued and one that may not, which together fill the node.
fn fill_node(live: &LiveCluster, options: &str) -> anyhow::Result<[u64; 2]> {
    let submit = |requeue| {
        submit(
            live,
            &format!("--cpu 32 {requeue} {options}"),
            FIRST_ATTEMPT_WAITS,
        )
    };
    let ids = [submit("--requeue")?, submit("--no-requeue")?];
    ids.iter().try_for_each(|id| live.wait_running(*id))?;
    Ok(ids)
}

fn check_requeued(live: &LiveCluster, id: u64, message: &str) -> anyhow::Result<()> {
    wait_succeeded(live, id)?;
    let page = goctl(live, &format!("show {id}"))?;
    let expected = ["#1 preempted on ", message, "#2 succeeded on "];
    ensure!(expected.iter().all(|text| page.contains(text)), "{page}");
    Ok(())
}

#[test]
fn job_starts_once_a_node_has_its_label() -> anyhow::Result<()> {
    let live = LiveCluster::process()?;
    let needs_ssd = submit(&live, "--constraint ssd", "true")?;
    wait_succeeded(&live, submit(&live, "--constraint !ssd", "true")?)?;
    check_pending(&live, needs_ssd, "Unsatisfiable")?;
    goctl(&live, "admin node label worker-1 ssd rack=r1")?;
    wait_succeeded(&live, needs_ssd)?;
    let needs_rack = submit(&live, "--constraint rack!=r1", "true")?;
    check_pending(&live, needs_rack, "Unsatisfiable")?;
    goctl(&live, "admin node label worker-1 rack-")?;
    wait_succeeded(&live, needs_rack)
}

#[test]
fn higher_queue_preempts_with_and_without_requeue() -> anyhow::Result<()> {
    let live = LiveCluster::process()?;
    goctl(&live, "admin queue set low --priority 10 --preemptible")?;
    let [requeued, ended] = fill_node(&live, "--queue low")?;
    wait_succeeded(&live, submit(&live, "--cpu 64", "true")?)?;
    wait_state(&live.cluster, ended, "preempted")?;
    check_requeued(&live, requeued, "a queue with a higher priority")
}

#[test]
fn drain_preempts_at_its_deadline() -> anyhow::Result<()> {
    let live = LiveCluster::process()?;
    let [requeued, ended] = fill_node(&live, "")?;
    goctl(&live, "admin node drain worker-1 --deadline 1h")?;
    ensure!(live.show(ended)?["state"] == "running");
    goctl(&live, "admin node drain worker-1 --deadline 1s")?;
    wait_state(&live.cluster, ended, "preempted")?;
    wait_state(&live.cluster, requeued, "pending")?;
    goctl(&live, "admin node undrain worker-1")?;
    check_requeued(&live, requeued, "its node is drained")
}

#[test]
fn maintenance_window_delays_only_jobs_that_would_run_into_it() -> anyhow::Result<()> {
    let live = LiveCluster::process()?;
    goctl(
        &live,
        "admin reservation create power --all-nodes --start +1h --duration 1h",
    )?;
    let delayed = [
        submit(&live, "--time 2h", "true")?,
        submit(&live, "", "true")?,
    ];
    wait_succeeded(&live, submit(&live, "--time 10m", "true")?)?;
    for id in delayed {
        check_pending(&live, id, "Reservation")?;
    }
    goctl(
        &live,
        "admin reservation create brief --all-nodes --duration 3s",
    )?;
    goctl(&live, "admin reservation rm power --yes")?;
    // No command follows, so the leader must notice the end by itself.
    for id in delayed {
        wait_succeeded(&live, id)?;
    }
    let list = goctl(&live, "reservations")?;
    ensure!(!list.contains("brief"), "{list}");
    Ok(())
}

#[test]
fn reservation_admits_only_its_project() -> anyhow::Result<()> {
    let live = LiveCluster::process()?;
    goctl(&live, "admin project set course --open-to-all")?;
    goctl(&live, "admin node label worker-1 room=a")?;
    goctl(
        &live,
        "admin reservation create exam -l room=a --duration 1h --projects course",
    )?;
    let other = submit(&live, "--time 1m", "true")?;
    wait_succeeded(&live, submit(&live, "--project course", "true")?)?;
    check_pending(&live, other, "Reservation")?;
    goctl(&live, "admin reservation rm exam --yes")?;
    wait_succeeded(&live, other)
}
