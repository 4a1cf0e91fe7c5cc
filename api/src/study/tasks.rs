//! Describes one task of a step: its name, its row, and its paths on volumes.

use std::collections::HashMap;

use api_types::studies::StudyStep;
use model::files::staging::Input;
use model::files::staging::rows::TaskRow;
use model::jobs::spec::JobSpec;
use model::{JobId, row};
use study::{Digest, Task};

use super::checks::{has_index_in_paths, invalid};
use super::files::{Paths, Use, volume_inputs};
use crate::service::error::Error;

/// Gives the rows of one step their names.
pub(super) struct Names<'a> {
    spec: &'a JobSpec,
    has_index_in_paths: bool,
    /// The number of the row with each name, in lower case.
    rows_by_name: HashMap<String, u32>,
    /// How often each row has occurred.
    counts: HashMap<Digest, u32>,
}

impl<'a> Names<'a> {
    pub(super) fn new(step: &StudyStep, spec: &'a JobSpec) -> Names<'a> {
        Names {
            spec,
            has_index_in_paths: has_index_in_paths(step),
            rows_by_name: HashMap::new(),
            counts: HashMap::new(),
        }
    }

    pub(super) fn assign(&mut self, task: &mut Task, entry: &str) -> Result<(), Error> {
        let Some(name) = self.spec.attachments().task_name(entry) else {
            self.assign_with_index(task, entry);
            return Ok(());
        };
        let number = task.index + 1;
        // The disks of many computers do not tell `A` from `a`.
        let message = match self.rows_by_name.insert(name.to_lowercase(), number) {
            _ if name.is_empty() => format!("row {number} has no name"),
            Some(other) => format!("rows {other} and {number} are both named {name}"),
            None => {
                task.name = name;
                return Ok(());
            }
        };
        let hint = "list the columns that tell rows apart, as in `named_by: [sample, lane]`; \
                    upper case, spaces and most signs do not";
        Err(invalid(&self.spec.name, message, hint))
    }

    /// Such rows may be equal, and still are separate runs.
    fn assign_with_index(&mut self, task: &mut Task, entry: &str) {
        task.name = format!(
            "{:.100}",
            row::sample(&self.spec.attachments().columns, entry)
        );
        let count = self.counts.entry(task.row).or_default();
        *count += 1;
        let number = match self.has_index_in_paths {
            true => task.index,
            false => *count,
        };
        task.row = study::digest([&task.row[..], &number.to_be_bytes()]);
    }
}

/// A task with its paths, and without its name and the results that it takes.
pub(super) fn describe(
    paths: &mut Paths,
    step: &StudyStep,
    spec: &JobSpec,
    index: u32,
    entry: &str,
) -> Result<Task, Error> {
    let columns = &spec.attachments().columns;
    let row = TaskRow {
        task: JobId(0).task_at(index),
        columns,
        entry,
    };
    let sample = row::sample(columns, entry);
    let refuse = |cause: String| {
        let hint = "correct that row, or the path";
        invalid(&spec.name, format!("{sample:.100}: {cause}"), hint)
    };
    let mut task = Task {
        index,
        ..Task::default()
    };
    for source in volume_inputs(spec, &row).map_err(refuse)? {
        task.inputs
            .push(paths.add(spec, index, &source, Use::Input)?);
    }
    let outputs = match &spec.staging {
        Some(staging) if !spec.only_waits(index) => &staging.outputs[..],
        Some(_) | None => &[],
    };
    for template in outputs {
        let output = row.output(template).map_err(refuse)?;
        if let Some(path) = output.path_on_volume() {
            let usage = match output.has_wildcard_name() {
                true => Use::OutputFolder,
                false => Use::Output,
            };
            let position = paths.add(spec, index, &path, usage)?;
            if !template.may_be_own(&output, spec.array.is_some()) {
                paths.share(position);
            }
            task.outputs.push(position);
        }
    }
    for text in step.watch.iter().flatten() {
        let path = row.input(&Input::watched(text)).map_err(refuse)?.source;
        if path.contains("://") || path.starts_with('/') || path.contains('{') && path == *text {
            let message = format!("`watch` has {text:.200}, which is not VOLUME/PATH");
            let hint = "see `goctl volumes`, and the columns";
            return Err(invalid(&spec.name, message, hint));
        }
        task.inputs
            .push(paths.add(spec, index, &path, Use::Watched)?);
    }
    // The order of the columns matters only for which one is the sample.
    let mut values = Vec::from_iter(columns.iter().zip(entry.split(row::SEPARATOR)));
    values.sort_unstable();
    let values = values.into_iter().flat_map(|(name, value)| [name, value]);
    task.row = study::digest(values.chain([sample]));
    Ok(task)
}
