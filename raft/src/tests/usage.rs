//! Usage reports over many usage records: correct totals, and the time they take
//! (`docs/src/concepts/performance.md`).

use std::time::Instant;

use model::accounting::{OTHERS, USAGE_ROWS_MAX, UsageBy, UsageQuery, UsageRecord};
use model::attempt::{AttemptResult, ExitStatus, Outcome, StartInfo, Usage};
use model::resource::ResourceTime;
use model::unit::Millis;
use model::{Bytes, FencingToken, JobId, LogIndex, MilliCpus, NodeId, Resources, Timestamp};

use super::stores::{close, open_state_machine};
use crate::database::WriteBatch;
use crate::state_machine::history::UsageCursor;
use crate::state_machine::{StateMachine, history, keys};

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
        result: AttemptResult {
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
            }),
            finished_at: at,
            suspended_for: Default::default(),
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

fn state_machine(dir: &std::path::Path, records: u64) -> StateMachine {
    let state_machine = open_state_machine(dir).unwrap();
    let db = state_machine.view().db.clone();
    let numbers: Vec<u64> = (0..records).collect();
    for numbers in numbers.chunks(1_000) {
        let mut batch = WriteBatch::default();
        for number in numbers {
            let usage_record = usage_record(*number);
            let key = keys::usage_record(usage_record.result.finished_at, LogIndex(*number), 0);
            batch.put(key, model::format::encode(&usage_record));
        }
        db.write(batch, false).unwrap();
    }
    db.flush().unwrap();
    state_machine
}

#[tokio::test]
async fn usage_records_continue_after_the_last_page() {
    let dir = tempfile::tempdir().unwrap();
    let state_machine = state_machine(dir.path(), 25);
    let view = state_machine.view();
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
    let state_machine = state_machine(dir.path(), records);
    let view = state_machine.view();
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
