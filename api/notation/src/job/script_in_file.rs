//! Refuses a job file whose script has option lines that its keys do not repeat.
//!
//! Only the keys of a job file apply. A file that was exported from a job has both.

use std::collections::BTreeSet;
use std::path::Path;

use api_types::jobs::request::JobRequest;
use jiff::tz::TimeZone;
use serde_json::{Value, json};

use super::options::JobOptions;
use super::{Client, EntriesFormat, check_lines, parse_directives};
use crate::declaration::Declaration;
use crate::usage_error::UsageError;

const ORIGIN: &str = "the script of the job file";
/// The options that a submission resolves, by their field, with the fields that can result.
const RESOLVED: [(&str, &[&str]); 5] = [
    ("rows", &["rows", "entries", "entries_upload"]),
    ("entries", &["entries", "entries_upload"]),
    ("begin_at", &["begin_at", "begin_delay_seconds"]),
    ("uploads", &["uploads"]),
    ("results_of", &["results_of"]),
];

/// Stands for the computer from which a job was submitted. Only the names of its variables matter.
struct Submitter;

pub(super) fn check(request: &JobRequest, typed: &JobOptions) -> Result<(), UsageError> {
    // The front end of another scheduler has read the lines that were meant for it.
    let (Some(script), None) = (&request.script, &request.compat) else {
        return Ok(());
    };
    let lines = parse_directives(ORIGIN, script)?;
    check_lines(ORIGIN, script)?;
    for line in &lines {
        for option in line.options() {
            if typed.touches(option.path) || is_repeated(option, line, request)? {
                continue;
            }
            let message = format!("{ORIGIN}: the line with --{} would be ignored", option.name);
            let hint = format!(
                "put its value into `{}`, or begin the line with ##; --no-directives ignores all \
                 such lines",
                option.path
            );
            return Err(UsageError::new(message).field("#GO").hint(hint));
        }
    }
    Ok(())
}

/// True if the request has a value for an option, or one for each item of a repeatable option.
fn is_repeated(
    option: &Declaration,
    line: &JobOptions,
    request: &JobRequest,
) -> Result<bool, UsageError> {
    let given = json!(request);
    let unset = json!(JobRequest::default());
    let is_set = |field: &str| given[field] != unset[field];
    if let Some((_, fields)) = RESOLVED.iter().find(|(field, _)| *field == option.path) {
        return Ok(fields.iter().any(|field| is_set(field)));
    }
    let mut merged = given.clone();
    line.merge_key(option.path, &mut merged, &Submitter)?;
    if option.is_repeatable {
        return Ok(item_count(&merged[option.path]) <= item_count(&given[option.path]));
    }
    Ok(is_set(option.path)
        || is_default(option.path, &merged[option.path])
        || serde_json::from_value::<JobRequest>(merged)? == *request)
}

/// True for a value that an exported job leaves out, as that of `--gpus 0`.
fn is_default(field: &str, value: &Value) -> bool {
    match field {
        "nodes" => *value == 1,
        "retry" => value.is_null(),
        _ => *value == 0 || *value == json!([]),
    }
}

fn item_count(value: &Value) -> usize {
    match value {
        Value::Array(items) => BTreeSet::from_iter(items.iter().map(as_stored)).len(),
        Value::Object(items) => items.len(),
        other => usize::from(!other.is_null()),
    }
}

/// The cluster stores the path `./out/` as `out`.
fn as_stored(item: &Value) -> String {
    match item.as_str() {
        Some(".") => String::new(),
        Some(path) => path.trim_start_matches("./").trim_end_matches('/').into(),
        None => item.to_string(),
    }
}

impl Client for Submitter {
    fn variable(&self, _name: &str) -> Result<String, UsageError> {
        Ok(String::new())
    }

    fn entries(&self, _: &Path, _: EntriesFormat) -> Result<Vec<String>, UsageError> {
        Ok(Vec::new())
    }

    fn time_zone(&self) -> Result<TimeZone, UsageError> {
        Ok(TimeZone::UTC)
    }
}
