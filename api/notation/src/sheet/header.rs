//! Finds the row with the names of the columns, below titles or in a section of an Illumina sheet.

use api_types::limits::COLUMNS_MAX;
use api_types::row::sample_column;

use super::{Grid, PROBE_ROWS_MAX, Row};
use crate::usage_error::UsageError;

/// The sections with the samples, in versions 1 and 2 of Illumina's format.
const DATA_SECTIONS: [&str; 2] = ["[Data]", "[BCLConvert_Data]"];
/// A text with more words is a title.
const NAME_WORDS_MAX: usize = 3;
const NAME_HINT: &str =
    "begin with a row of names; if that is the row of names, call one column `sample` or `id`";

/// Removes the header and all above it, and returns the header.
pub(super) fn take(grid: &mut Grid) -> Result<Row, UsageError> {
    keep_data_section(grid)?;
    if grid.rows.is_empty() {
        return Err(
            UsageError::new("it has no rows").hint("write a row of names, and one for each task")
        );
    }
    let titles = position(&grid.rows[..grid.rows.len().min(PROBE_ROWS_MAX)]);
    if titles == 1 && may_be_single_column(grid) {
        let remedy = "remove it if it is a title; otherwise put the values into \"quotes\"";
        return Err(grid.invalid(
            grid.rows[0].number,
            "could be a title, or the header of one column",
            remedy,
        ));
    }
    let header = grid.rows.remove(titles);
    if titles > 0 {
        let title = grid.rows[0].first_value();
        let what = format!("is the header: skipped what is above it, from `{title:.40}`");
        grid.note(header.number, &what);
        grid.rows.drain(..titles);
    }
    check(grid, &header)?;
    Ok(header)
}

fn keep_data_section(grid: &mut Grid) -> Result<(), UsageError> {
    let is_section = |row: &Row| {
        row.cell(0).starts_with('[') && row.cell(0).ends_with(']') && row.values().count() == 1
    };
    let find = |name: &&str| {
        grid.rows
            .iter()
            .position(|row| is_section(row) && row.cell(0).eq_ignore_ascii_case(name))
    };
    let Some(start) = DATA_SECTIONS.iter().find_map(find) else {
        return match find(&"[Header]") {
            Some(_) => Err(UsageError::new("it has a section [Header], but no [Data]")
                .hint("call the section with the samples [Data]")),
            None => Ok(()),
        };
    };
    grid.notes.push(format!(
        "skipped all but the section {}",
        grid.rows[start].cell(0)
    ));
    grid.rows.drain(..=start);
    if let Some(end) = grid.rows.iter().position(is_section) {
        grid.rows.truncate(end);
    }
    Ok(())
}

/// A title has one value. Rows with more are skipped only above a wider row that is plainly a
/// header; otherwise a stray value would turn a row of data into the header.
fn position(rows: &[Row]) -> usize {
    let has_two_columns = rows.last().is_some_and(|row| row.values().count() == 2)
        && !rows.iter().any(|row| is_sample_name(row.cell(0)));
    let width = |row: &Row| {
        let is_comment = row.cell(0).starts_with("# ") || row.cell(0).starts_with("##");
        // R and pandas leave the name of the first column empty.
        let has_row_names = matches!(&row.cells[..], [first, _] if first.is_empty());
        if is_comment && !names_sample(row) {
            0
        } else {
            row.values().count() + usize::from(has_row_names && has_two_columns)
        }
    };
    let widest = rows.iter().map(width).max().unwrap_or_default();
    let follows_gap = |index: usize| index > 0 && rows[index].number > rows[index - 1].number + 1;
    let first = rows
        .iter()
        .position(|row| width(row) >= widest.min(2) || names_sample(row));
    let first = first.unwrap_or_default();
    if widest == 1 {
        let named = rows.iter().position(names_sample);
        return named
            .filter(|index| *index <= 1 || follows_gap(*index))
            .unwrap_or(first);
    }
    let full = rows
        .iter()
        .position(|row| width(row) == widest)
        .unwrap_or_default();
    let is_set_off = follows_gap(full) && !names_sample(&rows[first]) && width(&rows[first]) <= 2;
    let is_filled = rows.iter().skip(full + 1).any(|row| width(row) == widest);
    let is_named = names_sample(&rows[full]) && !names_sample(&rows[first]);
    let begins_with_name = is_sample_name(rows[full].first_value());
    // Rows of data between both show that the first is a header with an unnamed column.
    let is_apart = full <= first + 1 || follows_gap(full);
    if is_named && begins_with_name || (is_named || is_set_off) && is_filled && is_apart {
        full
    } else {
        first
    }
}

/// A few words directly above the other lines may name one column whose values have a separator.
fn may_be_single_column(grid: &Grid) -> bool {
    let [first, second, ..] = &grid.rows[..] else {
        return false;
    };
    !grid.is_workbook
        && first.cells.len() == 1
        && second.cells.len() > 1
        && second.number == first.number + 1
        && !names_sample(second)
        && !first.cell(0).starts_with('#')
        && first.cell(0).split(' ').count() <= NAME_WORDS_MAX
}

/// Refuses a header that looks like the rows below it, or is followed by another.
fn check(grid: &Grid, header: &Row) -> Result<(), UsageError> {
    let below = &grid.rows[..grid.rows.len().min(PROBE_ROWS_MAX)];
    let named = below
        .iter()
        .find(|row| is_sample_name(row.first_value()) && row.cells != header.cells);
    // A key with its value, an empty row, and then a table.
    let set_off = match below {
        [next, data, ..]
            if !names_sample(header)
                && header.values().count() == 2
                && next.number > header.number + 1
                && data.number == next.number + 1
                && value_in(next, &below[1..]).is_none() =>
        {
            Some(next)
        }
        _ => None,
    };
    if let Some(row) = named.or(set_off) {
        let cause = format!(
            "and {} {} could both be the header",
            grid.unit(),
            row.number
        );
        return Err(grid.invalid(
            header.number,
            &cause,
            "remove all above the row of names, and empty rows below it",
        ));
    }
    if !names_sample(header)
        && let Some(name) = value_in(header, below)
    {
        let cause = format!("seems to be no header: `{name:.40}` looks like a value");
        return Err(grid.invalid(header.number, &cause, NAME_HINT));
    }
    Ok(())
}

/// The first cell of a row that looks like a value, and not like the name of a column.
fn value_in<'a>(row: &'a Row, below: &[Row]) -> Option<&'a str> {
    let cells = row
        .cells
        .iter()
        .enumerate()
        .filter(|(_, name)| !name.is_empty());
    cells.take(COLUMNS_MAX).find_map(|(column, name)| {
        let is_number = name.contains(char::is_numeric) && !name.contains(char::is_alphabetic);
        let is_path = name.starts_with('/') || name.contains("://");
        let own_shape = shape(name);
        let is_like_others = below
            .iter()
            .any(|other| other.cells != row.cells && shape(other.cell(column)) == own_shape);
        (is_number || is_path || is_like_others).then_some(name.as_str())
    })
}

/// What the values of a column often share: the extension of a file, or all but their numbers.
fn shape(value: &str) -> String {
    if let Some(dot) = value.rfind('.').filter(|dot| dot + 1 < value.len()) {
        return value[dot..].into();
    }
    let mut shape = value.replace(char::is_numeric, "");
    shape.extend((shape.len() < value.len()).then_some('0'));
    shape
}

fn names_sample(row: &Row) -> bool {
    row.values().any(is_sample_name)
}

fn is_sample_name(cell: &str) -> bool {
    sample_column(&["", &cell.replace([' ', '-', '.', '#'], "")]) == 1
}
