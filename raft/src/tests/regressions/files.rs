//! Files are replaced atomically, and records keep their format.

use std::fs::{self, File};
use std::io::{self, Read};

use openraft::RaftSnapshotBuilder;

use crate::codec;
use crate::disk;
use crate::failpoints::Failpoint;
use crate::tests::stores::{
    FaultSwitch, apply, close, crash_image, entries, log_id, open_state_machine,
    open_state_machine_with, users,
};

/// A reader sees the old or the new content, because the old file is never modified.
#[test]
fn small_file_is_replaced_atomically() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("CURRENT");
    disk::atomic_write(&path, b"the first").unwrap();
    let mut old = File::open(&path).unwrap();
    disk::atomic_write(&path, b"2nd").unwrap();
    let mut content = String::new();
    old.read_to_string(&mut content).unwrap();
    assert_eq!(content, "the first");
    assert_eq!(fs::read(&path).unwrap(), b"2nd");

    // No temporary file is left.
    let names = fs::read_dir(dir.path()).unwrap().count();
    assert_eq!(names, 1);
}

/// A crash during the replacement leaves a partial temporary file beside the old one.
#[tokio::test]
async fn partial_temporary_file_is_ignored() {
    let dir = tempfile::tempdir().unwrap();
    let state_machine = open_state_machine(dir.path()).unwrap();
    apply(&state_machine, entries(1, 0, 3)).await.unwrap();
    close(move || state_machine.close()).await;
    fs::write(dir.path().join("state/CURRENT.new"), b"ha").unwrap();
    let state_machine = open_state_machine(dir.path()).unwrap();
    assert_eq!(users(&state_machine.view().state), [1, 2, 3]);
}

/// An unfinished snapshot is removed on start.
#[tokio::test]
async fn unfinished_snapshot_is_removed() {
    let dir = tempfile::tempdir().unwrap();
    let (switch, failpoints) = FaultSwitch::new();
    let mut state_machine = open_state_machine_with(dir.path(), failpoints).unwrap();
    apply(&state_machine, entries(1, 0, 3)).await.unwrap();
    state_machine.build_snapshot().await.unwrap();
    apply(&state_machine, entries(1, 4, 5)).await.unwrap();
    switch.fail_at(Failpoint::SnapshotBuilt, io::ErrorKind::StorageFull);
    assert!(state_machine.build_snapshot().await.is_err());

    let crashed = crash_image(dir.path());
    let snapshot_count = || {
        fs::read_dir(crashed.path().join("snapshots"))
            .unwrap()
            .count()
    };
    assert_eq!(snapshot_count(), 2, "a finished and an unfinished snapshot");
    let after = open_state_machine(crashed.path()).unwrap();
    let (meta, _) = after.snapshots().newest().unwrap();
    assert_eq!(meta.last_log_id, Some(log_id(1, 3)));
    assert_eq!(snapshot_count(), 1);
    assert_eq!(users(&after.view().state), [1, 2, 3, 4, 5]);
}

/// Records in a newer format are rejected with their version.
#[test]
fn record_of_a_newer_release_is_rejected() {
    let mut bytes = codec::encode(b"Mvote", &3_u64);
    bytes[0] = 200;
    let checksum = codec::checksum(b"Mvote", 200, &bytes[5..]);
    bytes[1..5].copy_from_slice(&checksum.to_le_bytes());
    let error = codec::decode::<u64>(b"Mvote", &bytes).unwrap_err();
    assert!(error.contains("newer release (version 200"), "{error}");
}
