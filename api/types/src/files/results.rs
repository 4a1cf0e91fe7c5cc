//! What jobs say about their own work: progress, summary, and filters on their results.

pub mod fields;

use std::cmp::Ordering;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use self::fields::{Fields, RESULT_PREFIX};
use crate::jobs::Job;

/// Conditions of a [`ResultFilter`].
pub const CONDITIONS_MAX: usize = 16;

/// The comparison operators, and the orderings that satisfy each. `<=` must precede `<`.
const OPERATORS: [(&str, &[Option<Ordering>]); 7] = [
    ("<=", &[Some(Ordering::Less), Some(Ordering::Equal)]),
    (">=", &[Some(Ordering::Greater), Some(Ordering::Equal)]),
    ("!=", &[Some(Ordering::Less), Some(Ordering::Greater), None]),
    ("==", &[Some(Ordering::Equal)]),
    ("=", &[Some(Ordering::Equal)]),
    ("<", &[Some(Ordering::Less)]),
    (">", &[Some(Ordering::Greater)]),
];

/// Response of `GET /jobs/{id}/progress`: the last valid line of the file `$GO_PROGRESS`.
#[derive(Clone, PartialEq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Progress {
    /// The completed part of the work, from 0 to 1. Absent if the job has reported none.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fraction: Option<f64>,
    /// The rest of the line, without control characters.
    #[serde(default, skip_serializing_if = "String::is_empty")]
    pub text: String,
}

/// Response of `GET /jobs/{id}/summary`: the file `$GO_SUMMARY`.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Summary {
    /// Markdown from the job; empty if it has written none. It may contain any HTML, but no control
    /// characters except newlines and tabs.
    pub markdown: String,
    /// True if the file is longer than the 64 KiB that are returned.
    pub truncated: bool,
}

/// Conditions on [`Job::result`] that must all hold: `result.auc>0.9,result.model.name=forest`.
#[derive(Clone, PartialEq, Debug)]
pub struct ResultFilter(Vec<Condition>);

#[derive(Clone, PartialEq, Debug)]
struct Condition {
    /// Names of nested fields, separated by dots.
    path: String,
    accepted: &'static [Option<Ordering>],
    operand: String,
}

impl ResultFilter {
    /// True if the result of the job has all the fields, and they satisfy the conditions.
    pub fn matches(&self, job: &Job) -> bool {
        job.result
            .as_ref()
            .is_some_and(|result| self.matches_value(result, job.fields.as_ref()))
    }

    /// `fields` also has the names that contain a dot, such as R's `p.value`.
    fn matches_value(&self, result: &Value, fields: Option<&Fields>) -> bool {
        self.0.iter().all(|condition| {
            let mut names = condition.path.split('.');
            let field = names.try_fold(result, |value, name| value.get(name));
            let field =
                field.or_else(|| fields?.get(&format!("{RESULT_PREFIX}{}", condition.path)));
            field.is_some_and(|field| {
                condition
                    .accepted
                    .contains(&compare(field, &condition.operand))
            })
        })
    }
}

impl FromStr for ResultFilter {
    type Err = String;

    fn from_str(text: &str) -> Result<ResultFilter, String> {
        if text.split(',').count() > CONDITIONS_MAX {
            return Err(format!("more than {CONDITIONS_MAX} conditions"));
        }
        let conditions = text.split(',').map(|text| {
            let invalid = || format!("`{text:.40}` is not a condition such as 'result.auc>0.9'");
            parse_condition(text).ok_or_else(invalid)
        });
        conditions.collect::<Result<_, _>>().map(ResultFilter)
    }
}

fn parse_condition(text: &str) -> Option<Condition> {
    let text = text.trim().strip_prefix(RESULT_PREFIX)?;
    let (path, rest) = text.split_at(text.find(['<', '>', '=', '!'])?);
    let (operand, accepted) = OPERATORS
        .into_iter()
        .find_map(|(operator, accepted)| Some((rest.strip_prefix(operator)?.trim(), accepted)))?;
    let is_valid = !path.is_empty() && !operand.is_empty() && !operand.starts_with(['<', '>', '=']);
    is_valid.then(|| Condition {
        path: path.trim().into(),
        accepted,
        operand: operand.trim_matches('"').into(),
    })
}

/// Compares numbers by value and strings by text. Other values can only be equal.
fn compare(field: &Value, operand: &str) -> Option<Ordering> {
    match field {
        Value::Number(number) => number.as_f64()?.partial_cmp(&operand.parse().ok()?),
        Value::String(text) => Some(text.as_str().cmp(operand)),
        Value::Bool(value) => (operand.parse() == Ok(*value)).then_some(Ordering::Equal),
        Value::Null => (operand == "null").then_some(Ordering::Equal),
        Value::Array(_) | Value::Object(_) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn filter_compares_numbers_by_value_and_requires_the_field() {
        let result = serde_json::json!({"auc": 0.93, "n": 10, "ok": true, "model": {"name": "rf"}});
        for (text, expected) in [
            ("result.auc>0.9", true),
            ("result.auc >= 0.93,result.n<=1e1", true),
            ("result.auc>0.9,result.n<9", false),
            ("result.n==10.0", true),
            ("result.n>many", false),
            ("result.model.name=rf", true),
            ("result.model.name!=\"rf\"", false),
            ("result.ok=true", true),
            ("result.ok!=false", true),
            ("result.loss!=1", false),
        ] {
            let filter: ResultFilter = text.parse().unwrap();
            assert_eq!(filter.matches_value(&result, None), expected, "{text}");
        }
        for text in [
            "",
            "auc>1",
            "result.auc",
            "result.>1",
            "result.auc>",
            "result.auc=>1",
        ] {
            assert!(text.parse::<ResultFilter>().is_err(), "{text}");
        }
    }
}
