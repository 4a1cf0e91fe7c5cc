//! Labels of nodes, and the selectors with which jobs require or prefer them.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::string::String;
use core::fmt;
use core::str::FromStr;
use serde::{Deserialize, Serialize};

use crate::limits::{NAME_BYTES_MAX, SELECTOR_VALUES_MAX};
use crate::name::is_valid_name;

/// The labels of a node. A value may be empty.
pub type Labels = BTreeMap<String, String>;

/// A condition on labels, written as `ssd`, `!ssd`, `ssd|nvme`, `arch=arm64|amd64` or `rack!=r1`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub struct LabelSelector {
    /// The key of the label.
    pub key: String,
    /// The label must have one of these values; empty: any.
    pub values: BTreeSet<String>,
    /// Selects the nodes that do not have such a label.
    pub negated: bool,
    /// Labels that count in place of that with `key`.
    #[serde(default, with = "versioned::Since::<2>")]
    pub other_keys: BTreeSet<String>,
}

/// True if a node may have this label.
pub fn is_valid_label(key: &str, value: &str) -> bool {
    is_valid_name(key) && (value.is_empty() || is_valid_name(value))
}

impl LabelSelector {
    /// True if a node with these labels is selected.
    pub fn matches(&self, labels: &Labels) -> bool {
        let is_listed = |value| self.values.is_empty() || self.values.contains(value);
        self.keys()
            .any(|key| labels.get(key).is_some_and(is_listed))
            != self.negated
    }

    /// Returns why the selector is not allowed.
    pub(crate) fn error(&self) -> Option<String> {
        if self.values.len() + self.other_keys.len() > SELECTOR_VALUES_MAX {
            return Some(format!("at most {SELECTOR_VALUES_MAX} values for a label"));
        }
        let is_valid = self.texts().all(|text| is_valid_name(text));
        (!is_valid).then(|| {
            format!(
                "must be KEY, !KEY, KEY=VALUE or KEY!=VALUE, each part of 1 to {NAME_BYTES_MAX} \
                 letters, digits, `.`, `_` and `-`"
            )
        })
    }

    pub(crate) fn texts(&self) -> impl Iterator<Item = &String> {
        self.keys().chain(&self.values)
    }

    fn keys(&self) -> impl Iterator<Item = &String> {
        [&self.key].into_iter().chain(&self.other_keys)
    }
}

impl FromStr for LabelSelector {
    type Err = String;

    fn from_str(text: &str) -> Result<LabelSelector, String> {
        let (key, values, without_mark) = match text.split_once('=') {
            Some((key, values)) => (key, Some(values), key.strip_suffix('!')),
            None => (text, None, text.strip_prefix('!')),
        };
        let key = without_mark.unwrap_or(key);
        // `a|b=1` and `!a|b` could each be read in two ways, and stay invalid.
        let has_alternatives = values.is_none() && without_mark.is_none();
        let mut keys = key
            .split(|character| character == '|' && has_alternatives)
            .map(String::from);
        let values = values.into_iter().flat_map(|values| values.split('|'));
        let selector = LabelSelector {
            key: keys.next().unwrap_or_default(),
            other_keys: keys.collect(),
            values: values.map(String::from).collect(),
            negated: without_mark.is_some(),
        };
        selector.error().map_or(Ok(selector), Err)
    }
}

impl fmt::Display for LabelSelector {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mark = if self.negated { "!" } else { "" };
        let mut values = self.values.iter();
        let Some(first) = values.next() else {
            write!(f, "{mark}{}", self.key)?;
            return self
                .other_keys
                .iter()
                .try_for_each(|key| write!(f, "|{key}"));
        };
        write!(f, "{}{mark}={first}", self.key)?;
        values.try_for_each(|value| write!(f, "|{value}"))
    }
}

#[cfg(test)]
mod tests {
    use alloc::string::ToString;

    use super::*;

    #[test]
    fn selectors_match_and_print_as_written() {
        let labels = [("ssd", ""), ("arch", "arm64")];
        let labels = Labels::from(labels.map(|(key, value)| (key.into(), value.into())));
        for (text, matches) in [
            ("ssd", true),
            ("!ssd", false),
            ("gpu", false),
            ("!gpu", true),
            ("arch=amd64", false),
            ("arch=amd64|arm64", true),
            ("arch!=arm64", false),
            ("rack!=r1", true),
        ] {
            let selector: LabelSelector = text.parse().expect(text);
            assert_eq!(selector.matches(&labels), matches, "{text}");
            assert_eq!(selector.to_string(), text);
        }
        for text in ["", "!", "=a", "a=", "a=b|", "!a=b", "a==b", "a b"] {
            assert!(text.parse::<LabelSelector>().is_err(), "{text}");
        }
    }
}
