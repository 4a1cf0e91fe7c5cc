//! The fields of a task, and the order of tasks by one of them.
//!
//! `row.lr` is a column of the task's row, and `result.model.depth` a value in its result. Heads
//! and `goctl` sort with the same [`Order`].

use std::cmp::Ordering;
use std::collections::{BTreeMap, BTreeSet};
use std::str::FromStr;

use serde_json::Value;

use super::comparable::Comparable;
use super::unread;
use crate::jobs::{Job, JobState};

/// Begins the name of a column of the row.
pub const ROW_PREFIX: &str = "row.";
/// Begins the name of a value in the result.
pub const RESULT_PREFIX: &str = "result.";
/// Tasks that are sorted at once.
pub const SORTED_TASKS_MAX: usize = 100_000;
/// Names of results that [`FieldNames`] collects. Each task can have its own.
pub const RESULT_NAMES_MAX: usize = 1_000;
/// Names that a message lists.
const LISTED_NAMES_MAX: usize = 40;

/// The values of a task by name. Those of its row are strings.
pub type Fields = BTreeMap<String, Value>;

/// What tasks are sorted by: `result.auc`, or in descending order `-result.auc`.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Order {
    /// The name of a field, `sample`, or `task` for the index.
    pub name: String,
    /// True if the highest value comes first.
    pub is_descending: bool,
}

/// What decides about the place of a task in a ranking.
#[derive(Clone, PartialEq, Debug)]
pub struct SortKey {
    /// True if it is ranked by a result, and has ended without success.
    has_failed: bool,
    value: Comparable,
}

/// The names of the fields that several tasks have.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct FieldNames {
    /// In the order of the sheet.
    rows: Vec<String>,
    results: BTreeSet<String>,
    is_truncated: bool,
    has_tasks: bool,
    has_unfinished: bool,
}

/// No task has a field.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct UnknownField {
    /// Names the field.
    pub message: String,
    /// Lists the fields that exist.
    pub hint: String,
    /// True if it is a result, and a task has not finished.
    pub may_appear: bool,
}

/// True for `row.NAME` and `result.NAME`.
pub fn is_field(name: &str) -> bool {
    let rest = name.strip_prefix(ROW_PREFIX);
    let rest = rest.or(name.strip_prefix(RESULT_PREFIX));
    rest.is_some_and(|rest| !rest.is_empty())
}

/// The fields of a task with these columns and values in its row, and with this result.
pub fn collect<'a>(
    row: impl Iterator<Item = (&'a String, &'a str)>,
    result: Option<&Value>,
) -> Fields {
    let row = row.map(|(column, value)| (format!("{ROW_PREFIX}{column}"), value.into()));
    let mut fields = Fields::from_iter(row);
    if let Some(result) = result {
        add_nested(&mut fields, RESULT_PREFIX, result);
    }
    fields
}

/// The head has limited the depth of a result.
fn add_nested(fields: &mut Fields, prefix: &str, object: &Value) {
    for (name, value) in object.as_object().into_iter().flatten() {
        if value.is_object() {
            add_nested(fields, &format!("{prefix}{name}."), value);
        } else {
            // `{"a": {"b": 1}}` precedes `{"a.b": 2}`, and stays, as in a condition.
            let field = fields.entry(format!("{prefix}{name}"));
            field.or_insert_with(|| value.clone());
        }
    }
}

/// The value of a field in [`Job::fields`].
pub fn value<'a>(task: &'a Job, name: &str) -> Option<&'a Value> {
    task.fields.as_ref()?.get(name)
}

/// A value as a cell of a table. It can have control characters.
pub fn text(value: Option<&Value>) -> String {
    match value {
        None | Some(Value::Null) => String::new(),
        Some(Value::String(text)) => text.clone(),
        Some(value) => value.to_string(),
    }
}

/// True if a field has a number in some task, and a text in none.
pub fn is_numeric(tasks: &[Job], name: &str) -> bool {
    let values = tasks.iter().filter_map(|task| value(task, name));
    let values = values.map(Comparable::of);
    let mut present = values.filter(|one| *one != Comparable::Missing).peekable();
    present.peek().is_some() && present.all(|one| matches!(one, Comparable::Number(_)))
}

/// True for the names whose values come from the sheet: `sample` and `row.NAME`.
pub fn is_of_row(name: &str) -> bool {
    name == "sample" || name.starts_with(ROW_PREFIX)
}

impl Order {
    /// What this task is sorted by.
    pub fn key(&self, task: &Job) -> SortKey {
        let value = match self.name.as_str() {
            "task" => Comparable::of(&Value::from(task.task.unwrap_or(0))),
            "sample" => Comparable::of_text(task.entry.as_deref().unwrap_or_default()),
            name => value(task, name).map_or(Comparable::Missing, Comparable::of),
        };
        SortKey {
            has_failed: self.puts_last(task),
            value,
        }
    }

    /// True if the order is by a result, and the task has ended without success.
    pub fn puts_last(&self, task: &Job) -> bool {
        self.is_by_result() && task.state.is_finished() && task.state != JobState::Succeeded
    }

    /// True if the task may have written the value that it lacks, so that its place is unknown.
    pub fn is_undecided(&self, task: &Job) -> bool {
        self.is_by_result() && unread::is_incomplete(task) && value(task, &self.name).is_none()
    }

    /// True if the task has not finished, so that its result may still change the order.
    pub fn awaits(&self, task: &Job) -> bool {
        self.is_by_result() && !task.state.is_finished()
    }

    fn is_by_result(&self) -> bool {
        self.name.starts_with(RESULT_PREFIX)
    }

    /// In both directions, numbers come first, then texts, lists and missing values, and then the
    /// failed tasks in the same order. So neither `NA` nor a crashed task leads a ranking.
    pub fn compare(&self, one: &SortKey, other: &SortKey) -> Ordering {
        let group = |key: &SortKey| (key.has_failed, key.value.kind());
        if group(one) != group(other) {
            return group(one).cmp(&group(other));
        }
        // No value is NaN.
        let ascending = one.value.partial_cmp(&other.value);
        let ascending = ascending.unwrap_or(Ordering::Equal);
        if self.is_descending {
            ascending.reverse()
        } else {
            ascending
        }
    }
}

impl FromStr for Order {
    type Err = String;

    fn from_str(text: &str) -> Result<Order, String> {
        let name = text.strip_prefix('-').unwrap_or(text);
        if !is_field(name) && !matches!(name, "task" | "sample") {
            return Err(format!(
                "`{name:.40}` is not result.NAME, row.NAME, sample or task"
            ));
        }
        Ok(Order {
            name: name.into(),
            is_descending: text.starts_with('-'),
        })
    }
}

impl SortKey {
    /// The memory of its texts and lists.
    pub fn heap_bytes(&self) -> usize {
        self.value.heap_bytes()
    }
}

impl FieldNames {
    /// Adds names in their order, such as those of a page.
    pub fn add_names(&mut self, names: &[String]) {
        for name in names {
            if !name.starts_with(ROW_PREFIX) {
                self.add_result(name);
            } else if !self.rows.contains(name) {
                self.rows.push(name.clone());
            }
        }
    }

    /// Adds the names in the result of a task. It does not know the order of its columns.
    pub fn add_task(&mut self, task: &Job) {
        self.has_tasks = true;
        self.has_unfinished |= !task.state.is_finished();
        let names = task.fields.iter().flat_map(Fields::keys);
        for name in names.filter(|name| name.starts_with(RESULT_PREFIX)) {
            self.add_result(name);
        }
    }

    fn add_result(&mut self, name: &str) {
        if self.results.contains(name) {
            return;
        }
        if self.results.len() < RESULT_NAMES_MAX {
            self.results.insert(name.into());
        } else {
            self.is_truncated = true;
        }
    }

    /// The columns of the rows, and then the names of the results in alphabetical order.
    pub fn to_vec(&self) -> Vec<String> {
        self.rows.iter().chain(&self.results).cloned().collect()
    }

    /// True if names are left out.
    pub fn is_truncated(&self) -> bool {
        self.is_truncated
    }

    /// Says so if names are left out.
    pub fn warning(&self) -> Option<String> {
        self.is_truncated.then(|| {
            format!("the results have more than {RESULT_NAMES_MAX} names; the others are left out")
        })
    }

    /// `Some` if there are tasks, and none of them has this field.
    pub fn unknown(&self, name: &str) -> Option<UnknownField> {
        let is_result = name.starts_with(RESULT_PREFIX);
        let is_known = if is_result {
            self.is_truncated || self.results.contains(name)
        } else {
            !is_field(name) || self.rows.iter().any(|row| row == name)
        };
        if is_known || !self.has_tasks {
            return None;
        }
        let mut names = self.to_vec();
        // A long list is cut, so those of the same kind come first.
        names.sort_by_key(|other| other.starts_with(RESULT_PREFIX) != is_result);
        if names.len() > LISTED_NAMES_MAX {
            names.truncate(LISTED_NAMES_MAX);
            names.push("…".into());
        }
        let hint = if names.is_empty() {
            "they have no fields, which come from a sheet and from $GO_RESULT".into()
        } else {
            format!("their fields: {}", names.join(", "))
        };
        let may_appear = is_result && self.has_unfinished;
        let yet = if may_appear { " yet" } else { "" };
        Some(UnknownField {
            message: format!("none of these tasks has the field `{name:.80}`{yet}"),
            hint,
            may_appear,
        })
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn numbers_precede_texts_and_missing_values_in_both_directions() {
        let values = json!([
            null,
            "NaN",
            "10",
            9,
            "",
            "1e-3",
            "b",
            -2.5,
            [9.5],
            [10, 1],
            [9, 2]
        ]);
        let key = |value: Option<&Value>| SortKey {
            has_failed: false,
            value: Comparable::of(value.unwrap()),
        };
        for (order, expected) in [
            ("row.x", "-2.5|1e-3|9|[9.5]|10|NaN|b|[9,2]|[10,1]||"),
            ("-row.x", "10|[9.5]|9|1e-3|-2.5|b|NaN|[10,1]|[9,2]||"),
        ] {
            let order: Order = order.parse().unwrap();
            let mut sorted = Vec::from_iter(values.as_array().unwrap().iter().map(Some));
            sorted.sort_by(|one, other| order.compare(&key(*one), &key(*other)));
            let texts = Vec::from_iter(sorted.into_iter().map(text));
            assert_eq!(texts.join("|"), expected);
        }
        for invalid in ["", "-", "auc", "result.", "--result.auc"] {
            assert!(invalid.parse::<Order>().is_err(), "{invalid}");
        }
    }

    #[test]
    fn nested_results_are_named_as_in_conditions() {
        let result = json!({"a": {"b": 1, "c": [2]}, "a.b": 3, "p.value": 4});
        let column = String::from("lr");
        let fields = collect([(&column, "007")].into_iter(), Some(&result));
        let expected =
            json!({"row.lr": "007", "result.a.b": 1, "result.a.c": [2], "result.p.value": 4});
        assert_eq!(json!(fields), expected);
    }

    #[test]
    fn names_of_results_are_limited() {
        let mut names = FieldNames::default();
        let many = (0..=RESULT_NAMES_MAX).map(|number| format!("result.{number}"));
        names.add_names(&Vec::from_iter(many));
        assert_eq!(names.to_vec().len(), RESULT_NAMES_MAX);
        assert!(names.warning().is_some());
    }
}
