//! Compares how a job has read its file with how a rerun reads it.
//!
//! An option that is forgotten can lose a sample without an error: `--each-row` takes the first
//! line of a list as its header.

use std::path::Path;

use api_types::files::sheet::{SheetFormat, SheetKind};

use super::NO_RULES;
use crate::format::{sanitize, shell_line};

/// The file with the rows or entries of a job, as far as it is known.
#[derive(Clone, Copy)]
pub struct SheetFile<'a> {
    /// Its name.
    pub name: Option<&'a str>,
    /// How it was read.
    pub format: Option<&'a SheetFormat>,
    /// Its columns. Entries have none.
    pub columns: &'a [String],
}

/// A difference for which the user has not asked.
#[derive(Debug)]
pub struct Mismatch {
    /// What differs.
    pub cause: String,
    /// How to keep the format, and how to change it.
    pub remedy: String,
}

impl std::fmt::Display for Mismatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{}; {}", self.cause, self.remedy)
    }
}

/// The format that a job has recorded.
pub fn parse(text: Option<&str>) -> Option<SheetFormat> {
    serde_json::from_str(text?).ok()
}

/// The text that a job records.
pub fn to_text(format: &SheetFormat) -> String {
    serde_json::json!(format).to_string()
}

/// The options of `goctl` that read a file as a job with these columns has, such as
/// `--each-row FILE --header-row 0`.
pub fn options(columns: &[String], recorded: Option<&SheetFormat>) -> String {
    let format = known(columns, recorded);
    let given = [
        ("--worksheet", format.worksheet),
        ("--header-row", format.header_row.map(|row| row.to_string())),
        ("--separator", format.separator),
        ("--sheet-keep", format.keep.filter(|keep| keep != NO_RULES)),
    ];
    let mut words = vec![option_of(format.kind).to_owned(), "FILE".to_owned()];
    for (option, value) in given {
        if let Some(value) = value {
            // A message has no tabs.
            let value = if value == "\t" { "tab".into() } else { value };
            words.extend([option.to_owned(), value]);
        }
    }
    sanitize(&shell_line(&words))
}

/// What a rerun of `job` has left out of the options with which that has read its file.
pub fn mismatch(job: u64, old: SheetFile<'_>, new: SheetFile<'_>) -> Option<Mismatch> {
    let given = new.format?;
    let before = known(old.columns, old.format);
    let extension = |file: SheetFile<'_>| {
        let own = Path::new(file.name?).extension().unwrap_or_default();
        Some(own.to_ascii_lowercase())
    };
    let is_other_type = extension(old)
        .zip(extension(new))
        .is_some_and(|(one, other)| one != other);
    let (difference, alternative) = match (before.kind, given.kind) {
        (SheetKind::Table, SheetKind::Table) => {
            let has_other_columns = old.columns != new.columns;
            let (option, value) = lacking_option(&before, given, has_other_columns, is_other_type)?;
            (
                format!("without {option}"),
                format!("to read it in another way, give {option} {value}"),
            )
        }
        (SheetKind::Lines | SheetKind::Json, SheetKind::Table) if given.header_row.is_none() => (
            "with --each-row, which takes a line as the header".into(),
            "if it has a header now, name that with --header-row".into(),
        ),
        (SheetKind::Table, SheetKind::Lines | SheetKind::Json) => (
            format!("with {}, which has no columns", option_of(given.kind)),
            "if it has no header, use --each-row FILE --header-row 0".into(),
        ),
        (SheetKind::Json, SheetKind::Lines) if !is_other_type => (
            "with --each-line".into(),
            "if it is no JSON now, give it another extension".into(),
        ),
        (SheetKind::Lines | SheetKind::Json, _) => return None,
    };
    let old_options = options(old.columns, old.format);
    Some(Mismatch {
        cause: format!("job {job} has {old_options}, but the new file is read {difference}"),
        remedy: format!("use {old_options}; {alternative}"),
    })
}

/// An option that only `old` has and that matters, and the value that would change it.
fn lacking_option(
    old: &SheetFormat,
    new: &SheetFormat,
    has_other_columns: bool,
    is_other_type: bool,
) -> Option<(&'static str, &'static str)> {
    let has_kept = old.keep.as_ref().is_some_and(|keep| keep != NO_RULES);
    if old.worksheet.is_some() && new.worksheet.is_none() && !is_other_type {
        Some(("--worksheet", "another value"))
    } else if old.header_row.is_some() && new.header_row.is_none() && has_other_columns {
        Some(("--header-row", "another value"))
    } else if old.separator.is_some() && new.separator.is_none() && has_other_columns {
        Some(("--separator", "another value"))
    } else if has_kept && new.keep.is_none() {
        Some(("--sheet-keep", NO_RULES))
    } else {
        None
    }
}

/// The recorded format, unless a rerun has since replaced rows by entries, or the reverse.
fn known(columns: &[String], recorded: Option<&SheetFormat>) -> SheetFormat {
    let is_table = !columns.is_empty();
    match recorded {
        Some(format) if (format.kind == SheetKind::Table) == is_table => format.clone(),
        Some(_) | None if is_table => SheetFormat::default(),
        Some(_) | None => SheetFormat {
            kind: SheetKind::Lines,
            ..SheetFormat::default()
        },
    }
}

fn option_of(kind: SheetKind) -> &'static str {
    match kind {
        SheetKind::Table => "--each-row",
        SheetKind::Lines => "--each-line",
        SheetKind::Json => "--from-json",
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file as `NAME COLUMNS FORMAT`, where `-` stands for no columns and for no format.
    fn compare(old: &str, new: &str) -> Option<Mismatch> {
        let [old, new] = [old, new].map(|text| {
            let words = Vec::from_iter(text.splitn(3, ' '));
            let columns = words[1].split(',').filter(|name| *name != "-");
            let columns = Vec::from_iter(columns.map(String::from));
            (words[0], columns, parse(Some(words[2])))
        });
        let [old, new] = [&old, &new].map(|(name, columns, format)| SheetFile {
            name: Some(name),
            format: format.as_ref(),
            columns,
        });
        mismatch(7, old, new)
    }

    const LINES: &str = r#"l.txt - {"kind":"lines"}"#;
    const JSON: &str = r#"l.txt - {"kind":"json"}"#;
    const TABLE: &str = r#"s.xlsx a {"kind":"table"}"#;
    const NO_HEADER: &str = r#"s.xlsx ROW_A {"kind":"table","header_row":0}"#;
    const WORKSHEET: &str = r#"s.xlsx a {"kind":"table","worksheet":"run 2"}"#;
    const COMMENTS: &str = r#"s.xlsx a {"kind":"table","keep":"comments"}"#;

    #[test]
    fn forgotten_option_is_named_with_all_that_the_job_had() {
        let spaced = r#"s.txt a,b {"kind":"table","separator":"\t"}"#;
        for (old, new, options) in [
            (LINES, TABLE, "--each-line FILE"),
            ("l.txt - -", TABLE, "--each-line FILE"),
            (JSON, LINES, "--from-json FILE"),
            (TABLE, LINES, "--each-row FILE"),
            (NO_HEADER, TABLE, "--each-row FILE --header-row 0"),
            (WORKSHEET, TABLE, "--each-row FILE --worksheet 'run 2'"),
            (COMMENTS, TABLE, "--each-row FILE --sheet-keep comments"),
            (spaced, TABLE, "--each-row FILE --separator tab"),
        ] {
            let remedy = compare(old, new).unwrap().remedy;
            assert!(remedy.starts_with(&format!("use {options};")), "{remedy}");
        }
    }

    #[test]
    fn stated_or_needless_option_is_no_mismatch() {
        for (old, new) in [
            (LINES, NO_HEADER),
            (LINES, JSON),
            (LINES, "l.txt a -"),
            (JSON, r#"l.list - {"kind":"lines"}"#),
            (NO_HEADER, r#"s.csv a {"kind":"table","header_row":1}"#),
            (r#"s.csv a {"kind":"table","header_row":3}"#, TABLE),
            (WORKSHEET, r#"s.csv a {"kind":"table"}"#),
            (COMMENTS, r#"s.csv a {"kind":"table","keep":"none"}"#),
            (r#"s.csv a {"kind":"table","keep":"none"}"#, TABLE),
        ] {
            assert!(compare(old, new).is_none(), "{old} and {new}");
        }
    }
}
