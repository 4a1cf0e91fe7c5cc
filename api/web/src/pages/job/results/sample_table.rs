//! One file of each sample that is no figure. The rows of CSV and TSV files form one table.

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use futures_util::future::join_all;
use maud::{Markup, html};
use notation::format;
use tokio::time::timeout;

use super::written::Task;
use super::{absence, file_url, label, name, path_in_view};
use crate::error::Result;
use crate::pages::preview::{self, View};
use crate::session::Session;
use crate::ui;

/// Rows of each sample, and columns.
const ROWS_MAX: usize = 3;
const COLUMNS_MAX: usize = 12;
/// Files that are read at the same time.
const READS_MAX: usize = 4;
/// Time to read all files. After it, they are only listed.
const READ_TIMEOUT: Duration = Duration::from_secs(10);

/// The first rows of a file, with one more than is shown below a header. Empty if it is no table.
type Rows = Vec<Vec<String>>;

/// `path` is the file of each task, or its folder.
pub(super) async fn render(session: &Session, tasks: &[Task], path: &str) -> Markup {
    let mut tables = Vec::new();
    if preview::is_table(path) {
        let read = timeout(READ_TIMEOUT, Box::pin(read(session, tasks, path))).await;
        tables = read.ok().and_then(Result::ok).unwrap_or_default();
    }
    tables.resize(tasks.len(), Rows::new());
    let header = take_header(&mut tables);
    let widths = tables.iter().flatten().chain(&header).map(Vec::len);
    let width = widths.max().unwrap_or(0);
    let heading = |column: usize| match header.as_ref().and_then(|names| names.get(column)) {
        Some(name) if !name.trim().is_empty() => name.clone(),
        _ => format!("Column {}", column + 1),
    };
    html! {
        div .table role="group" aria-label="Samples" tabindex="0" { table {
            thead { tr {
                th scope="col" { "Sample" }
                @for column in 0..width { th scope="col" { (heading(column)) } }
                th scope="col" { "File" }
            } }
            tbody { @for (task, rows) in tasks.iter().zip(&tables) {
                (sample(task, rows, width, path))
            } }
        } }
        @if width > 0 {
            p .muted {
                "At most " (ROWS_MAX) " rows and " (COLUMNS_MAX) " columns of each file are shown."
            }
        }
    }
}

fn sample(task: &Task, rows: &Rows, width: usize, path: &str) -> Markup {
    let count = rows.len().clamp(1, ROWS_MAX);
    let first_file = if task.state.is_none() {
        task.files.first()
    } else {
        None
    };
    let file = html! {
        @if let Some(file) = first_file {
            a .underlined href=(file_url(task.id, file)) {
                @if file.path == path { "Open" } @else { (name(&file.path)) }
            }
            small {
                " (" (format::size(file.size_bytes))
                @if file.size_bytes < 1 << 10 { " bytes" }
                @if rows.len() > ROWS_MAX { ", with more rows" }
                ")"
            }
        } @else {
            span .muted { (absence(task)) }
        }
    };
    html! {
        @for index in 0..count { tr {
            @if index == 0 { th scope="row" rowspan=(count) { (label(task)) } }
            @for column in 0..width {
                @let cell = rows.get(index).and_then(|row| row.get(column));
                td { @if let Some(cell) = cell { (cell) } }
            }
            @if index == 0 { td rowspan=(count) { (file) } }
        } }
    }
}

/// The rows of each task. A file that cannot be read has none.
async fn read(session: &Session, tasks: &[Task], path: &str) -> Result<Vec<Rows>> {
    let has_file = |task: &Task| task.state.is_none() && !task.files.is_empty();
    let mut views = BTreeMap::new();
    for task in tasks {
        if let Entry::Vacant(place) = views.entry(task.id.job)
            && has_file(task)
        {
            place.insert(View::of_job(session, task.id.job.into(), None, path).await?);
        }
    }
    let mut tables = Vec::new();
    for group in tasks.chunks(READS_MAX) {
        let mut reads = Vec::new();
        for task in group {
            let view = if has_file(task) {
                views.get(&task.id.job)
            } else {
                None
            };
            reads.push(first_rows(session, view, path_in_view(task, path)));
        }
        tables.extend(join_all(reads).await);
    }
    Ok(tables)
}

async fn first_rows(session: &Session, view: Option<&View>, file: String) -> Rows {
    let Some(view) = view else {
        return Rows::new();
    };
    let rows = preview::rows(session, view, &file).await;
    let cells =
        |row: &Vec<String>| Vec::from_iter(row.iter().take(COLUMNS_MAX).map(|cell| ui::line(cell)));
    rows.iter().take(ROWS_MAX + 2).map(cells).collect()
}

/// Removes the first row from all tables if they agree in it, and one of them has more rows.
fn take_header(tables: &mut [Rows]) -> Option<Vec<String>> {
    let first = tables.iter().find(|rows| rows.len() > 1)?[0].clone();
    let mut firsts = tables.iter().filter_map(|rows| rows.first());
    if firsts.any(|row| *row != first) {
        return None;
    }
    for rows in tables.iter_mut().filter(|rows| !rows.is_empty()) {
        rows.remove(0);
    }
    Some(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn table(rows: &[&str]) -> Rows {
        rows.iter().map(|cell| vec![(*cell).to_owned()]).collect()
    }

    #[test]
    fn only_a_common_first_row_is_a_header() {
        let mut same = [table(&["reads", "7"]), table(&[]), table(&["reads"])];
        assert_eq!(take_header(&mut same), Some(vec!["reads".into()]));
        assert_eq!(same, [table(&["7"]), table(&[]), table(&[])]);
        assert_eq!(take_header(&mut [table(&["1", "2"]), table(&["3"])]), None);
        assert_eq!(take_header(&mut [table(&["7"]), table(&["7"])]), None);
    }
}
