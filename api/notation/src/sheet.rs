//! Sample sheets: tables in CSV, TSV or xlsx, whose rows become tasks and whose columns variables.
//!
//! Heads read the files of users with it, so its time and memory are proportional to a limit.

mod cell_format;
mod delimited;
mod evidence;
pub mod formats;
mod header;
mod hidden_rows;
mod rows;
mod table;
mod variable;
mod workbook;
mod worksheets;

use std::collections::BTreeSet;

pub use api_types::files::sheet::{Sheet, SheetOptions};
use api_types::limits::COLUMNS_MAX;

use crate::format;
use crate::usage_error::UsageError;

/// The memory of the cells, and the unpacked size of a workbook, in multiples of the limit.
const EXPANSION_MAX: usize = 12;
/// The memory of a cell or a row without its text.
const CELL_BYTES: usize = 32;
/// The number of rows from which the separator and the header are found.
const PROBE_ROWS_MAX: usize = 200;
/// The number of ranges of rows that a note names.
const NOTED_RANGES_MAX: usize = 20;
/// The values of `--sheet-keep`.
const RULES: [&str; 8] = [
    "comments",
    "numbered-comments",
    "headers",
    "row-numbers",
    "short-rows",
    "total",
    "stored-values",
    NO_RULES,
];
/// The value of `--sheet-keep` by which a correction gives up the rules of its job.
pub const NO_RULES: &str = "none";
/// The value of `--worksheet` that also reads a text.
const FIRST_WORKSHEET: &str = "1";
const SAVE_AS: &str = "save it as CSV UTF-8, or as xlsx without a password";

/// The rows of a file that are not empty, with titles and header.
#[derive(Default)]
struct Grid {
    rows: Vec<Row>,
    notes: Vec<String>,
    warnings: Vec<String>,
    /// Of a text with several columns.
    separator: Option<u8>,
    /// A workbook omits the empty cells at the end of a row.
    is_workbook: bool,
    /// The number of the last row with a cell that is merged with the one above it.
    last_merged: usize,
    /// The numbers of the rows that a spreadsheet program does not show.
    hidden: BTreeSet<usize>,
}

#[derive(Default)]
struct Row {
    /// The line of the text or the row of the worksheet, from 1.
    number: usize,
    cells: Vec<String>,
    /// It begins with a quote.
    is_quoted: bool,
    /// It begins with `#`, and the user has not switched comments off.
    is_comment: bool,
}

/// Counts the cells of a file against its limit.
#[derive(Clone)]
struct Budget {
    bytes_max: usize,
    text_bytes: usize,
    cells: usize,
}

/// Reads the file `name`. Neither it nor its values may have more than `bytes_max` bytes.
///
/// # Errors
/// Returns place, cause and remedy if the file is too large, is no table, or is ambiguous.
pub fn read(
    name: &str,
    bytes: &[u8],
    bytes_max: usize,
    options: &SheetOptions,
) -> Result<Sheet, UsageError> {
    check_rules(options.kept())?;
    let mut budget = Budget {
        bytes_max,
        text_bytes: 0,
        cells: 0,
    };
    let grid = if bytes.len() > bytes_max {
        Err(budget.exceeded())
    } else if bytes.starts_with(b"PK\x03\x04") {
        workbook::read(bytes, options, &mut budget)
    } else if bytes.starts_with(b"\xd0\xcf\x11\xe0") {
        Err(UsageError::new("it has the old format xls, or a password").hint(SAVE_AS))
    } else {
        delimited::read(bytes, options, &mut budget)
    };
    grid.and_then(|grid| table::from_grid(grid, options, &mut budget))
        .map_err(|mut error| {
            error.message = format::sanitize(&format!("{name}: {}", error.message));
            error.field("--each-row")
        })
}

fn check_rules<'a>(mut kept: impl Iterator<Item = &'a str>) -> Result<(), UsageError> {
    let Some(rule) = kept.find(|rule| !RULES.contains(rule)) else {
        return Ok(());
    };
    let message = format::sanitize(&format!("`{rule:.40}` is not a rule for sheets"));
    let error = UsageError::new(message).field("--sheet-keep");
    Err(error.hint(format!("use {}", RULES.join(", "))))
}

/// True if a column with this heading becomes a variable of the same name.
pub fn is_plain_variable(name: &str) -> bool {
    variable::name(name, 0) == name
}

/// The cells of a CSV or TSV file as they are, with titles and comments. `None` if it is neither.
pub fn cells(bytes: &[u8]) -> Option<Vec<Vec<String>>> {
    let grid = plain_grid(bytes)?;
    Some(grid.rows.into_iter().map(|row| row.cells).collect())
}

/// True if these lines are a table, and the first one evidently has the names of its columns.
pub fn begins_with_header(lines: &[String]) -> bool {
    let lines = &lines[..lines.len().min(PROBE_ROWS_MAX)];
    let mut first_words = lines
        .iter()
        .filter_map(|line| line.split(['\t', ',', ';', ' ']).next());
    if let Some(name) = first_words
        .next()
        .filter(|word| evidence::is_sample_name(word))
        && first_words.next().is_some_and(|other| other != name)
    {
        return true;
    }
    let start = lines.join("\n");
    let rows = plain_grid(start.as_bytes()).unwrap_or_default().rows;
    let [first, below @ ..] = &rows[..] else {
        return false;
    };
    let below = Vec::from_iter(below);
    // Lines with options or commands may have separators too.
    let is_command = |cell: &String| cell.contains(['=', '/']) || cell.contains("--");
    let has_names = match &first.cells[..] {
        [only] => evidence::is_usual_word(only) && evidence::may_be_header(first, &below),
        names => !names.iter().any(is_command) && evidence::is_header(first, &below),
    };
    let is_table = below.iter().all(|row| row.cells.len() == first.cells.len());
    has_names && is_table && !below.is_empty()
}

fn plain_grid(bytes: &[u8]) -> Option<Grid> {
    let mut budget = Budget {
        bytes_max: bytes.len() * EXPANSION_MAX,
        text_bytes: 0,
        cells: 0,
    };
    delimited::read(bytes, &SheetOptions::default(), &mut budget).ok()
}

impl Grid {
    /// What a user calls a row of this file.
    fn unit(&self) -> &'static str {
        if self.is_workbook { "row" } else { "line" }
    }

    fn invalid(&self, number: usize, cause: &str, remedy: &str) -> UsageError {
        UsageError::new(format!("{} {number} {cause}", self.unit())).hint(remedy)
    }

    fn note(&mut self, number: usize, what: &str) {
        self.notes.push(format!("{} {number} {what}", self.unit()));
    }

    fn warn(&mut self, number: usize, what: &str) {
        self.warnings
            .push(format!("{} {number} {what}", self.unit()));
    }

    /// Such as `lines 3, 5-7`.
    fn list(&self, numbers: &[usize]) -> String {
        let mut ranges = numbers.chunk_by(|above, below| above + 1 == *below);
        let named = ranges
            .by_ref()
            .take(NOTED_RANGES_MAX)
            .map(|range| match range {
                [first, .., last] => format!("{first}-{last}"),
                _ => range[0].to_string(),
            });
        let list = format!(
            "{}{} {}",
            self.unit(),
            plural(numbers.len()),
            Vec::from_iter(named).join(", ")
        );
        match ranges.map(<[usize]>::len).sum::<usize>() {
            0 => list,
            more => format!("{list} and {more} more"),
        }
    }

    /// The empty rows between two others.
    fn gap(&self, above: &Row, below: &Row) -> usize {
        let breaks = above
            .values()
            .filter(|_| !self.is_workbook)
            .flat_map(|cell| cell.matches('\n'));
        below
            .number
            .saturating_sub(above.number + 1 + breaks.count())
    }

    /// `values` may include the number of the row.
    fn check_width(&self, number: usize, values: usize) -> Result<(), UsageError> {
        if values <= COLUMNS_MAX + 1 {
            return Ok(());
        }
        let cause = format!("has more than {COLUMNS_MAX} columns");
        Err(self.invalid(number, &cause, "remove those that the job does not need"))
    }
}

impl Row {
    fn values(&self) -> impl Iterator<Item = &str> {
        self.cells
            .iter()
            .map(String::as_str)
            .filter(|cell| !cell.is_empty())
    }

    /// The number of cells up to the last value.
    fn width(&self) -> usize {
        self.cells
            .iter()
            .rposition(|cell| !cell.is_empty())
            .map_or(0, |last| last + 1)
    }

    fn first_value(&self) -> &str {
        self.values().next().unwrap_or_default()
    }

    fn cell(&self, column: usize) -> &str {
        self.cells.get(column).map_or("", String::as_str)
    }
}

impl Budget {
    fn charge(&mut self, cells: usize, text_bytes: usize) -> Result<(), UsageError> {
        self.cells = self.cells.saturating_add(cells);
        self.text_bytes = self.text_bytes.saturating_add(text_bytes);
        if self.text_bytes > self.bytes_max || self.cells > self.expanded_max() / CELL_BYTES {
            return Err(self.exceeded());
        }
        Ok(())
    }

    fn expanded_max(&self) -> usize {
        self.bytes_max.saturating_mul(EXPANSION_MAX)
    }

    fn exceeded(&self) -> UsageError {
        let limit = format::size(self.bytes_max as u64);
        UsageError::new(format!("its content is too large for the limit of {limit}"))
            .hint("save only the needed rows and columns as CSV, or split it")
    }
}

/// Removes what is invisible at the ends of a value.
fn trim(value: &str) -> &str {
    value.trim_matches(|end: char| end.is_whitespace() || matches!(end, '\u{200b}' | '\u{feff}'))
}

/// The name of a column in a spreadsheet: `A` for 0, `AA` for 26.
fn letters(column: usize) -> String {
    let mut name = (column / 26)
        .checked_sub(1)
        .map(letters)
        .unwrap_or_default();
    name.extend(('A'..='Z').nth(column % 26));
    name
}

fn plural(count: usize) -> &'static str {
    if count == 1 { "" } else { "s" }
}
