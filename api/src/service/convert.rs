//! Conversions between the types of the model and of the REST API.
//!
//! Conversions make no decisions. If a request cannot be converted, the error names the field.

pub(crate) mod account;
pub(crate) mod array;
mod control;
pub(crate) mod event;
mod execution;
pub(crate) mod job;
pub(crate) mod node;
pub(crate) mod notification;
mod placement;
pub(crate) mod policy;
pub(crate) mod project;
pub(crate) mod quota;
mod reason;
pub(crate) mod request;
mod retry;
pub(crate) mod scheduler_policy;
mod staging;
mod terminal;
pub(crate) mod why;

use model::Timestamp;
use model::limits::TEXT_BYTES_MAX;

use super::error::Error;

/// Defines a function that converts between two enums with the same variants and, if it is given a
/// second name, its inverse. A variant that is not listed is a compile error.
macro_rules! convert_enum {
    ($name:ident: $from:ty => $to:ty, [$($variant:ident),+]) => {
        pub(crate) fn $name(value: $from) -> $to {
            match value {
                $(<$from>::$variant => <$to>::$variant,)+
            }
        }
    };
    ($name:ident, $inverse:ident: $from:ty => $to:ty, $variants:tt) => {
        convert_enum!($name: $from => $to, $variants);
        convert_enum!($inverse: $to => $from, $variants);
    };
}
pub(super) use convert_enum;

/// Formats a time as RFC 3339 in UTC, with milliseconds.
pub(crate) fn time(at: Timestamp) -> String {
    let millis = i64::try_from(at.0).unwrap_or(i64::MAX);
    let timestamp = jiff::Timestamp::from_millisecond(millis).unwrap_or(jiff::Timestamp::MAX);
    format!("{timestamp:.3}")
}

/// Parses an RFC 3339 time in a request.
pub(crate) fn parse_time(field: &str, text: &str) -> Result<Timestamp, Error> {
    let timestamp = text.parse::<jiff::Timestamp>().ok();
    let millis = timestamp.and_then(|timestamp| u64::try_from(timestamp.as_millisecond()).ok());
    millis.map(Timestamp).ok_or_else(|| {
        let message = "must be a time like 2026-11-24T14:00:00Z, not before 1970";
        Error::invalid(
            field,
            message,
            "use RFC 3339; in a URL, encode `+` as `%2B`",
        )
    })
}

/// Checks the length of a reason given by a user.
pub(crate) fn checked_reason(text: String) -> Result<String, Error> {
    if text.len() <= TEXT_BYTES_MAX {
        return Ok(text);
    }
    let message = format!("{} bytes; at most {TEXT_BYTES_MAX}", text.len());
    Err(Error::invalid("reason", message, "shorten the reason"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_are_formatted_in_utc_and_parsed_back() {
        let at = Timestamp(1_764_000_000_123);
        let text = time(at);
        assert_eq!(text, "2025-11-24T16:00:00.123Z");
        assert_eq!(parse_time("since", &text), Ok(at));
        assert_eq!(parse_time("since", "2025-11-24T17:00:00.123+01:00"), Ok(at));
        assert!(parse_time("since", "yesterday").is_err());
        assert!(parse_time("since", "1969-12-31T23:59:59Z").is_err());
        assert!(!time(Timestamp(u64::MAX)).is_empty());
    }
}
