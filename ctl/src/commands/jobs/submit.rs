//! `submit` and `run`: submit a job and optionally follow it.
//!
//! All retries of a submission use the same idempotency key, on all heads, so that a broken
//! connection never creates a second job.

pub(super) mod batch;

use std::path::Path;

use api_types::files::sheet::SheetFormat;
use api_types::jobs::Job;
use api_types::jobs::JobRef;
use api_types::jobs::lineage::SubmitQuery;
use api_types::jobs::request::{JobRequest, SubmitResponse};
use notation::job::options::JobOptions;
use notation::sheet::formats;
use reqwest::Method;
use serde::Serialize;
use serde::de::DeserializeOwned;

use super::follow::follow_array;
use super::{outcome, wait};
use crate::args::job::{JobArgs, Results, Run, Submit};
use crate::args::jobs::Wait;
use crate::client::{Client, Request, new_idempotency_key};
use crate::commands::files::download;
use crate::commands::files::{keep, logs};
use crate::commands::scheduling::{pending, why};
use crate::error::{CliError, ErrorKind};
use crate::job_request;
use crate::limits::{SCRIPT_BYTES_MAX, SECOND_INTERRUPT_WINDOW};
use crate::output::{Format, format};
use crate::parse::selector::Selector;
use crate::session::Session;
use crate::upload;

/// `goctl submit`.
///
/// # Errors
/// Returns an error if the arguments are invalid or the job is rejected.
pub async fn submit(session: &Session, args: Submit) -> Result<u8, CliError> {
    if let Some(path) = &args.batch {
        return Box::pin(batch::submit(session, path, &args)).await;
    }
    let (mut request, format) = build_with_format(session, &args.job)?;
    let downloads = &args.results.download;
    if args.dry_run || args.check {
        upload::scan(session, &request, downloads)?;
    }
    if args.dry_run {
        return session.output.print_document(&request).map(|()| 0);
    }
    if args.check {
        upload::environment::check(session, &request)?;
        upload::omit_local(&mut request)?;
        Box::pin(crate::resolve::producers(
            session.client()?,
            &mut request,
            &[],
        ))
        .await?;
        let check = Request::new(Method::POST, "/jobs:check").body(&request)?;
        let checked = session.client()?.request_json(&check.idempotent()).await;
        return why::print_check(session, &with_option_names(&args.job, checked)?).map(|()| 0);
    }
    let waits = args.wait || !downloads.is_empty();
    let link = link_of(&args.job, &request, format.as_ref());
    upload::attach(session, &mut request, downloads).await?;
    let submitted = send_linked(session.client()?, &args.job, &request, &link, waits).await?;
    Box::pin(after_submission(
        session,
        &request,
        &submitted,
        waits,
        &args.results,
    ))
    .await
}

/// Prints the id of a job. If `waits`, downloads its results and returns its exit code.
pub(super) async fn after_submission(
    session: &Session,
    request: &JobRequest,
    submitted: &SubmitResponse,
    waits: bool,
    results: &Results,
) -> Result<u8, CliError> {
    let client = session.client()?;
    let hint = match request.is_array() {
        true => "to see its tasks: goctl show",
        false => "to follow the output: goctl logs -f",
    };
    print_submitted(session, submitted, (!waits).then_some(hint))?;
    print_notes(session, request, submitted);
    let id = JobRef::from(submitted.id);
    if !waits {
        pending::report_submitted(session, client, id).await;
        return Ok(0);
    }
    let wait = async {
        tokio::select! {
            finished = wait::until_finished(client, id) => finished,
            error = pending::explain(session, client, id) => {
                Err(pending::cancel(client, id, error).await)
            }
        }
    };
    let finished = Box::pin(wait::or_interrupt(wait, || wait::detached(id))).await;
    let finished = finished.map_err(|error| wait::timed_out_following(error, id))?;
    session.output.status(&outcome::describe(&finished));
    finish(session, &finished, results, false).await
}

/// Downloads the results of a finished job, waits until they are kept, and returns its exit code.
async fn finish(
    session: &Session,
    job: &Job,
    results: &Results,
    has_printed_output: bool,
) -> Result<u8, CliError> {
    Box::pin(super::failures::report(session, job, has_printed_output)).await;
    for note in notation::image::notes(job) {
        session.output.status(&note);
    }
    let exit_code = outcome::exit_code(job, session.environment.cli_error_code());
    let downloaded = match Box::pin(download::results(session, job.reference(), results)).await {
        Ok(()) => Box::pin(keep::confirm(session, job)).await,
        failed => failed,
    };
    with_download(exit_code, downloaded)
}

/// `goctl wait`, which ends as a submission with `--download` does.
///
/// # Errors
/// Returns an error if the wait fails, or the download of jobs that have succeeded.
pub async fn wait_and_download(session: &Session, args: &Wait) -> Result<u8, CliError> {
    let selectors = args.jobs.concat();
    let finished = wait::wait(session, args).await?;
    let exit_code = if args.repaired {
        let rest = Box::pin(wait::unrepaired(session, &finished)).await?;
        wait::exit_code(session, &selectors, &rest, args.any)
    } else {
        wait::exit_code(session, &selectors, &finished, args.any)
    };
    if args.results.download.is_empty() {
        return Ok(exit_code);
    }
    let wanted = Results {
        allows_outdated: selectors.iter().all(Selector::names_version),
        ..args.results.clone()
    };
    let download = download::awaited::results(session, &selectors, &finished, &wanted);
    with_download(exit_code, Box::pin(download).await)
}

/// The failure of a job takes precedence over that of its download.
pub(super) fn with_download(
    exit_code: u8,
    downloaded: Result<(), CliError>,
) -> Result<u8, CliError> {
    match downloaded {
        Err(error) if exit_code == 0 || error.kind == ErrorKind::Interrupted => return Err(error),
        Err(error) if error.kind != ErrorKind::NotFound => {
            crate::output::print_stderr(&error.to_string())
        }
        Ok(()) | Err(_) => {}
    }
    Ok(exit_code)
}

/// `goctl run`.
///
/// # Errors
/// Returns an error if the arguments are invalid, the job is rejected, or following it fails.
pub async fn run(session: &Session, args: Run) -> Result<u8, CliError> {
    let (mut request, format) = build_with_format(session, &args.job)?;
    if let Some(name) = &args.study.study {
        return Box::pin(super::study::one_step::run(session, name, request, &args)).await;
    }
    let downloads = &args.results.download;
    let link = link_of(&args.job, &request, format.as_ref());
    upload::attach(session, &mut request, downloads).await?;
    let client = session.client()?;
    let submitted = send_linked(client, &args.job, &request, &link, true).await?;
    let (id, name) = (
        JobRef::from(submitted.id),
        format::sanitize(&submitted.name),
    );
    session
        .output
        .status(&format!("job {id} \"{name}\" submitted"));
    print_notes(session, &request, &submitted);
    if has_unread_input() {
        let remedy = "use --upload and --stdin, or goctl exec in a running job";
        crate::output::print_stderr(&format!(
            "warning: the job gets no standard input: {remedy}"
        ));
    }
    let follow = client.with_timeout(async {
        Box::pin(crate::commands::files::build::follow(session, &request)).await?;
        let task = request.program_task();
        if request.is_array() && task.is_none() {
            return Box::pin(follow_array(session, id)).await;
        }
        match request.retry {
            Some(_) => logs::follow_retries(client, JobRef { task, ..id }).await?,
            None => logs::follow_both(client, JobRef { task, ..id }).await?,
        }
        wait::until_finished(client, id).await
    });
    let finished = tokio::select! {
        finished = follow => finished.map_err(|error| wait::timed_out_following(error, id))?,
        interrupted = interrupts(client, id) => return Err(interrupted),
        error = pending::explain(session, client, id) => {
            return Err(pending::cancel(client, id, error).await);
        }
    };
    let exit_code = outcome::exit_code(&finished, session.environment.cli_error_code());
    if exit_code != 0 || finished.oom_killed || request.is_array() {
        session.output.status(&outcome::describe(&finished));
    }
    finish(session, &finished, &args.results, true).await
}

/// Waits for Ctrl-C, which detaches from the job; a second one within
/// [`SECOND_INTERRUPT_WINDOW`] cancels it.
async fn interrupts(client: &Client, id: JobRef) -> CliError {
    if let Err(error) = tokio::signal::ctrl_c().await {
        return error.into();
    }
    crate::output::print_stderr("\npress Ctrl-C again within two seconds to cancel the job");
    if tokio::time::timeout(SECOND_INTERRUPT_WINDOW, tokio::signal::ctrl_c())
        .await
        .is_err()
    {
        return wait::detached(id);
    }
    cancel(client, id).await
}

/// Cancels a job after an interrupt, and returns the error that ends the command.
pub async fn cancel(client: &Client, id: JobRef) -> CliError {
    let cancel = Request::new(Method::POST, format!("/jobs/{id}/cancel")).idempotent();
    match client.execute(&cancel).await {
        Ok(()) => CliError::new(ErrorKind::Interrupted, format!("job {id} is stopping")),
        Err(cli_error) => cli_error,
    }
}

/// True if data waits in a pipe or a file. Reads nothing: a loop in a shell may share the input.
#[cfg(unix)]
fn has_unread_input() -> bool {
    let stdin = std::io::stdin();
    !std::io::IsTerminal::is_terminal(&stdin)
        && rustix::io::ioctl_fionread(stdin).is_ok_and(|bytes| bytes > 0)
}

/// On Windows, the standard library cannot look into a pipe without reading it.
#[cfg(windows)]
fn has_unread_input() -> bool {
    false
}

/// Loads the program and applies the options.
pub(in crate::commands) fn build_request(
    session: &Session,
    job: &JobArgs,
) -> Result<JobRequest, CliError> {
    build_with_format(session, job).map(|(request, _)| request)
}

/// The same, and how the file with the rows or entries was read.
fn build_with_format(
    session: &Session,
    job: &JobArgs,
) -> Result<(JobRequest, Option<SheetFormat>), CliError> {
    let from_stdin = job.argv.first().is_some_and(|word| word == "-") && !job.is_command;
    if from_stdin && session.environment.stdin_tty {
        session.output.status("enter the script, then press Ctrl-D");
    }
    let mut warnings = Vec::new();
    let program = job_request::load_program(
        job,
        &session.environment,
        &mut std::io::stdin().lock(),
        &mut warnings,
    )?;
    let directives = !job.no_directives;
    let is_script = matches!(program, notation::job::Program::Script { .. });
    let format = notation::job::sheet_format(&program, &job.options, directives);
    let mut request =
        notation::job::build_request(program, &job.options, directives, &session.environment);
    if let (Ok(request), Some(path)) = (&mut request, job.argv.first().filter(|_| is_script)) {
        job_request::run_in_place(request, path, &mut warnings);
    }
    if let Ok(request) = &mut request {
        crate::remote_paths::convert(request);
    }
    for warning in warnings {
        crate::output::print_stderr(&format!("warning: {warning}"));
    }
    let request = request?;
    check_shared_stream(&request)?;
    Ok((request, format))
}

/// Refuses a file for the output of all tasks, of which only that of the last would remain.
fn check_shared_stream(request: &JobRequest) -> Result<(), CliError> {
    let workdir = std::path::Path::new(request.workdir.as_deref().unwrap_or_default());
    for file in request.stdout.iter().chain(&request.stderr) {
        let path = workdir.join(file).display().to_string();
        let is_own = ["{task}", "{number}"]
            .iter()
            .any(|name| path.contains(name));
        let is_shared = path.starts_with('/') && !path.starts_with("/dev/") && !is_own;
        if is_shared && request.is_array() && !request.append_output {
            let remedy = "put {task} into its name, or use --append-output";
            return Err(CliError::usage(format!("each task would empty {path}")).hint(remedy));
        }
    }
    Ok(())
}

fn print_notes(session: &Session, request: &JobRequest, submitted: &SubmitResponse) {
    keep::warn_of_taken_results(request, &request.keep);
    for note in notation::sizing::notes(request, submitted) {
        session.output.status(&format!("note: {note}"));
    }
}

/// Submits one job.
pub(in crate::commands) async fn send(
    client: &Client,
    job: &JobArgs,
    request: &JobRequest,
    follows: bool,
) -> Result<SubmitResponse, CliError> {
    send_linked(client, job, request, &link_of(job, request, None), follows).await
}

/// The parameters for a new job. Call it while the request still names local paths.
fn link_of(job: &JobArgs, request: &JobRequest, format: Option<&SheetFormat>) -> SubmitQuery {
    let script = if job.is_command {
        None
    } else {
        job.argv.first()
    };
    SubmitQuery {
        folder: upload::folder_id(request),
        sheet_format: format.map(formats::to_text),
        ..study_files(&job.options, script)
    }
}

/// The files by which a download knows the jobs of one study.
pub(super) fn study_files(options: &JobOptions, script: Option<&String>) -> SubmitQuery {
    let sheet = ["each-row", "each-line", "from-json"]
        .iter()
        .find_map(|option| options.value(option)?.as_str());
    files_of(sheet, script.map(String::as_str))
}

/// The same, from the paths of its sheet and its script.
pub(in crate::commands) fn files_of(sheet: Option<&str>, script: Option<&str>) -> SubmitQuery {
    let name = |path: &str| {
        let path = Path::new(path)
            .canonicalize()
            .ok()
            .filter(|path| path.is_file())?;
        let here = Path::new(".").canonicalize().ok()?;
        Some(
            path.strip_prefix(here)
                .unwrap_or(&path)
                .to_string_lossy()
                .into(),
        )
    };
    SubmitQuery {
        sheet: sheet.and_then(name),
        script: script.and_then(name),
        script_sha256: script.and_then(script_digest),
        ..SubmitQuery::default()
    }
}

/// The SHA-256 of a local script, if there is one of that name.
pub(super) fn script_digest(path: &str) -> Option<String> {
    let file = Path::new(path).metadata().ok()?;
    // In UTF-16, a file is larger than its text.
    if !file.is_file() || file.len() > 4 * SCRIPT_BYTES_MAX {
        return None;
    }
    Some(crate::receipt::sha256(&std::fs::read(path).ok()?))
}

/// Like [`send`], with these parameters.
pub(super) async fn send_linked(
    client: &Client,
    job: &JobArgs,
    request: &JobRequest,
    link: &SubmitQuery,
    follows: bool,
) -> Result<SubmitResponse, CliError> {
    let mut submit = Request::new(Method::POST, "/jobs").query(link)?;
    if follows {
        submit = submit.header(api_types::header::FOLLOW, "true");
    }
    let submitted: SubmitResponse =
        with_option_names(job, post(client, submit, job, request).await)?;
    for warning in &submitted.warnings {
        crate::output::warn_once(warning);
    }
    Ok(submitted)
}

/// Makes an error name options instead of fields, unless the job is from a job file.
fn with_option_names<T>(job: &JobArgs, result: Result<T, CliError>) -> Result<T, CliError> {
    let from_file = job_request::job_file(job)?.is_some();
    result.map_err(|error| match from_file {
        true => error,
        false => job_request::name_options(error),
    })
}

/// Sends a submission, with retries under the same idempotency key.
pub(super) async fn post<T: DeserializeOwned>(
    client: &Client,
    submit: Request,
    job: &JobArgs,
    request: &impl Serialize,
) -> Result<T, CliError> {
    let key = job
        .idempotency_key
        .clone()
        .map_or_else(new_idempotency_key, Ok)?;
    let submit = submit.body(request)?.idempotency_key(&key);
    client
        .request_json(&submit)
        .await
        .map_err(|error| match error.kind {
            ErrorKind::Unreachable | ErrorKind::TimedOut => error.hint(format!(
                "the job may have been submitted: --idempotency-key {key} returns the same job"
            )),
            ErrorKind::Failed
            | ErrorKind::Usage
            | ErrorKind::NotFound
            | ErrorKind::Unauthenticated
            | ErrorKind::Forbidden
            | ErrorKind::Conflict
            | ErrorKind::Interrupted
            | ErrorKind::BrokenPipe => error,
        })
}

/// Prints the submitted job: only its ID with `--quiet` or `-o name`.
pub(super) fn print_submitted(
    session: &Session,
    submitted: &SubmitResponse,
    hint: Option<&str>,
) -> Result<(), CliError> {
    let (output, id) = (&session.output, submitted.id);
    if (output.quiet || output.format == Format::Name) && !output.is_document() {
        return output.stdout(&format!("{id}\n"));
    }
    let name = format::sanitize(&submitted.name);
    let what = if submitted.replayed {
        "was already submitted with this key"
    } else {
        "submitted"
    };
    output.print_one(submitted, |_| format!("job {id} \"{name}\" {what}\n"))?;
    if let Some(hint) = hint.filter(|_| !output.is_document()) {
        output.status(&format!("  {hint} {id}"));
    }
    Ok(())
}
