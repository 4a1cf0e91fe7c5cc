//! Queries for finished jobs: every filter finds all matches, and the cost does not depend on the
//! jobs that do not match.

use std::time::{Duration, Instant};

use model::jobs::FinishedJob;
use model::jobs::attempt::Outcome;
use model::jobs::spec::JobSpec;
use model::store::{FinishedJobPage, FinishedJobQuery};
use model::{JobId, Timestamp};

use super::stores::{close, open_state_machine};
use crate::database::WriteBatch;
use crate::limits;
use crate::state_machine::{StateMachine, finished_jobs, indexing};

/// Number of finished jobs in [`query_cost_does_not_depend_on_other_jobs`], unless
/// `GODOCKER_FINISHED_JOBS` is set.
const DEFAULT_JOBS: u64 = 20_000;

/// Job `id` of `all`. Its properties depend on the id, so that a test can count the matches.
fn job(id: u64, all: u64) -> FinishedJob {
    let text = |what: &str, of: u64| format!("{what}-{}", id % of);
    let outcome = match id {
        3 | 5 | 7 => Outcome::OutOfMemory,
        _ if id.is_multiple_of(20) => Outcome::Failed,
        _ if id % 1_000 == 1 => Outcome::TimedOut,
        _ => Outcome::Succeeded,
    };
    let rare = id == all / 2;
    FinishedJob {
        id: JobId(id),
        owner: text("user", 50).as_str().into(),
        submitted_at: Timestamp(id),
        started_at: None,
        // Some jobs end in the same millisecond, and not in the order of their ids.
        finished_at: Timestamp(1_000_000 + (id ^ 5) / 4),
        spec: std::sync::Arc::new(JobSpec {
            name: text("name", 7),
            project: if rare {
                "rare".into()
            } else {
                text("project", 20)
            },
            queue: text("queue", 4),
            image: text("docker.io/library/image", 100),
            tags: if id.is_multiple_of(97) {
                vec!["tagged".into()]
            } else {
                Vec::new()
            },
            ..JobSpec::default()
        }),
        cancel: None,
        outcome,
        attempts: Vec::new(),
        message: String::new(),
        array: None,
    }
}

/// A state machine with `all` finished jobs.
fn state_machine(dir: &std::path::Path, all: u64) -> StateMachine {
    let state_machine = open_state_machine(dir).unwrap();
    let (db, _) = state_machine.view().segments.database(0);
    let ids: Vec<u64> = (1..=all).collect();
    for ids in ids.chunks(1_000) {
        let mut batch = WriteBatch::default();
        for id in ids {
            indexing::put(&mut batch, &[&job(*id, all)]);
        }
        db.write(batch, false).unwrap();
    }
    db.flush().unwrap();
    state_machine
}

fn query() -> FinishedJobQuery {
    FinishedJobQuery {
        limit: 50,
        ..FinishedJobQuery::default()
    }
}

fn query_with(change: impl FnOnce(&mut FinishedJobQuery)) -> FinishedJobQuery {
    let mut query = query();
    change(&mut query);
    query
}

fn some_text(text: &str) -> Option<String> {
    Some(text.to_owned())
}

/// Queries with a label for each.
fn queries(all: u64) -> Vec<(&'static str, FinishedJobQuery)> {
    let unsuccessful = vec![Outcome::OutOfMemory, Outcome::TimedOut, Outcome::Failed];
    let state = |outcome| query_with(|query| query.outcomes = vec![outcome]);
    let image = "docker.io/library/image";
    let mut queries = vec![
        ("all", query()),
        (
            "user",
            query_with(|query| query.owner = Some("user-7".into())),
        ),
        (
            "nobody",
            query_with(|query| query.owner = Some("user".into())),
        ),
        (
            "project",
            query_with(|query| query.project = some_text("project-7")),
        ),
        (
            "rare project",
            query_with(|query| query.project = some_text("rare")),
        ),
        (
            "no project",
            query_with(|query| query.project = some_text("project")),
        ),
        (
            "queue",
            query_with(|query| query.queue = some_text("queue-3")),
        ),
        (
            "no queue",
            query_with(|query| query.queue = some_text("queue")),
        ),
        (
            "image",
            query_with(|query| query.image = Some(format!("{image}-7"))),
        ),
        (
            "no image",
            query_with(|query| query.image = some_text(image)),
        ),
        ("tag", query_with(|query| query.tag = some_text("tagged"))),
        ("failed", state(Outcome::Failed)),
        ("out of memory", state(Outcome::OutOfMemory)),
        ("node failed", state(Outcome::NodeFailed)),
        ("bad", query_with(|query| query.outcomes = unsuccessful)),
    ];
    queries.extend(combined_queries(all));
    queries
}

/// Queries with several filters.
fn combined_queries(all: u64) -> [(&'static str, FinishedJobQuery); 6] {
    let middle = Timestamp(1_000_000 + all / 8);
    let rare = query_with(|query| {
        query.owner = Some("user-7".into());
        query.outcomes = vec![Outcome::OutOfMemory];
    });
    let failed = query_with(|query| {
        query.project = some_text("project-0");
        query.outcomes = vec![Outcome::Failed];
    });
    let three = query_with(|query| {
        query.queue = some_text("queue-3");
        query.image = some_text("docker.io/library/image-7");
        query.outcomes = vec![Outcome::Succeeded];
    });
    let old = query_with(|query| {
        query.owner = Some("user-8".into());
        query.queue = some_text("queue-2");
        query.until = Some(middle);
    });
    let narrow = query_with(|query| {
        query.outcomes = vec![Outcome::TimedOut];
        query.since = Some(middle);
        query.until = Some(Timestamp(middle.0 + 10));
    });
    let newest = query_with(|query| {
        query.outcomes = vec![Outcome::OutOfMemory];
        query.since = Some(middle);
    });
    [
        ("user, rare state", rare),
        ("project, failed", failed),
        ("queue, image, state", three),
        ("user, queue, old time", old),
        ("state, narrow time", narrow),
        ("rare state, newest time", newest),
    ]
}

/// All pages of a query, and the highest number of steps for one page.
fn all_pages(
    state_machine: &StateMachine,
    query: &FinishedJobQuery,
) -> (Vec<FinishedJobPage>, usize) {
    let (view, mut query) = (state_machine.view(), query.clone());
    let (mut pages, mut max_steps) = (Vec::new(), 0);
    loop {
        let (page, steps) = finished_jobs::page_with_steps(&view, &query).unwrap();
        max_steps = max_steps.max(steps);
        let next = page.next;
        pages.push(page);
        match next {
            Some(next) => query.after = Some(next),
            None => return (pages, max_steps),
        }
    }
}

fn ids(pages: &[FinishedJobPage]) -> Vec<u64> {
    let jobs = pages.iter().flat_map(|page| &page.jobs);
    jobs.map(|job| job.id.0).collect()
}

fn expected_ids(query: &FinishedJobQuery, all: u64) -> Vec<u64> {
    let mut jobs: Vec<FinishedJob> = (1..=all).map(|id| job(id, all)).collect();
    jobs.retain(|job| query.matches(job));
    jobs.sort_by_key(|job| std::cmp::Reverse((job.finished_at, job.id)));
    jobs.iter().map(|job| job.id.0).collect()
}

#[tokio::test]
async fn every_filter_finds_all_matches() {
    let dir = tempfile::tempdir().unwrap();
    let all = 3_000;
    let state_machine = state_machine(dir.path(), all);
    for (name, query) in queries(all) {
        let (pages, _) = all_pages(&state_machine, &query);
        assert_eq!(ids(&pages), expected_ids(&query, all), "{name}");
        let (_, before) = pages.split_last().unwrap();
        let full = before.iter().all(|page| page.jobs.len() == query.limit);
        assert!(full, "{name}: a page before the last is not full");
    }
    // A part of the name has no index, so its pages may be short, but none may miss a job.
    let named = FinishedJobQuery {
        name: Some("name-3".into()),
        queue: Some("queue-1".into()),
        ..query()
    };
    assert_eq!(
        ids(&all_pages(&state_machine, &named).0),
        expected_ids(&named, all)
    );
    close(move || state_machine.close()).await;
}

/// Asserts on the number of steps, which is the same on every machine, and prints the latencies
/// (`docs/src/concepts/performance.md`).
#[tokio::test]
async fn query_cost_does_not_depend_on_other_jobs() {
    let all = std::env::var("GODOCKER_FINISHED_JOBS").ok();
    let all = all.map_or(DEFAULT_JOBS, |all| all.parse().unwrap());
    let dir = tempfile::tempdir().unwrap();
    let started = Instant::now();
    let state_machine = state_machine(dir.path(), all);
    println!("{all} finished jobs created in {:.1?}", started.elapsed());
    println!(
        "{:26}{:>6}{:>8}{:>10}{:>10}",
        "filter", "rows", "steps", "p50 ms", "p99 ms"
    );
    let view = state_machine.view();
    for (name, query) in queries(all) {
        let (page, steps) = finished_jobs::page_with_steps(&view, &query).unwrap();
        let (p50, p99) = latency_percentiles(|| {
            let repeated = finished_jobs::page(&view, &query).unwrap();
            assert_eq!(repeated, page);
        });
        println!(
            "{name:26}{:>6}{steps:>8}{p50:>10.2}{p99:>10.2}",
            page.jobs.len()
        );
        let full = page.jobs.len() == query.limit || page.next.is_none();
        assert!(full, "{name}: the first page is not full");
        // A row costs a record and a few steps in each index; "queue, image, state" costs the most.
        let limit = 300 + 100 * query.limit;
        assert!(steps <= limit, "{name}: {steps} steps, at most {limit}");
    }
    close(move || state_machine.close()).await;
}

/// Median and 99th percentile latency, in milliseconds.
fn latency_percentiles(run: impl Fn()) -> (f64, f64) {
    let mut times: Vec<Duration> = Vec::new();
    for _ in 0..100 {
        let started = Instant::now();
        run();
        times.push(started.elapsed());
    }
    times.sort();
    let ms = |at: usize| times[at].as_secs_f64() * 1_000.0;
    (ms(50), ms(98))
}

/// Two filters that each match half of all jobs but never the same one.
#[tokio::test]
async fn page_without_matches_has_a_next_cursor() {
    let dir = tempfile::tempdir().unwrap();
    let all = 60_000;
    let state_machine = state_machine(dir.path(), all);
    let disjoint = FinishedJobQuery {
        queue: Some("queue-1".into()),
        project: Some("project-2".into()),
        ..query()
    };
    let (pages, max_steps) = all_pages(&state_machine, &disjoint);
    assert_eq!(ids(&pages), [0; 0]);
    assert!(pages.len() > 1, "{all} jobs were scanned for one page");
    let limit = limits::FINISHED_STEPS_MAX + 50 * 100;
    assert!(max_steps <= limit, "{max_steps} steps, at most {limit}");
    close(move || state_machine.close()).await;
}

/// Without a limit in bytes, a page of large jobs would take gigabytes.
#[tokio::test]
async fn page_of_large_jobs_is_short() {
    let dir = tempfile::tempdir().unwrap();
    let state_machine = open_state_machine(dir.path()).unwrap();
    let (db, _) = state_machine.view().segments.database(0);
    let (all, job_bytes) = (12, 1 << 20);
    for id in 1..=all {
        let small = job(id, all);
        let spec = JobSpec {
            env: vec![("DATA".into(), "x".repeat(job_bytes))],
            ..JobSpec::clone(&small.spec)
        };
        let large = FinishedJob {
            spec: std::sync::Arc::new(spec),
            ..small
        };
        let mut batch = WriteBatch::default();
        indexing::put(&mut batch, &[&large]);
        db.write(batch, false).unwrap();
    }
    // Jobs that do not match are read too.
    let named = query_with(|query| query.name = some_text("name-3"));
    for query in [query(), named] {
        let (pages, _) = all_pages(&state_machine, &query);
        assert_eq!(ids(&pages), expected_ids(&query, all));
        let jobs_max = limits::FINISHED_PAGE_BYTES_MAX / job_bytes;
        assert!(pages.iter().all(|page| page.jobs.len() <= jobs_max));
        assert!(pages.len() >= 3, "{} pages", pages.len());
    }
    drop(db);
    close(move || state_machine.close()).await;
}
