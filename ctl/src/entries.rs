//! Reads the entries of an array: `--each-row`, `--each-line` and `--from-json`.

use std::path::Path;
use std::sync::{Mutex, PoisonError};

use notation::job::EntriesFormat;
use notation::sheet::{self, Sheet, SheetOptions};
use serde_json::value::RawValue;

use crate::error::CliError;
use crate::limits::ENTRIES_BYTES_MAX;
use crate::output::{format, print_stderr};
use crate::text;

/// Reads a list like `--each-line`, whatever its lines look like.
const AS_SHEET: &str = "--each-row FILE --header-row 0 --separator none --sheet-keep headers";
const SIZE_HINT: &str = "put the file into a volume, and let each task of --array read its part";

/// The steps of a study or batch often have one sheet, which is then parsed once.
static LAST_SHEET: Mutex<Option<(SheetSource, Sheet)>> = Mutex::new(None);

/// The name, the options and the bytes of a sheet.
type SheetSource = (String, SheetOptions, Vec<u8>);

/// Reads the entries in a file.
///
/// # Errors
/// Returns a usage error if the file cannot be read, has another format, or has no entry.
pub fn read(path: &Path, format: EntriesFormat) -> Result<Vec<String>, CliError> {
    let option = format.option();
    let text = text::read_limited(path, ENTRIES_BYTES_MAX, SIZE_HINT, &mut std::io::stdin());
    let text = &text.map_err(|error| error.field(option))?;
    let entries = match format {
        EntriesFormat::Lines => {
            let entries = lines(text);
            check_lines(text, &entries).map_err(|mut error| {
                error.message = format!("{}: {}", text::display_name(path), error.message);
                error.field(option)
            })?;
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
    let sheet = parse_sheet(&name, bytes, options)?;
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

fn parse_sheet(name: &str, bytes: Vec<u8>, options: &SheetOptions) -> Result<Sheet, CliError> {
    let source = (name.to_owned(), options.clone(), bytes);
    let mut last = LAST_SHEET.lock().unwrap_or_else(PoisonError::into_inner);
    if let Some((_, sheet)) = last.as_ref().filter(|(known, _)| *known == source) {
        return Ok(sheet.clone());
    }
    let bytes_max = ENTRIES_BYTES_MAX.try_into().unwrap_or(usize::MAX);
    let sheet = sheet::read(name, &source.2, bytes_max, options)?;
    *last = Some((source, sheet.clone()));
    Ok(sheet)
}

/// The lines that are not blank, without the spaces at their ends. A tab may separate columns.
fn lines(text: &str) -> Vec<String> {
    let is_space = |character: char| {
        matches!(character, '\u{200b}' | '\u{feff}')
            || character.is_whitespace() && character != '\t'
    };
    let lines = text.split(['\n', '\r']);
    let lines = lines.map(|line| line.trim_matches(is_space));
    let lines = lines.filter(|line| !line.trim().is_empty());
    lines.map(str::to_owned).collect()
}

/// Refuses a file whose lines are not the entries that the user means.
fn check_lines(text: &str, entries: &[String]) -> Result<(), CliError> {
    if serde_json::from_str::<Vec<&RawValue>>(text).is_ok() {
        let hint = format!("use --from-json for a task for each element, or else {AS_SHEET}");
        return Err(CliError::usage("this is a JSON array").hint(hint));
    }
    if sheet::begins_with_header(entries) {
        let message = format!(
            "this is a table with a header, and `{:.40}` would be a task",
            format::sanitize(&entries[0])
        );
        let hint = format!("use --each-row; if that line is a task, use {AS_SHEET}");
        return Err(CliError::usage(message).hint(hint));
    }
    let is_split = |line: &str| line.trim().contains('\r');
    match text.lines().position(is_split) {
        Some(index) if text.contains('\n') => {
            let message = format!("line {} has a carriage return inside", index + 1);
            Err(CliError::usage(message).hint("remove it, or make it the end of a line"))
        }
        Some(_) | None => Ok(()),
    }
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
