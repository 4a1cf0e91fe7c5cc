//! Converts the periods of attempts.

use api_types::jobs as api;
use model::jobs::Job;
use model::jobs::attempt::{Attempt, AttemptResult, Usage};
use model::jobs::life::Life;
use model::jobs::task::Task;
use model::{Millis, Timestamp};

use super::{usage_to_api, with_control};
use crate::convert::time;

pub(super) fn suspensions(life: Life<'_>) -> Vec<api::Period> {
    Vec::from_iter(life.suspensions().map(|period| api::Period {
        from: time(period.from),
        to: Some(time(period.from.plus(period.length))),
    }))
}

pub(super) fn current_suspensions(attempt: &Attempt, now: Timestamp) -> Vec<api::Period> {
    let mut periods = suspensions(attempt.life(attempt.frozen_at().unwrap_or(now)));
    periods.extend(attempt.frozen_at().map(|at| api::Period {
        from: time(at),
        to: None,
    }));
    periods
}

pub(super) fn omitted(last: &AttemptResult) -> Option<Box<api::OmittedAttempts>> {
    let sums = last.omitted()?;
    Some(Box::new(api::OmittedAttempts {
        count: sums.count,
        started_at: time(sums.from),
        finished_at: time(sums.to),
        run_seconds: sums.ran.0 / 1000,
        suspended_seconds: sums.suspended.0 / 1000,
        usage: usage_to_api(&Usage {
            cpu_micros: sums.cpu_micros,
            memory_peak: sums.memory_peak,
            io_read: sums.io_read,
            io_written: sums.io_written,
            ..Usage::default()
        }),
    }))
}

/// Gives an active gang the times and the reason of its first task.
pub(super) fn with_gang_run(mut converted: api::Job, job: &Job, now: Timestamp) -> api::Job {
    let Some(first) = job
        .tasks
        .values()
        .next()
        .filter(|_| job.is_gang())
        .map(Task::attempt)
    else {
        return converted;
    };
    converted.suspended_seconds = None;
    converted.started_at = first
        .and_then(Attempt::started)
        .map(|started| time(started.at));
    match first {
        // Each task has its own reason to be kept.
        Some(attempt) if converted.kept_tasks.is_none() => {
            with_control(converted, &job.spec, attempt, now)
        }
        Some(_) | None => converted,
    }
}

pub(super) fn limit_seconds(limit: Millis) -> u64 {
    limit.0.div_ceil(1000)
}
