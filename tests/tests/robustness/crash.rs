//! The leader is stopped repeatedly under load, with SIGKILL and with SIGTERM.
//!
//! `KILLS` and `TRANSFERS` in the environment set how often.

use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use tests::robustness::validate::Tolerance;
use tests::robustness::{Times, env_or};

use crate::env::{NetnsEnv, open, print_times};

const KILLS: usize = 2;
const TRANSFERS: usize = 1;
/// After a head has stopped, acknowledgements are observed for this long.
const OBSERVE_AFTER: Duration = Duration::from_millis(300);

#[test]
fn killed_and_stopped_leaders_lose_no_jobs() -> anyhow::Result<()> {
    let mut env = open()?;
    let mut failover_times = Times::default();
    for _ in 0..env_or("KILLS", KILLS)? {
        failover_times.push(kill_leader(&mut env)?);
    }
    let mut gaps = Times::default();
    for _ in 0..env_or("TRANSFERS", TRANSFERS)? {
        gaps.push(stop_leader(&mut env)?);
    }
    print_times(
        "kill -9 of the leader to the next acknowledged submission",
        &failover_times,
    );
    print_times(
        "SIGTERM of the leader: longest time without an acknowledgement",
        &gaps,
    );

    env.validate(Tolerance::default())
}

/// Kills the leader, and returns the time until the next acknowledgement.
fn kill_leader(env: &mut NetnsEnv) -> anyhow::Result<Duration> {
    env.wait_for_traffic()?;
    let leader = env.leader()?;
    let killed_at = Instant::now();
    env.stop_node(leader, Signal::SIGKILL)?;
    let recovery_time = env.recovery_time(killed_at)?;
    env.cluster.start(leader)?;
    env.wait_caught_up(leader)?;
    Ok(recovery_time)
}

/// Stops the leader, and returns the longest time without an acknowledgement.
fn stop_leader(env: &mut NetnsEnv) -> anyhow::Result<Duration> {
    env.wait_for_traffic()?;
    let leader = env.leader()?;
    let stopped_at = Instant::now();
    env.stop_node(leader, Signal::SIGTERM)?;
    env.workload.next_ack(Instant::now() + OBSERVE_AFTER)?;
    let gap = env.workload.longest_ack_gap(stopped_at, Instant::now());
    env.cluster.start(leader)?;
    env.wait_caught_up(leader)?;
    Ok(gap)
}
