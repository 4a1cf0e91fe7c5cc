//! An incomplete log must not be opened.

use std::fs;
use std::path::Path;

use openraft::RaftLogReader;
use openraft::storage::RaftLogStorage;

use crate::database::{Database, Kind, WriteBatch};
use crate::error::RaftError;
use crate::log_store::LogStore;
use crate::tests::stores::{
    append, close, crash_image, entries, files, indexes, log_id, open_log, open_state_machine, vote,
};

async fn close_log(log: LogStore) {
    close(move || log.close()).await;
}

/// Modifies records of a closed log.
fn modify(dir: &Path, modify: impl FnOnce(&mut WriteBatch)) {
    let db = Database::open(&dir.join("log"), Kind::Log).unwrap();
    let mut batch = WriteBatch::default();
    modify(&mut batch);
    db.write(batch, true).unwrap();
}

fn entry_key(index: u64) -> Vec<u8> {
    [&b"E"[..], &index.to_be_bytes()].concat()
}

/// A log with entries 5 to 20 and one record of every other type.
async fn create_log(dir: &Path) {
    let mut log = open_log(dir).unwrap();
    log.save_vote(&vote(1)).await.unwrap();
    append(&log, entries(1, 0, 20)).await.unwrap();
    log.purge(log_id(1, 4)).await.unwrap();
    assert!(log.is_known_incarnation(2, [2; 16]).await.unwrap());
    log.save_committed(Some(log_id(1, 19))).await.unwrap();
    close_log(log).await;
}

#[tokio::test]
async fn purge_point_survives_a_crash() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open_log(dir.path()).unwrap();
    append(&log, entries(1, 0, 20)).await.unwrap();
    log.purge(log_id(1, 9)).await.unwrap();
    let crashed = crash_image(dir.path());
    let mut after = open_log(crashed.path()).unwrap();
    let state = after.get_log_state().await.unwrap();
    assert_eq!(state.last_purged_log_id, Some(log_id(1, 9)));
    assert_eq!(state.last_log_id, Some(log_id(1, 20)));
    assert_eq!(indexes(&after).await, (10..=20).collect::<Vec<_>>());

    // Also for a purge beyond the last entry, as after an installed snapshot.
    after.purge(log_id(2, 50)).await.unwrap();
    let again = crash_image(crashed.path());
    let mut again = open_log(again.path()).unwrap();
    let state = again.get_log_state().await.unwrap();
    assert_eq!(state.last_purged_log_id, Some(log_id(2, 50)));
    assert_eq!(state.last_log_id, Some(log_id(2, 50)));
    append(&again, entries(2, 51, 52)).await.unwrap();
}

/// A missing purge point must not be mistaken for a log that begins later.
#[tokio::test]
async fn log_without_purge_point_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    create_log(dir.path()).await;
    modify(dir.path(), |batch| batch.delete(b"Mpurged"));
    match open_log(dir.path()).err() {
        Some(RaftError::Unreadable { key, .. }) => assert_eq!(key, "log entry 5"),
        other => panic!("{other:?}"),
    }
}

#[tokio::test]
async fn undecodable_log_record_is_reported_by_key() {
    let records = [
        (b"Mowner".to_vec(), "owner"),
        (b"Mvote".to_vec(), "vote"),
        (b"Mpurged".to_vec(), "purged"),
        (b"Mcommitted".to_vec(), "committed"),
        (b"Mpeers".to_vec(), "peers"),
        (entry_key(5), "log entry 5"),
        (entry_key(13), "log entry 13"),
        (entry_key(20), "log entry 20"),
    ];
    let original = tempfile::tempdir().unwrap();
    create_log(original.path()).await;
    close_log(open_log(original.path()).unwrap()).await;
    for (record, name) in records {
        let dir = crash_image(original.path());
        let db = Database::open(&dir.path().join("log"), Kind::Log).unwrap();
        let mut bytes = db.get(&record).unwrap().unwrap();
        drop(db);
        *bytes.last_mut().unwrap() ^= 1;
        modify(dir.path(), |batch| batch.put(&record, &bytes));
        match open_log(dir.path()).err() {
            Some(RaftError::Unreadable { key, path, .. }) => {
                assert_eq!((key.as_str(), path), (name, dir.path().join("log")));
            }
            other => panic!("{name}: {other:?}"),
        }
    }
}

#[tokio::test]
async fn undecodable_state_record_is_reported_by_key() {
    let original = tempfile::tempdir().unwrap();
    let state_machine = open_state_machine(original.path()).unwrap();
    crate::tests::stores::apply(&state_machine, entries(1, 0, 3))
        .await
        .unwrap();
    close(move || state_machine.close()).await;
    for (record, name) in [(&b"Mapplied"[..], "applied"), (b"Suuser-2", "user/user-2")] {
        let dir = crash_image(original.path());
        let db = Database::open(&dir.path().join("state/1"), Kind::StateMachine).unwrap();
        let mut bytes = db.get(record).unwrap().unwrap();
        bytes.pop();
        let mut batch = WriteBatch::default();
        batch.put(record, &bytes);
        db.write(batch, true).unwrap();
        drop(db);
        match open_state_machine(dir.path()).err() {
            Some(RaftError::Unreadable { key, .. }) => assert_eq!(key, name),
            other => panic!("{name}: {other:?}"),
        }
    }
}

/// All heads have the same state: if a violated invariant kept one from starting, it would keep
/// all.
#[tokio::test]
async fn inconsistent_state_is_loaded_and_reported() {
    let dir = tempfile::tempdir().unwrap();
    let state_machine = open_state_machine(dir.path()).unwrap();
    crate::tests::stores::apply(&state_machine, entries(1, 0, 3))
        .await
        .unwrap();
    assert!(!state_machine.is_inconsistent());
    close(move || state_machine.close()).await;
    let db = Database::open(&dir.path().join("state/1"), Kind::StateMachine).unwrap();
    let mut batch = WriteBatch::default();
    batch.delete(b"Suadmin");
    db.write(batch, true).unwrap();
    drop(db);
    let state_machine = open_state_machine(dir.path()).unwrap();
    assert!(state_machine.is_inconsistent());
    assert!(state_machine.view().state.user("user-3").is_some());
    close(move || state_machine.close()).await;
}

#[tokio::test]
async fn append_with_a_gap_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open_log(dir.path()).unwrap();
    assert!(
        append(&log, entries(1, 1, 2)).await.is_err(),
        "a gap before the first entry"
    );
    append(&log, entries(1, 0, 4)).await.unwrap();
    assert!(append(&log, entries(1, 6, 7)).await.is_err(), "a gap");
    assert!(
        append(&log, entries(1, 4, 5)).await.is_err(),
        "a duplicate entry"
    );
    let mut gap = entries(1, 5, 8);
    gap.remove(1);
    assert!(append(&log, gap).await.is_err(), "a gap within the batch");
    log.purge(log_id(1, 9)).await.unwrap();
    assert!(
        append(&log, entries(1, 11, 11)).await.is_err(),
        "a gap after a purge"
    );
    assert!(indexes(&log).await.is_empty());
    append(&log, entries(1, 10, 11)).await.unwrap();
    close_log(log).await;
    let after = open_log(dir.path()).unwrap();
    assert_eq!(indexes(&after).await, [10, 11]);
}

/// Replication must not get later entries in place of purged ones.
#[tokio::test]
async fn replication_reads_no_entries_after_a_purged_one() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open_log(dir.path()).unwrap();
    append(&log, entries(1, 0, 20)).await.unwrap();
    log.purge(log_id(1, 9)).await.unwrap();
    let ranges = [
        (5, 15, Vec::new()),
        (9, 15, Vec::new()),
        (9, 10, Vec::new()),
        (10, 13, vec![10, 11, 12]),
        (20, 30, vec![20]),
    ];
    for (start, end, expected) in ranges {
        let read = log.limited_get_log_entries(start, end).await.unwrap();
        let read: Vec<u64> = read.iter().map(|entry| entry.log_id.index).collect();
        assert_eq!(read, expected, "{start}..{end}");
    }
    // Other readers get the entries that are left.
    let rest = log.try_get_log_entries(5..13).await.unwrap();
    assert_eq!(rest.first().map(|entry| entry.log_id.index), Some(10));
}

/// The same during a concurrent purge.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_purge_leaves_no_gap_for_readers() {
    let dir = tempfile::tempdir().unwrap();
    let log = open_log(dir.path()).unwrap();
    append(&log, entries(1, 0, 400)).await.unwrap();
    let mut purger = log.clone();
    let purge_task = tokio::spawn(async move {
        for upto in (0..400).step_by(10) {
            purger.purge(log_id(1, upto)).await.unwrap();
        }
    });
    let mut reader = log.clone();
    let (mut non_empty, mut empty) = (0, 0);
    while !purge_task.is_finished() || empty == 0 {
        let start = reader.purged().map_or(0, |last| last.index + 1);
        let read = reader.limited_get_log_entries(start, 401).await.unwrap();
        match read.first() {
            Some(first) => {
                assert_eq!(first.log_id.index, start);
                non_empty += 1;
            }
            None => empty += 1,
        }
        if purge_task.is_finished() {
            assert!(
                reader
                    .limited_get_log_entries(5, 401)
                    .await
                    .unwrap()
                    .is_empty()
            );
            empty += 1;
        }
    }
    purge_task.await.unwrap();
    assert!(non_empty > 0);
}

#[tokio::test]
async fn log_with_a_gap_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    create_log(dir.path()).await;
    modify(dir.path(), |batch| batch.delete(entry_key(13)));
    match open_log(dir.path()).err() {
        Some(RaftError::Unreadable { key, .. }) => assert_eq!(key, "log entry 14"),
        other => panic!("{other:?}"),
    }
}

/// A log without an owner must not be assigned a new store incarnation.
#[tokio::test]
async fn log_without_owner_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    create_log(dir.path()).await;
    modify(dir.path(), |batch| batch.delete(b"Mowner"));
    match open_log(dir.path()).err() {
        Some(RaftError::DataLoss { path, .. }) => assert_eq!(path, dir.path().join("log")),
        other => panic!("{other:?}"),
    }
}

/// A log with its file sizes after each acknowledged step; the steps are votes and appends in turn.
struct Steps {
    dir: tempfile::TempDir,
    /// Bytes of the write-ahead log and content of the watermark file, after each step.
    states: Vec<(u64, Vec<u8>)>,
}

impl Steps {
    async fn record() -> Steps {
        let dir = tempfile::tempdir().unwrap();
        let mut log = open_log(dir.path()).unwrap();
        let mut states = Vec::new();
        for step in 0..6 {
            if step % 2 == 0 {
                log.save_vote(&vote(1 + step / 2)).await.unwrap();
            } else {
                append(&log, entries(1, step / 2, step / 2)).await.unwrap();
            }
            let watermark = fs::read(dir.path().join("acknowledged")).unwrap();
            states.push((fs::metadata(wal(dir.path())).unwrap().len(), watermark));
        }
        // A copy, so that closing the log does not change it.
        let dir = crash_image(dir.path());
        Steps { dir, states }
    }

    /// The log after a crash that truncated the write-ahead log to `bytes`, with a step's
    /// watermark.
    fn crashed_at(&self, bytes: u64, step: usize) -> tempfile::TempDir {
        let dir = crash_image(self.dir.path());
        let file = fs::File::options().write(true).open(wal(dir.path()));
        file.unwrap().set_len(bytes).unwrap();
        fs::write(dir.path().join("acknowledged"), &self.states[step].1).unwrap();
        dir
    }
}

/// The current write-ahead log.
fn wal(dir: &Path) -> std::path::PathBuf {
    files(&dir.join("log"), "log").pop().unwrap()
}

/// A torn write at the end that was never acknowledged is dropped, and the log continues from
/// there.
#[tokio::test]
async fn torn_unacknowledged_write_is_dropped() {
    let steps = Steps::record().await;
    for step in 0..5 {
        let (from, to) = (steps.states[step].0, steps.states[step + 1].0);
        assert!(from < to);
        for bytes in [from, from + 1, (from + to) / 2, to - 1] {
            let dir = steps.crashed_at(bytes, step);
            let mut log = open_log(dir.path()).unwrap();
            let entry_count = (step as u64).div_ceil(2);
            assert_eq!(indexes(&log).await, (0..entry_count).collect::<Vec<_>>());
            let saved_vote = log.read_vote().await.unwrap().unwrap();
            assert_eq!(saved_vote, vote(1 + step as u64 / 2));
            append(&log, entries(1, entry_count, entry_count + 2))
                .await
                .unwrap();
            close_log(log).await;
            let log = open_log(dir.path()).unwrap();
            assert_eq!(indexes(&log).await.len() as u64, entry_count + 3);
        }
    }
}

/// Missing acknowledged entries prevent the start, however they were lost.
#[tokio::test]
async fn log_without_acknowledged_entries_is_rejected() {
    let steps = Steps::record().await;
    for step in 1..6 {
        let (from, to) = (steps.states[step - 1].0, steps.states[step].0);
        for bytes in [0, from, from + 1, to - 1] {
            let dir = steps.crashed_at(bytes, step);
            match open_log(dir.path()).err() {
                Some(RaftError::DataLoss { path, .. }) => assert_eq!(path, dir.path().join("log")),
                other => panic!("step {step}, cut at {bytes}: {other:?}"),
            }
        }
    }
}

/// Without its watermark a log cannot detect data loss.
#[tokio::test]
async fn log_without_watermark_is_rejected() {
    let dir = tempfile::tempdir().unwrap();
    create_log(dir.path()).await;
    let watermark = dir.path().join("acknowledged");
    let original = fs::read(&watermark).unwrap();
    let assert_rejected = |dir: &Path| match open_log(dir).err() {
        Some(RaftError::DataLoss { .. } | RaftError::Unreadable { .. }) => {}
        other => panic!("{other:?}"),
    };
    fs::remove_file(&watermark).unwrap();
    assert_rejected(dir.path());
    fs::write(&watermark, b"").unwrap();
    assert_rejected(dir.path());
    fs::write(&watermark, vec![0; original.len()]).unwrap();
    assert_rejected(dir.path());
    fs::write(&watermark, &original).unwrap();
    close_log(open_log(dir.path()).unwrap()).await;
    // A watermark without its log is rejected too.
    fs::remove_dir_all(dir.path().join("log")).unwrap();
    assert_rejected(dir.path());
}
