//! Disks of one head or of all heads fill up. A leader with little free space transfers the
//! leadership, and a head with a full disk stops serving. If all disks are nearly full, new jobs
//! are rejected with a clear error. With free space again, every head recovers by itself.

use std::time::Instant;

use anyhow::{Context, ensure};
use tests::cluster::eventually;
use tests::robustness::env::{RobustnessEnv, print_line};
use tests::robustness::validate::Tolerance;
use tests::storage_faults::cluster::{DiskFaultCluster, Sizes, open};

const SIZES: Sizes = Sizes {
    disk_mib: 768,
    min_free_mib: 192,
};
/// Free space that is enough for a head to run, but less than its reserve.
const LOW_SPACE: u64 = 128 << 20;

#[test]
fn full_disks_lose_no_jobs_and_heads_recover() -> anyhow::Result<()> {
    let env = open(SIZES)?;
    env.wait_for_traffic()?;
    let head = check_low_space_on_leader(&env).with_context(|| describe(&env))?;
    let full = check_full_disk(&env, &head);
    full.with_context(|| describe(&env))?;
    let result = check_low_space_everywhere(&env);
    result.with_context(|| describe(&env))?;
    env.close(Tolerance::default())
}

/// Describes the Raft status, the free space and the last log lines of every head.
fn describe(env: &RobustnessEnv<DiskFaultCluster>) -> String {
    let logs = env.cluster.heads().into_iter().map(|head| {
        let free = env.cluster.disk(&head).and_then(|disk| disk.free());
        format!(
            "{head}, {free:?} bytes free:\n{}",
            env.cluster.log_tail(&head)
        )
    });
    format!(
        "{}\n{}",
        env.raft_summary(),
        logs.collect::<Vec<_>>().join("\n")
    )
}

/// With little free space on the leader's disk, another head must become leader.
fn check_low_space_on_leader(env: &RobustnessEnv<DiskFaultCluster>) -> anyhow::Result<String> {
    let head = env.leader()?;
    env.cluster.disk(&head)?.fill(LOW_SPACE)?;
    eventually("a head with free space is leader", || {
        Ok((env.leader()? != head).then_some(()))
    })?;
    env.workload.next_ack(Instant::now())?;
    print_line("little space on the leader's disk: another head is leader");
    Ok(head)
}

/// With a full disk, a head stops serving while the others continue. It must recover once there is
/// free space.
fn check_full_disk(env: &RobustnessEnv<DiskFaultCluster>, head: &str) -> anyhow::Result<()> {
    let disk = env.cluster.disk(head)?;
    disk.remove_filler()?;
    disk.fill(0)?;
    let at = env.client().head(head)?;
    let responds = |env: &RobustnessEnv<DiskFaultCluster>| {
        let client = env.client().clone();
        env.block_on(async move { client.raft_status(at).await })
            .is_ok()
    };
    eventually("the head has stopped serving", || {
        let message = env.cluster.nodes.log_of(head).contains("no space left");
        Ok((message && !responds(env)).then_some(()))
    })?;
    print_line("full disk of one head: it has stopped serving");
    env.wait_for_traffic()?;

    env.cluster.disk(head)?.remove_filler()?;
    let freed_at = Instant::now();
    env.wait_caught_up(head)?;
    let duration = freed_at.elapsed();
    print_line(&format!(
        "from free space to the head's recovery: {} ms",
        duration.as_millis()
    ));

    Ok(())
}

/// With nearly full disks on all heads, jobs must be rejected until there is free space.
fn check_low_space_everywhere(env: &RobustnessEnv<DiskFaultCluster>) -> anyhow::Result<()> {
    env.wait_for_traffic()?;
    for head in env.cluster.heads() {
        env.cluster.disk(&head)?.fill(LOW_SPACE)?;
    }
    let filled_at = Instant::now();
    // The number alone could be part of a port or a request id in another error.
    let status = "507 Insufficient Storage";
    let message = env.workload.next_retriable_error(filled_at, status)?;
    for word in ["DISK_FULL", "nearly full", "free space"] {
        ensure!(message.contains(word), "no `{word}` in: {message}");
    }
    for head in env.cluster.heads() {
        env.cluster.disk(&head)?.remove_filler()?;
    }
    let freed_at = Instant::now();
    let duration = env.workload.next_ack(freed_at)?.duration_since(freed_at);
    print_line(&format!(
        "from free space to the next acknowledged submission: {} ms",
        duration.as_millis()
    ));
    Ok(())
}
