//! A reading client: polls a recent job several times, each time at another head.

use std::sync::Arc;
use std::time::{Duration, Instant};

use simulation::rng::Rng;
use tokio::sync::watch;

use super::Shared;
use crate::client::CallResult;
use crate::robustness::history::{Observation, Operation};

/// Number of recent jobs to choose from.
const RECENT: usize = 30;
/// Reads per chosen job.
const READS: usize = 6;
const POLL_INTERVAL: Duration = Duration::from_millis(30);

/// Polls jobs until `stop` is set.
pub(super) async fn run(shared: Arc<Shared>, number: usize, stop: watch::Receiver<bool>) {
    let mut rng = Rng::new(number as u64);
    while !*stop.borrow() {
        let recent = shared.with_report(|report| {
            let all = &report.submissions;
            let recent = &all[all.len().saturating_sub(RECENT)..];
            rng.pick(recent).and_then(|submission| submission.ack)
        });
        let Some(ack) = recent else {
            tokio::time::sleep(POLL_INTERVAL).await;
            continue;
        };
        for _ in 0..READS {
            let head = rng.index(shared.client.heads().len());
            read_once(&shared, head, ack.id).await;
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }
}

async fn read_once(shared: &Shared, head: usize, job: u64) {
    let invoked = Instant::now();
    match shared.client.get_job(head, job).await {
        CallResult::Done(view) if view.stale => {
            shared.with_report(|report| report.stale_reads += 1);
        }
        CallResult::Done(view) => {
            let operation = Operation {
                invoked,
                returned: Instant::now(),
                observed: Observation::read(view.job.as_ref()),
            };
            shared.with_report(|report| {
                report.reads += 1;
                report.operations.push((job, operation));
            });
        }
        // Nothing was observed.
        CallResult::Retry(_) => {}
        CallResult::Rejected(error) => shared.fail(format!("read job {job}: {error}")),
    }
}
