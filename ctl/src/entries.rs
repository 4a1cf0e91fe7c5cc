//! Reads the entries of an array: `--each-row`, `--each-line` and `--from-json`.

use std::path::Path;

use notation::job::EntriesFormat;
use notation::sheet::{self, Sheet, SheetOptions};
use serde_json::value::RawValue;

use crate::error::CliError;
use crate::limits::ENTRIES_BYTES_MAX;
use crate::output::{format, print_stderr};
use crate::text;

/// What separates the columns of a table.
const SEPARATORS: [char; 3] = [',', ';', '\t'];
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
        EntriesFormat::Lines => {
            let entries = lines(text);
            for mistake in mistakes(path, text, &entries) {
                crate::output::warn_once(&format!("{}: {mistake}", text::display_name(path)));
            }
            Ok(entries)
        }
        EntriesFormat::Json => json_elements(text),
    };
    let problem = match entries {
        Ok(entries) if !entries.is_empty() => return Ok(entries),
        Ok(_) => "has no entries".into(),
        Err(problem) => problem,
    };
    Err(CliError::usage(format!("{} {problem}", text::display_name(path))).field(option))
}

/// Reads a sample sheet. Unless `quiet`, says what it has found and skipped.
///
/// # Errors
/// Returns a usage error if the file cannot be read, or is no valid sheet.
pub fn read_sheet(path: &Path, options: &SheetOptions, quiet: bool) -> Result<Sheet, CliError> {
    let bytes = text::read_bytes(path, ENTRIES_BYTES_MAX, SIZE_HINT, &mut std::io::stdin());
    let bytes = bytes.map_err(|error| error.field("--each-row"))?;
    let name = format::sanitize(&text::display_name(path));
    let sheet = sheet::read(
        &name,
        &bytes,
        ENTRIES_BYTES_MAX.try_into().unwrap_or(usize::MAX),
        options,
    )?;
    if !quiet {
        let count = notation::format::grouped(sheet.rows.len() as u64);
        let plural = if sheet.rows.len() == 1 { "" } else { "s" };
        print_stderr(&format!(
            "{name}: {count} row{plural} with ${}",
            sheet.columns.join(", $")
        ));
        for note in &sheet.notes {
            print_stderr(&format!("  {note}"));
        }
    }
    for warning in &sheet.warnings {
        crate::output::warn_once(&format!("{name}: {warning}"));
    }
    Ok(sheet)
}

/// The lines that are not blank.
fn lines(text: &str) -> Vec<String> {
    let lines = text.split(['\n', '\r']);
    let lines = lines.filter(|line| !line.trim().is_empty());
    lines.map(str::to_owned).collect()
}

/// What suggests that the lines of a file are not the entries that the user means.
fn mistakes(path: &Path, text: &str, entries: &[String]) -> Vec<String> {
    let mut mistakes = Vec::new();
    if json_elements(text).is_ok() {
        let hint = "use --from-json for a task for each element";
        mistakes.push(format!(
            "this is a JSON array, but each of its lines becomes a task: {hint}"
        ));
    } else if has_header(path, entries) {
        mistakes.push(format!(
            "this looks like a table with a header, but each of its {} lines becomes a task, also \
             `{:.40}`: use --each-row, which passes the columns as variables",
            entries.len(),
            entries[0]
        ));
    }
    let is_space = |character: char| {
        matches!(character, '\u{200b}' | '\u{feff}')
            || character.is_whitespace() && !matches!(character, '\t' | '\r')
    };
    let is_padded = |line: &str| !line.trim().is_empty() && line.trim_matches(is_space) != line;
    if let Some(index) = text.lines().position(is_padded) {
        let line = index + 1;
        mistakes.push(format!(
            "line {line} begins or ends with a space, which is part of its entry"
        ));
    }
    let is_split = |line: &str| line.trim().contains('\r');
    if let Some(index) = text
        .lines()
        .position(is_split)
        .filter(|_| text.contains('\n'))
    {
        mistakes.push(format!(
            "line {} has a carriage return inside, which splits it",
            index + 1
        ));
    }
    mistakes
}

/// True if the first line has names of columns: words that differ from those below them.
fn has_header(path: &Path, lines: &[String]) -> bool {
    let [first, second, ..] = lines else {
        return false;
    };
    let extension = path.extension().unwrap_or_default().to_ascii_lowercase();
    let has_columns = SEPARATORS
        .iter()
        .any(|&separator| first.contains(separator) && second.contains(separator));
    let is_name = |cell: &str| {
        let cell = cell.trim_matches(['"', ' ', '#']);
        cell.is_empty() || cell.starts_with(char::is_alphabetic) && !cell.contains('/')
    };
    let mut pairs = first.split(SEPARATORS).zip(second.split(SEPARATORS));
    (has_columns || extension == "csv" || extension == "tsv")
        && first.split(SEPARATORS).all(is_name)
        && pairs.all(|(name, value)| name.is_empty() || name != value)
}

/// The elements of a JSON array, or the values of JSON Lines:
/// strings as they are, other values as their own text, because
/// parsing would round numbers and sort keys.
fn json_elements(text: &str) -> Result<Vec<String>, String> {
    let values = serde_json::Deserializer::from_str(text).into_iter();
    let values: Result<Vec<&RawValue>, _> = values.collect();
    let values = match values.map_err(|error| format!("is not a JSON array: {error}"))? {
        lines if lines.len() > 1 => lines,
        _ => serde_json::from_str(text).map_err(|error| format!("is not a JSON array: {error}"))?,
    };
    let entry = |(index, value): (usize, &RawValue)| match value.get() {
        string if string.starts_with('"') => serde_json::from_str(string)
            .map_err(|error| format!("has an invalid string as element {index}: {error}")),
        other => Ok(compact(other)),
    };
    values.into_iter().enumerate().map(entry).collect()
}

/// Removes the white space between the tokens of valid JSON.
fn compact(json: &str) -> String {
    let mut in_string = false;
    let mut is_escaped = false;
    let is_kept = |character: &char| {
        in_string ^= *character == '"' && !is_escaped;
        is_escaped = *character == '\\' && !is_escaped;
        in_string || !character.is_ascii_whitespace()
    };
    json.chars().filter(is_kept).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn json_elements_keep_their_numbers_and_the_order_of_their_keys() {
        let text = r#"[{"v": 1.10, "seed": 243799254704924441050048792905230269161},
            0.9611757480989835, "a \"b", ["c \" d\\", "e f", 1E400]]"#;
        let expected = [
            r#"{"v":1.10,"seed":243799254704924441050048792905230269161}"#,
            "0.9611757480989835",
            r#"a "b"#,
            r#"["c \" d\\","e f",1E400]"#,
        ];
        assert_eq!(json_elements(text), Ok(expected.map(String::from).into()));
    }
}
