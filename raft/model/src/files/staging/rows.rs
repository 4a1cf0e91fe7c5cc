//! `{row.COLUMN}` in the paths of inputs and outputs.
//!
//! A value is inserted once, so its own braces stay text. It is a relative path without `..`, so
//! it cannot lead out of the folder before it.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::Cell;
use core::fmt::Write;

use super::{ESCAPED_BRACE, Input, Location, Output, expand};
use crate::id::TaskId;
use crate::limits::PATH_BYTES_MAX;
use crate::row::SEPARATOR;

/// Precedes the name of a column between braces.
pub const ROW_PREFIX: &str = "row.";
/// What a value must not have in the path of an output, where it would match other files.
const WILDCARDS: [char; 3] = ['*', '?', '['];

/// A task with the values that its placeholders stand for.
#[derive(Clone, Copy)]
pub struct TaskRow<'a> {
    /// The task.
    pub task: TaskId,
    /// Empty for a job without [`super::Staging::names_rows`].
    pub columns: &'a [String],
    /// Its row, as it is stored.
    pub entry: &'a str,
}

/// How a value is written.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Syntax {
    Path,
    Pattern,
    Url,
}

/// The names between the braces of a text, except after `{{`.
pub fn braced_names(text: &str) -> impl Iterator<Item = &str> {
    let parts = text.split(ESCAPED_BRACE);
    let opened = parts.flat_map(|part| part.split('{').skip(1));
    opened.filter_map(|rest| Some(rest.split_once('}')?.0))
}

/// True if a text has a placeholder for one of these columns.
pub fn names_column(text: &str, columns: &[String]) -> bool {
    braced_names(text).any(|name| position_of(name, columns).is_some())
}

/// The text that means in a new job what it has meant in one without such placeholders.
pub fn escaped(text: &str, columns: &[String]) -> String {
    let keep = |_, name: &str| Ok(format!("{{{{{name}}}"));
    let parts = text.split(ESCAPED_BRACE);
    let parts = parts.map(|part| replace(part, columns, |text| text.into(), keep));
    let parts = Vec::from_iter(parts.flatten());
    parts.join(ESCAPED_BRACE)
}

/// True if a location has such a placeholder in its volume, host, bucket or query.
pub fn names_column_outside_path(location: &str, path: &str, columns: &[String]) -> bool {
    let (before, _, after) = split_around(location, path);
    names_column(before, columns) || names_column(after, columns)
}

impl TaskRow<'_> {
    /// An input without placeholders.
    ///
    /// # Errors
    /// Names the value that is no relative path.
    pub fn input(&self, input: &Input) -> Result<Input, String> {
        Ok(Input {
            source: self.location(&input.source, Location::parse(&input.source).ok())?,
            path: self.expand(input.target(), Syntax::Path)?,
            content: input.content.clone(),
            empty_directory: input.empty_directory,
            optional: false,
            only_file: input.only_file,
        })
    }

    /// The inputs of this row. A file that it names twice for the same place counts once.
    ///
    /// # Errors
    /// As [`TaskRow::input`].
    pub fn inputs(&self, inputs: &[Input]) -> Result<Vec<Input>, String> {
        let mut own = Vec::new();
        for input in inputs.iter().filter(|input| !self.omits(input)) {
            let input = self.input(input)?;
            if input.source.is_empty() || !own.contains(&input) {
                own.push(input);
            }
        }
        Ok(own)
    }

    /// True if the input is optional, and this row lacks a value for its source.
    pub fn omits(&self, input: &Input) -> bool {
        let is_empty = |position| self.entry.split(SEPARATOR).nth(position) == Some("");
        let mut positions =
            braced_names(&input.source).filter_map(|name| position_of(name, self.columns));
        input.optional && positions.any(is_empty)
    }

    /// An output without placeholders.
    ///
    /// # Errors
    /// As [`TaskRow::input`].
    pub fn output(&self, output: &Output) -> Result<Output, String> {
        Ok(Output {
            path: self.expand(&output.path, Syntax::Pattern)?,
            destination: self.location(&output.destination, output.location().ok())?,
            pattern: self.expand(&output.pattern, Syntax::Pattern)?,
            optional: output.optional,
        })
    }

    fn location(&self, text: &str, parsed: Option<Location<'_>>) -> Result<String, String> {
        let Some(location) = parsed.filter(|found| names_column(found.path(), self.columns)) else {
            return Ok(expand(text, self.task, &[]));
        };
        let syntax = match location {
            Location::Http(_) => Syntax::Url,
            Location::S3(_) | Location::Volume(_) => Syntax::Path,
        };
        let (before, path, after) = split_around(text, location.path());
        let path = self.expand(path, syntax)?;
        let mut after = expand(after, self.task, &[]);
        // The parameters of an object follow its last `?`.
        if matches!(location, Location::S3(_)) && after.is_empty() && path.contains('?') {
            after.push('?');
        }
        Ok(expand(before, self.task, &[]) + &path + &after)
    }

    fn expand(&self, text: &str, syntax: Syntax) -> Result<String, String> {
        let others = |text: &str| expand(text, self.task, &[]);
        let inserted = Cell::new(0);
        let value = |position, _: &str| {
            let value = self.value(position, syntax)?;
            inserted.set(inserted.get() + value.len());
            if inserted.get() > PATH_BYTES_MAX {
                return Err(format!(
                    "its values make a path of over {PATH_BYTES_MAX} bytes"
                ));
            }
            Ok(value)
        };
        let parts = text.split(ESCAPED_BRACE);
        let parts = parts.map(|part| replace(part, self.columns, others, value));
        Ok(parts.collect::<Result<Vec<_>, _>>()?.join("{"))
    }

    fn value(&self, position: usize, syntax: Syntax) -> Result<String, String> {
        let column = &self.columns[position];
        let value = self
            .entry
            .split(SEPARATOR)
            .nth(position)
            .unwrap_or_default();
        // `find .` begins its paths with `./`.
        let names = Vec::from_iter(value.split('/').filter(|name| !matches!(*name, "" | ".")));
        let mut path = names.join("/");
        path.extend(value.ends_with('/').then_some('/'));
        let problem = if value.is_empty() {
            return Err(format!("the column {column} is empty"));
        } else if value.contains(char::is_control) {
            "has a tab, a line break or another control character"
        } else if value.starts_with('/') {
            "begins with `/`, but must be a path below the folder that the option names"
        } else if value.contains("://") {
            "is a URL, but must be a path below the folder that the option names"
        } else if names.is_empty() || names.contains(&"..") {
            "is not a relative path without `..`"
        } else if syntax == Syntax::Pattern && value.contains(WILDCARDS) {
            "would be a wildcard in the path of an output"
        } else if syntax == Syntax::Url {
            return Ok(percent_encoded(&path));
        } else {
            return Ok(path);
        };
        Err(format!(
            "`{:.80}` in the column {column} {problem}",
            value.replace(char::is_control, " ")
        ))
    }
}

/// Rewrites a text without `{{`: each placeholder by `value`, and all between them by `others`.
fn replace(
    text: &str,
    columns: &[String],
    others: impl Fn(&str) -> String,
    value: impl Fn(usize, &str) -> Result<String, String>,
) -> Result<String, String> {
    let mut result = String::new();
    let last = text.matches('{').count();
    for (number, piece) in text.split('{').enumerate() {
        if number > 0
            && let Some((name, rest)) = piece.split_once('}')
            && let Some(position) = position_of(name, columns)
        {
            let value = value(position, name)?;
            // The `/` at the end of a folder is needed only if a name follows it.
            if rest.starts_with('/') || rest.is_empty() && number == last {
                result += value.trim_end_matches('/');
            } else {
                result += &value;
            }
            result += &others(rest);
        } else if number > 0 {
            result += &others(&format!("{{{piece}"));
        } else {
            result += &others(piece);
        }
    }
    Ok(result)
}

fn position_of(name: &str, columns: &[String]) -> Option<usize> {
    let name = name.strip_prefix(ROW_PREFIX)?;
    columns.iter().position(|column| column == name)
}

/// Splits a location at its path, which is a slice of it unless it is empty.
fn split_around<'a>(location: &'a str, path: &'a str) -> (&'a str, &'a str, &'a str) {
    if path.is_empty() {
        return (location, "", "");
    }
    let start = path.as_ptr().addr() - location.as_ptr().addr();
    (&location[..start], path, &location[start + path.len()..])
}

fn percent_encoded(path: &str) -> String {
    let mut encoded = String::new();
    for byte in path.bytes() {
        if byte.is_ascii_alphanumeric() || b"/-._~".contains(&byte) {
            encoded.push(byte.into());
        } else {
            let _ = write!(encoded, "%{byte:02X}");
        }
    }
    encoded
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::JobId;

    /// The source and the path of an input, for a row whose column `f` has this value.
    fn input(source: &str, value: &str) -> Result<String, String> {
        let row = TaskRow {
            task: JobId(7).task_at(3),
            columns: &["sample".into(), "f".into()],
            entry: &format!("liver{SEPARATOR}{value}"),
        };
        let input = row.input(&Input {
            source: source.into(),
            ..Input::default()
        })?;
        Ok(format!("{} {}", input.source, input.path))
    }

    #[test]
    fn value_is_inserted_once_and_only_into_the_path() {
        for (source, value, expected) in [
            ("nas/{task}/{row.f}", "a/b.fq", "nas/3/a/b.fq a/b.fq"),
            (
                "nas/{row.f}.{job}",
                "{task}{row.sample}",
                "nas/{task}{row.sample}.7 {task}{row.sample}.7",
            ),
            (
                "nas/{{row.f}{row.g}{f}",
                "a",
                "nas/{row.f}{row.g}{f} {row.f}{row.g}{f}",
            ),
            (
                "s3://b/{row.f}",
                "a?secret=x",
                "s3://b/a?secret=x? a?secret=x",
            ),
            ("nas/{row.f}", "./a//./b.fq", "nas/a/b.fq a/b.fq"),
            ("nas/{row.f}", "a/", "nas/a a"),
            ("nas/{row.f}/b", "a/", "nas/a/b b"),
            ("nas/{row.f}{row.sample}", "a/", "nas/a/liver a/liver"),
            ("s3://b/{row.f}?secret=s", "a?b", "s3://b/a?b?secret=s a?b"),
            (
                "https://h/{row.f}?a={job}",
                "a b#?",
                "https://h/a%20b%23%3F?a=7 a b#?",
            ),
        ] {
            assert_eq!(input(source, value).unwrap(), expected);
        }
    }

    #[test]
    fn value_cannot_lead_out_of_its_folder() {
        for value in [
            "",
            ".",
            "..",
            "../a",
            "a/../../b",
            "/etc",
            "./",
            "./../a",
            "s3://b/k",
            "a\nb",
        ] {
            assert!(input("nas/raw/{row.f}", value).is_err(), "{value}");
        }
        assert!(input(&"nas/{row.f}".repeat(50), &"a".repeat(100)).is_err());
    }

    #[test]
    fn file_in_two_columns_is_one_input() {
        let row = TaskRow {
            task: JobId(7).task_at(3),
            columns: &["bam".into(), "control".into()],
            entry: &format!("a.bam{SEPARATOR}./a.bam"),
        };
        let inputs = ["nas/{row.bam}", "nas/{row.control}", "usb/{row.bam}"].map(|source| Input {
            source: source.into(),
            ..Input::default()
        });
        let own = row.inputs(&inputs).unwrap();
        let sources = Vec::from_iter(own.iter().map(|input| input.source.as_str()));
        assert_eq!(sources, ["nas/a.bam", "usb/a.bam"]);
    }

    #[test]
    fn escaped_text_keeps_its_earlier_meaning() {
        let earlier = "nas/{row.f}/{{row.f}/{task}";
        let now = input(&escaped(earlier, &["f".into()]), "a").unwrap();
        assert_eq!(now, expand(earlier, JobId(7).task_at(3), &[]) + " 3");
    }
}
