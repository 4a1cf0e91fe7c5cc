//! Bit flips on disk are detected, and the error names the damaged file.

use std::fs;
use std::path::{Path, PathBuf};

use openraft::RaftSnapshotBuilder;
use openraft::storage::{RaftLogStorage, RaftStateMachine};

use super::stores::{
    append, apply, close, crash_image, entries, files, flip_bit, indexes, log_id, open_log,
    open_state_machine, users, vote,
};
use crate::error::RaftError;
use crate::snapshot::transfer::{Assembler, Reader, list};

/// A closed log with a vote and entries 0 to 50.
async fn log() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open_log(dir.path()).unwrap();
    log.save_vote(&vote(3)).await.unwrap();
    for index in 0..=50 {
        append(&log, entries(1, index, index)).await.unwrap();
    }
    crash_image(dir.path())
}

/// A closed state machine with entries up to 50 and a snapshot.
async fn state_machine() -> tempfile::TempDir {
    let dir = tempfile::tempdir().unwrap();
    let mut state_machine = open_state_machine(dir.path()).unwrap();
    apply(&state_machine, entries(1, 0, 50)).await.unwrap();
    state_machine.build_snapshot().await.unwrap();
    close(move || state_machine.close()).await;
    dir
}

fn size(path: &Path) -> usize {
    usize::try_from(fs::metadata(path).unwrap().len()).unwrap()
}

/// The path in an error.
fn error_path(error: &RaftError) -> &Path {
    match error {
        RaftError::Storage { path, .. }
        | RaftError::Corrupted { path, .. }
        | RaftError::Unreadable { path, .. }
        | RaftError::Unsupported { path, .. }
        | RaftError::DataLoss { path, .. } => path,
        RaftError::Config(_)
        | RaftError::WrongNode { .. }
        | RaftError::IdentityConflict { .. }
        | RaftError::NotLeader { .. }
        | RaftError::NotCaughtUp { .. }
        | RaftError::Membership { .. }
        | RaftError::NotTransferred { .. }
        | RaftError::TimedOut(_)
        | RaftError::Fatal(_)
        | RaftError::Fenced(_)
        | RaftError::Stopped => panic!("{error}"),
    }
}

#[tokio::test]
async fn bit_flip_in_the_write_ahead_log_is_detected() {
    let original = log().await;
    let wal = files(&original.path().join("log"), "log").pop().unwrap();
    let bytes = size(&wal);
    for byte in (0..bytes).step_by(bytes / 60) {
        let dir = crash_image(original.path());
        flip_bit(&dir.path().join("log").join(wal.file_name().unwrap()), byte);
        match open_log(dir.path()) {
            Err(error) => assert_eq!(error_path(&error), dir.path().join("log"), "byte {byte}"),
            Ok(_) => panic!("byte {byte} of {bytes}: damage not detected"),
        }
    }
}

#[tokio::test]
async fn bit_flip_in_log_table_files_is_detected() {
    let dir = log().await;
    // Opening the log moves the entries from the write-ahead log to a table file.
    let log = open_log(dir.path()).unwrap();
    close(move || log.close()).await;
    let table = files(&dir.path().join("log"), "sst").pop().unwrap();
    let bytes = size(&table);
    let mut detected = 0;
    for byte in (0..bytes).step_by(bytes / 40) {
        let dir = crash_image(dir.path());
        flip_bit(
            &dir.path().join("log").join(table.file_name().unwrap()),
            byte,
        );
        match open_log(dir.path()) {
            Err(error) => {
                assert_eq!(error_path(&error), dir.path().join("log"));
                detected += 1;
            }
            // The bit was in a filter or property block, which holds no records.
            Ok(log) => assert_eq!(indexes(&log).await.len(), 51, "byte {byte}"),
        }
    }
    assert!(detected > 20, "{detected}");
}

/// Purged entries stay in their file until a compaction, but are never read.
#[tokio::test]
async fn bit_flip_in_purged_entries_is_detected() {
    let dir = tempfile::tempdir().unwrap();
    let mut log = open_log(dir.path()).unwrap();
    append(&log, entries(1, 0, 2_000)).await.unwrap();
    close(move || log.close()).await;
    // Opening the log moves the entries from the write-ahead log to a table file.
    log = open_log(dir.path()).unwrap();
    log.purge(log_id(1, 1_900)).await.unwrap();
    close(move || log.close()).await;
    log = open_log(dir.path()).unwrap();
    assert_eq!(indexes(&log).await.len(), 100);
    close(move || log.close()).await;

    let first = files(&dir.path().join("log"), "sst").remove(0);
    flip_bit(&first, 20);
    let error = open_log(dir.path()).err().expect("damage not detected");
    assert_eq!(error_path(&error), dir.path().join("log"));
    assert!(error.to_string().contains(".sst"), "{error}");
}

#[tokio::test]
async fn bit_flip_in_the_state_machine_is_detected() {
    let original = state_machine().await;
    let table = files(&original.path().join("state/1"), "sst")
        .pop()
        .unwrap();
    let bytes = size(&table);
    let mut detected = 0;
    for byte in (0..bytes).step_by(bytes / 40) {
        let dir = crash_image(original.path());
        flip_bit(
            &dir.path().join("state/1").join(table.file_name().unwrap()),
            byte,
        );
        match open_state_machine(dir.path()) {
            Err(error) => {
                assert_eq!(error_path(&error), dir.path().join("state/1"));
                detected += 1;
            }
            Ok(state_machine) => {
                assert_eq!(users(&state_machine.view().state).len(), 50, "byte {byte}")
            }
        }
    }
    assert!(detected > 20, "{detected}");
}

/// A damaged snapshot is removed on start and the state machine still opens.
#[tokio::test]
async fn damaged_snapshot_is_removed_on_start() {
    let dir = state_machine().await;
    let snapshot: PathBuf = {
        let mut dirs = fs::read_dir(dir.path().join("snapshots")).unwrap();
        dirs.next().unwrap().unwrap().path()
    };
    // Replaces the file instead of modifying it: it may be a hard link to the database's file.
    let manifest = snapshot.join("CURRENT");
    fs::remove_file(&manifest).unwrap();
    fs::write(&manifest, b"MANIFEST-999999\n").unwrap();
    let state_machine = open_state_machine(dir.path()).unwrap();
    assert!(state_machine.snapshots().newest().is_none());
    assert!(!snapshot.exists());
    assert_eq!(users(&state_machine.view().state).len(), 50);
}

/// A damaged snapshot is not sent but replaced.
#[tokio::test]
async fn damaged_snapshot_is_replaced_before_it_is_sent() {
    let dir = state_machine().await;
    let mut state_machine = open_state_machine(dir.path()).unwrap();
    let first = state_machine.get_current_snapshot().await.unwrap().unwrap();
    first.snapshot.check().unwrap();
    let table = files(first.snapshot.path(), "sst").pop().unwrap();
    // Replaces the hard link by a copy, so that only the snapshot is damaged.
    let bytes = fs::read(&table).unwrap();
    fs::remove_file(&table).unwrap();
    fs::write(&table, bytes).unwrap();
    flip_bit(&table, 20);
    let error = first.snapshot.check().unwrap_err().to_string();
    let name = table.file_name().unwrap().to_string_lossy().into_owned();
    assert!(error.contains(&name), "{error}");
    let second = state_machine.get_current_snapshot().await.unwrap().unwrap();
    second.snapshot.check().unwrap();
    assert_eq!(second.meta, first.meta);
    drop(first);
    second.snapshot.check().unwrap();
}

#[tokio::test]
async fn bit_flip_in_small_files_is_detected() {
    let original = state_machine().await;
    let current = original.path().join("state/CURRENT");
    for byte in 0..size(&current) {
        let dir = crash_image(original.path());
        flip_bit(&dir.path().join("state/CURRENT"), byte);
        match open_state_machine(dir.path()).err() {
            Some(RaftError::Unreadable { key, .. }) => assert_eq!(key, "CURRENT"),
            other => panic!("byte {byte}: {other:?}"),
        }
    }
    // The watermark has two slots: one may be damaged, not both.
    let original = log().await;
    let slot_bytes = size(&original.path().join("acknowledged")) / 2;
    let dir = crash_image(original.path());
    let watermark = dir.path().join("acknowledged");
    flip_bit(&watermark, 8);
    let log = open_log(dir.path()).unwrap();
    assert_eq!(indexes(&log).await.len(), 51);
    close(move || log.close()).await;
    flip_bit(&watermark, slot_bytes + 8);
    flip_bit(&watermark, 8);
    let dir = crash_image(original.path());
    let watermark = dir.path().join("acknowledged");
    flip_bit(&watermark, 8);
    flip_bit(&watermark, slot_bytes + 8);
    match open_log(dir.path()).err() {
        Some(RaftError::Unreadable { key, .. }) => assert_eq!(key, "acknowledged"),
        other => panic!("{other:?}"),
    }
}

/// The receiver verifies each chunk.
#[tokio::test]
async fn snapshot_chunks_are_verified() {
    let dir = tempfile::tempdir().unwrap();
    let (from, to) = (dir.path().join("from"), dir.path().join("to"));
    fs::create_dir(&from).unwrap();
    for (name, bytes) in [("000001.sst", 2_500_000), ("CURRENT", 10), ("EMPTY", 0)] {
        let content: Vec<u8> = (0..bytes).map(|at: u32| (at % 251) as u8).collect();
        fs::write(from.join(name), content).unwrap();
    }
    let files = list(&from).unwrap();
    let mut reader = Reader::new(&from, files.clone());
    let mut chunks = Vec::new();
    while let Some(chunk) = reader.next_chunk().unwrap() {
        assert!(chunk.bytes.0.len() <= crate::limits::CHUNK_BYTES);
        chunks.push(chunk);
    }
    assert_eq!(chunks.len(), 4);
    let new_assembler = || {
        crate::disk::remove_dir(&to).unwrap();
        fs::create_dir(&to).unwrap();
        Assembler::new(&to, files.clone()).unwrap()
    };

    let mut complete = new_assembler();
    for chunk in &chunks {
        complete.write_chunk(chunk).unwrap();
    }
    complete.finish().unwrap();
    for file in &files {
        assert_eq!(
            fs::read(from.join(&file.name)).unwrap(),
            fs::read(to.join(&file.name)).unwrap()
        );
    }

    let mut incomplete = new_assembler();
    for chunk in &chunks[..3] {
        incomplete.write_chunk(chunk).unwrap();
    }
    assert!(incomplete.finish().is_err(), "missing chunk");
    let mut out_of_order = new_assembler();
    out_of_order.write_chunk(&chunks[0]).unwrap();
    assert!(
        out_of_order.write_chunk(&chunks[0]).is_err(),
        "duplicate chunk"
    );
    assert!(
        out_of_order.write_chunk(&chunks[2]).is_err(),
        "skipped chunk"
    );
    let mut damaged = chunks[0].clone();
    damaged.checksum ^= 1;
    assert!(
        new_assembler().write_chunk(&damaged).is_err(),
        "damaged chunk"
    );
}

#[test]
fn snapshot_file_names_cannot_leave_the_directory() {
    let dir = tempfile::tempdir().unwrap();
    let file = |name: &str| crate::snapshot::transfer::FileInfo {
        name: name.into(),
        bytes: 1,
    };
    let names = [
        &["../up"][..],
        &["/etc/passwd"],
        &[".."],
        &[""],
        &["b", "a"],
        &["a", "a"],
    ];
    for names in names {
        let files = names.iter().map(|name| file(name)).collect();
        assert!(Assembler::new(dir.path(), files).is_err(), "{names:?}");
    }
}
