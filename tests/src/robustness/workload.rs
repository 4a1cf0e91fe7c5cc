//! An open-loop load generator. It submits at a fixed rate whether responses come or not, retries
//! at the next head with the same idempotency key, and records every acknowledgement. Meanwhile,
//! readers poll recent jobs, and some jobs are cancelled.
//!
//! Every submission ends in an acknowledgement or a reported failure. Because the rate does not
//! depend on the responses, latencies include the whole length of an outage.

mod job;
mod read;

use std::collections::BTreeSet;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use tokio::runtime::Runtime;
use tokio::sync::{Semaphore, watch};
use tokio::task::{JoinHandle, JoinSet};

use crate::client::Client;
use crate::cluster::eventually;
use crate::execution_log::Submission;
use crate::robustness::history::Operation;
use crate::robustness::{Times, is_idle_host};

/// Interval between submissions. Several clusters can share two cores at this rate.
const SUBMIT_INTERVAL: Duration = Duration::from_millis(25);
/// The same for a cluster that has the host to itself.
const IDLE_HOST_SUBMIT_INTERVAL: Duration = Duration::from_millis(12);
/// Most submissions that wait for a response. Beside other tests, a cluster can be slower than the
/// rate. More would then wait beyond their timeout, and their retries would keep it overloaded.
const IN_FLIGHT_MAX: usize = 32;
/// The same for a cluster that has the host to itself.
const IDLE_HOST_IN_FLIGHT_MAX: usize = 512;
/// Number of reading clients.
const READERS: usize = 4;
/// Acknowledgements that precede each fault.
const ACKS_BEFORE_FAULT: usize = 30;

/// A running load.
pub struct Workload {
    runtime: Arc<Runtime>,
    shared: Arc<Shared>,
    stop: watch::Sender<bool>,
    submitter: Option<JoinHandle<()>>,
    readers: Vec<JoinHandle<()>>,
}

/// What the load did, and the responses it got.
#[derive(Debug, Default)]
pub struct WorkloadReport {
    /// Every submission.
    pub submissions: Vec<Submission>,
    /// Operations on jobs and what they observed, by job id.
    pub operations: Vec<(u64, Operation)>,
    /// Reads that were not marked as stale.
    pub reads: usize,
    /// Reads that were marked as stale.
    pub stale_reads: usize,
    /// The last retriable error of a submission, and its time.
    pub last_retriable_error: Option<(Instant, String)>,
    /// Keys of submissions without a response: their jobs may exist.
    pub unanswered: BTreeSet<String>,
    /// Unexpected responses and timeouts.
    pub failures: Vec<String>,
}

/// State shared by all clients of a load.
struct Shared {
    client: Client,
    report: Mutex<WorkloadReport>,
}

impl Shared {
    fn with_report<T>(&self, update: impl FnOnce(&mut WorkloadReport) -> T) -> T {
        update(&mut self.report.lock().unwrap_or_else(PoisonError::into_inner))
    }

    fn fail(&self, reason: String) {
        self.with_report(|report| report.failures.push(reason));
    }
}

impl Workload {
    /// Starts the load.
    pub fn start(runtime: Arc<Runtime>, client: Client) -> Workload {
        let shared = Arc::new(Shared {
            client,
            report: Mutex::new(WorkloadReport::default()),
        });
        let (stop, stopped) = watch::channel(false);
        let submitter = runtime.spawn(submitter(shared.clone(), stopped.clone()));
        let reader = |number| runtime.spawn(read::run(shared.clone(), number, stopped.clone()));
        let readers = (0..READERS).map(reader).collect();
        Workload {
            runtime,
            shared,
            stop,
            submitter: Some(submitter),
            readers,
        }
    }

    /// Waits until a number of further submissions have been acknowledged.
    ///
    /// # Errors
    /// If they are not in time.
    pub fn wait_for_traffic(&self) -> anyhow::Result<()> {
        let acks = || self.shared.with_report(|report| report.submissions.len());
        let goal = acks() + ACKS_BEFORE_FAULT;
        eventually("submissions are acknowledged", || {
            Ok((acks() >= goal).then_some(()))
        })
    }

    /// Waits for an acknowledgement of a request that was sent after `after`, and returns its time.
    ///
    /// # Errors
    /// If there is none in time.
    pub fn next_ack(&self, after: Instant) -> anyhow::Result<Instant> {
        eventually("a submission is acknowledged", || {
            Ok(self.shared.with_report(|report| {
                let ack = report.submissions.iter().filter_map(|s| s.ack);
                ack.filter(|ack| ack.sent_at > after)
                    .map(|ack| ack.at)
                    .min()
            }))
        })
    }

    /// Waits for a retriable error after `after` that contains this text.
    ///
    /// # Errors
    /// If there is none in time.
    pub fn next_retriable_error(&self, after: Instant, words: &str) -> anyhow::Result<String> {
        eventually("a submission is deferred", || {
            Ok(self.shared.with_report(|report| {
                let last = report.last_retriable_error.as_ref();
                let last = last.filter(|(at, reason)| *at > after && reason.contains(words));
                last.map(|(_, reason)| reason.clone())
            }))
        })
    }

    /// Returns the latencies of acknowledged submissions that started in this period.
    pub fn latencies(&self, from: Instant, to: Instant) -> Times {
        self.shared.with_report(|report| {
            let started = report.submissions.iter();
            let started = started.filter(|s| s.invoked >= from && s.invoked < to);
            let took = started.filter_map(|s| Some(s.ack?.at - s.invoked));
            took.collect()
        })
    }

    /// Returns the longest time between two acknowledgements that overlaps this period.
    pub fn longest_ack_gap(&self, from: Instant, to: Instant) -> Duration {
        let mut times: Vec<Instant> = self.shared.with_report(|report| {
            let ack = report.submissions.iter().filter_map(|s| s.ack);
            ack.map(|ack| ack.at).collect()
        });
        times.sort();
        let gaps = times.windows(2).filter_map(|pair| match pair {
            [a, b] if *b >= from && *a <= to => Some(*b - *a),
            _ => None,
        });
        gaps.max().unwrap_or(Duration::MAX)
    }

    /// Stops submitting, waits for all responses, and returns the results.
    ///
    /// # Errors
    /// If any client had an unexpected response or a timeout.
    pub fn stop(&mut self) -> anyhow::Result<WorkloadReport> {
        self.stop.send_replace(true);
        let (submitter, readers) = (self.submitter.take(), std::mem::take(&mut self.readers));
        self.runtime.block_on(async {
            for task in submitter.into_iter().chain(readers) {
                task.await?;
            }
            anyhow::Ok(())
        })?;
        let report = self.shared.with_report(std::mem::take);
        let failures = &report.failures;
        ensure!(
            failures.is_empty(),
            "{} failures, the first: {}",
            failures.len(),
            failures.first().context("no failure")?
        );
        Ok(report)
    }
}

async fn submitter(shared: Arc<Shared>, stop: watch::Receiver<bool>) {
    let (interval, in_flight_max) = if is_idle_host() {
        (IDLE_HOST_SUBMIT_INTERVAL, IDLE_HOST_IN_FLIGHT_MAX)
    } else {
        (SUBMIT_INTERVAL, IN_FLIGHT_MAX)
    };
    let permits = Arc::new(Semaphore::new(in_flight_max));
    let mut jobs = JoinSet::new();
    let mut ticks = tokio::time::interval(interval);
    ticks.set_missed_tick_behavior(tokio::time::MissedTickBehavior::Delay);
    for number in 0_usize.. {
        ticks.tick().await;
        // The semaphore is never closed.
        let Ok(permit) = permits.clone().acquire_owned().await else {
            break;
        };
        if *stop.borrow() {
            break;
        }
        let shared = shared.clone();
        jobs.spawn(async move {
            job::run(&shared, number).await;
            drop(permit);
        });
        while jobs.try_join_next().is_some() {}
    }
    while let Some(joined) = jobs.join_next().await {
        if let Err(error) = joined {
            shared.fail(format!("a client panicked: {error}"));
        }
    }
}
