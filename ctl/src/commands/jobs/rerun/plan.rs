//! Lets the cluster plan and submit a repetition, and shows and follows that plan.

use std::path::Path;

use api_types::jobs::request::{JobRequest, SubmitResponse};
use api_types::jobs::rerun::{NO_PLAN, RerunPlan, RerunRequest, StudyScripts};
use api_types::jobs::{Job, JobRef, JobState};
use notation::rerun::{self, changes};
use reqwest::Method;
use serde_json::json;

use super::{apply_options, apply_script, exact, report_failure, wait_for_earlier};
use crate::args::job::{JobArgs, Rerun, Results};
use crate::client::{Client, Request};
use crate::commands::files::download;
use crate::commands::jobs::submit;
use crate::error::{CliError, ErrorKind};
use crate::output::{format, warn_once};
use crate::session::Session;
use crate::{job_request, resolve, upload};

/// `goctl rerun --changed`.
pub(super) async fn correct(session: &Session, args: &Rerun, mut job: Job) -> Result<u8, CliError> {
    let named = job.id;
    // Options that add to a list must begin with the list of the last correction.
    while let Some(next) = job.lineage.as_ref().and_then(|own| own.corrected_by)
        && args.idempotency_key.is_none()
    {
        let correction = resolve::job(session.client()?, next.into()).await;
        match correction {
            Ok(correction) if correction.owner == job.owner => job = correction,
            // The cluster decides what becomes of a correction that is hidden from the user.
            Ok(_) => break,
            Err(error) if matches!(error.kind, ErrorKind::NotFound | ErrorKind::Forbidden) => break,
            Err(error) => return Err(error),
        }
    }
    let hidden = || super::refused(rerun::Refusal::NoRequest, named.into());
    let mut old = rerun::whole_request(&job).ok_or_else(hidden)?;
    super::name_what_stays(session, args, &old);
    rerun::remove_sheet(&mut old);
    let mut new = old.clone();
    apply_options(session, args, &mut new)?;
    Box::pin(super::directives::check_in_place(
        session.client()?,
        args,
        &job,
        &new,
    ))
    .await?;
    apply_script(session, args, &mut new)?;
    let mut body = request_for(args, &new);
    add_scripts(session, named, &mut body).await?;
    attach(session, args, &mut new).await?;
    let new = json!(new);
    // What the user has typed holds for all tasks, also if only their repairs had another value.
    let mut typed = json!({});
    for (field, value) in new.as_object().into_iter().flatten() {
        if args.options.touches(field) && !value.is_object() {
            typed[field] = true.into();
        }
    }
    typed["env"] = args.options.merged_alone("env", &session.environment)?;
    if !args.script.is_empty() {
        typed["script"] = true.into();
    }
    body.changes = Some(changes::between(&json!(old), &new, &typed));
    let plan = send(session, args, named, &body).await?;
    Box::pin(follow(session, args, &plan)).await
}

/// All of a request for a plan but the job. Call it while that still names local paths.
pub(super) fn request_for(args: &Rerun, job: &JobRequest) -> RerunRequest {
    let files = submit::study_files(&args.options, args.script.first());
    RerunRequest {
        changed: args.changed,
        failed: args.failed,
        cancelled: args.cancelled,
        missing: args.missing,
        resume: args.resume,
        accept: args.accept,
        with_consumers: args.with_consumers,
        without: args.without.clone(),
        sheet: files.sheet,
        sheet_format: args.options.sheet_format(),
        script: files.script,
        folder: upload::folder_id(job),
        dry_run: args.dry_run,
        ..RerunRequest::default()
    }
}

/// Adds the digests of the local scripts. Call it before uploads and builds, during which a script
/// may be edited.
pub(in crate::commands) async fn add_scripts(
    session: &Session,
    job: u64,
    body: &mut RerunRequest,
) -> Result<(), CliError> {
    let digest = |name: String| Some((name.clone(), submit::script_digest(&name)?));
    let named = body.script.clone().and_then(digest);
    let request = Request::get(format!("/jobs/{job}/scripts")).slow();
    let found: StudyScripts = match session.client()?.request_json(&request).await {
        Ok(found) => found,
        // The request for the plan tells why.
        Err(error) if is_unplanned(&error) => Default::default(),
        Err(error) => return Err(error),
    };
    body.scripts = Some(
        found
            .names
            .into_iter()
            .filter_map(digest)
            .chain(named)
            .collect(),
    );
    let sheets = found
        .sheets
        .into_iter()
        .filter(|name| Path::new(name).is_file());
    let sheets = sheets.map(|name| (name.clone(), name));
    for (key, path) in sheets.chain(upload::earlier::find(&found.folders)) {
        let changed_at = upload::earlier::last_change(&path);
        body.folders.extend(changed_at.map(|millis| (key, millis)));
    }
    Ok(())
}

/// Uploads what a request names, also for a dry run, since the cluster compares it.
pub(super) async fn attach(
    session: &Session,
    args: &Rerun,
    job: &mut JobRequest,
) -> Result<(), CliError> {
    let builds = job.environment.as_deref().is_some_and(upload::is_local)
        || job.image.as_deref().is_some_and(upload::image::is_path);
    if args.dry_run && builds {
        return Err(
            CliError::usage("a dry run builds no environment, and pushes no image")
                .field("--dry-run")
                .hint("leave out --environment and --image for it"),
        );
    }
    upload::attach(session, job, &args.results.download).await
}

pub(super) async fn send(
    session: &Session,
    args: &Rerun,
    job: u64,
    body: &RerunRequest,
) -> Result<RerunPlan, CliError> {
    let request = Request::new(Method::POST, format!("/jobs/{job}/reruns")).slow();
    let key = JobArgs {
        idempotency_key: args.idempotency_key.clone(),
        ..JobArgs::default()
    };
    let sent = Box::pin(submit::post(session.client()?, request, &key, body)).await;
    sent.map_err(job_request::name_options)
}

/// True if the rerun can only be a copy, as of the job of another user.
pub(super) fn is_unplanned(error: &CliError) -> bool {
    let problem = error.problem.as_ref();
    problem.and_then(|problem| problem.field.as_deref()) == Some(NO_PLAN)
}

/// Prints a plan. On request, waits for its jobs, and returns the first exit code but 0.
pub(super) async fn follow(
    session: &Session,
    args: &Rerun,
    plan: &RerunPlan,
) -> Result<u8, CliError> {
    let client = session.client()?;
    for note in &plan.notes {
        session.output.status(&format::sanitize(note));
    }
    for warning in &plan.warnings {
        warn_once(warning);
    }
    let mut lines = String::new();
    let mut steps = 0;
    for job in plan.jobs.iter().filter(|job| !job.summary.is_empty()) {
        steps += usize::from(!job.is_part);
        let has_new_image = steps == 1 && args.options.has("image");
        // A correction counts another image as a change.
        if !args.changed
            && !has_new_image
            && let Ok(earlier) = resolve::job(client, job.repeats.into()).await
        {
            Box::pin(exact::warn_of_moved_tag(client, &earlier)).await;
        }
        let name = match job.id {
            Some(id) => format!("job {id}"),
            None => format!("the repetition of job {}", job.repeats),
        };
        lines += &format::sanitize(&format!("{name} \"{}\" {}", job.name, job.summary));
        lines.push('\n');
    }
    let Some(last) = plan.last else {
        return session.output.print_one(plan, |_| lines).map(|()| 0);
    };
    if args.changed || plan.jobs.iter().any(|job| job.is_part) {
        lines.lines().for_each(|line| session.output.status(line));
    }
    Box::pin(print_and_wait(session, args, plan, last)).await
}

/// A script is likely to pass the printed ID to `goctl wait`, which reports the job's own end.
async fn warn_if_repaired(client: &Client, id: u64) {
    if let Ok(job) = resolve::job(client, id.into()).await
        && job.state != JobState::Succeeded
        && job.lineage.is_some_and(|own| !own.repaired_by.is_empty())
    {
        warn_once(&format!(
            "job {id} is complete only with its repairs: wait with goctl wait --repaired {id}"
        ));
    }
}

async fn print_and_wait(
    session: &Session,
    args: &Rerun,
    plan: &RerunPlan,
    last: u64,
) -> Result<u8, CliError> {
    let client = session.client()?;
    let mut newest = None;
    for job in plan.jobs.iter().filter(|job| !job.is_part) {
        let submitted = SubmitResponse {
            id: job.id.unwrap_or_default(),
            name: job.name.clone(),
            replayed: plan.replayed,
            auto_memory: job.auto_memory,
            warnings: Vec::new(),
        };
        if submitted.id == last {
            newest = Some(submitted);
        } else {
            submit::print_submitted(session, &submitted, None)?;
        }
    }
    let others = Vec::from_iter(
        plan.jobs
            .iter()
            .filter_map(|job| job.id)
            .filter(|id| *id != last),
    );
    let waits = args.wait || !args.results.download.is_empty();
    if waits && let Some(failed) = wait_for_earlier(session, &others, last).await? {
        if let Some(submitted) = &newest {
            submit::print_submitted(session, submitted, None)?;
        }
        let code = report_failure(session, &failed);
        let takes_results = failed
            .full_request()
            .is_some_and(|own| !own.results_of.is_empty());
        let is_consumer = takes_results && others.first() != Some(&failed.id);
        if args.changed && plan.steps.len() > 2 && is_consumer {
            let hint = "to leave out a consumer that you no longer need, add --without JOB";
            session.output.status(hint);
        }
        return Ok(code);
    }
    let no_results = Results::default();
    let covers_steps = (args.changed || plan.steps.len() > 2) && !args.results.download.is_empty();
    let wanted = if covers_steps {
        &no_results
    } else {
        &args.results
    };
    let mut code = 0;
    if let Some(submitted) = newest {
        let job = resolve::job(client, last.into()).await?;
        let request = job.full_request().cloned().unwrap_or_default();
        let followed = submit::after_submission(session, &request, &submitted, waits, wanted);
        code = Box::pin(followed).await?;
    } else {
        // The last line of `--quiet` always names the final results.
        if session.output.quiet && !session.output.is_document() {
            session.output.stdout(&format!("{last}\n"))?;
            if !waits {
                Box::pin(warn_if_repaired(client, last)).await;
            }
        }
        session
            .output
            .status(&format!("job {last} does not run again"));
        Box::pin(download::results(session, JobRef::from(last), wanted)).await?;
    }
    if !covers_steps {
        return Ok(code);
    }
    let mut steps = Vec::new();
    for step in &plan.steps {
        steps.push(resolve::job(client, (*step).into()).await?);
    }
    let downloaded = download::awaited::results_of_steps(session, steps, &args.results);
    submit::with_download(code, Box::pin(downloaded).await)
}
