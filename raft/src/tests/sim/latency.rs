//! Slow links between the heads.

use std::time::Duration;

use tokio::sync::oneshot;

use super::cluster::{self, Cluster};
use super::host::HeadRequest;
use super::network::{Loss, ip};
use crate::limits::APPEND_TIMEOUT;
use crate::tests::stores;

/// Latency of every datagram: a round trip takes more than two heartbeat intervals.
const LATENCY: Duration = Duration::from_millis(55);
/// Duration without elections, first with active clients and then without.
const IDLE_DURATION: Duration = Duration::from_secs(5);
/// An arbitrary seed with three heads.
const SEED: u64 = 2;
/// With this loss and [`LATENCY`], QUIC carries some tens of kilobytes per second.
const LOSS: Loss = Loss {
    lost: 50,
    duplicated: 0,
};
/// A script that takes about ten seconds there.
const LARGE_SCRIPT_BYTES: usize = 700_000;
/// Longer than a follower waits for a heartbeat at least, and shorter than CheckQuorum waits.
const OUTAGE: Duration = Duration::from_millis(520);
const OUTAGES: usize = 5;

#[test]
fn short_loss_of_responses_causes_no_elections() {
    let run = || cluster::run_with(SEED, lose_responses).map(drop);
    assert_eq!(super::with_seed(SEED, run), Ok(()));
}

#[test]
fn high_latency_causes_no_elections() {
    let result = super::with_seed(SEED, || cluster::run_with(SEED, run).map(drop));
    assert_eq!(result, Ok(()));
}

#[test]
fn large_entry_crosses_a_slow_link() {
    let run = || cluster::run_with(SEED, replicate_large_entry).map(drop);
    assert_eq!(super::with_seed(SEED, run), Ok(()));
}

#[test]
fn slow_follower_does_not_keep_the_log_from_being_purged() {
    let run = || cluster::run_with(SEED, leave_slow_follower_behind).map(drop);
    assert_eq!(super::with_seed(SEED, run), Ok(()));
}

#[test]
fn follower_catches_up_after_a_slow_snapshot() {
    let run = || cluster::run_with(SEED, send_slow_snapshot).map(drop);
    assert_eq!(super::with_seed(SEED, run), Ok(()));
}

fn snapshots(cluster: &Cluster<'_>) -> Option<u64> {
    let trace = cluster.world.trace.lock().unwrap();
    trace.event_counts().get("snapshot installed").copied()
}

fn propose_large_entry(cluster: &Cluster<'_>, leader: u64) {
    // Its outcome may be reported as unknown before it is committed.
    let (to, _response) = oneshot::channel();
    let command = Box::new(stores::submit("large", LARGE_SCRIPT_BYTES));
    cluster
        .world
        .send(leader, HeadRequest::Propose(command, to));
}

fn initialize_with_latency(cluster: &mut Cluster<'_>) -> Result<(), String> {
    cluster.initialize()?;
    for (a, b) in [(1, 2), (1, 3), (2, 3)] {
        cluster.sim.set_link_latency(ip(a), ip(b), LATENCY);
    }
    Ok(())
}

fn lose_responses(cluster: &mut Cluster<'_>) -> Result<(), String> {
    cluster.initialize()?;
    cluster.stop_clients()?;
    let leader = cluster.world.leader().ok_or("no leader")?;
    let term = cluster.world.status(leader).term;
    let followers = Vec::from_iter((1..=3).filter(|node| *node != leader));
    for _ in 0..OUTAGES {
        for follower in &followers {
            cluster.sim.partition_oneway(ip(*follower), ip(leader));
        }
        wait(cluster, OUTAGE)?;
        for follower in &followers {
            cluster.sim.repair_oneway(ip(*follower), ip(leader));
        }
        wait(cluster, 2 * OUTAGE)?;
    }
    assert_eq!(
        cluster.world.status(leader).term,
        term,
        "unnecessary elections"
    );
    Ok(())
}

fn replicate_large_entry(cluster: &mut Cluster<'_>) -> Result<(), String> {
    initialize_with_latency(cluster)?;
    cluster.stop_clients()?;
    wait(cluster, IDLE_DURATION)?;
    cluster.world.set_loss(LOSS);
    let leader = cluster.world.leader().ok_or("no leader")?;
    let (before, began) = (cluster.world.status(leader), cluster.world.now());
    propose_large_entry(cluster, leader);
    cluster.run_until("all heads have applied the large entry", |cluster| {
        (1..=3).all(|node| cluster.world.status(node).applied > before.applied)
    })?;
    // A new leader would have committed an entry of its own.
    assert_eq!(cluster.world.status(leader).term, before.term);
    let took = cluster.world.now() - began;
    assert!(took > 3 * APPEND_TIMEOUT, "the link is too fast: {took:?}");
    Ok(())
}

fn leave_slow_follower_behind(cluster: &mut Cluster<'_>) -> Result<(), String> {
    cluster.initialize()?;
    let leader = cluster.world.leader().ok_or("no leader")?;
    let slow = leader % 3 + 1;
    cluster.sim.set_link_latency(ip(leader), ip(slow), LATENCY);
    cluster.world.set_loss(LOSS);
    propose_large_entry(cluster, leader);
    // Meanwhile the clients add more entries than the log retains.
    wait(cluster, IDLE_DURATION)?;
    assert_eq!(snapshots(cluster), None);
    let behind = cluster.world.status(slow).last_log;
    cluster.run_until("the slow follower has the large entry", |cluster| {
        cluster.world.status(slow).last_log > behind
    })?;
    cluster.run_until("it gets a snapshot instead of the rest", |cluster| {
        snapshots(cluster).is_some()
    })
}

fn send_slow_snapshot(cluster: &mut Cluster<'_>) -> Result<(), String> {
    cluster.initialize()?;
    let leader = cluster.world.leader().ok_or("no leader")?;
    let slow = leader % 3 + 1;
    cluster.stop(slow, IDLE_DURATION);
    propose_large_entry(cluster, leader);
    wait(cluster, IDLE_DURATION)?;
    cluster.sim.set_link_latency(ip(leader), ip(slow), LATENCY);
    cluster.world.set_loss(LOSS);
    cluster.run_until("the slow follower has a snapshot", |cluster| {
        snapshots(cluster).is_some()
    })?;
    let (due, config) = (
        cluster.world.status(leader).applied,
        cluster.world.config(slow),
    );
    let sent = cluster.world.status(slow).applied;
    let behind = due.0 - sent.0;
    let retained = config.snapshot_threshold + config.trailing_logs;
    assert!(behind > retained, "the link is too fast: {behind} entries");
    cluster.run_until("it has the entries written meanwhile", |cluster| {
        cluster.world.status(slow).applied >= due
    })?;
    // An error of the append stream would otherwise have led to another snapshot.
    let snapshot = cluster.world.status(leader).snapshot;
    assert_eq!(snapshot, Some(sent), "the log was released too early");
    // A head reports its status before a snapshot is counted.
    wait(cluster, LATENCY)?;
    assert_eq!(snapshots(cluster), Some(1), "it needed another snapshot");
    cluster.world.set_loss(Loss::default());
    cluster.run_until("the leader builds snapshots again", |cluster| {
        cluster.world.status(leader).snapshot > snapshot
    })
}

fn run(cluster: &mut Cluster<'_>) -> Result<(), String> {
    initialize_with_latency(cluster)?;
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
