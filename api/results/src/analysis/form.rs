//! Checks what a user has filled in, by field and by row.

use std::collections::{BTreeMap, BTreeSet};

use api_types::analyses::run::{DIGEST_DIGITS, RunRequest, base_name, place_of, volume_path};
use api_types::analyses::{Field, FieldKind, Form, SAMPLE_COLUMN, SampleTable};
use api_types::problem::FieldError;
use model::row;

use super::names::composed;
use super::{ERRORS_MAX, SAMPLES_MAX, doubts, invalid, pattern, quoted};

const VALUE_BYTES_MAX: usize = 4_096;
/// The name of a sample or of a file.
pub(super) const NAME_BYTES_MAX: usize = 255;
/// What a request calls a file.
const PATH_BYTES_MAX: usize = 1_024;
const UPLOAD_ID_BYTES_MAX: usize = 128;
/// The memory that a table may need beyond the text of its request.
pub(super) const TABLE_BYTES_MAX: usize = 128 << 20;
/// The memory that a cell needs beside its default, and that a cell for a file needs.
const CELL_BYTES: usize = 32;
const FILE_CELL_BYTES: usize = 256;
/// The unused files that a doubt names.
const NAMED_MAX: usize = 5;

/// What was last filled in for a run.
#[derive(Default)]
pub struct Earlier {
    /// Its values and its table.
    pub request: RunRequest,
    /// The places of its uploaded files, by their names in the request.
    pub files: BTreeMap<String, String>,
}

/// A form without errors.
#[derive(Debug, Default)]
pub struct Filled {
    /// One for each field.
    pub(super) values: Vec<Value>,
    /// The name of each sample, and one value for each column.
    pub(super) samples: Vec<(String, Vec<Value>)>,
    /// The columns that were left out.
    pub warnings: Vec<String>,
    /// Why the user must confirm the table.
    pub doubts: Vec<String>,
}

#[derive(Clone, PartialEq, Eq, Debug)]
pub(super) enum Value {
    /// Also an optional file that is not given.
    Text(String),
    /// Without `upload`, an earlier request has brought it.
    Uploaded {
        place: String,
        upload: Option<String>,
    },
    InVolume(VolumeFile),
}

/// A file that a user has picked.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct VolumeFile {
    /// The name of the volume.
    pub volume: String,
    /// The path in it.
    pub path: String,
}

/// What is wrong with a value.
pub(super) struct Problem {
    pub(super) message: String,
    hint: &'static str,
}

/// Reads the values of one request.
struct Reader<'a> {
    /// By name.
    files: BTreeMap<&'a str, Value>,
    used: BTreeSet<&'a str>,
    errors: Vec<FieldError>,
}

/// Checks a request. `earlier` is empty unless it corrects a run.
///
/// # Errors
/// The first values that are wrong or missing.
pub fn fill(
    form: &Form,
    request: &RunRequest,
    earlier: &Earlier,
) -> Result<Filled, Vec<FieldError>> {
    let mut reader = Reader::new(request, &earlier.files).map_err(|error| vec![error])?;
    let mut filled = Filled::default();
    for name in request.values.keys() {
        if !form.fields.iter().any(|field| field.name == *name) {
            let names = Vec::from_iter(form.fields.iter().map(|field| field.name.as_str()));
            let hint = format!("its fields are: {}", names.join(", "));
            let place = format!("{name:.64}");
            return Err(vec![invalid(place, "the form has no such field", &hint)]);
        }
    }
    for field in &form.fields {
        let text = request.values.get(&field.name).map_or("", String::as_str);
        filled.values.push(reader.value(field, text, field.label()));
    }
    if !form.samples.is_empty() {
        let table = with_columns(&form.samples, &request.table, &mut filled.warnings)?;
        filled.samples = reader.samples(&form.samples, &table);
        let earlier_table = &earlier.request.table;
        filled.doubts = doubts::in_table(&form.samples, &table, earlier_table, &request.proposed);
        let left_out = doubts::about_left_out(&form.samples, &request.left_out);
        filled.doubts.extend(left_out);
    } else if !request.table.rows.is_empty() {
        let message = "this analysis takes none";
        return Err(vec![invalid("Samples", message, "fill in its fields")]);
    }
    if !reader.errors.is_empty() {
        return Err(reader.errors);
    }
    let names = request.files.iter().map(|file| file.name.as_str());
    let unused = Vec::from_iter(names.filter(|name| !reader.used.contains(name)));
    if !unused.is_empty() {
        let first = Vec::from_iter(unused.iter().take(NAMED_MAX).map(|name| quoted(name)));
        let count = unused.len();
        let first = first.join(", ");
        let doubt = format!("no sample has {count} of the files, such as {first}");
        filled.doubts.push(doubt);
    }
    Ok(filled)
}

/// The same table with the columns of a form, in their order. Case is ignored in their names.
///
/// # Errors
/// The columns that are missing.
pub(super) fn with_columns(
    fields: &[Field],
    table: &SampleTable,
    warnings: &mut Vec<String>,
) -> Result<SampleTable, Vec<FieldError>> {
    let mut columns = vec![SAMPLE_COLUMN.to_owned()];
    columns.extend(fields.iter().map(|field| field.name.clone()));
    if table.rows.is_empty() {
        let rows = Vec::new();
        return Ok(SampleTable { columns, rows });
    }
    check_size(fields, table.rows.len())?;
    let width = table.columns.len();
    if let Some(index) = table.rows.iter().position(|row| row.len() != width) {
        let message = format!("does not have {width} values");
        let place = format!("Row {}", index + 1);
        return Err(vec![invalid(place, message, "give one for each column")]);
    }
    let positions = find_columns(fields, &table.columns)?;
    let unused = (0..width).filter(|position| !positions.contains(&Some(*position)));
    let unused = Vec::from_iter(unused);
    check_misnamed(fields, table, &positions[1..], &unused)?;
    let unused = Vec::from_iter(
        unused
            .into_iter()
            .map(|position| quoted(&table.columns[position])),
    );
    if !unused.is_empty() {
        let unused = unused.join(", ");
        warnings.push(format!(
            "the analysis does not use the columns {unused:.400}"
        ));
    }
    let select = |row: &Vec<String>| {
        let cell = |position: &Option<usize>| position.map_or("", |at| row[at].trim()).to_owned();
        Vec::from_iter(positions.iter().map(cell))
    };
    let rows = table.rows.iter().map(select).collect();
    Ok(SampleTable { columns, rows })
}

/// Refuses an unused column whose files an absent column of the form would take, such as `fastq2`
/// for `fastq_2`. `positions` has that of each field in the table.
fn check_misnamed(
    fields: &[Field],
    table: &SampleTable,
    positions: &[Option<usize>],
    unused: &[usize],
) -> Result<(), Vec<FieldError>> {
    for (field, position) in fields.iter().zip(positions) {
        if position.is_some() || field.kind != FieldKind::File || field.pattern.is_none() {
            continue;
        }
        let has_such_files = |column: &&usize| {
            let mut cells = table.rows.iter().map(|row| row[**column].trim());
            let first = cells.find(|cell| !cell.is_empty());
            first.is_some_and(|cell| pattern::takes(field, base_name(cell)))
        };
        if let Some(column) = unused.iter().find(has_such_files) {
            let column = quoted(&table.columns[*column]);
            let message = format!("the files in the column {column} would not be used");
            let hint = format!("call that column `{}`, or remove it", field.name);
            return Err(vec![invalid("Samples", message, &hint)]);
        }
    }
    Ok(())
}

/// Checks the number of the rows of a table with these columns.
///
/// # Errors
/// If there are too many rows. The error says how many a run can have.
pub fn check_size(fields: &[Field], row_count: usize) -> Result<(), Vec<FieldError>> {
    let cell_bytes = |field: &Field| match field.kind {
        FieldKind::File => FILE_CELL_BYTES,
        _ => CELL_BYTES + field.default.as_ref().map_or(0, String::len),
    };
    let row_bytes = CELL_BYTES + fields.iter().map(cell_bytes).sum::<usize>();
    let rows_max = SAMPLES_MAX.min(TABLE_BYTES_MAX / row_bytes);
    if row_count <= rows_max {
        return Ok(());
    }
    let message = format!("a run of this analysis has at most {rows_max}");
    Err(vec![invalid("Samples", message, "split the study")])
}

/// The position of the samples, and of each field.
fn find_columns(
    fields: &[Field],
    columns: &[String],
) -> Result<Vec<Option<usize>>, Vec<FieldError>> {
    let mut errors = Vec::new();
    let mut positions = Vec::new();
    let given = columns.join(", ");
    for field in fields {
        let matching =
            (0..columns.len()).filter(|at| columns[*at].eq_ignore_ascii_case(&field.name));
        let matching = Vec::from_iter(matching);
        if matching.len() > 1 {
            let message = format!("the sheet has several columns `{}`", field.name);
            errors.push(invalid("Samples", message, "remove all but one"));
        } else if matching.is_empty() && field.is_required() {
            let message = format!("the sheet lacks the column `{}`", field.name);
            let hint = format!("add it, or rename one of {given:.300}");
            errors.push(invalid("Samples", message, &hint));
        }
        positions.push(matching.first().copied());
    }
    // `sample_column` falls back on the first column. An empty name in that place reveals that no
    // column has a usual name for samples.
    let mut candidates = vec![""];
    for (at, name) in columns.iter().enumerate() {
        let is_taken = positions.contains(&Some(at));
        candidates.push(if is_taken { "" } else { name });
    }
    let samples = row::sample_column(&candidates).checked_sub(1);
    if samples.is_none() {
        let message = format!("the sheet lacks the column `{SAMPLE_COLUMN}`");
        let hint = format!("add it, or rename one of {given:.300}");
        errors.insert(0, invalid("Samples", message, &hint));
    }
    positions.insert(0, samples);
    if errors.is_empty() {
        Ok(positions)
    } else {
        Err(errors)
    }
}

impl Filled {
    /// The picked files, each with the first field or row that names it.
    pub fn volume_files(&self, form: &Form) -> BTreeMap<VolumeFile, String> {
        let mut files = BTreeMap::new();
        for (field, value) in form.fields.iter().zip(&self.values) {
            if let Value::InVolume(file) = value {
                files.insert(file.clone(), field.label().to_owned());
            }
        }
        for (index, (sample, values)) in self.samples.iter().enumerate() {
            for (field, value) in form.samples.iter().zip(values) {
                if let Value::InVolume(file) = value {
                    let place = || cell_place(index, sample, field.label());
                    files.entry(file.clone()).or_insert_with(place);
                }
            }
        }
        files
    }
}

impl<'a> Reader<'a> {
    fn new(
        request: &'a RunRequest,
        known: &'a BTreeMap<String, String>,
    ) -> Result<Reader<'a>, FieldError> {
        let mut files = BTreeMap::new();
        for (name, place) in known {
            let value = Value::Uploaded {
                place: place.clone(),
                upload: None,
            };
            files.insert(name.as_str(), value);
        }
        let mut names = BTreeSet::new();
        for file in &request.files {
            let is_sent = file.digest.len() == DIGEST_DIGITS
                && file.digest.bytes().all(|byte| byte.is_ascii_hexdigit())
                && (1..=UPLOAD_ID_BYTES_MAX).contains(&file.upload.len());
            check_length(&file.name)?;
            if !names.insert(&file.name) || !is_sent && !request.dry_run {
                let message = format!("{} is listed twice, or is not uploaded", quoted(&file.name));
                return Err(invalid("files", message, "give its `upload` and `digest`"));
            }
            let digest = if is_sent { &file.digest } else { "new" };
            let value = Value::Uploaded {
                place: place_of(digest, &file.name),
                upload: is_sent.then(|| file.upload.clone()),
            };
            files.insert(&file.name, value);
        }
        Ok(Reader {
            files,
            used: BTreeSet::new(),
            errors: Vec::new(),
        })
    }

    fn refuse(&mut self, place: &str, message: String, hint: &str) {
        if self.errors.len() < ERRORS_MAX {
            self.errors.push(invalid(place, message, hint));
        }
    }

    fn samples(&mut self, fields: &[Field], table: &SampleTable) -> Vec<(String, Vec<Value>)> {
        if table.rows.is_empty() {
            self.refuse("Samples", "there are none".into(), "add files or a sheet");
        }
        let mut rows_by_name = BTreeMap::new();
        let mut volumes = vec![None; fields.len()];
        let mut samples = Vec::new();
        for (index, row) in table.rows.iter().enumerate() {
            let name = &row[0];
            let name_place = || cell_place(index, name, "Sample");
            if !is_file_name(name) || name.contains('/') {
                let hint = "use one line without `/`, since it may become the name of a file";
                self.refuse(&name_place(), "is no valid name".into(), hint);
            } else if let Some(other) = rows_by_name.insert(composed(name), index + 1) {
                let message = format!("row {other} has the same name");
                let hint = "give each sample its own, or join the files of one sample first";
                self.refuse(&name_place(), message, hint);
            }
            let mut values = Vec::new();
            for ((field, text), volume) in fields.iter().zip(&row[1..]).zip(&mut volumes) {
                let place = cell_place(index, name, field.label());
                let value = self.value(field, text, &place);
                if !matches!(value, Value::Text(_)) && values.contains(&value) {
                    let message = format!("{} is in this row twice", quoted(text));
                    self.refuse(&place, message, "choose the other file");
                }
                if let Value::InVolume(file) = &value
                    && *volume.get_or_insert_with(|| file.volume.clone()) != file.volume
                {
                    let message = "earlier rows have a file of another volume here".into();
                    self.refuse(&place, message, "copy the files of a column into one");
                }
                values.push(value);
            }
            samples.push((name.clone(), values));
        }
        samples
    }

    fn value(&mut self, field: &Field, text: &str, place: &str) -> Value {
        let text = match text.trim() {
            "" => field.default.as_deref().unwrap_or_default(),
            text => text,
        };
        let value = if text.is_empty() && field.is_required() {
            Err(problem("is empty".into(), "fill it in"))
        } else if field.kind == FieldKind::File && !text.is_empty() {
            self.file(field, text)
        } else {
            plain_value(field, text).map(Value::Text)
        };
        value.unwrap_or_else(|Problem { message, hint }| {
            self.refuse(place, message, hint);
            Value::Text(String::new())
        })
    }

    fn file(&mut self, field: &Field, text: &str) -> Result<Value, Problem> {
        let shown = quoted(text);
        let (value, name) = if let Some((known, value)) = self.files.get_key_value(text) {
            self.used.insert(known);
            (value.clone(), base_name(text))
        } else if let Some((volume, path)) = volume_path(text) {
            if !path.split('/').all(is_file_name) {
                let hint = "use VOLUME:PATH, without `..`";
                return Err(problem(format!("{shown} is no path in a volume"), hint));
            }
            let file = VolumeFile {
                volume: volume.into(),
                path: path.into(),
            };
            (Value::InVolume(file), base_name(path))
        } else {
            let hint = "add that file, or name one in a volume as VOLUME:PATH";
            return Err(problem(format!("the file {shown} is missing"), hint));
        };
        if !is_file_name(name) {
            return Err(problem(format!("{shown} is no valid name"), "rename it"));
        }
        if !pattern::takes(field, name) {
            let pattern = field.pattern.as_deref().unwrap_or_default();
            let message = format!("{shown} does not match `{pattern}`");
            return Err(problem(message, "choose a file of that kind"));
        }
        Ok(value)
    }
}

/// The text of the variable for a value that is no file.
pub(super) fn plain_value(field: &Field, text: &str) -> Result<String, Problem> {
    let shown = quoted(text);
    if text.len() > VALUE_BYTES_MAX {
        let message = format!("is longer than {VALUE_BYTES_MAX} bytes");
        return Err(problem(message, "shorten it"));
    }
    if text.contains(char::is_control) {
        let message = "is not one line of plain text".into();
        return Err(problem(message, "remove tabs and line breaks"));
    }
    match field.kind {
        FieldKind::Flag => match text.to_ascii_lowercase().as_str() {
            "true" | "yes" | "on" | "1" => Ok("true".into()),
            "false" | "no" | "off" | "0" | "" => Ok("false".into()),
            _ => Err(problem(format!("{shown} is no flag"), "use true or false")),
        },
        _ if text.is_empty() => Ok(String::new()),
        FieldKind::Text | FieldKind::File => Ok(text.into()),
        FieldKind::Choice if field.choices.iter().any(|choice| choice == text) => Ok(text.into()),
        FieldKind::Choice => {
            let message = format!("{shown} is none of {:.300}", field.choices.join(", "));
            Err(problem(message, "choose one of these"))
        }
        FieldKind::Number => number(field, text),
    }
}

fn number(field: &Field, text: &str) -> Result<String, Problem> {
    let shown = quoted(text);
    let Some(number) = text.parse().ok().filter(|it: &f64| it.is_finite()) else {
        let hint = "use digits and a decimal point, as in 0.5";
        return Err(problem(format!("{shown} is no number"), hint));
    };
    if let Some(min) = field.min.filter(|min| number < *min) {
        return Err(problem(format!("{shown} is below {min}"), "raise it"));
    }
    if let Some(max) = field.max.filter(|max| number > *max) {
        return Err(problem(format!("{shown} is above {max}"), "lower it"));
    }
    let text = text.strip_prefix('+').unwrap_or(text);
    // A shell would read `010` as eight.
    let is_whole = text.bytes().all(|byte| byte.is_ascii_digit());
    Ok(match text.trim_start_matches('0') {
        "" => "0".into(),
        digits if is_whole => digits.into(),
        _ => text.into(),
    })
}

pub(super) fn check_length(file: &str) -> Result<(), FieldError> {
    if file.len() <= PATH_BYTES_MAX {
        return Ok(());
    }
    let message = format!("{} is longer than {PATH_BYTES_MAX} bytes", quoted(file));
    Err(invalid("files", message, "move it to a shorter path"))
}

fn is_file_name(name: &str) -> bool {
    !matches!(name, "" | "." | "..")
        && name.len() <= NAME_BYTES_MAX
        && !name.contains(char::is_control)
}

fn cell_place(index: usize, sample: &str, column: &str) -> String {
    let sample = notation::format::sanitize(sample);
    format!("Row {} ({sample:.40}), {column:.60}", index + 1)
}

fn problem(message: String, hint: &'static str) -> Problem {
    Problem { message, hint }
}
