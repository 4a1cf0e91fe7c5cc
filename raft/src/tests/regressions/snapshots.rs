//! A snapshot matches its metadata, is complete, and is installed atomically.

use std::collections::BTreeSet;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use model::{JobId, NodeId};
use openraft::RaftSnapshotBuilder;
use openraft::storage::RaftStateMachine;
use tokio::sync::Semaphore;

use crate::config::Config;
use crate::failpoints::{Failpoint, Failpoints};
use crate::snapshot::Snapshot;
use crate::state_machine::{StateMachine, load};
use crate::tests::stores::{
    FaultSwitch, append, apply, cancel, close, command, crash_image, entries, entry, failures,
    files, flip_bit, log_id, open_log, open_state_machine, open_state_machine_with, submit, users,
};
use crate::types::SnapshotMeta;

/// Snapshots built while entries are applied contain exactly what their metadata says.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn snapshot_content_matches_its_metadata() {
    let dir = tempfile::tempdir().unwrap();
    let state_machine = open_state_machine(dir.path()).unwrap();
    let (writer_machine, permits) = (state_machine.clone(), Arc::new(Semaphore::new(0)));
    let writer_permits = permits.clone();
    let writer = tokio::spawn(async move {
        for index in 0.. {
            let Ok(permit) = writer_permits.acquire().await else {
                return index;
            };
            permit.forget();
            apply(&writer_machine, entries(1, index, index))
                .await
                .unwrap();
        }
        unreachable!("the semaphore is closed first")
    });
    let mut indexes = BTreeSet::new();
    while indexes.len() < 8 {
        // Limits the number of users, because building a snapshot may take long.
        permits.add_permits(1_000);
        let built = state_machine.clone().build_snapshot().await.unwrap();
        let (meta, applied) = content(built.snapshot.path());
        assert_eq!(meta, built.meta);
        let last = meta.last_log_id.map_or(0, |last| last.index);
        assert_eq!(applied, (1..=last).collect::<Vec<_>>());
        indexes.insert(last);
    }
    permits.close();
    let end = writer.await.unwrap();
    assert!(
        indexes.iter().all(|index| *index < end),
        "{indexes:?} of {end}"
    );
}

/// `close` waits for a snapshot being built and prevents new ones, so that the directory can be
/// reopened or removed.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn close_waits_for_a_snapshot_being_built() {
    let dir = tempfile::tempdir().unwrap();
    let (reached, mut is_reached) = tokio::sync::mpsc::unbounded_channel();
    let (release, released) = std::sync::mpsc::channel::<()>();
    let released = Mutex::new(released);
    let failpoints = Failpoints::new(move |point| {
        if point == Failpoint::SnapshotBuilt {
            reached.send(()).map_err(io::Error::other)?;
            // Returns when the sender is dropped.
            let _ = released.lock().unwrap().recv();
        }
        Ok(())
    });
    let state_machine = open_state_machine_with(dir.path(), failpoints).unwrap();
    apply(&state_machine, entries(1, 0, 9)).await.unwrap();
    let mut builder = state_machine.clone();
    let building = tokio::spawn(async move { builder.build_snapshot().await.map(drop) });
    is_reached.recv().await.unwrap();

    let closing = state_machine.clone();
    let mut closing = tokio::spawn(close(move || closing.close()));
    let early = tokio::time::timeout(Duration::from_millis(200), &mut closing);
    assert!(
        early.await.is_err(),
        "closed while a snapshot was being built"
    );
    drop(release);
    closing.await.unwrap();
    fs::remove_dir_all(dir.path().join("snapshots")).unwrap();
    // The build succeeds, or fails in the flush because the database is closed.
    let _ = building.await.unwrap();
    let second = state_machine.clone().build_snapshot().await;
    assert!(second.unwrap_err().to_string().contains("has shut down"));
    assert!(!dir.path().join("snapshots").exists());
}

/// A snapshot's metadata, and the entries that it contains.
fn content(path: &Path) -> (SnapshotMeta, Vec<u64>) {
    let copy = tempfile::tempdir().unwrap();
    let db_dir = copy.path().join("db");
    crate::disk::hardlink_copy(path, &db_dir).unwrap();
    let db = crate::database::Database::open(&db_dir, crate::database::Kind::StateMachine).unwrap();
    let loaded = load::load(&db).unwrap();
    (load::verify(path).unwrap().0, users(&loaded.state))
}

/// A state machine with entries up to 9, and a received snapshot with entries up to 40.
struct PendingInstall {
    dir: tempfile::TempDir,
    state_machine: StateMachine,
    meta: SnapshotMeta,
    snapshot: Snapshot,
}

impl PendingInstall {
    async fn new(failpoints: Failpoints) -> PendingInstall {
        let dir = tempfile::tempdir().unwrap();
        let state_machine = open_state_machine_with(dir.path(), failpoints).unwrap();
        apply(&state_machine, entries(1, 0, 9)).await.unwrap();
        let from = tempfile::tempdir().unwrap();
        let mut other = open_state_machine(from.path()).unwrap();
        apply(&other, entries(1, 0, 40)).await.unwrap();
        let built = other.build_snapshot().await.unwrap();
        let snapshot = state_machine.snapshots().receive_into().unwrap();
        for file in fs::read_dir(built.snapshot.path()).unwrap() {
            let file = file.unwrap();
            fs::copy(file.path(), snapshot.path().join(file.file_name())).unwrap();
        }
        PendingInstall {
            dir,
            state_machine,
            meta: built.meta,
            snapshot,
        }
    }

    async fn install(&self) -> io::Result<()> {
        let mut state_machine = self.state_machine.clone();
        state_machine
            .install_snapshot(&self.meta, self.snapshot.clone())
            .await
    }

    /// The last applied entry.
    fn last_applied(&self) -> u64 {
        last_of(&self.state_machine)
    }

    /// The last applied entry after a crash at this moment.
    fn after_crash(&self) -> u64 {
        last_of(&open_state_machine(crash_image(self.dir.path()).path()).unwrap())
    }
}

fn last_of(state_machine: &StateMachine) -> u64 {
    let view = state_machine.view();
    let applied = users(&view.state);
    assert_eq!(applied, (1..=view.index.0).collect::<Vec<_>>());
    view.index.0
}

#[tokio::test]
async fn snapshot_with_other_metadata_is_rejected() {
    let mut pending = PendingInstall::new(Failpoints::default()).await;
    pending.meta.last_log_id = Some(log_id(1, 41));
    assert!(pending.install().await.is_err());
    assert_eq!((pending.last_applied(), pending.after_crash()), (9, 9));
}

#[tokio::test]
async fn damaged_snapshot_is_not_installed() {
    let pending = PendingInstall::new(Failpoints::default()).await;
    let table = files(pending.snapshot.path(), "sst").pop().unwrap();
    flip_bit(&table, 100);
    assert!(pending.install().await.is_err());
    assert_eq!((pending.last_applied(), pending.after_crash()), (9, 9));
    fs::remove_file(table).unwrap();
    assert!(pending.install().await.is_err());
    assert_eq!((pending.last_applied(), pending.after_crash()), (9, 9));
    apply(&pending.state_machine, entries(1, 10, 12))
        .await
        .unwrap();
    assert_eq!(pending.after_crash(), 12);
}

/// A crash during the installation leaves either the old or the new state.
#[tokio::test]
async fn snapshot_installation_is_atomic() {
    let points = [
        (Failpoint::SnapshotReceived, 9),
        (Failpoint::InstallBeforeMarker, 9),
        (Failpoint::InstallAfterMarker, 40),
    ];
    for (point, applied) in points {
        let (switch, failpoints) = FaultSwitch::new();
        let pending = PendingInstall::new(failpoints).await;
        switch.fail_at(point, io::ErrorKind::StorageFull);
        assert!(pending.install().await.is_err());
        assert_eq!(pending.after_crash(), applied, "{point:?}");
    }
    let pending = PendingInstall::new(Failpoints::default()).await;
    pending.install().await.unwrap();
    assert_eq!((pending.last_applied(), pending.after_crash()), (40, 40));
    apply(&pending.state_machine, entries(1, 41, 42))
        .await
        .unwrap();
    assert_eq!(pending.after_crash(), 42);
    assert_eq!(
        pending.state_machine.snapshots().newest().unwrap().0,
        pending.meta
    );
}

/// Job ids are not reused, even if no job is left in the state.
#[tokio::test]
async fn job_ids_are_not_reused_after_a_snapshot() {
    let from = tempfile::tempdir().unwrap();
    let mut state_machine = open_state_machine(from.path()).unwrap();
    let finished = (1..=3).flat_map(|job| [submit(&format!("job-{job}"), 10), cancel(job)]);
    let commands = std::iter::once(command(0)).chain(finished);
    let entries = (0..).zip(commands);
    let entries = entries.map(|(index, command)| entry(1, index, &command));
    apply(&state_machine, entries.collect()).await.unwrap();
    assert_eq!(state_machine.view().state.active_jobs(), 0);
    let built = state_machine.build_snapshot().await.unwrap();

    let to = tempfile::tempdir().unwrap();
    let mut other = open_state_machine(to.path()).unwrap();
    other
        .install_snapshot(&built.meta, built.snapshot)
        .await
        .unwrap();
    close(move || other.close()).await;
    let other = open_state_machine(to.path()).unwrap();
    apply(&other, vec![entry(1, 7, &submit("job-4", 10))])
        .await
        .unwrap();
    let view = other.view();
    let active: Vec<JobId> = view.state.jobs().map(|job| job.id).collect();
    assert_eq!(active, [JobId(4)]);
    for id in (1..=3).map(JobId) {
        let finished = crate::state_machine::finished_jobs::job(&view, id).unwrap();
        assert_eq!(finished.map(|job| job.id), Some(id));
    }
}

/// A crash after an installed snapshot became current but before its copy was kept. The log
/// ends before the last applied entry and is purged up to it, so this head needs a new snapshot for
/// followers that lag behind.
#[tokio::test]
async fn crash_after_installation_rebuilds_the_snapshot() {
    let dir = tempfile::tempdir().unwrap();
    let log = open_log(dir.path()).unwrap();
    append(&log, entries(1, 0, 5)).await.unwrap();
    close(move || log.close()).await;
    let mut state_machine = open_state_machine(dir.path()).unwrap();
    apply(&state_machine, entries(1, 0, 3)).await.unwrap();
    state_machine.build_snapshot().await.unwrap();
    apply(&state_machine, entries(1, 4, 40)).await.unwrap();
    close(move || state_machine.close()).await;
    let config = Config {
        node: NodeId(1),
        dir: dir.path().to_owned(),
        ..Config::default()
    };
    let (mut log, mut state_machine) = crate::node::open(&config, failures()).unwrap();
    let mut start = openraft::StorageHelper::new(&mut log, &mut state_machine).with_id(1);
    start.get_initial_state().await.unwrap();
    let (meta, _) = state_machine.snapshots().newest().unwrap();
    assert_eq!(meta.last_log_id, Some(log_id(1, 40)));
    close(move || {
        state_machine.close();
        log.close();
    })
    .await;
}
