//! Puts files into a table of samples by their names, with paired reads in one row.
//!
//! That is a proposal: clients show the table and the notes before anything runs.

use std::collections::{BTreeMap, BTreeSet};

use api_types::analyses::run::{base_name, volume_path};
use api_types::analyses::{ArrangeRequest, Arrangement, Field, FieldKind};
use api_types::problem::FieldError;

use super::form::{NAME_BYTES_MAX, with_columns};
use super::{SAMPLES_MAX, invalid, offer, pattern, quoted};

/// Extensions that follow another one.
const OUTER_EXTENSIONS: [&str; 10] = [
    "gz", "bz2", "xz", "zst", "zip", "bai", "crai", "csi", "tbi", "fai",
];
const SEPARATORS: [char; 3] = ['_', '.', '-'];
const NOTES_MAX: usize = 30;

struct Table<'a> {
    fields: &'a [Field],
    /// The columns that take files. The first one after `sample` is 1.
    file_columns: Vec<usize>,
    rows: Vec<Vec<String>>,
    /// The rows of each sample.
    by_sample: BTreeMap<String, Vec<usize>>,
    /// The cells that have named a file before this request, by its name and then their text.
    cells: BTreeMap<String, BTreeMap<String, Vec<(usize, usize)>>>,
    notes: Vec<String>,
}

/// What the name of a file says about its mate.
struct Mate {
    sample: String,
    /// 0 or 1, or more in a series such as `liver_3`.
    number: usize,
    /// True for `_1`, which may also count replicates, and false for `_R1`.
    is_bare: bool,
}

/// Adds files to a table, or gives a sheet the columns of the form.
///
/// # Errors
/// The columns that a sheet lacks.
pub fn arrange(request: &ArrangeRequest) -> Result<Arrangement, Vec<FieldError>> {
    offer::check_fields(&request.samples).map_err(|error| vec![error])?;
    if request.files.len().max(request.known_files.len()) > 2 * SAMPLES_MAX {
        return Err(vec![invalid("files", "too many", "split the study")]);
    }
    let mut notes = Vec::new();
    let mut arranged = with_columns(&request.samples, &request.table, &mut notes)?;
    let mut table = Table::new(&request.samples, std::mem::take(&mut arranged.rows), notes);
    let known = BTreeSet::from_iter(request.known_files.iter().map(String::as_str));
    table.fill_with_known(&known);
    let names = request.files.iter().map(String::as_str);
    let mut files = Vec::from_iter(BTreeSet::from_iter(names));
    files.retain(|file| !table.replace(file, &known));
    let series = series_among(&files);
    for file in files {
        table.add(file, &series);
    }
    arranged.rows = table.rows;
    if table.notes.len() > NOTES_MAX {
        let more = table.notes.len() - NOTES_MAX;
        table.notes.truncate(NOTES_MAX);
        table.notes.push(format!("there are {more} more notes"));
    }
    Ok(Arrangement {
        table: arranged,
        notes: table.notes,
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
            by_sample.entry(row[0].clone()).or_default().push(index);
            for &column in &file_columns {
                let text = &row[column];
                let by_text = cells.entry(own_name(text).to_owned()).or_default();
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
        }
    }

    /// A sheet may name a file with its folder on another computer.
    fn fill_with_known(&mut self, known: &BTreeSet<&str>) {
        let mut by_name = BTreeMap::<_, Vec<&str>>::new();
        for file in known {
            by_name.entry(own_name(file)).or_default().push(file);
        }
        for (name, files) in by_name {
            if let [file] = files[..]
                && let Some(text) = self.only_text(name)
                && !known.contains(text.as_str())
                && volume_path(&text).is_none()
            {
                self.rename(&text, file);
            }
        }
    }

    /// Puts a file into the cells that have its name. False if it needs a cell of its own.
    fn replace(&mut self, file: &str, known: &BTreeSet<&str>) -> bool {
        let name = own_name(file);
        let is_named = |texts: &BTreeMap<String, _>| texts.contains_key(file);
        if self.cells.get(name).is_some_and(is_named) {
            if known.contains(file) && volume_path(file).is_none() {
                let note = format!("{} replaces the earlier file of that name", quoted(file));
                self.notes.push(note);
            }
            return true;
        }
        let Some(text) = self.only_text(name) else {
            return false;
        };
        // Two folders of a volume often have files of one name.
        if volume_path(&text).is_some() && volume_path(file).is_some() {
            return false;
        }
        if volume_path(&text).is_some() || known.contains(text.as_str()) {
            let note = format!("{} replaces {}", quoted(file), quoted(&text));
            self.notes.push(note);
        }
        self.rename(&text, file);
        self.cells.remove(name);
        true
    }

    /// What the cells say that name such a file, if they all say the same.
    fn only_text(&self, name: &str) -> Option<String> {
        let texts = self.cells.get(name).filter(|texts| texts.len() == 1)?;
        texts.keys().next().filter(|it| !it.is_empty()).cloned()
    }

    fn rename(&mut self, text: &str, file: &str) {
        let Some(texts) = self.cells.get_mut(own_name(text)) else {
            return;
        };
        let places = texts.remove(text).unwrap_or_default();
        for &(row, column) in &places {
            self.rows[row][column] = file.into();
        }
        texts.insert(file.into(), places);
    }

    fn add(&mut self, file: &str, series: &BTreeSet<String>) {
        let name = own_name(file);
        let mut columns = self.file_columns.clone();
        columns.retain(|column| {
            name.len() <= NAME_BYTES_MAX && pattern::takes(&self.fields[column - 1], name)
        });
        let Some(&first) = columns.first() else {
            let note = format!("{} is left out: no column takes such a file", quoted(file));
            return self.notes.push(note);
        };
        let stem = stem(name);
        // A pattern such as `*_R2*` names the mate itself.
        let has_pairs =
            |mate: &Mate| columns.len() > 1 || self.file_columns.len() > 1 && !mate.is_bare;
        let mate = Mate::of(stem).filter(|mate| has_pairs(mate) && !series.contains(&mate.sample));
        let (sample, column) = match mate {
            Some(mate) => {
                let column = columns.get(mate.number).copied().unwrap_or(first);
                let note = "names that end in _1 and _2 are taken for paired reads; if they are \
                            replicates, give each its own row";
                if mate.is_bare && !self.notes.iter().any(|known| known == note) {
                    self.notes.insert(0, note.into());
                }
                (mate.sample, column)
            }
            None => (stem.to_owned(), first),
        };
        let own = self.by_sample.entry(sample.clone()).or_default();
        // Files of one name in two folders must not get each other's mates.
        let free = own.last().copied().filter(|row| {
            let cells = self.file_columns.iter().map(|at| &self.rows[*row][*at]);
            let mut others = cells.filter(|other| !other.is_empty());
            self.rows[*row][column].is_empty() && others.all(|other| is_beside(other, file))
        });
        let row = free.unwrap_or(self.rows.len());
        if free.is_none() {
            own.push(row);
            let defaults = self.fields.iter().map(|field| field.default.clone());
            let defaults = defaults.map(Option::unwrap_or_default);
            self.rows
                .push([sample].into_iter().chain(defaults).collect());
        }
        self.rows[row][column] = file.into();
    }
}

impl Mate {
    /// Finds the last `_R1` or `_R2`, or else a number at the end.
    fn of(stem: &str) -> Option<Mate> {
        let mut end = stem.len();
        for (start, _) in stem.rmatch_indices(SEPARATORS) {
            let number = match &stem[start + 1..end] {
                "R1" | "r1" => Some(0),
                "R2" | "r2" => Some(1),
                _ => None,
            };
            if let Some(number) = number.filter(|_| start > 0) {
                // Illumina's names always end so.
                let rest = stem[end..].strip_suffix("_001").unwrap_or(&stem[end..]);
                return Some(Mate {
                    sample: format!("{}{rest}", &stem[..start]),
                    number,
                    is_bare: false,
                });
            }
            end = start;
        }
        let (sample, digits) = stem.rsplit_once(SEPARATORS)?;
        let number = digits.parse::<usize>().ok()?.checked_sub(1)?;
        let is_plain = !sample.is_empty() && !digits.starts_with(['0', '+']);
        is_plain.then(|| Mate {
            sample: sample.into(),
            number,
            is_bare: true,
        })
    }
}

/// The samples whose files are numbered beyond 2, and so are no pairs.
fn series_among(files: &[&str]) -> BTreeSet<String> {
    let mates = files
        .iter()
        .filter_map(|file| Mate::of(stem(own_name(file))));
    let later = mates.filter(|mate| mate.number > 1);
    later.map(|mate| mate.sample).collect()
}

/// The name of a file without its volume and folders.
fn own_name(file: &str) -> &str {
    base_name(volume_path(file).map_or(file, |(_, path)| path))
}

/// A file that a browser has given has no folder, and can be beside any other.
fn is_beside(one: &str, other: &str) -> bool {
    let [one, other] = [one, other].map(|file| &file[..file.len() - own_name(file).len()]);
    one == other || one.is_empty() || other.is_empty()
}

/// A name without its extensions.
fn stem(name: &str) -> &str {
    let mut rest = name;
    while let Some((before, extension)) = rest.rsplit_once('.').filter(|it| !it.0.is_empty()) {
        rest = before;
        if !OUTER_EXTENSIONS.contains(&extension.to_ascii_lowercase().as_str()) {
            break;
        }
    }
    rest
}
