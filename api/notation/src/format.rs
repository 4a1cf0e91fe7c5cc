//! Formats single values: durations, sizes, CPUs, times.

use api_types::nodes::NodeRole;
use api_types::projects::AccessList;
use api_types::text::is_layout_control;
use api_types::users::Role;
use jiff::Timestamp;

/// Makes untrusted text safe for a terminal: replaces what [`is_layout_control`] with spaces.
pub fn sanitize(text: &str) -> String {
    text.replace(is_layout_control, " ")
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

/// Formats a count with separators: `1,204`.
pub fn grouped(count: u64) -> String {
    match count {
        0..1_000 => count.to_string(),
        _ => format!("{},{:03}", grouped(count / 1_000), count % 1_000),
    }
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

/// Formats a duration as `--time` takes it: `1h30m`.
pub fn span(seconds: u64) -> String {
    let parts = [
        (seconds / 86_400, 'd'),
        (seconds / 3_600 % 24, 'h'),
        (seconds / 60 % 60, 'm'),
        (seconds % 60, 's'),
    ];
    let parts = parts.into_iter().filter(|(count, _)| *count > 0);
    parts
        .map(|(count, unit)| format!("{count}{unit}"))
        .collect()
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

/// Formats a size that is parsed to the same number: `8G`, `1536M`, `1.4G`, `7B`.
pub fn exact_size(bytes: u64) -> String {
    let mut units = [(40, 'T'), (30, 'G'), (20, 'M'), (10, 'K')].into_iter();
    let unit = units.find(|(shift, _)| bytes.trailing_zeros() >= *shift);
    let (shift, unit) = unit.unwrap_or((0, 'B'));
    // Both formatting and parsing round down.
    let decimal = size(bytes.saturating_add(1));
    match bytes {
        0 => "0".into(),
        _ if shift < 20 && crate::parse::size(&decimal) == Ok(bytes) => decimal,
        _ => format!("{}{unit}", bytes >> shift),
    }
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

/// Formats a CSV record, in which spreadsheets find no formula.
pub fn csv_line(cells: impl Iterator<Item = String>) -> String {
    let cells: Vec<String> = cells.map(|cell| quoted(&cell)).collect();
    format!("{}\n", cells.join(","))
}

fn quoted(cell: &str) -> String {
    // CSV injection: spreadsheets would evaluate the text of another user as a formula.
    if cell.len() > 1 && cell.starts_with(['=', '+', '-', '@']) && cell.parse::<f64>().is_err() {
        return quoted(&format!("'{cell}"));
    }
    if cell.contains([',', '"', '\n', '\r']) {
        return format!("\"{}\"", cell.replace('"', "\"\""));
    }
    cell.to_owned()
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

/// The name of a user's role, as `--role` takes it.
pub fn role(role: Role) -> &'static str {
    role.as_str()
}

/// The name of a node's role, as `--role` takes it.
pub fn node_role(role: NodeRole) -> &'static str {
    match role {
        NodeRole::Head => "head",
        NodeRole::Worker => "worker",
    }
}

/// The default memory of a queue: `2G per CPU`, `4G`, or both.
pub fn default_memory(memory: api_types::projects::DefaultMemory) -> Option<String> {
    match (
        memory.per_cpu_bytes.map(size),
        memory.per_job_bytes.map(size),
    ) {
        (Some(per_cpu), Some(per_job)) => {
            Some(format!("{per_cpu} per CPU or {per_job}, whichever is more"))
        }
        (Some(per_cpu), None) => Some(format!("{per_cpu} per CPU")),
        (None, per_job) => per_job,
    }
}

/// Formats an access list: `everyone`, `nobody`, `users ada, bob; projects lab`.
pub fn access(access: &AccessList) -> String {
    if access.everyone {
        return "everyone".into();
    }
    let list = |what: &str, names: &[String]| {
        (!names.is_empty()).then(|| format!("{what} {}", sanitize(&names.join(", "))))
    };
    let lists = [
        list("users", &access.users),
        list("projects", &access.projects),
    ];
    let lists: Vec<String> = lists.into_iter().flatten().collect();
    if lists.is_empty() {
        return "nobody".into();
    }
    lists.join("; ")
}

/// Joins words to a line that a shell splits into the same words. Empty if one contains NUL.
pub fn shell_line(words: &[String]) -> String {
    let is_literal = |c: char| c.is_ascii_alphanumeric() || "%+,-./:=@_".contains(c);
    let quote = |word: &String| {
        if !word.is_empty() && word.chars().all(is_literal) {
            Some(word.clone())
        } else {
            shlex::try_quote(word).ok().map(String::from)
        }
    };
    let words: Option<Vec<String>> = words.iter().map(quote).collect();
    words.unwrap_or_default().join(" ")
}

/// Formats an amount of files: `3 files, 2.4M`.
pub fn files_and_size(count: usize, bytes: u64) -> String {
    let plural = if count == 1 { "" } else { "s" };
    let unit = if bytes < 1024 {
        format!("{bytes} bytes")
    } else {
        size(bytes)
    };
    format!("{count} file{plural}, {unit}")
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
    fn thousands_are_separated() {
        let texts = [0, 999, 1_000, 12_034_005].map(grouped);
        assert_eq!(texts, ["0", "999", "1,000", "12,034,005"]);
    }

    #[test]
    fn exact_sizes_are_parsed_to_the_same_number() {
        for text in ["0", "7B", "1025K", "1536M", "1.4G", "8G", "123456789B"] {
            assert_eq!(exact_size(crate::parse::size(text).unwrap()), text);
        }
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
