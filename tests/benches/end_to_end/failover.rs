//! Failover time: the leader is killed repeatedly under load, and the time until the next
//! acknowledged submission is measured.

use std::sync::Arc;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use tests::client::Client;
use tests::cluster::{Cluster, Layout, eventually};
use tests::robustness::workload::Workload;
use tokio::runtime::Runtime;

use crate::Bench;
use crate::report::{Better, millis, percentile, print_times};

const KILLS: usize = 20;
const TRANSFERS: usize = 10;
/// Requests that the old leader received just before it was killed do not count.
const IN_FLIGHT: Duration = Duration::from_millis(5);
/// Time between a head's recovery and the next kill.
const PAUSE: Duration = Duration::from_secs(1);

pub(crate) fn measure(bench: &mut Bench) -> anyhow::Result<()> {
    let extra_args = ["--cpus", "64", "--log", "warn"]
        .map(str::to_owned)
        .to_vec();
    let mut cluster = Cluster::start(&Layout {
        heads: 3,
        workers: 2,
        runtime: "mock",
        extra_args,
    })?;
    let client = Client::for_admin(&cluster)?;
    let mut load = Workload::start(Arc::new(Runtime::new()?), client.clone());
    let mut times = Vec::with_capacity(KILLS);
    for _ in 0..KILLS {
        load.wait_for_traffic()?;
        let leader = cluster.leader()?;
        let killed_at = Instant::now();
        cluster.kill(&leader)?;
        let ack = load.next_ack(killed_at + IN_FLIGHT)?;
        times.push(ack.duration_since(killed_at));
        cluster.restart(&leader)?;
        let new_leader = cluster.leader()?;
        wait_caught_up(bench, &client, &leader, &new_leader)?;
        std::thread::sleep(PAUSE);
    }
    let mut gaps = Vec::with_capacity(TRANSFERS);
    for _ in 0..TRANSFERS {
        load.wait_for_traffic()?;
        let leader = cluster.leader()?;
        let stopped_at = Instant::now();
        cluster.stop_node(&leader, Signal::SIGTERM)?;
        load.wait_for_traffic()?;
        gaps.push(load.longest_ack_gap(stopped_at, Instant::now()));
        cluster.restart(&leader)?;
        wait_caught_up(bench, &client, &leader, &cluster.leader()?)?;
    }
    load.stop()?;
    print_times(
        "SIGTERM of the leader: longest gap of acknowledgements",
        &mut gaps,
    );
    let gap = millis(percentile(&gaps, 99));
    bench
        .report
        .check_at_most("leadership_transfer_ms_p99", gap, 250.0);
    print_times(
        "kill -9 of the leader until the next acknowledgement",
        &mut times,
    );
    for (metric, percent, limit_ms) in [
        ("failover_ms_p50", 50, 800.0),
        ("failover_ms_p99", 99, 1_500.0),
    ] {
        let latency = millis(percentile(&times, percent));
        bench.report.add(metric, latency, "ms", Better::Lower);
        bench.report.check_at_most(metric, latency, limit_ms);
    }
    Ok(())
}

/// Waits until a restarted head has applied what the leader has applied by now.
fn wait_caught_up(bench: &Bench, client: &Client, head: &str, leader: &str) -> anyhow::Result<()> {
    let applied = |name: &str| {
        let status = client.raft_status(client.head(name)?);
        anyhow::Ok(bench.runtime.block_on(status)?.applied)
    };
    let goal = applied(leader)?;
    eventually("the head has caught up", || {
        Ok((applied(head)? >= goal).then_some(()))
    })
}
