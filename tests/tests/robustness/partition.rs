//! Network partitions between nodes while clients reach all of them: the leader receives nothing,
//! reaches no one, or both; alone, with some workers on its side, and with only the other heads cut
//! off. `ROUNDS` sets how often each is repeated.

use std::time::{Duration, Instant};

use anyhow::Context;
use tests::netns::Partition;
use tests::robustness::validate::Tolerance;
use tests::robustness::{Times, env_or};

use crate::env::{NetnsEnv, open, print_times};
use crate::netns_cluster::{HEADS, WORKERS};

/// Minimum length of a partition: several election timeouts, but less than a lease.
const PARTITION_TIME: Duration = Duration::from_millis(1_500);

/// The nodes from which the leader is partitioned.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Side {
    /// All other nodes.
    All,
    /// The other heads and two workers. The other two workers stay with the leader.
    Split,
    /// The other heads. All workers reach both sides.
    Heads,
}

const PARTITIONS: [(Partition, Side); 7] = [
    (Partition::Full, Side::All),
    (Partition::Inbound, Side::All),
    (Partition::Outbound, Side::All),
    (Partition::Full, Side::Split),
    (Partition::Outbound, Side::Split),
    (Partition::Inbound, Side::Heads),
    (Partition::Full, Side::Heads),
];

#[test]
fn partitioned_leaders_lose_no_jobs() -> anyhow::Result<()> {
    let mut env = open()?;
    let mut recovery = Times::default();
    for _ in 0..env_or("ROUNDS", 1)? {
        for (direction, side) in PARTITIONS {
            env.wait_for_traffic()?;
            let result = partition_leader(&env, direction, side);
            recovery.push(result.with_context(|| format!("{direction:?}, {side:?}"))?);
        }
    }
    print_times(
        "partition of the leader to the next acknowledged submission",
        &recovery,
    );

    env.validate(Tolerance::default())
}

/// Partitions the leader, and returns the time until the next acknowledgement.
fn partition_leader(env: &NetnsEnv, direction: Partition, side: Side) -> anyhow::Result<Duration> {
    let (network, leader) = (&env.cluster.net, env.leader()?);
    let heads: Vec<u8> = HEADS.into_iter().filter(|head| *head != leader).collect();
    let (with_leader, with_others) = match side {
        Side::All => (&WORKERS[..0], &WORKERS[..]),
        Side::Split => WORKERS.split_at(2),
        Side::Heads => (&WORKERS[..], &WORKERS[..0]),
    };
    network.partition(leader, &[&heads[..], with_others].concat(), direction)?;
    if side == Side::Split {
        for agent in with_leader {
            network.partition(*agent, &heads, direction)?;
        }
    }
    let started_at = Instant::now();
    let recovery = env.recovery_time(started_at);
    // The partition has a minimum length, although service may already be back.
    std::thread::sleep(PARTITION_TIME.saturating_sub(started_at.elapsed()));
    network.heal(leader)?;
    for agent in with_leader {
        network.heal(*agent)?;
    }
    let recovery = recovery?;
    env.wait_caught_up(leader)?;
    Ok(recovery)
}
