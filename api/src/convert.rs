//! Converts values that several subjects share between the model and the REST API.

use api_types::{nodes as api, projects as api_project};
use jiff::tz::TimeZone;
use model::limits::TEXT_BYTES_MAX;
use model::projects::AccessList;
use model::users::UserName;
use model::{MilliCpus, Resources, Timestamp};

use crate::service::error::Error;

/// Formats a time as RFC 3339 in UTC, with milliseconds.
pub(crate) fn time(at: Timestamp) -> String {
    let millis = i64::try_from(at.0).unwrap_or(i64::MAX);
    let timestamp = jiff::Timestamp::from_millisecond(millis).unwrap_or(jiff::Timestamp::MAX);
    format!("{timestamp:.3}")
}

/// Finds a time zone by its name.
pub(crate) fn time_zone(name: &str) -> Result<TimeZone, Error> {
    // `localtime` would differ between the heads.
    let is_name =
        name.len() <= model::limits::NAME_BYTES_MAX && !name.eq_ignore_ascii_case("localtime");
    let zone = is_name.then(|| TimeZone::get(name).ok()).flatten();
    zone.filter(|zone| zone.iana_name().is_some())
        .ok_or_else(|| {
            Error::invalid(
                "time_zone",
                format!("the head does not know the time zone `{name:.40}`"),
                "use a name such as Europe/Paris or UTC; heads need the package tzdata",
            )
        })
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

pub(crate) fn amount(resources: &Resources) -> api::Amount {
    api::Amount {
        cpu: cpu(resources.cpu),
        memory_bytes: resources.memory.0,
        gpus: resources.rounded_gpus(),
        scratch_bytes: Some(resources.scratch.0).filter(|bytes| *bytes > 0),
    }
}

pub(crate) fn access_list(access_list: &AccessList) -> api_project::AccessList {
    api_project::AccessList {
        everyone: access_list.everyone,
        users: access_list
            .users
            .iter()
            .map(|user| user.0.clone())
            .collect(),
        projects: access_list.projects.iter().cloned().collect(),
    }
}

pub(crate) fn access_list_from_api(access_list: api_project::AccessList) -> AccessList {
    AccessList {
        everyone: access_list.everyone,
        users: access_list.users.into_iter().map(UserName).collect(),
        projects: access_list.projects.into_iter().collect(),
    }
}

/// Converts thousandths of a core to cores.
pub(crate) fn cpu(cpu: MilliCpus) -> f64 {
    #[allow(
        clippy::cast_precision_loss,
        reason = "at most 1,000,000, which f64 represents exactly"
    )]
    let millicores = cpu.0 as f64;
    millicores / 1000.0
}

/// Rounds to thousandths of a core. Returns `None` for negative or huge numbers.
pub(crate) fn milli_cpus(cpu: f64) -> Option<MilliCpus> {
    let millicores = (cpu * 1000.0).round();
    #[allow(
        clippy::cast_possible_truncation,
        clippy::cast_sign_loss,
        reason = "the range is checked below"
    )]
    let truncated = millicores as u64;
    (0.0..1e15)
        .contains(&millicores)
        .then_some(MilliCpus(truncated))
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
