//! Rows of a sample sheet. A row is stored as one entry of an array, with a separator between its
//! values.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

/// Separates the values of a row: the ASCII unit separator.
pub const SEPARATOR: char = '\u{1f}';

/// Names of the column that identifies a row, without case and `_`, the preferred one first.
const SAMPLE_COLUMNS: [&str; 5] = ["sample", "sampleid", "samplename", "id", "name"];

/// Characters of a sample in the name of a task's directory.
const LABEL_CHARS_MAX: usize = 50;
/// Bytes of the name of a task of a study. An extension must fit behind it.
const NAME_BYTES_MAX: usize = 200;

/// The name of a task's directory: its index, which keeps equal samples apart, and its sample.
pub fn label(index: u32, sample: &str) -> String {
    let label = format!("{index}_{:.LABEL_CHARS_MAX$}", plain(sample));
    label.trim_end_matches(['_', '.']).into()
}

/// The name of a task of a study and of its directory: its values in the columns `named_by`, or
/// without columns its whole entry. It may be empty, and equal to another.
pub fn name(columns: &[String], named_by: &[String], entry: &str) -> String {
    let value = |name| {
        let position = columns.iter().position(|column| column == name)?;
        entry.split(SEPARATOR).nth(position)
    };
    let text = match columns.is_empty() {
        true => plain(entry),
        false => plain(&Vec::from_iter(named_by.iter().filter_map(value)).join(" ")),
    };
    let text = text.trim_start_matches(['_', '.', '-']);
    let name = &text[..text.floor_char_boundary(NAME_BYTES_MAX)];
    name.trim_end_matches(['_', '.']).into()
}

/// The text with `_` in place of all that is awkward in the name of a file.
fn plain(text: &str) -> String {
    let words = text.split(|letter: char| !letter.is_alphanumeric() && !"-_.+".contains(letter));
    Vec::from_iter(words.filter(|word| !word.is_empty())).join("_")
}

/// The position of the column by which tasks are shown: one with a usual name, else the first.
pub fn sample_column(columns: &[impl AsRef<str>]) -> usize {
    let position = SAMPLE_COLUMNS.iter().find_map(|usual| {
        columns.iter().position(|column| {
            let letters = column.as_ref().chars().filter(|letter| *letter != '_');
            letters
                .map(|letter| letter.to_ascii_lowercase())
                .eq(usual.chars())
        })
    });
    position.unwrap_or(0)
}

/// What a task is shown by: the sample of its row, or without columns its whole entry.
pub fn sample<'a>(columns: &[impl AsRef<str>], entry: &'a str) -> &'a str {
    if columns.is_empty() {
        return entry;
    }
    entry
        .split(SEPARATOR)
        .nth(sample_column(columns))
        .unwrap_or_default()
}
