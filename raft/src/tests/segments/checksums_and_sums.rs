//! What remains of a segment after a purge by size, and how heads recognize a wrong segment.

use model::command::AuditedAction;
use model::history::Retention;
use model::history::accounting::{Actor, AuditResult};
use model::limits::AUDIT_TEXT_BYTES_MAX;
use model::{Bytes, ChangeSet, Command};
use openraft::RaftSnapshotBuilder;
use openraft::storage::RaftStateMachine;
use tempfile::TempDir;

use super::{Log, close, purge};
use crate::database::WriteBatch;
use crate::state_machine::segment::{Record, Segment, Stage};
use crate::state_machine::{StateMachine, finished_jobs, keys};
use crate::tests::stores::open_state_machine;

/// A head with the snapshot of another, and no segments.
async fn new_head(source: &mut StateMachine) -> (TempDir, StateMachine) {
    let built = source.build_snapshot().await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let mut new = open_state_machine(dir.path()).unwrap();
    let installed = new.install_snapshot(&built.meta, built.snapshot);
    installed.await.unwrap();
    (dir, new)
}

/// A history with other records than [`Log::mixed`].
fn other_log() -> Log {
    let mut log = Log::new(1 << 10);
    log.run_array(60, 5);
    log
}

#[tokio::test]
async fn purge_by_size_keeps_the_audit_log_and_the_usage() {
    let mut log = Log::mixed();
    let (dir, state_machine) = log.applied(1_000).await;
    let policy = Retention {
        max_size: Some(Bytes(2 << 10)),
        ..Retention::default()
    };
    let points = state_machine.view().catalog.excess(&policy, None);
    log.push(Command::PurgeHistory(points.unwrap()));
    log.apply_to(&state_machine, 1).await;
    purge(&state_machine.view());
    close(state_machine).await;

    let mut restarted = open_state_machine(dir.path()).unwrap();
    let (_dir, new) = new_head(&mut restarted).await;
    let (old, new) = (restarted.view(), new.view());
    while let Some(number) = new.segments.newest_missing(new.catalog.open().number) {
        let segment = old.segments.get(number).unwrap().unwrap();
        new.segments.put(&new.catalog, number, &segment).unwrap();
    }
    let first = log.expected.finished_jobs[0].id;
    let is_left = |id| finished_jobs::job(&old, id).unwrap().is_some();
    log.expected.finished_jobs.retain(|job| is_left(job.id));
    log.expected = ChangeSet {
        finished_tasks: Vec::new(),
        ..log.expected
    };
    for view in [&old, &new] {
        assert_eq!(view.catalog.stage(0), Stage::JobsPurged);
        assert_eq!(view.catalog.excess(&policy, None), None);
        assert_eq!(finished_jobs::job(view, first).unwrap(), None);
        assert_eq!(log.check(view), 0);
    }
}

#[tokio::test]
async fn fetched_segment_must_be_that_of_the_catalog() {
    let (_from, mut source) = Log::mixed().applied(1_000).await;
    let (_other, other) = other_log().applied(1_000).await;
    let (_dir, new) = new_head(&mut source).await;
    let get = |head: &StateMachine, number| head.view().segments.get(number).unwrap().unwrap();
    let mut incomplete = get(&source, 2);
    if let Segment::Complete(records) = &mut incomplete.1 {
        records.pop();
    }
    let view = new.view();
    for wrong in [get(&other, 2), get(&source, 3), incomplete] {
        view.segments.put(&view.catalog, 2, &wrong).unwrap_err();
    }
    assert_eq!(view.segments.newest_missing(3), Some(2));
    let right = get(&source, 2);
    view.segments.put(&view.catalog, 2, &right).unwrap();
    assert_eq!(view.segments.missing_ranges(9), [0..2, 3..9]);
}

#[tokio::test]
async fn stored_segments_of_another_history_are_not_used() {
    let log = Log::mixed();
    // The head meets them at its start, or when it closes a segment.
    for applied in [log.entries.len(), 0] {
        let dir = tempfile::tempdir().unwrap();
        let state_machine = open_state_machine(dir.path()).unwrap();
        if applied > 0 {
            log.apply_to(&state_machine, 1_000).await;
        }
        close(state_machine).await;
        let (other_dir, other) = other_log().applied(1_000).await;
        close(other).await;
        let history = dir.path().join("history");
        std::fs::remove_dir_all(&history).unwrap();
        std::fs::rename(other_dir.path().join("history"), history).unwrap();

        let state_machine = open_state_machine(dir.path()).unwrap();
        log.apply_to(&state_machine, 1_000).await;
        assert!(dir.path().join("history.damaged-1").exists());
        assert_eq!(log.check(&state_machine.view()) > 0, applied > 0);
    }
}

#[tokio::test]
async fn restore_with_a_later_history_keeps_only_the_common_segments() {
    let mut old = Log::mixed();
    old.run_array(60, 5);
    old.run_array(60, 5);
    let abandoned = old.expected.finished_jobs[old.expected.finished_jobs.len() - 2].id;
    // The restored cluster has not yet closed another segment, or it has.
    for tasks in [0, 30] {
        let mut log = Log::mixed();
        if tasks > 0 {
            log.run_array(tasks, 2);
        }
        let (dir, state_machine) = log.applied(1_000).await;
        close(state_machine).await;
        let (old_dir, later) = old.applied(1_000).await;
        close(later).await;
        let history = dir.path().join("history");
        std::fs::remove_dir_all(&history).unwrap();
        std::fs::rename(old_dir.path().join("history"), history).unwrap();

        let state_machine = open_state_machine(dir.path()).unwrap();
        let view = state_machine.view();
        assert!(!dir.path().join("history.damaged-1").exists());
        assert_eq!(view.segments.newest_missing(10), None);
        assert_eq!(view.missing_segments() > 0, tasks > 0);
        assert_eq!(log.check(&view) > 0, tasks > 0);
        if tasks == 0 {
            assert_eq!(finished_jobs::job(&view, abandoned).unwrap(), None);
        }
    }
}

#[tokio::test]
async fn undecodable_record_of_the_history_stops_the_start() {
    let log = Log::mixed();
    let (dir, state_machine) = log.applied(1_000).await;
    let view = state_machine.view();
    let open = *view.catalog.open();
    let mut batch = WriteBatch::default();
    batch.put(keys::open_records(open.number, open.records), [u8::MAX]);
    view.db.write(batch, true).unwrap();
    drop(view);
    close(state_machine).await;

    // Twice: the first start must not remove the record.
    for _ in 0..2 {
        let error = open_state_machine(dir.path()).err().unwrap().to_string();
        assert!(error.contains("newer release (version 255"), "{error}");
    }
}

#[test]
fn segment_in_which_release_1_lost_records_matches_its_checksums() {
    let segment: Segment = model::format::decode(&[1, 0, 1, 5, 30]).unwrap();
    assert_eq!(segment, Segment::Complete(vec![Record::Lost(30)]));
    let checksums = |after| crate::state_machine::segment::Checksums { before: 12, after };
    assert!(segment.matches(checksums(42)) && !segment.matches(checksums(43)));
}

#[test]
fn texts_of_an_audit_event_are_truncated() {
    let (mut log, text) = (Log::new(1 << 10), "ä".repeat(2_000));
    log.push(Command::RecordActions(vec![AuditedAction {
        actor: Actor::default(),
        request: text.clone(),
        result: AuditResult::Rejected(text),
    }]));
    let event = log.expected.audit_events.last().unwrap();
    assert!(event.request.len() <= AUDIT_TEXT_BYTES_MAX);
    assert_eq!(event.result, AuditResult::Rejected(event.request.clone()));
}
