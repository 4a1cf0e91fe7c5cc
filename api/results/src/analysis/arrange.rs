//! Puts files into a table of samples by their names, with paired reads in one row.
//!
//! That is a proposal: clients show the table and the notes, and [`doubts`] decides whether its
//! user must confirm it.

use std::collections::{BTreeMap, BTreeSet};

use api_types::analyses::run::{field_of, volume_path};
use api_types::analyses::{ArrangeRequest, Arrangement, Field, FieldKind, SampleTable};
use api_types::problem::FieldError;

use super::form::{NAME_BYTES_MAX, TABLE_BYTES_MAX, check_length, check_size, with_columns};
use super::names::{
    Batch, Mate, are_marked_alike, composed, end_alike, folder, is_beside, is_generic, name_key,
    names_by_folder, own_name, stem,
};
use super::{SAMPLES_MAX, doubts, invalid, offer, pattern, quoted};

const NOTES_MAX: usize = 30;
/// The rows that an error names.
const NAMED_ROWS_MAX: usize = 2;

struct Table<'a> {
    fields: &'a [Field],
    /// The columns that take files. The first one after `sample` is 1.
    file_columns: Vec<usize>,
    rows: Vec<Vec<String>>,
    /// The rows of each sample.
    by_sample: BTreeMap<String, Vec<usize>>,
    /// The row and column of each cell that named a file before this request: by the own name of
    /// the file, and then by the text of the cell.
    cells: BTreeMap<String, BTreeMap<String, Vec<(usize, usize)>>>,
    notes: Vec<String>,
    /// The size of the names that were written over the texts of `cells`.
    renamed_bytes: usize,
}

/// Where a new file belongs.
struct Place<'a> {
    file: &'a str,
    sample: String,
    column: usize,
    /// All columns that take it.
    columns: Vec<usize>,
}

type Errors = Vec<FieldError>;
/// Files by their own names.
type ByName<'a> = BTreeMap<String, BTreeSet<&'a str>>;

/// Adds files to a table, or gives a sheet the columns of the form.
///
/// # Errors
/// The columns that a sheet lacks, or a file whose name does not say where it belongs.
pub fn arrange(request: &ArrangeRequest) -> Result<Arrangement, Errors> {
    offer::check_fields(&request.samples).map_err(|error| vec![error])?;
    let lists = [&request.files, &request.known_files, &request.earlier_files];
    if lists.iter().any(|files| files.len() > 2 * SAMPLES_MAX) {
        return Err(vec![invalid("files", "too many", "split the study")]);
    }
    for file in lists.into_iter().flatten() {
        check_length(file).map_err(|error| vec![error])?;
    }
    let mut notes = Vec::new();
    let mut arranged = with_columns(&request.samples, &request.table, &mut notes)?;
    let mut table = Table::new(&request.samples, std::mem::take(&mut arranged.rows), notes);
    let mut known = BTreeSet::from_iter(request.earlier_files.iter().map(String::as_str));
    let fields = fields_by_file(&known);
    let of_form = request.known_files.iter().map(String::as_str);
    known.extend(of_form.clone());
    let given = by_own_name(request.files.iter().map(String::as_str));
    table.fill_with_known(by_own_name(of_form.clone()), &known, &given)?;
    let of_form = BTreeSet::from_iter(of_form);
    let mut files = Vec::new();
    for (name, namesakes) in &given {
        for file in namesakes {
            let is_placed = match table.place_by_folder(file, namesakes, &known, &of_form)? {
                Some(is_placed) => is_placed,
                None => table.replace(file, namesakes.len(), &known)?,
            };
            if let Some(field) = fields.get(name) {
                if !is_placed {
                    return Err(file_of_field(file, field));
                }
                let field = quoted(field);
                let file = quoted(name);
                let note = format!("the field {field} keeps its own {file}");
                table.notes.push(note);
            } else if !is_placed {
                files.push(*file);
            }
        }
    }
    files.sort_unstable();
    let batch = Batch::new(&files, table.cells.keys().cloned());
    let mut places = Vec::new();
    for file in files {
        places.extend(table.place_of(file, &batch)?);
    }
    name_by_folders(&mut places);
    let mut filled_rows = BTreeSet::new();
    for place in places {
        filled_rows.insert(table.add(place)?);
    }
    table.note_gaps(&filled_rows);
    let proposed = Vec::from_iter(filled_rows.iter().map(|row| table.rows[*row][0].clone()));
    arranged.rows = table.rows;
    let no_rows = SampleTable::default();
    let doubts = doubts::in_table(&request.samples, &arranged, &no_rows, &proposed);
    table.notes.splice(..0, doubts);
    if table.notes.len() > NOTES_MAX {
        let more = table.notes.len() - NOTES_MAX;
        table.notes.truncate(NOTES_MAX);
        table.notes.push(format!("there are {more} more notes"));
    }
    Ok(Arrangement {
        table: arranged,
        notes: table.notes,
        proposed,
    })
}

impl<'a> Table<'a> {
    fn new(fields: &'a [Field], rows: Vec<Vec<String>>, notes: Vec<String>) -> Table<'a> {
        let columns = 1..=fields.len();
        let file_columns = columns.filter(|column| fields[column - 1].kind == FieldKind::File);
        let file_columns = Vec::from_iter(file_columns);
        let mut by_sample = BTreeMap::<_, Vec<_>>::new();
        let mut cells = BTreeMap::<_, BTreeMap<_, Vec<_>>>::new();
        for (index, row) in rows.iter().enumerate() {
            by_sample.entry(composed(&row[0])).or_default().push(index);
            for &column in &file_columns {
                let text = &row[column];
                let by_text = cells.entry(name_key(text)).or_default();
                let places = by_text.entry(text.clone()).or_default();
                places.push((index, column));
            }
        }
        Table {
            fields,
            file_columns,
            rows,
            by_sample,
            cells,
            notes,
            renamed_bytes: 0,
        }
    }

    /// A sheet may name a file `of_form` with its folder on another computer. The earlier files of
    /// a run do not count: another folder may mean a new batch.
    fn fill_with_known(
        &mut self,
        of_form: ByName<'_>,
        known: &BTreeSet<&str>,
        new: &ByName<'_>,
    ) -> Result<(), Errors> {
        for (name, files) in of_form {
            if let Some(file) = files.first()
                && files.len() == 1
                && !new.contains_key(&name)
                && let Some(text) = self.only_text(&name)
                && !known.contains(text.as_str())
                && volume_path(&text).is_none()
            {
                self.rename(&text, file)?;
            }
        }
        Ok(())
    }

    /// Like [`Table::replace`], for a file from a folder, such as `barcode01/reads.fq`: it takes no
    /// cell that names another folder. `None` if the folders do not decide. `of_form` lacks the
    /// files of an earlier run, which a file from any folder replaces.
    fn place_by_folder(
        &mut self,
        file: &str,
        namesakes: &BTreeSet<&str>,
        known: &BTreeSet<&str>,
        of_form: &BTreeSet<&str>,
    ) -> Result<Option<bool>, Errors> {
        let Some(texts) = self.cells.get(&name_key(file)) else {
            return Ok(None);
        };
        let is_open = |text: &String| {
            let is_dropped = of_form.contains(text.as_str());
            if folder(text).is_empty() {
                return !is_dropped || namesakes.len() > 1;
            }
            volume_path(text).is_some() || known.contains(text.as_str()) && !is_dropped
        };
        let is_from_folder = !folder(file).is_empty() && volume_path(file).is_none();
        if !is_from_folder || texts.contains_key(file) || texts.keys().any(is_open) {
            return Ok(None);
        }
        let is_meant = |text: &&String| !known.contains(text.as_str()) && end_alike(text, file);
        let meant = Vec::from_iter(texts.keys().filter(is_meant).cloned());
        let has_rival = |text| {
            let mut others = namesakes.iter().filter(|other| **other != file);
            others.any(|other| end_alike(text, other))
        };
        match &meant[..] {
            [] => Ok(Some(false)),
            [text] if !has_rival(text) => self.rename(text, file).map(|()| Some(true)),
            _ => Ok(None),
        }
    }

    /// Puts a file into the cells that have its name. False if it needs a cell of its own.
    /// `namesakes` counts the new files of that name.
    fn replace(
        &mut self,
        file: &str,
        namesakes: usize,
        known: &BTreeSet<&str>,
    ) -> Result<bool, Errors> {
        let Some(texts) = self.cells.get(&name_key(file)) else {
            return Ok(false);
        };
        let sample_at = |places: &[(usize, usize)]| {
            let row = places.first().map_or(0, |(row, _)| *row);
            quoted(&self.rows[row][0])
        };
        if let Some(places) = texts.get(file) {
            if known.contains(file) && volume_path(file).is_none() {
                let sample = sample_at(places);
                let file = quoted(file);
                let note = format!("the sample {sample} has the new {file}");
                self.notes.push(note);
            }
            return Ok(true);
        }
        let Some((text, places)) = texts.first_key_value() else {
            return Ok(false);
        };
        if text.is_empty() {
            return Ok(false);
        }
        // Two folders of a volume often have files of one name.
        let is_picked = volume_path(text).is_some();
        if is_picked && volume_path(file).is_some() {
            return Ok(false);
        }
        let has_file = is_picked || known.contains(text.as_str());
        let is_ambiguous = texts.len() > 1 || namesakes > 1 || (has_file && places.len() > 1);
        if is_ambiguous {
            let rows = texts.values().flatten().take(NAMED_ROWS_MAX);
            let samples = Vec::from_iter(rows.map(|(row, _)| quoted(&self.rows[*row][0])));
            let message = format!(
                "several files or cells have the name of {}, such as that of {}",
                quoted(file),
                samples.join(" and ")
            );
            let hint = "name it in its cell of the table or of a sheet, or rename it";
            return Err(vec![invalid("Samples", message, hint)]);
        }
        let text = text.clone();
        if has_file {
            let sample = sample_at(places);
            let new = quoted(file);
            let old = quoted(&text);
            let note = format!("the sample {sample} has {new} in place of {old}");
            self.notes.push(note);
        }
        self.rename(&text, file)?;
        Ok(true)
    }

    /// The text of the cells that name a file with this own name, if they all have the same text.
    fn only_text(&self, name: &str) -> Option<String> {
        let texts = self.cells.get(name).filter(|texts| texts.len() == 1)?;
        texts.keys().next().filter(|it| !it.is_empty()).cloned()
    }

    fn rename(&mut self, text: &str, file: &str) -> Result<(), Errors> {
        let Some(texts) = self.cells.get_mut(&name_key(text)) else {
            return Ok(());
        };
        let places = texts.remove(text).unwrap_or_default();
        self.renamed_bytes += places.len() * file.len();
        if self.renamed_bytes > TABLE_BYTES_MAX {
            let message = "the table would be too large";
            return Err(vec![invalid("Samples", message, "split the study")]);
        }
        for &(row, column) in &places {
            self.rows[row][column] = file.into();
        }
        texts.insert(file.into(), places);
        Ok(())
    }

    /// `None` for a file that is left out.
    fn place_of<'b>(&mut self, file: &'b str, batch: &Batch) -> Result<Option<Place<'b>>, Errors> {
        let columns = match self.columns_for(own_name(file), batch) {
            Ok(columns) => columns,
            Err(cause) => {
                let note = format!("the file {} is left out: {cause}", quoted(file));
                self.notes.push(note);
                return Ok(None);
            }
        };
        let (sample, column) = self.sample_of(file, &columns, batch)?;
        Ok(Some(Place {
            file,
            sample,
            column,
            columns,
        }))
    }

    /// Returns the row of the file.
    fn add(&mut self, place: Place<'_>) -> Result<usize, Errors> {
        let last = self
            .by_sample
            .get(&place.sample)
            .and_then(|rows| rows.last());
        let row = match last {
            Some(&row) if self.can_join(row, place.column, &place.columns, place.file) => row,
            Some(_) | None => self.add_row(place.sample)?,
        };
        self.rows[row][place.column] = place.file.into();
        Ok(row)
    }

    /// The columns that take a file, or why there is none.
    fn columns_for(&self, name: &str, batch: &Batch) -> Result<Vec<usize>, &'static str> {
        let takes = |column: &usize, name: &str| pattern::takes(&self.fields[column - 1], name);
        let mut columns = self.file_columns.clone();
        columns.retain(|column| takes(column, name));
        if columns.is_empty() || name.len() > NAME_BYTES_MAX {
            return Err("no column takes such a file");
        }
        if name.starts_with("._") {
            return Err("macOS writes such files beside the real ones");
        }
        if let Some(index) = batch.index_reads(name) {
            columns.retain(|column| !takes(column, &index.name_of_reads));
            if columns.is_empty() {
                return Err("it has index reads, and no column is meant for those");
            }
        }
        Ok(columns)
    }

    /// The sample of a file, and one of the `columns` that take it.
    fn sample_of(
        &self,
        file: &str,
        columns: &[usize],
        batch: &Batch,
    ) -> Result<(String, usize), Errors> {
        let name = name_key(file);
        let first = columns[0];
        if let Some(index) = batch.index_reads(&name) {
            let column = columns.get(index.number).copied().unwrap_or(first);
            return Ok((index.sample, column));
        }
        let stem = stem(&name);
        // A pattern such as `*_R2*` names the mate itself.
        let has_pairs =
            |mate: &Mate| columns.len() > 1 || self.file_columns.len() > 1 && !mate.is_bare;
        let Some(mate) = batch.mate(file).filter(has_pairs) else {
            return Ok((stem.into(), first));
        };
        if mate.has_second_number {
            let message = format!("two numbers in {} can mark paired reads", quoted(file));
            let hint = "attach a sheet that names the files of each sample";
            return Err(vec![invalid("Samples", message, hint)]);
        }
        let column = columns.get(mate.number).copied().unwrap_or(first);
        Ok((mate.sample, column))
    }

    /// True if `column` of a row is empty, and a file fits the other files of the row: it is beside
    /// them, and is marked like those in the `columns` that take it.
    fn can_join(&self, row: usize, column: usize, columns: &[usize], file: &str) -> bool {
        let cells = &self.rows[row];
        let mut others = self
            .file_columns
            .iter()
            .filter(|at| !cells[**at].is_empty());
        // Files of one name in two folders must not get each other's mates.
        let fits = |at: &usize| {
            let other = &cells[*at];
            is_beside(other, file) && (!columns.contains(at) || are_marked_alike(other, file))
        };
        cells[column].is_empty() && others.all(fits)
    }

    fn add_row(&mut self, sample: String) -> Result<usize, Errors> {
        let row = self.rows.len();
        check_size(self.fields, row + 1)?;
        self.by_sample.entry(sample.clone()).or_default().push(row);
        let mut cells = vec![sample];
        for field in self.fields {
            cells.push(field.default.clone().unwrap_or_default());
        }
        self.rows.push(cells);
        Ok(row)
    }

    /// Adds a note for each of `rows` that lacks a file in a column in which another row has one.
    fn note_gaps(&mut self, rows: &BTreeSet<usize>) {
        for &column in &self.file_columns {
            if self.rows.iter().all(|cells| cells[column].is_empty()) {
                continue;
            }
            let label = quoted(self.fields[column - 1].label());
            for cells in rows.iter().map(|row| &self.rows[*row]) {
                if cells[column].is_empty() {
                    let sample = quoted(&cells[0]);
                    let note = format!("the sample {sample} has no file for {label}, as others do");
                    self.notes.push(note);
                }
            }
        }
    }
}

/// Gives the names of their folders to samples whose files have no other name, or the same names
/// as those in another folder.
fn name_by_folders(places: &mut [Place<'_>]) {
    let namesakes = by_own_name(places.iter().map(|place| place.file));
    let mut folders = BTreeMap::<String, BTreeSet<&str>>::new();
    let mut needs_name = BTreeSet::new();
    for place in places.iter() {
        let of_sample = folders.entry(place.sample.clone()).or_default();
        of_sample.insert(folder(place.file));
        if place.sample.is_empty() || namesakes[&name_key(place.file)].len() > 1 {
            needs_name.insert(place.sample.clone());
        }
    }
    // `reads_1` is a part of the same sample as the `reads_0` beside it.
    let generic = || places.iter().filter(|place| is_generic(&place.sample));
    let named = generic().filter(|place| needs_name.contains(&place.sample));
    let named_folders = BTreeSet::from_iter(named.map(|place| folder(place.file)));
    let parts = generic().filter(|place| named_folders.contains(folder(place.file)));
    needs_name.extend(parts.map(|place| place.sample.clone()));
    let names_of = |sample: String| {
        let names = names_by_folder(&sample, &folders[&sample]);
        (sample, names)
    };
    let names = BTreeMap::from_iter(needs_name.into_iter().map(names_of));
    for place in places {
        if let Some(by_folder) = names.get(&place.sample) {
            place.sample = by_folder[folder(place.file)].clone();
        }
    }
}

fn by_own_name<'a>(files: impl Iterator<Item = &'a str>) -> ByName<'a> {
    let mut by_name = ByName::new();
    for file in files {
        by_name.entry(name_key(file)).or_default().insert(file);
    }
    by_name
}

/// The fields whose uploaded files are among these, by the names of those files.
fn fields_by_file<'a>(files: &BTreeSet<&'a str>) -> BTreeMap<String, &'a str> {
    let of_field = |file: &&'a str| Some((name_key(file), field_of(file)?));
    files.iter().filter_map(of_field).collect()
}

fn file_of_field(file: &str, field: &str) -> Errors {
    let file = quoted(file);
    let field = quoted(field);
    let message = format!("no sample has the file {file}, but the field {field} has");
    let hint = "give it to that field; for a new sample, rename it";
    vec![invalid("Samples", message, hint)]
}
