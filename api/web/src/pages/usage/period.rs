//! The days of a report. They are in UTC, like those of the API.

use jiff::civil::Date;
use jiff::tz::TimeZone;
use jiff::{Timestamp, ToSpan};

use crate::error::{Error, Result};
use crate::form::parse_field;

/// Days of a report for which the user names no first day.
const DEFAULT_DAYS: i32 = 30;

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) struct Period {
    pub(super) first: Date,
    pub(super) last: Date,
}

fn today() -> Date {
    Timestamp::now().to_zoned_datetime(TimeZone::UTC).date()
}

impl Period {
    /// Parses the first and the last day. The error names the field.
    pub(super) fn parse(from: Option<&str>, to: Option<&str>) -> Result<Period> {
        let date = |text: &str| {
            let invalid = |_| format!("`{text}` is not a date: use 2026-11-01");
            text.parse::<Date>().map_err(invalid)
        };
        let last = parse_field("To", to, date)?.unwrap_or_else(today);
        let first = parse_field("From", from, date)?;
        let first = first.unwrap_or(Period::ending(last, DEFAULT_DAYS).first);
        if first > last {
            return Err(Error::invalid("From", "must not be after To"));
        }
        Ok(Period { first, last })
    }

    fn ending(last: Date, days: i32) -> Period {
        let first = last.saturating_sub((days - 1).days());
        Period { first, last }
    }

    /// Usual periods, with their names.
    pub(super) fn presets() -> [(&'static str, Period); 5] {
        let today = today();
        let period = |first, last| Period { first, last };
        let last = today.first_of_month().saturating_sub(1.day());
        [
            ("7 days", Period::ending(today, 7)),
            ("30 days", Period::ending(today, DEFAULT_DAYS)),
            ("This month", period(today.first_of_month(), today)),
            ("Last month", period(last.first_of_month(), last)),
            ("This year", period(today.first_of_year(), today)),
        ]
    }

    /// Its start, as a time of the API.
    pub(super) fn since(self) -> String {
        format!("{}T00:00:00Z", self.first)
    }

    /// Its end, as a time of the API.
    pub(super) fn until(self) -> String {
        format!("{}T00:00:00Z", self.last.saturating_add(1.day()))
    }

    /// Whether a time of the API is its start.
    pub(super) fn begins_at(self, time: &str) -> bool {
        time.parse::<Timestamp>().ok() == self.since().parse().ok()
    }

    /// The number of a day, from 0. `None` if it is before the period.
    pub(super) fn index(self, day: Date) -> Option<usize> {
        usize::try_from(day.duration_since(self.first).as_hours() / 24).ok()
    }
}
