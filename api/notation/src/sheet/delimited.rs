//! Reads CSV and TSV, and finds their encoding and separator.

use std::borrow::Cow;
use std::cmp::Reverse;
use std::collections::BTreeMap;

use encoding_rs::WINDOWS_1252;

use super::{Budget, FIRST_WORKSHEET, Grid, PROBE_ROWS_MAX, Row, SAVE_AS, SheetOptions, trim};
use crate::usage_error::UsageError;

const SEPARATORS: [u8; 4] = *b"\t,;|";
/// The separator of a single column. UTF-8 never has this byte.
const NONE: u8 = 0xff;
/// What a failed download leaves in place of a sheet, by its first bytes.
const OTHER_FORMATS: [(&str, &str, &str); 3] = [
    (
        "<!doctype html",
        "it is a web page",
        "download the raw file",
    ),
    ("<html", "it is a web page", "download the raw file"),
    (
        "version https://git-lfs.",
        "it is a pointer of Git LFS",
        "run git lfs pull",
    ),
];

pub(super) fn read(
    bytes: &[u8],
    options: &SheetOptions,
    budget: &mut Budget,
) -> Result<Grid, UsageError> {
    if options
        .worksheet
        .as_ref()
        .is_some_and(|name| name != FIRST_WORKSHEET)
    {
        return Err(UsageError::new("it is a text, which has no worksheets")
            .hint("remove --worksheet, or give it 1"));
    }
    let chosen = options
        .separator
        .as_deref()
        .map(parse_separator)
        .transpose()?;
    let mut grid = Grid::default();
    let mut text = decode(bytes, &mut grid)?;
    // Python on Windows writes the first of these, unless a file is opened with `newline=""`.
    for line_end in ["\r\r\n", "\r\n", "\r"] {
        if text.contains(line_end) {
            text = text.replace(line_end, "\n").into();
        }
    }
    let text = text.trim_end_matches('\u{1a}');
    let (first, rest) = text.split_once('\n').unwrap_or((text, ""));
    if let Some((_, cause, remedy)) = OTHER_FORMATS.iter().find(|(start, ..)| {
        first
            .get(..start.len())
            .is_some_and(|own| own.eq_ignore_ascii_case(start))
    }) {
        return Err(UsageError::new(*cause).hint(*remedy));
    }
    let (separator, text, lines_before) = match first.trim_matches('"').as_bytes() {
        [
            b's' | b'S',
            b'e' | b'E',
            b'p' | b'P',
            b'=',
            separator @ ..128,
            ..,
        ] => (chosen.unwrap_or(*separator), rest, 1),
        [b'{', ..] | [b'['] | [b'[', b'{' | b'"', ..] if chosen.is_none() => {
            return Err(grid.invalid(
                1,
                "looks like JSON",
                "use --from-json, or name its --separator",
            ));
        }
        _ => {
            let table = text.splitn(options.header_row.unwrap_or(1), '\n').last();
            (
                chosen.map_or_else(|| find_separator(table.unwrap_or(text)), Ok)?,
                text,
                0,
            )
        }
    };
    grid.separator = Some(separator);
    read_rows(grid, (text, lines_before), options, budget)
}

fn read_rows(
    mut grid: Grid,
    (text, lines_before): (&str, usize),
    options: &SheetOptions,
    budget: &mut Budget,
) -> Result<Grid, UsageError> {
    let separator = grid.separator.unwrap_or(NONE);
    let has_comments = !options.keeps("comments");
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
        let source = &source[empty_lines..];
        budget.charge(0, record.as_slice().len())?;
        let Some(quoted) = quoted_fields(&record, source) else {
            let remedy = "close it; write a quote inside a quoted value as \"\"";
            return Err(grid.invalid(
                number,
                "has a quote that is not closed at the end of its value",
                remedy,
            ));
        };
        let values = record
            .iter()
            .filter(|field| !trim(field).is_empty())
            .count();
        if values > 0 {
            let is_comment = has_comments && source.trim_start_matches(' ').starts_with('#');
            grid.check_width(number, if is_comment { 0 } else { values })?;
            budget.charge(record.len() + 1, 0)?;
            // Several spaces are one separator.
            let fields = record
                .iter()
                .zip(&quoted)
                .filter(|(field, is_quoted)| separator != b' ' || **is_quoted || !field.is_empty());
            let cells = fields.map(|(field, _)| value(field)).collect();
            // Excel puts a comment into quotes if it has a separator. R does so with each text.
            let quotes_all = grid
                .rows
                .last()
                .is_some_and(|row| row.is_quoted && !row.is_comment)
                || quoted[1..].contains(&true);
            let text = trim(&record[0])
                .strip_prefix('#')
                .filter(|_| has_comments && values == 1);
            // QIIME defines its directives by their first cell, with or without quotes.
            let is_comment = is_comment
                || has_comments && record[0].starts_with("#q2:")
                || text
                    .is_some_and(|text| text.starts_with(' ') || text.contains(' ') && !quotes_all);
            grid.rows.push(Row {
                number,
                cells,
                is_quoted: quoted[0],
                is_comment,
            });
        }
    }
}

fn parse_separator(text: &str) -> Result<u8, UsageError> {
    match text.as_bytes() {
        b"tab" | b"\\t" => Ok(b'\t'),
        b"space" => Ok(b' '),
        b"none" => Ok(NONE),
        [separator] if !b"\"\r\n".contains(separator) => Ok(*separator),
        _ => Err(UsageError::new(format!("`{text:.20}` is no separator"))
            .hint("give --separator one ASCII character, tab, space or none")),
    }
}

fn decode<'a>(bytes: &'a [u8], grid: &mut Grid) -> Result<Cow<'a, str>, UsageError> {
    let decoded = api_types::encoding::decode(bytes);
    if !decoded.has_errors {
        return Ok(decoded.text);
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

/// The separator that splits all rows equally, or else the most rows.
fn find_separator(text: &str) -> Result<u8, UsageError> {
    let mut candidates = SEPARATORS.map(|separator| (score(text, separator), separator));
    candidates.sort_by_key(|(score, _)| Reverse(*score));
    let [(score, best), (next_score, next), ..] = candidates;
    // This is what `write.table` of R writes.
    let first = text.lines().next().unwrap_or_default();
    if first.starts_with('"') && !first.contains("\"\"") && first.split('"').nth(2) == Some(" ") {
        return Ok(b' ');
    }
    // Values hardly ever have tabs. A single column also ends here.
    if score > next_score || best == b'\t' {
        return Ok(best);
    }
    let (best, next) = (char::from(best), char::from(next));
    Err(UsageError::new(format!(
        "both `{best}` and `{next}` could separate its columns"
    ))
    .hint(format!("use --separator '{best}' or --separator '{next}'")))
}

/// Whether it splits all rows equally, how many it splits, and how many into the same number.
fn score(text: &str, separator: u8) -> (bool, usize, Option<usize>) {
    let mut rows_by_width = BTreeMap::<usize, usize>::new();
    let records = reader(text, separator).into_byte_records().flatten();
    let rows = records.filter(|record| !matches!(record.as_slice(), [b'#', b' ' | b'#', ..]));
    for row in rows.take(PROBE_ROWS_MAX) {
        *rows_by_width.entry(row.len()).or_default() += 1;
    }
    let is_equal = rows_by_width.remove(&1).is_none() && rows_by_width.len() == 1;
    (
        is_equal,
        rows_by_width.values().sum(),
        rows_by_width.into_values().max(),
    )
}

fn reader(text: &str, separator: u8) -> csv::Reader<&[u8]> {
    csv::ReaderBuilder::new()
        .delimiter(separator)
        .has_headers(false)
        .flexible(true)
        .from_reader(text.as_bytes())
}

/// Which fields have quotes. `None` for a stray quote, at which the parser joins the following rows
/// into one value.
fn quoted_fields(record: &csv::StringRecord, source: &str) -> Option<Vec<bool>> {
    let mut fields = Vec::new();
    let rest = record.iter().try_fold(source, |rest, field| {
        fields.push(rest.starts_with('"'));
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
    rest.map(|_| fields)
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
