//! What jobs say about their own work: progress, summary, and filters on their results.

mod comparable;
pub mod fields;
pub mod unread;

use std::borrow::Cow;
use std::cmp::Ordering;
use std::str::FromStr;

use serde::{Deserialize, Serialize};
use serde_json::Value;
use utoipa::ToSchema;

use self::comparable::{Comparable, without_list};
use self::fields::Fields;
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

/// Conditions on fields that must all hold: `result.auc>0.9,row.model=forest`.
#[derive(Clone, PartialEq, Debug)]
pub struct ResultFilter(Vec<Condition>);

#[derive(Clone, PartialEq, Debug)]
struct Condition {
    /// The name of a field.
    name: String,
    accepted: &'static [Option<Ordering>],
    operand: String,
    is_quoted: bool,
}

impl ResultFilter {
    /// The fields that it compares. Those of a row need [`Job::fields`].
    pub fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|condition| condition.name.as_str())
    }

    /// True if the job has all the fields, and they satisfy the conditions.
    pub fn matches(&self, job: &Job) -> bool {
        self.holds(&fields_of(job)) == Some(true)
    }

    /// True if only a part of the result that could not be read would tell whether it matches.
    pub fn is_undecided(&self, job: &Job) -> bool {
        unread::is_incomplete(job) && self.holds(&fields_of(job)).is_none()
    }

    /// `None` if a field is missing, and the others satisfy their conditions.
    fn holds(&self, fields: &Fields) -> Option<bool> {
        let mut holds = Some(true);
        for condition in &self.0 {
            match fields.get(&condition.name) {
                Some(field) if condition.accepted.contains(&condition.compare(field)) => {}
                Some(_) => return Some(false),
                None => holds = None,
            }
        }
        holds
    }
}

impl Condition {
    fn is_equality(&self) -> bool {
        self.accepted == [Some(Ordering::Equal)] || self.accepted.contains(&None)
    }

    /// Refuses what would count as a text, but is probably meant as something else.
    fn check_operand(&self) -> Result<(), String> {
        let operand = &self.operand;
        let is_number = matches!(Comparable::of_text(operand), Comparable::Number(_));
        let is_of_time = |sign: char| sign.is_ascii_digit() || "-:.+TZ ".contains(sign);
        let remedy = if self.is_quoted {
            return Ok(());
        } else if operand.contains(['<', '>', '=']) {
            "has a second operator: separate conditions with a comma"
        } else if operand.starts_with('\'') {
            "has single quotes: leave them out"
        } else if !self.is_equality() && !is_number && !operand.chars().all(is_of_time) {
            "is neither a number nor a date: correct it"
        } else {
            return Ok(());
        };
        Err(format!(
            "`{operand:.40}` {remedy}, or put a text into double quotes"
        ))
    }

    /// Compares two numbers by value, and two texts by their characters. `None` for other pairs,
    /// which are only unequal.
    fn compare(&self, field: &Value) -> Option<Ordering> {
        let field = without_list(field);
        if field.is_null() {
            return (self.operand == "null").then_some(Ordering::Equal);
        }
        if let Some(text) = field
            .as_str()
            .filter(|_| self.is_quoted && self.is_equality())
        {
            // The versions "3.1" and "3.10" are the same number.
            return (text == self.operand).then_some(Ordering::Equal);
        }
        let field = Comparable::of(field);
        let operand = Comparable::of_text(&self.operand);
        field
            .partial_cmp(&operand)
            .filter(|_| field.kind() == operand.kind())
    }
}

fn fields_of(job: &Job) -> Cow<'_, Fields> {
    match &job.fields {
        Some(fields) => Cow::Borrowed(fields),
        None => Cow::Owned(fields::collect(std::iter::empty(), job.result.as_ref())),
    }
}

impl FromStr for ResultFilter {
    type Err = String;

    fn from_str(text: &str) -> Result<ResultFilter, String> {
        if text.split(',').count() > CONDITIONS_MAX {
            return Err(format!("more than {CONDITIONS_MAX} conditions"));
        }
        let conditions = text.split(',').map(|text| {
            let invalid = || {
                format!(
                    "`{text:.40}` is not a condition such as 'result.auc>0.9': begin with result. \
                     or row., and put it in quotes for the shell"
                )
            };
            let condition = parse_condition(text).ok_or_else(invalid)?;
            condition.check_operand()?;
            Ok(condition)
        });
        conditions.collect::<Result<_, _>>().map(ResultFilter)
    }
}

fn parse_condition(text: &str) -> Option<Condition> {
    let (name, rest) = text.split_at(text.find(['<', '>', '=', '!'])?);
    let name = name.trim();
    let (operand, accepted) = OPERATORS
        .into_iter()
        .find_map(|(operator, accepted)| Some((rest.strip_prefix(operator)?.trim(), accepted)))?;
    let is_valid =
        fields::is_field(name) && !operand.is_empty() && !operand.starts_with(['<', '>', '=']);
    is_valid.then(|| Condition {
        name: name.into(),
        accepted,
        operand: operand.trim_matches('"').into(),
        is_quoted: operand.starts_with('"') && operand.matches('"').count() <= 2,
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn holds(condition: &str, result: &Value) -> Option<bool> {
        let filter: ResultFilter = condition.parse().unwrap();
        filter.holds(&fields::collect(std::iter::empty(), Some(result)))
    }

    #[test]
    fn filter_compares_numbers_by_value_and_requires_the_field() {
        let result = json!({
            "auc": 0.93, "n": 10, "ok": true, "model": {"name": "rf"}, "mAP@0.5": 0.4,
        });
        for (text, expected) in [
            ("result.auc>0.9", Some(true)),
            ("result.auc >= 0.93, result.n<=1e1", Some(true)),
            ("result.auc>0.9,result.n<9", Some(false)),
            ("result.n==10.0", Some(true)),
            ("result.n>\"many\"", Some(false)),
            ("result.model.name!=\"a=b\"", Some(true)),
            ("result.model.name=rf", Some(true)),
            ("result.model.name!=\"rf\"", Some(false)),
            ("result.mAP@0.5>0.2", Some(true)),
            ("result.ok=true", Some(true)),
            ("result.ok!=false", Some(true)),
            ("result.loss!=1", None),
            ("result.loss!=1,result.n<9", Some(false)),
        ] {
            assert_eq!(holds(text, &result), expected, "{text}");
        }
        for text in [
            "",
            "auc>1",
            "result.auc",
            "result.>1",
            "row.=1",
            "result.auc>",
            "result.auc=>1",
            "result.auc>0.7 and result.auc<0.8",
            "row.a=\"x\" && row.b=\"y\"",
            "result.auc>75%",
            "result.auc>row.lr",
            "result.auc>NaN",
            "row.opt='adam'",
        ] {
            assert!(text.parse::<ResultFilter>().is_err(), "{text}");
        }
    }

    #[test]
    fn text_is_never_above_or_below_a_number() {
        for (value, operand, expected) in [
            (json!("NA"), "0.9", "!="),
            (json!("NaN"), "0.9", "!="),
            (json!("Infinity"), "0.9", "> !="),
            (json!("-Inf"), "0.9", "< !="),
            (json!("12e4567"), "0.9", "!="),
            (json!(""), "0.9", "!="),
            (json!(null), "0.9", "!="),
            (json!(true), "0.9", "!="),
            (json!([1, 2]), "0.9", "!="),
            (json!("5"), "NA", "!="),
            (json!("NA"), "NA", "="),
            (json!(null), "null", "="),
            (json!("1e-05"), "0.05", "< !="),
            (json!(" 10"), "9", "> !="),
            (json!([10.5]), "9.5", "> !="),
            (json!(["rf"]), "rf", "="),
            (json!(-0.0), "0", "="),
            (json!("2027-01-05"), "2026-12-31", "> !="),
            (json!(u64::MAX), "18446744073709551614", "> !="),
            (json!("3.10"), "3.1", "="),
            (json!("3.10"), "\"3.1\"", "!="),
        ] {
            let result = json!({"x": value});
            let operators = ["<", "=", ">", "!="].into_iter().filter(|operator| {
                let is_bare_word = operand.starts_with(char::is_alphabetic);
                let quote = if is_bare_word && !operator.ends_with('=') {
                    "\""
                } else {
                    ""
                };
                holds(
                    &format!("result.x{operator}{quote}{operand}{quote}"),
                    &result,
                ) == Some(true)
            });
            let operators = Vec::from_iter(operators).join(" ");
            assert_eq!(operators, expected, "{result} and {operand}");
        }
    }
}
