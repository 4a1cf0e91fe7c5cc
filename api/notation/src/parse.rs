//! Parsers for values that people type: durations, sizes, CPUs, times.
//!
//! Pure functions without clock or file access. The error is a message for the user.

pub mod enums;
pub mod images;
pub mod indices;
pub mod selector;
pub mod staging;
pub mod update;

use api_types::jobs::JobState;
use api_types::jobs::request::{Network, SecretRef, VolumeMount};
use api_types::notifications::NotifyEvent;
use jiff::civil::{Date, DateTime};
use jiff::tz::TimeZone;
use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

/// Parses a duration to milliseconds: `90` (seconds), `1h30m`, `3h 2min`, `1.5h`, `2:30:00`,
/// `1d02:03:04`. The parser of jiff rejects `1.5d` and the notations of Slurm.
pub fn millis(text: &str) -> Result<u64, String> {
    let invalid = || format!("`{text}` is not a duration: use 90, 30s, 1h30m or 2:30:00");
    let text = text.trim();
    if text.contains(':') {
        return clock(text).ok_or_else(invalid);
    }
    if let Some(seconds) = decimal(text) {
        return scaled(seconds, 1_000).ok_or_else(invalid);
    }
    let mut rest = text;
    let mut total: u64 = 0;
    if rest.is_empty() {
        return Err(invalid());
    }
    while !rest.is_empty() {
        let number_end = rest.find(|c: char| !c.is_ascii_digit() && c != '.');
        let (number, after) = rest.split_at(number_end.ok_or_else(invalid)?);
        let after = after.trim_start();
        let unit_end = after.find(|c: char| !c.is_ascii_alphabetic());
        let (unit, after) = after.split_at(unit_end.unwrap_or(after.len()));
        let unit_ms = match unit {
            "ms" => 1,
            "s" | "sec" | "second" | "seconds" => 1_000,
            "m" | "min" | "minute" | "minutes" => 60_000,
            "h" | "hour" | "hours" => 3_600_000,
            "d" | "day" | "days" => 86_400_000,
            "w" => 604_800_000,
            _ => return Err(invalid()),
        };
        let part = decimal(number).and_then(|number| scaled(number, unit_ms));
        total = part
            .and_then(|part| total.checked_add(part))
            .ok_or_else(invalid)?;
        rest = after.trim_start();
    }
    Ok(total)
}

/// Parses a duration to whole seconds, rounded up.
pub fn seconds(text: &str) -> Result<u64, String> {
    millis(text).map(|length| length.div_ceil(1_000))
}

/// Parses a duration of at least one second.
pub fn positive_seconds(text: &str) -> Result<u64, String> {
    match seconds(text)? {
        0 => Err("must be greater than 0".into()),
        length => Ok(length),
    }
}

/// Parses a duration with a unit to whole seconds.
pub fn seconds_with_unit(text: &str) -> Result<u64, String> {
    match lacks_unit(text) {
        true => Err(format!("`{text}` has no unit: use 90m or 4h")),
        false => seconds(text),
    }
}

/// True for durations such as `10` and `18:00`, which are easily meant as something else.
fn lacks_unit(text: &str) -> bool {
    millis(text).is_ok() && !text.contains(|c: char| c.is_ascii_alphabetic())
}

/// Parses a percentage greater than 0.
pub fn percent(text: &str) -> Result<u16, String> {
    let percent = text.parse::<u16>().ok().filter(|percent| *percent > 0);
    percent.ok_or_else(|| {
        format!(
            "must be a whole percentage from 1 to {}: use 90 for 90%",
            u16::MAX
        )
    })
}

/// Parses `[Dd]H:MM:SS`, `M:SS` or Slurm's `D-H:MM` to milliseconds.
fn clock(text: &str) -> Option<u64> {
    let (days, rest) = match text.split_once(['d', '-']) {
        Some((days, rest)) => (days.parse::<u64>().ok()?, rest),
        None => (0, text),
    };
    let parts: Vec<u64> = rest
        .split(':')
        .map(|part| part.parse().ok())
        .collect::<Option<_>>()?;
    let (hours, minutes, seconds) = match parts[..] {
        [hours, minutes @ ..60] if text.contains('-') => (hours, minutes, 0),
        [minutes, seconds] => (0, minutes, seconds),
        [hours, minutes, seconds] => (hours, minutes, seconds),
        _ => return None,
    };
    if seconds > 59 || (parts.len() == 3 && minutes > 59) {
        return None;
    }
    let hours = days.checked_mul(24)?.checked_add(hours)?;
    let minutes = hours.checked_mul(60)?.checked_add(minutes)?;
    minutes
        .checked_mul(60)?
        .checked_add(seconds)?
        .checked_mul(1_000)
}

/// Parses a size in bytes. Units are binary: `8G`, `8GiB`, `8GB` and `8192M` are equal.
pub fn bytes(text: &str) -> Result<u64, String> {
    let invalid = || format!("`{text}` is not a size: use 512M, 8G or 1.5GiB (units of 1024)");
    let text = text.trim();
    let unit_at = text.find(|c: char| !c.is_ascii_digit() && c != '.');
    let (number, unit) = text.split_at(unit_at.unwrap_or(text.len()));
    let shift = match unit.trim_start().to_ascii_lowercase().as_str() {
        "" | "b" => 0,
        "k" | "kb" | "kib" => 10,
        "m" | "mb" | "mib" => 20,
        "g" | "gb" | "gib" => 30,
        "t" | "tb" | "tib" => 40,
        _ => return Err(invalid()),
    };
    let size = decimal(number).and_then(|number| scaled(number, 1 << shift));
    size.ok_or_else(invalid)
}

/// Parses a size. Rejects small numbers without a unit, which were probably meant in another unit
/// than bytes.
pub fn size(text: &str) -> Result<u64, String> {
    let size = bytes(text)?;
    let is_bare = !text.contains(|c: char| c.is_ascii_alphabetic());
    if is_bare && size < 1 << 20 && text.trim() != "0" {
        return Err(format!("`{text}` means {size} bytes: use {text}M"));
    }
    Ok(size)
}

/// Parses a memory size greater than 0.
pub fn memory(text: &str) -> Result<u64, String> {
    match size(text)? {
        0 => Err("must be greater than 0: use 512M or 8G".into()),
        size => Ok(size),
    }
}

/// Parses a number of CPUs, in steps of 0.001: `2`, `0.5`, `1500m`.
pub fn cpus(text: &str) -> Result<f64, String> {
    let invalid = || format!("`{text}` is not a number of CPUs: use 2, 0.5 or 500m");
    let thousandths = match text.trim().strip_suffix('m') {
        Some(number) => number.parse::<u32>().ok().map(u64::from),
        None => decimal(text.trim()).and_then(|number| scaled(number, 1_000)),
    };
    let thousandths = thousandths.and_then(|count| u32::try_from(count).ok());
    match thousandths {
        Some(count) if count > 0 => Ok(f64::from(count) / 1_000.0),
        Some(_) | None => Err(invalid()),
    }
}

/// Parses an unsigned decimal number to its digits and the number of decimal places.
fn decimal(text: &str) -> Option<(u64, u32)> {
    let (whole, part) = text.split_once('.').unwrap_or((text, ""));
    let all_digits = |text: &str| text.bytes().all(|b| b.is_ascii_digit());
    if !all_digits(whole) || !all_digits(part) || whole.is_empty() || part.len() > 9 {
        return None;
    }
    if text.ends_with('.') {
        return None;
    }
    let digits = format!("{whole}{part}").parse().ok()?;
    Some((digits, u32::try_from(part.len()).ok()?))
}

/// Multiplies a decimal number by a unit and rounds down; `None` on overflow.
fn scaled((digits, places): (u64, u32), unit: u64) -> Option<u64> {
    let product = u128::from(digits) * u128::from(unit);
    u64::try_from(product / 10_u128.pow(places)).ok()
}

/// Parses a time: `-6h` or `6h` (ago), a date, a date with a time, or RFC 3339.
pub fn parse_time(text: &str, now: Timestamp, zone: &TimeZone) -> Result<Timestamp, String> {
    let invalid =
        || format!("`{text}` is not a time: use -6h, 2026-11-01, 2026-11-01T12:00 or RFC 3339");
    if let Ok(at) = text.parse::<Timestamp>() {
        return Ok(at);
    }
    if let Ok(length) = millis(text.strip_prefix('-').unwrap_or(text)) {
        let length = SignedDuration::from_millis(i64::try_from(length).map_err(|_| invalid())?);
        return now.checked_sub(length).map_err(|_| invalid());
    }
    let civil = text
        .parse::<DateTime>()
        .or_else(|_| text.parse::<Date>().map(DateTime::from));
    let zoned = civil.and_then(|civil| civil.to_zoned_datetime(zone.clone()));
    zoned.map(|zoned| zoned.timestamp()).map_err(|_| invalid())
}

/// Parses a time like [`parse_time`], but counts durations forward: `now`, `2h`, `+2h`, `now+2h`.
/// A duration needs a unit.
pub fn future_time(text: &str, now: Timestamp, zone: &TimeZone) -> Result<Timestamp, String> {
    let invalid = || format!("`{text}` is not a time: use now, +2h, 2026-11-01T12:00 or RFC 3339");
    let delay = text.strip_prefix("now+").or(text.strip_prefix('+'));
    let delay = delay.unwrap_or(text);
    if lacks_unit(delay) {
        return Err(format!(
            "`{text}` is ambiguous: use a date with a time, such as 2026-11-01T18:00, or a \
             duration with a unit, such as +10m"
        ));
    }
    match millis(delay) {
        Ok(length) => {
            let length = std::time::Duration::from_millis(length);
            now.checked_add(length).map_err(|_| invalid())
        }
        Err(_) if text == "now" => Ok(now),
        Err(_) if text.starts_with('-') => Err(invalid()),
        Err(_) => parse_time(text, now, zone).map_err(|_| invalid()),
    }
}

/// Parses a change of a label as `kubectl label` does: `KEY=VALUE`, `KEY`, or `KEY-` to remove it.
pub fn label(text: &str) -> Result<(String, Option<String>), String> {
    let (key, value) = match (text.split_once('='), text.strip_suffix('-')) {
        (Some((key, value)), _) => (key, Some(value.into())),
        (None, Some(key)) => (key, None),
        (None, None) => (text, Some(String::new())),
    };
    match key {
        "" => Err("use KEY=VALUE or KEY, or KEY- to remove a label".into()),
        key => Ok((key.into(), value)),
    }
}

/// A path in the cluster, which users of Windows may have written with backslashes.
fn with_slashes(text: &str) -> String {
    text.replace(std::path::MAIN_SEPARATOR, "/")
}

/// Parses a volume mount: `NAME` or `NAME/SUB/PATH`, with `:ro` for read-only.
pub fn volume(text: &str) -> Result<VolumeMount, String> {
    let text = &*with_slashes(text);
    let (what, mode) = text.split_once(':').unwrap_or((text, ""));
    let (name, sub_path) = what.split_once('/').unwrap_or((what, ""));
    let read_only = mode == "ro";
    if text.starts_with(['.', '/', '~']) {
        return Err(format!(
            "`{what}` is a path of this computer, which a job cannot mount: send it with \
             --upload {what}, or use the NAME of a volume (see goctl volumes)"
        ));
    }
    if mode.starts_with('/') {
        return Err(format!(
            "a volume has a fixed path in the job (see goctl volumes): use {what}"
        ));
    }
    if name.is_empty() || text.ends_with(':') {
        return Err(format!(
            "`{text}` is not a volume: use NAME or NAME:ro, or NAME/SUB/PATH for a directory in it \
             (see goctl volumes)"
        ));
    }
    let plain = |part: &str| !part.is_empty() && part != "." && part != "..";
    if what.contains('/') && !sub_path.split('/').all(plain) {
        return Err(format!(
            "`{sub_path}` is not a directory in volume {name}: use {name}/SUB/PATH, without \
             `.`, `..` and duplicate slashes"
        ));
    }
    if !read_only && !mode.is_empty() {
        return Err(format!(
            "unknown mount option `:{mode}`: use {what}, or {what}:ro for read-only"
        ));
    }
    Ok(VolumeMount {
        name: name.into(),
        read_only,
        sub_path: sub_path.into(),
    })
}

/// Parses a secret reference: `NAME` or `NAME=FILE`.
pub fn secret(text: &str) -> Result<SecretRef, String> {
    let (name, file) = text.split_once('=').unwrap_or((text, ""));
    let plain = |word: &str| !word.is_empty() && !word.contains(['/', ' ']);
    if !plain(name) || (text.contains('=') && !plain(file)) {
        return Err(format!(
            "`{text}` is not a secret: use NAME, or NAME=FILE to choose the file name in \
             /run/secrets (see goctl secret ls)"
        ));
    }
    Ok(SecretRef {
        name: name.into(),
        file: file.into(),
    })
}

/// Parses `yes` or `no`.
pub fn yes_no(word: &str) -> Result<bool, String> {
    match word {
        "yes" => Ok(true),
        "no" => Ok(false),
        word => Err(format!("`{word}` is not allowed: use yes or no")),
    }
}

/// Parses a job state.
pub fn state(word: &str) -> Result<JobState, String> {
    JobState::from_name(&word.to_ascii_lowercase().replace('-', "_")).ok_or_else(|| {
        let known: Vec<&str> = JobState::ALL.into_iter().map(JobState::as_str).collect();
        format!(
            "`{word}` is not a job state: use one of {}",
            known.join(", ")
        )
    })
}

/// Parses the settings of an identity provider: TOML or JSON, alone or in `identity_provider`.
pub fn identity_provider_settings(text: &str) -> Result<Value, String> {
    let mut settings: Value = if text.trim_start().starts_with('{') {
        serde_json::from_str(text).map_err(|error| error.to_string())?
    } else {
        // Without the text of the line, which may have a secret.
        toml::from_str(text).map_err(|error| {
            let before = text.bytes().take(error.span().map_or(0, |span| span.start));
            let line = before.filter(|byte| *byte == b'\n').count() + 1;
            format!("line {line}: {}", error.message())
        })?
    };
    Ok(match settings.get_mut("identity_provider") {
        Some(inner) => inner.take(),
        None => settings,
    })
}

/// Parses an environment variable: `NAME=VALUE` or `NAME`.
pub fn assignment(text: &str) -> Result<(String, Option<String>), String> {
    let (name, value) = match text.split_once('=') {
        Some((name, value)) => (name, Some(value.to_owned())),
        None => (text, None),
    };
    let word = |b: u8| b.is_ascii_alphanumeric() || b == b'_';
    if name.is_empty() || name.as_bytes()[0].is_ascii_digit() || !name.bytes().all(word) {
        return Err(format!("`{name}` is not a variable name: use NAME=VALUE"));
    }
    Ok((name.to_owned(), value))
}

/// Parses `matlab:2`, or `matlab` for one license, to a map. A count of 0 becomes `null`.
pub(crate) fn license(text: &str) -> Result<Value, String> {
    let (name, count) = text.split_once(':').unwrap_or((text, "1"));
    let count = count.parse::<u32>().ok().filter(|_| !name.is_empty());
    let count = count.ok_or("use a name and a number, for example matlab:2")?;
    Ok(json!({name: (count > 0).then_some(count)}))
}

/// Parses events, also by their names in Slurm's `--mail-type`.
///
/// # Errors
/// Returns a message with the valid names.
pub fn events(text: &str) -> Result<Vec<NotifyEvent>, String> {
    use NotifyEvent::{Begin, End, Fail, Idle, Time50, Time80, Time90};
    let mut events = Vec::new();
    for name in text.split(',') {
        events.extend_from_slice(match name.trim().to_ascii_lowercase().as_str() {
            "none" => &[],
            "all" => &[Begin, End, Fail],
            "begin" => &[Begin],
            "end" => &[End],
            "fail" | "time_limit" | "invalid_depend" => &[Fail],
            "time50" | "time_limit_50" => &[Time50],
            "time80" | "time_limit_80" => &[Time80],
            "time90" | "time_limit_90" => &[Time90],
            "idle" => &[Idle],
            "array_tasks" => return Err("an array notifies as one job: omit ARRAY_TASKS".into()),
            _ => {
                let known = "begin, end, fail, time50, time80, time90, idle, all or none";
                return Err(format!("`{name}` is not an event: use {known}"));
            }
        });
    }
    Ok(events)
}

/// Parses a network, or `default`.
///
/// # Errors
/// Returns a message with the valid values.
pub fn network_or_default(text: &str) -> Result<Option<Network>, String> {
    match text {
        "none" => Ok(Some(Network::None)),
        "bridge" => Ok(Some(Network::Bridge)),
        "host" => Ok(Some(Network::Host)),
        "default" => Ok(None),
        _ => Err("use none, bridge, host or default".into()),
    }
}

#[cfg(test)]
mod tests;
