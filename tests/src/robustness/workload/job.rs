//! The client of one job: submits it until it is acknowledged, sometimes submits it again, and
//! sometimes cancels it.

use std::time::{Duration, Instant};

use api_types::jobs::request::JobRequest;

use super::Shared;
use crate::client::CallResult;
use crate::execution_log::{Ack, Submission};
use crate::robustness::history::{Observation, Operation};
use crate::robustness::mock_job;

/// One job in this many runs forever and is cancelled.
const CANCEL_EVERY: usize = 20;
/// One submission in this many is repeated after its acknowledgement.
const REPEAT_EVERY: usize = 10;
/// Delay before the first retry. It grows with each.
const RETRY_DELAY: Duration = Duration::from_millis(20);
const RETRY_DELAY_STEPS: u32 = 10;
/// A submission fails after this time without an acknowledgement.
const SUBMIT_TIMEOUT: Duration = Duration::from_secs(90);

/// Runs the client of one job.
pub(super) async fn run(shared: &Shared, number: usize) {
    let cancelled = number % CANCEL_EVERY == CANCEL_EVERY - 1;
    let exit_code = i32::try_from(number % 7).unwrap_or(0);
    let key = format!("load-{number}");
    let job = request(&key, number, exit_code, cancelled);
    let invoked = Instant::now();
    let Some((ack, tries)) = submit(shared, number, &key, &job).await else {
        return;
    };
    let operation = Operation {
        invoked,
        returned: ack.at,
        observed: Observation::submitted(),
    };
    shared.with_report(|report| {
        report.operations.push((ack.id, operation));
        report.submissions.push(Submission {
            key: key.clone(),
            exit_code,
            cancelled,
            invoked,
            tries,
            ack: Some(ack),
        });
    });
    if number.is_multiple_of(REPEAT_EVERY) {
        repeat(shared, number + 1, &key, &job, ack.id).await;
    }
    if cancelled {
        cancel(shared, number, ack.id).await;
    }
}

fn request(key: &str, number: usize, exit_code: i32, runs_forever: bool) -> JobRequest {
    // Some are short, some run longer than a failover takes.
    let seconds = match (runs_forever, number % 5) {
        (true, _) => "3600".into(),
        (false, 0) => "1.5".into(),
        (false, short) => format!("0.0{short}"),
    };
    mock_job(key, format!("sleep {seconds}\nexit {exit_code}\n"))
}

/// Submits a job until it is acknowledged. Returns `None` on failure.
async fn submit(shared: &Shared, first: usize, key: &str, job: &JobRequest) -> Option<(Ack, u32)> {
    let began = Instant::now();
    let mut tries = 0;
    loop {
        let head = at(shared, first, tries);
        let sent_at = Instant::now();
        tries += 1;
        let error = match shared.client.submit(head, key, job).await {
            CallResult::Done(response) => {
                let ack = Ack {
                    id: response.id,
                    sent_at,
                    at: Instant::now(),
                    replayed: response.replayed,
                };
                return Some((ack, tries));
            }
            CallResult::Retry(error) if began.elapsed() < SUBMIT_TIMEOUT => error,
            CallResult::Retry(error) | CallResult::Rejected(error) => {
                shared.fail(format!("{key}: after {tries} tries: {error}"));
                return None;
            }
        };
        shared.with_report(|report| report.last_retriable_error = Some((Instant::now(), error)));
        tokio::time::sleep(RETRY_DELAY * tries.min(RETRY_DELAY_STEPS)).await;
    }
}

/// Checks that another submission with the same key returns the same job.
async fn repeat(shared: &Shared, first: usize, key: &str, job: &JobRequest, id: u64) {
    if let Some((repeated_ack, _)) = submit(shared, first, key, job).await
        && (repeated_ack.id != id || !repeated_ack.replayed)
    {
        shared.fail(format!("{key} was job {id}, but is now {repeated_ack:?}"));
    }
}

async fn cancel(shared: &Shared, first: usize, id: u64) {
    let invoked = Instant::now();
    for tries in 0.. {
        match shared.client.cancel(at(shared, first, tries), id).await {
            CallResult::Done(result) => {
                let operation = Operation {
                    invoked,
                    returned: Instant::now(),
                    observed: Observation::cancelled(result),
                };
                return shared.with_report(|report| report.operations.push((id, operation)));
            }
            CallResult::Retry(_) if invoked.elapsed() < SUBMIT_TIMEOUT => {}
            CallResult::Retry(error) | CallResult::Rejected(error) => {
                return shared.fail(format!("cancel job {id}: {error}"));
            }
        }
        tokio::time::sleep(RETRY_DELAY * tries.clamp(1, RETRY_DELAY_STEPS)).await;
    }
}

/// Returns the head for a try: the next one each time.
fn at(shared: &Shared, first: usize, tries: u32) -> usize {
    (first + usize::try_from(tries).unwrap_or(0)) % shared.client.heads().len()
}
