//! The kinds of settings, and their conversion between JSON and the text of a field.

use api_types::cluster::policy::ImageRule;
use jiff::Timestamp;
use jiff::tz::TimeZone;
use notation::format;
use notation::parse::{self, images, update};
use serde::Deserialize;
use serde_json::{Value, json};

/// The text of a [`Kind::Flag`] that is set.
pub(super) const YES: &str = "yes";

#[derive(Clone, Copy)]
pub(crate) enum Kind {
    Text,
    /// Text with several lines.
    Lines,
    /// Text that the API does not return.
    Password,
    Flag,
    /// One of these values, with their labels.
    Choice(&'static [(&'static str, &'static str)]),
    Count,
    Cpus,
    Hours,
    /// Bytes.
    Size,
    Seconds,
    Millis,
    /// A point in time, usually in the future.
    Time,
    /// Words: `ada, bob`.
    List,
    /// A count for each name: `matlab:10, gurobi:2`.
    Counts,
    ImageRules,
}

impl Kind {
    /// The text for a value. Empty for `null`.
    pub(super) fn format(self, value: &Value, zone: &TimeZone) -> String {
        let (text, count) = (value.as_str(), value.as_u64());
        let text = match self {
            Kind::Text | Kind::Lines | Kind::Choice(_) => text.map(String::from),
            Kind::Password => None,
            Kind::Flag => (*value == true).then(|| YES.into()),
            Kind::Count | Kind::Cpus | Kind::Hours => value.as_f64().map(format::number),
            Kind::Size => count.map(format::exact_size),
            Kind::Seconds if count == Some(0) => Some("0".into()),
            Kind::Seconds => count.map(format::span),
            Kind::Millis => count.map(format::millis),
            Kind::Time => text.and_then(|text| local_time(text, zone)),
            Kind::List => value.as_array().map(|words| {
                let words: Vec<_> = words.iter().filter_map(Value::as_str).collect();
                words.join(", ")
            }),
            Kind::Counts => value.as_object().map(|counts| {
                let pairs = counts.iter().map(|(name, count)| format!("{name}:{count}"));
                pairs.collect::<Vec<_>>().join(", ")
            }),
            Kind::ImageRules => {
                let rules = Vec::<ImageRule>::deserialize(value).ok();
                rules.map(|rules| images::to_text(&rules))
            }
        };
        text.unwrap_or_default()
    }

    /// The value for a text that is not empty. The error is a message for the user.
    pub(super) fn parse(self, text: &str, zone: &TimeZone) -> Result<Value, String> {
        let words = text.split([',', ' ']).filter(|word| !word.is_empty());
        Ok(match self {
            Kind::Text | Kind::Lines | Kind::Password | Kind::Choice(_) => text.into(),
            Kind::Flag => true.into(),
            Kind::Count => update::count(text)?.into(),
            Kind::Cpus if text == "0" => 0.into(),
            Kind::Cpus => parse::cpus(text)?.into(),
            Kind::Hours => update::hours(text)?.into(),
            Kind::Size => parse::size(text)?.into(),
            Kind::Seconds => parse::seconds(text)?.into(),
            Kind::Millis => parse::millis(text)?.into(),
            Kind::Time => {
                let at = parse::future_time(text, Timestamp::now(), zone)?;
                at.to_string().into()
            }
            Kind::List => words.collect(),
            Kind::Counts => Value::Object(words.map(named_count).collect::<Result<_, _>>()?),
            Kind::ImageRules => {
                let rules = images::parse(text);
                json!(rules.map_err(|(line, message)| format!("line {line}: {message}"))?)
            }
        })
    }
}

fn named_count(word: &str) -> Result<(String, Value), String> {
    let pair = word.rsplit_once(':');
    let (name, count) = pair.ok_or_else(|| format!("`{word}` has no number: use {word}:10"))?;
    Ok((name.into(), update::count(count)?.into()))
}

/// A time with its offset, so that it means the same if the time zone of the session changes.
fn local_time(text: &str, zone: &TimeZone) -> Option<String> {
    let zoned = text
        .parse::<Timestamp>()
        .ok()?
        .to_zoned_datetime(zone.clone());
    Some(zoned.strftime("%Y-%m-%dT%H:%M%:z").to_string())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_is_shown_as_it_was_entered() {
        let zone = TimeZone::UTC;
        for (kind, text) in [
            (Kind::Size, "1.4G"),
            (Kind::Size, "8G"),
            (Kind::Size, "123456789B"),
            (Kind::Size, "0"),
            (Kind::Seconds, "1d30m"),
            (Kind::Seconds, "0"),
            (Kind::Millis, "250ms"),
            (Kind::Cpus, "0.5"),
            (Kind::Count, "100"),
            (Kind::Time, "2030-01-02T03:04+00:00"),
            (Kind::List, "ada, bob"),
            (Kind::Counts, "gurobi:2, matlab:10"),
            (Kind::ImageRules, "allow a/*\ndeny *\n"),
        ] {
            assert_eq!(kind.format(&kind.parse(text, &zone).unwrap(), &zone), text);
        }
    }
}
