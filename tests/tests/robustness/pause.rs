//! Heads are paused with SIGSTOP and resumed, and agents are killed while they run jobs.
//!
//! `PAUSES` and `AGENT_KILLS` set how often, `PAUSE_MS` the longest pause.

use std::time::Duration;

use anyhow::Context;
use nix::sys::signal::Signal;
use simulation::rng::Rng;
use tests::robustness::env_or;
use tests::robustness::validate::Tolerance;

use crate::env::{NetnsEnv, open, print_line};
use crate::netns_cluster::{HEADS, WORKERS};

const SEED: u64 = 3;
const PAUSES: usize = 4;
const PAUSE_MS: u64 = 2_000;
/// Shortest pause, in milliseconds.
const PAUSE_MIN_MS: u64 = 100;
const AGENT_KILLS: usize = 2;
/// Starts and exits of attempts between two kills.
const EVENTS_BETWEEN_KILLS: usize = 40;

#[test]
fn paused_heads_and_killed_agents_lose_no_jobs() -> anyhow::Result<()> {
    let mut env = open()?;
    let seed = env_or("SEED", SEED)?;
    print_line(&format!("SEED={seed}"));
    let mut rng = Rng::new(seed);
    let (pauses, max_ms) = (env_or("PAUSES", PAUSES)?, env_or("PAUSE_MS", PAUSE_MS)?);
    for number in 0..pauses {
        let length = length(&mut rng, number, pauses, max_ms);
        pause(&env, &mut rng, length, number % 4 != 3)?;
    }
    let kills = env_or("AGENT_KILLS", AGENT_KILLS)?;
    for number in 0..kills {
        env.wait_for_traffic()?;
        let agent = WORKERS[number % WORKERS.len()];
        env.stop_node(agent, Signal::SIGKILL)?;
        env.cluster.start(agent)?;
        env.wait_events(EVENTS_BETWEEN_KILLS)?;
    }
    env.validate(Tolerance {
        missing_starts: kills,
    })
}

/// Returns the length of a pause. The lengths grow exponentially with a little jitter, so that
/// short pauses, which have no effect, are as frequent as long ones.
fn length(rng: &mut Rng, number: usize, pauses: usize, max_ms: u64) -> Duration {
    #[allow(
        clippy::cast_precision_loss,
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "a few seconds, to the millisecond"
    )]
    let millis = {
        let fraction = (number as f64 + 1.0) / pauses as f64;
        let ratio = max_ms as f64 / PAUSE_MIN_MS as f64;
        (PAUSE_MIN_MS as f64 * ratio.powf(fraction)) as u64
    };
    Duration::from_millis(millis - rng.below(millis / 10))
}

/// Pauses the leader or a follower, and resumes it.
fn pause(env: &NetnsEnv, rng: &mut Rng, length: Duration, is_leader: bool) -> anyhow::Result<()> {
    env.wait_for_traffic()?;
    let leader = env.leader()?;
    let others = HEADS.into_iter().filter(|head| *head != leader);
    let other = rng.pick(&others.collect::<Vec<_>>());
    let head = if is_leader {
        leader
    } else {
        other.context("another head")?
    };
    env.cluster.signal(head, Signal::SIGSTOP)?;
    // The length of the pause is the injected fault.
    std::thread::sleep(length);
    env.cluster.signal(head, Signal::SIGCONT)?;
    env.wait_caught_up(head)
}
