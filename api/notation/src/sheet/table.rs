//! Turns the cells of a file into a sheet: selects the rows and columns, and checks them.

use api_types::limits::{COLUMNS_MAX, ENTRY_BYTES_MAX};
use api_types::row::{SEPARATOR, sample_column};

use super::{Budget, Grid, Row, Sheet, header, letters, variable};
use crate::format::sanitize;
use crate::usage_error::UsageError;

/// The number of ranges of rows that a note names.
const NOTED_RANGES_MAX: usize = 20;
const TOTALS: [&str; 6] = ["total", "totals", "grand total", "sum", "summe", "gesamt"];

pub(super) fn from_grid(mut grid: Grid, budget: &mut Budget) -> Result<Sheet, UsageError> {
    let mut header = header::take(&mut grid)?;
    skip_rows(&mut grid, &header);
    let Some(last) = grid.rows.last() else {
        return Err(grid.invalid(
            header.number,
            "is the header, and no row follows",
            "add a row for each task",
        ));
    };
    if TOTALS.contains(&last.first_value().to_lowercase().trim_end_matches(':')) {
        return Err(grid.invalid(
            last.number,
            "looks like a total",
            "remove it; if it is a sample, move it up",
        ));
    }
    if (grid.rows[0].number..=last.number).contains(&grid.last_merged) {
        let remedy = "unmerge the cells, and give each row its value";
        return Err(grid.invalid(
            grid.last_merged,
            "has a cell that is merged with the one above",
            remedy,
        ));
    }
    resolve_row_names(&mut grid, &mut header);
    let columns = variables(&mut grid, &header)?;
    let width = header
        .cells
        .iter()
        .rposition(|name| !name.is_empty())
        .map_or(0, |last| last + 1);
    for row in &grid.rows {
        check_row(&grid, &header, width, row)?;
        budget.charge(width.saturating_sub(row.cells.len()), 0)?;
    }
    for row in &mut grid.rows {
        row.cells.resize(width, String::new());
        let mut names = header.cells.iter();
        row.cells
            .retain(|_| names.next().is_some_and(|name| !name.is_empty()));
    }
    note_doubtful_rows(&mut grid, &columns);
    note_hidden_rows(&mut grid);
    Ok(Sheet {
        columns,
        rows: grid.rows.into_iter().map(|row| row.cells).collect(),
        notes: grid.notes.iter().map(|note| sanitize(note)).collect(),
    })
}

/// Removes comments and ruled lines, and notes them and the empty rows.
fn skip_rows(grid: &mut Grid, header: &Row) {
    let mut empty = 0;
    let mut previous = header;
    for row in &grid.rows {
        let mut gap = row.number.saturating_sub(previous.number + 1);
        if gap > 0 && !grid.is_workbook {
            gap = gap.saturating_sub(
                previous
                    .values()
                    .flat_map(|cell| cell.matches('\n'))
                    .count(),
            );
        }
        empty += gap;
        previous = row;
    }
    let has_columns = header.values().count() > 1;
    let count = grid.rows.len();
    grid.rows.retain(|row| {
        let first = row.cell(0);
        let is_comment = first.strip_prefix('#').is_some_and(|rest| {
            rest.starts_with(' ') || has_columns && !rest.starts_with(char::is_numeric)
        });
        let is_rule = row.values().all(|cell| {
            (cell.len() > 2 || row.values().nth(1).is_some())
                && cell.trim_matches(['-', '=']).is_empty()
        });
        // QIIME 2 declares the types of its columns in a row.
        !(is_comment && row.values().count() == 1 || is_rule || first.starts_with("#q2:"))
    });
    for (count, what) in [(empty, "empty row"), (count - grid.rows.len(), "comment")] {
        let plural = if count == 1 { "" } else { "s" };
        grid.notes
            .extend((count > 0).then(|| format!("skipped {count} {what}{plural}")));
    }
}

/// pandas and R write the numbers or names of the rows into a first column without a name.
fn resolve_row_names(grid: &mut Grid, header: &mut Row) {
    if !header.cell(0).is_empty() || grid.rows.iter().any(|row| row.cell(0).is_empty()) {
        return;
    }
    let counts_from = |start: usize| {
        (start..)
            .zip(&grid.rows)
            .all(|(index, row)| row.cell(0) == index.to_string())
    };
    if counts_from(0) || counts_from(1) {
        for row in &mut grid.rows {
            row.cells[0].clear();
        }
        grid.notes
            .push("skipped column A, which has no name and numbers the rows".into());
    } else {
        header.cells[0] = variable::name("", 0);
        grid.notes
            .push(format!("column A has no name: it is ${}", header.cell(0)));
    }
}

fn variables(grid: &mut Grid, header: &Row) -> Result<Vec<String>, UsageError> {
    if header.values().count() > COLUMNS_MAX {
        let cause = format!("has more than {COLUMNS_MAX} columns");
        return Err(grid.invalid(
            header.number,
            &cause,
            "remove those that the job does not need",
        ));
    }
    let mut named: Vec<(usize, String)> = Vec::new();
    for (column, heading) in header
        .cells
        .iter()
        .enumerate()
        .filter(|(_, name)| !name.is_empty())
    {
        let name = variable::name(heading, column);
        if let Some((other, _)) = named.iter().find(|(_, known)| *known == name) {
            let cause = format!(
                "gives columns {} and {} the same variable ${name}",
                letters(*other),
                letters(column)
            );
            return Err(grid.invalid(header.number, &cause, "rename one of them"));
        }
        if name.starts_with(variable::PREFIX) && name != *heading {
            grid.notes
                .push(format!("the column `{heading:.40}` is ${name}"));
        }
        named.push((column, name));
    }
    Ok(named.into_iter().map(|(_, name)| name).collect())
}

/// `width` is the number of cells up to the last name.
fn check_row(grid: &Grid, header: &Row, width: usize, row: &Row) -> Result<(), UsageError> {
    let invalid = |cause: &str, remedy| Err(grid.invalid(row.number, cause, remedy));
    let count = row.cells.len();
    let unnamed =
        (0..count).find(|column| header.cell(*column).is_empty() && !row.cell(*column).is_empty());
    // Some programs end each row but the header with a separator.
    let is_long =
        count > header.cells.len() && (unnamed.is_some() || count != grid.rows[0].cells.len());
    if !grid.is_workbook && (count < width || is_long) {
        let plural = if count == 1 { "" } else { "s" };
        return invalid(
            &format!(
                "has {count} value{plural}, but the header in line {} has {width}",
                header.number
            ),
            "give each row all columns, and put values that contain a separator into \"quotes\"",
        );
    }
    if let Some(column) = unnamed {
        let cause = format!(
            "has `{:.40}` in column {}, which has no name in {} {}",
            row.cell(column),
            letters(column),
            grid.unit(),
            header.number
        );
        return invalid(&cause, "name the column, or empty it");
    }
    if row.cells == header.cells {
        return invalid("repeats the header", "remove it");
    }
    if row
        .values()
        .any(|cell| cell.contains('\0') || cell.contains(SEPARATOR))
    {
        return invalid("has the control character NUL or U+001F", "remove it");
    }
    if row.values().map(str::len).sum::<usize>() + width > ENTRY_BYTES_MAX {
        let cause = format!("has more than {ENTRY_BYTES_MAX} bytes");
        return invalid(
            &cause,
            "put the data into a file, and its name into the sheet",
        );
    }
    Ok(())
}

fn note_doubtful_rows(grid: &mut Grid, columns: &[String]) {
    let sample = sample_column(columns);
    if let Some(row) = grid
        .rows
        .iter()
        .find(|row| row.values().any(|cell| cell.contains('\n')))
    {
        grid.note(row.number, "has a value of several lines");
    }
    if let Some(row) = grid.rows.iter().find(|row| row.cell(sample).is_empty()) {
        grid.note(
            row.number,
            &format!("has no ${}, but is a task too", columns[sample]),
        );
    }
    if let Some(row) = grid.rows.iter().find(|row| row.cell(0).starts_with('#')) {
        grid.note(row.number, "begins with #, but is a task too");
    }
}

fn note_hidden_rows(grid: &mut Grid) {
    let numbers = grid.rows.iter().map(|row| row.number);
    let hidden = Vec::from_iter(numbers.filter(|number| grid.hidden.contains(number)));
    let mut ranges = hidden.chunk_by(|above, below| above + 1 == *below);
    let named = ranges
        .by_ref()
        .take(NOTED_RANGES_MAX)
        .map(|range| match range {
            [first, .., last] => format!("{first}-{last}"),
            _ => range[0].to_string(),
        });
    let mut list = Vec::from_iter(named).join(", ");
    if let more @ 1.. = ranges.map(<[usize]>::len).sum::<usize>() {
        list = format!("{list} and {more} more");
    }
    grid.notes.extend(match hidden.len() {
        0 => None,
        1 => Some(format!(
            "row {list} is hidden or filtered out, but is a task too: delete it to leave it out"
        )),
        _ => Some(format!(
            "rows {list} are hidden or filtered out, but are tasks too: delete them to leave \
             them out"
        )),
    });
}
