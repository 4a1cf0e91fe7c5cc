//! Prints the output of many tasks from one stream.

use std::io::IsTerminal;

use api_types::files::record::{FileRecord, FileRecordKind, TaskFilesQuery};
use api_types::jobs::JobRef;
use api_types::problem::{Problem, code};

use super::Stream;
use crate::args::jobs::Logs;
use crate::client::Client;
use crate::client::records::RecordStream;
use crate::commands::files::missing::Missing;
use crate::commands::jobs::{outcome, wait};
use crate::error::{CliError, ErrorKind};
use crate::output::progress::Progress;
use crate::output::{format, print_stderr};
use crate::session::Session;

/// Returns false, and prints nothing, if the tasks must be read one by one, which explains an
/// error better.
pub(super) async fn print(
    session: &Session,
    job: u64,
    indices: &str,
    args: &Logs,
) -> Result<bool, CliError> {
    let (logs, errors) = match (args.stdout, args.stderr) {
        (true, _) => ("stdout", Stream::Err),
        (false, true) => ("stderr", Stream::ErrToStdout),
        (false, false) => ("stdout,stderr", Stream::Err),
    };
    let query = TaskFilesQuery {
        tasks: Some(indices.into()),
        attempt: args.attempt,
        logs: Some(logs.into()),
        tail: args.tail.map(|lines| lines as u64),
        ..TaskFilesQuery::default()
    };
    let mut stream = match RecordStream::open(
        session.client()?,
        format!("/jobs/{job}/tasks/files"),
        &query,
    )
    .await
    {
        Err(error) if error.problem.is_some() && error.kind != ErrorKind::Unreachable => {
            return Ok(false);
        }
        opened => opened?,
    };
    // Otherwise the output or the headers show how far it is.
    let mut progress =
        Progress::new(None).only_if(session.output.quiet && !std::io::stdout().is_terminal());
    let mut bytes = 0;
    let mut missing = Missing::new(Some(job.into()));
    let mut first_purged = None;
    // It keeps its outcome only while it has no output.
    let mut task = FileRecord::default();
    let print_outcome = |task: &FileRecord| {
        if let Some(job) = task
            .job
            .as_ref()
            .filter(|_| args.attempt.is_none() && args.tail != Some(0))
        {
            session.output.status(&outcome::describe(job));
        }
    };
    while let Some((record, content)) = stream.next().await? {
        match record.kind {
            FileRecordKind::Task => {
                let Some(index) = record.task else {
                    return Ok(false);
                };
                print_outcome(&task);
                session.output.status(&format!("==> {job}_{index} <=="));
                missing.note_state(&record);
                task = record;
                continue;
            }
            FileRecordKind::File if record.path == "stdout.log" => Stream::Out.write(&content)?,
            FileRecordKind::File => {
                progress.clear();
                errors.write(&content)?;
            }
            FileRecordKind::Purged => {
                let detail = record.message.unwrap_or_default();
                print_stderr(&format!("warning: {}", format::sanitize(&detail)));
                first_purged.get_or_insert(Problem {
                    status: 404,
                    code: code::PURGED.into(),
                    detail,
                    ..Problem::default()
                });
            }
            _ => missing.add_record(task.task, &record),
        }
        task.job = None;
        bytes += content.len() as u64;
        progress.show(bytes);
    }
    drop(progress);
    print_outcome(&task);
    missing.report()?;
    first_purged.map_or(Ok(task.task.is_some()), |problem| {
        Err(CliError::from_response(problem))
    })
}

/// The indices of the first of these tasks, as far as they have ended and need not be followed.
pub(super) async fn ended_prefix(
    client: &Client,
    job: u64,
    tasks: &[JobRef],
) -> Result<Vec<String>, CliError> {
    /// Keeps the list short enough for a URL.
    const TASKS_MAX: usize = 300;
    let array = wait::poll_job(client, job.into(), 0).await?.array;
    let groups = array
        .iter()
        .flat_map(|array| &array.states)
        .filter(|group| group.state.is_finished());
    let parts = groups
        .filter_map(|group| group.indices.as_ref())
        .flat_map(|indices| indices.split(','));
    let ended = Vec::from_iter(parts.filter_map(|part| {
        // The step is that of the whole array.
        let range = part.split(':').next()?;
        let (first, last) = range.split_once('-').unwrap_or((range, range));
        Some(first.parse::<u32>().ok()?..=last.parse().ok()?)
    }));
    let indices = tasks.iter().map_while(|task| task.task).take(TASKS_MAX);
    Ok(indices
        .take_while(|index| ended.iter().any(|range| range.contains(index)))
        .map(|index| index.to_string())
        .collect())
}
