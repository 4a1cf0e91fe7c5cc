//! Formats single values: as [`notation`] does, and those that depend on the terminal.

use api_types::jobs::JobState;
use jiff::Timestamp;
use jiff::tz::TimeZone;

pub use notation::format::*;

use super::View;

/// Paths that one message names.
const NAMED_PATHS_MAX: usize = 8;

/// The paths with the fewest components, and the number of the others.
pub fn paths(paths: impl IntoIterator<Item = impl AsRef<std::path::Path>>) -> String {
    let mut paths = Vec::from_iter(paths);
    paths.sort_by_key(|path| path.as_ref().components().count());
    let first = paths.iter().take(NAMED_PATHS_MAX);
    let mut shown = Vec::from_iter(first.map(|path| sanitize(&path.as_ref().to_string_lossy())));
    let more = paths.len() - shown.len();
    shown.extend((more > 0).then(|| format!("and {more} more")));
    shown.join(", ")
}

/// Formats a time from the server: relative on a terminal, otherwise with its UTC offset.
pub fn format_time(text: &str, view: &View) -> String {
    let Ok(at) = text.parse::<Timestamp>() else {
        return sanitize(text);
    };
    if view.interactive && !view.utc {
        return relative(at, view.now);
    }
    absolute(at, view)
}

/// Formats a time to the second, with its UTC offset.
pub fn absolute(at: Timestamp, view: &View) -> String {
    let zone = if view.utc {
        TimeZone::UTC
    } else {
        TimeZone::system()
    };
    let zoned = at.to_zoned_datetime(zone);
    let format = if view.utc {
        "%Y-%m-%dT%H:%M:%SZ"
    } else {
        "%Y-%m-%dT%H:%M:%S%:z"
    };
    zoned.strftime(format).to_string()
}

/// Formats a time from the server as an absolute time, for timelines.
pub fn clock(text: &str, view: &View) -> String {
    let Ok(at) = text.parse::<Timestamp>() else {
        return sanitize(text);
    };
    absolute(at, view)
}

/// Formats a job state in upper case, colored by outcome.
pub fn state(state: JobState, more: &str, view: &View) -> String {
    let text = format!("{}{more}", state.as_str().to_uppercase());
    if !view.color {
        return text;
    }
    let code = match state {
        JobState::Running | JobState::Starting => "32",
        JobState::Succeeded => "2",
        JobState::Cancelled => "35",
        _ if state.is_finished() => "31",
        _ => "33",
    };
    format!("\u{1b}[{code}m{text}\u{1b}[0m")
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

    use super::*;

    #[test]
    fn times_are_relative_on_a_terminal_only() {
        let now: Timestamp = "2026-11-25T12:00:00Z".parse().unwrap();
        let view = View {
            now,
            interactive: true,
            utc: false,
            color: false,
        };
        let texts = [
            "2026-11-25T11:59:30Z",
            "2026-11-25T09:00:00Z",
            "2026-11-28T12:00:00Z",
        ];
        assert_eq!(
            texts.map(|text| format_time(text, &view)),
            ["30s ago", "3h ago", "in 3d"]
        );
        let utc = View { utc: true, ..view };
        assert_eq!(
            format_time("2026-11-25T09:00:00.123Z", &utc),
            "2026-11-25T09:00:00Z"
        );
        assert_eq!(format_time("no time\u{7}", &view), "no time ");
    }
}
