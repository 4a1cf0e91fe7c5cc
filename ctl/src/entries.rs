//! Reads the entries of an array: `--each-line` and `--from-json`.

use std::path::Path;

use serde_json::Value;

use crate::error::CliError;
use crate::limits::ENTRIES_BYTES_MAX;
use crate::text;

const SIZE_HINT: &str = "put the file into a volume, and let each task of --array read its part";

/// Returns the lines of a file that are not blank.
///
/// # Errors
/// Returns a usage error if the file cannot be read or has no such line.
pub fn lines(path: &Path) -> Result<Vec<String>, CliError> {
    read(path, "--each-line", |text| {
        let lines = text
            .split(['\n', '\r'])
            .filter(|line| !line.trim().is_empty());
        Ok(lines.map(str::to_owned).collect())
    })
}

/// Returns the elements of a JSON array: strings as they are, other values as JSON.
///
/// # Errors
/// Returns a usage error if the file cannot be read or is not an array with an element.
pub fn json_elements(path: &Path) -> Result<Vec<String>, CliError> {
    read(path, "--from-json", |text| {
        let values: Vec<Value> =
            serde_json::from_str(text).map_err(|error| format!("is not a JSON array: {error}"))?;
        let entry = |value: &Value| {
            value
                .as_str()
                .map_or_else(|| value.to_string(), str::to_owned)
        };
        Ok(values.iter().map(entry).collect())
    })
}

fn read(
    path: &Path,
    option: &str,
    parse: impl Fn(&str) -> Result<Vec<String>, String>,
) -> Result<Vec<String>, CliError> {
    let text = text::read_limited(path, ENTRIES_BYTES_MAX, SIZE_HINT, &mut std::io::stdin());
    let text = text.map_err(|error| error.field(option))?;
    let problem = match parse(text.trim_start_matches('\u{feff}')) {
        Ok(entries) if !entries.is_empty() => return Ok(entries),
        Ok(_) => "has no entries".into(),
        Err(problem) => problem,
    };
    Err(CliError::usage(format!("{} {problem}", text::display_name(path))).field(option))
}
