//! Reads the entries of an array: `--each-line` and `--from-json`.

use std::path::Path;

use notation::job::EntriesFormat;
use serde_json::Value;

use crate::error::CliError;
use crate::limits::ENTRIES_BYTES_MAX;
use crate::text;

const SIZE_HINT: &str = "put the file into a volume, and let each task of --array read its part";

/// Reads the entries in a file.
///
/// # Errors
/// Returns a usage error if the file cannot be read, has another format, or has no entry.
pub fn read(path: &Path, format: EntriesFormat) -> Result<Vec<String>, CliError> {
    let option = format.option();
    let text = text::read_limited(path, ENTRIES_BYTES_MAX, SIZE_HINT, &mut std::io::stdin());
    let text = text.map_err(|error| error.field(option))?;
    let text = text.trim_start_matches('\u{feff}');
    let entries = match format {
        EntriesFormat::Lines => Ok(lines(text)),
        EntriesFormat::Json => json_elements(text),
    };
    let problem = match entries {
        Ok(entries) if !entries.is_empty() => return Ok(entries),
        Ok(_) => "has no entries".into(),
        Err(problem) => problem,
    };
    Err(CliError::usage(format!("{} {problem}", text::display_name(path))).field(option))
}

/// The lines that are not blank.
fn lines(text: &str) -> Vec<String> {
    let lines = text.split(['\n', '\r']);
    let lines = lines.filter(|line| !line.trim().is_empty());
    lines.map(str::to_owned).collect()
}

/// The elements of a JSON array: strings as they are, other values as JSON.
fn json_elements(text: &str) -> Result<Vec<String>, String> {
    let values: Vec<Value> =
        serde_json::from_str(text).map_err(|error| format!("is not a JSON array: {error}"))?;
    let entry = |value: &Value| {
        value
            .as_str()
            .map_or_else(|| value.to_string(), str::to_owned)
    };
    Ok(values.iter().map(entry).collect())
}
