//! `rerun`: submit a job, or some of its tasks, again as a new job.

mod directives;
mod exact;
mod missing;
mod plan;

use std::path::Path;

use api_types::files::upload::Upload;
use api_types::jobs::lineage::SubmitQuery;
use api_types::jobs::request::JobRequest;
use api_types::jobs::tasks::{TASK_PAGE_MAX, TaskQuery};
use api_types::jobs::{Job, JobPage, JobRef, JobState};
use notation::job::Program;
use notation::rerun::rows::{self, Rows};
use notation::rerun::{self, Refusal, Selection};
use notation::sheet::formats;

pub(in crate::commands) use self::directives::require_same as require_same_directives;
pub(in crate::commands) use self::plan::add_scripts;
use super::{outcome, submit, wait};
use crate::args::job::{JobArgs, Rerun, Results};
use crate::client::{Client, Request};
use crate::commands::files::keep;
use crate::error::{CliError, ErrorKind};
use crate::output::{print_stderr, warn_once};
use crate::parse::selector::ALL_INDICES;
use crate::session::Session;
use crate::upload::{self, folder::Folder};
use crate::{job_request, resolve};

const BUILD_AGAIN: &str = "to run with today's versions, name its file with --environment";

/// `goctl rerun`.
///
/// # Errors
/// Returns an error if the job does not exist, a selected task has not finished, or none matches.
pub async fn rerun(session: &Session, args: Rerun) -> Result<u8, CliError> {
    let options = &args.options;
    if options.has("array") {
        let hint = "select tasks as in '42_[1-5]', or use goctl submit";
        return Err(CliError::usage("a rerun cannot change the indices").hint(hint));
    }
    if let Some(word) = args.script.iter().find(|word| {
        matches!(
            word.as_str(),
            "--failed" | "--missing" | "--cancelled" | "--changed" | "--resume"
        )
    }) {
        let message = format!("{word} follows the script, so it would not select tasks");
        return Err(CliError::usage(message)
            .field("SCRIPT")
            .hint("put options before the script"));
    }
    let client = session.client()?;
    let (id, selected) = match args.job.tasks() {
        Some((job, indices)) => (job.into(), Some(indices)),
        None => (resolve::one(client, &args.job).await?, None),
    };
    let job = resolve::job(client, id).await?;
    if args.changed {
        if selected.is_some() || id.task.is_some() {
            let hint = format!("name job {} without tasks", id.job);
            return Err(CliError::usage("--changed selects the tasks itself")
                .field("JOB")
                .hint(hint));
        }
        return Box::pin(plan::correct(session, &args, job)).await;
    }
    let mut selection = if args.missing && selected.is_none() {
        Box::pin(missing::select(session, &job, args.cancelled)).await?
    } else {
        Selection {
            tasks: selected,
            failed: args.failed || args.missing,
            cancelled: args.cancelled,
        }
    };
    if args.resume {
        selection = selection.for_resume(&job);
    }
    let refused = |refusal| refused(refusal, id);
    let mut request = rerun::request(&job, &selection).map_err(refused)?;
    if !options.has("dependency") && !options.has("environment") {
        rerun::check_dependency(&job, &request).map_err(refused)?;
    }
    let is_partial =
        request.only_tasks.is_some() && (args.failed || args.missing) && !args.cancelled;
    if is_partial && rerun::has_tasks(&job, JobState::Cancelled, ALL_INDICES) {
        print_stderr("warning: cancelled tasks are left out; to run them, use --cancelled");
    }
    if !options.has("environment")
        && let Some(environment) = &request.environment
    {
        let upload: Upload = client
            .request_json(&Request::get(format!("/uploads/{environment}")))
            .await
            .map_err(|error| error.hint(BUILD_AGAIN))?;
        rerun::check_environment(&job, &upload).map_err(refused)?;
    }
    check_resume(session, &args, &job, &request)?;
    name_what_stays(session, &args, &request);
    let old_rows = if options.touches("entries") || options.touches("rows") {
        Some(Box::pin(take_rows(client, id, &mut request)).await?)
    } else {
        None
    };
    apply_options(session, &args, &mut request)?;
    let warnings = match old_rows {
        Some(old) => rows::align(&old.of(&job), &mut request, args.accept)?,
        None => Vec::new(),
    };
    Box::pin(directives::check_in_place(client, &args, &job, &request)).await?;
    apply_script(session, &args, &mut request)?;
    for warning in warnings {
        warn_once(&warning);
    }
    Box::pin(exact::check(client, &args, &job, &request)).await?;
    Box::pin(submit_all(session, &args, &job, &selection, request)).await
}

/// Refuses `--resume` without checkpoints, and mentions it if there are some.
fn check_resume(
    session: &Session,
    args: &Rerun,
    job: &Job,
    request: &JobRequest,
) -> Result<(), CliError> {
    if args.resume && request.checkpoint.is_none() {
        let message = format!("job {} was submitted without --checkpoint", job.id);
        return Err(CliError::usage(message).hint("rerun it without --resume"));
    }
    let checkpoints = job
        .lineage
        .as_ref()
        .and_then(|own| own.checkpoints.as_ref());
    if !args.resume && checkpoints.is_some_and(|own| own.tasks > 0) {
        session
            .output
            .status("it starts from the beginning; --resume would go on from its checkpoints");
    }
    Ok(())
}

fn name_what_stays(session: &Session, args: &Rerun, request: &JobRequest) {
    let kept = [
        ("upload", "files", !request.uploads.is_empty()),
        ("each-row", "rows", !request.columns.is_empty()),
        ("environment", "packages", request.environment.is_some()),
    ];
    for (option, what, exists) in kept {
        if exists && !args.exact && !args.options.has(option) {
            session.output.status(&format!(
                "the {what} stay as they were; to correct them, add --{option}"
            ));
        }
    }
}

fn apply_options(
    session: &Session,
    args: &Rerun,
    request: &mut JobRequest,
) -> Result<(), CliError> {
    let options = &args.options;
    if options.has("upload") {
        request.uploads.clear();
    }
    if options.has("results-of") {
        request.results_of.clear();
    }
    if options.has("output") {
        // The old ones would overwrite the results of the old job.
        request.outputs.clear();
    }
    rerun::resize(
        request,
        options.value("mem").and_then(serde_json::Value::as_u64),
        None,
    );
    Ok(options.apply(request, &session.environment)?)
}

fn apply_script(session: &Session, args: &Rerun, request: &mut JobRequest) -> Result<(), CliError> {
    let mut warnings = Vec::new();
    if let [path, script_args @ ..] = &args.script[..] {
        replace_script(request, path, script_args, args.accept, &mut warnings)?;
    } else if args.options.has("upload") {
        check_script(session, request)?;
    }
    for warning in warnings {
        warn_once(&warning);
    }
    Ok(())
}

/// Submits the rerun, and on request those of its consumers.
async fn submit_all(
    session: &Session,
    args: &Rerun,
    job: &Job,
    selection: &Selection,
    mut request: JobRequest,
) -> Result<u8, CliError> {
    let client = session.client()?;
    let mut body = plan::request_for(args, &request);
    let mut files = SubmitQuery {
        folder: body.folder.clone(),
        sheet_format: body.sheet_format.as_ref().map(formats::to_text),
        ..submit::study_files(&args.options, args.script.first())
    };
    if files.script.is_none() && files.folder.is_some() {
        // The new upload may have the script.
        let name = job.lineage.as_ref().and_then(|own| own.script.as_deref());
        files.script_sha256 = name.and_then(submit::script_digest);
    }
    let needs_plan = args.with_consumers || args.dry_run || !args.without.is_empty();
    // Only a plan knows the consumers that would keep the old rows.
    let is_planned = needs_plan || body.sheet_format.is_some();
    if is_planned {
        plan::add_scripts(session, job.id, &mut body).await?;
    }
    plan::attach(session, args, &mut request).await?;
    if is_planned {
        body.tasks.clone_from(&selection.tasks);
        body.request = Some(request.clone().into());
        match plan::send(session, args, job.id, &body).await {
            Ok(plan) => {
                let is_repair = args.missing || rerun::link(job, selection).repair == Some(true);
                let own = plan.jobs.first().and_then(|job| job.id);
                if let Some(own) = own
                    && is_repair
                {
                    keep_original(client, args, own, &request).await?;
                }
                if args.with_consumers && plan.jobs.len() == 1 {
                    warn_of_no_consumers(job);
                }
                let code = Box::pin(plan::follow(session, args, &plan)).await?;
                if let Some(own) = own
                    && !args.options.has("image")
                {
                    Box::pin(exact::compare_after_run(client, job, own)).await;
                }
                return Ok(code);
            }
            Err(error) if plan::is_unplanned(&error) && !needs_plan => {}
            Err(error) => return Err(error),
        }
    }
    Box::pin(submit_unplanned(
        session, args, job, selection, request, files,
    ))
    .await
}

/// Submits a rerun without consumers.
async fn submit_unplanned(
    session: &Session,
    args: &Rerun,
    job: &Job,
    selection: &Selection,
    request: JobRequest,
    files: SubmitQuery,
) -> Result<u8, CliError> {
    let client = session.client()?;
    // An exact rerun has the old inputs, and must not undo a correction.
    let is_outdated = args.exact
        && resolve::job(client, job.id.into())
            .await?
            .lineage
            .is_some_and(|own| !own.repaired_by.is_empty());
    let is_repair =
        args.missing || !is_outdated && rerun::link(job, selection).repair == Some(true);
    let link = SubmitQuery {
        rerun_of: Some(job.id),
        repair: Some(is_repair),
        exact: args.exact.then_some(true),
        resume: args.resume.then_some(true),
        ..files
    };
    check_later_jobs(session, job, is_repair && !args.exact)?;
    let key = JobArgs {
        idempotency_key: args.idempotency_key.clone(),
        ..JobArgs::default()
    };
    let waits = args.wait || !args.results.download.is_empty();
    if is_repair {
        warn_of_older_results(job, &request);
    }
    let submitted = submit::send_linked(client, &key, &request, &link, waits).await?;
    let own = submitted.id;
    if is_repair {
        keep_original(client, args, own, &request).await?;
    }
    let wanted = Results {
        allows_outdated: args.exact,
        ..args.results.clone()
    };
    let followed = submit::after_submission(session, &request, &submitted, waits, &wanted);
    let code = Box::pin(followed).await?;
    if waits && !args.options.has("image") {
        Box::pin(exact::compare_after_run(client, job, own)).await;
    }
    Ok(code)
}

/// Returns the first job that fails. Its consumers may take an older success.
async fn wait_for_earlier(
    session: &Session,
    jobs: &[u64],
    last: u64,
) -> Result<Option<Job>, CliError> {
    for id in jobs {
        let finished = wait::until_finished(session.client()?, (*id).into());
        let finished =
            Box::pin(wait::or_interrupt(finished, || wait::detached(last.into()))).await?;
        if finished.state != JobState::Succeeded {
            return Ok(Some(finished));
        }
    }
    Ok(None)
}

/// Prints how a job has failed, and returns the exit code for it.
fn report_failure(session: &Session, job: &Job) -> u8 {
    print_stderr(&outcome::describe(job));
    let hint = format!("  to find the cause: goctl why {}", job.id);
    session.output.status(&hint);
    outcome::exit_code(job, session.environment.cli_error_code())
}

/// `--keep` of a repair holds for all tasks of its results.
async fn keep_original(
    client: &Client,
    args: &Rerun,
    repair: u64,
    request: &JobRequest,
) -> Result<(), CliError> {
    if args.options.has("keep") && !request.keep.is_empty() {
        keep::request(client, repair.into(), &request.keep, false).await?;
    }
    Ok(())
}

/// The results of a repair join those of the other tasks, which may have had other code.
fn warn_of_older_results(job: &Job, new: &JobRequest) {
    let repaired = job.lineage.as_ref().and_then(|lineage| lineage.repairs);
    let first = repaired.unwrap_or(job.id);
    let has_others = first != job.id || rerun::has_tasks(job, JobState::Succeeded, ALL_INDICES);
    if has_others
        && new.only_tasks.is_some()
        && let Some(warning) = job
            .full_request()
            .and_then(|old| rerun::older_results(old, new, first))
    {
        warn_once(&warning);
    }
}

fn warn_of_no_consumers(job: &Job) {
    warn_once(&format!(
        "no job that takes the results of job {} needs to run again",
        job.id
    ));
}

/// Refuses the repair of a job that is corrected, and names the later jobs that a rerun leaves out.
fn check_later_jobs(session: &Session, job: &Job, is_repair: bool) -> Result<(), CliError> {
    let lineage = job.lineage.clone().unwrap_or_default();
    if let Some(correction) = lineage.corrected_by {
        let message = format!("job {correction} has corrected job {}", job.id);
        if is_repair {
            let error = CliError::new(ErrorKind::Conflict, message);
            return Err(error.hint(format!("name job {correction} instead")));
        }
        session
            .output
            .status(&format!("{message}; this rerun has the earlier request"));
    }
    if let Some(repair) = lineage.repaired_by.last() {
        warn_once(&rerun::lacks_repair(job.id, *repair));
    }
    if let Some(last) = lineage.consumers.last() {
        session.output.status(&format!(
            "job {last} takes its results; --with-consumers would repeat that too"
        ));
    }
    Ok(())
}

/// Moves the rows out of the request of a job, or lists their samples if they are in an upload.
async fn take_rows(
    client: &Client,
    id: JobRef,
    request: &mut JobRequest,
) -> Result<Rows, CliError> {
    let is_uploaded = request.entries_upload.is_some();
    if !is_uploaded && request.entries.is_empty() && request.rows.is_empty() {
        let message = format!("job {id} has no rows or entries to correct");
        return Err(CliError::usage(message).hint("use goctl submit"));
    }
    let mut rows = Rows::take(request);
    let mut cursor = is_uploaded.then(|| "0".to_owned());
    while cursor.is_some() {
        let query = TaskQuery {
            cursor,
            limit: Some(TASK_PAGE_MAX),
            ..TaskQuery::default()
        };
        let list = Request::get(format!("/jobs/{id}/tasks")).query(&query)?;
        let page: JobPage = client.request_json(&list).await?;
        for task in page.items {
            rows.set_sample(task.task.unwrap_or_default(), task.entry);
        }
        cursor = page.next_cursor;
    }
    Ok(rows)
}

/// Without a new upload, the job runs the text of the script, and not the copy in its old upload.
fn replace_script(
    request: &mut JobRequest,
    path: &str,
    args: &[String],
    accepts: bool,
    warnings: &mut Vec<String>,
) -> Result<(), CliError> {
    let program = job_request::load_script(path, args, false, &mut std::io::stdin(), warnings)
        .map_err(|error| error.hint("goctl rerun takes one job, and then the file of a script"))?;
    let Program::Script { text, .. } = program else {
        unreachable!("load_script returns a script");
    };
    let old = request.script.take().unwrap_or_default();
    let is_in_place = rerun::name_in_place(&old).is_some_and(|name| path.ends_with(&*name));
    if !accepts && !is_in_place {
        directives::require_same(path, &old, &text)?;
    }
    let was_in_folder = rerun::name_in_place(&old).is_some_and(|name| name.contains('/'));
    if was_in_folder && upload::local_paths(request).is_empty() {
        warnings.push(format!(
            "{path} finds the files beside it only with a new --upload"
        ));
    }
    warnings.extend(job_request::misplaced::<Rerun>(path, args));
    request.script = Some(text);
    request.argv.clear();
    if !args.is_empty() {
        request.args = args.to_vec();
    }
    job_request::run_in_place(request, path, warnings);
    Ok(())
}

/// Checks that a new upload has the script that the job runs in place.
fn check_script(session: &Session, request: &JobRequest) -> Result<(), CliError> {
    let Some(script) = &request.script else {
        return Ok(());
    };
    let Some(name) = rerun::name_in_place(script) else {
        session
            .output
            .status("the script stays as it was; to change it, name it after the job");
        return Ok(());
    };
    let paths = upload::local_paths(request);
    let has_ids = paths.len() < request.uploads.len();
    // The upload itself reports a folder that cannot be read.
    if !has_ids && Folder::for_job(&paths, &[]).is_ok_and(|new| !new.contains(Path::new(&name))) {
        return Err(
            CliError::usage(format!("the job runs {name:?}, which the new upload lacks"))
                .field("--upload")
                .hint("--upload replaces all old files: name them all, or another script"),
        );
    }
    Ok(())
}

fn refused(refusal: Refusal, id: JobRef) -> CliError {
    let message = refusal.message(id);
    match refusal {
        Refusal::EnvironmentRebuilt => {
            CliError::new(ErrorKind::Conflict, message).hint(BUILD_AGAIN)
        }
        Refusal::NoRequest => CliError::failed(message),
        Refusal::PartOfGang => CliError::usage(message)
            .field("JOB")
            .hint(format!("use goctl rerun {id}")),
        Refusal::IndicesAndStates => CliError::usage(message).field("JOB").hint(format!(
            "so does --missing: name job {} without indices",
            id.job
        )),
        Refusal::Unfinished | Refusal::UnfinishedTask => {
            CliError::new(ErrorKind::Conflict, message).hint("wait for it, or cancel it first")
        }
        Refusal::NoTasks(_) => {
            CliError::new(ErrorKind::Conflict, message).hint(format!("see goctl show {}", id.job))
        }
        Refusal::DependencyFailed => CliError::usage(message)
            .field("--dependency")
            .hint("name the job that replaces its parent, as in -d afterok:JOB, or use -d none"),
    }
}
