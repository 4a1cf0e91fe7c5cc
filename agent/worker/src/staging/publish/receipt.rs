//! The receipt of a published folder. It has the form of that of a download, for `goctl origin`.

use std::collections::BTreeMap;
use std::os::unix::ffi::OsStrExt;

use model::files::published::{PublishedEntry, PublishedKind};
use model::files::staging::rows::names_column;
use model::jobs::assignment::Assignment;
use model::jobs::spec::{JobSpec, Program};
use safepath::escape;
use serde_json::{Value, json};

use super::Record;
use crate::files::published::{in_folder, path_of};
use crate::staging::without_query;

pub(super) const PATH: &str = ".goctl-results/_kept.jsonl";

/// One line for the job, one for the task, and one for each file and link.
pub(super) fn write(
    assignment: &Assignment,
    record: &Record,
    image_digest: &str,
    entries: &[PublishedEntry],
) -> String {
    let task = json!({ "task": {
        "index": assignment.array.as_ref().map(|_| assignment.attempt.task.index),
        "attempt": assignment.attempt.number,
        "sample": unless_empty(&record.sample),
        "row": record.row,
        "state": "succeeded",
        "image_digest": unless_empty(image_digest),
    }});
    let files = entries.iter().filter_map(file_line);
    let lines = [job_line(assignment, record), task]
        .into_iter()
        .chain(files);
    lines.map(|line| line.to_string() + "\n").collect()
}

/// The values of a row in the columns that the sources of inputs name. Others may be secret.
pub(super) fn named_values(spec: &JobSpec, entry: &str) -> BTreeMap<String, String> {
    let mut named = BTreeMap::new();
    let values = entry.split(model::row::SEPARATOR);
    for (column, value) in spec.placeholder_columns().iter().zip(values) {
        let mut inputs = spec.staging.iter().flat_map(|staging| &staging.inputs);
        if inputs.any(|input| names_column(&input.source, std::slice::from_ref(column))) {
            named.insert(column.clone(), value.into());
        }
    }
    named
}

/// Leaves out variables, arguments and the text of the script, which may be secret.
fn job_line(assignment: &Assignment, record: &Record) -> Value {
    let spec = &assignment.spec;
    let given = spec.attachments();
    let lineage = given.lineage();
    let program = match &spec.program {
        Program::Script { text, .. } => text.clone(),
        Program::Exec(argv) => argv.join("\0"),
    };
    let inputs = spec.staging.iter().flat_map(|staging| &staging.inputs);
    let sources = inputs.filter_map(|input| unless_empty(without_query(&input.source)));
    let corrects = lineage
        .planned
        .as_ref()
        .and_then(|planned| planned.corrects);
    json!({ "job": {
        "id": assignment.attempt.task.job.0,
        "name": spec.name,
        "owner": assignment.owner.0,
        "submitted_at": submitted_at(assignment).unwrap_or_default(),
        "path": "work",
        "rerun_of": lineage.rerun_of.map(|job| job.0),
        "repairs": lineage.repairs.map(|job| job.0),
        "corrects": corrects.map(|job| job.0),
        "sheet": lineage.sheet,
        "script": lineage.script,
        "program_sha256": blobs::blob_of(program.as_bytes()).digest.hex(),
        "image": unless_empty(&spec.image).map(model::jobs::image::familiar),
        "uploads": Vec::from_iter(given.files.iter().map(ToString::to_string)),
        "environment": given.environment.map(|id| id.to_string()),
        "packages": record.packages,
        "results_of": Vec::from_iter(lineage.inputs.iter().map(ToString::to_string)),
        "inputs": Vec::from_iter(sources),
        "volumes": volumes(spec),
        "kept_on": spec.keep_on().map(|keep_on| keep_on.destination()),
    }})
}

fn file_line(entry: &PublishedEntry) -> Option<Value> {
    let (size, digest, origin) = match &entry.kind {
        PublishedKind::File(file) => (file.size, file.digest, file.origin),
        PublishedKind::Link(text) => (0, blobs::blob_of(text).digest, None),
        PublishedKind::Directory | PublishedKind::Input | PublishedKind::Special => return None,
    };
    let written_by = origin.map(|origin| match origin.index {
        Some(index) => origin.job.task_at(index).to_string(),
        None => origin.job.to_string(),
    });
    Some(json!({ "file": {
        "path": escape(in_folder(path_of(entry)).as_os_str().as_bytes()),
        "size_bytes": size,
        "modified_ms": entry.modified_ms,
        "sha256": digest.hex(),
        "written_by": written_by,
    }}))
}

fn volumes(spec: &JobSpec) -> Vec<String> {
    let paths = spec
        .volumes
        .iter()
        .map(|mount| format!("{}/{}", mount.name, mount.sub_path));
    paths
        .map(|path| path.trim_end_matches('/').into())
        .collect()
}

fn submitted_at(assignment: &Assignment) -> Option<String> {
    let millis = assignment.staging.as_ref()?.submitted_at?.0;
    let time = jiff::Timestamp::from_millisecond(millis.try_into().ok()?).ok()?;
    Some(format!("{time:.3}"))
}

fn unless_empty(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}
