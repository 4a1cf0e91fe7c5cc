//! Prints a long list of jobs without holding the jobs.
//!
//! Most formats are printed page by page. A table needs the widths of all rows first, so it keeps
//! the text of its cells.

use api_types::jobs::Job;
use unicode_width::UnicodeWidthStr;

use crate::error::CliError;
use crate::output::table::{Column, ColumnPriority, Layout, Render};
use crate::output::{Format, Output, View};

/// Rows that are formatted at once.
const PAGE_ROWS: usize = 500;
/// Follows each cell of a row. Cells are sanitized, so none contains it.
const SEPARATOR: char = '\0';

/// The cells of a row.
struct Row(Box<str>);

/// For each position of a column, the function that reads its cell.
#[rustfmt::skip]
const CELLS: [fn(&Row, &View) -> String; 16] = [
    cell::<0>, cell::<1>, cell::<2>, cell::<3>, cell::<4>, cell::<5>, cell::<6>, cell::<7>,
    cell::<8>, cell::<9>, cell::<10>, cell::<11>, cell::<12>, cell::<13>, cell::<14>, cell::<15>,
];

/// Prints what [`Output::list`] would print of all jobs.
pub(super) struct Printer<'a> {
    output: &'a Output,
    jobs: Vec<Job>,
    has_printed: bool,
    rows: Vec<Row>,
    widths: [usize; CELLS.len()],
}

impl<'a> Printer<'a> {
    pub(super) fn new(output: &'a Output) -> Printer<'a> {
        Printer {
            output,
            jobs: Vec::new(),
            has_printed: false,
            rows: Vec::new(),
            widths: Default::default(),
        }
    }

    pub(super) fn add(&mut self, job: Job, columns: &[Column<Job>]) -> Result<(), CliError> {
        let output = self.output;
        if !matches!(output.format, Format::Table | Format::Wide) {
            if self.jobs.len() == PAGE_ROWS {
                self.print_page(columns, false)?;
            }
            self.jobs.push(job);
            return Ok(());
        }
        let needs_all = output.format == Format::Wide || !output.columns.is_empty();
        let mut row = String::new();
        for (at, column) in columns.iter().enumerate() {
            if needs_all || column.priority != ColumnPriority::Wide {
                let cell = column.cell(&job, &output.view);
                self.widths[at] = self.widths[at].max(width(&cell));
                row.push_str(&cell);
            }
            row.push(SEPARATOR);
        }
        self.rows.push(Row(row.as_str().into()));
        Ok(())
    }

    pub(super) fn finish(mut self, columns: &[Column<Job>]) -> Result<(), CliError> {
        if self.rows.is_empty() {
            return self.print_page(columns, true);
        }
        let output = self.output;
        let columns = Vec::from_iter(columns.iter().zip(CELLS).map(|(column, render)| Column {
            name: column.name.clone(),
            right: column.right,
            priority: column.priority,
            render: Render::Fixed(render),
            csv: column.csv.iter().map(|(name, _)| (*name, render)).collect(),
        }));
        let layout = Layout {
            names: &output.columns,
            wide: output.format == Format::Wide,
            header: !output.no_headers,
            width: output.width,
            view: output.view,
        };
        // Each page gets the same layout from a last row with the widest cells, which is cut off.
        let widest = self
            .widths
            .map(|width| format!("{}{SEPARATOR}", "x".repeat(width)))
            .concat();
        let mut rows = self.rows.into_iter();
        let mut skipped = 0;
        while rows.len() > 0 {
            let page = Vec::from_iter(
                rows.by_ref()
                    .take(PAGE_ROWS)
                    .chain([Row(widest.as_str().into())]),
            );
            let table = layout.table(&page, &columns)?;
            let mut lines = table.split_inclusive('\n');
            lines.next_back();
            output.stdout(&String::from_iter(lines.skip(skipped)))?;
            skipped = layout.header.into();
        }
        Ok(())
    }

    fn print_page(&mut self, columns: &[Column<Job>], is_last: bool) -> Result<(), CliError> {
        let jobs = std::mem::take(&mut self.jobs);
        let is_first = !std::mem::replace(&mut self.has_printed, true);
        match self.output.format {
            Format::Json if !jobs.is_empty() => {
                let list = serde_json::to_string_pretty(&jobs).map_err(std::io::Error::from)?;
                let items = list.trim_matches(['[', ']']).trim_end();
                let start = if is_first { "[" } else { "," };
                let end = if is_last { "\n]\n" } else { "" };
                self.output.stdout(&format!("{start}{items}{end}"))
            }
            Format::Csv if !is_first => self.output.rows(&jobs, columns, false),
            _ => self.output.list(&jobs, columns),
        }
    }
}

fn cell<const AT: usize>(row: &Row, _: &View) -> String {
    row.0.split(SEPARATOR).nth(AT).unwrap_or_default().into()
}

/// The width of a cell without its colour codes.
fn width(cell: &str) -> usize {
    let mut parts = cell.split('\u{1b}');
    let plain = parts.next().unwrap_or_default().width();
    plain
        + parts
            .filter_map(|part| Some(part.split_once('m')?.1.width()))
            .sum::<usize>()
}
