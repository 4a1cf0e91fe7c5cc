//! Reads the result files of a finished attempt. The job controls them, so they may be anything.

mod repair;

use std::collections::BTreeMap;
use std::io::Read;
use std::path::Path;

use agent_core::attempt_dir::AttemptDir;
use agent_core::error_chain::error_chain;
use agent_core::runtime_error::first_line;
use model::Bytes;
use model::files::results::{
    ERROR_FILE, RESULT_FILE, Results, SUMMARY_FILE, UNREAD_NAME, is_within_limits,
};
use model::limits::{RESULT_BYTES_MAX, RESULT_DEPTH_MAX, RESULT_FILE_BYTES_MAX};
use runtime::attempt_meta::AttemptMeta;
use safepath::Root;
use serde_json::value::RawValue;
use serde_json::{Map, Value};

/// The content of the result files.
#[derive(Default)]
pub(crate) struct ResultFiles {
    /// The part that is replicated.
    pub(crate) results: Results,
    /// The first line of `$GO_ERROR`.
    pub(crate) error: Option<String>,
    /// Why `$GO_RESULT` is not or not completely in the results.
    pub(crate) warning: Option<String>,
}

impl ResultFiles {
    fn ignore_result(&mut self, cause: &str) {
        self.results.json = format!("{{{}}}", unread_field("all fields"));
        self.warning = Some(format!("$GO_RESULT is ignored: {cause}"));
    }
}

/// Reads the result files with the user's permissions. Blocks.
pub(crate) fn read(attempt_dir: &AttemptDir, meta: &AttemptMeta) -> ResultFiles {
    let work = attempt_dir.work();
    let mut files = ResultFiles::default();
    // Most jobs write none, and each read as the user needs another thread.
    let exists = |name: &str| work.join(name).symlink_metadata().is_ok();
    if ![SUMMARY_FILE, ERROR_FILE, RESULT_FILE]
        .into_iter()
        .any(exists)
    {
        return files;
    }
    let Ok(root) = meta.ids().and_then(|ids| Root::open(&work, ids)) else {
        if exists(RESULT_FILE) {
            files.ignore_result("cannot open the working directory");
        }
        return files;
    };
    let read = |name: &str| exists(name).then(|| read_start(&root, name));
    let content = |name| read(name)?.ok().filter(|bytes| !bytes.is_empty());
    files.results.has_summary = content(SUMMARY_FILE).is_some();
    files.error = content(ERROR_FILE).map(|bytes| first_line(&String::from_utf8_lossy(&bytes)));
    match read(RESULT_FILE).map(|bytes| parse(&bytes?)) {
        Some(Ok(fields)) => (files.results.json, files.warning) = shortest_fields(fields),
        Some(Err(cause)) => files.ignore_result(&cause),
        None => {}
    }
    files
}

/// Reads a regular file up to one byte more than the limit.
fn read_start(root: &Root, name: &str) -> Result<Vec<u8>, String> {
    let opened = root.open_file(Path::new(name));
    let file = opened.map_err(|error| error_chain(&error))?.file;
    let mut bytes = Vec::new();
    let read = file.take(RESULT_FILE_BYTES_MAX + 1).read_to_end(&mut bytes);
    read.map(|_| bytes).map_err(|error| error.to_string())
}

fn parse(bytes: &[u8]) -> Result<Map<String, Value>, String> {
    if bytes.len() as u64 > RESULT_FILE_BYTES_MAX {
        return Err(format!("more than {}", Bytes(RESULT_FILE_BYTES_MAX)));
    }
    if bytes.trim_ascii().is_empty() {
        return Err("the file is empty".into());
    }
    let text = model::encoding::decode(bytes).text;
    let json = repair::to_json(&text);
    // The first pass limits the depth.
    let parsed = serde_json::from_str::<Value>(&json);
    let parsed = parsed.and_then(|_| exact_value(serde_json::from_str(&json)?));
    let mut value = parsed.map_err(|error| format!("invalid JSON: {error}"))?;
    // R and pandas write a table with one row as a list with one object.
    if let Some([only]) = value.as_array_mut().map(Vec::as_mut_slice) {
        value = only.take();
    }
    let Value::Object(fields) = value else {
        return Err("not a JSON object".into());
    };
    Ok(fields)
}

/// Parses JSON. An integer of more than 64 bits becomes a string, because it would be rounded.
fn exact_value(json: &RawValue) -> serde_json::Result<Value> {
    let text = json.get();
    if text.starts_with('[') {
        let items: Vec<&RawValue> = serde_json::from_str(text)?;
        return items.into_iter().map(exact_value).collect();
    }
    if text.starts_with('{') {
        let fields: BTreeMap<String, &RawValue> = serde_json::from_str(text)?;
        return fields
            .into_iter()
            .map(|(name, json)| Ok((name, exact_value(json)?)))
            .collect();
    }
    let value: Value = serde_json::from_str(text)?;
    let is_rounded = value.is_f64() && !text.contains(['.', 'e', 'E']) && text != "-0";
    Ok(if is_rounded { text.into() } else { value })
}

/// Encodes as many fields as the limits allow, the shortest first. Warns if some are left out.
fn shortest_fields(fields: Map<String, Value>) -> (String, Option<String>) {
    let count = fields.len();
    let encode = |(name, value)| format!("{}:{value}", Value::String(name));
    let mut fields: Vec<String> = fields.into_iter().map(encode).collect();
    fields.sort_by_key(String::len);
    let whole = format!("{{{}}}", fields.join(","));
    if is_within_limits(&whole) {
        return (whole, None);
    }
    let marker = |omitted: usize| unread_field(&format!("{omitted} of {count} fields"));
    let mut bytes = "{}".len() + marker(count).len();
    fields.retain(|field| is_within_limits(&format!("{{{field}}}")));
    fields.retain(|field| {
        bytes += field.len() + ",".len();
        bytes <= RESULT_BYTES_MAX
    });
    let omitted = count - fields.len();
    let warning = format!(
        "{omitted} of {count} fields of $GO_RESULT are only in work/{RESULT_FILE}: more than \
         {RESULT_BYTES_MAX} bytes or {RESULT_DEPTH_MAX} levels"
    );
    fields.push(marker(omitted));
    (format!("{{{}}}", fields.join(",")), Some(warning))
}

fn unread_field(what: &str) -> String {
    format!(r#""{UNREAD_NAME}":"{what}""#)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn long_and_deep_fields_are_left_out() {
        let (long, deep) = ("x".repeat(3_000), "[".repeat(20) + &"]".repeat(20));
        let text = format!(r#"{{"a": "{long}", "deep": {deep}, "auc": 0.9, "\"": "{deep}"}}"#);
        let (json, warning) = shortest_fields(parse(text.as_bytes()).unwrap());
        let expected = format!(r#"{{"auc":0.9,"\"":"{deep}","go_unread":"2 of 4 fields"}}"#);
        assert_eq!(json, expected);
        assert!(warning.unwrap().starts_with("2 of 4 fields"));

        let many = (0..1_000).map(|number| (number.to_string(), Value::Null));
        let (json, _) = shortest_fields(many.collect());
        assert!(is_within_limits(&json) && json.len() > RESULT_BYTES_MAX - 20);
    }

    #[test]
    fn value_that_is_no_json_costs_at_most_its_field() {
        for (written, expected) in [
            ("NaN", json!(null)),
            ("-nan", json!(null)),
            ("", json!(null)),
            ("-Infinity", json!("-Infinity")),
            ("1e999", json!("1e999")),
            ("NA", json!("NA")),
            (".90", json!(0.9)),
            ("-.5", json!(-0.5)),
            ("5.", json!(5.0)),
            ("007", json!("007")),
            ("[NaN, 1,]", json!([null, 1])),
            (r#"{"a": 1,}"#, json!({"a": 1})),
            (r#""NaN \" .5, }\\""#, json!("NaN \" .5, }\\")),
        ] {
            let text = format!(r#"{{"x": {written}, "auc": 0.9}}"#);
            let fields = Value::Object(parse(text.as_bytes()).unwrap());
            assert_eq!(fields, json!({"x": expected, "auc": 0.9}), "{text}");
        }
        for text in [
            r#"[{"auc": 0.9}]"#,
            "{auc: 0.9}",
            "\u{feff}{\"auc\": 0.9,\n}",
        ] {
            let fields = Value::Object(parse(text.as_bytes()).unwrap());
            assert_eq!(fields, json!({"auc": 0.9}), "{text}");
        }
    }

    #[test]
    fn doubtful_file_is_not_read() {
        for text in [
            "",
            "0.9",
            r#"{"auc": 0,9}"#,
            r#"{"auc": 1 000}"#,
            r#"{"auc": 0.9"#,
            "{'auc': 0.9}",
            r#"{"auc": 0.8}{"auc": 0.9}"#,
            r#"[{"auc": 0.8}, {"auc": 0.9}]"#,
        ] {
            assert!(parse(text.as_bytes()).is_err(), "{text}");
        }
    }
}
