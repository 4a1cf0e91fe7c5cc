//! What a value counts as in a condition and in a ranking: the one rule for what a number is.

use serde_json::Value;

/// A value as it is compared. Two of different kinds are neither above nor below each other; the
/// derived order only makes lists sortable.
#[derive(Clone, PartialEq, PartialOrd, Debug)]
pub(super) enum Comparable {
    /// A number or an infinity, also if it is written as a text.
    Number(Number),
    /// Any other text, or `true` or `false`.
    Text(String),
    /// A list that has not exactly one element.
    List(Vec<Comparable>),
    /// No value, null, or an empty text.
    Missing,
}

/// Never NaN.
#[derive(Clone, Copy, PartialEq, PartialOrd, Debug)]
pub(super) struct Number {
    rounded: f64,
    /// What rounding has taken from an integer. It keeps two seeds of 64 bits apart.
    remainder: i128,
}

impl Comparable {
    pub(super) fn of(value: &Value) -> Comparable {
        match without_list(value) {
            Value::Null => Comparable::Missing,
            Value::String(text) => Comparable::of_text(text),
            Value::Array(items) => Comparable::List(items.iter().map(Comparable::of).collect()),
            other @ (Value::Bool(_) | Value::Number(_) | Value::Object(_)) => {
                Comparable::of_text(&other.to_string())
            }
        }
    }

    pub(super) fn of_text(text: &str) -> Comparable {
        match Number::parse(text.trim()) {
            Some(number) => Comparable::Number(number),
            None if text.is_empty() => Comparable::Missing,
            None => Comparable::Text(text.into()),
        }
    }

    /// The position of its kind in a ranking.
    pub(super) fn kind(&self) -> u8 {
        match self {
            Comparable::Number(_) => 0,
            Comparable::Text(_) => 1,
            Comparable::List(_) => 2,
            Comparable::Missing => 3,
        }
    }

    pub(super) fn heap_bytes(&self) -> usize {
        match self {
            Comparable::Number(_) | Comparable::Missing => 0,
            Comparable::Text(text) => text.len(),
            Comparable::List(items) => {
                let nested: usize = items.iter().map(Comparable::heap_bytes).sum();
                size_of_val(items.as_slice()) + nested
            }
        }
    }
}

impl Number {
    #[allow(
        clippy::cast_possible_truncation,
        reason = "a rounded integer has no fraction"
    )]
    fn parse(text: &str) -> Option<Number> {
        let rounded: f64 = text.parse().ok()?;
        let remainder = match text.parse::<i128>() {
            Ok(integer) => integer.saturating_sub(rounded as i128),
            Err(_) => 0,
        };
        // A digest such as `12e4567` is no infinity.
        let is_infinity = rounded.is_infinite() && !text.contains(|it: char| it.is_ascii_digit());
        (rounded.is_finite() || is_infinity).then_some(Number { rounded, remainder })
    }
}

/// The only element of a list, or else the value itself. R's jsonlite writes 9.5 as `[9.5]`.
pub(super) fn without_list(value: &Value) -> &Value {
    match value.as_array().map(Vec::as_slice) {
        Some([only]) => without_list(only),
        Some(_) | None => value,
    }
}
