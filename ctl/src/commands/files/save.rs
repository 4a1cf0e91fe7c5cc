//! `files save`: the download of the Python package. Unlike that of `files get`, its target is
//! never a parent, and it replaces older files.

use std::path::Path;

use api_types::files::record::{FileRecordKind, TaskFilesQuery};
use api_types::jobs::{Job, JobRef};

use super::download::{Download, MoveAside, Others, Overwrite};
use super::{check_single_task, get_file, is_folder_or_array};
use crate::args::files::{AttemptArgs, Get, Save};
use crate::client::records::RecordStream;
use crate::error::CliError;
use crate::output::warn_once;
use crate::parse::indices::{self, task_indices};
use crate::resolve;
use crate::session::Session;
use crate::upload::results::Target;

pub(super) async fn save(session: &Session, args: &Save) -> Result<(), CliError> {
    let client = session.client()?;
    let job = resolve::one(client, &args.job).await?;
    let has_results = is_result(args) || args.path.is_empty();
    if has_results && args.states.is_none() {
        warn_of_state(&resolve::job(client, job).await?, job, args);
    }
    if let Some(list) = &args.indices {
        refuse_absent_tasks(&resolve::job(client, job.job.into()).await?, list)?;
    }
    if !Box::pin(save_file(session, job, args)).await? {
        Box::pin(save_records(session, job, args)).await?;
    }
    if has_results
        && let Some(doubt) = Box::pin(check_single_task(client, job)).await?
        && args.states.is_none()
    {
        warn_once(&doubt);
    }
    Ok(())
}

/// The head explains what is wrong with a list that cannot be read.
fn refuse_absent_tasks(job: &Job, list: &str) -> Result<(), CliError> {
    let is_readable = job.array.is_some() && indices::parse(list).is_some();
    if is_readable && task_indices(job, list, |_| true).next().is_none() {
        let message = format!("job {} has none of these tasks", job.id);
        let hint = "see tasks() for those that it has";
        return Err(CliError::usage(message).field("indices").hint(hint));
    }
    Ok(())
}

/// Call it before the transfer, during which the job may finish.
fn warn_of_state(status: &Job, job: JobRef, args: &Save) {
    let is_array = job.task.is_none() && status.array.is_some();
    if !is_array && !status.state.is_finished() {
        warn_once(&format!(
            "{job}: not finished, so these files may be incomplete or wrong"
        ));
    }
    let mut lineage = status.lineage.iter();
    if is_array && args.path.is_empty() && lineage.any(|own| !own.repaired_by.is_empty()) {
        warn_once(&format!(
            "this leaves out the repairs of job {job}: download work to get them"
        ));
    }
}

/// Returns false if the path is no single file of one task.
async fn save_file(session: &Session, job: JobRef, args: &Save) -> Result<bool, CliError> {
    let has_selection = args.indices.is_some() || args.states.is_some();
    if has_selection || args.path.is_empty() || args.target.is_dir() {
        return Ok(false);
    }
    if args.target.symlink_metadata().is_ok_and(|it| !it.is_file()) {
        let message = format!("{} is a link or a special file", args.target.display());
        let hint = "name a regular file, or use read_file()";
        return Err(CliError::usage(message).field("target").hint(hint));
    }
    let get = Get {
        attempt_args: AttemptArgs {
            job: args.job.clone(),
            attempt: None,
        },
        path: args.path.clone(),
        // `-` would be standard output.
        to: Some(Path::new(".").join(&args.target)),
        force: true,
        move_aside: false,
        no_move_aside: false,
        allow_failed_results: true,
        allow_outdated_results: args.allow_outdated,
    };
    match Box::pin(get_file(session, job, &get)).await {
        Err(error) if is_folder_or_array(&error) => return Ok(false),
        done => done?,
    }
    if is_result(args) && Box::pin(is_input(session, job, &args.path)).await? {
        let path = &args.path;
        warn_once(&format!("job {job} has got {path}, and not written it"));
    }
    Ok(true)
}

async fn save_records(session: &Session, job: JobRef, args: &Save) -> Result<(), CliError> {
    let move_aside = if args.no_supersede && !args.move_aside {
        MoveAside::Corrected
    } else {
        MoveAside::of(args.move_aside, args.no_move_aside)
    };
    let download = Download {
        from: args.path.clone(),
        to: args.target.clone(),
        overwrite: if args.force {
            Overwrite::Always
        } else {
            Overwrite::UnlessNewer
        },
        others: Others {
            move_aside,
            ..Others::default()
        },
        allows_unsuccessful: args.states.is_some() || !is_result(args),
        allows_outdated: args.allow_outdated || !is_result(args) && !args.path.is_empty(),
        warns_of_inputs: true,
    };
    let query = TaskFilesQuery {
        tasks: args.indices.clone(),
        state: args.states.clone(),
        ..TaskFilesQuery::default()
    };
    let has_name = args.target.file_name().is_some();
    let of_array = download.folder_of_array();
    let folders = [
        has_name.then(|| Target::before_download(&args.target)),
        (!of_array.exists()).then(|| Target::before_download(&of_array)),
    ];
    let downloaded = download.of_tasks(session, job, query).await;
    folders.into_iter().flatten().for_each(Target::mark);
    downloaded
}

async fn is_input(session: &Session, job: JobRef, path: &str) -> Result<bool, CliError> {
    let query = TaskFilesQuery {
        path: Some(path.into()),
        only_names: Some(true),
        ..TaskFilesQuery::default()
    };
    let route = format!("/jobs/{job}/tasks/files");
    let mut records = RecordStream::open(session.client()?, route, &query).await?;
    while let Some((record, _)) = records.next().await? {
        if record.kind == FileRecordKind::File {
            return Ok(record.input);
        }
    }
    Ok(false)
}

fn is_result(args: &Save) -> bool {
    Path::new(&args.path).starts_with("work")
}
