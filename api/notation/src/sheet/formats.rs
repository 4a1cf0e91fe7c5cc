//! Compares how a job has read its file with how a rerun reads it.
//!
//! An option that is forgotten can lose a sample without an error: `--each-row` takes the first
//! line of a list as its header.

use std::collections::BTreeSet;

use api_types::files::sheet::{SheetFormat, SheetKind};

use super::{FIRST_WORKSHEET, NO_RULES};
use crate::format::shell_line;
use crate::usage_error::UsageError;

/// The values of `--sheet-keep` that change rows. Without the others, a file is refused.
const RULES_FOR_ROWS: [&str; 3] = ["comments", "row-numbers", "stored-values"];

/// The file with the rows or entries of a job.
#[derive(Clone, Copy)]
pub struct SheetFile<'a> {
    /// How it was read, if that is known.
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

/// Checks the options of a format.
///
/// # Errors
/// Returns an error for an unknown rule.
pub fn check(format: &SheetFormat) -> Result<(), UsageError> {
    super::check_rules(format.kept())
}

/// False if equal rows of both would be so only by chance: they come from different worksheets, or
/// by different rules.
pub fn are_alike(one: &SheetFormat, other: &SheetFormat) -> bool {
    worksheet_of(one) == worksheet_of(other) && rules_of(one) == rules_of(other)
}

impl SheetFile<'_> {
    /// The options of `goctl` that read a file in this way, such as
    /// `--each-row FILE --header-row 0`.
    pub fn options(self) -> String {
        let format = self.known_format();
        let worksheet = format.worksheet.clone();
        let header_row = format.header_row.map(|row| row.to_string());
        let separator = format
            .separator
            .as_ref()
            .map(|text| text.replace('\t', "tab"));
        let rules = Vec::from_iter(format.kept().filter(|rule| *rule != NO_RULES));
        let keep = Some(rules.join(",")).filter(|list| !list.is_empty());
        let given = [
            ("--worksheet", worksheet, "NAME"),
            ("--header-row", header_row, "N"),
            ("--separator", separator, "CHAR"),
            ("--sheet-keep", keep, "LIST"),
        ];
        let mut text = format!("{} FILE", option_of(format.kind));
        for (option, value, placeholder) in given {
            let Some(mut value) = value else {
                continue;
            };
            // A message cannot show these.
            if crate::format::sanitize(&value) != value {
                value = placeholder.into();
            }
            let link = if value.starts_with('-') { '=' } else { ' ' };
            text += &format!(" {option}{link}{}", shell_line(&[value]));
        }
        text
    }

    /// The recorded format if it fits the columns, and else the usual one for them.
    fn known_format(self) -> SheetFormat {
        let is_table = !self.columns.is_empty();
        match self.format {
            Some(format) if (format.kind == SheetKind::Table) == is_table => format.clone(),
            Some(_) | None if is_table => SheetFormat::default(),
            Some(_) | None => SheetFormat {
                kind: SheetKind::Lines,
                ..SheetFormat::default()
            },
        }
    }
}

/// Why a rerun of `job` is unlikely to have read its file as the user means it.
pub fn mismatch(job: u64, old: SheetFile<'_>, new: SheetFile<'_>) -> Option<Mismatch> {
    let given = new.format?;
    let before = old.known_format();
    let is_kept = |column: &&String| new.columns.contains(column);
    let kept_columns = old.columns.iter().filter(is_kept).count();
    let (difference, alternative) = match (before.kind, given.kind) {
        (SheetKind::Table, SheetKind::Table) if kept_columns == 0 => {
            if let Some(option) = repeated_option(&before, given) {
                return Some(Mismatch {
                    cause: format!("with {option}, the new file has no column of job {job}"),
                    remedy: format!(
                        "omit {option} or give it another value; to rename all columns, submit a \
                         new job"
                    ),
                });
            }
            lacking_option(&before, given, true)?
        }
        (SheetKind::Table, SheetKind::Table) => {
            lacking_option(&before, given, kept_columns < old.columns.len())?
        }
        (SheetKind::Lines | SheetKind::Json, SheetKind::Table) if given.header_row.is_none() => (
            "with --each-row, which takes a line as the header".into(),
            "if it has a header now, name that with --header-row",
        ),
        (SheetKind::Table, SheetKind::Lines | SheetKind::Json) => (
            format!("with {}, which has no columns", option_of(given.kind)),
            "--header-row 0 reads a list without a header",
        ),
        (SheetKind::Json, SheetKind::Lines) => (
            "with --each-line".into(),
            "for a file that is no JSON, submit a new job",
        ),
        (SheetKind::Lines | SheetKind::Json, _) => return None,
    };
    let options = old.options();
    Some(Mismatch {
        cause: format!("job {job} has {options}, but the new file is read {difference}"),
        remedy: format!("use {options}; {alternative}"),
    })
}

/// An option of both that fits only one layout of a file, such as one with a title.
fn repeated_option(old: &SheetFormat, new: &SheetFormat) -> Option<&'static str> {
    if old.header_row != new.header_row || old.separator != new.separator {
        None
    } else if new.header_row > Some(1) {
        Some("--header-row")
    } else {
        new.separator.as_ref().map(|_| "--separator")
    }
}

/// Names an option that only `old` has and that matters, and how to do without it.
fn lacking_option(
    old: &SheetFormat,
    new: &SheetFormat,
    lacks_columns: bool,
) -> Option<(String, &'static str)> {
    const OTHER_VALUE: &str = "to read it in another way, give that option another value";
    if worksheet_of(old).is_some() && new.worksheet.is_none() {
        let alternative = "--worksheet 1 reads the first worksheet, or a file that has none";
        return Some(("without --worksheet".into(), alternative));
    }
    if lacks_columns && old.header_row.is_some() && new.header_row.is_none() {
        return Some(("without --header-row".into(), OTHER_VALUE));
    }
    if lacks_columns && old.separator.is_some() && new.separator.is_none() {
        return Some(("without --separator".into(), OTHER_VALUE));
    }
    if new.kept().any(|rule| rule == NO_RULES) {
        return None;
    }
    let rule = *rules_of(old).difference(&rules_of(new)).next()?;
    let alternative = "to do without it, use --sheet-keep none, followed by any other rules";
    Some((format!("without --sheet-keep {rule}"), alternative))
}

/// The chosen worksheet, unless it is the first.
fn worksheet_of(format: &SheetFormat) -> Option<&str> {
    let chosen = format.worksheet.as_deref();
    chosen.filter(|name| *name != FIRST_WORKSHEET)
}

fn rules_of(format: &SheetFormat) -> BTreeSet<&str> {
    let kept = format.kept();
    kept.filter(|rule| RULES_FOR_ROWS.contains(rule)).collect()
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

    /// A file as `COLUMNS FORMAT`, where `-` stands for no columns and for no format.
    fn compare(old: &str, new: &str) -> Option<Mismatch> {
        let [old, new] = [old, new].map(|text| {
            let (columns, format) = text.split_once(' ').unwrap();
            let columns = columns.split(',').filter(|name| *name != "-");
            (
                Vec::from_iter(columns.map(String::from)),
                parse(Some(format)),
            )
        });
        let [old, new] = [&old, &new].map(|(columns, format)| SheetFile {
            format: format.as_ref(),
            columns,
        });
        mismatch(7, old, new)
    }

    const LINES: &str = r#"- {"kind":"lines"}"#;
    const JSON: &str = r#"- {"kind":"json"}"#;
    const TABLE: &str = r#"a {"kind":"table"}"#;
    const NO_HEADER: &str = r#"ROW_A {"kind":"table","header_row":0}"#;
    const TITLED: &str = r#"a {"kind":"table","header_row":3}"#;
    const WORKSHEET: &str = r#"a {"kind":"table","worksheet":"run 2"}"#;
    const COMMENTS: &str = r#"a {"kind":"table","keep":"comments"}"#;
    const TOTAL: &str = r#"a {"kind":"table","keep":"total"}"#;

    #[test]
    fn forgotten_option_is_named_with_all_that_the_job_had() {
        let tabs = r#"a,b {"kind":"table","separator":"\t"}"#;
        let unseen = r#"a,b {"kind":"table","separator":"\u0001","worksheet":"-x"}"#;
        for (old, new, options) in [
            (LINES, TABLE, "--each-line FILE"),
            ("- -", TABLE, "--each-line FILE"),
            (JSON, LINES, "--from-json FILE"),
            (TABLE, LINES, "--each-row FILE"),
            (NO_HEADER, TABLE, "--each-row FILE --header-row 0"),
            (WORKSHEET, TABLE, "--each-row FILE --worksheet 'run 2'"),
            (COMMENTS, TABLE, "--each-row FILE --sheet-keep comments"),
            (COMMENTS, TOTAL, "--each-row FILE --sheet-keep comments"),
            (tabs, TABLE, "--each-row FILE --separator tab"),
            (
                unseen,
                TABLE,
                "--each-row FILE --worksheet=-x --separator CHAR",
            ),
        ] {
            let remedy = compare(old, new).unwrap().remedy;
            assert!(remedy.starts_with(&format!("use {options};")), "{remedy}");
        }
    }

    #[test]
    fn option_for_a_title_that_is_gone_is_named() {
        let mismatch = compare(TITLED, r#"liver {"kind":"table","header_row":3}"#).unwrap();
        assert!(mismatch.remedy.starts_with("omit --header-row"));
    }

    #[test]
    fn stated_or_needless_option_is_no_mismatch() {
        let first_worksheet = r#"a {"kind":"table","worksheet":"1"}"#;
        for (old, new) in [
            (LINES, NO_HEADER),
            (LINES, JSON),
            (LINES, "a -"),
            (TABLE, r#"b {"kind":"table"}"#),
            (NO_HEADER, r#"a {"kind":"table","header_row":1}"#),
            (TITLED, r#"b,a {"kind":"table"}"#),
            (WORKSHEET, first_worksheet),
            (first_worksheet, TABLE),
            (COMMENTS, r#"a {"kind":"table","keep":"none,total"}"#),
            (TOTAL, TABLE),
        ] {
            assert!(compare(old, new).is_none(), "{old} and {new}");
        }
    }
}
