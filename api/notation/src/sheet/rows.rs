//! Which rows below the header are tasks, and what the user is told about the others.

use std::collections::BTreeSet;

use api_types::row::sample_column;

use super::{Grid, Row, evidence, plural};
use crate::usage_error::UsageError;

const TOTALS: [&str; 6] = ["total", "totals", "grand total", "sum", "summe", "gesamt"];
/// The relative error of a sum of rounded values.
const SUM_ERROR_MAX: f64 = 1e-9;

/// Refuses a row that has the names of the header, as in sheets that were joined.
pub(super) fn check_repeated_header(grid: &Grid, header: &Row) -> Result<(), UsageError> {
    let plain = |name: &str| name.trim_matches(['#', '"', ' ']).to_lowercase();
    let names = BTreeSet::from_iter(header.values().map(plain));
    let repeats = |row: &&Row| {
        row.values().all(|cell| names.contains(&plain(cell)))
            && BTreeSet::from_iter(row.values().map(plain)) == names
            // As a comment it is skipped, which is right if the columns stay in their order.
            && !(row.is_comment && row.values().map(plain).eq(header.values().map(plain)))
    };
    let Some(row) = grid.rows.iter().find(repeats) else {
        return Ok(());
    };
    let remedy = "remove it, and give all rows the same order of columns; if it is a task, use \
                  --sheet-keep headers";
    Err(grid.invalid(row.number, "repeats the header", remedy))
}

/// Refuses a comment that may be a sample, such as `#2`, or whose sample is the error of a formula.
pub(super) fn check_doubtful_comments(grid: &Grid, header: &Row) -> Result<(), UsageError> {
    let may_be_sample = |row: &&Row| {
        let is_remark = header.width() > 1 && row.width() == 1 && row.cell(0).contains(' ');
        row.is_comment && evidence::is_doubtful_comment(row.cell(0)) && !is_remark
    };
    let Some(row) = grid.rows.iter().find(may_be_sample) else {
        return Ok(());
    };
    let cause = format!("could be a comment or the sample `{:.40}`", row.cell(0));
    let remedy = "to run it, use --sheet-keep comments; to skip it, put a space after the #, or \
                  use --sheet-keep numbered-comments";
    Err(grid.invalid(row.number, &cause, remedy))
}

/// Removes comments, and notes them and the empty rows.
pub(super) fn skip(grid: &mut Grid, header: &Row) {
    let above = [header].into_iter().chain(&grid.rows);
    let empty: usize = above
        .zip(&grid.rows)
        .map(|(above, row)| grid.gap(above, row))
        .sum();
    grid.notes
        .extend((empty > 0).then(|| format!("skipped {empty} empty row{}", plural(empty))));
    let is_rule = |row: &Row| {
        row.values()
            .all(|cell| cell.len() > 2 && cell.trim_matches(['-', ':']).is_empty())
    };
    if grid.separator == Some(b'|') && grid.rows.first().is_some_and(is_rule) {
        let rule = grid.rows.remove(0);
        grid.note(rule.number, "is skipped as the rule of a table in Markdown");
    }
    let comments = Vec::from_iter(grid.rows.extract_if(.., |row| row.is_comment));
    if comments.is_empty() {
        return;
    }
    let count = comments.len();
    let list = grid.list(&Vec::from_iter(comments.iter().map(|row| row.number)));
    let text = format!("skipped {count} comment{}: {list}", plural(count));
    if comments
        .iter()
        .any(|row| row.values().count() > 1 || !row.cell(0).starts_with("# "))
    {
        grid.warnings.push(format!(
            "{text}; to run such rows, use --sheet-keep comments"
        ));
    } else {
        grid.notes.push(text);
    }
}

/// Refuses a last row that adds up a column, and has the name of a total or none.
pub(super) fn check_total(grid: &mut Grid) -> Result<(), UsageError> {
    let Some((last, others)) = grid.rows.split_last() else {
        return Ok(());
    };
    let is_named = TOTALS.contains(&last.first_value().to_lowercase().trim_end_matches(':'));
    let lacks_name = last.cell(0).is_empty() && others.iter().all(|row| !row.cell(0).is_empty());
    let adds_up = |column| {
        [".", ""].into_iter().any(|comma| {
            let number = |row: &Row| {
                row.cell(column)
                    .trim_end_matches('%')
                    .replace(',', comma)
                    .parse::<f64>()
                    .ok()
            };
            let terms = Vec::from_iter(
                others
                    .iter()
                    .filter_map(number)
                    .filter(|term| term.is_normal()),
            );
            let sum: f64 = terms.iter().sum();
            terms.len() > 1
                && number(last).is_some_and(|total| (total / sum - 1.0).abs() < SUM_ERROR_MAX)
        })
    };
    let mut filled = (0..last.width()).filter(|column| !last.cell(*column).is_empty());
    if is_named && filled.clone().any(adds_up)
        || lacks_name && last.width() > 0 && filled.all(adds_up)
    {
        return Err(grid.invalid(
            last.number,
            "is the total of the others",
            "remove it; if it is a sample, use --sheet-keep total",
        ));
    }
    if is_named {
        grid.warn(last.number, "has the name of a total, but is a task too");
    }
    Ok(())
}

pub(super) fn note_doubts(grid: &mut Grid, columns: &[String]) {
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
    let numbers = grid.rows.iter().map(|row| row.number);
    let hidden = Vec::from_iter(numbers.filter(|number| grid.hidden.contains(number)));
    let what = match hidden.len() {
        0 => return,
        1 => "is hidden or filtered out, but is a task too: delete it to leave it out",
        _ => "are hidden or filtered out, but are tasks too: delete them to leave them out",
    };
    grid.notes.push(format!("{} {what}", grid.list(&hidden)));
}
