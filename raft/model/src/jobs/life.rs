//! The periods in which an attempt has waited, run and been suspended (ADR 56).

use alloc::vec::Vec;
use serde::{Deserialize, Serialize};

use crate::limits::SUSPENSIONS_KEPT;
use crate::unit::{Bytes, Millis, Timestamp};

/// The periods of an attempt, up to its end or up to now. It runs whenever it is not suspended.
#[derive(Clone, Copy, Debug)]
pub struct Life<'a> {
    pub(super) started_at: Option<Timestamp>,
    pub(super) until: Timestamp,
    pub(super) suspended_for: Millis,
    /// The suspensions that have ended and whose times are known.
    pub(super) recorded: &'a [Period],
}

/// A span of time.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Period {
    /// Its beginning.
    pub from: Timestamp,
    /// Its length.
    pub length: Millis,
}

/// What version 3 adds to the result of an attempt.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct LifeRecord {
    /// Since when it had waited only for resources and quotas.
    pub eligible_at: Timestamp,
    /// The time limit that it had at its end.
    pub time_limit: Option<Millis>,
    /// Its suspensions that ended before it did.
    pub suspensions: Vec<Period>,
    /// Only the last result of a task has them.
    pub omitted: Option<OmittedAttempts>,
    /// The ids of its GPUs.
    pub gpus: Vec<alloc::string::String>,
}

/// The sums of the requeued attempts that the record of a task no longer has.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct OmittedAttempts {
    /// Their number.
    pub count: u32,
    /// The start of the first.
    pub from: Timestamp,
    /// The end of the last.
    pub to: Timestamp,
    /// How long they ran.
    pub ran: Millis,
    /// How long they were suspended.
    pub suspended: Millis,
    /// The CPU time that they used, in microseconds.
    pub cpu_micros: u64,
    /// The highest peak of their memory.
    pub memory_peak: Bytes,
    /// What they read from block devices.
    pub io_read: Bytes,
    /// What they wrote to them.
    pub io_written: Bytes,
}

impl Life<'_> {
    /// The time from `eligible_at` to its start, or to its end without one.
    pub fn waited(&self, eligible_at: Timestamp) -> Millis {
        self.started_at.unwrap_or(self.until).since(eligible_at)
    }

    /// How long it has run.
    pub fn ran(&self) -> Millis {
        self.since_start().minus(self.suspended_for)
    }

    /// How long it was suspended.
    pub fn suspended(&self) -> Millis {
        self.suspended_for.min(self.since_start())
    }

    /// Its suspensions in their order. They lie between its start and its end whatever the clock of
    /// its node said, and add up to [`Life::suspended`]. What has no record counts as the last.
    pub fn suspensions(&self) -> impl Iterator<Item = Period> {
        let (mut earliest, mut left) = (self.started_at.unwrap_or_default(), self.suspended());
        let rest = Period {
            from: self.until,
            length: left,
        };
        self.recorded
            .iter()
            .copied()
            .chain([rest])
            .filter_map(move |period| {
                let latest = Timestamp(self.until.0.saturating_sub(left.0));
                let (from, length) = (
                    period.from.max(earliest).min(latest),
                    period.length.min(left),
                );
                (earliest, left) = (from.plus(length), left.minus(length));
                (length.0 > 0).then_some(Period { from, length })
            })
    }

    fn since_start(&self) -> Millis {
        self.until.since(self.started_at.unwrap_or(self.until))
    }
}

impl Period {
    /// Appends it to at most [`SUSPENSIONS_KEPT`] others.
    pub(crate) fn append_to(self, periods: &mut Vec<Period>) {
        if periods.len() >= SUSPENSIONS_KEPT {
            let second = periods.remove(1);
            periods[0].length = periods[0].length.plus(second.length);
        }
        periods.push(self);
    }
}
