//! Usage reports over many usage records: correct totals, and the time they take
//! (`docs/src/concepts/performance.md`).

use std::time::Instant;

use model::history::accounting::{OTHERS, USAGE_ROWS_MAX, UsageBy, UsageQuery, UsageRecord};
use model::jobs::attempt::{AttemptResult, ExitStatus, Outcome, StartInfo, Usage};
use model::resource::ResourceTime;
use model::unit::Millis;
use model::{
    Bytes, Command, EntryMeta, FencingToken, JobId, LogIndex, MilliCpus, NodeId, Resources, State,
    Timestamp,
};

use super::stores::{close, init, open_state_machine, segment_size};
use crate::database::WriteBatch;
use crate::state_machine::catalog::Catalog;
use crate::state_machine::history::{self, UsageCursor};
use crate::state_machine::segment::Record;
use crate::state_machine::{StateMachine, StateView};

/// Number of records in [`usage_totals_include_every_record`], unless `GODOCKER_USAGE_RECORDS` is
/// set.
const DEFAULT_RECORDS: u64 = 20_000;
const DAY: u64 = 86_400_000;

/// Usage record `number`; there is one every minute.
fn usage_record(number: u64) -> UsageRecord {
    let text = |what: &str, of: u64| format!("{what}-{}", number % of);
    let at = Timestamp(number * 60_000);
    let requested = Resources {
        cpu: MilliCpus(2_000),
        memory: Bytes::mebi(512),
        gpus: 0,
        ..Resources::default()
    };
    UsageRecord {
        attempt: JobId(number).task().attempt(1),
        owner: text("user", 50).as_str().into(),
        project: text("project", 20),
        queue: text("queue", 4),
        name: text("name-of-a-usual-length", 1_000),
        requested,
        image: text("docker.io/library/image", 30_000),
        submitted_at: at,
        eligible_at: at,
        charged: ResourceTime::of(&requested, Millis::seconds(60)),
        gpu_time: Millis(0),
        result: AttemptResult {
            record: None,
            cpu_limit: Default::default(),
            memory_limit: Bytes(0),
            number: 1,
            node: NodeId(number % 100),
            node_name: text("node", 100),
            fencing_token: FencingToken(number),
            placed_at: at,
            started: Some(StartInfo {
                at,
                container: format!("godocker-{number}-0-1-0123456789abcdef"),
                image_digest: "sha256:".to_owned() + &"0123456789abcdef".repeat(4),
                reuse: None,
                pin: None,
            }),
            finished_at: at,
            suspended_for: Default::default(),
            extension: Default::default(),
            outcome: if number.is_multiple_of(10) {
                Outcome::Failed
            } else {
                Outcome::Succeeded
            },
            exit: ExitStatus::default(),
            usage: Usage {
                cpu_micros: 1_000,
                ..Usage::default()
            },
            message: String::new(),
            results: None,
        },
    }
}

/// A view with usage records in segments of 10, or of 4,000 if there are many.
fn view_with(state_machine: &StateMachine, records: u64) -> StateView {
    let empty = state_machine.view();
    let mut catalog = Catalog::default();
    let mut state = State::default();
    let at = |index, time| EntryMeta {
        index: LogIndex(index),
        time,
    };
    state.apply(at(0, Timestamp(0)), init());
    let per_segment = if records < 1_000 { 10 } else { 4_000 };
    state.apply(at(0, Timestamp(0)), segment_size(per_segment * 250));
    for number in 0..records {
        let record = usage_record(number);
        let time = record.result.finished_at;
        state.apply(at(number, time), Command::Expire);
        let records = std::iter::once(Record::Usage(time, Box::new(record)));
        let (entry, batch) = ((LogIndex(number), &state), &mut WriteBatch::default());
        catalog
            .apply(
                entry,
                records,
                &|closed, records| {
                    empty
                        .segments
                        .put_records(closed.number, closed.checksums, records)
                },
                batch,
            )
            .unwrap();
    }
    assert!(catalog.open().number >= 2);
    StateView {
        index: LogIndex(records),
        applied: empty.applied.clone(),
        state: state.into(),
        db: empty.db.clone(),
        first_event_index: 0,
        catalog,
        segments: empty.segments.clone(),
    }
}

#[tokio::test]
async fn usage_records_continue_after_the_last_page() {
    let dir = tempfile::tempdir().unwrap();
    let state_machine = open_state_machine(dir.path()).unwrap();
    let view = view_with(&state_machine, 25);
    let from = usage_record(3).result.finished_at;
    let (mut cursor, mut pages) = (UsageCursor::from(from), Vec::new());
    loop {
        let (records, next) = history::usage_records(&view, &cursor, 10).unwrap();
        let numbers: Vec<u64> = records
            .iter()
            .map(|record| record.attempt.task.job.0)
            .collect();
        if numbers.is_empty() {
            assert_eq!(next, cursor, "no records left");
            break;
        }
        cursor = next;
        pages.push(numbers);
    }
    let jobs: Vec<u64> = (3..25)
        .map(|number| usage_record(number).attempt.task.job.0)
        .collect();
    let expected: Vec<Vec<u64>> = jobs.chunks(10).map(<[u64]>::to_vec).collect();
    assert_eq!(pages, expected);
}

#[tokio::test]
async fn usage_totals_include_every_record() {
    let records = std::env::var("GODOCKER_USAGE_RECORDS").ok();
    let records: u64 = records.map_or(DEFAULT_RECORDS, |records| records.parse().unwrap());
    let dir = tempfile::tempdir().unwrap();
    let state_machine = open_state_machine(dir.path()).unwrap();
    let view = view_with(&state_machine, records);
    println!(
        "{records} usage records\n{:10}{:>8}{:>8}",
        "by", "rows", "s"
    );
    for by in [
        UsageBy::User,
        UsageBy::Project,
        UsageBy::Queue,
        UsageBy::Image,
        UsageBy::Node,
        UsageBy::State,
        UsageBy::Day,
    ] {
        let query = UsageQuery {
            by,
            since: Timestamp(0),
            until: Timestamp(u64::MAX),
            ..UsageQuery::default()
        };
        let started = Instant::now();
        let totals = history::usage(&view, &query).unwrap();
        let elapsed = started.elapsed().as_secs_f64();
        println!("{:10}{:>8}{elapsed:>8.2}", format!("{by:?}"), totals.len());
        let attempts: u64 = totals.values().map(|total| total.attempts).sum();
        let failed: u64 = totals.values().map(|total| total.failed).sum();
        assert_eq!(
            (attempts, failed),
            (records, records.div_ceil(10)),
            "{by:?}"
        );
        // The number of rows is limited, whatever values the records have.
        assert!(totals.len() <= USAGE_ROWS_MAX + 1, "{by:?}");
        assert_eq!(totals.contains_key(OTHERS), by == UsageBy::Image, "{by:?}");
    }
    let one_day = UsageQuery {
        by: UsageBy::User,
        since: Timestamp(3 * DAY),
        until: Timestamp(4 * DAY),
        owner: Some("user-7".into()),
        ..UsageQuery::default()
    };
    let totals = history::usage(&view, &one_day).unwrap();
    let minutes = (3 * 1_440..4 * 1_440).filter(|minute| minute % 50 == 7);
    assert_eq!(totals["user-7"].attempts, minutes.count() as u64);
    assert_eq!(totals.len(), 1);
    close(move || state_machine.close()).await;
}
