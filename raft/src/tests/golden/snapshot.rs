//! Golden snapshot: a directory with RocksDB files. `raft/model/golden` checks the encoding of each
//! record type in it.

use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};

use model::jobs::attempt::Outcome;
use model::{EventBatch, JobId, LogIndex, Timestamp};
use openraft::RaftSnapshotBuilder;
use tempfile::TempDir;

use super::golden;
use crate::database::{Database, Kind};
use crate::snapshot::transfer;
use crate::state_machine::segment::Record;
use crate::state_machine::{keys, load};
use crate::tests::stores::{apply, cancel, command, entry, log_id, open_state_machine, submit};

/// Builds a snapshot of entries 0 to 5: a cluster with users, an active job and a cancelled one.
async fn build_snapshot() -> (TempDir, PathBuf) {
    let dir = tempfile::tempdir().unwrap();
    let mut state_machine = open_state_machine(dir.path()).unwrap();
    let commands = [
        command(0),
        command(1),
        command(2),
        submit("one", 40),
        submit("two", 40),
        cancel(2),
    ];
    let entries = (0..)
        .zip(&commands)
        .map(|(at, command)| entry(1, at, command));
    apply(&state_machine, entries.collect()).await.unwrap();
    let snapshot = state_machine.build_snapshot().await.unwrap().snapshot;
    let path = snapshot.path().to_owned();
    (dir, path)
}

fn copy(from: &Path, to: &Path) {
    fs::create_dir_all(to).unwrap();
    for file in transfer::list(from).unwrap() {
        fs::copy(from.join(&file.name), to.join(&file.name)).unwrap();
    }
}

/// Checks that a snapshot contains what [`build_snapshot`] wrote.
fn check_content(dir: &Path) {
    let meta = load::verify(dir).unwrap().0;
    assert_eq!(meta.last_log_id, Some(log_id(1, 5)));
    let db = Database::open(dir, Kind::ReadOnly).unwrap();
    let state = load::load(&db).unwrap().state;
    assert!(state.user("user-1").is_some() && state.user("user-2").is_some());
    let job = state.job(JobId(1)).unwrap();
    assert_eq!(
        (job.owner.0.as_str(), job.spec.name.as_str()),
        ("admin", "one")
    );
    assert_eq!(job.submitted_at, Timestamp(1_003));
    assert!(state.job(JobId(2)).is_none());
    let catalog = load::load(&db).unwrap().catalog;
    let finished = catalog.open_records().find_map(Record::as_job).unwrap();
    assert_eq!(
        (finished.outcome, finished.finished_at),
        (Outcome::Cancelled, Timestamp(1_005))
    );
    let mut events = Vec::new();
    db.scan(&keys::event(0), &keys::event(6), |_, bytes| {
        events.push(model::format::decode::<EventBatch>(bytes).unwrap().index);
        Ok(ControlFlow::Continue(()))
    })
    .unwrap();
    assert!(
        events.contains(&LogIndex(3)) && events.contains(&LogIndex(5)),
        "{events:?}"
    );
}

#[tokio::test]
async fn golden_snapshot_is_readable() {
    let (_dir, built) = build_snapshot().await;
    check_content(&built);
    let golden = golden().join("1/snapshot");
    // Opening a database writes files into its directory: use a copy.
    let dir = tempfile::tempdir().unwrap();
    let copied = dir.path().join("snapshot");
    copy(&golden, &copied);
    check_content(&copied);
}
