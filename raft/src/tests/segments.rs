//! Segments of the history: queries do not depend on where they end, and they survive crashes,
//! damage and retention.

mod checksums_and_sums;

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use model::command::{AuditedAction, CommitPlan, Placement, RegisterNode, UpdateAttempts};
use model::history::accounting::{Actor, AuditResult, UsageQuery};
use model::history::{PurgedJob, Retention};
use model::id::FIRST_HEAD_ID;
use model::jobs::array::ArraySpec;
use model::jobs::assignment::{AttemptEvent, ExitReport, StatusUpdate};
use model::jobs::attempt::Outcome;
use model::nodes::{NodeInfo, RuntimeKind};
use model::store::{AuditQuery, FinishedJobQuery};
use model::{
    Bytes, ChangeSet, Command, EntryMeta, FencingToken, JobId, LogIndex, Millis, Reply, State,
    Timestamp,
};
use openraft::RaftSnapshotBuilder;
use openraft::storage::RaftStateMachine;
use tempfile::TempDir;

use super::stores::{self, FaultSwitch, apply, cancel, entry, open_state_machine, submit};
use crate::failpoints::Failpoint;
use crate::state_machine::segment::MissingSegment;
use crate::state_machine::{StateMachine, StateView, finished_jobs, history};
use crate::types::Entry;

/// A log, with the history that it must result in.
#[derive(Default)]
struct Log {
    entries: Vec<Entry>,
    state: State,
    expected: ChangeSet,
}

impl Log {
    /// A cluster whose head runs jobs.
    fn new(segment_bytes: u64) -> Log {
        let Command::InitCluster(mut init) = stores::init() else {
            unreachable!("not an initialization");
        };
        let mut capacity = model::Resources::default();
        (capacity.cpu.0, capacity.memory.0) = (1_000_000, 1 << 40);
        let info = NodeInfo {
            capacity: Some(capacity),
            runtime: RuntimeKind::Mock,
            ..NodeInfo::default()
        };
        init.head_info = info.clone();
        let (mut log, node) = (Log::default(), FIRST_HEAD_ID);
        log.push(Command::InitCluster(init));
        log.push(Command::RegisterNode(RegisterNode { node, info }));
        log.push(stores::segment_size(segment_bytes));
        log
    }

    /// Jobs, arrays and audit events in turn, in segments of a few records.
    fn mixed() -> Log {
        let mut log = Log::new(1 << 10);
        for round in 0..12 {
            log.push(submit(&format!("job-{round}"), 100));
            log.push(cancel(log.state.meta().next_job - 1));
            log.run_array(7, 3);
            let action = AuditedAction {
                actor: Actor::default(),
                request: format!("GET /{round:0200}"),
                result: AuditResult::Done,
            };
            log.push(Command::RecordActions(vec![action; 3]));
        }
        log
    }

    fn push(&mut self, command: Command) -> LogIndex {
        let index = LogIndex(self.entries.len() as u64);
        self.entries.push(entry(1, index.0, &command));
        let time = Timestamp(1_000 + index.0);
        let (reply, changes) = self.state.apply(EntryMeta { index, time }, command);
        assert!(!matches!(reply, Reply::Rejected(_)), "{reply:?}");
        self.expected.finished_jobs.extend(changes.finished_jobs);
        self.expected.finished_tasks.extend(changes.finished_tasks);
        self.expected.usage_records.extend(changes.usage_records);
        self.expected.audit_events.extend(changes.audit_events);
        index
    }

    /// Runs an array, `at_once` tasks in an entry. The odd indices finish first.
    fn run_array(&mut self, tasks: u32, at_once: usize) {
        let (job, node) = (JobId(self.state.meta().next_job), FIRST_HEAD_ID);
        let Command::SubmitJobs(mut array) = submit(&format!("array-{job}"), 10) else {
            unreachable!("not a submission");
        };
        array.specs[0].array = Some(Arc::new(ArraySpec {
            indices: format!("1-{tasks}").parse().unwrap(),
            ..ArraySpec::default()
        }));
        self.push(Command::SubmitJobs(array));
        let order = (1..=tasks).step_by(2).chain((2..=tasks).step_by(2));
        let order: Vec<_> = order.map(|index| job.task_at(index)).collect();
        for ids in order.chunks(at_once) {
            let placed = self.push(Command::CommitPlan(CommitPlan {
                placements: ids
                    .iter()
                    .map(|&task| Placement {
                        task,
                        node,
                        deadline: None,
                    })
                    .collect(),
                ..CommitPlan::default()
            }));
            let exit = |task: &model::TaskId| StatusUpdate {
                attempt: task.attempt(1),
                fencing_token: FencingToken(placed.0),
                event: AttemptEvent::Exited(ExitReport {
                    start_info: Some(Default::default()),
                    exited_at: Timestamp(0),
                    outcome: Outcome::Succeeded,
                    status: Default::default(),
                    usage: Default::default(),
                    message: String::new(),
                    results: None,
                    not_started: None,
                }),
            };
            let updates = ids.iter().map(|task| (node, exit(task))).collect();
            self.push(Command::UpdateAttempts(UpdateAttempts { updates }));
        }
        assert!(self.state.job(job).is_none(), "the array has not finished");
    }

    /// Applies the entries that a state machine lacks, `at_once` in a batch.
    async fn apply_to(&self, state_machine: &StateMachine, at_once: usize) {
        let next = state_machine
            .view()
            .applied
            .last
            .map_or(0, |it| it.index + 1);
        for entries in self.entries[usize::try_from(next).unwrap()..].chunks(at_once) {
            apply(state_machine, entries.to_vec()).await.unwrap();
        }
    }

    async fn applied(&self, at_once: usize) -> (TempDir, StateMachine) {
        let dir = tempfile::tempdir().unwrap();
        let state_machine = open_state_machine(dir.path()).unwrap();
        self.apply_to(&state_machine, at_once).await;
        (dir, state_machine)
    }

    /// Checks that every query has the right result, or says that a segment is missing. Returns the
    /// number of the latter.
    fn check(&self, view: &StateView) -> usize {
        let (expected, mut missing) = (&self.expected, 0);
        let mut check = |result: std::io::Result<()>| {
            if let Err(error) = result {
                assert!(error.get_ref().unwrap().is::<MissingSegment>(), "{error}");
                missing += 1;
            }
        };
        for job in &expected.finished_jobs {
            check(finished_jobs::job(view, job.id).map(|it| assert_eq!(it.as_ref(), Some(job))));
        }
        for task in &expected.finished_tasks {
            let found = finished_jobs::task(view, task.id);
            check(found.map(|it| assert_eq!(it.as_ref(), Some(task))));
        }
        let ids = Vec::from_iter(expected.finished_tasks.iter().map(|task| task.id));
        check(
            finished_jobs::tasks(view, &ids)
                .map(|all| assert!(all.iter().flatten().eq(&expected.finished_tasks))),
        );
        for limit in [1, 5, 1_000] {
            check(self.check_jobs(view, limit));
            check(self.check_audit(view, limit));
        }
        let query = UsageQuery {
            until: Timestamp(u64::MAX),
            ..UsageQuery::default()
        };
        let mut totals = BTreeMap::new();
        for record in &expected.usage_records {
            query.add(&mut totals, record);
        }
        check(history::usage(view, &query).map(|it| assert_eq!(it, totals)));
        missing
    }

    fn check_jobs(&self, view: &StateView, limit: usize) -> std::io::Result<()> {
        let mut expected = self.expected.finished_jobs.iter().rev();
        let mut query = FinishedJobQuery {
            limit,
            ..FinishedJobQuery::default()
        };
        loop {
            let page = finished_jobs::page(view, &query)?;
            assert!(page.jobs.iter().eq(expected.by_ref().take(limit)));
            query.after = page.next;
            if page.next.is_none() {
                assert_eq!(expected.next(), None);
                return Ok(());
            }
        }
    }

    fn check_audit(&self, view: &StateView, limit: usize) -> std::io::Result<()> {
        let mut expected = self.expected.audit_events.iter().rev();
        let mut query = AuditQuery {
            limit,
            ..AuditQuery::default()
        };
        loop {
            let page = history::audit(view, &query)?;
            for (_, event) in &page.events {
                assert_eq!(Some(event), expected.next());
            }
            query.before = page.next;
            if page.next.is_none() {
                assert_eq!(expected.next(), None);
                return Ok(());
            }
        }
    }
}

async fn close(state_machine: StateMachine) {
    stores::close(move || state_machine.close()).await;
}

/// Purges in the store what the catalog has purged.
fn purge(view: &StateView) {
    while view.segments.needs_purge(&view.catalog) {
        view.segments.purge_next(&view.catalog).unwrap();
    }
}

/// Number of keys of the closed segments.
fn keys(view: &StateView) -> usize {
    let (mut count, (db, _)) = (0, view.segments.database(0));
    let visit = |_: &[u8], _: &[u8]| {
        count += 1;
        Ok(ControlFlow::Continue(()))
    };
    db.scan(&[], &[u8::MAX], visit).unwrap();
    count
}

#[tokio::test]
async fn segments_do_not_depend_on_batches_or_restarts() {
    let log = Log::mixed();
    let (_dir, reference) = log.applied(1_000).await;
    let dir = tempfile::tempdir().unwrap();
    for entries in log.entries.chunks(25) {
        let state_machine = open_state_machine(dir.path()).unwrap();
        for entry in entries {
            apply(&state_machine, vec![entry.clone()]).await.unwrap();
        }
        close(state_machine).await;
    }
    let restarted = open_state_machine(dir.path()).unwrap();
    let (one, other) = (reference.view(), restarted.view());
    assert!(one.catalog.open().number > 10);
    assert!(one.catalog.segments().eq(other.catalog.segments()));
    assert_eq!((log.check(&one), log.check(&other)), (0, 0));
}

#[tokio::test]
async fn array_has_keys_for_segments_and_not_for_tasks() {
    let mut log = Log::new(256 << 10);
    log.run_array(5_000, 1_000);
    let (_dir, state_machine) = log.applied(1).await;
    let view = state_machine.view();
    let segments = usize::try_from(view.catalog.open().number).unwrap();
    assert!((2..6).contains(&segments), "{segments}");
    assert!(keys(&view) <= 6 * segments, "{}", keys(&view));
    for task in log.expected.finished_tasks.iter().step_by(499) {
        assert_eq!(
            finished_jobs::task(&view, task.id).unwrap().as_ref(),
            Some(task)
        );
    }
    assert_eq!(
        finished_jobs::task(&view, JobId(1).task_at(0)).unwrap(),
        None
    );
}

#[tokio::test]
async fn crash_while_a_segment_is_closed_loses_and_repeats_nothing() {
    let log = Log::mixed();
    for point in [
        Failpoint::SegmentWrite,
        Failpoint::SegmentSynced,
        Failpoint::StateMachineWrite,
    ] {
        let (dir, (switch, failpoints)) = (tempfile::tempdir().unwrap(), FaultSwitch::new());
        let state_machine = stores::open_state_machine_with(dir.path(), failpoints).unwrap();
        apply(&state_machine, log.entries[..50].to_vec())
            .await
            .unwrap();
        switch.fail_at(point, std::io::ErrorKind::StorageFull);
        apply(&state_machine, log.entries[50..].to_vec())
            .await
            .unwrap_err();
        let image = stores::crash_image(dir.path());
        let restarted = open_state_machine(image.path()).unwrap();
        log.apply_to(&restarted, 7).await;
        assert_eq!(log.check(&restarted.view()), 0, "{point:?}");
    }
}

#[tokio::test]
async fn head_with_a_part_of_the_segments_gives_no_wrong_answer() {
    let log = Log::mixed();
    let (_from, mut source) = log.applied(1_000).await;
    let built = source.build_snapshot().await.unwrap();
    let dir = tempfile::tempdir().unwrap();
    let mut new = open_state_machine(dir.path()).unwrap();
    // A head that was far behind has the oldest segments.
    apply(&new, log.entries[..30].to_vec()).await.unwrap();
    new.install_snapshot(&built.meta, built.snapshot)
        .await
        .unwrap();
    let (view, store) = (new.view(), source.view().segments.clone());
    let mut unanswered = Vec::new();
    while let Some(number) = view.segments.newest_missing(view.catalog.open().number) {
        unanswered.push(log.check(&view));
        view.segments
            .put(&view.catalog, number, &store.get(number).unwrap().unwrap())
            .unwrap();
    }
    assert!(unanswered.len() > 5 && unanswered.is_sorted_by(|a, b| a >= b && *b > 0));
    assert_eq!((log.check(&view), view.missing_segments()), (0, 0));
}

#[tokio::test]
async fn damaged_history_does_not_keep_a_head_from_starting() {
    let log = Log::mixed();
    let (original, state_machine) = log.applied(1_000).await;
    state_machine.view().segments.flush().unwrap();
    close(state_machine).await;
    let files = std::fs::read_dir(original.path().join("history")).unwrap();
    let mut detected = 0;
    for file in files.map(Result::unwrap) {
        let size = usize::try_from(file.metadata().unwrap().len()).unwrap();
        for byte in [None, size.checked_sub(1), (size > 0).then_some(size / 2)] {
            let dir = stores::crash_image(original.path());
            let path = dir.path().join("history").join(file.file_name());
            match byte.filter(|_| path.exists()) {
                Some(byte) => stores::flip_bit(&path, byte),
                None => drop(std::fs::remove_file(path)),
            }
            let state_machine = open_state_machine(dir.path()).unwrap();
            let view = state_machine.view();
            for job in &log.expected.finished_jobs {
                if let Ok(found) = finished_jobs::job(&view, job.id) {
                    assert_eq!(found.as_ref(), Some(job), "{file:?}, {byte:?}");
                }
            }
            detected += usize::from(dir.path().join("history.damaged-1").exists());
        }
    }
    assert!(detected >= 3, "{detected}");
}

#[tokio::test]
async fn retention_purges_the_oldest_segments_and_keeps_what_dependents_need() {
    let mut log = Log::mixed();
    let (dir, state_machine) = log.applied(1_000).await;
    let (hour, before) = (Millis::seconds(3_600), keys(&state_machine.view()));
    let policy = Retention {
        max_age: Some(hour),
        max_size: Some(Bytes(8 << 10)),
        segment_size: Bytes(1 << 10),
    };
    let excess = |now| state_machine.view().catalog.excess(&policy, now);
    let end = log.state.now().plus(hour);
    for (now, bytes) in [(None, 6 << 10..(8 << 10) + 1), (Some(end), 0..1)] {
        log.push(Command::PurgeHistory(excess(now).unwrap()));
        log.apply_to(&state_machine, 1).await;
        let view = state_machine.view();
        assert!(
            bytes.contains(&view.catalog.bytes()),
            "{}",
            view.catalog.bytes()
        );
        assert_eq!((excess(now), excess(Some(Timestamp(hour.0)))), (None, None));
        purge(&view);
        for job in &log.expected.finished_jobs {
            let found = finished_jobs::job(&view, job.id).unwrap();
            let purged = finished_jobs::purged_job(&view, job.id).unwrap();
            assert_eq!(purged, found.is_none().then(|| PurgedJob::from(job)));
            assert!(found.is_some() || job.finished_at < log.state.meta().purged.jobs.time);
        }
    }
    close(state_machine).await;
    let view = open_state_machine(dir.path()).unwrap().view();
    let segments = usize::try_from(view.catalog.open().number).unwrap();
    assert_eq!(keys(&view), 2 * segments + log.expected.finished_jobs.len());
    assert!(keys(&view) < before / 2);
    assert_eq!(Log::default().check(&view), 0);
    assert_eq!(view.missing_segments(), 0);
}
