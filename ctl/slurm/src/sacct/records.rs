//! The records of a job in Slurm's accounting: one for each attempt, selected by time and state.

use std::ops::Range;
use std::rc::Rc;

use api_types::jobs::{Attempt, Job, JobState, Usage};
use jiff::Timestamp;

use crate::context::Context;
use crate::row::Row;
use crate::state::is_pending;
use ctl::error::CliError;

/// What the options of `sacct` select of the records of one job or task.
pub(super) struct Filter {
    /// From `--starttime` to `--endtime`. Both seconds belong to it.
    pub(super) period: Range<Timestamp>,
    pub(super) states: Option<Vec<JobState>>,
    /// True if a state counts at any time of the period, and not only now.
    pub(super) is_historical: bool,
    pub(super) nodes: Vec<String>,
    /// `--duplicates`: all that match, and not only the last.
    pub(super) keeps_all: bool,
    pub(super) truncates: bool,
}

impl Filter {
    /// `is_throttled`: the array limits its running tasks, which are then eligible in turn.
    pub(super) fn select(
        &self,
        row: &Row,
        is_throttled: bool,
        context: &Context<'_>,
    ) -> Result<Vec<Row>, CliError> {
        let mut records = records(row);
        records.retain(|record| self.matches(record, is_throttled, context));
        if !self.keeps_all {
            records.drain(..records.len().saturating_sub(1));
        }
        for record in records
            .iter_mut()
            .filter(|record| self.truncates || record.seconds.is_some())
        {
            self.truncate(record, context)?;
        }
        Ok(records)
    }

    fn matches(&self, row: &Row, is_throttled: bool, context: &Context<'_>) -> bool {
        let overlaps = |from: Option<Timestamp>, to: Option<Timestamp>| {
            from.is_some_and(|from| from.as_second() <= self.period.end.as_second())
                && to.is_none_or(|to| to.as_second() >= self.period.start.as_second())
        };
        let (start, end) = (row.started(), row.finished());
        let eligible = start
            .filter(|_| is_throttled)
            .or(row.eligible())
            .or(row.submitted());
        let had_state = |state: &JobState| match state {
            _ if !self.is_historical => *state == row.state,
            JobState::Pending => overlaps(eligible, start.or(end)),
            JobState::Running => overlaps(start, end),
            JobState::Suspended => row
                .life(context)
                .iter()
                .flat_map(|life| &life.suspensions)
                .any(|period| overlaps(Some(period.start), Some(period.end))),
            _ => *state == row.state && overlaps(end.or(start).or(eligible), end),
        };
        overlaps(eligible, end)
            && self
                .states
                .as_ref()
                .is_none_or(|states| states.iter().any(had_state))
            && (self.nodes.is_empty() || row.nodes().iter().any(|node| self.nodes.contains(node)))
    }

    fn truncate(&self, row: &mut Row, context: &Context<'_>) -> Result<(), CliError> {
        let Some(life) = row.life(context) else {
            if row.finished() > Some(self.period.end) {
                Rc::make_mut(&mut row.job).finished_at = Some(self.period.end.to_string());
            }
            return Ok(());
        };
        let inside = |at: Timestamp| at.max(self.period.start).min(self.period.end);
        let span = inside(life.span.start)..inside(life.span.end);
        if span == life.span {
            return Ok(());
        }
        if row.seconds.is_some() && !span.is_empty() {
            let message = format!(
                "job {} has only the sum of its attempts from {} to {}",
                row.id(),
                life.span.start,
                life.span.end
            );
            return Err(CliError::failed(message)
                .hint("include all of that time, or use goctl usage report"));
        }
        row.seconds = Some(life.seconds_within(&self.period));
        let job = Rc::make_mut(&mut row.job);
        job.started_at = Some(span.start.to_string());
        if span.end != life.span.end {
            job.finished_at = Some(span.end.to_string());
        }
        Ok(())
    }
}

/// Oldest first. The attempts of which a job has only the sum share one.
fn records(row: &Row) -> Vec<Row> {
    let Some(last) = row.job.attempts.last() else {
        return vec![row.clone()];
    };
    let mut records = Vec::from_iter(omitted(row));
    // It waits for another attempt, or was cancelled meanwhile.
    let is_between = is_pending(row.state)
        || row.ranks.first().unwrap_or(&row.job).state == JobState::Cancelled
            && last.state != JobState::Cancelled;
    let mut submitted_at = row.job.submitted_at.clone();
    for attempt in &row.job.attempts {
        let mut record = of_attempt(row, attempt, attempt.number == last.number && !is_between);
        let requeued_at = attempt.finished_at.clone().unwrap_or_default();
        Rc::make_mut(&mut record.job).submitted_at =
            std::mem::replace(&mut submitted_at, requeued_at);
        records.push(record);
    }
    if is_between {
        let job = Job {
            submitted_at,
            attempts: Vec::new(),
            started_at: None,
            node: None,
            usage: None,
            exit_code: None,
            signal: None,
            ..Job::clone(&row.job)
        };
        records.push(Row {
            job: job.into(),
            ..row.clone()
        });
    }
    records
}

fn of_attempt(row: &Row, attempt: &Attempt, is_last: bool) -> Row {
    let mut record = row.clone();
    let job = Rc::make_mut(&mut record.job);
    job.attempts = vec![attempt.clone()];
    job.started_at.clone_from(&attempt.started_at);
    if !is_last {
        record.state = match attempt.state {
            state @ (JobState::NodeFailed | JobState::SystemError | JobState::Preempted) => state,
            _ => JobState::Requeued,
        };
        (job.state, job.suspended_seconds) = (record.state, None);
        job.finished_at.clone_from(&attempt.finished_at);
        job.usage.clone_from(&attempt.usage);
        job.node = Some(attempt.node.clone());
        (job.cpu, job.memory_bytes) = (attempt.cpu.unwrap_or(job.cpu), attempt.memory_bytes);
        job.time_limit_seconds = attempt.time_limit_seconds;
        let has_failed = attempt.state != JobState::Requeued;
        job.exit_code = attempt.exit_code.filter(|_| has_failed);
        job.signal = attempt.signal.filter(|_| has_failed);
    }
    if let Some(gang) = &mut job.array {
        let ranks = row
            .ranks
            .iter()
            .flat_map(|rank| &rank.attempts)
            .filter(|own| own.number == attempt.number);
        gang.hosts = ranks.clone().map(|own| own.node.clone()).collect();
        job.usage = total(ranks.filter_map(|own| own.usage.as_ref()));
    }
    record
}

fn omitted(row: &Row) -> Option<Row> {
    let sums = row.job.omitted_attempts.as_ref()?;
    let attempt = Attempt {
        state: JobState::Requeued,
        started_at: Some(sums.started_at.clone()),
        finished_at: Some(sums.finished_at.clone()),
        eligible_at: None,
        suspensions: Vec::new(),
        ..row.job.attempts.first()?.clone()
    };
    let mut record = of_attempt(row, &attempt, false);
    record.seconds = Some((sums.run_seconds, sums.suspended_seconds));
    let others = row
        .ranks
        .iter()
        .skip(1)
        .filter_map(|rank| rank.omitted_attempts.as_ref());
    Rc::make_mut(&mut record.job).usage = total(others.chain([sums]).map(|sums| &sums.usage));
    Some(record)
}

/// The CPU time of all ranks, and the most that one has used of the rest.
fn total<'a>(ranks: impl Iterator<Item = &'a Usage>) -> Option<Usage> {
    ranks.cloned().reduce(|sum, rank| Usage {
        cpu_seconds: sum.cpu_seconds + rank.cpu_seconds,
        memory_peak_bytes: sum.memory_peak_bytes.max(rank.memory_peak_bytes),
        io_read_bytes: sum.io_read_bytes.max(rank.io_read_bytes),
        io_written_bytes: sum.io_written_bytes.max(rank.io_written_bytes),
        ..sum
    })
}
