//! Finds the row with the names of the columns, below titles or in a section of an Illumina sheet.
//!
//! The header is the first row that is neither a comment nor a title. Words decide only where the
//! structure has two readings. A sheet is refused if that row is not evidently its header.

use super::evidence::{self, is_sample_name, names_sample};
use super::{Grid, PROBE_ROWS_MAX, Row, SheetOptions, variable};
use crate::usage_error::UsageError;

/// The sections with the samples, in versions 1 and 2 of Illumina's format.
const DATA_SECTIONS: [&str; 2] = ["[Data]", "[BCLConvert_Data]"];
/// A text with more words is a title.
const NAME_WORDS_MAX: usize = 3;

/// Removes the header and all above it, and returns the header.
pub(super) fn take(grid: &mut Grid, options: &SheetOptions) -> Result<Row, UsageError> {
    if options.header_row.is_none() {
        keep_data_section(grid)?;
    }
    if grid.rows.is_empty() {
        return Err(
            UsageError::new("it has no rows").hint("write a row of names, and one for each task")
        );
    }
    let position = match options.header_row {
        Some(0) => {
            let rows = probe(&grid.rows);
            if let [first, below @ ..] = &rows[..]
                && names_sample(first)
                && evidence::has_names(first, below)
                && !options.keeps("headers")
            {
                let cause = "looks like a header, but would be a task with --header-row 0";
                let remedy = "omit --header-row; if it is a task, add --sheet-keep headers";
                return Err(grid.invalid(first.number, cause, remedy));
            }
            let width = grid
                .rows
                .iter()
                .filter(|row| !row.is_comment)
                .map(Row::width)
                .max();
            let cells = (0..width.unwrap_or(1)).map(|column| variable::name("", column));
            return Ok(Row {
                cells: cells.collect(),
                ..Row::default()
            });
        }
        Some(number) => grid
            .rows
            .iter()
            .position(|row| row.number == number)
            .ok_or_else(|| {
                grid.invalid(
                    number,
                    "is empty",
                    "count --header-row from 1, with the empty rows",
                )
            })?,
        None => find(grid)?,
    };
    let mut header = grid.rows.remove(position);
    let above = Vec::from_iter(grid.rows.drain(..position));
    if let Some(title) = above.first() {
        let what = format!(
            "is the header: skipped what is above it, from `{:.40}`",
            title.first_value()
        );
        grid.note(header.number, &what);
    }
    if has_row_names(grid, &header, &probe(&grid.rows)) {
        header.cells.insert(0, String::new());
    }
    if options.separator.is_none() && may_be_spaced(grid, &header) {
        let remedy = "use --separator space or --separator none";
        return Err(grid.invalid(
            header.number,
            "could name one column, or several between spaces",
            remedy,
        ));
    }
    if options.header_row.is_none() && !grid.rows.is_empty() {
        check_other_headers(grid, &header, options)?;
        if !evidence::is_expected(&header, &options.expected_columns()) {
            check_evidence(grid, &header, above.last())?;
        }
    }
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
    let name = grid.rows[start].cell(0).to_owned();
    let is_data = |row: &&Row| {
        let mut known = DATA_SECTIONS.iter();
        is_section(row) && known.any(|known| row.cell(0).eq_ignore_ascii_case(known))
    };
    if let Some(second) = grid.rows.iter().filter(is_data).nth(1) {
        let message = format!("line {} begins a second section of samples", second.number);
        return Err(UsageError::new(message).hint("put all samples into one section"));
    }
    grid.notes
        .push(format!("skipped all but the section {name}"));
    grid.rows.drain(..=start);
    if let Some(end) = grid.rows.iter().position(is_section) {
        grid.rows.truncate(end);
    }
    Ok(())
}

/// The position of the header among the rows.
fn find(grid: &Grid) -> Result<usize, UsageError> {
    let rows = probe(&grid.rows);
    let Some(first) = rows.first() else {
        return Ok(0);
    };
    let position = |row: &Row| grid.rows.partition_point(|other| other.number < row.number);
    let width = rows.iter().map(|row| row.width()).max().unwrap_or_default();
    let comments = &grid.rows[..position(first)];
    let fits = |row: &&Row| {
        row.width() >= width && (grid.is_workbook || row.cells.len() == first.cells.len())
    };
    // QIIME, VCF and BED begin their header with `#`.
    let is_marked = |row: &&Row| !row.cell(0).starts_with("# ") && !row.cell(0).starts_with("##");
    let marked = comments.iter().filter(fits).find(|row| names_sample(row));
    let marked = marked.or(comments
        .iter()
        .filter(fits)
        .find(is_marked)
        .filter(|_| !is_sample_name(first.first_value())));
    if let Some(marked) = marked {
        return Ok(position(marked));
    }
    if let Some(comment) = comments.last().filter(fits)
        && value_in(first, &rows[1..]).is_some()
    {
        return Err(ambiguity(grid, comment, first));
    }
    let titles = if has_row_names(grid, first, &rows[1..]) {
        0
    } else {
        count_titles(grid, &rows)
    };
    let header = rows[titles];
    if titles > 0 && may_be_single_column(grid, &rows[..=titles]) {
        let remedy = format!(
            "use --header-row {} if it is a title, or else --separator none",
            header.number
        );
        return Err(grid.invalid(
            first.number,
            "could be a title, or the header of one column",
            &remedy,
        ));
    }
    if let [_, next, below @ ..] = &rows[titles..]
        && !below.is_empty()
    {
        let is_named = is_sample_name(next.first_value());
        // A key with its value, an empty row, and then a table.
        let is_set_off = count(header) == 2
            && grid.gap(header, &grid.rows[position(header) + 1]) > 0
            && grid.gap(next, below[0]) == 0
            && (is_named || !names_sample(header) && value_in(next, below).is_none());
        let may_be_title = count(header) == 1 && header.first_value().contains(' ');
        if is_set_off || may_be_title && is_named {
            return Err(ambiguity(grid, header, next));
        }
    }
    Ok(position(header))
}

/// A title has one value. Rows with more are skipped only if they lack names for the values below.
fn count_titles(grid: &Grid, rows: &[&Row]) -> usize {
    let follows_gap = |index: usize| {
        (1..rows.len()).contains(&index) && grid.gap(rows[index - 1], rows[index]) > 0
    };
    let widest = rows.iter().map(|row| count(row)).max().unwrap_or_default();
    let is_complete = |index: usize| {
        let has_name = |column| column == 0 || !rows[index].cell(column).is_empty();
        rows[index..].iter().all(|row| {
            (0..row.width()).all(|column| has_name(column) || row.cell(column).is_empty())
        })
    };
    if widest == 1 {
        let named = rows.iter().position(|row| names_sample(row));
        let is_sentence = rows[0].first_value().split(' ').count() > NAME_WORDS_MAX;
        return named
            .filter(|index| follows_gap(*index) || *index == 1 && is_sentence)
            .unwrap_or(0);
    }
    // R and pandas leave the name of the first column empty.
    let names_second = |index: usize| {
        widest == 2 && rows[index].width() == 2 && !follows_gap(index + 1) && is_complete(index)
    };
    let first = (0..rows.len()).find(|index| {
        count(rows[*index]) > 1 || names_second(*index) || names_sample(rows[*index])
    });
    let first = first.unwrap_or_default();
    if is_complete(first) {
        return first;
    }
    let full = rows
        .iter()
        .position(|row| count(row) == widest)
        .unwrap_or_default();
    let is_set_off = follows_gap(full) && !names_sample(rows[first]) && count(rows[first]) <= 2;
    let is_filled = rows.iter().skip(full + 1).any(|row| count(row) == widest);
    let is_named = names_sample(rows[full]) && !names_sample(rows[first]);
    let begins_with_name = is_sample_name(rows[full].first_value());
    // Rows of data between both show that the first is a header with an unnamed column.
    let is_apart = full <= first + 1 || follows_gap(full);
    if is_named && begins_with_name || (is_named || is_set_off) && is_filled && is_apart {
        full
    } else {
        first
    }
}

/// `write.table` of R gives its header one cell less than the rows. Decimal commas do so too.
fn has_row_names(grid: &Grid, header: &Row, below: &[&Row]) -> bool {
    let (Some(first), Some(separator)) = (below.first(), grid.separator) else {
        return false;
    };
    let is_quoted = header.is_quoted && below.iter().all(|row| row.is_quoted);
    below
        .iter()
        .all(|row| row.cells.len() == header.cells.len() + 1)
        && below.iter().any(|row| row.width() == row.cells.len())
        && grid.gap(header, first) == 0
        && (is_quoted || separator.is_ascii_whitespace())
        && (first.cell(0) == "1" || count(header) > 1 && !is_sample_name(first.cell(0)))
}

/// A few words directly above the other lines may name one column whose values have a separator.
fn may_be_single_column(grid: &Grid, rows: &[&Row]) -> bool {
    let [first, .., header] = rows else {
        return false;
    };
    !grid.is_workbook
        && first.cells.len() == 1
        && header.cells.len() > 1
        && header.number < first.number + rows.len()
        && !names_sample(header)
        && first.cell(0).split(' ').count() <= NAME_WORDS_MAX
}

/// True for a single column whose lines all have the same number of words.
fn may_be_spaced(grid: &Grid, header: &Row) -> bool {
    let words = |row: &Row| {
        (row.cells.len() == 1 && !row.is_quoted).then(|| row.cell(0).split_whitespace().count())
    };
    let names = words(header);
    !grid.is_workbook
        && names > Some(1)
        && !names_sample(header)
        && grid
            .rows
            .iter()
            .all(|row| row.is_comment || words(row) == names)
}

/// Refuses a later row that names the sample column too, and has no values.
fn check_other_headers(
    grid: &Grid,
    header: &Row,
    options: &SheetOptions,
) -> Result<(), UsageError> {
    let below = probe(&grid.rows);
    let repeats = |row: &Row| {
        let is_name = |cell| header.values().any(|name| name == cell);
        count(row) == count(header) && row.values().all(is_name)
    };
    let named = grid
        .rows
        .iter()
        .filter(|row| !row.is_comment && is_sample_name(row.first_value()) && !repeats(row));
    let has_only_names = |row: &&Row| evidence::first_value(row, &below).is_none();
    match named.take(PROBE_ROWS_MAX).find(has_only_names) {
        Some(other) if !options.keeps("headers") => Err(ambiguity(grid, header, other)),
        Some(_) | None => Ok(()),
    }
}

/// Refuses a header that may be a task or a comment.
fn check_evidence(grid: &Grid, header: &Row, above: Option<&Row>) -> Result<(), UsageError> {
    let below = probe(&grid.rows);
    let is_marked = header.is_comment || header.cell(0).starts_with('#');
    if is_marked
        && !evidence::is_doubtful_comment(header.cell(0))
        && let [next, rest @ ..] = &below[..]
    {
        if may_be_comment(header, next, rest) || evidence::first_value(header, &below).is_some() {
            return Err(ambiguity(grid, header, next));
        }
        return Ok(());
    }
    if evidence::has_names(header, &below) {
        return Ok(());
    }
    if let Some(comment) = above.filter(|row| names_each_column(row, header)) {
        return Err(ambiguity(grid, comment, header));
    }
    let value = evidence::first_value(header, &below).unwrap_or(header.first_value());
    let cause = format!("could be the header or a task, since `{value:.40}` may be a value");
    let remedy = format!(
        "use --header-row {} if it names the columns, or --header-row 0 if there is no header",
        header.number
    );
    Err(grid.invalid(header.number, &cause, &remedy))
}

/// True for a skipped comment that has a name for each column of the header below it.
fn names_each_column(comment: &Row, header: &Row) -> bool {
    comment.is_comment
        && count(comment) > 1
        && comment.width() == header.width()
        && !names_sample(header)
}

/// For a header with `#`: true unless it names the sample first, or the next row is evidently a
/// task. A row that repeats a name above numbers is no task.
fn may_be_comment(header: &Row, next: &Row, rest: &[&Row]) -> bool {
    let repeats = |column| {
        let has_number = |row: &&Row| row.cell(column).parse::<f64>().is_ok();
        next.cell(column).eq_ignore_ascii_case(header.cell(column)) && rest.iter().all(has_number)
    };
    if !rest.is_empty() && (1..header.width()).any(repeats) {
        return true;
    }
    if is_sample_name(header.first_value()) {
        return false;
    }
    if evidence::may_be_header(next, rest) {
        return true;
    }
    let is_sentence = header.values().any(|cell| cell.contains(' '));
    let below = [&[next], rest].concat();
    let has_names = !is_sentence && evidence::may_be_header(header, &below);
    !has_names && evidence::first_value(next, rest).is_none()
}

fn ambiguity(grid: &Grid, one: &Row, other: &Row) -> UsageError {
    let cause = format!(
        "and {} {} could both be the header",
        grid.unit(),
        other.number
    );
    let remedy = format!(
        "use --header-row {} or --header-row {}, or remove one of them",
        one.number, other.number
    );
    grid.invalid(one.number, &cause, &remedy)
}

/// The first rows that are no comments.
fn probe(rows: &[Row]) -> Vec<&Row> {
    rows.iter()
        .filter(|row| !row.is_comment)
        .take(PROBE_ROWS_MAX)
        .collect()
}

fn count(row: &Row) -> usize {
    row.values().count()
}

/// The first cell that looks like a value, unless the row names the sample column.
fn value_in<'a>(row: &'a Row, below: &[&Row]) -> Option<&'a str> {
    if names_sample(row) {
        return None;
    }
    evidence::first_value(row, below)
}
