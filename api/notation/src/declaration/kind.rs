//! The kinds of values, and their conversion between text and JSON.

use api_types::cluster::policy::ImageRule;
use serde::Deserialize;
use serde_json::{Value, json};

use crate::format;
use crate::parse::{self, images, update};

/// A value in JSON, or a message for the user.
pub(crate) type Parsed = Result<Value, String>;

/// Any `u32`.
pub(crate) const NUMBER: Kind = Kind::Integer(0, u32::MAX as i64);

/// The kind of value of an option or setting.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Kind {
    /// Any text.
    Text,
    /// Text that is not empty.
    Name,
    /// Text with several lines.
    Lines,
    /// Text that the API does not return.
    Password,
    /// An option without a value that sets `true`.
    Flag,
    /// An option without a value that sets `false`.
    Off,
    /// An option without a value that sets this variant of an enum.
    Variant(&'static str),
    /// `yes` or `no`.
    YesNo,
    /// One of these names, each with its label in forms. JSON has `_` in place of `-`.
    Choice(&'static [(&'static str, &'static str)]),
    /// A number of things.
    Count,
    /// A whole number from a minimum to a maximum.
    Integer(i64, i64),
    /// CPUs, in steps of 0.001.
    Cpus,
    /// A decimal number of hours.
    Hours,
    /// A size, in bytes in JSON.
    Size,
    /// A duration, in seconds in JSON.
    Seconds,
    /// A duration of at least one second.
    PositiveSeconds,
    /// A duration, in milliseconds in JSON.
    Millis,
    /// A point in time. It stays text here, because its meaning depends on clock and time zone.
    Time,
    /// Words: `ada,bob`.
    List,
    /// A count for each name: `matlab:10`.
    Counts,
    /// One image rule on each line.
    ImageRules,
}

impl Kind {
    /// The value that an option of this kind sets without taking one.
    pub fn flag_value(self) -> Option<Value> {
        match self {
            Kind::Flag => Some(true.into()),
            Kind::Off => Some(false.into()),
            Kind::Variant(name) => Some(name.into()),
            _ => None,
        }
    }

    /// Parses a value.
    ///
    /// # Errors
    /// Returns a message for the user.
    pub fn parse(self, text: &str) -> Parsed {
        Ok(match self {
            Kind::Name if text.is_empty() => {
                return Err("must not be empty: use a value, or none".into());
            }
            Kind::Text | Kind::Name | Kind::Lines | Kind::Password | Kind::Time => text.into(),
            Kind::Flag | Kind::Off | Kind::Variant(_) => self.flag_value().into(),
            Kind::YesNo => parse::yes_no(text)?.into(),
            Kind::Choice(_) => text.replace('-', "_").into(),
            Kind::Count | Kind::Integer(0.., _) => update::count(text)?.into(),
            Kind::Integer(..) => text
                .parse::<i64>()
                .map_err(|error| error.to_string())?
                .into(),
            Kind::Cpus => parse::cpus(text)?.into(),
            Kind::Hours => update::hours(text)?.into(),
            Kind::Size => parse::size(text)?.into(),
            Kind::Seconds => parse::seconds(text)?.into(),
            Kind::PositiveSeconds => parse::positive_seconds(text)?.into(),
            Kind::Millis => parse::millis(text)?.into(),
            Kind::List => update::names(text)?.0.into(),
            Kind::Counts => {
                let words = text.split([',', ' ']).filter(|word| !word.is_empty());
                Value::Object(words.map(named_count).collect::<Result<_, _>>()?)
            }
            Kind::ImageRules => {
                let rules = images::parse(text);
                json!(rules.map_err(|(line, message)| format!("line {line}: {message}"))?)
            }
        })
    }

    /// Writes a value as it is typed. Empty for `null`.
    pub fn write(self, value: &Value) -> String {
        self.write_items(value).join(", ")
    }

    /// Writes each item of a list or map, or else the value itself.
    pub(crate) fn write_items(self, value: &Value) -> Vec<String> {
        match value {
            Value::Null => Vec::new(),
            Value::Array(_) if self == Kind::ImageRules => {
                let rules = Vec::<ImageRule>::deserialize(value).unwrap_or_default();
                vec![images::to_text(&rules)]
            }
            Value::Array(items) => items.iter().map(|item| self.write(item)).collect(),
            Value::Object(counts) => counts
                .iter()
                .map(|(name, count)| format!("{name}:{count}"))
                .collect(),
            Value::Bool(true) => vec!["yes".into()],
            Value::Bool(false) => vec!["no".into()],
            Value::String(_) if self == Kind::Password => Vec::new(),
            Value::String(name) if matches!(self, Kind::Choice(_)) => vec![name.replace('_', "-")],
            Value::String(text) => vec![text.clone()],
            Value::Number(number) => vec![match (self, number.as_u64()) {
                (Kind::Size, Some(bytes)) => format::exact_size(bytes),
                (Kind::Seconds | Kind::PositiveSeconds, Some(time @ 1..)) => format::span(time),
                (Kind::Millis, Some(millis)) => format::millis(millis),
                (Kind::Cpus | Kind::Hours, _) => {
                    format::or_empty(number.as_f64().map(format::number))
                }
                _ if number.is_f64() => format::or_empty(number.as_f64()),
                _ => number.to_string(),
            }],
        }
    }

    /// Formats a value for `show`, which may round it.
    pub(crate) fn show(self, value: &Value) -> String {
        match (self, value.as_u64()) {
            (Kind::Size, Some(bytes)) => format::size(bytes),
            (Kind::Seconds | Kind::PositiveSeconds, Some(seconds)) => format::duration(seconds),
            _ => self.write(value),
        }
    }

    pub(super) const fn value_name(self) -> &'static str {
        match self {
            Kind::Name => "NAME",
            Kind::YesNo => "yes|no",
            Kind::Choice(_) => "MODE",
            Kind::Count | Kind::Cpus => "COUNT",
            Kind::Integer(..) => "NUMBER",
            Kind::Hours => "HOURS",
            Kind::Size => "SIZE",
            Kind::Seconds | Kind::PositiveSeconds | Kind::Millis | Kind::Time => "TIME",
            Kind::List => "A,B",
            Kind::Counts => "NAME:COUNT",
            _ => "TEXT",
        }
    }
}

fn named_count(word: &str) -> Result<(String, Value), String> {
    let pair = word.rsplit_once(':');
    let (name, count) = pair.ok_or_else(|| format!("`{word}` has no number: use {word}:10"))?;
    Ok((name.into(), update::count(count)?.into()))
}
