//! Bit flips in the files of heads and agents. The node must refuse to start, and name the file and
//! a remedy. Once the bit is flipped back, it must work again. A head that stays damaged is
//! replaced as described in docs/src/admin/nodes.md, also if the leader's own snapshot is damaged.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};
use nix::sys::signal::Signal;
use serde_json::{Value, json};
use tests::cluster::{binary, eventually};
use tests::live_cluster::tolerate_stalls;
use tests::robustness::env::{RobustnessEnv, Validator, print_line};
use tests::robustness::validate::Tolerance;
use tests::storage_faults::bit_flip::{BitFlip, files, find};
use tests::storage_faults::cluster::{DiskFaultCluster, Sizes, open};
use worker::{RestoredState, StateDb};

/// Every error must contain this remedy.
const REMEDY: [&str; 2] = ["goctl admin node remove", "join it again"];

/// A snapshot with at most this many newer entries stays the latest for a while. More than half of
/// the snapshot threshold, so that two heads can have one at the same time.
const RECENT: u64 = 120;

#[test]
fn bit_flip_is_detected_and_the_head_can_be_replaced() -> anyhow::Result<()> {
    let mut env = open(Sizes::default())?;
    tolerate_stalls(&env.cluster.nodes)?;
    env.wait_for_traffic()?;
    env.wait_events(200)?;
    let head = follower(&env)?;
    for damage in [write_ahead_log, log_table, state_table] {
        let data = env.cluster.nodes.node(&head)?.data_dir.clone();
        eventually("the head has one set of tables", || {
            Ok((tables(&data)?.len() == 1).then_some(()))
        })?;
        env.cluster.nodes.kill(&head)?;
        let flip = damage(&data)?;
        check_refused(&mut env.cluster, &head, &flip)?;
        flip.undo()?;
        env.cluster.nodes.restart(&head)?;
        env.wait_caught_up(&head)?;
    }
    let missing_starts = check_agent_database(&mut env)?;
    env.cluster.nodes.kill(&head)?;
    let flip = write_ahead_log(&env.cluster.nodes.node(&head)?.data_dir)?;
    check_refused(&mut env.cluster, &head, &flip)?;
    let (mut cluster, validator) = env.stop_load()?;
    // Either of the other heads may be the leader when the new one joins.
    let mut others = cluster.heads();
    others.retain(|other| *other != head);
    wait_recent_snapshots(&validator, &others)?;
    let mut flips = Vec::new();
    for other in &others {
        flips.push(snapshot(&cluster.nodes.node(other)?.data_dir)?);
    }
    replace(&mut cluster, &head)?;
    let is_detected = others.iter().zip(&flips).any(|(other, flip)| {
        let log = cluster.nodes.log_of(other);
        log.contains("snapshot is damaged") && log.contains(&flip.name())
    });
    ensure!(is_detected, "the leader sent a damaged snapshot: {flips:?}");
    validator.validate(Tolerance { missing_starts })
}

fn follower(env: &RobustnessEnv<DiskFaultCluster>) -> anyhow::Result<String> {
    let leader = env.leader()?;
    let mut others = env
        .cluster
        .heads()
        .into_iter()
        .filter(|head| *head != leader);
    others.next().context("no follower")
}

/// Waits until no job is active, and the snapshots of these heads are so recent that a new head
/// will receive one of them.
fn wait_recent_snapshots(validator: &Validator, heads: &[String]) -> anyhow::Result<()> {
    let mut number = 0;
    eventually("the heads have recent snapshots", || {
        number += 1;
        let heads = heads.to_vec();
        let (client, path) = (
            validator.client().clone(),
            format!("/users/filler-{number}"),
        );
        validator.block_on(async move {
            let leader = client.leader().await?;
            let mut is_ready = client.active_jobs(leader).await? == 0;
            let last_log = client.raft_status(leader).await?.last_log;
            for head in &heads {
                let status = client.raft_status(client.head(head)?).await?;
                is_ready &= status.snapshot.is_some_and(|at| last_log < at + RECENT);
            }
            if is_ready {
                return Ok(Some(()));
            }
            // Append entries until there is a new snapshot.
            client
                .put::<Value>(leader, &path, &json!({"shared_uid": true}))
                .await?;
            Ok(None)
        })
    })
}

/// Damages the middle of the newest log entries.
fn write_ahead_log(data: &Path) -> anyhow::Result<BitFlip> {
    let file = files(&data.join("log"), "log")?.remove(0);
    let middle = std::fs::metadata(&file)?.len() / 2;
    BitFlip::create(file, middle)
}

/// Damages the first block of a table of the log.
fn log_table(data: &Path) -> anyhow::Result<BitFlip> {
    BitFlip::create(files(&data.join("log"), "sst")?.remove(0), 20)
}

/// Damages the administrator's record in the state tables.
fn state_table(data: &Path) -> anyhow::Result<BitFlip> {
    let mut dirs = tables(data)?;
    ensure!(dirs.len() == 1, "{dirs:?}");
    for file in files(&dirs.remove(0), "sst")? {
        if let Some(at) = find(&file, b"$argon2")? {
            return BitFlip::create(file, at);
        }
    }
    anyhow::bail!("no file contains the administrator's password hash")
}

/// Returns the directories of state tables: the current one, and briefly those replaced by a
/// snapshot.
fn tables(data: &Path) -> anyhow::Result<Vec<std::path::PathBuf>> {
    let mut dirs = Vec::new();
    for entry in std::fs::read_dir(data.join("state"))? {
        let path = entry?.path();
        dirs.extend(path.is_dir().then_some(path));
    }
    Ok(dirs)
}

/// Damages the first block of the newest snapshot, in a copy of the file.
fn snapshot(data: &Path) -> anyhow::Result<BitFlip> {
    let mut dirs = Vec::new();
    for entry in std::fs::read_dir(data.join("snapshots"))? {
        let path = entry?.path();
        dirs.extend(path.extension().is_none().then_some(path));
    }
    dirs.sort();
    let file = files(&dirs.pop().context("no snapshot")?, "sst")?.remove(0);
    // The original is hard-linked to the state tables, which must stay intact.
    let bytes = std::fs::read(&file)?;
    std::fs::remove_file(&file)?;
    std::fs::write(&file, bytes)?;
    BitFlip::create(file, 20)
}

/// Starts a node, which must exit with an error that names the file and the remedy.
fn check_refused(cluster: &mut DiskFaultCluster, node: &str, flip: &BitFlip) -> anyhow::Result<()> {
    let before = cluster.nodes.log_of(node).len();
    cluster.nodes.restart(node)?;
    let duration = cluster.nodes.wait_exit(node)?;
    let log = cluster.nodes.log_of(node).split_off(before);
    let last = log.trim().lines().last().unwrap_or_default().to_owned();
    print_line(&format!(
        "{}: refused after {} ms: {last}",
        flip.file.display(),
        duration.as_millis()
    ));
    for word in REMEDY.iter().copied().chain([flip.name().as_str()]) {
        ensure!(
            last.contains(word),
            "the error of {node} does not contain `{word}`: {log}"
        );
    }
    Ok(())
}

/// An agent with a damaged state database must refuse to start. Returns how often it was killed.
fn check_agent_database(env: &mut RobustnessEnv<DiskFaultCluster>) -> anyhow::Result<usize> {
    let agent = "worker-1";
    env.wait_for_traffic()?;
    let data = env.cluster.nodes.node(agent)?.data_dir.clone();
    let file = data.join("state.redb");
    let mut kills = 0;
    eventually("the agent was killed with every write synced", || {
        // A restarted agent needs time to get new attempts.
        env.wait_events(1 + 100 * kills)?;
        env.cluster.nodes.stop_node(agent, Signal::SIGKILL)?;
        kills += 1;
        if all_writes_synced(&file)? && !open_copy(&file)?.attempts.is_empty() {
            return Ok(Some(()));
        }
        env.cluster.nodes.restart(agent)?;
        Ok(None)
    })?;
    // Opening a damaged database may change it, so keep a copy.
    let backup = tempfile::NamedTempFile::new()?;
    std::fs::copy(&file, backup.path())?;
    // Damage the record of an attempt. Outdated pages also contain its name, so try each position.
    let restored = open_copy(&file)?;
    let (attempt, _) = restored
        .attempts
        .first()
        .context("the database has no attempts")?;
    let (text, name) = (std::fs::read(&file)?, attempt.spec.name.as_bytes());
    let windows = text.windows(name.len()).enumerate();
    let positions = windows.filter(|(_, word)| *word == name);
    let mut damaging_flip = None;
    for (at, _) in positions {
        let flip = BitFlip::create(file.clone(), at as u64)?;
        if open_copy(&file).is_err() {
            damaging_flip = Some(flip);
            break;
        }
        flip.undo()?;
    }
    let flip = damaging_flip.context("the database has no record of the attempt")?;
    check_refused(&mut env.cluster, agent, &flip)?;
    std::fs::copy(backup.path(), &file)?;
    env.cluster.nodes.restart(agent)?;
    Ok(kills)
}

/// True if the last write of a database was acknowledged. Otherwise the database may fall back to
/// the write before, instead of reporting the damage. Then a watermark with one more write is
/// rejected.
fn all_writes_synced(database: &Path) -> anyhow::Result<bool> {
    open_copy(database)?;
    let watermark = std::fs::read(database.with_extension("commits"))?;
    let (count, _) = watermark.split_first_chunk().context("invalid watermark")?;
    let incremented = (u64::from_le_bytes(*count) + 1).to_le_bytes();
    let checksum = crc32fast::hash(&incremented).to_le_bytes();
    Ok(open_copy_with(database, &[&incremented[..], &checksum].concat()).is_err())
}

/// Opens a copy of a database and its watermark. Without the watermark, redb would fall back to the
/// commit before the damaged one.
fn open_copy(database: &Path) -> anyhow::Result<RestoredState> {
    open_copy_with(
        database,
        &std::fs::read(database.with_extension("commits"))?,
    )
}

fn open_copy_with(database: &Path, watermark: &[u8]) -> anyhow::Result<RestoredState> {
    let dir = tempfile::tempdir()?;
    let copy = dir.path().join("state.redb");
    std::fs::copy(database, &copy)?;
    std::fs::write(copy.with_extension("commits"), watermark)?;
    Ok(StateDb::open(&copy)?.1)
}

/// Replaces a head as described in docs/src/admin/nodes.md, on the same host with the same name.
fn replace(cluster: &mut DiskFaultCluster, head: &str) -> anyhow::Result<()> {
    let (id, config, data) = {
        let node = cluster.nodes.node(head)?;
        (node.id, node.config.clone(), node.data_dir.clone())
    };
    cluster
        .nodes
        .goctl(&["admin", "head", "remove", head, "--yes"])?;
    eventually("the head is no longer a voter", || {
        Ok((!cluster.nodes.voters()?.contains(&id)).then_some(()))
    })?;
    cluster
        .nodes
        .goctl(&["admin", "node", "remove", head, "--yes", "--lose-results"])?;
    for entry in std::fs::read_dir(&data)? {
        let path = entry?.path();
        if path.is_dir() {
            std::fs::remove_dir_all(path)?;
        } else {
            std::fs::remove_file(path)?;
        }
    }
    let token = cluster
        .nodes
        .goctl(&["admin", "join-token", "create", "--role", "head", "-q"])?;
    let mut join = Command::new(binary("goagent")?);
    join.arg("--config")
        .arg(&config)
        .args(["join", token.trim()]);
    let output = join.output()?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(output.status.success(), "join: {stderr}");
    let file = std::fs::read_to_string(data.join("node.json"))?;
    let id = serde_json::from_str::<Value>(&file)?["node"]
        .as_u64()
        .context("no node id in node.json")?;
    cluster.nodes.restart(head)?;
    eventually("the new head is a voter", || {
        Ok(cluster.nodes.voters()?.contains(&id).then_some(()))
    })
}
