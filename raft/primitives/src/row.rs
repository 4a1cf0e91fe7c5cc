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

/// The name of a task's directory: its index, which keeps equal samples apart, and its sample.
pub fn label(index: u32, sample: &str) -> String {
    let words = sample.split(|letter: char| !letter.is_alphanumeric() && !"-_.+".contains(letter));
    let sample = Vec::from_iter(words.filter(|word| !word.is_empty())).join("_");
    let label = format!("{index}_{sample:.LABEL_CHARS_MAX$}");
    label.trim_end_matches(['_', '.']).into()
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
