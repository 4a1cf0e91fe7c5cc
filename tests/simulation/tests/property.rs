//! Property tests of the state machine with 14,000 random command streams each.
//!
//! A case is a seed. In the environment, `CASES=500000` runs more, `SEED=7` one. A failure
//! prints its seed, and the shortest stream that still fails.
#![allow(clippy::unwrap_used, reason = "tests")]

use std::panic::{AssertUnwindSafe, catch_unwind};

use anyhow::{Context, Result, ensure};
use model::format::{decode, encode};
use model::jobs::assignment::StatusUpdate;
use model::limits::RUNTIME_SAMPLES_MAX;
use model::scheduling::association::Association;
use model::{ChangeSet, Command, EntryMeta, LogIndex, NodeId, Reply, State, Table};
use serde::Deserialize;
use serde::de::value::StrDeserializer;
use simulation::generator::CommandGenerator;
use simulation::invariants::{Disk, Replica, ensure_equal, reload};
use simulation::rng::Rng;
use simulation::seeds::for_each_seed;

/// Cases per property.
const CASES: u64 = 7_000;
/// Entries in the longest stream.
const ENTRIES_MAX: u64 = 56;
/// Most entries that are left out on trial to shrink a failing stream.
const SHRINK_MAX: usize = 2_000;

/// A log entry.
type Entry = (EntryMeta, Command);
/// A status update and its node.
type NodeUpdate = (NodeId, StatusUpdate);

#[test]
fn any_stream_keeps_invariants_and_replays() {
    for_each_seed("property", CASES, |seed| {
        let log = generate(seed)?;
        replay(&log, Rng::new(seed).index(log.len()))
    });
}

#[test]
fn updates_in_any_order_give_the_same_state() {
    for_each_seed("property", CASES, |seed| {
        let mut rng = Rng::new(seed);
        let (start, log, reports) = log_with_updates(&mut rng)?;
        let last = log.last().map_or(0, |(at, _)| at.index.0);
        let singly = reports.iter().map(|report| vec![report.clone()]);
        let once = apply_updates(start.clone(), last, singly)?;
        let mut many = reports.clone();
        for _ in 0..rng.below(6) {
            many.extend(rng.pick(&reports));
        }
        rng.shuffle(&mut many);
        let size = 1 + rng.index(4);
        let other = apply_updates(start, last, many.chunks(size).map(<[_]>::to_vec))?;
        let details = || format!("reports {many:?}\nin entries of {size}, after {log:?}");
        ensure_equal(&unordered_disk(&once)?, &unordered_disk(&other)?).with_context(details)?;
        ensure!(
            finished_jobs(&once) == finished_jobs(&other),
            "the finished jobs differ: {}",
            details()
        );
        ensure!(
            usage_records(&once) == usage_records(&other),
            "the accounting records differ: {}",
            details()
        );
        Ok(())
    });
}

#[test]
fn every_command_is_generated_and_accepted() {
    let unknown = StrDeserializer::<Variants>::new("");
    let mut missing = Command::deserialize(unknown).unwrap_err().0;
    assert!(missing.contains(&"InitCluster"));
    missing.push("a study");
    for seed in 0..CASES {
        let (mut state, mut stream) = (State::default(), CommandGenerator::new(seed));
        for _ in 0..stream_length(seed) {
            let (at, command) = stream.next(&state);
            let text = format!("{command:?}");
            if !matches!(state.apply(at, command).0, Reply::Rejected(_)) {
                missing.retain(|name| text.split('(').next() != Some(name));
                missing.retain(|name| *name != "a study" || !text.contains("StudyChange"));
            }
        }
        if missing.is_empty() {
            return;
        }
    }
    panic!("no stream has an accepted {missing:?}: add it to tests/simulation/src/generator");
}

/// The names of an enum's variants, which serde passes to the error for an unknown one.
#[derive(Debug)]
struct Variants(Vec<&'static str>);

impl serde::de::Error for Variants {
    fn custom<T>(_: T) -> Variants {
        Variants(Vec::new())
    }

    fn unknown_variant(_: &str, expected: &'static [&'static str]) -> Variants {
        Variants(expected.into())
    }
}

impl std::error::Error for Variants {}

impl std::fmt::Display for Variants {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.0.join(", ").fmt(f)
    }
}

/// Generates a stream and checks every invariant after each entry.
fn generate(seed: u64) -> Result<Vec<Entry>> {
    let (mut replica, mut stream) = (Replica::default(), CommandGenerator::new(seed));
    let mut log: Vec<Entry> = Vec::new();
    for _ in 0..stream_length(seed) {
        let (at, command) = stream.next(&replica.state);
        log.push((at, command.clone()));
        let stepped = catch_unwind(AssertUnwindSafe(|| replica.step(at, &command)));
        if !matches!(stepped, Ok(Ok(_))) {
            return Err(shrink(log));
        }
    }
    if let Err(error) = replica.check_disk() {
        return Err(shrink(log).context(error));
    }
    Ok(log)
}

fn stream_length(seed: u64) -> u64 {
    8 + Rng::new(seed).below(ENTRIES_MAX - 8)
}

/// Checks the invariants of a whole stream.
fn check_all(log: &[Entry]) -> Result<()> {
    let mut replica = Replica::default();
    let all = AssertUnwindSafe(|| {
        for (at, command) in log {
            replica.step(*at, command)?;
        }
        replica.check_disk()
    });
    catch_unwind(all).unwrap_or_else(|_| Err(anyhow::anyhow!("panicked")))
}

/// Shrinks a failing stream by leaving out entries that are not needed for the failure.
fn shrink(mut log: Vec<Entry>) -> anyhow::Error {
    let (mut at, mut attempts) = (log.len(), 0);
    while at > 0 && attempts < SHRINK_MAX {
        at -= 1;
        attempts += 1;
        let mut shorter = log.clone();
        let is_upgrade = matches!(shorter.remove(at).1, Command::SetClusterVersion(_));
        if !is_upgrade && check_all(&shorter).is_err() {
            log = shorter;
            at = at.min(log.len());
        }
    }
    let lines: Vec<String> = log
        .iter()
        .map(|(at, command)| format!("{at:?} {command:?}"))
        .collect();
    match check_all(&log) {
        Ok(()) => anyhow::anyhow!("the shortened stream does not fail:\n{}", lines.join("\n")),
        Err(error) => error.context(format!("the stream:\n{}", lines.join("\n"))),
    }
}

/// Checks that a second head, which applies the same log and restarts from its disk on the way, has
/// the same results and the same state.
fn replay(log: &[Entry], restart: usize) -> Result<()> {
    let (mut first, mut second) = (State::default(), State::default());
    for (number, (at, command)) in log.iter().enumerate() {
        if number == restart && second.is_initialized() {
            second = reload(&second)?;
        }
        let expected: (Reply, ChangeSet) = first.apply(*at, command.clone());
        let actual = second.apply(*at, command.clone());
        ensure!(
            expected == actual,
            "entry {number} of {log:?}: {expected:?} and {actual:?}"
        );
    }
    let keys: Vec<_> = first.records().collect();
    ensure!(
        keys.iter().cloned().eq(second.records()),
        "the record keys differ after {log:?}"
    );
    for key in keys {
        ensure!(
            first.record(&key) == second.record(&key),
            "{key:?} differs after {log:?}"
        );
    }
    Ok(())
}

/// Returns a log that leaves attempts active, and status updates that their nodes may send, without
/// contradictions. Updates about finished and unknown attempts are among them.
fn log_with_updates(rng: &mut Rng) -> Result<(Replica, Vec<Entry>, Vec<NodeUpdate>)> {
    let mut stream = CommandGenerator::new(rng.bits());
    let (mut replica, mut log) = (Replica::default(), Vec::new());
    let mut reports: Vec<NodeUpdate> = Vec::new();
    for _ in 0..16 + rng.below(16) {
        let (at, command) = stream.next(&replica.state);
        if let Command::UpdateAttempts(status) = &command {
            reports.extend(status.updates.iter().cloned());
        }
        replica.step(at, &command)?;
        log.push((at, command));
    }
    // Whether a node has failed attempts in a row depends on their order.
    let mut policy = replica.state.policy().jobs.clone();
    policy.drain_after_failures = 0;
    let entry = (stream.next(&replica.state).0, Command::SetJobPolicy(policy));
    replica.step(entry.0, &entry.1)?;
    log.push(entry);
    reports.retain(|(node, report)| {
        !is_current(&replica.state, *node, report) && !replica.state.is_new_status(*node, report)
    });
    for (job, task) in replica.state.tasks() {
        // Whether a task is requeued depends on whether the limit of failures is reached by then,
        // and in a gang on which task ends first. Sizes and chains follow the order too.
        let mut array = job.spec.array.iter();
        let learns_in_order = job.spec.sizing.is_some() || job.prefetched_count() > 0;
        if learns_in_order || job.is_gang() || array.any(|array| array.max_failures.is_some()) {
            continue;
        }
        let Some((id, attempt)) = task.attempt_id().zip(task.attempt()) else {
            continue;
        };
        let ends = rng.chance(70);
        let updates = stream.consistent_updates(id, attempt, ends);
        reports.extend(updates.into_iter().map(|report| (attempt.node, report)));
    }
    Ok((replica, log, reports))
}

fn is_current(state: &State, node: NodeId, report: &StatusUpdate) -> bool {
    let task = state.task(report.attempt.task);
    task.and_then(|(_, task)| task.attempt_id().zip(task.attempt()))
        .is_some_and(|(id, attempt)| {
            id == report.attempt
                && attempt.fencing_token == report.fencing_token
                && attempt.node == node
        })
}

/// Applies status updates after entry `last`, all at the same time.
fn apply_updates(
    mut replica: Replica,
    last: u64,
    entries: impl Iterator<Item = Vec<NodeUpdate>>,
) -> Result<Replica> {
    let mut last = EntryMeta {
        index: LogIndex(last),
        time: replica.state.now(),
    };
    for reports in entries {
        last.index.0 += 1;
        let status = model::command::UpdateAttempts { updates: reports };
        replica.step(last, &Command::UpdateAttempts(status))?;
    }
    replica.check_disk()?;
    Ok(replica)
}

/// The disk without the order of the last runtimes of each association, which is that of the
/// reports. In a full list, that order also decides which are retained. Also without the count of
/// short tasks in a row.
fn unordered_disk(replica: &Replica) -> Result<Disk> {
    let mut disk = replica.disk.clone();
    for ((table, _), record) in &mut disk {
        if Table::ALL[*table] == Table::Job {
            let mut job: model::jobs::Job = decode(record)?;
            if let Some(array) = &mut job.array {
                array.short_tasks = 0;
            }
            *record = encode(&job);
        }
        if Table::ALL[*table] == Table::Association {
            let mut association: Association = decode(record)?;
            let runtimes = &mut association.runtimes;
            runtimes.sort_by_key(|sample| (sample.time_limit, sample.elapsed));
            if runtimes.len() == RUNTIME_SAMPLES_MAX {
                runtimes.clear();
            }
            *record = encode(&association);
        }
    }
    Ok(disk)
}

fn finished_jobs(replica: &Replica) -> Vec<model::jobs::FinishedJob> {
    let mut finished = replica.finished_jobs.clone();
    finished.sort_by_key(|job| job.id);
    finished
}

fn usage_records(replica: &Replica) -> Vec<model::history::accounting::UsageRecord> {
    let mut records = replica.usage_records.clone();
    records.sort_by_key(|record| record.attempt);
    records
}
