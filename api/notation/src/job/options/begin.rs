//! `--begin`: a delay, or a local time.

use api_types::jobs::request::JobRequest;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use serde_json::Value;

use crate::declaration::Kind::Seconds;
use crate::declaration::{Merge, Merged, Parsed};
use crate::parse;
use crate::usage_error::UsageError;

/// Parses a delay such as `+2h` or `now+2h` to seconds, or checks a local time.
pub(super) fn begin(text: &str) -> Parsed {
    match text.trim_start_matches("now").strip_prefix('+') {
        Some(delay) => Seconds.parse(delay),
        None if matches!(text, "none" | "now") => Ok(Value::Null),
        None => begin_time(text, &TimeZone::UTC).map(|_| text.into()),
    }
}

/// The server adds a delay to its own clock, so that a repeated request stays the same.
pub(super) fn merge_begin(merge: &mut Merge<'_>) -> Merged {
    merge.object["begin_delay_seconds"] = merge.value().as_u64().into();
    let Some(text) = merge.value().as_str() else {
        return merge.set(Value::Null);
    };
    let has_offset = text.parse::<Timestamp>().is_ok();
    let zone = match has_offset {
        true => TimeZone::UTC,
        false => merge.client.time_zone()?,
    };
    let at = begin_time(text, &zone)
        .map_err(|what| UsageError::new(format!("--begin: {what}")).field("--begin"))?;
    merge.set(at.to_string())
}

fn begin_time(text: &str, zone: &TimeZone) -> Result<Timestamp, String> {
    // `parse_time` also accepts durations, and counts them back from the time that it is given.
    let is_duration = parse::seconds(text.trim_start_matches('-')).is_ok();
    match parse::parse_time(text, Timestamp::UNIX_EPOCH, zone) {
        Ok(at) if !is_duration => Ok(at),
        Ok(_) | Err(_) => Err("use for example +2h, 2026-11-01 or 2026-11-01T12:00".into()),
    }
}

pub(super) fn write_begin(job: &JobRequest) -> Vec<String> {
    let delay = job
        .begin_delay_seconds
        .map(|seconds| format!("+{}", Seconds.write(&seconds.into())));
    job.begin_at.iter().cloned().chain(delay).collect()
}
