//! Checks that what clients observed of a job is linearizable (Herlihy and Wing, 1990).
//!
//! A job is a register that only moves forward: absent, pending, starting, running, stopping, and
//! after each attempt either pending again or finished. A cancellation request, once made, stays.
//! Clients submit, read and cancel. The cluster makes all other changes at unobserved times. For
//! such a register, a history is linearizable exactly if no operation observed an earlier state
//! than another operation that had returned before it was invoked: a cycle between the order of
//! observed states and real time, however long, contains such a pair. So checking pairs is
//! sufficient, and the answer is never `unknown`.
//!
//! Reads marked as stale guarantee nothing and are left out. The caller checks that enough others
//! remain. The job of a lost node has the state `unknown`, which may be starting, running or
//! stopping.

use std::time::Instant;

use api_types::jobs::request::CancelResult;
use api_types::jobs::{Job, JobState};

/// An operation of a client on a job, and what it observed.
#[derive(Clone, PartialEq, Debug)]
pub struct Operation {
    /// When the request was sent.
    pub invoked: Instant,
    /// When the response arrived.
    pub returned: Instant,
    /// The state of the job at some time in between.
    pub observed: Observation,
}

/// The range of states that a job may have been in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Observation {
    min: u64,
    max: u64,
    /// The final state, if the job had finished.
    outcome: Option<JobState>,
    /// Whether cancellation had been requested, if observed.
    cancel_requested: Option<bool>,
}

/// States per attempt, at least: starting, running, stopping, finished.
const STEPS: u64 = 8;
const STARTING: u64 = 1;
const RUNNING: u64 = 2;
const STOPPING: u64 = 3;
const FINISHED: u64 = 7;
/// The job exists. State 0 is absence.
const PENDING: u64 = 1;
const ENDED: u64 = u64::MAX;

impl Observation {
    /// An acknowledged submission: the job exists.
    pub fn submitted() -> Observation {
        Observation {
            min: PENDING,
            max: ENDED,
            outcome: None,
            cancel_requested: None,
        }
    }

    /// The response to a read, where `None` means that the job does not exist.
    pub fn read(job: Option<&Job>) -> Observation {
        let Some(job) = job else {
            return Observation {
                min: 0,
                max: 0,
                outcome: None,
                cancel_requested: Some(false),
            };
        };
        let attempt = u64::try_from(job.attempts.len()).unwrap_or(0) * STEPS;
        let (min, max) = match job.state {
            JobState::Pending | JobState::Held if attempt == 0 => (PENDING, PENDING),
            JobState::Pending | JobState::Held => (attempt + FINISHED, attempt + FINISHED),
            JobState::Starting => (attempt + STARTING, attempt + STARTING),
            JobState::Running | JobState::Suspended => (attempt + RUNNING, attempt + RUNNING),
            JobState::Stopping => (attempt + STOPPING, attempt + STOPPING),
            JobState::Unknown => (attempt + STARTING, attempt + STOPPING),
            JobState::Succeeded
            | JobState::Failed
            | JobState::Cancelled
            | JobState::TimedOut
            | JobState::OutOfMemory
            | JobState::ImagePullFailed
            | JobState::StartFailed
            | JobState::SystemError
            | JobState::NodeFailed
            | JobState::QuotaExceeded
            | JobState::DependencyFailed
            | JobState::InputFailed
            | JobState::OutputFailed
            | JobState::Preempted
            | JobState::Requeued
            | JobState::OutputLimitExceeded
            | JobState::DiskLimitExceeded => (ENDED, ENDED),
        };
        Observation {
            min,
            max,
            outcome: job.state.is_finished().then_some(job.state),
            cancel_requested: Some(job.cancel.is_some()),
        }
    }

    /// The response to a cancellation.
    pub fn cancelled(result: CancelResult) -> Observation {
        let finished = Observation {
            min: ENDED,
            max: ENDED,
            outcome: None,
            cancel_requested: None,
        };
        match result {
            CancelResult::Cancelled => Observation {
                outcome: Some(JobState::Cancelled),
                ..finished
            },
            CancelResult::AlreadyFinished => finished,
            CancelResult::Stopping => Observation {
                cancel_requested: Some(true),
                ..Observation::submitted()
            },
            CancelResult::NotFound => Observation::read(None),
        }
    }

    /// Returns why `later` cannot follow this observation.
    fn contradicts(self, later: Observation) -> Option<&'static str> {
        if self.min > later.max {
            return Some("the job moved back to an earlier state");
        }
        if self.outcome.is_some() && later.outcome.is_some() && self.outcome != later.outcome {
            return Some("the job has two outcomes");
        }
        if self.cancel_requested == Some(true) && later.cancel_requested == Some(false) {
            return Some("the cancellation was lost");
        }
        None
    }
}

/// Checks that the history of one job is linearizable.
///
/// # Errors
/// The two operations that contradict each other.
pub fn check(job: u64, operations: &[Operation]) -> Result<(), String> {
    for (at, first) in operations.iter().enumerate() {
        for (other, second) in operations.iter().enumerate() {
            let ordered = first.returned < second.invoked;
            // Two different outcomes are wrong in any order.
            let ended = first.outcome().is_some() && second.outcome().is_some();
            if at == other || !(ordered || ended) {
                continue;
            }
            let error = if ordered {
                first.observed.contradicts(second.observed)
            } else if first.outcome() != second.outcome() {
                Some("the job has two outcomes")
            } else {
                None
            };
            if let Some(error) = error {
                return Err(format!("job {job}: {error}: {first:?} before {second:?}"));
            }
        }
    }
    Ok(())
}

impl Operation {
    fn outcome(&self) -> Option<JobState> {
        self.observed.outcome
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use std::time::Duration;

    use super::*;

    /// Builds operations from (invoked, returned, saw), with times in milliseconds.
    fn history(operations: &[(u64, u64, Observation)]) -> Vec<Operation> {
        let zero = Instant::now();
        let at = |millis| zero + Duration::from_millis(millis);
        let operation = |(invoked, returned, observed): &(u64, u64, Observation)| Operation {
            invoked: at(*invoked),
            returned: at(*returned),
            observed: *observed,
        };
        operations.iter().map(operation).collect()
    }

    fn job(state: &str, attempts: usize, cancel: bool) -> Observation {
        let attempt = serde_json::json!({
            "id": "1_0#1", "number": 1, "node": "n", "state": "starting", "assigned_at": "",
        });
        let mut job = serde_json::json!({
            "id": 1, "name": "a", "owner": "o", "state": state, "cpu": 1.0, "memory_bytes": 1,
            "submitted_at": "", "attempts": vec![attempt; attempts],
        });
        if cancel {
            job["cancel"] = serde_json::json!({"by": "o", "time": ""});
        }
        Observation::read(Some(&serde_json::from_value::<Job>(job).unwrap()))
    }

    fn check_job(operations: &[(u64, u64, Observation)]) -> Result<(), String> {
        check(1, &history(operations))
    }

    #[test]
    fn job_with_two_attempts_is_linearizable() {
        let life = [
            (0, 10, Observation::submitted()),
            (5, 8, Observation::read(None)),
            (11, 12, job("pending", 0, false)),
            (13, 14, job("starting", 1, false)),
            (15, 16, job("unknown", 1, false)),
            (17, 18, job("running", 1, false)),
            (19, 20, job("pending", 1, false)),
            (21, 22, job("starting", 2, false)),
            (23, 30, Observation::cancelled(CancelResult::Stopping)),
            (31, 32, job("stopping", 2, true)),
            (33, 34, job("cancelled", 2, true)),
        ];
        check_job(&life).unwrap();
    }

    #[test]
    fn concurrent_operations_may_be_ordered_either_way() {
        let running = job("running", 1, false);
        check_job(&[(0, 10, running), (5, 15, job("pending", 0, false))]).unwrap();
    }

    #[test]
    fn contradicting_operations_are_rejected() {
        let pending = job("pending", 0, false);
        let running = job("running", 1, false);
        let cancel_requested = Observation::cancelled(CancelResult::Stopping);
        let ended = Observation::cancelled(CancelResult::Cancelled);
        for (first, second, expected) in [
            (
                Observation::submitted(),
                Observation::read(None),
                "moved back",
            ),
            (running, pending, "moved back"),
            (job("starting", 2, false), running, "moved back"),
            (job("failed", 1, false), running, "moved back"),
            (cancel_requested, running, "cancellation was lost"),
            (ended, job("succeeded", 1, true), "two outcomes"),
            (
                Observation::submitted(),
                Observation::cancelled(CancelResult::NotFound),
                "moved back",
            ),
        ] {
            let error = check_job(&[(0, 1, first), (2, 3, second)]).unwrap_err();
            assert!(error.contains(expected), "{error}");
        }
        let ends = [
            (0, 10, job("failed", 1, false)),
            (5, 15, job("succeeded", 1, false)),
        ];
        assert!(check_job(&ends).unwrap_err().contains("two outcomes"));
    }
}
