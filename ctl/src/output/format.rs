//! Formats single values: durations, sizes, CPUs, times, states.

use api_types::job::JobState;
use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::View;

/// Makes untrusted text safe for a terminal: replaces control characters and those that change the
/// text direction with spaces.
pub fn sanitize(text: &str) -> String {
    let changes_direction = |c| matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}');
    let replace = |c: char| {
        if c.is_control() || changes_direction(c) {
            ' '
        } else {
            c
        }
    };
    text.chars().map(replace).collect()
}

/// Formats an optional value for programs; empty if it is `None`.
pub fn or_empty(value: Option<impl ToString>) -> String {
    value.map_or_else(String::new, |value| value.to_string())
}

/// Formats a number for programs: with up to six decimal places, without trailing zeros.
pub fn number(value: f64) -> String {
    let text = format!("{value:.6}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Formats a duration: `00:05`, `03:10`, `1:02:11`, `1d02:03:04`.
pub fn duration(seconds: u64) -> String {
    let (days, hours) = (seconds / 86_400, seconds / 3_600 % 24);
    let (minutes, seconds) = (seconds / 60 % 60, seconds % 60);
    match (days, hours) {
        (0, 0) => format!("{minutes:02}:{seconds:02}"),
        (0, _) => format!("{hours}:{minutes:02}:{seconds:02}"),
        (_, _) => format!("{days}d{hours:02}:{minutes:02}:{seconds:02}"),
    }
}

/// Formats whole days as `7d`, and other durations as [`duration`] does.
pub fn days(seconds: u64) -> String {
    match (seconds / 86_400, seconds % 86_400) {
        (days, 0) => format!("{days}d"),
        _ => duration(seconds),
    }
}

/// Formats a short duration as options accept it: `2s`, `250ms`.
pub fn millis(millis: u64) -> String {
    if millis.is_multiple_of(1_000) {
        format!("{}s", millis / 1_000)
    } else {
        format!("{millis}ms")
    }
}

/// Formats a size in binary units with at most one decimal place: `8G`, `1.5G`, `512M`.
pub fn size(bytes: u64) -> String {
    let units = [(40, 'T'), (30, 'G'), (20, 'M'), (10, 'K')];
    for (shift, unit) in units {
        if bytes >= 1 << shift {
            let tenths = (u128::from(bytes) * 10) >> shift;
            return match tenths % 10 {
                0 => format!("{}{unit}", tenths / 10),
                part => format!("{}.{part}{unit}", tenths / 10),
            };
        }
    }
    bytes.to_string()
}

/// Formats a number of CPUs without trailing zeros: `2`, `0.5`.
pub fn cpus(count: f64) -> String {
    let text = format!("{count:.3}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
}

/// Formats hours with up to two decimal places: `100`, `12.25`.
pub fn hours(count: f64) -> String {
    let text = format!("{count:.2}");
    text.trim_end_matches('0').trim_end_matches('.').to_owned()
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

/// Formats a time relative to now: `3m ago`, `in 2d`.
pub fn relative(at: Timestamp, now: Timestamp) -> String {
    let seconds = now.duration_since(at).as_secs();
    let distance = seconds.unsigned_abs();
    let text = match distance {
        0..60 => format!("{distance}s"),
        60..3_600 => format!("{}m", distance / 60),
        3_600..86_400 => format!("{}h", distance / 3_600),
        _ => format!("{}d", distance / 86_400),
    };
    if seconds < 0 {
        format!("in {text}")
    } else {
        format!("{text} ago")
    }
}

/// Returns the seconds between two times, `to` defaulting to now; zero if `to` is before `from`.
pub fn seconds_between(from: &str, to: Option<&str>, now: Timestamp) -> Option<u64> {
    let from = from.parse::<Timestamp>().ok()?;
    let to = to.map_or(Some(now), |to| to.parse().ok())?;
    Some(u64::try_from(to.duration_since(from).as_secs()).unwrap_or(0))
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

/// Formats a job, or a list of its tasks, as a selector: `42`, `42_7`, `42_[1-5,9]`.
pub fn job_or_tasks(job: u64, tasks: Option<&str>) -> String {
    match tasks {
        Some(index) if index.parse::<u32>().is_ok() => format!("{job}_{index}"),
        Some(list) => format!("{job}_[{}]", sanitize(list)),
        None => job.to_string(),
    }
}

/// Formats licenses as `--license` takes them; `None` if there are none.
pub fn licenses(counts: &std::collections::BTreeMap<String, u32>) -> Option<String> {
    let items = counts.iter().map(|(name, count)| format!("{name}:{count}"));
    (!counts.is_empty()).then(|| sanitize(&items.collect::<Vec<_>>().join(", ")))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

    use super::*;

    #[test]
    fn durations_sizes_cpus_and_hours_are_short() {
        let lengths = [0, 5, 190, 3_731, 93_784].map(duration);
        assert_eq!(
            lengths,
            ["00:00", "00:05", "03:10", "1:02:11", "1d02:03:04"]
        );
        let sizes = [0, 1_023, 1_024, 1_536, 8 << 30, u64::MAX].map(size);
        assert_eq!(sizes, ["0", "1023", "1K", "1.5K", "8G", "16777215.9T"]);
        assert_eq!(
            [2.0, 0.5, 0.125, 10.0].map(cpus),
            ["2", "0.5", "0.125", "10"]
        );
        assert_eq!([0.0, 12.254, 100.0].map(hours), ["0", "12.25", "100"]);
    }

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

    #[test]
    fn clock_skew_gives_no_negative_duration() {
        let now: Timestamp = "2026-11-25T12:00:00Z".parse().unwrap();
        assert_eq!(seconds_between("2026-11-25T12:00:09Z", None, now), Some(0));
        assert_eq!(
            seconds_between("2026-11-25T11:00:00Z", Some("2026-11-25T11:00:05Z"), now),
            Some(5)
        );
        assert_eq!(seconds_between("?", None, now), None);
    }
}
