//! Numbers, sizes, times and job IDs in the notation of Slurm.
//!
//! The error of a parser is an example of valid input.

use api_types::jobs::split_task_number;
use jiff::civil::{Date, DateTime, Time};
use jiff::{Span, Timestamp, ZonedDateTime};

use ctl::parse::indices;

const DAY: u64 = 86_400;
/// Suffixes of sizes, from 1024 bytes.
const SIZE_UNITS: [char; 4] = ['K', 'M', 'G', 'T'];

type Parsed<T> = Result<T, &'static str>;

/// Parses a number from 1.
pub(super) fn count(text: &str) -> Parsed<u32> {
    let count = text.parse().ok().filter(|count| *count > 0);
    count.ok_or("a whole number from 1")
}

/// Parses a size into bytes. Without a unit, it is in MiB.
pub(super) fn size(text: &str) -> Parsed<u64> {
    let upper = text.to_ascii_uppercase();
    let (digits, unit) = upper.split_at(upper.bytes().take_while(u8::is_ascii_digit).count());
    let is_unit = |letter: &char| matches!(unit.strip_prefix(*letter), Some("" | "B"));
    let position = match unit {
        "" => Some(1),
        _ => SIZE_UNITS.iter().position(is_unit),
    };
    let number = digits.parse::<u64>().ok().zip(position);
    let bytes = number.and_then(|(number, at)| number.checked_mul(1 << (10 * (at + 1))));
    bytes.ok_or("a whole number of MiB, or with K, M, G or T")
}

/// Formats a size with the largest unit that divides it, rounded up to KiB.
pub(super) fn format_size(bytes: u64) -> String {
    let (mut number, mut unit) = (bytes.div_ceil(1024), 0);
    while number > 0 && number.is_multiple_of(1024) && unit + 1 < SIZE_UNITS.len() {
        (number, unit) = (number / 1024, unit + 1);
    }
    format!("{number}{}", SIZE_UNITS[unit])
}

/// How sizes are printed.
#[derive(Clone, Copy, Default)]
pub(super) enum Units {
    #[default]
    Largest,
    /// As Slurm stores them: requests in MiB, measurements in bytes.
    Stored,
    /// This power of 1024, with its letter.
    Fixed(i32, char),
}

impl Units {
    pub(super) fn parse(text: &str) -> Parsed<Units> {
        let mut units = (1..).zip("KMGTP".chars());
        let found = units.find(|(_, letter)| text.to_ascii_uppercase().starts_with(*letter));
        found
            .map(|(power, letter)| Units::Fixed(power, letter))
            .ok_or("K, M, G, T or P")
    }

    pub(super) fn requested(self, bytes: u64) -> String {
        match self {
            Units::Largest => format_size(bytes),
            Units::Stored => Units::Fixed(2, 'M').measured(bytes),
            Units::Fixed(..) => self.measured(bytes),
        }
    }

    pub(super) fn measured(self, bytes: u64) -> String {
        match self {
            Units::Largest => format!("{}K", bytes.div_ceil(1024)),
            Units::Fixed(power, letter) if bytes > 0 => {
                let number = bytes as f64 / 1024_f64.powi(power);
                format!(
                    "{number:.*}{letter}",
                    if number.fract() == 0.0 { 0 } else { 2 }
                )
            }
            Units::Stored | Units::Fixed(..) => bytes.to_string(),
        }
    }
}

/// Parses a time limit into seconds, rounded up to minutes; `None` for no limit.
pub(super) fn time_limit(text: &str) -> Parsed<Option<u64>> {
    const EXAMPLE: &str = "MINUTES, M:S, H:M:S, D-H, D-H:M or D-H:M:S";
    if ["-1", "infinite", "unlimited"].contains(&text.to_ascii_lowercase().as_str()) {
        return Ok(None);
    }
    let number = |text: &str| text.parse::<u32>().map(u64::from).map_err(|_| EXAMPLE);
    let (days, clock) = match text.split_once('-') {
        Some((days, clock)) => (Some(number(days)?), clock),
        None => (None, text),
    };
    let parts: Vec<u64> = clock.split(':').map(number).collect::<Parsed<_>>()?;
    let (hours, minutes, seconds) = match (days, &parts[..]) {
        (None, &[minutes]) => (0, minutes, 0),
        (None, &[minutes, seconds]) => (0, minutes, seconds),
        (Some(_), &[hours]) => (hours, 0, 0),
        (Some(_), &[hours, minutes]) => (hours, minutes, 0),
        (_, &[hours, minutes, seconds]) => (hours, minutes, seconds),
        _ => return Err(EXAMPLE),
    };
    let total = days.unwrap_or(0) * DAY + hours * 3600 + minutes * 60 + seconds;
    Ok(Some(total.next_multiple_of(60)).filter(|total| *total > 0))
}

/// Formats seconds as `[D-]HH:MM:SS`, for `sacct` and `scontrol`.
pub(super) fn long_duration(seconds: u64) -> String {
    let (hours, minutes) = (seconds % DAY / 3600, seconds % 3600 / 60);
    let clock = format!("{hours:02}:{minutes:02}:{:02}", seconds % 60);
    match seconds / DAY {
        0 => clock,
        days => format!("{days}-{clock}"),
    }
}

/// Formats seconds without leading zeros, from `M:SS`, for `squeue` and `sinfo`.
pub(super) fn short_duration(seconds: u64) -> String {
    match seconds {
        0..3600 => format!("{}:{:02}", seconds / 60, seconds % 60),
        3600.. => long_duration(seconds).trim_start_matches('0').into(),
    }
}

/// Parses a point in time. A time of day is today's.
pub(super) fn time(text: &str, now: &ZonedDateTime) -> Parsed<Timestamp> {
    const EXAMPLE: &str = "YYYY-MM-DD[THH:MM[:SS]], HH:MM[:SS], today, now or now+2hours";
    let lower = text.to_ascii_lowercase();
    if let Some(offset) = lower.strip_prefix("now") {
        let span = offset_span(offset).ok_or(EXAMPLE)?;
        return now.timestamp().checked_add(span).map_err(|_| EXAMPLE);
    }
    let american = |format: &str| Date::strptime(format, text).ok().map(DateTime::from);
    let of_day = |time: Time| now.date().to_datetime(time);
    let civil = match lower.as_str() {
        "today" | "midnight" => Some(of_day(Time::midnight())),
        "noon" => Some(of_day(jiff::civil::time(12, 0, 0, 0))),
        "tomorrow" => now.date().tomorrow().ok().map(DateTime::from),
        _ if text.contains('/') => american("%m/%d/%y"),
        _ if text.contains('-') => (text.parse::<DateTime>().ok())
            .or_else(|| text.parse::<Date>().ok().map(DateTime::from)),
        _ if text.contains(':') => format!("{text:0>5}").parse().ok().map(of_day),
        _ => american("%m%d%y"),
    };
    let at = civil.and_then(|civil| now.time_zone().to_timestamp(civil).ok());
    at.ok_or(EXAMPLE)
}

/// Parses `+2hours`, `-30` (seconds) or nothing.
fn offset_span(text: &str) -> Option<Span> {
    const UNITS: [(&str, i64); 5] = [
        ("seconds", 1),
        ("minutes", 60),
        ("hours", 3600),
        ("days", 86_400),
        ("weeks", 604_800),
    ];
    if text.is_empty() {
        return Some(Span::new());
    }
    let (number, unit) = text.split_at(text.find(char::is_alphabetic).unwrap_or(text.len()));
    let (_, seconds) = UNITS.iter().find(|(name, _)| name.starts_with(unit))?;
    let seconds = number.parse::<i64>().ok()?.checked_mul(*seconds)?;
    Span::new().try_seconds(seconds).ok()
}

/// A job, or some of its tasks.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) struct Target {
    pub(super) job: u64,
    /// Indices, such as `1-3,7`; `None` for the whole job.
    pub(super) tasks: Option<String>,
}

/// Parses `12`, `12_3`, `12_[1-3,7]` or the number of a task. Each may end in `.batch`.
pub(super) fn target(text: &str) -> Parsed<Target> {
    const EXAMPLE: &str = "a job ID such as 12, 12_3 or 12_[1-3]";
    let text = text.strip_suffix(".batch").unwrap_or(text);
    let (job, tasks) = match text.split_once('_') {
        Some((job, "*")) => (job, None),
        Some((job, tasks)) => (job, tasks.trim_matches(['[', ']']).split('%').next()),
        None => (text, None),
    };
    let job = job.parse().ok().filter(|job| *job > 0).ok_or(EXAMPLE)?;
    let (job, tasks) = match (split_task_number(job), tasks) {
        (Some((job, index)), None) => (job, Some(index.to_string())),
        (None, None) => (job, None),
        (None, Some(tasks)) if indices::parse(tasks).is_some() => (job, Some(tasks.into())),
        (_, Some(_)) => return Err(EXAMPLE),
    };
    Ok(Target { job, tasks })
}

#[cfg(test)]
mod tests {
    use api_types::jobs::task_number;

    use super::*;

    #[test]
    fn time_limits_have_six_forms() {
        for (text, minutes) in [
            ("5", 5),
            ("0:90", 2),
            ("1:02:00", 62),
            ("1-2", 26 * 60),
            ("1-0:3", 24 * 60 + 3),
            ("0-0:0:1", 1),
        ] {
            assert_eq!(time_limit(text), Ok(Some(minutes * 60)), "{text}");
        }
        assert_eq!(time_limit("0"), Ok(None));
        assert_eq!(time_limit("UNLIMITED"), Ok(None));
        for text in ["", "5m", "1:2:3:4", "1-", "99999999999"] {
            assert!(time_limit(text).is_err(), "{text}");
        }
    }

    #[test]
    fn durations_omit_what_slurm_omits() {
        let short = [59, 600, 3600, 36_000, 90_061].map(short_duration);
        assert_eq!(
            short,
            ["0:59", "10:00", "1:00:00", "10:00:00", "1-01:01:01"]
        );
        assert_eq!(long_duration(61), "00:01:01");
    }

    #[test]
    fn sizes_default_to_mebibytes() {
        for (text, shown) in [("500", "500M"), ("512MB", "512M"), ("2048m", "2G")] {
            assert_eq!(size(text).map(format_size).as_deref(), Ok(shown));
        }
        for text in ["", "1.5G", "1B", "G", "99999999999T"] {
            assert!(size(text).is_err(), "{text}");
        }
    }

    #[test]
    fn times_are_local() {
        let now: ZonedDateTime = "2026-11-22T06:30+01:00[+01:00]".parse().unwrap();
        for (text, utc) in [
            ("now", "2026-11-22T05:30:00Z"),
            ("now-2days", "2026-11-20T05:30:00Z"),
            ("now+90", "2026-11-22T05:31:30Z"),
            ("today", "2026-11-21T23:00:00Z"),
            ("9:15", "2026-11-22T08:15:00Z"),
            ("2026-01-02", "2026-01-01T23:00:00Z"),
            ("2026-01-02T03:04", "2026-01-02T02:04:00Z"),
            ("01/02/26", "2026-01-01T23:00:00Z"),
        ] {
            assert_eq!(time(text, &now).unwrap().to_string(), utc, "{text}");
        }
        assert!(time("now+1year", &now).is_err());
    }

    #[test]
    fn task_has_two_names() {
        assert_eq!(target("12_3"), target(&task_number(12, 3).to_string()));
        let tasks = target("12_[0-3,7%2]").unwrap().tasks;
        assert_eq!(tasks.as_deref(), Some("0-3,7"));
        for text in ["0", "x", "12_", "12.0", "12_[3-1]"] {
            assert!(target(text).is_err(), "{text}");
        }
    }
}
