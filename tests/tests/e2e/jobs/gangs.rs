//! Gangs and exclusive nodes, as their tasks see them.

use anyhow::{Context, ensure};
use serde_json::Value;
use tests::console::words;
use tests::live_cluster::{LiveCluster, shared_engine};
use tests::ports::free_address;

use super::arrays::{exit_code, states, submit, wait_for_states};

/// Each rank listens on its own address only, and sends its rank to the next one.
const RING: &str = r#"set -e
address() { sed -n "$(($1 % GO_NODE_COUNT + 1))s/ .*//p" "$GO_HOSTFILE"; }
[ ! -w "$GO_HOSTFILE" ]
[ "$(address 0)" = "$GO_FIRST_NODE_ADDR" ]
echo $GO_RANK > sent
busybox nc -l -p $PORT $(address $GO_RANK) > received &
until busybox nc $(address $((GO_RANK + 1))) $PORT < sent; do sleep 0.2; done
wait
echo "$GO_RANK of $GO_NODE_LIST on $(hostname) received $(cat received)"
cat "$GO_HOSTFILE""#;
/// Rank 1 fails in the first attempt, which the others do not end by themselves.
const FAILS_ONCE: &str = "case $GO_RANK/$GO_ATTEMPT in 1/1) exit 7;; */1) exec sleep 300;; esac";

fn wait(live: &LiveCluster, id: u64) -> anyhow::Result<i32> {
    exit_code(live, &["wait", "--timeout", "150s", &id.to_string()])
}

/// One field of all attempts of a task, oldest first.
fn attempts(live: &LiveCluster, id: u64, rank: usize, field: &str) -> anyhow::Result<Vec<String>> {
    let task = (live.cluster).goctl_json(&["show", &format!("{id}_{rank}")])?;
    let attempts = task["attempts"].as_array().context("no attempts")?;
    let text = |attempt: &Value| attempt[field].as_str().unwrap_or_default().to_owned();
    Ok(attempts.iter().map(text).collect())
}

/// Returns the gang, which can start now.
fn gang_waits_for_an_exclusive_job(live: &LiveCluster) -> anyhow::Result<u64> {
    let script = "echo $GO_CPUS $GO_MEMORY; exec sleep 300";
    let exclusive = submit(live, &words("--exclusive --time 1h"), script)?;
    live.wait_running(exclusive)?;
    let port = free_address()?.port();
    let options = format!("--nodes 3 --network host --env PORT={port}");
    let gang = submit(live, &words(&options), RING)?;
    // It is planned after the gang, and prefers the fullest node.
    let small = submit(live, &words("--time 1m --placement pack"), "true")?;
    ensure!(wait(live, small)? == 0);
    ensure!(attempts(live, small, 0, "node")? != attempts(live, exclusive, 0, "node")?);
    let states = states(live, gang)?;
    ensure!(states == "pending 0-2", "{states}");

    live.cluster.goctl(&["cancel", &exclusive.to_string()])?;
    wait(live, exclusive)?;
    let output = String::from_utf8(live.logs(exclusive, &[])?)?;
    ensure!(output == "64 8589934592\n", "{output}");
    let report = live.cluster.goctl_json(&words("usage report --by state"))?;
    let mut rows = report.as_array().into_iter().flatten();
    let row = rows.find(|row| row["group"] == "cancelled");
    let row = row.with_context(|| report.to_string())?;
    let hours = |field: &str| row[field].as_f64().unwrap_or_default();
    let cpus = hours("core_hours") / hours("elapsed_hours");
    ensure!((32.0..64.1).contains(&cpus), "{row}");
    Ok(gang)
}

fn ranks_exchange_data(live: &LiveCluster, gang: u64) -> anyhow::Result<()> {
    ensure!(wait(live, gang)? == 0, "{}", live.show(gang)?);
    let mut nodes = Vec::new();
    for rank in 0..3 {
        nodes.extend(attempts(live, gang, rank, "node")?);
    }
    let list = nodes.join(",");
    let line = |node: &String| format!("{} slots=1\n", node.replace("worker-", "127.0.1."));
    let host_file: String = nodes.iter().map(line).collect();
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname")?;
    for rank in 0..3 {
        let task = format!("{gang}_{rank}");
        let output = live.cluster.goctl(&["logs", "--stdout", &task])?;
        let (host, previous) = (host.trim(), (rank + 2) % 3);
        let expected = format!("{rank} of {list} on {host} received {previous}\n{host_file}");
        ensure!(output == expected, "{output}");
    }
    Ok(())
}

fn failed_rank_cancels_the_others(live: &LiveCluster) -> anyhow::Result<()> {
    let id = submit(live, &words("--nodes 3"), FAILS_ONCE)?;
    ensure!(wait(live, id)? == 7);
    let states = states(live, id)?;
    ensure!(states == "failed 1; cancelled 0,2", "{states}");
    ensure!(live.show(id)?["state"] == "failed");
    Ok(())
}

fn retry_starts_all_ranks_again(live: &LiveCluster) -> anyhow::Result<()> {
    let options = words("--nodes 2 --retry 1 --retry-delay 1s");
    let id = submit(live, &options, FAILS_ONCE)?;
    ensure!(wait(live, id)? == 0, "{}", live.show(id)?);
    for (rank, first) in [(0, "requeued"), (1, "failed")] {
        let states = attempts(live, id, rank, "state")?;
        ensure!(states == [first, "succeeded"], "{rank}: {states:?}");
    }
    Ok(())
}

fn check_gangs(live: &LiveCluster) -> anyhow::Result<()> {
    let allow = words("admin policy set --host-network-everyone");
    live.cluster.goctl(&allow)?;
    let gang = gang_waits_for_an_exclusive_job(live)?;
    ranks_exchange_data(live, gang)?;
    failed_rank_cancels_the_others(live)?;
    retry_starts_all_ranks_again(live)
}

#[test]
fn docker_runs_gangs_and_exclusive_jobs() -> anyhow::Result<()> {
    check_gangs(&LiveCluster::on(&shared_engine()?, 3)?)
}

#[test]
fn process_runs_gangs_and_exclusive_jobs() -> anyhow::Result<()> {
    let mut live = LiveCluster::processes(3)?;
    check_gangs(&live)?;
    // The node validates the job with the memory of the whole node, which is above this maximum.
    let options = words("--exclusive --retry 1 --retry-mem 2x --retry-mem-max 1G");
    ensure!(wait(&live, submit(&live, &options, "true")?)? == 0);
    failed_node_requeues_all_ranks(&mut live)
}

fn failed_node_requeues_all_ranks(live: &mut LiveCluster) -> anyhow::Result<()> {
    let script = "[ $GO_ATTEMPT = 2 ] || exec sleep 300; echo $GO_NODE_LIST";
    let id = submit(live, &words("--nodes 2 --requeue"), script)?;
    wait_for_states(live, id, "running 0-1")?;
    let failed = attempts(live, id, 1, "node")?.concat();
    live.cluster.kill(&failed)?;
    ensure!(wait(live, id)? == 0, "{}", live.show(id)?);
    for (rank, first) in [(0, "requeued"), (1, "node_failed")] {
        let states = attempts(live, id, rank, "state")?;
        ensure!(states == [first, "succeeded"], "{rank}: {states:?}");
    }
    let list = live.cluster.goctl(&["logs", &format!("{id}_0")])?;
    ensure!(list.contains(',') && !list.contains(&failed), "{list}");
    Ok(())
}
