//! Sample sheets: tables in CSV, TSV or xlsx, whose rows become tasks and whose columns variables.
//!
//! Heads read the files of users with it, so its time and memory are proportional to a limit.

mod cell_format;
mod delimited;
mod header;
mod hidden_rows;
mod table;
mod variable;
mod workbook;

use std::collections::BTreeSet;

use crate::format;
use crate::usage_error::UsageError;

/// The memory of the cells, and the unpacked size of a workbook, in multiples of the limit.
const EXPANSION_MAX: usize = 12;
/// The memory of a cell or a row without its text.
const CELL_BYTES: usize = 32;
/// The number of rows from which the separator and the header are found.
const PROBE_ROWS_MAX: usize = 200;
const SAVE_AS: &str = "save it as CSV UTF-8, or as xlsx without a password";

/// A table with at least one row. Each row has a value for each column.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Sheet {
    /// The names of the variables.
    pub columns: Vec<String>,
    /// The values.
    pub rows: Vec<Vec<String>>,
    /// What was skipped, renamed or assumed, for the user.
    pub notes: Vec<String>,
}

/// The rows of a file that are not empty, with titles and header.
#[derive(Default)]
struct Grid {
    rows: Vec<Row>,
    notes: Vec<String>,
    /// A workbook omits the empty cells at the end of a row.
    is_workbook: bool,
    /// The number of the last row with a cell that is merged with the one above it.
    last_merged: usize,
    /// The numbers of the rows that a spreadsheet program does not show.
    hidden: BTreeSet<usize>,
}

struct Row {
    /// The line of the text or the row of the worksheet, from 1.
    number: usize,
    cells: Vec<String>,
}

/// Counts the cells of a file against its limit.
struct Budget {
    bytes_max: usize,
    text_bytes: usize,
    cells: usize,
}

/// Reads the file `name`. Neither it nor its values may have more than `bytes_max` bytes.
///
/// # Errors
/// Returns place, cause and remedy if the file is too large, is no table, or is ambiguous.
pub fn read(name: &str, bytes: &[u8], bytes_max: usize) -> Result<Sheet, UsageError> {
    let mut budget = Budget {
        bytes_max,
        text_bytes: 0,
        cells: 0,
    };
    let grid = if bytes.len() > bytes_max {
        Err(budget.exceeded())
    } else if bytes.starts_with(b"PK\x03\x04") {
        workbook::read(bytes, &mut budget)
    } else if bytes.starts_with(b"\xd0\xcf\x11\xe0") {
        Err(UsageError::new("it has the old format xls, or a password").hint(SAVE_AS))
    } else {
        delimited::read(bytes, &mut budget)
    };
    grid.and_then(|grid| table::from_grid(grid, &mut budget))
        .map_err(|mut error| {
            error.message = format::sanitize(&format!("{name}: {}", error.message));
            error.field("--each-row")
        })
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
}

impl Row {
    fn values(&self) -> impl Iterator<Item = &str> {
        self.cells
            .iter()
            .map(String::as_str)
            .filter(|cell| !cell.is_empty())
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
