//! The schedule of power losses, and how a head is brought to each.
//!
//! Some happen at any time. The others happen at a failpoint in a head's storage code, where the
//! head stops itself (`GODOCKER_FAILPOINT`) and waits for the power loss.

use std::time::{Duration, Instant};

use anyhow::Context;
use api_types::cluster::raft::RaftStatus;
use raft::Failpoint;
use serde_json::{Value, json};
use simulation::rng::Rng;

use tests::cluster::eventually;
use tests::robustness::env::RobustnessEnv;
use tests::storage_faults::cluster::DiskFaultCluster;

/// Longest time from steady traffic to a power loss at any time, in milliseconds.
const DELAY_MAX_MS: u64 = 400;
/// Highest crossing at which a frequent failpoint triggers.
const CROSSINGS_MAX: u64 = 150;
/// A head this many entries behind receives a snapshot.
const SNAPSHOT_LAG: u64 = 400;
/// How often a leader is isolated until it writes an entry meanwhile.
const ISOLATIONS_MAX: usize = 10;
/// By then, an isolated leader accepts no more commands.
const QUORUM_LOST_AFTER: Duration = Duration::from_secs(3);

/// When the power fails.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PowerLossTime {
    /// This long after the traffic is steady.
    Any(Duration),
    /// When a head reaches this failpoint for the given number of times.
    At(Failpoint, u64),
}

/// One power loss.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct PowerLoss {
    /// When.
    pub(super) time: PowerLossTime,
    /// True if all heads lose power.
    pub(super) all_heads: bool,
    /// Index of the head.
    pub(super) head: usize,
}

/// Returns a schedule that depends only on the seed. Of five power losses, one hits one head at any
/// time, one hits all heads at any time, and three happen at failpoints. Every failpoint is used
/// once before any is repeated.
pub(super) fn generate(seed: u64, count: usize) -> Vec<PowerLoss> {
    let mut rng = Rng::new(seed);
    let mut points = Vec::new();
    let mut losses = Vec::new();
    for number in 0..count {
        let head = rng.index(3);
        let any = PowerLossTime::Any(Duration::from_millis(rng.below(DELAY_MAX_MS)));
        let (time, all_heads) = match number % 5 {
            0 => (any, false),
            2 => (any, true),
            _ => (at(&mut rng, &mut points), rng.chance(25)),
        };
        losses.push(PowerLoss {
            time,
            all_heads,
            head,
        });
    }
    losses
}

fn at(rng: &mut Rng, points: &mut Vec<Failpoint>) -> PowerLossTime {
    if points.is_empty() {
        *points = Failpoint::ALL.to_vec();
        rng.shuffle(points);
    }
    let point = points.pop().unwrap_or(Failpoint::LogWrite);
    let crossings = match point {
        Failpoint::LogWrite
        | Failpoint::LogSynced
        | Failpoint::AppendWrite
        | Failpoint::AppendSynced
        | Failpoint::StateMachineWrite => CROSSINGS_MAX,
        Failpoint::VoteWrite
        | Failpoint::VoteSynced
        | Failpoint::TruncateWrite
        | Failpoint::TruncateSynced
        | Failpoint::PurgeWrite
        | Failpoint::PurgeSynced
        | Failpoint::SnapshotBuilt
        | Failpoint::SnapshotCommitted
        | Failpoint::SnapshotReceived
        | Failpoint::InstallBeforeMarker
        | Failpoint::SegmentWrite
        | Failpoint::SegmentSynced
        | Failpoint::InstallAfterMarker => 1,
    };
    PowerLossTime::At(point, 1 + rng.below(crossings))
}

impl PowerLoss {
    /// Formats the power loss: `append-synced:40 of head-2`.
    pub(super) fn describe(&self, head: &str) -> String {
        let scope = if self.all_heads { "of all heads" } else { "" };
        match self.time {
            PowerLossTime::Any(after) => format!("{after:?} after, {head} {scope}"),
            PowerLossTime::At(point, crossing) => {
                format!("{}:{crossing} of {head} {scope}", point.name())
            }
        }
    }
}

/// Brings a head to the time of its power loss, under load.
pub(super) fn drive_to(
    env: &mut RobustnessEnv<DiskFaultCluster>,
    head: &str,
    time: PowerLossTime,
) -> anyhow::Result<()> {
    env.wait_for_traffic()?;
    let (point, crossing) = match time {
        PowerLossTime::Any(after) => {
            std::thread::sleep(after);
            return Ok(());
        }
        PowerLossTime::At(point, crossing) => (point, crossing),
    };
    let failpoint = format!("{}:{crossing}", point.name());
    match point {
        Failpoint::TruncateWrite | Failpoint::TruncateSynced => {
            return truncate(env, head, &failpoint).with_context(|| failpoint.clone());
        }
        Failpoint::SnapshotReceived
        | Failpoint::InstallBeforeMarker
        | Failpoint::InstallAfterMarker => fall_behind(env, head)?,
        Failpoint::LogWrite
        | Failpoint::LogSynced
        | Failpoint::VoteWrite
        | Failpoint::VoteSynced
        | Failpoint::AppendWrite
        | Failpoint::AppendSynced
        | Failpoint::PurgeWrite
        | Failpoint::PurgeSynced
        | Failpoint::StateMachineWrite
        | Failpoint::SnapshotBuilt
        | Failpoint::SegmentWrite
        | Failpoint::SegmentSynced
        | Failpoint::SnapshotCommitted => env.cluster.nodes.kill(head)?,
    }
    let variables = [("GODOCKER_FAILPOINT", failpoint.as_str())];
    env.cluster.nodes.restart_with(head, &variables)?;
    eventually("the head reaches its failpoint", || {
        let is_stopped = env.cluster.is_stopped(head)?;
        if !is_stopped && matches!(point, Failpoint::VoteWrite | Failpoint::VoteSynced) {
            // Any new leader makes it write a vote. It may still be starting, or have resumed its
            // own leadership without an election.
            let leader = env.leader()?;
            let mut candidates = std::iter::once(head.to_owned()).chain(env.cluster.heads());
            let next = candidates.find(|candidate| *candidate != leader);
            let _ = transfer_leadership(env, &next.context("no follower")?);
        }
        Ok(is_stopped.then_some(()))
    })
    .with_context(|| failpoint.clone())
}

/// Transfers the leadership to a head.
pub(super) fn transfer_leadership(
    env: &RobustnessEnv<DiskFaultCluster>,
    head: &str,
) -> anyhow::Result<()> {
    let client = env.client().clone();
    let body = json!({ "to": head });
    env.block_on(async move {
        let leader = client.leader().await?;
        client.post::<Value>(leader, "/raft/transfer", &body).await
    })?;
    Ok(())
}

/// Makes a head truncate its log: as leader it loses the followers, writes entries that no one else
/// has, and is killed, while the others commit different entries.
fn truncate(
    env: &mut RobustnessEnv<DiskFaultCluster>,
    head: &str,
    failpoint: &str,
) -> anyhow::Result<()> {
    for _ in 0..ISOLATIONS_MAX {
        if !isolate_leader(env, head)? {
            continue;
        }
        let committed = status(env, env.client().head(&env.leader()?)?)?.applied;
        let variables = [("GODOCKER_FAILPOINT", failpoint)];
        env.cluster.nodes.restart_with(head, &variables)?;
        // It has nothing to truncate if its entries had reached a follower after all.
        let has_truncated = eventually("the head reaches its failpoint, or catches up", || {
            if env.cluster.is_stopped(head)? {
                return Ok(Some(true));
            }
            let applied = status(env, env.client().head(head)?)?.applied;
            Ok((applied > committed).then_some(false))
        })?;
        if has_truncated {
            return Ok(());
        }
        env.cluster.nodes.kill(head)?;
        env.cluster.nodes.restart(head)?;
    }
    anyhow::bail!("the head never truncates its log")
}

/// Restarts the heads to which [`drive_to`] gave long logs, unless the power loss has done so.
pub(super) fn restore_short_logs(
    env: &mut RobustnessEnv<DiskFaultCluster>,
    restarted: &[String],
    time: PowerLossTime,
) -> anyhow::Result<()> {
    if let PowerLossTime::At(Failpoint::TruncateWrite | Failpoint::TruncateSynced, _) = time {
        let heads = env.cluster.heads();
        for head in heads.iter().filter(|head| !restarted.contains(head)) {
            env.cluster.nodes.kill(head)?;
            env.cluster.nodes.restart(head)?;
            env.wait_caught_up(head)?;
        }
    }
    Ok(())
}

/// Prepares one try of [`truncate`]. Returns false if no command reached the leader before it lost
/// its quorum, as on a slow host.
fn isolate_leader(env: &mut RobustnessEnv<DiskFaultCluster>, head: &str) -> anyhow::Result<bool> {
    eventually("the head is leader", || {
        if env.leader()? == head {
            return Ok(Some(()));
        }
        transfer_leadership(env, head).map(|()| None)
    })?;
    env.wait_for_traffic()?;
    let mut others = env.cluster.heads();
    others.retain(|other| other != head);
    for other in &others {
        env.cluster
            .nodes
            .signal(other, nix::sys::signal::Signal::SIGKILL)?;
    }
    for other in &others {
        env.cluster.nodes.wait_exit(other)?;
    }
    let at = env.client().head(head)?;
    let (before, isolated_at) = (status(env, at)?.last_log, Instant::now());
    let has_written = eventually("the isolated leader writes an entry, or stops", || {
        let now = status(env, at)?;
        let (own, followers): (Vec<_>, Vec<_>) =
            now.members.iter().partition(|member| member.name == head);
        let synced = own.first().and_then(|own| own.matched);
        if synced > Some(before) {
            return Ok(Some(true));
        }
        // On a slow host, all clients may already wait for entries written during the kills.
        let is_ahead = followers.iter().all(|follower| follower.matched < synced);
        Ok((isolated_at.elapsed() > QUORUM_LOST_AFTER).then_some(is_ahead))
    })?;
    if has_written {
        env.cluster.nodes.kill(head)?;
    }
    let restarted_at = Instant::now();
    for other in &others {
        // A short log would be purged before the head is back, and it would get a snapshot.
        let variables = [("GODOCKER_RAFT__TRAILING_LOGS", "20000")];
        env.cluster.nodes.restart_with(other, &variables)?;
    }
    env.workload.next_ack(restarted_at)?;
    Ok(has_written)
}

/// Kills a head, and waits until the others have purged the entries that it needs.
fn fall_behind(env: &mut RobustnessEnv<DiskFaultCluster>, head: &str) -> anyhow::Result<()> {
    let before = status(env, env.client().head(head)?)?.applied;
    env.cluster.nodes.kill(head)?;
    eventually("the others have purged their logs", || {
        let leader = status(env, env.client().head(&env.leader()?)?)?;
        let snapshot = leader.snapshot.unwrap_or(0);
        let is_purged =
            leader.applied >= before + SNAPSHOT_LAG && snapshot > before + SNAPSHOT_LAG / 2;
        Ok(is_purged.then_some(()))
    })
}

fn status(env: &RobustnessEnv<DiskFaultCluster>, head: usize) -> anyhow::Result<RaftStatus> {
    let client = env.client().clone();
    env.block_on(async move { client.raft_status(head).await })
}

#[test]
fn schedule_covers_every_failpoint_and_depends_only_on_the_seed() {
    let losses = generate(7, 100);
    assert_eq!(losses, generate(7, 100));
    assert_ne!(losses, generate(8, 100));
    for point in Failpoint::ALL {
        let has = |loss: &&PowerLoss| matches!(loss.time, PowerLossTime::At(at, _) if at == point);
        assert!(losses.iter().filter(has).count() >= 3, "{point:?}");
    }
    let all = losses.iter().filter(|loss| loss.all_heads).count();
    assert!((20..80).contains(&all), "{all}");
}
