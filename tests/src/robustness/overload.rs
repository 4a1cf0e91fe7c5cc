//! An open-loop load generator for overload tests: it submits at a fixed rate, whatever the
//! responses are, and never retries. Acknowledged submissions are recorded for validation.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::client::{Client, SubmitOutcome};
use crate::execution_log::{Ack, Submission};

/// Connection pools. Each serves one head, and has a connection per concurrent request.
const POOLS: usize = 24;
/// Concurrent requests while the capacity is measured.
const CLIENTS: usize = 96;
/// Interval between bursts.
const BURST_INTERVAL: Duration = Duration::from_millis(5);

/// The results of a load.
#[derive(Debug, Default)]
pub struct OverloadReport {
    /// Requests sent.
    pub submitted: usize,
    /// Accepted submissions.
    pub accepted: Vec<Submission>,
    /// Responses with status 429 or 503.
    pub rejected: usize,
    /// Of those, responses without a usable `Retry-After`.
    pub missing_retry_after: usize,
    /// Requests whose connection failed before they were sent.
    pub not_sent: usize,
    /// Keys of requests without any of these responses.
    pub unanswered: BTreeSet<String>,
    /// The errors of these requests, with their counts.
    pub errors: BTreeMap<String, usize>,
    /// Duration of the load.
    pub duration: Duration,
}

impl OverloadReport {
    fn record(&mut self, key: String, invoked: Instant, outcome: SubmitOutcome) {
        self.submitted += 1;
        match outcome {
            SubmitOutcome::Accepted(response) => self.accepted.push(Submission {
                key,
                exit_code: 0,
                cancelled: false,
                invoked,
                tries: 1,
                ack: Some(Ack {
                    id: response.id,
                    sent_at: invoked,
                    at: Instant::now(),
                    replayed: response.replayed,
                }),
            }),
            SubmitOutcome::Unavailable(_, after) => {
                self.rejected += 1;
                self.missing_retry_after += usize::from(after.is_none_or(|seconds| seconds == 0));
                // The validation fails if a rejected job exists.
            }
            SubmitOutcome::NotSent => self.not_sent += 1,
            SubmitOutcome::Unknown(error) => {
                self.unanswered.insert(key);
                *self.errors.entry(error).or_default() += 1;
            }
        }
    }

    /// Merges two reports.
    #[must_use]
    pub fn merge(mut self, other: OverloadReport) -> OverloadReport {
        self.submitted += other.submitted;
        self.accepted.extend(other.accepted);
        self.rejected += other.rejected;
        self.missing_retry_after += other.missing_retry_after;
        self.not_sent += other.not_sent;
        self.unanswered.extend(other.unanswered);
        for (error, count) in other.errors {
            *self.errors.entry(error).or_default() += count;
        }
        self.duration += other.duration;
        self
    }

    /// Returns accepted submissions per second.
    pub fn accepted_per_second(&self) -> usize {
        per_second(self.accepted.len(), self.duration)
    }

    /// Returns requests per second.
    pub fn submitted_per_second(&self) -> usize {
        per_second(self.submitted, self.duration)
    }
}

fn per_second(count: usize, over: Duration) -> usize {
    count * 1_000 / usize::try_from(over.as_millis().max(1)).unwrap_or(usize::MAX)
}

struct Shared {
    pools: Vec<Client>,
    prefix: String,
    report: Mutex<OverloadReport>,
}

impl Shared {
    /// Creates the pools, each with a first connection to every head.
    async fn new(client: &Client, prefix: &str) -> anyhow::Result<Arc<Shared>> {
        let pools = (0..POOLS).map(|_| client.with_connections_of_goctl());
        let pools: Vec<Client> = pools.collect::<anyhow::Result<_>>()?;
        for pool in &pools {
            for head in 0..pool.heads().len() {
                pool.raft_status(head).await?;
            }
        }
        Ok(Arc::new(Shared {
            pools,
            prefix: prefix.into(),
            report: Mutex::default(),
        }))
    }

    async fn try_submit(&self, number: usize) {
        let key = format!("{}-{number}", self.prefix);
        let pool = &self.pools[number % self.pools.len()];
        let head = number % pool.heads().len();
        let job = super::mock_job(&key, "exit 0\n".into());
        let invoked = Instant::now();
        let outcome = pool.try_submit(head, &key, &job).await;
        let mut report = self.report.lock().unwrap_or_else(PoisonError::into_inner);
        report.record(key, invoked, outcome);
    }

    fn finish(&self, elapsed: Duration) -> OverloadReport {
        let mut report = self.report.lock().unwrap_or_else(PoisonError::into_inner);
        OverloadReport {
            duration: elapsed,
            ..std::mem::take(&mut *report)
        }
    }
}

/// Measures the capacity with a closed loop: clients that wait for each response.
///
/// # Errors
/// If the connections cannot be opened.
pub async fn closed_loop(
    client: Client,
    prefix: &str,
    length: Duration,
) -> anyhow::Result<OverloadReport> {
    let shared = Shared::new(&client, prefix).await?;
    let began = Instant::now();
    let mut clients = JoinSet::new();
    for first in 0..CLIENTS {
        let shared = shared.clone();
        clients.spawn(async move {
            for number in (first..).step_by(CLIENTS) {
                if began.elapsed() > length {
                    return;
                }
                shared.try_submit(number).await;
            }
        });
    }
    clients.join_all().await;
    Ok(shared.finish(began.elapsed()))
}

/// Sends `rate` requests per second, whatever the responses are, as far as this host and this
/// number of connections to all heads together allow.
///
/// # Errors
/// If the connections cannot be opened.
pub async fn open_loop(
    client: Client,
    prefix: &str,
    rate: usize,
    connections: usize,
    length: Duration,
) -> anyhow::Result<OverloadReport> {
    let shared = Shared::new(&client, prefix).await?;
    let permits = [(); POOLS].map(|()| Arc::new(Semaphore::new(connections / POOLS)));
    let began = Instant::now();
    let mut requests = JoinSet::new();
    let mut ticks = tokio::time::interval(BURST_INTERVAL);
    let (mut sent, mut next) = (0, 0);
    while began.elapsed() < length {
        ticks.tick().await;
        let millis = usize::try_from(began.elapsed().as_millis())?;
        let due = (rate * millis / 1_000).saturating_sub(sent);
        for _ in 0..due {
            // A head that is slow does not hold up the requests to the others.
            let free = (next..next + POOLS).find_map(|number| {
                let permit = permits[number % POOLS].clone().try_acquire_owned();
                Some((number, permit.ok()?))
            });
            let Some((number, permit)) = free else {
                break;
            };
            let shared = shared.clone();
            requests.spawn(async move {
                shared.try_submit(number).await;
                drop(permit);
            });
            (sent, next) = (sent + 1, number + 1);
        }
        while requests.try_join_next().is_some() {}
    }
    let elapsed = began.elapsed();
    requests.join_all().await;
    Ok(shared.finish(elapsed))
}
