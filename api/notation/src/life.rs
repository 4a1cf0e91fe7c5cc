//! Selects from the periods of an attempt. Every view takes its times from here (ADR 56).

use std::ops::Range;
use std::time::Duration;

use api_types::jobs::{Attempt, Job};
use jiff::{SignedDuration, Timestamp};

/// The time from a start to an end, or to now.
#[derive(Clone, Debug)]
pub struct Life {
    /// Its start and its end.
    pub span: Range<Timestamp>,
    /// The parts in which it did not run.
    pub suspensions: Vec<Range<Timestamp>>,
}

impl Life {
    /// `None` if it has not started.
    pub fn of_attempt(attempt: &Attempt, now: Timestamp) -> Option<Life> {
        let periods = attempt.suspensions.iter();
        Some(Life {
            span: span(
                attempt.started_at.as_ref()?,
                attempt.finished_at.as_deref(),
                now,
            )?,
            suspensions: periods
                .filter_map(|period| span(&period.from, period.to.as_deref(), now))
                .collect(),
        })
    }

    /// That of an array, or of the current or last attempt; `None` while it waits for a start.
    pub fn of_job(job: &Job, now: Timestamp) -> Option<Life> {
        let mut life = match job.attempts.last() {
            Some(last) if last.finished_at.is_some() && !job.state.is_finished() => return None,
            Some(last) => Life::of_attempt(last, now)?,
            None => Life {
                span: span(job.started_at.as_ref()?, job.finished_at.as_deref(), now)?,
                suspensions: Vec::new(),
            },
        };
        // A gang has only the sum.
        if let Some(seconds) = job
            .suspended_seconds
            .filter(|_| life.suspensions.is_empty())
        {
            let from = life
                .span
                .end
                .checked_sub(SignedDuration::from_secs(seconds.try_into().ok()?))
                .ok()?;
            life.suspensions.push(from..life.span.end);
        }
        Some(life)
    }

    /// The whole seconds that it has run and been suspended within a period. They are rounded so
    /// that those of adjoining periods add up.
    pub fn seconds_within(&self, period: &Range<Timestamp>) -> (u64, u64) {
        let [before, after] = [period.start, period.end].map(|end| Life {
            span: self.span.start..self.span.end.min(end),
            suspensions: self.suspensions.clone(),
        });
        let seconds =
            |of: fn(&Life) -> Duration| of(&after).as_secs().saturating_sub(of(&before).as_secs());
        (seconds(Life::ran), seconds(Life::suspended))
    }

    /// How long it has run.
    pub fn ran(&self) -> Duration {
        length(&self.span).saturating_sub(self.suspended())
    }

    /// How long it was suspended.
    pub fn suspended(&self) -> Duration {
        self.suspensions
            .iter()
            .map(|period| length(&clip(period, &self.span)))
            .sum()
    }
}

fn span(from: &str, to: Option<&str>, now: Timestamp) -> Option<Range<Timestamp>> {
    Some(from.parse().ok()?..to.map_or(Ok(now), str::parse).ok()?)
}

fn clip(period: &Range<Timestamp>, bounds: &Range<Timestamp>) -> Range<Timestamp> {
    let inside = |at: Timestamp| at.max(bounds.start).min(bounds.end);
    inside(period.start)..inside(period.end)
}

fn length(period: &Range<Timestamp>) -> Duration {
    period
        .end
        .duration_since(period.start)
        .try_into()
        .unwrap_or_default()
}
