//! A rolling upgrade and downgrade of all nodes under load.
//!
//! `FROM_BIN_DIR` is the directory of the older goagent. Without it, this is a rolling restart.

use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use anyhow::Context;
use api_types::upgrade::UpgradeStatus;
use nix::sys::signal::Signal;
use tests::cluster::{binary, eventually};
use tests::robustness::Times;
use tests::robustness::validate::Tolerance;

use crate::env::{ClusterOptions, NetnsEnv, print_times};
use crate::netns_cluster::{HEADS, WORKERS, name};

/// After a node has stopped, acknowledgements are observed for this long.
const OBSERVE_AFTER: Duration = Duration::from_millis(300);

#[test]
fn rolling_upgrade_and_downgrade_lose_no_jobs() -> anyhow::Result<()> {
    let new = binary("goagent")?;
    let old = std::env::var_os("FROM_BIN_DIR").map(|dir| PathBuf::from(dir).join("goagent"));
    let old = old.unwrap_or_else(|| new.clone());
    let options = ClusterOptions {
        program: Some(old.clone()),
        ..ClusterOptions::default()
    };
    let mut env = options.open()?;
    let mut gaps = Times::default();
    let version = cluster_version(&env)?;
    // The last worker holds back the cluster version, so the other nodes can be downgraded.
    let [workers @ .., last] = WORKERS;
    let rounds = if old == new {
        vec![&new]
    } else {
        vec![&new, &old, &new]
    };
    for program in &rounds {
        for host in workers.into_iter().chain(followers_first(&env)?) {
            gaps.push(replace(&mut env, host, program)?);
        }
        assert_eq!(cluster_version(&env)?, version);
    }
    gaps.push(replace(&mut env, last, &new)?);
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
