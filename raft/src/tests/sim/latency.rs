//! High network latency without any faults.

use std::time::Duration;

use tokio::sync::oneshot;

use super::cluster::{self, Cluster};
use super::host::HeadRequest;
use super::network::ip;
use crate::tests::stores;

/// Latency of every datagram: a round trip takes more than two heartbeat intervals.
const LATENCY: Duration = Duration::from_millis(55);
/// Duration without elections, first with active clients and then without.
const IDLE_DURATION: Duration = Duration::from_secs(5);
/// An arbitrary seed with three heads.
const SEED: u64 = 2;

#[test]
fn high_latency_causes_no_elections() {
    let result = super::with_seed(SEED, || cluster::run_with(SEED, run).map(drop));
    assert_eq!(result, Ok(()));
}

fn run(cluster: &mut Cluster<'_>) -> Result<(), String> {
    cluster.initialize()?;
    for (a, b) in [(1, 2), (1, 3), (2, 3)] {
        cluster.sim.set_link_latency(ip(a), ip(b), LATENCY);
    }
    cluster.wait_client_responses()?;
    let leaders = cluster.world.oracle.lock().unwrap().leaders();
    wait(cluster, IDLE_DURATION)?;
    cluster.stop_clients()?;
    // Without proposals only heartbeat responses confirm the quorum.
    wait(cluster, IDLE_DURATION)?;
    let leader = cluster.world.leader().ok_or("no leader")?;
    let (to, mut response) = oneshot::channel();
    let command = Box::new(stores::submit("after idle time", 1));
    cluster
        .world
        .send(leader, HeadRequest::Propose(command, to));
    wait(cluster, LATENCY * 10)?;
    let response = response
        .try_recv()
        .map_err(|_| "no response after idle time")?;
    response.map_err(|error| format!("after idle time: {error}"))?;
    let elected = cluster.world.oracle.lock().unwrap().leaders() - leaders;
    if elected > 0 {
        return Err(format!("{elected} unnecessary elections"));
    }
    Ok(())
}

fn wait(cluster: &mut Cluster<'_>, length: Duration) -> Result<(), String> {
    let end = cluster.world.now() + length;
    while cluster.world.now() < end {
        cluster.step()?;
    }
    Ok(())
}
