//! Decides whether a row has the names of columns, or the values of a task.
//!
//! A sample that is taken for a header is lost without a trace. Any one word may be a value, as
//! `ID` is in `ID,Boise`, and so may any word above numbers, as `auto` is in `model,auto`. So only
//! names count for a header: `sample`, usual ones, and those that the job declares.

use std::collections::BTreeSet;

use api_types::limits::COLUMNS_MAX;
use api_types::row::sample_column;

use super::{Row, variable};

/// The signs of names that make a header evident.
const SIGNS_MIN: usize = 2;
/// Usual names of columns. Those that are common values too, such as `control`, `input` and
/// `reference`, are not among them.
const USUAL_WORDS: &str = "accession algorithm alpha assembly bam barcode batch category chrom \
    chromosome class cohort condition config country cram dataset date depth description dir \
    directory donor dose epoch experiment fasta fastq file filename filepath folder fq gene genome \
    genotype group id identifier image index individual isolate key kind label lane library line \
    lr method mode model name optimizer organ organism param parameter participant path patient \
    plate project protein r1 r2 read region replicate run sample seed sequence sex site species \
    specimen status strain subject threshold time tissue treatment type uri url value \
    variable vcf well";
/// Words that end a longer name, as in `input_file`. Others also end values, as in `wild_type`.
const LAST_WORDS: [&str; 8] = [
    "accession",
    "dir",
    "file",
    "filepath",
    "id",
    "name",
    "path",
    "url",
];
/// What stands for a missing number or file.
const MISSING: [&str; 6] = ["na", "n/a", "nan", "none", "null", "nd"];

/// True if the row is evidently a header. A usual name counts twice above numbers or files, and
/// several different words above these count as one name.
pub(super) fn has_names(row: &Row, below: &[&Row]) -> bool {
    if first_value(row, below).is_some() {
        return false;
    }
    let first = row.cell(0);
    let begins_with_sample = is_sample_name(first) && first.to_lowercase().contains("sample");
    let is_confirmed =
        |column: &usize| has_usual_name(row, *column, below) && is_above_data(row, *column, below);
    let above_data = columns(row).filter(|column| is_above_data(row, *column, below));
    let words_above_data = BTreeSet::from_iter(above_data.map(|column| row.cell(column)));
    let signs = count_names(row, below)
        + columns(row).filter(is_confirmed).count()
        + usize::from(words_above_data.len() > 1);
    begins_with_sample || signs >= SIGNS_MIN
}

/// True if the row and those below it suggest a header, so that it must not become a task.
pub(super) fn is_header(row: &Row, below: &[&Row]) -> bool {
    is_sample_name(row.cell(0)) || count_signs(row, below) >= SIGNS_MIN
}

/// True if something speaks for a header, and nothing against it.
pub(super) fn may_be_header(row: &Row, below: &[&Row]) -> bool {
    is_sample_name(row.cell(0)) || count_signs(row, below) > 0
}

/// Counts the names, and the words above numbers or files. A row with a value has none.
fn count_signs(row: &Row, below: &[&Row]) -> usize {
    if first_value(row, below).is_some() {
        return 0;
    }
    let above_data = columns(row).filter(|column| is_above_data(row, *column, below));
    count_names(row, below) + above_data.count()
}

/// Counts the usual names. A row with a value has none.
fn count_names(row: &Row, below: &[&Row]) -> usize {
    if first_value(row, below).is_some() {
        return 0;
    }
    let usual = columns(row).filter(|column| has_usual_name(row, *column, below));
    // R and pandas leave the name of the first column empty, and may number the rows in it.
    let has_row_names =
        row.cell(0).is_empty() && below.iter().all(|other| !other.cell(0).is_empty());
    let has_row_numbers = has_row_names && below.iter().all(|it| it.cell(0).parse::<u64>().is_ok());
    usual.count() + usize::from(has_row_names) + usize::from(has_row_numbers)
}

/// The first cell of a row that has the form of a value.
pub(super) fn first_value<'a>(row: &'a Row, below: &[&Row]) -> Option<&'a str> {
    let column = columns(row).find(|column| is_value(row, *column, below))?;
    Some(row.cell(column))
}

/// True if the row has all of the expected columns, or no others.
pub(super) fn is_expected(row: &Row, expected: &[&str]) -> bool {
    let name = |column| variable::name(row.cell(column), column);
    let names = Vec::from_iter(columns(row).map(name));
    let has_all = expected
        .iter()
        .all(|column| names.iter().any(|name| name == column));
    let has_no_others = names.iter().all(|name| expected.contains(&name.as_str()));
    !expected.is_empty() && (has_all || has_no_others)
}

pub(super) fn names_sample(row: &Row) -> bool {
    row.values().any(is_sample_name)
}

pub(super) fn is_sample_name(cell: &str) -> bool {
    sample_column(&["", &cell.replace([' ', '-', '.', '#'], "")]) == 1
}

/// True for a cell such as `#2`, which may be a sample, and for the error of a formula.
pub(super) fn is_doubtful_comment(cell: &str) -> bool {
    let Some(rest) = cell.strip_prefix('#') else {
        return false;
    };
    // Spreadsheet programs translate these errors, as in `#REF!` and `#WERT!`.
    let is_error =
        rest.ends_with(['!', '?']) && !rest.contains(|it: char| it.is_lowercase() || it == ' ');
    let is_missing = ["n/a", "nv"]
        .iter()
        .any(|word| rest.eq_ignore_ascii_case(word));
    rest.starts_with(|first: char| first.is_ascii_digit()) || is_error || is_missing
}

pub(super) fn is_usual_word(word: &str) -> bool {
    let word = word.to_ascii_lowercase();
    let singular = word.strip_suffix('s').unwrap_or(&word);
    USUAL_WORDS
        .split(' ')
        .any(|usual| usual == word || usual == singular)
}

/// The positions of the cells that are not empty.
fn columns(row: &Row) -> impl Iterator<Item = usize> {
    let filled = (0..row.cells.len()).filter(|column| !row.cell(*column).is_empty());
    filled.take(COLUMNS_MAX)
}

/// The values of a column. A repetition of the whole row says nothing about them.
fn values_below<'a>(row: &Row, column: usize, below: &[&'a Row]) -> Vec<&'a str> {
    let differs = |other: &Row, at| !other.cell(at).eq_ignore_ascii_case(row.cell(at));
    let others = below
        .iter()
        .filter(|other| columns(row).any(|at| differs(other, at)));
    let cells = others.map(|other| other.cell(column));
    cells.filter(|cell| !cell.is_empty()).collect()
}

/// True for a number or a path, and for a file or a numbered name that is like one below it.
fn is_value(row: &Row, column: usize, below: &[&Row]) -> bool {
    let cell = row.cell(column);
    let is_number = cell.contains(char::is_numeric) && !cell.contains(char::is_alphabetic);
    let is_path = cell.starts_with('/') || cell.contains("://");
    if is_number || is_path || is_doubtful_comment(cell) {
        return true;
    }
    shape(cell).is_some_and(|own| {
        let mut values = values_below(row, column, below).into_iter();
        values.any(|value| shape(value).as_ref() == Some(&own))
    })
}

/// What the values of a column often share: the extension of a file, or all but their numbers.
fn shape(value: &str) -> Option<String> {
    if let Some(dot) = value.rfind('.').filter(|dot| dot + 1 < value.len()) {
        return Some(value[dot..].into());
    }
    let letters = value.replace(char::is_numeric, "");
    (letters.len() < value.len()).then_some(letters)
}

/// `patient_a` is no such name above `patient_b`, but `patient` is.
fn has_usual_name(row: &Row, column: usize, below: &[&Row]) -> bool {
    let cell = row.cell(column).trim_start_matches('#');
    let values = values_below(row, column, below);
    if is_usual_word(cell) || is_sample_name(cell) {
        return !values.iter().any(|value| value.eq_ignore_ascii_case(cell));
    }
    let is_in_values = |word: &str| {
        let mut theirs = values.iter().flat_map(|value| words(value));
        theirs.any(|other| other.eq_ignore_ascii_case(word))
    };
    let is_last_word = |word: &str| LAST_WORDS.contains(&word.to_ascii_lowercase().as_str());
    let last = words(cell).last().unwrap_or_default();
    let after_capital = &last[last.rfind(char::is_uppercase).unwrap_or(0)..];
    let capitals = &last[last.trim_end_matches(char::is_uppercase).len()..];
    [last, after_capital, capitals]
        .into_iter()
        .any(|word| is_last_word(word) && !is_in_values(word))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    let parts = text.split(|letter: char| !letter.is_alphabetic());
    parts.filter(|word| !word.is_empty())
}

/// True for a word above a column that has mostly numbers, signs or files.
fn is_above_data(row: &Row, column: usize, below: &[&Row]) -> bool {
    let is_data = |cell: &str| {
        !cell.contains(char::is_alphabetic)
            || cell.contains(['.', '/'])
            || cell.parse::<f64>().is_ok()
    };
    let is_missing = |cell: &str| MISSING.iter().any(|word| cell.eq_ignore_ascii_case(word));
    let cell = row.cell(column);
    let mut values = values_below(row, column, below);
    values.retain(|value| !is_missing(value));
    let data = values.iter().filter(|value| is_data(value)).count();
    // A dot is usual in the names of R, such as `Sepal.Length`.
    let is_word = !is_data(cell) || values.iter().all(|value| value.parse::<f64>().is_ok());
    is_word && cell.contains(char::is_alphabetic) && !is_missing(cell) && 2 * data > values.len()
}
