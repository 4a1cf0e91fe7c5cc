//! What a user gives to a run, as parts of job requests, and back.
//!
//! The path of a file has a digest of its content, or of its version on a volume. So a row or a
//! variable changes whenever its file does, and a correction needs to compare nothing else.

use std::collections::{BTreeMap, BTreeSet};

use api_types::analyses::run::{DIGEST_DIGITS, base_name, field_file, place_of};
use api_types::analyses::{Field, FieldKind, Form, SAMPLE_COLUMN, SampleTable};
use api_types::files::staging::Input;
use api_types::jobs::request::JobRequest;
use checksum::Sha256;
use model::files::staging::VolumePath;
use model::files::upload::Digest;

use super::StepMark;
pub use super::form::Earlier;
use super::form::{Filled, Value, VolumeFile};

/// The variables, files and rows of a run.
#[derive(Default)]
pub struct Given {
    env: BTreeMap<String, String>,
    /// The files of the fields, which all steps get.
    of_fields: Files,
    /// The files of the samples.
    of_samples: Files,
    /// The columns of the form, and then for each one with files their paths in a volume.
    pub table: SampleTable,
}

#[derive(Default)]
struct Files {
    uploads: BTreeSet<String>,
    /// True if one of them is in an upload of an earlier request.
    has_earlier: bool,
    inputs: Vec<Input>,
}

impl Given {
    /// `versions` has a number for each picked file that changes with it.
    pub fn new(form: &Form, filled: &Filled, versions: &BTreeMap<VolumeFile, u64>) -> Given {
        let mut given = Given::default();
        for (field, value) in form.fields.iter().zip(&filled.values) {
            let text = given.of_fields.add(value, versions, "fields");
            if let Value::InVolume(file) = value {
                let input = Input {
                    source: escaped(&format!("{}/{}", file.volume, file.path)),
                    path: escaped(&text),
                    only_file: true,
                    ..Input::default()
                };
                if !given.of_fields.inputs.contains(&input) {
                    given.of_fields.inputs.push(input);
                }
            }
            given.env.insert(field.name.clone(), text);
        }
        let columns = &mut given.table.columns;
        columns.push(SAMPLE_COLUMN.into());
        columns.extend(form.samples.iter().map(|field| field.name.clone()));
        let with_files = form.samples.iter().filter(|it| it.kind == FieldKind::File);
        columns.extend(with_files.map(source_column));
        for (name, values) in &filled.samples {
            given.add_row(form, name, values, versions);
        }
        given
    }

    /// Gives a step the variables and the files, in place of earlier ones. The caller adds the
    /// table, and names the uploads of the earlier requests of the run.
    pub fn apply(&self, mark: &StepMark, earlier: &BTreeSet<String>, request: &mut JobRequest) {
        request.env.extend(self.env.clone());
        request.inputs.truncate(mark.input_count);
        let mut uploads = BTreeSet::new();
        let of_samples = mark.each_sample.then_some(&self.of_samples);
        for files in [&self.of_fields].into_iter().chain(of_samples) {
            request.inputs.extend(files.inputs.clone());
            uploads.extend(&files.uploads);
            if files.has_earlier {
                uploads.extend(earlier);
            }
        }
        request.uploads.clone_from(&mark.uploads);
        request.uploads.extend(uploads.into_iter().cloned());
    }

    fn add_row(
        &mut self,
        form: &Form,
        name: &str,
        values: &[Value],
        versions: &BTreeMap<VolumeFile, u64>,
    ) {
        let mut row = vec![name.to_owned()];
        let mut sources = Vec::new();
        for (field, value) in form.samples.iter().zip(values) {
            row.push(self.of_samples.add(value, versions, "samples"));
            if let Value::InVolume(file) = value {
                sources.push(file.path.clone());
                let input = column_input(field, &file.volume);
                if !self.of_samples.inputs.contains(&input) {
                    self.of_samples.inputs.push(input);
                }
            } else if field.kind == FieldKind::File {
                sources.push(String::new());
            }
        }
        row.extend(sources);
        self.table.rows.push(row);
    }
}

impl Files {
    /// Returns the text of the variable. Two inputs cannot have one path, so each `group` has its
    /// own copy of a picked file.
    fn add(&mut self, value: &Value, versions: &BTreeMap<VolumeFile, u64>, group: &str) -> String {
        match value {
            Value::Text(text) => text.clone(),
            Value::Uploaded { place, upload } => {
                self.has_earlier |= upload.is_none();
                self.uploads.extend(upload.clone());
                place.clone()
            }
            Value::InVolume(file) => {
                let version = versions.get(file).copied().unwrap_or_default();
                let identity = format!("{}/{}\0{version}\0{group}", file.volume, file.path);
                let digest = Digest(Sha256::digest(identity.as_bytes())).hex();
                place_of(&digest[..DIGEST_DIGITS], &file.path)
            }
        }
    }
}

impl Earlier {
    /// Reads the form of a run from the request of a step, which is one for each sample if there is
    /// any, and from the rows of that.
    pub fn read(form: &Form, step: &JobRequest, table: &SampleTable) -> Earlier {
        let mut earlier = Earlier::default();
        for field in &form.fields {
            let text = step.env.get(&field.name).cloned().unwrap_or_default();
            let input = step.inputs.iter().find(|it| it.path == escaped(&text));
            let shown = match input {
                _ if field.kind != FieldKind::File || text.is_empty() => text,
                Some(input) => input.source.replace("{{", "{").replacen('/', ":", 1),
                None => {
                    let name = field_file(&field.name, &text);
                    earlier.files.insert(name.clone(), text);
                    name
                }
            };
            earlier.request.values.insert(field.name.clone(), shown);
        }
        if !form.samples.is_empty() {
            earlier.read_table(form, step, table);
        }
        earlier
    }

    fn read_table(&mut self, form: &Form, step: &JobRequest, table: &SampleTable) {
        let cells_of = |column: &str| {
            let position = table.columns.iter().position(|name| name == column);
            let cell = move |row: &Vec<String>| position.and_then(|at| row.get(at)).cloned();
            table.rows.iter().map(cell).map(Option::unwrap_or_default)
        };
        let mut columns = vec![SAMPLE_COLUMN.to_owned()];
        let mut rows = Vec::from_iter(cells_of(SAMPLE_COLUMN).map(|sample| vec![sample]));
        let mut uploaded = Vec::new();
        let mut cells_by_name = BTreeMap::<String, usize>::new();
        for field in &form.samples {
            let volume = volume_of(step, field);
            let cells = cells_of(&field.name).zip(cells_of(&source_column(field)));
            for (index, (mut text, source)) in cells.enumerate() {
                if field.kind == FieldKind::File && !text.is_empty() {
                    *cells_by_name.entry(base_name(&text).into()).or_default() += 1;
                    if source.is_empty() {
                        uploaded.push((index, columns.len()));
                    } else {
                        text = format!("{volume}:{source}");
                    }
                }
                rows[index].push(text);
            }
            columns.push(field.name.clone());
        }
        for (row, column) in uploaded {
            let cell = &mut rows[row][column];
            let place = cell.clone();
            // A new file replaces the one that has its name, so a shared name must name none.
            if cells_by_name[base_name(&place)] == 1 {
                *cell = base_name(&place).into();
            }
            self.files.insert(cell.clone(), place);
        }
        self.request.table = SampleTable { columns, rows };
    }
}

/// Copies the one file that a row names, if it has picked one.
fn column_input(field: &Field, volume: &str) -> Input {
    Input {
        source: format!("{volume}/{{row.{}}}", source_column(field)),
        path: format!("{{row.{}}}", field.name),
        optional: true,
        only_file: true,
        ..Input::default()
    }
}

fn volume_of<'a>(step: &'a JobRequest, field: &Field) -> &'a str {
    let volumes = step.inputs.iter();
    let mut volumes = volumes.map(|input| (input, VolumePath::split(&input.source).volume));
    let found = volumes.find(|(input, volume)| **input == column_input(field, volume));
    found.map_or("", |(_, volume)| volume)
}

fn source_column(field: &Field) -> String {
    format!("_{}_source", field.name)
}

/// A path in which no brace begins a placeholder.
fn escaped(path: &str) -> String {
    path.replace('{', "{{")
}
