//! Merges the options that give an array its indices, rows or entries.

use api_types::files::sheet::{SheetFormat, SheetKind, SheetOptions};
use serde_json::Value;

use super::JobOptions;
use crate::client::EntriesFormat;
use crate::declaration::{Declaration, Merge, Merged, option};
use crate::job::directive;
use crate::usage_error::UsageError;

const FIELDS_WITH_PATHS: [&str; 4] = ["inputs", "outputs", "results_of", "uploads"];

pub(super) fn merge_array(merge: &mut Merge<'_>) -> Merged {
    let mut indices = merge.typed.to_string_lossy().into_owned();
    let old = merge.object["array"].as_str().unwrap_or_default();
    if indices.contains('%') {
        merge.remove("max_running");
    } else if let Some(limit) = old.find('%') {
        indices.push_str(&old[limit..]);
    }
    merge.remove("only_tasks");
    merge.set(indices)
}

/// An option that only [`merge_rows`] reads.
pub(super) const fn sheet_option(
    name: &'static str,
    kind: crate::declaration::Kind,
) -> Declaration {
    option(name, "rows", kind)
        .written(|_| Vec::new())
        .merged(|merge| {
            let error = UsageError::new(format!("--{} needs --each-row", merge.option.name));
            merge
                .has("each-row")
                .then_some(())
                .ok_or(error.hint("give both on the same line"))
        })
}

pub(super) fn merge_rows(merge: &mut Merge<'_>) -> Merged {
    let options = SheetOptions {
        expected: Some(declared_columns(merge.object).join(",")),
        ..sheet_options(|name| merge.typed_for(name))
    };
    remove_entries(merge);
    let sheet = merge.client.sheet(&merge.file(), &options)?;
    merge.object["columns"] = sheet.columns.into();
    merge.set(sheet.rows)
}

/// The columns of a job's old sheet, and those that its paths name as `{row.COLUMN}`.
pub fn declared_columns(job: &Value) -> Vec<String> {
    let old = job["columns"].as_array().into_iter().flatten();
    let mut columns = Vec::from_iter(old.filter_map(Value::as_str).map(String::from));
    let mut options = Vec::from(FIELDS_WITH_PATHS.map(|it| job[it].to_string()));
    // Later `#GO` lines are not merged yet.
    let lines = directive::parse(job["script"].as_str().unwrap_or_default());
    options.extend(lines.into_iter().flatten().flat_map(|line| line.words));
    for rest in options.iter().flat_map(|text| text.split("{row.").skip(1)) {
        columns.extend(rest.split_once('}').map(|(column, _)| column.to_owned()));
    }
    columns
}

fn sheet_options(typed: impl Fn(&str) -> Option<String>) -> SheetOptions {
    SheetOptions {
        name: None,
        worksheet: typed("worksheet"),
        header_row: typed("header-row").and_then(|row| row.parse().ok()),
        separator: typed("separator"),
        keep: typed("sheet-keep"),
        expected: None,
    }
}

impl JobOptions {
    /// How they read a file with rows or entries, if they name one.
    pub fn sheet_format(&self) -> Option<SheetFormat> {
        let kind = if self.has("each-row") {
            return Some(SheetFormat::table(sheet_options(|name| self.typed(name))));
        } else if self.has("each-line") {
            SheetKind::Lines
        } else if self.has("from-json") {
            SheetKind::Json
        } else {
            return None;
        };
        Some(SheetFormat {
            kind,
            ..SheetFormat::default()
        })
    }
}

pub(super) fn merge_entries(merge: &mut Merge<'_>, format: EntriesFormat) -> Merged {
    remove_entries(merge);
    merge.set(merge.client.entries(&merge.file(), format)?)
}

fn remove_entries(merge: &mut Merge<'_>) {
    let fields = ["entries", "columns", "rows", "entries_upload"];
    let has_entries = fields.iter().any(|field| !merge.object[field].is_null());
    let indices = merge.object["only_tasks"]
        .as_str()
        .or(merge.object["array"].as_str());
    if let Some(indices) = indices.filter(|_| has_entries && !merge.has("array")) {
        merge.client.warn(&format!(
            "the indices {indices:.40} of the old list apply to the new one: --array changes them"
        ));
    }
    for field in fields {
        merge.remove(field);
    }
}
