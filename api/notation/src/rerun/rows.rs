//! Finds the tasks of a rerun in a corrected sheet or list.
//!
//! Tasks keep their indices, because results are stored by index: a row that has moved in the file
//! returns to its old position.

use std::collections::{BTreeMap, BTreeSet};
use std::mem::take;

use api_types::jobs::Job;
use api_types::jobs::request::JobRequest;
use api_types::row::sample_column;
use study::rows::{NewRow, OldRow, pair};

use crate::format::sanitize;
use crate::parse::indices;
use crate::usage_error::UsageError;

/// Most samples that a message names.
const NAMED_MAX: usize = 5;

/// The rows or entries of a job. An entry is a row with one value.
#[derive(Default)]
pub struct Rows {
    columns: Vec<String>,
    /// An empty row is unknown.
    rows: Vec<Vec<String>>,
    /// The position of the sample in a row.
    key: usize,
    /// Of rows in an upload, the cluster returns only the samples.
    has_samples_only: bool,
    /// Other jobs may have newer rows. Only the cluster's plan can tell what has changed.
    has_repairs: bool,
}

/// Compares the rows of a job with those of a file.
struct Comparison<'a> {
    old: &'a Rows,
    new: &'a Rows,
    is_old_known: bool,
}

impl Rows {
    /// Moves the rows out of a request. For those in an upload, call [`Rows::set_sample`].
    pub fn take(request: &mut JobRequest) -> Rows {
        let columns = take(&mut request.columns);
        let is_uploaded = request.entries_upload.is_some();
        let has_samples_only = request.entries_upload.take().is_some() && columns.len() > 1;
        let mut rows = take(&mut request.rows);
        rows.extend(
            take(&mut request.entries)
                .into_iter()
                .map(|entry| vec![entry]),
        );
        if is_uploaded {
            // A rerun has only some of the tasks, but needs a row for each index.
            let ranges = request
                .array
                .as_deref()
                .and_then(indices::parse)
                .unwrap_or_default();
            let count = ranges.iter().map(|range| range.last as usize + 1).max();
            rows.resize(count.unwrap_or(0), Vec::new());
        }
        let key = if has_samples_only {
            0
        } else {
            sample_column(&columns)
        };
        Rows {
            columns,
            rows,
            key,
            has_samples_only,
            has_repairs: false,
        }
    }

    /// Says whose rows these are.
    #[must_use]
    pub fn of(mut self, job: &Job) -> Rows {
        let mut lineage = job.lineage.iter();
        self.has_repairs = lineage.any(|own| own.repairs.is_some() || !own.repaired_by.is_empty());
        self
    }

    /// Records the sample of a task.
    pub fn set_sample(&mut self, index: u32, sample: Option<String>) {
        let index = index as usize;
        self.rows.resize(self.rows.len().max(index + 1), Vec::new());
        self.rows[index] = Vec::from_iter(sample);
    }

    /// The sample as a row of one value; empty if it is unknown.
    fn sample(&self, index: usize) -> &[String] {
        self.rows
            .get(index)
            .and_then(|row| row.get(self.key..=self.key))
            .unwrap_or_default()
    }

    fn names(&self, indices: impl IntoIterator<Item = usize>) -> String {
        let mut indices = indices.into_iter();
        let first = indices.by_ref().take(NAMED_MAX);
        let names =
            Vec::from_iter(first.map(|index| format!("`{:.40}`", self.sample(index).concat())));
        sanitize(&match indices.count() {
            0 => names.join(", "),
            more => format!("{} and {more} more", names.join(", ")),
        })
    }
}

/// Puts the corrected rows in `request` at the indices that they have in `old`. Returns warnings.
///
/// # Errors
/// Returns an error if the row of a task that runs again is missing, or not certain; and unless
/// `accepts` is set, if the sheet has changes that would not run.
pub fn align(
    old: &Rows,
    request: &mut JobRequest,
    accepts: bool,
) -> Result<Vec<String>, UsageError> {
    let mut new = Rows::take(request);
    let key_name = old.columns.get(sample_column(&old.columns));
    new.key = new
        .columns
        .iter()
        .position(|name| Some(name) == key_name)
        .unwrap_or(new.key);
    let selected = selected(request);
    let sources = Comparison::new(old, &new).sources(&selected)?;
    let (mut warnings, ignored) = compare(old, &new, &sources, &selected);
    if let Some(message) = ignored.first().filter(|_| !accepts) {
        let hint = "use --changed, which runs all added and edited rows; --accept ignores them";
        return Err(UsageError::new(message.clone()).hint(hint));
    }
    warnings.extend(ignored);
    let mut rows = Vec::with_capacity(sources.len());
    for (index, source) in sources.into_iter().enumerate() {
        let is_usable =
            old.columns == new.columns && !old.has_samples_only && !old.sample(index).is_empty();
        rows.push(match source {
            Some(source) => take(&mut new.rows[source]),
            None if is_usable => old.rows[index].clone(),
            None => {
                // This row only keeps its place, so no later rerun may select it.
                if request.only_tasks.take().is_some() {
                    request.array =
                        Some(Vec::from_iter(selected.iter().map(usize::to_string)).join(","));
                }
                let mut row = vec![String::new(); new.columns.len().max(1)];
                row[new.key] = old.sample(index).concat();
                row
            }
        });
    }
    if new.columns.is_empty() {
        request.entries = rows.into_iter().flatten().collect();
    } else {
        request.columns = new.columns;
        request.rows = rows;
    }
    Ok(warnings)
}

/// `2 of 12 rows will run: …`, if a request leaves out some of the rows or entries in it.
pub fn describe_selection(request: &JobRequest) -> Option<String> {
    let count = request.rows.len() + request.entries.len();
    if request.entries_upload.is_some() {
        return Some(format!(
            "only the rows {:.200} will run",
            request.only_tasks.as_ref()?
        ));
    }
    let mut request = request.clone();
    let last = count.checked_sub(1)?;
    let listed = request
        .array
        .as_deref()
        .and_then(|text| text.split('%').next());
    request.array = Some(listed.map_or(format!("0-{last}"), String::from));
    let selected = selected(&request);
    let running = selected.len();
    (running < count).then(|| {
        format!(
            "{running} of {count} rows will run: {}",
            Rows::take(&mut request).names(selected)
        )
    })
}

/// The tasks that a request runs.
fn selected(request: &JobRequest) -> BTreeSet<usize> {
    let array = request
        .array
        .as_deref()
        .and_then(indices::parse)
        .unwrap_or_default();
    let all = array.iter().flat_map(|range| range.intersection(*range));
    let all = BTreeSet::from_iter(all.map(|index| index as usize));
    let Some(only) = request.only_tasks.as_deref().and_then(indices::parse) else {
        return all;
    };
    let in_range = |range: indices::IndexRange| {
        let first = range.first as usize;
        let within = all.range(first..=range.last as usize).copied();
        within.filter(move |index| (index - first).is_multiple_of(range.step as usize))
    };
    only.into_iter().flat_map(in_range).collect()
}

impl<'a> Comparison<'a> {
    fn new(old: &'a Rows, new: &'a Rows) -> Self {
        Comparison {
            old,
            new,
            is_old_known: old.rows.iter().all(|row| !row.is_empty()),
        }
    }

    /// For each old row, the position of the new one.
    fn sources(&self, selected: &BTreeSet<usize>) -> Result<Vec<Option<usize>>, UsageError> {
        let all = 0..self.old.rows.len();
        let by_sample = self.certain_pairs();
        let is_lost = |index: &&usize| by_sample.get(**index).is_none_or(Option::is_none);
        let Some(&lost) = selected.iter().find(is_lost) else {
            return Ok(by_sample);
        };
        let has_stayed = |index: usize| match by_sample[index] {
            Some(position) => position == index,
            None => selected.contains(&index) || self.old.rows[index] == self.new.rows[index],
        };
        // If all samples have changed, nothing shows that the rows have kept their order.
        let has_anchor = all.len() == 1
            || all
                .clone()
                .any(|index| self.old.sample(index) == self.new.sample(index));
        if has_anchor
            && self.is_old_known
            && all.len() == self.new.rows.len()
            && all.clone().all(has_stayed)
            && self.are_told_apart(selected.iter().filter(is_lost).copied())
        {
            return Ok(all.map(Some).collect());
        }
        let name = self.old.names([lost]);
        let message = match self.old.sample(lost) {
            [] => format!("the cluster no longer has the row of task {lost}"),
            sample if (0..self.new.rows.len()).any(|at| self.new.sample(at) == sample) => {
                format!("it is not certain which row with {name} belongs to task {lost}")
            }
            _ => {
                format!("the file lacks {name} of task {lost}, and its rows have moved or changed")
            }
        };
        Err(UsageError::new(message)
            .hint("use --changed; or correct only the rows that run again, and leave all in place"))
    }

    /// True if the columns that are unchanged in these places tell the rows of each sample apart.
    /// Otherwise two edited lanes may have changed places.
    fn are_told_apart(&self, edited: impl Iterator<Item = usize>) -> bool {
        let mut samples = BTreeMap::<&[String], Vec<usize>>::new();
        for index in edited {
            let rows = samples.entry(self.old.sample(index)).or_default();
            rows.push(index);
        }
        let position = |name| self.new.columns.iter().position(|own| own == name);
        let columns = self.old.columns.iter().map(position).enumerate();
        let columns = Vec::from_iter(columns.filter_map(|(old, new)| Some((old, new?))));
        samples.values().filter(|rows| rows.len() > 1).all(|rows| {
            let is_unchanged = |(old, new): &&(usize, usize)| {
                let mut rows = rows.iter();
                rows.all(|at| self.old.rows[*at].get(*old) == self.new.rows[*at].get(*new))
            };
            let unchanged = Vec::from_iter(columns.iter().filter(is_unchanged));
            let whole = BTreeSet::from_iter(rows.iter().map(|at| &self.old.rows[*at]));
            let rests = whole
                .iter()
                .map(|row| Vec::from_iter(unchanged.iter().map(|(old, _)| row.get(*old))));
            !self.old.has_samples_only && BTreeSet::from_iter(rests).len() == whole.len()
        })
    }

    /// For each old row, the new one with its values, or the only edited one with its sample.
    fn certain_pairs(&self) -> Vec<Option<usize>> {
        let known = |values: &'a [String]| (!values.is_empty()).then_some(values);
        let old = (0..self.old.rows.len()).map(|index| OldRow {
            newest: None,
            succeeded: if self.old.has_samples_only {
                None
            } else {
                known(&self.old.rows[index])
            },
            name: known(self.old.sample(index)),
        });
        let new = (0..self.new.rows.len()).map(|index| NewRow {
            row: known(&self.new.rows[index]),
            name: known(self.new.sample(index)),
        });
        let mut pairs = pair(&Vec::from_iter(old), &Vec::from_iter(new));
        for index in pairs.guessed {
            pairs.later[index] = None;
        }
        let certain = |(index, position): (usize, Option<usize>)| {
            // An unknown row may have had the same sample.
            let is_certain = self.is_old_known || position == Some(index);
            position.filter(|at| is_certain && self.old.sample(index) == self.new.sample(*at))
        };
        pairs.later.into_iter().enumerate().map(certain).collect()
    }
}

/// Describes the tasks that get rows from other places, and the changes that would be ignored.
fn compare(
    old: &Rows,
    new: &Rows,
    sources: &[Option<usize>],
    selected: &BTreeSet<usize>,
) -> (Vec<String>, Vec<String>) {
    let describe =
        |what: &str, names: String| (!names.is_empty()).then(|| format!("{what}: {names}"));
    let (mut renamed, mut moved, mut changed) = (Vec::new(), Vec::new(), Vec::new());
    let mut unmatched = BTreeSet::from_iter(0..new.rows.len());
    let is_comparable = old.columns == new.columns && !old.has_samples_only && !old.has_repairs;
    for (index, source) in sources.iter().enumerate() {
        let Some(source) = *source else { continue };
        unmatched.remove(&source);
        if !selected.contains(&index) {
            changed
                .extend((is_comparable && old.rows[index] != new.rows[source]).then_some(source));
        } else if old.sample(index) != new.sample(source) {
            renamed.push(index);
        } else if index != source {
            moved.push(source);
        }
    }
    let in_place = format!("run in place of {}", old.names(renamed.clone()));
    let warnings = [
        describe(&in_place, new.names(renamed)),
        describe(
            "moved in the file, and run under their old indices",
            new.names(moved),
        ),
    ];
    let missing = old
        .columns
        .iter()
        .filter(|name| !new.columns.contains(name));
    let missing = Vec::from_iter(missing.cloned()).join(", ");
    let ignored = [
        describe("changed, but not run again", new.names(changed)),
        describe(
            "not among the tasks of the old job, and not run",
            new.names(unmatched),
        ),
        describe("columns that the file no longer has", missing),
    ];
    let warnings = warnings.into_iter().flatten().collect();
    (warnings, ignored.into_iter().flatten().collect())
}
