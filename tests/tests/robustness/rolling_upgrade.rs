//! A rolling upgrade and downgrade of all nodes under load, and Raft between two releases.
//!
//! `FROM_BIN_DIR` is the directory of the older goagent.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context;
use api_types::cluster::upgrade::UpgradeStatus;
use nix::sys::signal::Signal;
use tests::cluster::{binary, eventually};
use tests::netns::Partition;
use tests::robustness::Times;
use tests::robustness::validate::Tolerance;

use crate::env::{ClusterOptions, NetnsEnv, print_times};
use crate::netns_cluster::{HEADS, WORKERS, name};
use crate::steady_state::request_transfer;

/// After a node has stopped, acknowledgements are observed for this long.
const OBSERVE_AFTER: Duration = Duration::from_millis(300);

#[test]
fn rolling_restart_loses_no_jobs() -> anyhow::Result<()> {
    let program = binary("goagent")?;
    replace_all_nodes(&program, &[&program])
}

#[test]
#[ignore = "needs FROM_BIN_DIR"]
fn rolling_upgrade_and_downgrade_lose_no_jobs() -> anyhow::Result<()> {
    let new = binary("goagent")?;
    let old = PathBuf::from(std::env::var("FROM_BIN_DIR")?).join("goagent");
    anyhow::ensure!(
        std::fs::read(&old)? != std::fs::read(&new)?,
        "FROM_BIN_DIR has the current goagent: name that of an older release"
    );
    replace_all_nodes(&old, &[&new, &old, &new])
}

/// Starts a cluster with the `first` program, and gives its nodes that of each round in turn.
fn replace_all_nodes(first: &Path, rounds: &[&Path]) -> anyhow::Result<()> {
    let options = ClusterOptions {
        program: Some(first.into()),
        ..ClusterOptions::default()
    };
    let mut env = options.open()?;
    let mut gaps = Times::default();
    let version = cluster_version(&env)?;
    // The last worker holds back the cluster version, so the other nodes can be downgraded.
    let [workers @ .., last] = WORKERS;
    for program in rounds {
        for host in workers.into_iter().chain(followers_first(&env)?) {
            gaps.push(replace(&mut env, host, program)?);
        }
        assert_eq!(cluster_version(&env)?, version);
    }
    gaps.push(replace(&mut env, last, rounds[rounds.len() - 1])?);
    eventually("the cluster version is raised", || {
        Ok((cluster_version(&env)? == model::format::CLUSTER_VERSION).then_some(()))
    })?;
    env.wait_for_traffic()?;
    print_times(
        "replacement of a node's binary: longest time without an acknowledgement",
        &gaps,
    );

    env.validate(Tolerance {
        missing_starts: rounds.len() * workers.len() + 1,
    })
}

#[test]
#[ignore = "needs FROM_BIN_DIR"]
fn heads_of_two_releases_lead_and_repair_each_other() -> anyhow::Result<()> {
    let old = PathBuf::from(std::env::var("FROM_BIN_DIR")?).join("goagent");
    let new = binary("goagent")?;
    let options = ClusterOptions {
        program: Some(old.clone()),
        ..ClusterOptions::default()
    };
    let mut env = options.open()?;
    let [single, second, third] = HEADS;
    for (minority, majority) in [(&new, &old), (&old, &new)] {
        env.cluster.more_config = "";
        for (host, program) in [(single, minority), (second, majority), (third, majority)] {
            replace(&mut env, host, program)?;
        }
        for host in [second, single, third] {
            transfer(&env, host)?;
        }
        // The next leader needs the votes of both releases.
        env.stop_node(third, Signal::SIGKILL)?;
        env.recovery_time(Instant::now())?;
        env.cluster.start(third)?;
        eventually("the head had a conflicting log", || diverge(&env, single))?;

        env.cluster.more_config = "[raft]\nsnapshot_threshold = 50\ntrailing_logs = 10\n";
        for host in [second, third] {
            replace(&mut env, host, majority)?;
        }
        catch_up_from_snapshot(&mut env, single)?;
    }
    // The heads must list equal jobs, and the newer release shows more fields of an attempt.
    replace(&mut env, single, &new)?;
    env.validate(Tolerance::default())
}

fn transfer(env: &NetnsEnv, to: u8) -> anyhow::Result<()> {
    eventually("the transfer succeeds", || {
        request_transfer(env, env.leader()?, to)?;
        Ok((env.leader()? == to).then_some(()))
    })?;
    env.wait_for_traffic()
}

/// Isolates a head as leader until another one leads. `None` if it appended nothing meanwhile.
fn diverge(env: &NetnsEnv, host: u8) -> anyhow::Result<Option<()>> {
    transfer(env, host)?;
    let others = Vec::from_iter(HEADS.into_iter().filter(|other| *other != host));
    // No election may lengthen their logs before they are read.
    env.cluster
        .net
        .partition(others[0], &others[1..], Partition::Full)?;
    // In this order: a leader whose last batch is not acknowledged appends no other.
    for direction in [Partition::Outbound, Partition::Inbound] {
        env.cluster.net.partition(host, &others, direction)?;
    }
    // The others cannot have more of this leader's entries.
    let replicated = env
        .raft_status(others[0])?
        .last_log
        .max(env.raft_status(others[1])?.last_log);
    env.cluster.net.heal(others[0])?;
    env.recovery_time(Instant::now())?;
    let has_diverged = env.raft_status(host)?.last_log > replicated;
    env.cluster.net.heal(host)?;
    env.wait_caught_up(host)?;
    Ok(has_diverged.then_some(()))
}

fn catch_up_from_snapshot(env: &mut NetnsEnv, host: u8) -> anyhow::Result<()> {
    env.stop_node(host, Signal::SIGKILL)?;
    let generation = env.cluster.state_generation(host)?;
    env.recovery_time(Instant::now())?;
    let last = env.raft_status(env.leader()?)?.last_log;
    eventually("the entries that the head lacks are purged", || {
        Ok((env.raft_status(env.leader()?)?.snapshot > Some(last + 200)).then_some(()))
    })?;
    env.cluster.start(host)?;
    env.wait_caught_up(host)?;
    assert_ne!(env.cluster.state_generation(host)?, generation);
    Ok(())
}

fn cluster_version(env: &NetnsEnv) -> anyhow::Result<u8> {
    let status: UpgradeStatus = eventually("a head responds", || {
        let client = env.client();
        env.block_on(async move { client.get(0, "/upgrade").await })
            .map(Some)
    })?;
    Ok(status.cluster_version)
}

/// Returns the heads, with the leader last.
fn followers_first(env: &NetnsEnv) -> anyhow::Result<Vec<u8>> {
    let leader = env.leader()?;
    let followers = HEADS.into_iter().filter(|head| *head != leader);
    Ok(followers.chain([leader]).collect())
}

/// Stops a node, and starts it with another binary. Returns the longest time without an
/// acknowledgement.
fn replace(env: &mut NetnsEnv, host: u8, program: &Path) -> anyhow::Result<Duration> {
    env.wait_for_traffic()?;
    let stopped_at = Instant::now();
    env.stop_node(host, Signal::SIGTERM)?;
    env.cluster.install(host, program);
    env.cluster.start(host)?;
    if HEADS.contains(&host) {
        env.wait_caught_up(host)?;
    } else {
        env.wait_events(2).with_context(|| name(host))?;
    }
    env.workload.next_ack(Instant::now() + OBSERVE_AFTER)?;
    Ok(env.workload.longest_ack_gap(stopped_at, Instant::now()))
}
