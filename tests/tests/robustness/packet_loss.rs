//! Packet loss, delay, duplication and reordering between all nodes, while clients reach every
//! head. `SEED` is that of the proxy, `FAULT_MS` the length of each fault in milliseconds.

use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tests::cluster::eventually;
use tests::lossy_proxy::{LossyUdpProxy, NetworkFaults, PacketStats};
use tests::robustness::validate::Tolerance;
use tests::robustness::{Times, env_or};

use crate::env::{ClusterOptions, print_line, print_times};

const SEED: u64 = 1;
const FAULT_MS: u64 = 500;

/// The faults: loss and duplication in percent, minimum and additional delay in milliseconds.
const FAULTS: [(u64, u64, u64, u64); 8] = [
    (1, 0, 0, 0),
    (0, 0, 20, 30),
    (5, 5, 5, 20),
    (10, 10, 0, 10),
    (0, 20, 0, 100),
    (20, 0, 0, 0),
    (2, 2, 50, 50),
    (5, 5, 0, 200),
];

#[test]
fn packet_loss_and_reordering_lose_no_jobs() -> anyhow::Result<()> {
    let seed = env_or("SEED", SEED)?;
    print_line(&format!("SEED={seed}"));
    let options = ClusterOptions {
        proxy: Some(seed),
        ..ClusterOptions::default()
    };
    let fault_time = Duration::from_millis(env_or("FAULT_MS", FAULT_MS)?);
    let mut env = options.open()?;
    let mut recovery = Times::default();
    for (lost, duplicated, delay, jitter) in FAULTS {
        env.wait_for_traffic()?;
        let (before, faults) = (
            proxy(&env.cluster.proxy)?.stats(),
            NetworkFaults {
                lost,
                duplicated,
                delay: Duration::from_millis(delay),
                jitter: Duration::from_millis(jitter),
            },
        );
        let began = Instant::now();
        proxy(&env.cluster.proxy)?.set_faults(faults);
        let first_ack = env.recovery_time(began);
        // This is the length of the fault.
        std::thread::sleep(fault_time.saturating_sub(began.elapsed()));
        eventually("the faults were injected", || {
            check_injected(faults, before, proxy(&env.cluster.proxy)?.stats()).map(Some)
        })?;
        let (fault_end, status) = (Instant::now(), env.raft_summary());
        let second_ack = env.workload.next_ack(fault_end).context(status);
        proxy(&env.cluster.proxy)?.set_faults(NetworkFaults::default());
        let first = first_ack.with_context(|| format!("in {faults:?}"))?;
        let second = second_ack.with_context(|| format!("in {faults:?}"))? - fault_end;
        recovery.push(first);
        recovery.push(second);
        print_stats(faults, before, proxy(&env.cluster.proxy)?.stats());
        print_line(&format!(
            "  next acknowledgement at its start: {first:.1?}; at its end: {second:.1?}"
        ));
    }
    print_times("packet loss to the next acknowledged submission", &recovery);

    env.validate(Tolerance::default())
}

fn proxy(proxy: &Option<LossyUdpProxy>) -> anyhow::Result<&LossyUdpProxy> {
    proxy.as_ref().context("the cluster has no proxy")
}

fn print_stats(faults: NetworkFaults, before: PacketStats, after: PacketStats) {
    print_line(&format!(
        "{faults:?}: of {} datagrams {} lost, {} duplicated, {} delayed",
        after.received - before.received,
        after.lost - before.lost,
        after.duplicated - before.duplicated,
        after.delayed - before.delayed
    ));
}

/// Checks that the faults were really injected.
fn check_injected(
    faults: NetworkFaults,
    before: PacketStats,
    after: PacketStats,
) -> anyhow::Result<()> {
    let delayed = !faults.delay.is_zero() || !faults.jitter.is_zero();
    ensure!(
        faults.lost == 0 || after.lost > before.lost,
        "no datagram was lost"
    );
    ensure!(
        faults.duplicated == 0 || after.duplicated > before.duplicated,
        "no datagram was duplicated"
    );
    ensure!(
        !delayed || after.delayed > before.delayed,
        "no datagram was delayed"
    );
    Ok(())
}
