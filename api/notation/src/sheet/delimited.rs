//! Reads CSV and TSV, and finds their encoding and separator.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use encoding_rs::{Encoding, UTF_16BE, UTF_16LE, WINDOWS_1252};

use super::{Budget, Grid, PROBE_ROWS_MAX, Row, SAVE_AS, trim};
use crate::usage_error::UsageError;

const SEPARATORS: [u8; 4] = *b"\t,;|";

pub(super) fn read(bytes: &[u8], budget: &mut Budget) -> Result<Grid, UsageError> {
    let mut grid = Grid::default();
    let mut text = decode(bytes, &mut grid)?;
    // Python on Windows writes the first of these, unless a file is opened with `newline=""`.
    for line_end in ["\r\r\n", "\r\n", "\r"] {
        if text.contains(line_end) {
            text = text.replace(line_end, "\n").into();
        }
    }
    let text = text
        .trim_start_matches('\u{feff}')
        .trim_end_matches('\u{1a}');
    let (first, rest) = text.split_once('\n').unwrap_or((text, ""));
    let (separator, text, lines_before) = match first.trim_matches('"').as_bytes() {
        [
            b's' | b'S',
            b'e' | b'E',
            b'p' | b'P',
            b'=',
            separator @ ..128,
            ..,
        ] => (*separator, rest, 1),
        [b'{', ..] | [b'['] | [b'[', b'{' | b'"', ..] => {
            return Err(grid.invalid(1, "looks like JSON", "use --from-json, or save it as CSV"));
        }
        _ => (find_separator(text)?, text, 0),
    };
    let mut reader = reader(text, separator);
    let mut record = csv::StringRecord::new();
    let offset = |position: u64| usize::try_from(position).unwrap_or_default();
    loop {
        let start = reader.position().clone();
        let has_record = reader.read_record(&mut record);
        if !has_record.map_err(|error| UsageError::new(error.to_string()).hint(SAVE_AS))? {
            return Ok(grid);
        }
        let range = offset(start.byte())..offset(reader.position().byte());
        let source = text.get(range).unwrap_or_default();
        let empty_lines = source.len() - source.trim_start_matches('\n').len();
        let number = lines_before + offset(start.line()) + empty_lines;
        if !has_closed_quotes(&record, source) {
            let remedy = "close it; write a quote inside a quoted value as \"\"";
            return Err(grid.invalid(
                number,
                "has a quote that is not closed at the end of its value",
                remedy,
            ));
        }
        if record.iter().any(|field| !trim(field).is_empty()) {
            budget.charge(record.len() + 1, record.as_slice().len())?;
            let cells = record.iter().map(value).collect();
            grid.rows.push(Row { number, cells });
        }
    }
}

fn decode<'a>(bytes: &'a [u8], grid: &mut Grid) -> Result<Cow<'a, str>, UsageError> {
    let (encoding, mark) = Encoding::for_bom(bytes).unwrap_or(match bytes {
        [1..=255, 0, _, 0, ..] => (UTF_16LE, 0),
        [0, 1..=255, 0, ..] => (UTF_16BE, 0),
        _ => (encoding_rs::UTF_8, 0),
    });
    let decoded = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..]);
    if let Some(text) = decoded {
        return Ok(text);
    }
    if bytes.contains(&0) {
        return Err(UsageError::new("it is neither text nor xlsx").hint(SAVE_AS));
    }
    let valid = bytes.utf8_chunks().next().map_or("", |chunk| chunk.valid());
    let line = valid.split('\n').count();
    // These bytes are common letters for DOS and old Macs, and other scripts fill whole words.
    let is_western = !bytes
        .iter()
        .any(|byte| matches!(byte, 0x81 | 0x87..=0x90 | 0x9a..=0x9f))
        && bytes.split(u8::is_ascii).all(|run| run.len() < 4)
        && bytes.utf8_chunks().all(|chunk| chunk.valid().is_ascii());
    if !is_western {
        return Err(grid.invalid(line, "is not UTF-8, and its encoding is uncertain", SAVE_AS));
    }
    let (text, _) = WINDOWS_1252.decode_without_bom_handling(bytes);
    let mut words = text.split([',', ';', '\t', ' ', '\r', '\n']);
    let word = words.find(|word| !word.is_ascii()).unwrap_or_default();
    grid.note(
        line,
        &format!("is not UTF-8: read as Windows-1252, it has `{word:.40}`"),
    );
    Ok(text)
}

/// The separator that splits the most rows, and then the most into equally many values.
fn find_separator(text: &str) -> Result<u8, UsageError> {
    let mut candidates = SEPARATORS.map(|separator| {
        let mut rows_by_width = BTreeMap::<usize, usize>::new();
        for record in reader(text, separator)
            .byte_records()
            .take(PROBE_ROWS_MAX)
            .flatten()
        {
            if record.len() > 1 && !record.as_slice().starts_with(b"# ") {
                *rows_by_width.entry(record.len()).or_default() += 1;
            }
        }
        let split: usize = rows_by_width.values().sum();
        ((split, rows_by_width.into_values().max()), separator)
    });
    candidates.sort_by_key(|(score, _)| Reverse(*score));
    let [(score, best), (next_score, next), ..] = candidates;
    // Values hardly ever have tabs. A single column also ends here.
    if score > next_score || best == b'\t' {
        return Ok(best);
    }
    let (best, next) = (char::from(best), char::from(next));
    Err(UsageError::new(format!(
        "both `{best}` and `{next}` could separate its columns"
    ))
    .hint(format!("add the first line `sep={best}` or `sep={next}`")))
}

fn reader(text: &str, separator: u8) -> csv::Reader<&[u8]> {
    csv::ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes())
}

/// The parser accepts a stray quote, and joins the following rows into one value.
fn has_closed_quotes(record: &csv::StringRecord, source: &str) -> bool {
    let rest = record
        .iter()
        .try_fold(source.trim_start_matches('\n'), |rest, field| {
            let length = if let Some(quoted) = rest.strip_prefix('"') {
                // Spaces may stand on either side of the closing quote.
                let text = field.trim_end().replace('"', "\"\"");
                quoted.strip_prefix(&text)?.trim_start().strip_prefix('"')?;
                field.len() + field.matches('"').count() + 2
            } else {
                field.len()
            };
            Some(rest.get(length + 1..).unwrap_or_default())
        });
    rest.is_some()
}

/// Removes the quotes that the parser leaves: after a space, and in Excel's `="007"`.
fn value(field: &str) -> String {
    let quoted = field
        .strip_prefix([' ', '='])
        .and_then(|rest| rest.trim().strip_prefix('"')?.strip_suffix('"'));
    match quoted {
        Some(text) => trim(text).replace("\"\"", "\""),
        None => trim(field).into(),
    }
}
