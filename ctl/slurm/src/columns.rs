//! The three notations of output formats, and the tables that they describe.

use super::context::Context;
use super::options::{Options, invalid};
use ctl::error::CliError;
use ctl::output::format::sanitize;
use ctl::output::write_stdout;

/// Width of a field of `--Format` that names none.
const LONG_FORMAT_WIDTH: usize = 20;
/// Widths are limited to this.
const WIDTH_MAX: usize = 10_000;

/// Something that a command can print about a `T`.
pub(super) struct Field<T> {
    /// Names, separated by spaces. One letter is for `%` formats; other names ignore case.
    pub(super) names: &'static str,
    pub(super) header: &'static str,
    /// Default width in the output of `sacct`; negative to align left.
    pub(super) width: i8,
    pub(super) value: fn(&T, &Context<'_>) -> String,
}

/// A field of `squeue` or `sinfo`.
pub(super) const fn field<T>(
    names: &'static str,
    header: &'static str,
    value: fn(&T, &Context<'_>) -> String,
) -> Field<T> {
    sized(names, header, 0, value)
}

/// A field of `sacct`. Its header is one of its names.
pub(super) const fn sized<T>(
    names: &'static str,
    header: &'static str,
    width: i8,
    value: fn(&T, &Context<'_>) -> String,
) -> Field<T> {
    Field {
        names,
        header,
        width,
        value,
    }
}

/// Finds a field by its letter or by one of its names.
pub(super) fn find<'a, T>(fields: &'a [Field<T>], name: &str) -> Option<&'a Field<T>> {
    let is_name = |known: &str| match name.len() {
        0 => false,
        1 => known == name,
        _ => known.eq_ignore_ascii_case(name),
    };
    let is_header = |field: &Field<T>| field.width != 0 && is_name(field.header);
    (fields.iter()).find(|field| field.names.split(' ').any(is_name) || is_header(field))
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Width {
    Unpadded,
    Fixed(usize),
    /// That of the longest value.
    Widest,
}

struct Column<T> {
    header: &'static str,
    value: fn(&T, &Context<'_>) -> String,
    width: Width,
    is_right: bool,
    /// Text after the value.
    suffix: String,
}

impl<T> Column<T> {
    fn new(field: &Field<T>, width: Width, is_right: bool, suffix: &str) -> Column<T> {
        Column {
            header: field.header,
            value: field.value,
            width,
            is_right,
            suffix: suffix.into(),
        }
    }
}

/// The columns of a table.
pub(super) struct Layout<T> {
    /// Text before the first column.
    prefix: String,
    columns: Vec<Column<T>>,
    /// As `sacct` does: underline the header, and end shortened values in `+`.
    is_ruled: bool,
    has_header: bool,
}

/// Splits `.12rest` into the alignment, the width and the rest.
fn split_width(text: &str) -> (bool, Width, &str) {
    let (is_right, text) = text
        .strip_prefix('.')
        .map_or((false, text), |it| (true, it));
    if let Some(rest) = text.strip_prefix('#') {
        return (is_right, Width::Widest, rest);
    }
    let (digits, rest) = text.split_at(text.bytes().take_while(u8::is_ascii_digit).count());
    match digits.parse::<usize>() {
        Ok(width @ 1..) => (is_right, Width::Fixed(width.min(WIDTH_MAX)), rest),
        Ok(0) | Err(_) => (is_right, Width::Unpadded, rest),
    }
}

impl<T> Layout<T> {
    /// The layout of `squeue` and `sinfo`: `--format '%.8i %t'` or `--Format jobid:.8,state`.
    pub(super) fn of_queue_command(
        fields: &[Field<T>],
        options: &Options,
        default: &str,
    ) -> Result<Layout<T>, CliError> {
        let (option, format) = (options.last_of(&["format", "Format"])).unwrap_or(("", default));
        let (mut prefix, mut columns) = ("", Vec::new());
        if option == "Format" {
            for item in format.split(',').filter(|item| !item.is_empty()) {
                let (name, (is_right, width, suffix)) = match item.split_once(':') {
                    Some((name, rest)) => (name, split_width(rest)),
                    None => (item, (false, Width::Fixed(LONG_FORMAT_WIDTH), "")),
                };
                let field = find(fields, name).ok_or_else(|| unknown(fields, option, name))?;
                columns.push(Column::new(field, width, is_right, suffix));
            }
        } else {
            let mut items = format.split('%');
            prefix = items.next().unwrap_or_default();
            for item in items {
                let (is_right, width, rest) = split_width(item);
                let (letter, suffix) = rest.split_at_checked(1).unwrap_or_default();
                let field = find(fields, letter).ok_or_else(|| unknown(fields, option, item))?;
                columns.push(Column::new(field, width, is_right, suffix));
            }
        }
        Ok(Layout {
            prefix: prefix.into(),
            columns,
            is_ruled: false,
            has_header: !options.has("noheader"),
        })
    }

    /// The layout of `sacct` and its relatives, from items such as `State%-20`. The names in
    /// `empty` are fields without a value.
    pub(super) fn of_accounting_command(
        fields: &[Field<T>],
        empty: &'static str,
        options: &Options,
        items: &[&str],
    ) -> Result<Layout<T>, CliError> {
        let parsable = options.last_of(&["parsable", "parsable2"]).map(|it| it.0);
        let delimiter = options.get("delimiter").unwrap_or("|");
        let mut columns = Vec::new();
        for item in items {
            let (name, width) = item.split_once('%').unwrap_or((item, ""));
            let header = empty.split(' ').find(|it| it.eq_ignore_ascii_case(name));
            let empty = header.map(|header| sized::<T>("", header, 10, |_, _| String::new()));
            let field = find(fields, name).or(empty.as_ref());
            let field = field.ok_or_else(|| unknown(fields, "format", name))?;
            let width = width.parse::<isize>().ok().filter(|width| *width != 0);
            let width = width.unwrap_or(field.width.into());
            let fixed = Width::Fixed(width.unsigned_abs().min(WIDTH_MAX));
            columns.push(match parsable {
                Some(_) => Column::new(field, Width::Unpadded, false, delimiter),
                None => Column::new(field, fixed, width > 0, " "),
            });
        }
        if let Some(last) = columns.last_mut().filter(|_| parsable == Some("parsable2")) {
            last.suffix.clear();
        }
        Ok(Layout {
            prefix: String::new(),
            columns,
            is_ruled: parsable.is_none(),
            has_header: !options.has("noheader"),
        })
    }

    pub(super) fn headers(&self) -> impl Iterator<Item = &'static str> {
        self.columns.iter().map(|column| column.header)
    }

    /// The values of a row, in the order of [`Layout::headers`].
    pub(super) fn values(&self, row: &T, context: &Context<'_>) -> Vec<String> {
        let values = self.columns.iter().map(|it| (it.value)(row, context));
        values.map(|value| sanitize(&value)).collect()
    }

    pub(super) fn print(mut self, rows: &[T], context: &Context<'_>) -> Result<(), CliError> {
        self.print_part(rows, context)
    }

    /// True if the width of a column depends on all rows.
    pub(super) fn needs_all_rows(&self) -> bool {
        self.columns.iter().any(|it| it.width == Width::Widest)
    }

    /// Prints further rows, the first ones with the header.
    pub(super) fn print_part(&mut self, rows: &[T], context: &Context<'_>) -> Result<(), CliError> {
        for column in self.columns.iter_mut() {
            if column.width == Width::Widest {
                let lengths = rows.iter().map(|row| (column.value)(row, context).len());
                column.width = Width::Fixed(lengths.fold(column.header.len(), usize::max));
            }
        }
        let mut text = self.header();
        self.has_header = false;
        for row in rows {
            text += &self.line(self.values(row, context));
        }
        write_stdout(text.as_bytes())
    }

    fn header(&self) -> String {
        let names = self.line(self.headers().map(String::from).collect());
        let rules = self.columns.iter().map(|column| match column.width {
            Width::Fixed(width) => "-".repeat(width),
            Width::Unpadded | Width::Widest => String::new(),
        });
        match (self.has_header, self.is_ruled) {
            (true, true) => names + &self.line(rules.collect()),
            (true, false) => names,
            (false, _) => String::new(),
        }
    }

    fn line(&self, values: Vec<String>) -> String {
        let mut line = self.prefix.clone();
        for (column, value) in self.columns.iter().zip(values) {
            line += &match column.width {
                Width::Fixed(width) if self.is_ruled && value.chars().count() > width => {
                    format!("{value:.*}+", width - 1)
                }
                Width::Fixed(width) if column.is_right => format!("{value:>width$.width$}"),
                Width::Fixed(width) => format!("{value:width$.width$}"),
                Width::Unpadded | Width::Widest => value,
            };
            line += &column.suffix;
        }
        line + "\n"
    }
}

fn unknown<T>(fields: &[Field<T>], option: &str, name: &str) -> CliError {
    let names = fields.iter().filter_map(|field| {
        let mut names = field.names.split(' ');
        match (field.width, option) {
            (0, "Format") => names.find(|name| name.len() > 1).map(String::from),
            (0, _) => names.find(|it| it.len() == 1).map(|it| format!("%{it}")),
            _ => Some(field.header.into()),
        }
    });
    invalid(option, name, &names.collect::<Vec<_>>().join(", "))
}

#[cfg(test)]
mod tests {
    use super::super::options::{Support, Syntax};
    use super::*;

    const FIELDS: &[Field<()>] = &[
        sized("i", "JobID", -7, |(), _| String::new()),
        sized("t", "State", 6, |(), _| String::new()),
    ];

    fn options(words: &[&str]) -> Options {
        let syntax = Syntax {
            usage: "",
            tables: &[&[(
                Support::Works,
                &["o format=", "O Format=", "p parsable", "P parsable2"],
            )]],
            runs_program: false,
        };
        let words: Vec<String> = words.iter().map(|word| (*word).into()).collect();
        syntax.parse(&words).unwrap()
    }

    fn text(layout: &Layout<()>) -> String {
        layout.header() + &layout.line(vec!["12".into(), "RUNNING".into()])
    }

    #[test]
    fn queue_formats_pad_and_shorten() {
        for (option, format, expected) in [
            ("-o", "<%i^^%t>", "<JobID^^State>\n<12^^RUNNING>\n"),
            ("-o", "%.6i %3t", " JobID Sta\n    12 RUN\n"),
            ("-O", "jobid:6|,state:", "JobID |State\n12    |RUNNING\n"),
        ] {
            let layout = Layout::of_queue_command(FIELDS, &options(&[option, format]), "");
            assert_eq!(text(&layout.unwrap()), expected);
        }
        for format in ["%", "%é", "%5z"] {
            assert!(Layout::of_queue_command(FIELDS, &options(&[]), format).is_err());
        }
    }

    #[test]
    fn accounting_formats_are_ruled_or_delimited() {
        for (option, expected) in [
            ("--", "JobID    State \n------- ------ \n12      RUNNI+ \n"),
            ("-p", "JobID|State|\n12|RUNNING|\n"),
            ("-P", "JobID|State\n12|RUNNING\n"),
        ] {
            let options = options(&[option]);
            let layout = Layout::of_accounting_command(FIELDS, "", &options, &["jobid", "STATE"]);
            assert_eq!(text(&layout.unwrap()), expected);
        }
    }
}
