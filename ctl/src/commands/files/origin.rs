//! `origin`: names the job behind a downloaded file, from its receipt and without the cluster.

use std::path::{Path, PathBuf};

use serde::Serialize;

use crate::error::{CliError, ErrorKind};
use crate::output::{fields, format};
use crate::receipt::{self, FileEntry, JobEntry, TaskEntry};
use crate::session::Session;

#[derive(Serialize)]
struct Origin<'a> {
    downloaded_as: &'a Path,
    changed: bool,
    /// Of the file as it was downloaded.
    sha256: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    written_by: Option<&'a str>,
    job: &'a JobEntry,
    task: &'a TaskEntry,
}

/// `goctl origin`.
///
/// # Errors
/// Returns an error if the file cannot be read, or no receipt has it.
pub fn run(session: &Session, file: &Path) -> Result<(), CliError> {
    let name = format::sanitize(&file.to_string_lossy());
    let failed = |error| {
        CliError::new(ErrorKind::NotFound, format!("{name}: {error}"))
            .hint("name a downloaded file")
    };
    let digest = Some(receipt::sha256_of(file).map_err(failed)?);
    let absolute = std::path::absolute(file).map_err(failed)?;
    let real = file.canonicalize().unwrap_or(absolute.clone());
    let mut dirs = Vec::from_iter(
        absolute
            .ancestors()
            .chain(real.ancestors())
            .filter_map(|dir| dir.canonicalize().ok()),
    );
    dirs.sort();
    dirs.dedup();
    let (mut here, mut equal) = (Vec::new(), Vec::<(PathBuf, FileEntry)>::new());
    for (path, entry) in dirs.iter().flat_map(|dir| receipt::all_in(dir)) {
        if path.file_name() == file.file_name()
            && path.canonicalize().is_ok_and(|path| path == real)
        {
            here.push((path, entry));
        } else if entry.sha256 == digest && entry.size_bytes > 0 {
            equal.push((path, entry));
        }
    }
    // Downloads of a folder and of a part of it have separate receipts.
    let Some((path, entry)) = here
        .iter()
        .max_by_key(|(_, entry)| (entry.sha256 == digest, &entry.task.job.submitted_at))
    else {
        let hint = match equal.first() {
            Some((path, entry)) => format!(
                "job {} has delivered the same content as {}",
                entry.task.job.id,
                format::sanitize(&path.to_string_lossy())
            ),
            None => format!(
                "--download writes receipts into {} beside the download: keep both together",
                receipt::DIRECTORY
            ),
        };
        return Err(CliError::new(
            ErrorKind::NotFound,
            format!("no receipt has {name} as the result of a job"),
        )
        .hint(hint));
    };
    let origin = Origin {
        downloaded_as: path,
        changed: entry.sha256 != digest,
        sha256: entry.sha256.as_deref(),
        written_by: entry.written_by.as_deref(),
        job: &entry.task.job,
        task: &entry.task,
    };
    session.output.print_one(&origin, |_| describe(&origin))
}

fn describe(origin: &Origin<'_>) -> String {
    let (job, task) = (origin.job, origin.task);
    let text = |text: &Option<String>| text.as_deref().map(format::sanitize);
    let lines = |lines: &[String]| {
        (!lines.is_empty())
            .then(|| Vec::from_iter(lines.iter().map(|line| format::sanitize(line))).join("\n"))
    };
    let id = task
        .index
        .map_or(job.id.to_string(), |index| format!("{}_{index}", job.id));
    let content = match (origin.changed, job.kept_on.is_some()) {
        (true, true) => "CHANGED since its job has written it",
        (true, false) => "CHANGED since the download",
        (false, true) => "as its job has written it",
        (false, false) => "as it was downloaded",
    };
    let inputs = Vec::from_iter(job.inputs.iter().map(|source| with_row(source, task)));
    fields::format_fields(&[
        ("content", Some(content.into())),
        (
            "written by",
            origin
                .written_by
                .map(|first| format!("job {}, and passed on by {id}", format::sanitize(first))),
        ),
        (
            "job",
            text(&Some(format!(
                "{id} \"{}\" of {}, {}",
                job.name, job.owner, task.state
            ))),
        ),
        (
            "warning",
            job.was_edited
                .then(|| "its owner has changed some files of the job after its end".into()),
        ),
        ("warning", lines(&job.warnings)),
        ("submitted", Some(format::sanitize(&job.submitted_at))),
        ("computed by", text(&task.inherited_from)),
        ("repairs", job.repairs.map(|id| format!("job {id}"))),
        ("sample", text(&task.sample)),
        ("sheet", text(&job.sheet)),
        (
            "script",
            text(&job.script).or(text(&Some(format!("sha256:{}", job.program_sha256)))),
        ),
        ("uploads", lines(&job.uploads)),
        ("image", text(&job.image)),
        ("digest", text(&task.image_digest)),
        ("results of", lines(&job.results_of)),
        ("inputs", lines(&inputs)),
        ("volumes", lines(&job.volumes)),
        ("kept on", text(&job.kept_on)),
        (
            "packages",
            lines(&job.packages).or(job
                .environment
                .as_ref()
                .map(|_| "not available at the download".into())),
        ),
    ])
}

/// Replaces each `{row.COLUMN}` whose value the receipt has. `{{` begins no placeholder.
fn with_row(source: &str, task: &TaskEntry) -> String {
    let mut text = String::new();
    let mut rest = source;
    while let Some((before, after)) = rest.split_once('{') {
        text += before;
        if let Some((name, tail)) = after.split_once('}')
            && let Some(column) = name.strip_prefix("row.")
            && let Some(value) = task.row.get(column)
        {
            text += value;
            rest = tail;
        } else {
            text.push('{');
            rest = after.strip_prefix('{').unwrap_or(after);
        }
    }
    text + rest
}
