//! Without faults there are no elections, and a leadership transfer makes no node suspect.
//! `STEADY_SECONDS` sets how long the cluster runs under load without faults.

use std::time::{Duration, Instant};

use anyhow::ensure;
use api_types::notifications::event::{Event, kind};
use tests::cluster::eventually;
use tests::robustness::env_or;
use tests::robustness::validate::Tolerance;

use crate::env::{NetnsEnv, open, print_line};
use crate::netns_cluster::{HEADS, SUSPECT_MS, name};

const STEADY_SECONDS: u64 = 10;
const TRANSFERS: usize = 20;
/// After every so many transfers, the new leader leads longer than the suspect timeout.
const LONG_TERM_EVERY: usize = 5;
/// Interval at which the term is checked.
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A leadership transfer is requested again after this time.
const RETRY_INTERVAL: Duration = Duration::from_secs(5);

#[test]
#[ignore = "needs an idle host: packaging/robustness.sh steady_state"]
fn no_elections_or_suspect_nodes_without_faults() -> anyhow::Result<()> {
    let mut env = open()?;
    run_without_faults(&env)?;
    env.validate(Tolerance::default())?;
    let before = env.raft_status(env.leader()?)?.applied;
    for number in 1..=env_or("TRANSFERS", TRANSFERS)? {
        transfer_to_next(&env)?;
        if number.is_multiple_of(LONG_TERM_EVERY) {
            // This is the time in which nodes could become suspect.
            std::thread::sleep(Duration::from_millis(SUSPECT_MS + 300));
        }
    }
    let status_events = status_changes(&env, before)?;
    ensure!(
        status_events.is_empty(),
        "leadership transfers changed the status of nodes: {status_events:?}"
    );
    print_line("leadership transfers without load: no node became suspect");
    Ok(())
}

/// Runs the load without faults, during which the term must not change.
fn run_without_faults(env: &NetnsEnv) -> anyhow::Result<()> {
    env.wait_for_traffic()?;
    let length = Duration::from_secs(env_or("STEADY_SECONDS", STEADY_SECONDS)?);
    let (began, term) = (Instant::now(), env.term()?);
    while began.elapsed() < length {
        std::thread::sleep(CHECK_INTERVAL);
        let now = env.term()?;
        ensure!(
            now == term,
            "election without a fault after {:?}: term {now} after {term}",
            began.elapsed()
        );
    }
    print_line(&format!("no election in {length:?} under load"));
    Ok(())
}

/// Transfers the leadership to the next head. If votes are delayed, another head may be elected,
/// and the transfer is requested again.
fn transfer_to_next(env: &NetnsEnv) -> anyhow::Result<()> {
    let next = HEADS[usize::from(env.leader()?) % HEADS.len()];
    let mut requested_at: Option<Instant> = None;
    eventually("the next head is leader", || {
        let leader = env.leader()?;
        if leader == next {
            return Ok(Some(()));
        }
        if requested_at.is_none_or(|requested_at| requested_at.elapsed() > RETRY_INTERVAL) {
            requested_at = Some(Instant::now());
            request_transfer(env, leader, next)?;
        }
        Ok(None)
    })
}

/// Requests a leadership transfer from the leader.
pub(crate) fn request_transfer(env: &NetnsEnv, from: u8, to: u8) -> anyhow::Result<()> {
    let client = env.client();
    let at = client.head(&name(from))?;
    let body = serde_json::json!({ "to": name(to) });
    env.block_on(async move {
        client
            .post::<serde_json::Value>(at, "/raft/transfer", &body)
            .await
    })?;
    Ok(())
}

/// Returns the node status events after a log entry.
fn status_changes(env: &NetnsEnv, after: u64) -> anyhow::Result<Vec<Event>> {
    let client = env.client();
    let path = format!(
        "/events?after={after}&type={}&follow=false",
        kind::NODE_STATUS
    );
    env.block_on(async move { client.events(0, &path).await })
}
