//! Pagination and filters of finished jobs, and event retention.

use model::jobs::attempt::Outcome;
use model::limits::EVENTS_READ_MAX;
use model::store::{FinishedJobPage, FinishedJobQuery};
use model::users::UserName;
use model::{Command, JobId, LogIndex, Timestamp};
use openraft::EntryPayload;
use openraft::storage::RaftStateMachine;

use super::stores::{apply, cancel, close, command, entry, log_id, open_state_machine, submit};
use crate::limits;
use crate::state_machine::{StateMachine, finished_jobs, history};
use crate::types::Entry;

/// A state machine in which jobs 1 to `jobs` were submitted and cancelled in this order; job `n`
/// ended at 1000 + 2n ms.
async fn with_finished_jobs(dir: &std::path::Path, jobs: u64) -> StateMachine {
    let state_machine = open_state_machine(dir).unwrap();
    let mut entries = vec![entry(1, 0, &command(0))];
    for job in 1..=jobs {
        let name = format!("{}-{job}", if job % 2 == 0 { "even" } else { "odd" });
        entries.push(entry(1, 2 * job - 1, &submit(&name, 10)));
        entries.push(entry(1, 2 * job, &cancel(job)));
    }
    apply(&state_machine, entries).await.unwrap();
    state_machine
}

fn ids(page: &FinishedJobPage) -> Vec<u64> {
    page.jobs.iter().map(|job| job.id.0).collect()
}

/// All pages of a query.
fn pages(state_machine: &StateMachine, query: &FinishedJobQuery) -> Vec<Vec<u64>> {
    let (view, mut query) = (state_machine.view(), query.clone());
    let mut pages = Vec::new();
    loop {
        let page = finished_jobs::page(&view, &query).unwrap();
        pages.push(ids(&page));
        match page.next {
            Some(next) => query.after = Some(next),
            None => return pages,
        }
    }
}

#[tokio::test]
async fn finished_jobs_are_paged_latest_first() {
    let dir = tempfile::tempdir().unwrap();
    let state_machine = with_finished_jobs(dir.path(), 10).await;
    close(move || state_machine.close()).await;
    let state_machine = open_state_machine(dir.path()).unwrap();
    let query = FinishedJobQuery {
        limit: 4,
        ..FinishedJobQuery::default()
    };
    let all_pages = pages(&state_machine, &query);
    assert_eq!(all_pages, [vec![10, 9, 8, 7], vec![6, 5, 4, 3], vec![2, 1]]);
    let by_admin = FinishedJobQuery {
        owner: Some(UserName::from("admin")),
        ..query.clone()
    };
    assert_eq!(pages(&state_machine, &by_admin), all_pages);
    // An owner whose name is a prefix of another's does not match.
    let by_other = FinishedJobQuery {
        owner: Some(UserName::from("adm")),
        ..query
    };
    assert_eq!(pages(&state_machine, &by_other), [[0_u64; 0]]);
}

#[tokio::test]
async fn finished_jobs_are_filtered() {
    let dir = tempfile::tempdir().unwrap();
    let state_machine = with_finished_jobs(dir.path(), 6).await;
    let all = FinishedJobQuery {
        limit: 10,
        ..FinishedJobQuery::default()
    };
    let check = |query: FinishedJobQuery, expected: &[u64]| {
        assert_eq!(
            pages(&state_machine, &query).concat(),
            expected,
            "{query:?}"
        );
    };
    check(all.clone(), &[6, 5, 4, 3, 2, 1]);
    let name = |name: &str| FinishedJobQuery {
        name: Some(name.into()),
        ..all.clone()
    };
    check(name("even"), &[6, 4, 2]);
    check(name("odd-3"), &[3]);
    let between = |since, until| FinishedJobQuery {
        since: timestamp(since),
        until: timestamp(until),
        ..all.clone()
    };
    check(between(Some(1_006), None), &[6, 5, 4, 3]);
    check(between(None, Some(1_006)), &[2, 1]);
    check(between(Some(1_004), Some(1_008)), &[3, 2]);
    check(between(None, Some(0)), &[]);
    let outcome = |outcome| FinishedJobQuery {
        outcomes: vec![outcome],
        ..all.clone()
    };
    check(outcome(Outcome::Cancelled), &[6, 5, 4, 3, 2, 1]);
    check(outcome(Outcome::Succeeded), &[]);
    let tag = FinishedJobQuery {
        tag: Some("none".into()),
        ..all.clone()
    };
    check(tag, &[]);
    let view = state_machine.view();
    assert_eq!(finished_jobs::job(&view, JobId(7)).unwrap(), None);
}

fn timestamp(at: Option<u64>) -> Option<Timestamp> {
    at.map(Timestamp)
}

#[tokio::test]
async fn events_continue_after_the_last_page() {
    let dir = tempfile::tempdir().unwrap();
    let state_machine = with_finished_jobs(dir.path(), 5).await;
    let view = state_machine.view();
    let mut at = LogIndex(0);
    let mut indexes = Vec::new();
    loop {
        let page = history::events(&view, at, 3).unwrap().unwrap();
        let Some(last) = page.last() else {
            break;
        };
        assert!(page.len() <= 3);
        at = last.index;
        indexes.extend(page.iter().map(|event| event.index.0));
    }
    assert_eq!(indexes, (1..=10).collect::<Vec<_>>());
}

/// A cancellation of many jobs has two events for each of them in one entry.
#[tokio::test]
async fn page_ends_after_an_entry_with_many_events() {
    let dir = tempfile::tempdir().unwrap();
    let state_machine = open_state_machine(dir.path()).unwrap();
    let count = EVENTS_READ_MAX as u64 / 2;
    let Command::SubmitJobs(mut many) = submit("many", 10) else {
        panic!("not a submission");
    };
    many.specs = vec![many.specs[0].clone(); EVENTS_READ_MAX / 2];
    let Command::CancelJobs(mut cancel_all) = cancel(1) else {
        panic!("not a cancellation");
    };
    cancel_all.jobs = (1..=count).map(JobId).collect();
    let commands = [
        command(0),
        Command::SubmitJobs(many),
        Command::CancelJobs(cancel_all),
        submit("one", 10),
    ];
    let entries = (0..).zip(&commands);
    let entries = entries.map(|(index, command)| entry(1, index, command));
    apply(&state_machine, entries.collect()).await.unwrap();
    let view = state_machine.view();
    let indexes = |after| -> Vec<u64> {
        let page = history::events(&view, LogIndex(after), 10)
            .unwrap()
            .unwrap();
        page.iter().map(|entry| entry.index.0).collect()
    };
    assert_eq!((indexes(0), indexes(2)), (vec![1, 2], vec![3]));
}

/// A reader that lags behind the retention limit gets an error instead of an incomplete list.
#[tokio::test]
async fn removed_events_are_reported_to_the_reader() {
    let dir = tempfile::tempdir().unwrap();
    let state_machine = with_finished_jobs(dir.path(), 5).await;
    let last = limits::EVENTS_RETAINED + limits::EVENTS_COMPACT_INTERVAL + 10;
    let blank = |index| Entry {
        log_id: log_id(1, index),
        payload: EntryPayload::Blank,
    };
    let entries = (11..=last).map(|index| Ok((blank(index), None)));
    let entries = Box::pin(futures_util::stream::iter(entries));
    state_machine.clone().apply(entries).await.unwrap();
    let view = state_machine.view();
    assert!(view.first_event_index > 0);
    assert_eq!(history::events(&view, LogIndex(0), 10).unwrap(), None);
    let after = LogIndex(view.first_event_index - 1);
    assert_eq!(history::events(&view, after, 10).unwrap(), Some(Vec::new()));
    let floor = view.first_event_index;
    drop(view);
    close(move || state_machine.close()).await;
    let state_machine = open_state_machine(dir.path()).unwrap();
    assert_eq!(state_machine.view().first_event_index, floor);
    assert_eq!(
        history::events(&state_machine.view(), LogIndex(5), 10).unwrap(),
        None
    );
}
