//! Output: results on standard output, messages on standard error.
//!
//! On a terminal, tables are fitted to its width; otherwise they are complete.

mod csv;
pub mod fields;
pub mod format;
pub mod progress;
pub mod table;

use std::io::Write;
#[cfg(unix)]
use std::os::unix::fs::MetadataExt;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicBool, Ordering};

use jiff::Timestamp;
use serde::Serialize;

use crate::error::{CliError, ErrorKind};
use table::{Column, Layout};

/// True if the last output of a job on standard error, or on the same terminal, did not end with a
/// newline.
static IS_MID_LINE: AtomicBool = AtomicBool::new(false);

/// True if standard output and standard error are the same terminal, file or pipe.
#[cfg(unix)]
static IS_SAME_FILE: LazyLock<bool> = LazyLock::new(|| {
    let id = |path| {
        let file = std::fs::metadata(path).ok()?;
        Some((file.dev(), file.ino()))
    };
    let stdout = id("/dev/stdout");
    stdout.is_some() && stdout == id("/dev/stderr")
});
#[cfg(windows)]
static IS_SAME_FILE: LazyLock<bool> = LazyLock::new(|| {
    use std::io::IsTerminal;
    std::io::stdout().is_terminal() && std::io::stderr().is_terminal()
});

/// Output format.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum)]
pub enum Format {
    /// Human-readable columns
    #[default]
    Table,
    /// Additional columns
    Wide,
    /// A single JSON document
    Json,
    /// One JSON document per line
    Jsonl,
    /// A single YAML document
    Yaml,
    /// Comma-separated values with all columns
    Csv,
    /// Only names or IDs
    Name,
}

/// When to colorize the output.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum)]
pub enum Color {
    /// On a terminal, unless NO_COLOR is set
    #[default]
    Auto,
    /// Always
    Always,
    /// Never
    Never,
}

/// Output settings.
#[derive(Clone, Debug)]
pub struct Output {
    /// Output format.
    pub format: Format,
    /// Columns to show; with a `+` prefix, in addition to the default ones.
    pub columns: Vec<String>,
    /// Omit the header line.
    pub no_headers: bool,
    /// Print only results, no status messages.
    pub quiet: bool,
    /// How values are formatted.
    pub view: View,
    /// Width of the terminal; `None` if standard output is not a terminal.
    pub width: Option<usize>,
    /// Standard error is a terminal.
    pub stderr_tty: bool,
}

/// How values are formatted.
#[derive(Clone, Copy, Debug)]
pub struct View {
    /// Current time.
    pub now: Timestamp,
    /// Standard output is a terminal: use relative times.
    pub interactive: bool,
    /// Use UTC instead of local time.
    pub utc: bool,
    /// Use colours.
    pub color: bool,
}

impl Output {
    /// Prints a list of items.
    ///
    /// # Errors
    /// Returns an error if standard output is closed, or a column is unknown.
    pub fn list<T: Serialize>(&self, items: &[T], columns: &[Column<T>]) -> Result<(), CliError> {
        match self.format {
            Format::Json => self.json(&items),
            Format::Yaml => self.yaml(&items),
            Format::Jsonl => items.iter().try_for_each(|item| self.json_line(item)),
            Format::Table | Format::Wide | Format::Csv | Format::Name => {
                self.rows(items, columns, !self.no_headers)
            }
        }
    }

    /// Like [`Output::list`]. A terminal would cut the long texts of `details`, so it gets them as
    /// `lines` below each row, in place of these columns.
    ///
    /// # Errors
    /// As [`Output::list`].
    pub fn list_with_details<T: Serialize>(
        &self,
        items: &[T],
        (mut columns, details): (Vec<Column<T>>, Vec<Column<T>>),
        lines: fn(&T) -> Vec<String>,
    ) -> Result<(), CliError> {
        let is_table = matches!(self.format, Format::Table | Format::Wide);
        if !is_table || self.width.is_none() || !self.columns.is_empty() {
            columns.extend(details);
            return self.list(items, &columns);
        }
        let table = self.layout(!self.no_headers).table(items, &columns)?;
        let mut rows = table.split_inclusive('\n');
        let mut text = String::from_iter(rows.by_ref().take(usize::from(!self.no_headers)));
        for (row, item) in rows.zip(items) {
            text += row;
            for line in lines(item) {
                text += &format!("    {}\n", format::sanitize(&line));
            }
        }
        self.stdout(&text)
    }

    fn layout(&self, header: bool) -> Layout<'_> {
        Layout {
            names: &self.columns,
            wide: matches!(self.format, Format::Wide | Format::Csv),
            header,
            width: self.width,
            view: self.view,
        }
    }

    /// Prints table rows without enclosing JSON or YAML, for lists printed in several parts.
    ///
    /// # Errors
    /// Returns an error if standard output is closed, or a column is unknown.
    pub fn rows<T>(
        &self,
        items: &[T],
        columns: &[Column<T>],
        header: bool,
    ) -> Result<(), CliError> {
        let layout = self.layout(header);
        let text = match self.format {
            Format::Csv => layout.csv(items, columns)?,
            Format::Name => layout.names(items, columns),
            Format::Table | Format::Wide | Format::Json | Format::Jsonl | Format::Yaml => {
                layout.table(items, columns)?
            }
        };
        self.stdout(&text)
    }

    /// Separates two objects of [`Output::print_one`].
    ///
    /// # Errors
    /// Returns an error if standard output is closed.
    pub fn print_separator(&self) -> Result<(), CliError> {
        match self.format {
            Format::Table | Format::Wide => self.stdout("\n"),
            Format::Yaml => self.stdout("---\n"),
            _ => Ok(()),
        }
    }

    /// Prints a single item: as JSON, YAML or CSV if requested, otherwise as `text`.
    ///
    /// # Errors
    /// Returns an error if standard output is closed.
    pub fn print_one<T: Serialize>(
        &self,
        item: &T,
        text: impl FnOnce(&View) -> String,
    ) -> Result<(), CliError> {
        match self.format {
            Format::Json => self.json(item),
            Format::Jsonl => self.json_line(item),
            Format::Yaml => self.yaml(item),
            Format::Csv => {
                let value = serde_json::to_value(item).map_err(serialize_error)?;
                self.stdout(&csv::record(&value, !self.no_headers))
            }
            Format::Table | Format::Wide | Format::Name => self.stdout(&text(&self.view)),
        }
    }

    /// Prints a status: for people as a summary and a table, as CSV only the rows of the table.
    ///
    /// # Errors
    /// Returns an error if standard output is closed, or a column is unknown.
    pub fn print_with_table<T>(
        &self,
        status: &impl Serialize,
        summary: &str,
        rows: &[T],
        columns: &[Column<T>],
    ) -> Result<(), CliError> {
        if self.format == Format::Csv || self.format == Format::Name {
            return self.rows(rows, columns, !self.no_headers);
        }
        let layout = Layout {
            names: &self.columns,
            wide: self.format == Format::Wide,
            header: !self.no_headers,
            width: self.width,
            view: self.view,
        };
        let table = layout.table(rows, columns)?;
        self.print_one(status, |_| format!("{summary}\n{table}"))
    }

    /// Prints an item as JSON if requested, otherwise as YAML.
    ///
    /// # Errors
    /// Returns an error if standard output is closed.
    pub fn print_document<T: Serialize>(&self, item: &T) -> Result<(), CliError> {
        match self.is_document() {
            true => self.print_one(item, |_| String::new()),
            false => self.yaml(item),
        }
    }

    /// True if the format is JSON or YAML.
    pub fn is_document(&self) -> bool {
        match self.format {
            Format::Json | Format::Jsonl | Format::Yaml => true,
            Format::Table | Format::Wide | Format::Csv | Format::Name => false,
        }
    }

    /// Prints text to standard output.
    ///
    /// # Errors
    /// Returns an error if standard output is closed.
    pub fn stdout(&self, text: &str) -> Result<(), CliError> {
        write_stdout(text.as_bytes())
    }

    /// Prints a status message to standard error, unless `--quiet` is given.
    pub fn status(&self, text: &str) {
        if !self.quiet {
            print_stderr(text);
        }
    }

    fn json<T: Serialize + ?Sized>(&self, value: &T) -> Result<(), CliError> {
        let text = serde_json::to_string_pretty(value).map_err(serialize_error)?;
        self.stdout(&format!("{text}\n"))
    }

    /// Prints an item as a line of JSON.
    ///
    /// # Errors
    /// Returns an error if standard output is closed.
    pub fn json_line<T: Serialize + ?Sized>(&self, value: &T) -> Result<(), CliError> {
        let text = serde_json::to_string(value).map_err(serialize_error)?;
        self.stdout(&format!("{text}\n"))
    }

    fn yaml<T: Serialize + ?Sized>(&self, value: &T) -> Result<(), CliError> {
        let text = yaml_serde::to_string(value).map_err(serialize_error)?;
        self.stdout(&text)
    }
}

/// Prints an error to standard error: as JSON if that is the output format. `exit` is the exit code
/// of goctl.
pub fn print_error(error: &CliError, format: Format, exit: u8) {
    if error.kind == ErrorKind::BrokenPipe {
        return;
    }
    match format {
        Format::Json | Format::Jsonl => {
            let problem = error.problem.as_deref();
            let code = problem.map_or("", |problem| &problem.code);
            let code = if code.is_empty() {
                error.kind.code()
            } else {
                code
            };
            let field = problem.and_then(|problem| problem.field.as_ref());
            let field = field.or(error.field.as_ref());
            let mut body = serde_json::json!({"error": {
                "code": code,
                "message": error.message,
                "hint": error.hint,
                "status": problem.map(|problem| problem.status),
                "field": field,
                "errors": problem.map(|problem| &problem.errors),
                "request_id": problem.map(|problem| &problem.request_id),
                "exit": exit,
            }});
            if !error.missing.is_empty() {
                body["error"]["missing"] = serde_json::json!(error.missing);
            }
            print_stderr(&body.to_string());
        }
        Format::Table | Format::Wide | Format::Yaml | Format::Csv | Format::Name => {
            print_stderr(&error.to_string());
        }
    }
}

/// Prints a warning, unless it was printed before.
pub fn warn_once(message: &str) {
    static PRINTED: std::sync::Mutex<Vec<String>> = std::sync::Mutex::new(Vec::new());
    if let Ok(mut printed) = PRINTED.lock()
        && !printed.iter().any(|known| known == message)
    {
        printed.push(message.into());
        print_stderr(&format!("warning: {}", format::sanitize(message)));
    }
}

/// Prints a line to standard error, and ends an unfinished line of a job before it. Ignores errors,
/// for example if standard error is closed.
pub fn print_stderr(text: &str) {
    let newline = match IS_MID_LINE.swap(false, Ordering::Relaxed) {
        true => "\n",
        false => "",
    };
    drop(writeln!(std::io::stderr().lock(), "{newline}{text}"));
}

/// Prints a prompt to standard error.
pub fn prompt(text: &str) {
    let mut stderr = std::io::stderr().lock();
    drop(write!(stderr, "{text}").and_then(|()| stderr.flush()));
}

/// Writes bytes to standard output and flushes it.
///
/// # Errors
/// Returns an error if standard output is closed.
pub fn write_stdout(bytes: &[u8]) -> Result<(), CliError> {
    let mut out = std::io::stdout().lock();
    out.write_all(bytes)?;
    out.flush()?;
    if *IS_SAME_FILE {
        note_line_end(bytes);
    }
    Ok(())
}

/// Writes output of a job to standard error.
///
/// # Errors
/// Returns an error if standard error is closed.
pub fn write_stderr(bytes: &[u8]) -> Result<(), CliError> {
    std::io::stderr().lock().write_all(bytes)?;
    note_line_end(bytes);
    Ok(())
}

fn note_line_end(bytes: &[u8]) {
    if let Some(last) = bytes.last() {
        IS_MID_LINE.store(*last != b'\n', Ordering::Relaxed);
    }
}

#[allow(
    clippy::needless_pass_by_value,
    reason = "used as the function given to map_err"
)]
fn serialize_error(error: impl std::fmt::Display) -> CliError {
    CliError::failed(format!("cannot serialize the result: {error}"))
}
