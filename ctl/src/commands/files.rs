//! `files`: list, download, upload and remove files in job directories.

pub mod build;
pub mod download;
mod fetch;
pub mod keep;
mod left_out;
pub mod logs;
mod missing;
pub mod origin;
mod remove;
pub mod result_list;
pub mod results;
mod save;
pub mod share;
pub mod storage;
mod target;
pub mod uploads;
pub mod volume_admin;
pub mod volume_files;
pub mod volumes;

use api_types::files::record::TaskFilesQuery;
use api_types::files::{
    ArchiveQuery, File, FileKind, FileListQuery, FilePage, FileQuery, FileWriteResponse,
};
use api_types::jobs::{Job, JobRef, JobState};
use api_types::problem::code;
use reqwest::Method;
use reqwest::header::HeaderValue;
use serde_json::json;

use self::download::{Download, MoveAside, Others, Overwrite};
use self::left_out::StreamCheck;
use super::jobs::wait::or_interrupt;
use crate::args::files::{Archive, Files, Get, Listed, Ls, Put, without_dots};
use crate::client::{Client, Request};
use crate::destination::Destination;
use crate::error::{CliError, ErrorKind};
use crate::limits::{FILES_LISTED_MAX, RESUMABLE_BYTES_MIN};
use crate::output::table::{Column, ColumnPriority};
use crate::output::{format, print_stderr};
use crate::parse::selector::Selector;
use crate::session::Session;
use crate::{receipt, resolve};
use target::Target;

/// Error codes for a path of the wrong type.
const FILE_TYPE_CODES: [&str; 3] = [
    code::IS_A_DIRECTORY,
    code::NOT_A_DIRECTORY,
    code::NOT_A_FILE,
];

/// `goctl files …`.
///
/// # Errors
/// Returns the error of the server, or an error if a local file cannot be read or written.
pub async fn run(session: &Session, args: Files) -> Result<(), CliError> {
    let path = match &args {
        Files::Get(args) => Some(args.path.clone()),
        Files::Ls(Ls {
            job: Listed::Volume(_),
            ..
        }) => None,
        Files::Rm(args) => Some(args.path.clone()),
        Files::Ls(Ls { path, .. }) | Files::Archive(Archive { path, .. }) => path.clone(),
        Files::Put(_) | Files::Save(_) => None,
    };
    let reads = !matches!(args, Files::Put(_) | Files::Rm(_));
    let done = match args {
        Files::Ls(args) => list(session, args).await,
        Files::Get(args) => get(session, args).await,
        Files::Archive(args) => archive(session, args).await,
        Files::Put(args) => put(session, args).await,
        Files::Rm(args) => remove::run(session, args).await,
        Files::Save(args) => Box::pin(save::save(session, &args)).await,
    };
    let done = done.map_err(|mut error| {
        // Reading a directory as a file is a conflict for the server, but here a usage error.
        if reads && FILE_TYPE_CODES.iter().any(|code| error.has_code(code)) {
            error.kind = ErrorKind::Usage;
        }
        error
    });
    done.map_err(|error| match path {
        // `out.txt` in the working directory of the job is `work/out.txt` here.
        Some(path) if error.has_code(code::FILE_NOT_FOUND) && !path.starts_with("work") => {
            error.hint(format!("files written by the job are in work: work/{path}"))
        }
        Some(_) | None => error,
    })
}

async fn list(session: &Session, args: Ls) -> Result<(), CliError> {
    let client = session.client()?;
    let (route, mut query) = match args.job {
        Listed::Job(job) => {
            let job = resolve::one(client, &job).await?;
            let query = FileListQuery {
                path: args.path.map(|path| trimmed(&path)),
                attempt: args.attempt,
                ..FileListQuery::default()
            };
            (format!("/jobs/{job}/files"), json!(query))
        }
        Listed::Volume(mut at) => {
            at.path = without_dots(&format!("{}/{}", at.path, args.path.unwrap_or_default()));
            let (route, query) = volume_files::listing(&at, &args.volume_args);
            (route, json!(query))
        }
    };
    let mut files = Vec::new();
    loop {
        let request = Request::get(&route).query(&query)?;
        let page: FilePage = client.request_json(&request).await?;
        files.extend(page.items);
        for missing in page.missing {
            print_stderr(&format!("missing: {}", format::sanitize(&missing)));
        }
        query["cursor"] = json!(page.next_cursor);
        if page.next_cursor.is_none() {
            break;
        }
        if files.len() >= FILES_LISTED_MAX {
            print_stderr(&format!("only the first {} files are listed", files.len()));
            break;
        }
    }
    session.output.list(&files, &columns())
}

fn columns() -> [Column<File>; 4] {
    [
        Column::left("name", ColumnPriority::Always, |file: &File, _| {
            let name = format::sanitize(&file.name);
            match (file.kind, &file.target) {
                (FileKind::Directory, _) => format!("{name}/"),
                (FileKind::Link, Some(target)) => format!("{name} -> {}", format::sanitize(target)),
                (FileKind::Link | FileKind::File | FileKind::Other, _) => name,
            }
        })
        .csv("name", |file, _| format::sanitize(&file.name))
        .csv("kind", |file, _| {
            let word = <&str>::from(file.kind);
            word.into()
        })
        .csv("target", |file, _| {
            file.target
                .as_deref()
                .map_or_else(String::new, format::sanitize)
        }),
        Column::right(
            "size",
            ColumnPriority::Always,
            |file: &File, _| match file.kind {
                FileKind::File => format::size(file.size_bytes),
                FileKind::Directory | FileKind::Link | FileKind::Other => String::new(),
            },
        )
        .csv("size_bytes", |file, _| file.size_bytes.to_string()),
        Column::left("modified", ColumnPriority::Normal, |file: &File, view| {
            format::format_time(&file.modified_at, view)
        })
        .csv_name("modified_at"),
        Column::left("mode", ColumnPriority::Low, |file, _| file.mode.clone()),
    ]
}

async fn get(session: &Session, mut args: Get) -> Result<(), CliError> {
    let client = session.client()?;
    args.path = trimmed(&args.path);
    let (job, tasks) = match &args.attempt_args.job {
        Selector::Tasks(job, indices) => ((*job).into(), Some(indices.clone())),
        selector => (resolve::one(client, selector).await?, None),
    };
    let is_result = args.path.starts_with("work");
    let allows_unsuccessful = args.allow_failed_results;
    args.allow_outdated_results |= args.attempt_args.job.names_version();
    Box::pin(get_path(session, job, tasks, args)).await?;
    if is_result
        && let Some(doubt) = Box::pin(check_single_task(client, job)).await?
        && !allows_unsuccessful
    {
        return Err(CliError::failed(doubt).hint("--allow-failed-results accepts them"));
    }
    Ok(())
}

/// Says why the files of a task, or of a job that is no array, may be wrong. The download of an
/// array checks its tasks itself.
async fn check_single_task(client: &Client, job: JobRef) -> Result<Option<String>, CliError> {
    let whole = resolve::job(client, job.job.into()).await?;
    if job.task.is_none() && whole.array.is_some() {
        return Ok(None);
    }
    Box::pin(warn_of_newer(client, &whole, job)).await;
    let task = match job.task {
        Some(_) => resolve::job(client, job).await?,
        None => whole,
    };
    let state = task.state.as_str();
    let doubt = || format!("{job}: {state}, so these files may be incomplete or wrong");
    Ok(has_partial_files(&task).then(doubt))
}

/// True if the program of a task has ended without success. An app runs until it is stopped, and
/// after `output_failed` only the copy is missing.
fn has_partial_files(task: &Job) -> bool {
    let is_complete = matches!(task.state, JobState::Succeeded | JobState::OutputFailed);
    let is_app = task.full_request().is_some_and(|it| it.web_port.is_some());
    task.state.is_finished() && !is_complete && !is_app
}

async fn get_path(
    session: &Session,
    job: JobRef,
    tasks: Option<String>,
    args: Get,
) -> Result<(), CliError> {
    let name = args.path.rsplit('/').next().unwrap_or_default();
    let to = match &args.to {
        Some(dir) if dir.is_dir() && !dir.ends_with(name) => dir.join(name),
        Some(path) => path.clone(),
        None => name.into(),
    };
    let is_stdout = to.as_os_str() == "-";
    let mut not_a_file = None;
    if tasks.is_none() && !to.is_dir() {
        match Box::pin(get_file(session, job, &args)).await {
            Err(error) if !is_stdout && is_folder_or_array(&error) => not_a_file = Some(error),
            done => return done,
        }
    }
    if is_stdout {
        return Err(
            CliError::usage("the files of several tasks cannot go to standard output")
                .hint("name a directory"),
        );
    }
    let to = match &args.to {
        Some(typed) if is_own_place(session, &args.path, typed) => typed.clone(),
        Some(_) | None => to,
    };
    let is_outside_work = !args.path.starts_with("work");
    let allows_outdated = args.allow_outdated_results || is_outside_work && !args.path.is_empty();
    let overwrite = if args.force {
        Overwrite::Always
    } else {
        Overwrite::Never
    };
    let query = TaskFilesQuery {
        tasks,
        attempt: args.attempt_args.attempt,
        ..TaskFilesQuery::default()
    };
    Download {
        from: args.path,
        to,
        overwrite,
        others: Others {
            move_aside: MoveAside::of(args.move_aside, args.no_move_aside),
            replaces_newer: false,
            peers: Vec::new(),
        },
        allows_unsuccessful: args.allow_failed_results || is_outside_work,
        allows_outdated,
        warns_of_inputs: false,
    }
    .of_tasks(session, job, query)
    .await
    .map_err(|error| {
        // The first error names the remedy.
        if let Some(first) =
            not_a_file.filter(|_| error.has_code(code::CONFLICT) || error.has_code(code::NOT_FOUND))
        {
            first
        } else if is_outside_work && error.kind == ErrorKind::NotFound && error.problem.is_none() {
            error.hint("files written by the job are in work/")
        } else {
            error
        }
    })
}

/// True if a download becomes `to`: because that does not exist, or because a download of the same
/// path has created it. The job does not count, so that a correction replaces its original.
fn is_own_place(session: &Session, path: &str, to: &std::path::Path) -> bool {
    let typed = std::path::PathBuf::from_iter(to.components());
    let destination = Destination::new(session, path.into(), typed.display().to_string());
    if !to.exists() {
        destination.remember();
        return true;
    }
    destination.is_remembered() || receipt::has_download(to, path)
}

/// Warns if a single task or job is outdated or repaired.
async fn warn_of_newer(client: &Client, whole: &Job, id: JobRef) {
    for warning in crate::provenance::of(client, whole, id, None)
        .await
        .warnings
    {
        crate::output::warn_once(&warning);
    }
    let lineage = whole.lineage.clone().unwrap_or_default();
    for job in lineage.repaired_by.into_iter().rev() {
        let newer = JobRef { job, ..id };
        if resolve::job(client, newer)
            .await
            .is_ok_and(|task| task.state == JobState::Succeeded)
        {
            return print_stderr(&format!(
                "warning: the newest result of {id} is that of {newer}"
            ));
        }
    }
}

fn is_folder_or_array(error: &CliError) -> bool {
    let field = error
        .problem
        .as_ref()
        .and_then(|problem| problem.field.as_deref());
    error.has_code(code::IS_A_DIRECTORY) || error.has_code(code::INVALID) && field == Some("id")
}

/// Downloads a single file, which a later command can resume.
async fn get_file(session: &Session, job: JobRef, args: &Get) -> Result<(), CliError> {
    let client = session.client()?;
    let name = args.path.rsplit('/').next().unwrap_or_default();
    let target = Target::choose(args.to.clone(), name, args.force)?;
    if args.path.starts_with("work") && !args.allow_outdated_results {
        Box::pin(crate::provenance::require_current(client, job)).await?;
    }
    let query = FileQuery {
        path: args.path.clone(),
        attempt: args.attempt_args.attempt,
    };
    let source = fetch::Source {
        client,
        job,
        query: &query,
    };
    let downloaded = match &target {
        Target::Out | Target::Device(_) => match client.send(&source.request()?).await {
            Ok(response) => fetch::whole(response, &target, None)
                .await
                .map(fetch::Fetched::of_size),
            Err(error) => Err(error),
        },
        Target::File(to) => {
            let stop = || interrupted("run the same command again to resume");
            or_interrupt(Box::pin(fetch::to_file(&source, to)), stop).await
        }
    };
    let downloaded = downloaded.map_err(|error| match error.has_code(code::IS_A_DIRECTORY) {
        true => error.hint(format!(
            "download it as an archive: goctl files archive {job} {}",
            args.path
        )),
        false => error,
    })?;
    print_size(session, &target, downloaded.bytes);
    print_reused(session, downloaded.reused_bytes);
    if let Target::File(to) = &target
        && args.path.starts_with("work/")
    {
        // The file is complete, also where no receipt can be written.
        let _ = Box::pin(download::add_receipt(
            client,
            job,
            query,
            to,
            downloaded.sha256,
        ))
        .await;
    }
    Ok(())
}

async fn archive(session: &Session, args: Archive) -> Result<(), CliError> {
    let client = session.client()?;
    let job = resolve::one(client, &args.attempt_args.job).await?;
    let has_results = args
        .path
        .as_ref()
        .is_none_or(|path| path.starts_with("work"));
    if has_results && !args.allow_outdated_results && !args.attempt_args.job.names_version() {
        Box::pin(crate::provenance::require_current(client, job)).await?;
    }
    let target = Target::choose(args.to, &format!("job-{job}.tar.gz"), args.force)?;
    let query = ArchiveQuery {
        path: args.path.map(|path| trimmed(&path)),
        attempt: args.attempt_args.attempt,
        format: Some(target.format()?.into()),
    };
    let request = Request::get(format!("/jobs/{job}/files/archive")).query(&query)?;
    let mut stream_check = None;
    if !matches!(target.format()?, "zip" | "tar") {
        stream_check = Some(StreamCheck::start().map_err(unchecked)?);
    }
    let only_kept = receive_archive(session, &request, &target, stream_check.as_mut()).await?;
    // An archive has the logs too, and is how a failure is passed on for help.
    if let Ok(Some(doubt)) = Box::pin(check_single_task(client, job)).await {
        print_stderr(&format!("warning: {doubt}"));
    }
    let lacks_files = match (stream_check, &target) {
        (Some(check), _) => check.finish(),
        (None, Target::File(to)) => left_out::is_in_file(to, target.format()?),
        (None, _) => Ok(false),
    };
    let name = match &target {
        Target::File(to) => to.display().to_string(),
        Target::Out | Target::Device(_) => "the archive".to_owned(),
    };
    // A kept copy of all results lacks the inputs of its job. A zip file may lack links too.
    let has_all_results =
        target.format()? != "zip" && only_kept.as_ref().is_some_and(|value| value == "results");
    match lacks_files {
        Ok(false) => Ok(()),
        Ok(true) if has_all_results && !resolve::job(client, job).await?.is_for_guest() => {
            print_stderr(&format!(
                "{name} has the kept results; god.left-out names the rest"
            ));
            Ok(())
        }
        Ok(true) => Err(CliError::failed(format!("{name} is incomplete"))
            .hint("its file god.left-out says what it lacks; all other files are in it")),
        Err(error) => {
            let may_lack_results = only_kept.is_some_and(|value| value == "paths")
                || resolve::job(client, job).await?.is_for_guest();
            if may_lack_results {
                return Err(unchecked(error));
            }
            print_stderr(&format!("warning: {}", unchecked(error).message));
            Ok(())
        }
    }
}

fn unchecked(error: impl std::fmt::Display) -> CliError {
    CliError::failed(format!("cannot check the archive: {error}"))
}

/// Downloads an archive to a file or to `-`. In a directory, the file gets this name.
pub(super) async fn save(
    session: &Session,
    request: &Request,
    to: std::path::PathBuf,
    name: &str,
    force: bool,
) -> Result<(), CliError> {
    let target = Target::choose(Some(to), name, force)?;
    receive_archive(session, request, &target, None)
        .await
        .map(drop)
}

/// Returns the header with which a head says that the archive comes from a kept copy.
async fn receive_archive(
    session: &Session,
    request: &Request,
    target: &Target,
    stream_check: Option<&mut StreamCheck>,
) -> Result<Option<HeaderValue>, CliError> {
    let mut only_kept = None;
    let download = async {
        let response = session.client()?.send(request).await?;
        only_kept = response
            .headers()
            .get(api_types::header::ONLY_KEPT)
            .cloned();
        fetch::whole(response, target, stream_check).await
    };
    let stop = || interrupted("archives cannot be resumed; the partial file was removed");
    let bytes = match target {
        Target::File(_) => or_interrupt(download, stop).await?,
        Target::Out | Target::Device(_) => download.await?,
    };
    print_size(session, target, bytes);
    Ok(only_kept)
}

/// The error for an interrupted download.
fn interrupted(hint: &str) -> CliError {
    CliError::new(ErrorKind::Interrupted, "download interrupted").hint(hint)
}

fn size_with_unit(bytes: u64) -> String {
    match bytes {
        ..1024 => format!("{bytes} bytes"),
        1024.. => format::size(bytes),
    }
}

fn print_size(session: &Session, target: &Target, bytes: u64) {
    if let Target::File(to) = target {
        let size = size_with_unit(bytes);
        session.output.status(&format!("{}: {size}", to.display()));
    }
}

/// Says how much the destination already had, unless that is too little to matter.
fn print_reused(session: &Session, bytes: u64) {
    if bytes >= RESUMABLE_BYTES_MIN {
        let size = format::size(bytes);
        session.output.status(&format!(
            "  {size} had equal checksums, and were not sent again"
        ));
    }
}

async fn put(session: &Session, args: Put) -> Result<(), CliError> {
    let client = session.client()?;
    let job = resolve::one(client, &args.attempt_args.job).await?;
    let metadata = std::fs::metadata(&args.file)
        .map_err(|error| CliError::failed(format!("{}: {error}", args.file.display())))?;
    if !metadata.is_file() {
        let message = format!("{} is not a regular file", args.file.display());
        return Err(CliError::usage(message).hint("for a directory, create an archive: tar czf"));
    }
    let name = args.file.file_name().and_then(|name| name.to_str());
    let path = match (args.path, name) {
        (Some(path), _) => path,
        (None, Some(name)) => format!("work/{}", name.replace('\\', "\\x5c")),
        (None, None) => {
            return Err(CliError::usage(
                "specify the target path in the job directory",
            ));
        }
    };
    let query = FileQuery {
        path,
        attempt: args.attempt_args.attempt,
    };
    let request = Request::new(Method::PUT, format!("/jobs/{job}/files/content"));
    let request = request.query(&query)?.upload(&args.file);
    let written: FileWriteResponse = client.request_json(&request).await?;
    let size = size_with_unit(written.bytes);
    session
        .output
        .status(&format!("{}: {size}", format::sanitize(&written.path)));
    Ok(())
}

/// Removes the trailing slash that shells add when they complete a directory name.
fn trimmed(path: &str) -> String {
    path.strip_suffix('/').unwrap_or(path).into()
}
