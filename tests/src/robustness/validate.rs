//! Validates a cluster after fault injection, once no fault is active any more.
//!
//! Every acknowledged job exists, no unrequested job does, nothing ran twice, every job has the
//! expected outcome, what clients observed is linearizable, and all heads have the same state at
//! the same index.

use std::collections::{BTreeMap, BTreeSet};
use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, bail, ensure};
use api_types::jobs::{Job, JobState};
use tokio::runtime::Runtime;

use crate::client::Client;
use crate::cluster::TIMEOUT;
use crate::execution_log::{self, ExecutionLog, Submission};
use crate::robustness::history::{self, Observation, Operation};
use crate::robustness::workload::WorkloadReport;

/// Fewer reads do not prove linearizability.
const READS_MIN: usize = 10;
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// Losses that the injected faults explain.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Tolerance {
    /// Starts missing in the execution log: one for each kill of an agent.
    pub missing_starts: usize,
}

/// The results of a validation.
#[derive(Debug)]
pub struct Report {
    /// Acknowledged submissions.
    pub jobs: usize,
    /// Of those, submissions that were sent more than once.
    pub repeated: usize,
    /// Reads that were not marked as stale.
    pub reads: usize,
    /// Reads that were marked as stale.
    pub stale_reads: usize,
    /// Time from the end of the load to the last finished job.
    pub settled: Duration,
}

/// Waits until every job has finished, and checks all guarantees.
///
/// # Errors
/// The first violated guarantee.
pub fn validate(
    runtime: &Runtime,
    client: &Client,
    report: &WorkloadReport,
    execution_log: &Path,

    tolerance: Tolerance,
) -> anyhow::Result<Report> {
    let began = Instant::now();
    let task = wait_finished(client.clone());
    let duration = super::block_on(runtime, task)?;

    let task = compare_heads(client.clone());
    let jobs = super::block_on(runtime, task)?;
    let acknowledged = execution_log::by_id(&report.submissions)?;
    check_jobs(&acknowledged, &report.unanswered, &jobs)?;
    check_attempts(
        &acknowledged,
        &jobs,
        &ExecutionLog::read(execution_log)?,
        tolerance,
    )?;
    let reads = check_histories(report, &jobs, began)?;
    Ok(Report {
        jobs: acknowledged.len(),
        repeated: acknowledged.values().filter(|s| s.tries > 1).count(),
        reads,
        stale_reads: report.stale_reads,
        settled: duration,
    })
}

/// Waits until a head reports that no job is active, and returns how long that took.
async fn wait_finished(client: Client) -> anyhow::Result<Duration> {
    let began = Instant::now();
    let mut head = 0;
    loop {
        let active = client.active_jobs(head).await;
        if matches!(active, Ok(0)) {
            return Ok(began.elapsed());
        }
        if began.elapsed() > TIMEOUT {
            let jobs = client.all_jobs(head).await?;
            let active: Vec<_> = jobs.iter().filter(|job| !job.state.is_finished()).collect();
            bail!(
                "{} jobs do not finish, the first is {:?}",
                active.len(),
                active.first()
            );
        }
        head = (head + 1) % client.heads().len();
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

/// Waits until all heads have applied the same index, checks that they have the same state and
/// jobs, and returns the jobs.
async fn compare_heads(client: Client) -> anyhow::Result<Vec<Job>> {
    let began = Instant::now();
    loop {
        let requests = (0..client.heads().len()).map(|head| client.state_hash(head));
        let hashes = futures_util::future::try_join_all(requests).await?;
        let first = hashes.first().context("the cluster has no heads")?;
        for other in &hashes {
            let same = other.sha256 == first.sha256;
            ensure!(
                other.index != first.index || same,
                "the heads' states differ: {hashes:?}"
            );
        }
        if hashes.iter().all(|hash| hash.index == first.index) {
            break;
        }
        ensure!(
            began.elapsed() < TIMEOUT,
            "the heads' indexes do not converge: {hashes:?}"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    for head in 0..client.heads().len() {
        while client.raft_status(head).await?.missing_segments > 0 {
            ensure!(began.elapsed() < TIMEOUT, "head {head} lacks history");
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
    let jobs = client.all_jobs(0).await?;
    for head in 1..client.heads().len() {
        let other_jobs = client.all_jobs(head).await?;
        let differs = jobs.iter().zip(&other_jobs).find(|(a, b)| a != b);
        ensure!(
            other_jobs.len() == jobs.len() && differs.is_none(),
            "the heads have {} and {} jobs; first difference: {differs:?}",
            jobs.len(),
            other_jobs.len()
        );
    }
    Ok(jobs)
}

/// Checks that exactly the acknowledged jobs exist, each with the expected outcome.
fn check_jobs(
    acknowledged: &BTreeMap<u64, &Submission>,
    unanswered: &BTreeSet<String>,
    jobs: &[Job],
) -> anyhow::Result<()> {
    let existing: BTreeMap<u64, &Job> = jobs.iter().map(|job| (job.id, job)).collect();
    for (id, submission) in acknowledged {
        let key = &submission.key;
        let job = existing
            .get(id)
            .with_context(|| format!("job {id} ({key}) is lost"))?;
        ensure!(job.name == *key, "job {id} is {}, not {key}", job.name);
        let is_expected = if submission.cancelled {
            job.state == JobState::Cancelled
        } else {
            job.exit_code == Some(submission.exit_code)
                && [JobState::Succeeded, JobState::Failed].contains(&job.state)
        };
        ensure!(
            is_expected,
            "{submission:?} has an unexpected outcome: {job:?}"
        );
    }
    let mut unanswered_left = unanswered.clone();
    for (id, job) in existing
        .iter()
        .filter(|(id, _)| !acknowledged.contains_key(id))
    {
        // Each unanswered submission explains one job at most.
        let expected = unanswered_left.remove(&job.name);
        ensure!(expected, "job {id} ({}) was not requested", job.name);
    }
    Ok(())
}

/// Checks that each job that was not cancelled had one attempt, which started once.
fn check_attempts(
    acknowledged: &BTreeMap<u64, &Submission>,
    jobs: &[Job],
    log: &ExecutionLog,
    tolerance: Tolerance,
) -> anyhow::Result<()> {
    let mut missing_starts = Vec::new();
    for job in jobs {
        let started = log.attempts_of(job.id);
        let first = format!("{}_0#1", job.id);
        ensure!(
            started.iter().all(|attempt| *attempt == first),
            "job {} ran more than once: {started:?}",
            job.id
        );
        let cancelled = acknowledged.get(&job.id).is_some_and(|s| s.cancelled);
        if cancelled {
            continue;
        }
        ensure!(
            job.attempt.as_ref() == Some(&first),
            "the job was retried: {job:?}"
        );
        if started.is_empty() {
            missing_starts.push(first);
        }
    }
    ensure!(
        missing_starts.len() <= tolerance.missing_starts,
        "attempts finished without having started: {missing_starts:?}"
    );
    let expected: BTreeSet<u64> = jobs.iter().map(|job| job.id).collect();
    let unknown = log.started.iter().find(|attempt| {
        let id = attempt.split_once('_').and_then(|(id, _)| id.parse().ok());
        !id.is_some_and(|id| expected.contains(&id))
    });
    ensure!(
        unknown.is_none(),
        "the attempt {unknown:?} belongs to no job"
    );
    Ok(())
}

/// Checks that each job's history is linearizable, and returns the number of reads.
fn check_histories(report: &WorkloadReport, jobs: &[Job], now: Instant) -> anyhow::Result<usize> {
    let mut histories: BTreeMap<u64, Vec<Operation>> = BTreeMap::new();
    for (job, operation) in &report.operations {
        histories.entry(*job).or_default().push(operation.clone());
    }
    let ends: BTreeMap<u64, &Job> = jobs.iter().map(|job| (job.id, job)).collect();
    for (job, operations) in &mut histories {
        let end = ends
            .get(job)
            .with_context(|| format!("job {job} is lost"))?;
        operations.push(Operation {
            invoked: now,
            returned: Instant::now(),
            // Lists omit the attempts. For a finished job they do not matter.
            observed: Observation::read(Some(end)),
        });
        if let Err(error) = history::check(*job, operations) {
            bail!("not linearizable: {error}");
        }
    }
    let reads = report.reads;
    ensure!(
        reads >= READS_MIN,
        "only {reads} reads, at least {READS_MIN} are needed"
    );
    Ok(reads)
}
