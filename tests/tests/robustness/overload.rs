//! Overload by submissions, with clients that hold streams open without reading. By default, the
//! clients open more connections than the heads allow, and TLS handshakes take most of the time.
//! With `RECONNECT=0` they keep their connections, and send more requests than the heads can take.
//! `OVERLOAD_SECONDS` sets the length.

use std::time::{Duration, Instant};

use anyhow::ensure;
use tests::cluster::eventually;
use tests::robustness::memory::MemorySampler;
use tests::robustness::overload::{self, OverloadReport};
use tests::robustness::validate::Tolerance;
use tests::robustness::{env_or, is_idle_host};

use crate::env::{ClusterOptions, NetnsEnv, print_line};
use crate::netns_cluster::HEADS;
use crate::slow_readers::Readers;

const OVERLOAD_SECONDS: u64 = 2;
/// Connections that the heads keep open: for each head, more than the 256 concurrent changes and
/// fewer than the 512 connections that api/src/limits.rs allows one user.
const KEPT_CONNECTIONS: usize = 384 * HEADS.len();
/// So many connections that the heads close most of them.
const EXCESS_CONNECTIONS: usize = 6_000;
/// The intended load as a multiple of the capacity. Clients that share few cores with the cluster
/// send less.
const LOAD_FACTOR: usize = 5;
const ROUNDS_MAX: usize = 5;
/// Nice value of the cluster. On two cores, the clients could otherwise not create an overload.
const CLUSTER_NICE: u8 = 4;
/// How long the latency before the overload is measured, and at least the capacity.
const MEASURE_TIME: Duration = Duration::from_secs(2);
/// The capacity is measured for the length of the overload divided by this. Samples of two seconds
/// differ by a factor of two and more.
const CAPACITY_TIME_DIVISOR: u32 = 3;
/// Seconds after the overload in which the latency must recover.
const RECOVERY_SECONDS: usize = 5;
/// The latency has recovered if the p99 of a second is at most this multiple of the one before, or
/// at most [`RECOVERED_MIN`].
const RECOVERED_FACTOR: u32 = 2;
const RECOVERED_MIN: Duration = Duration::from_millis(60);
/// Latency that stands for a second without responses.
const NO_RESPONSE_LATENCY: Duration = Duration::from_secs(60);
/// Most bytes by which a head may grow, including the open streams.
const GROWTH_MAX: u64 = 256 << 20;
/// More active jobs than the normal load has.
const ACTIVE_JOBS_NORMAL: u64 = 500;

#[test]
fn overload_is_rejected_with_bounded_memory() -> anyhow::Result<()> {
    let options = ClusterOptions {
        nice: CLUSTER_NICE,
        ..ClusterOptions::default()
    };
    let mut env = options.open()?;
    env.wait_for_traffic()?;
    let readers = Readers::open(&env)?;
    let from = Instant::now();
    // This is the length of the measurement.
    std::thread::sleep(MEASURE_TIME);
    let before = env.workload.latencies(from, Instant::now()).percentile(99);
    let length = Duration::from_secs(env_or("OVERLOAD_SECONDS", OVERLOAD_SECONDS)?);
    let capacity_time = MEASURE_TIME.max(length / CAPACITY_TIME_DIVISOR);
    let client = env.client();
    let capacity =
        env.block_on(async move { overload::closed_loop(client, "steady", capacity_time).await })?;
    let rate = capacity.accepted_per_second() * LOAD_FACTOR;
    let pids = HEADS.map(|head| env.cluster.pid(head));
    let pids: Vec<u32> = pids.into_iter().collect::<anyhow::Result<_>>()?;
    let memory = MemorySampler::watch(&pids)?;
    let term = env.term()?;
    let reconnects = env_or("RECONNECT", 1)? > 0;
    let connections = if reconnects {
        EXCESS_CONNECTIONS
    } else {
        KEPT_CONNECTIONS
    };
    let overload = run_overload(&env, rate, connections, length)?;
    let limit = (before * RECOVERED_FACTOR).max(RECOVERED_MIN);
    let recovery = measure_recovery(&env, limit)?;
    let growth = memory.growth();
    let elections = env.term()? - term;
    print_line(&format!(
        "overload: capacity {} per second; {} per second submitted for {:?}: {} accepted, \
         {} rejected, {} without a connection, {} without a response; {elections} elections; \
         heads grew by at most {} MiB; p99 before {before:?}, of each second after {:?}",
        capacity.accepted_per_second(),
        overload.submitted_per_second(),
        overload.duration,
        overload.accepted.len(),
        overload.rejected,
        overload.not_sent,
        overload.unanswered.len(),
        growth >> 20,
        recovery.p99s
    ));
    check_rejections(&overload)?;
    if is_idle_host() {
        ensure!(
            elections == 0,
            "{elections} elections: the load delayed heartbeats"
        );
        check_responsive(&overload, &recovery)?;
        let is_beyond = overload.submitted_per_second() > capacity.accepted_per_second();
        ensure!(
            reconnects || (is_beyond && overload.rejected > 0),
            "the clients sent no more than the heads can take"
        );
    }
    ensure!(growth <= GROWTH_MAX, "a head grew by {} MiB", growth >> 20);
    eventually("the accepted jobs have finished", || {
        let client = env.client();
        let active_jobs = env.block_on(async move { client.active_jobs(0).await })?;
        Ok((active_jobs <= ACTIVE_JOBS_NORMAL).then_some(()))
    })?;

    let mut others = capacity.merge(overload);
    others.accepted.push(readers.writer.clone());
    readers.resume(&env, others.accepted.len())?;
    env.validate_with(Tolerance::default(), others)
}

/// Submits at this rate, and at twice the rate as long as nothing is rejected: a capacity that was
/// measured while the host was busy is too low.
fn run_overload(
    env: &NetnsEnv,
    rate: usize,
    connections: usize,
    length: Duration,
) -> anyhow::Result<OverloadReport> {
    print_line(&format!("overload with up to {connections} connections"));
    let mut report = OverloadReport::default();
    for round in 0..ROUNDS_MAX {
        let (client, prefix) = (env.client(), format!("overload-{round}"));
        let load = async move {
            overload::open_loop(client, &prefix, rate << round, connections, length).await
        };
        report = report.merge(env.block_on(load)?);
        if report.rejected + report.not_sent > 0 {
            break;
        }
    }
    Ok(report)
}

/// Checks that the load was an overload, and that every rejection had a `Retry-After`.
fn check_rejections(overload: &OverloadReport) -> anyhow::Result<()> {
    let rejected = overload.rejected + overload.not_sent;
    ensure!(rejected > 0, "no submission was rejected: no overload");
    ensure!(
        overload.missing_retry_after == 0,
        "{} rejections without Retry-After",
        overload.missing_retry_after
    );
    Ok(())
}

/// Checks that the heads responded during the overload, and that the latency recovered after it.
fn check_responsive(overload: &OverloadReport, recovery: &Recovery) -> anyhow::Result<()> {
    let Recovery { p99s, limit } = recovery;
    ensure!(
        recovery.has_recovered(),
        "the latency has not recovered to {limit:?}: {p99s:?}"
    );
    // Without a response, a client does not know the outcome. This must be rare.
    let no_response = overload.unanswered.len();
    ensure!(
        no_response * 100 <= overload.submitted,
        "{no_response} of {} requests had no response: {:#?}",
        overload.submitted,
        overload.errors
    );
    Ok(())
}

/// Latencies after the overload.
struct Recovery {
    /// The p99 of each second, up to the first that has recovered.
    p99s: Vec<Duration>,
    limit: Duration,
}

impl Recovery {
    fn has_recovered(&self) -> bool {
        self.p99s.last().is_some_and(|p99| *p99 <= self.limit)
    }
}

/// Measures until the latency has recovered, or the time for that is over.
fn measure_recovery(env: &NetnsEnv, limit: Duration) -> anyhow::Result<Recovery> {
    let second = Duration::from_secs(1);
    let mut recovery = Recovery {
        p99s: Vec::new(),
        limit,
    };
    let mut begin = Instant::now();
    while recovery.p99s.len() < RECOVERY_SECONDS && !recovery.has_recovered() {
        let end = begin + second;
        std::thread::sleep(end.saturating_duration_since(Instant::now()));
        // Wait for the next response, because pending ones would be missing.
        env.workload.next_ack(end)?;
        let latencies = env.workload.latencies(begin, end);
        let none = latencies.count() == 0;
        recovery.p99s.push(if none {
            NO_RESPONSE_LATENCY
        } else {
            latencies.percentile(99)
        });
        begin = end;
    }
    Ok(recovery)
}
