//! Turns the cells of a file into a sheet: selects the rows and columns, and checks them.

use std::collections::BTreeSet;

use api_types::limits::{ENTRY_BYTES_MAX, NAME_BYTES_MAX};
use api_types::row::SEPARATOR;

use super::{Budget, Grid, Row, Sheet, SheetOptions, header, letters, rows, variable};
use crate::format::sanitize;
use crate::usage_error::UsageError;

/// A header has at least this many names for each column of values without one.
const NAMES_PER_UNNAMED_MIN: usize = 10;

pub(super) fn from_grid(
    mut grid: Grid,
    options: &SheetOptions,
    budget: &mut Budget,
) -> Result<Sheet, UsageError> {
    let mut header = header::take(&mut grid, options)?;
    if !options.keeps("headers") {
        rows::check_repeated_header(&grid, &header)?;
    }
    // Samples such as `#1` and `#2`. As comments, they would leave nothing to run.
    if grid
        .rows
        .iter()
        .all(|row| row.is_comment && !row.cell(0).starts_with("# "))
        && let Some(first) = grid.rows.first()
    {
        grid.warn(first.number, "and all below it begin with #, but are tasks");
        grid.rows.iter_mut().for_each(|row| row.is_comment = false);
    }
    if !options.keeps("numbered-comments") {
        rows::check_doubtful_comments(&grid, &header)?;
    }
    rows::skip(&mut grid, &header);
    let Some(last) = grid.rows.last() else {
        return Err(no_rows(&grid, &header));
    };
    if (grid.rows[0].number..=last.number).contains(&grid.last_merged) {
        let remedy =
            "unmerge the cells, and give each row its value; or choose another --header-row";
        return Err(grid.invalid(
            grid.last_merged,
            "has a cell that is merged with the one above",
            remedy,
        ));
    }
    resolve_row_names(&mut grid, &mut header, options.keeps("row-numbers"));
    name_other_columns(&mut grid, &mut header, options.header_row.is_some());
    if grid.rows.is_empty() {
        return Err(no_rows(&grid, &header));
    }
    let columns = variables(&mut grid, &header)?;
    let width = header.width();
    for row in grid.rows.iter_mut().filter(|_| options.keeps("short-rows")) {
        budget.charge(header.cells.len().saturating_sub(row.cells.len()), 0)?;
        row.cells
            .resize(header.cells.len().max(row.cells.len()), String::new());
    }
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
    if !options.keeps("total") {
        rows::check_total(&mut grid)?;
    }
    rows::note_doubts(&mut grid, &columns);
    Ok(Sheet {
        columns,
        warnings: grid.warnings.iter().map(|text| sanitize(text)).collect(),
        rows: grid.rows.into_iter().map(|row| row.cells).collect(),
        notes: grid.notes.iter().map(|note| sanitize(note)).collect(),
    })
}

fn no_rows(grid: &Grid, header: &Row) -> UsageError {
    grid.invalid(
        header.number,
        "is the header, and no row follows",
        "add a row for each task, or use --header-row 0 if there is no header",
    )
}

/// pandas and R write the numbers or names of the rows into a first column without a name.
fn resolve_row_names(grid: &mut Grid, header: &mut Row, keeps_numbers: bool) {
    if !header.cell(0).is_empty() || grid.rows.iter().any(|row| row.cell(0).is_empty()) {
        return;
    }
    let counts_from = |start: usize| {
        (start..)
            .zip(&grid.rows)
            .all(|(index, row)| row.cell(0) == index.to_string())
    };
    if !keeps_numbers && (counts_from(0) || counts_from(1)) {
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

/// Names the columns that have values and an empty heading. With many of them, the header may be a
/// title, unless the user has chosen it.
fn name_other_columns(grid: &mut Grid, header: &mut Row, is_chosen: bool) {
    let cells = grid
        .rows
        .iter()
        .flat_map(|row| row.cells.iter().enumerate());
    let mut unnamed = BTreeSet::new();
    unnamed.extend(
        cells
            .filter(|(column, cell)| {
                !cell.is_empty()
                    && header
                        .cells
                        .get(*column)
                        .map_or(grid.is_workbook, String::is_empty)
            })
            .map(|(column, _)| column),
    );
    if !is_chosen && unnamed.len() * NAMES_PER_UNNAMED_MIN > header.values().count() {
        return;
    }
    let width = header.width();
    let is_aside = |row: &mut Row| row.cells.iter().take(width + 1).all(String::is_empty);
    let notes = Vec::from_iter(grid.rows.extract_if(.., is_aside).map(|row| row.number));
    if !notes.is_empty() {
        grid.notes.push(format!(
            "skipped {}, with values only beside the table",
            grid.list(&notes)
        ));
    }
    for column in unnamed {
        header
            .cells
            .resize(header.cells.len().max(column + 1), String::new());
        header.cells[column] = variable::name("", column);
        grid.notes.push(format!(
            "column {} has no name: it is ${}",
            letters(column),
            header.cell(column)
        ));
    }
}

fn variables(grid: &mut Grid, header: &Row) -> Result<Vec<String>, UsageError> {
    grid.check_width(header.number, header.values().count() + 1)?;
    let headings = header
        .cells
        .iter()
        .enumerate()
        .filter(|(_, heading)| !heading.is_empty());
    let plain =
        Vec::from_iter(headings.map(|(column, heading)| (column, variable::name(heading, column))));
    let (mut names, mut repeated) = (Vec::new(), Vec::new());
    for (column, own) in &plain {
        let heading = header.cell(*column);
        let mut name = own.clone();
        // `CD4+` and `CD4-`.
        let collides = plain
            .iter()
            .any(|(other, name)| name == own && header.cell(*other) != heading);
        // SDRF and ISA-Tab repeat names.
        let is_repeated = plain
            .iter()
            .any(|(other, _)| other != column && header.cell(*other) == heading);
        if is_repeated || collides && name != heading {
            let suffix = format!("_{}", letters(*column));
            name.truncate(NAME_BYTES_MAX - suffix.len());
            name += &suffix;
        }
        if let Some(other) = names.iter().position(|known| *known == name) {
            let cause = format!(
                "gives columns {} and {} the same variable ${name}",
                letters(plain[other].0),
                letters(*column)
            );
            return Err(grid.invalid(
                header.number,
                &cause,
                "rename one of them, or choose another --header-row",
            ));
        }
        if is_repeated {
            repeated.push(format!("${name}"));
        } else if (collides || name.starts_with(variable::PREFIX)) && name != heading {
            grid.notes
                .push(format!("the column `{heading:.40}` is ${name}"));
        }
        names.push(name);
    }
    if !repeated.is_empty() {
        let what = format!(
            "has equal names, so their columns are {}",
            repeated.join(", ")
        );
        grid.warn(header.number, &what);
    }
    Ok(names)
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
            "give each row all columns, and put values that contain a separator into \"quotes\"; \
             or use --header-row, --separator or --sheet-keep short-rows",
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
        return invalid(
            &cause,
            "name the column, empty it, or name the header with --header-row",
        );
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
