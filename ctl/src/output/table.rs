//! Text tables: columns separated by two spaces, numbers right-aligned, no borders.
//!
//! On a narrow terminal the least important columns are dropped first, then the last one is
//! truncated. Other output is complete. For CSV see [`Column::csv`].

use std::borrow::Cow;

use unicode_width::UnicodeWidthChar;

use super::View;
use super::format::{csv_line, sanitize};
use crate::error::CliError;

/// Minimum width of a truncated last column; below that a column is dropped.
const LAST_COLUMN_MIN: usize = 16;

/// A table column for items of type `T`.
pub struct Column<T> {
    /// Name in `--columns`; in upper case, the header.
    pub name: Cow<'static, str>,
    /// Right-aligned, for numbers.
    pub right: bool,
    /// Priority on a narrow terminal.
    pub priority: ColumnPriority,
    /// Formats the cell of an item.
    pub render: Render<T>,
    /// Fields in CSV; empty to use `name` and `cell`.
    pub csv: Vec<CsvField<T>>,
}

/// The function that formats the cells of a column.
pub enum Render<T> {
    /// For a column that goctl defines.
    Fixed(fn(&T, &View) -> String),
    /// For a column that the items define. It gets the name of the column.
    Named(fn(&T, &str) -> String),
}

/// A CSV field: its name and a function that formats it.
pub type CsvField<T> = (&'static str, fn(&T, &View) -> String);

/// Priority of a column when space is limited.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum ColumnPriority {
    /// Never dropped.
    Always,
    /// Dropped on a narrow terminal after the `Low` columns.
    Normal,
    /// Dropped first.
    Low,
    /// Shown only with `-o wide`, `-o csv` or `--columns`.
    Wide,
    /// Shown only with `--columns`, so that the wide table and CSV keep their released columns.
    Named,
}

impl<T> Column<T> {
    /// Creates a left-aligned column.
    pub const fn left(
        name: &'static str,
        priority: ColumnPriority,
        cell: fn(&T, &View) -> String,
    ) -> Self {
        Column {
            name: Cow::Borrowed(name),
            right: false,
            priority,
            render: Render::Fixed(cell),
            csv: Vec::new(),
        }
    }

    /// Creates a right-aligned column.
    pub const fn right(
        name: &'static str,
        priority: ColumnPriority,
        cell: fn(&T, &View) -> String,
    ) -> Self {
        Column {
            name: Cow::Borrowed(name),
            right: true,
            priority,
            render: Render::Fixed(cell),
            csv: Vec::new(),
        }
    }

    /// Creates a left-aligned column whose name comes from the items.
    pub fn named(name: String, priority: ColumnPriority, cell: fn(&T, &str) -> String) -> Self {
        Column {
            name: Cow::Owned(name),
            right: false,
            priority,
            render: Render::Named(cell),
            csv: Vec::new(),
        }
    }
}

impl<T> Column<T> {
    /// Adds a CSV field that replaces the cell: a plain number with its unit in the name
    /// (`memory_bytes`), or one of several values in the cell.
    pub fn csv(mut self, name: &'static str, field: fn(&T, &View) -> String) -> Self {
        self.csv.push((name, field));
        self
    }

    /// Names the CSV field as in JSON, where that differs from the header.
    pub fn csv_name(self, name: &'static str) -> Self {
        match self.render {
            Render::Fixed(render) => self.csv(name, render),
            Render::Named(_) => self,
        }
    }

    /// Formats the cell of an item.
    pub fn cell(&self, item: &T, view: &View) -> String {
        match self.render {
            Render::Fixed(render) => render(item, view),
            Render::Named(render) => render(item, &self.name),
        }
    }

    /// True if this is the name of the column or of one of its CSV fields.
    fn has_name(&self, name: &str) -> bool {
        self.name == name || self.csv.iter().any(|(field, _)| *field == name)
    }

    /// Returns the names of the CSV fields.
    fn csv_names(&self) -> Vec<String> {
        match self.csv[..] {
            [] => vec![sanitize(&self.name)],
            _ => self.csv.iter().map(|(name, _)| (*name).into()).collect(),
        }
    }

    /// Formats the CSV fields of an item.
    fn csv_cells(&self, item: &T, view: &View) -> Vec<String> {
        match self.csv[..] {
            [] => vec![self.cell(item, view)],
            _ => self
                .csv
                .iter()
                .map(|(_, field)| field(item, view))
                .collect(),
        }
    }
}

/// Layout settings of a table.
pub struct Layout<'a> {
    /// Columns from `--columns`; empty for the default ones.
    pub names: &'a [String],
    /// Include the wide columns.
    pub wide: bool,
    /// Print a header line.
    pub header: bool,
    /// Width of the terminal, if there is one.
    pub width: Option<usize>,
    /// How values are formatted.
    pub view: View,
}

impl Layout<'_> {
    /// Formats items as a text table.
    ///
    /// # Errors
    /// Returns an error if a column does not exist.
    pub fn table<T>(&self, items: &[T], columns: &[Column<T>]) -> Result<String, CliError> {
        let mut selected = self.selected(columns)?;
        let mut cells: Vec<Vec<String>> = selected
            .iter()
            .map(|column| self.column_cells(items, column))
            .collect();
        if let Some(width) = self.width {
            if self.names.is_empty() && !items.is_empty() {
                drop_empty(&mut selected, &mut cells, usize::from(self.header));
            }
            drop_columns(&mut selected, &mut cells, width);
        }
        let widths: Vec<usize> = cells
            .iter()
            .map(|column| {
                column
                    .iter()
                    .map(|cell| display_width(cell))
                    .max()
                    .unwrap_or(0)
            })
            .collect();
        let mut text = String::new();
        for row in 0..items.len() + usize::from(self.header) {
            let line = self.line(row, &selected, &cells, &widths);
            text.push_str(line.trim_end());
            text.push('\n');
        }
        Ok(text)
    }

    /// Formats items as CSV (RFC 4180, but with LF line endings).
    ///
    /// # Errors
    /// Returns an error if a column does not exist.
    pub fn csv<T>(&self, items: &[T], columns: &[Column<T>]) -> Result<String, CliError> {
        let view = View {
            interactive: false,
            color: false,
            ..self.view
        };
        let selected = self.selected(columns)?;
        let mut text = String::new();
        if self.header {
            let names = selected.iter().flat_map(|column| column.csv_names());
            text.push_str(&csv_line(names));
        }
        for item in items {
            let cells = selected.iter().map(|column| column.csv_cells(item, &view));
            text.push_str(&csv_line(cells.flatten()));
        }
        Ok(text)
    }

    /// Formats only the first column, one item per line.
    pub fn names<T>(&self, items: &[T], columns: &[Column<T>]) -> String {
        let view = View {
            color: false,
            ..self.view
        };
        let name = |item| format!("{}\n", columns[0].cell(item, &view));
        items.iter().map(name).collect()
    }

    fn selected<'c, T>(&self, columns: &'c [Column<T>]) -> Result<Vec<&'c Column<T>>, CliError> {
        let adds = self.names.iter().any(|name| name.starts_with('+'));
        let mut selected: Vec<&Column<T>> = Vec::new();
        if self.names.is_empty() || adds {
            selected.extend(
                columns
                    .iter()
                    .filter(|c| c.priority != ColumnPriority::Named)
                    .filter(|c| self.wide || c.priority != ColumnPriority::Wide),
            );
        }
        for name in self.names {
            let name = name.strip_prefix('+').unwrap_or(name);
            let Some(column) = columns.iter().find(|column| column.has_name(name)) else {
                let known: Vec<&str> = columns.iter().map(|column| &*column.name).collect();
                return Err(CliError::usage(format!("unknown column `{name}`"))
                    .hint(format!("columns: {}", sanitize(&known.join(",")))));
            };
            if !selected.iter().any(|other| other.name == column.name) {
                selected.push(column);
            }
        }
        Ok(selected)
    }

    fn column_cells<T>(&self, items: &[T], column: &Column<T>) -> Vec<String> {
        let header = self.header.then(|| sanitize(&column.name).to_uppercase());
        let cells = items
            .iter()
            .map(|item| plain(&column.cell(item, &self.view)));
        header.into_iter().chain(cells).collect()
    }

    fn line<T>(
        &self,
        row: usize,
        selected: &[&Column<T>],
        cells: &[Vec<String>],
        widths: &[usize],
    ) -> String {
        let mut line = String::new();
        for (at, column) in selected.iter().enumerate() {
            let cell = &cells[at][row];
            let pad = " ".repeat(widths[at] - display_width(cell));
            if at > 0 {
                line.push_str("  ");
            }
            let used = display_width(&line);
            match (column.right, self.width) {
                (true, _) => line.push_str(&format!("{pad}{cell}")),
                (false, Some(width)) if at + 1 == selected.len() => {
                    line.push_str(&truncate(cell, width.saturating_sub(used)));
                }
                (false, _) => line.push_str(&format!("{cell}{pad}")),
            }
        }
        line
    }
}

/// Drops columns whose cells are all empty.
fn drop_empty<T>(
    selected: &mut Vec<&Column<T>>,
    cells: &mut Vec<Vec<String>>,
    header_lines: usize,
) {
    for at in (0..selected.len()).rev() {
        let is_empty = cells[at].iter().skip(header_lines).all(String::is_empty);
        if is_empty && selected[at].priority != ColumnPriority::Always {
            selected.remove(at);
            cells.remove(at);
        }
    }
}

/// Drops the least important columns, rightmost first, until the table fits. The last column may be
/// truncated to [`LAST_COLUMN_MIN`].
fn drop_columns<T>(selected: &mut Vec<&Column<T>>, cells: &mut Vec<Vec<String>>, width: usize) {
    let required_width = |selected: &[&Column<T>], cells: &[Vec<String>]| -> usize {
        let widths = cells.iter().enumerate().map(|(at, column)| {
            let whole = column
                .iter()
                .map(|cell| display_width(cell))
                .max()
                .unwrap_or(0);
            let can_truncate = at + 1 == selected.len() && !selected[at].right;
            2 + if can_truncate {
                whole.min(LAST_COLUMN_MIN)
            } else {
                whole
            }
        });
        widths.sum::<usize>().saturating_sub(2)
    };
    while required_width(selected, cells) > width {
        let candidate = (0..selected.len()).max_by_key(|at| (selected[*at].priority, *at));
        match candidate.filter(|at| selected[*at].priority != ColumnPriority::Always) {
            Some(at) => {
                selected.remove(at);
                cells.remove(at);
            }
            None => return,
        }
    }
}

/// Returns the display width of a text, without colour codes.
fn display_width(text: &str) -> usize {
    let mut count = 0;
    let mut code = false;
    for c in text.chars() {
        match (code, c) {
            (false, '\u{1b}') => code = true,
            (false, _) => count += c.width().unwrap_or(0),
            (true, 'm') => code = false,
            (true, _) => {}
        }
    }
    count
}

/// Truncates a text to a width, with an ellipsis.
fn truncate(text: &str, width: usize) -> String {
    if display_width(text) <= width || text.contains('\u{1b}') {
        return text.to_owned();
    }
    let mut left = width.saturating_sub(1);
    let fits = |c: &char| {
        let rest = left.checked_sub(c.width().unwrap_or(0));
        left = rest.unwrap_or(0);
        rest.is_some()
    };
    let truncated: String = text.chars().take_while(fits).collect();
    format!("{truncated}…")
}

/// Replaces control characters, so that untrusted text cannot move the cursor. Keeps escape
/// characters: only goctl adds them, for colours.
fn plain(cell: &str) -> String {
    let replace = |c: char| {
        if c.is_control() && c != '\u{1b}' {
            ' '
        } else {
            c
        }
    };
    cell.chars().map(replace).collect()
}

#[cfg(test)]
mod tests;
