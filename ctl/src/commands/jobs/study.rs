//! `study`: run a declared study, and list, wait for, cancel and forget studies.

mod adopt;
mod file;
mod images;
pub(super) mod one_step;
mod pilot;
mod print;

use std::path::Path;

use api_types::jobs::request::BatchCancelRequest;
use api_types::studies::{StepState, Study, StudyList, StudyMode, StudyPlan, StudyRequest};
use futures_util::{StreamExt, TryStreamExt, stream};
use reqwest::Method;

use super::wait;
use crate::args::job::{Results, Submit};
use crate::args::jobs::Wait;
use crate::args::study::{StudyAction, StudyRun};
use crate::client::{Request, percent_encode};
use crate::commands::files::download;
use crate::error::CliError;
use crate::output::format::sanitize;
use crate::parse::selector::Selector;
use crate::resolve;
use crate::session::Session;

/// At a terminal, a plan that repeats more finished work than this needs a confirmation.
const REPEATED_SECONDS_MAX: u64 = 3_600;
/// The jobs of steps that are read at once. Each can have 100,000 rows.
const READS_MAX: usize = 4;

/// `goctl study …`.
///
/// # Errors
/// Returns an error if the file is invalid, or the error of the server.
pub async fn run(session: &Session, action: Option<StudyAction>) -> Result<u8, CliError> {
    match action.unwrap_or(StudyAction::List) {
        StudyAction::List => {
            let request = Request::get("/studies");
            let list: StudyList = session.client()?.request_json(&request).await?;
            session.output.list(&list.items, &print::columns())?;
        }
        StudyAction::Run(args) => return Box::pin(update(session, &args, true)).await,
        StudyAction::Adopt(args) => Box::pin(adopt::adopt(session, &args)).await?,
        StudyAction::Status { file } => {
            let args = StudyRun {
                file,
                ..StudyRun::default()
            };
            let (name, request) = file::read(session, &args, StudyMode::Status).await?;
            let mut plan = post(session, &name, &request).await?;
            Box::pin(add_causes(session, &mut plan)).await?;
            session.output.print_one(&plan, |_| print::status(&plan))?;
            return Ok(u8::from(!is_current(&plan)));
        }
        StudyAction::Wait { name } => {
            return Box::pin(wait_for(session, jobs_of(session, &name).await?)).await;
        }
        StudyAction::Cancel { name } => {
            let cancel = BatchCancelRequest {
                ids: jobs_of(session, &name).await?,
                ..BatchCancelRequest::default()
            };
            let request = Request::new(Method::POST, "/jobs:cancel").body(&cancel)?;
            session.client()?.execute(&request).await?;
            Box::pin(wait_for(session, cancel.ids)).await?;
            let message = format!("study {} has stopped\n", sanitize(&name));
            session.output.stdout(&message)?;
        }
        StudyAction::Remove { name } => {
            let request = Request::new(Method::DELETE, path(&name));
            session.client()?.execute(&request).await?;
            let message = format!("study {} removed\n", sanitize(&name));
            session.output.stdout(&message)?;
        }
    }
    Ok(0)
}

/// `submit --batch` with the file of a study.
pub(super) async fn submit(session: &Session, file: &Path, args: &Submit) -> Result<u8, CliError> {
    if args.job.no_directives || args.job.idempotency_key.is_some() {
        let message = "a study takes neither --no-directives nor --idempotency-key";
        return Err(CliError::usage(message).field("--batch").hint("omit it"));
    }
    let run = StudyRun {
        file: file.into(),
        dry_run: args.dry_run,
        results: args.results.clone(),
        options: args.job.options.clone(),
        ..StudyRun::default()
    };
    let waits = args.wait || !args.results.download.is_empty();
    Box::pin(update(session, &run, waits)).await
}

async fn update(session: &Session, args: &StudyRun, waits: bool) -> Result<u8, CliError> {
    let mode = if args.dry_run {
        StudyMode::DryRun
    } else {
        StudyMode::Run
    };
    let (name, mut request) = file::read(session, args, mode).await?;
    request.accept.clone_from(&args.accept);
    request.accept_inputs.clone_from(&args.accept_inputs);
    request.force.clone_from(&args.force);
    if args.update {
        request.images_of = Box::pin(images::pull(session, &name, &request)).await?;
    }
    let plan = start(session, &name, &mut request, args.yes).await?;
    session.output.print_one(&plan, |_| print::plan(&plan))?;
    if args.dry_run || !waits {
        return Ok(0);
    }
    let code = Box::pin(finish(session, &plan, request)).await?;
    if code == 0 {
        Box::pin(download(session, &plan, &args.results)).await?;
    }
    Ok(code)
}

/// Sends the request. At a terminal, asks before it repeats much finished work.
async fn start(
    session: &Session,
    name: &str,
    request: &mut StudyRequest,
    is_confirmed: bool,
) -> Result<StudyPlan, CliError> {
    let asks = request.mode == StudyMode::Run && !is_confirmed && session.can_prompt();
    request.repeated_seconds_max = asks.then_some(REPEATED_SECONDS_MAX);
    let mut plan = post(session, name, request).await?;
    if plan.needs_confirmation {
        crate::output::print_stderr(print::plan(&plan).trim_end());
        session.confirm(
            "Run it? --accept STEP would keep the results of a step.",
            false,
        )?;
        request.repeated_seconds_max = None;
        plan = post(session, name, request).await?;
    }
    for warning in &plan.warnings {
        crate::output::warn_once(warning);
    }
    Ok(plan)
}

/// Waits for the jobs of a plan, and returns their exit code.
async fn finish(
    session: &Session,
    plan: &StudyPlan,
    request: StudyRequest,
) -> Result<u8, CliError> {
    if is_current(plan) {
        return Ok(0);
    }
    let new = plan.steps.iter().filter(|step| step.to_run > 0);
    let code = Box::pin(wait_for(session, new.filter_map(|it| it.job).collect())).await?;
    if code == 0 {
        confirm(session, plan, request).await?;
    } else if session.output.quiet {
        let name = sanitize(&plan.name);
        let message = format!("study {name} has not succeeded; goctl study status has the cause");
        crate::output::print_stderr(&message);
    }
    Ok(code)
}

/// Adds to each failed step how its job has ended.
async fn add_causes(session: &Session, plan: &mut StudyPlan) -> Result<(), CliError> {
    let client = session.client()?;
    let steps = plan.steps.iter_mut();
    for step in steps.filter(|step| step.state == StepState::Failed) {
        let study: Study = client.request_json(&Request::get(path(&plan.name))).await?;
        if let Some(last) = study.steps.iter().find(|last| last.name == step.name) {
            let job = resolve::job(client, last.job.into()).await?;
            let outcome = super::outcome::describe(&job);
            step.notes.extend(outcome.lines().map(str::to_owned));
            let name = &plan.name;
            step.notes
                .push(format!("see goctl why {name}/{}", step.name));
        }
    }
    Ok(())
}

/// Fails if an input, a result or the study itself has changed while its tasks ran.
async fn confirm(
    session: &Session,
    ran: &StudyPlan,
    request: StudyRequest,
) -> Result<(), CliError> {
    let request = StudyRequest {
        steps: request.steps,
        mode: StudyMode::Status,
        ..StudyRequest::default()
    };
    let now = post(session, &ran.name, &request).await?;
    if is_current(&now) && now.version == ran.version {
        return Ok(());
    }
    let steps = print::status(&now);
    crate::output::print_stderr(steps.trim_end());
    let error =
        CliError::failed("the study has changed while it ran, so its results are not current");
    Err(error.hint("run it again; a step must not write to a path that the study reads or watches"))
}

async fn download(session: &Session, plan: &StudyPlan, wanted: &Results) -> Result<(), CliError> {
    let job_of = |name: &String| plan.steps.iter().find(|step| step.name == *name)?.job;
    let client = session.client()?;
    let reads = plan.steps.iter().map(async |step| {
        let job = resolve::job(client, step.job.unwrap_or_default().into()).await?;
        Ok::<_, CliError>((job, step.takes.iter().filter_map(job_of).collect()))
    });
    let steps = stream::iter(reads)
        .buffered(READS_MAX)
        .try_collect()
        .await?;
    let wanted = Results {
        replaces_newer: true,
        move_aside: !wanted.no_move_aside,
        ..wanted.clone()
    };
    download::awaited::results_of_study(session, steps, &wanted).await
}

async fn wait_for(session: &Session, jobs: Vec<u64>) -> Result<u8, CliError> {
    let selectors = Vec::from_iter(jobs.into_iter().map(|id| Selector::Range(id, id)));
    let args = Wait {
        jobs: vec![selectors.clone()],
        any: false,
        repaired: false,
        since: None,
        results: Results::default(),
    };
    let finished = wait::wait(session, &args).await?;
    Ok(wait::exit_code(session, &selectors, &finished, false))
}

async fn jobs_of(session: &Session, name: &str) -> Result<Vec<u64>, CliError> {
    let request = Request::get(path(name));
    let study: Study = session.client()?.request_json(&request).await?;
    Ok(study.steps.iter().map(|step| step.job).collect())
}

async fn post(session: &Session, name: &str, body: &StudyRequest) -> Result<StudyPlan, CliError> {
    // A URL would drop such a name.
    if matches!(name, "" | "." | "..") {
        let error = CliError::usage(format!("`{name}` is no name of a study")).field("study");
        return Err(error.hint("choose a short one that begins with a letter"));
    }
    let mut request = Request::new(Method::POST, format!("{}/runs", path(name))).slow();
    if body.mode != StudyMode::Run {
        request = request.idempotent();
    }
    session.client()?.request_json(&request.body(body)?).await
}

fn is_current(plan: &StudyPlan) -> bool {
    let mut steps = plan.steps.iter();
    steps.all(|step| step.state == StepState::Current)
}

fn path(name: &str) -> String {
    format!("/studies/{}", percent_encode(name))
}
