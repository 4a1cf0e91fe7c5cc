//! Workers are partitioned from the heads for longer than their lease. Each must stop its
//! `--requeue` job by itself before the leader starts the next attempt on another worker.

use anyhow::{Context, bail, ensure};
use api_types::jobs::request::JobRequest;
use api_types::jobs::{Job, JobState};
use tests::client::{CallResult, Client};
use tests::cluster::{Permanent, eventually};
use tests::execution_log::ExecutionLog;
use tests::netns::Partition;
use tests::robustness::{block_on, mock_job};
use tokio::runtime::Runtime;

use crate::netns_cluster::{HEADS, NetnsCluster};

/// More than half of a worker's CPUs, so that each job has a worker to itself.
const JOB_CPUS: f64 = 33.0;
/// One worker for each. The other two workers run the second attempts.
const PARTITIONS: [Partition; 2] = [Partition::Full, Partition::Outbound];

#[test]
fn requeued_attempts_never_overlap_those_of_partitioned_workers() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let mut cluster = NetnsCluster::create(dir.path(), None, None, 0)?;
    let runtime = cluster.net.bridge_runtime()?;
    let client = cluster.bootstrap(&runtime)?;
    let mut jobs = Vec::new();
    for partition in PARTITIONS {
        let id = submit(&runtime, &client, &format!("job-{}", jobs.len()))?;
        let job = wait_running(&runtime, &client, id, None)?;
        let host = cluster.host_of(&job.node.context("the job has no node")?)?;
        cluster.net.partition(host, &HEADS, partition)?;
        jobs.push((id, host, job.attempt.context("the job has no attempt")?));
    }
    for (id, _, first) in &jobs {
        wait_running(&runtime, &client, *id, Some(first))?;
    }
    // Reading the log fails if two attempts of a task overlapped.
    let log = ExecutionLog::read(&cluster.execution_log())?;
    for (id, host, first) in &jobs {
        ensure!(log.finished.contains(first), "{first} still runs: {log:?}");
        ensure!(
            log.attempts_of(*id).len() >= 2,
            "job {id} ran once: {log:?}"
        );
        cluster.net.heal(*host)?;
    }
    // The workers that return must neither restart the old attempts nor finish the jobs.
    cluster.wait_ready(&runtime, &client)?;
    for (id, _, first) in &jobs {
        wait_running(&runtime, &client, *id, Some(first))?;
    }
    ExecutionLog::read(&cluster.execution_log()).map(drop)
}

/// Submits a `--requeue` job that outlasts the test, and returns its id.
fn submit(runtime: &Runtime, client: &Client, key: &str) -> anyhow::Result<u64> {
    let job = JobRequest {
        cpu: Some(JOB_CPUS),
        requeue: Some(true),
        ..mock_job(key, "sleep 3600\n".into())
    };
    eventually("the job is accepted", || {
        let (client, key, job) = (client.clone(), key.to_owned(), job.clone());
        block_on(runtime, async move {
            match client.submit(0, &key, &job).await {
                CallResult::Done(response) => Ok(Some(response.id)),
                CallResult::Retry(error) => bail!(error),
                CallResult::Rejected(error) => Err(Permanent(error).into()),
            }
        })
    })
}

/// Waits until a job runs an attempt other than `previous`.
fn wait_running(
    runtime: &Runtime,
    client: &Client,
    id: u64,
    previous: Option<&str>,
) -> anyhow::Result<Job> {
    eventually(&format!("job {id} runs a new attempt"), || {
        let (client, path) = (client.clone(), format!("/jobs/{id}"));
        let job: Job = block_on(runtime, async move { client.get(0, &path).await })?;
        if job.state.is_finished() {
            return Err(Permanent(format!("the job has finished: {job:?}")).into());
        }
        let is_new = job.attempt.as_deref() != previous;
        Ok((is_new && job.state == JobState::Running).then_some(job))
    })
}
