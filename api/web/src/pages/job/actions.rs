//! What can be done to a job or task. Each action leads back to its overview.

use api_types::header::IDEMPOTENCY_KEY;
use api_types::jobs::JobRef;
use api_types::jobs::request::{CancelRequest, CancelResponse, CancelResult, SubmitResponse};
use api_types::jobs::update::{ControlRequest, UpdateRequest, UpdateResponse};
use api_types::problem::code;
use axum::Router;
use axum::extract::Path;
use axum::http::StatusCode;
use axum::routing::post;
use notation::parse::update::count;
use notation::rerun::{self, Refusal, Selection};
use notation::{format, outcome, parse};
use serde::Deserialize;

use super::load;
use crate::error::{Error, Result};
use crate::form::{Form, Redirect, parse_field};
use crate::session::Session;

pub(super) fn routes() -> Router {
    let hold = |is_held| post(move |session, id| hold(session, id, is_held));
    let control = |verb| post(move |session, id| control(session, id, verb));
    Router::new()
        .route("/jobs/{id}/cancel", post(cancel))
        .route("/jobs/{id}/hold", hold(true))
        .route("/jobs/{id}/release", hold(false))
        .route("/jobs/{id}/suspend", control("suspend"))
        .route("/jobs/{id}/resume", control("resume"))
        .route("/jobs/{id}/requeue", control("requeue"))
        .route("/jobs/{id}/edit", post(edit))
        .route("/jobs/{id}/extend", post(extend))
        .route("/jobs/{id}/rerun", post(run_again))
        .route("/jobs/{id}/mark-lost", post(mark_lost))
}

fn back(id: impl std::fmt::Display, notice: impl Into<String>) -> Redirect {
    Redirect::to(format!("/jobs/{id}")).notice(notice)
}

fn conflict(detail: impl Into<String>) -> Error {
    Error::new(StatusCode::CONFLICT, code::CONFLICT, detail)
}

async fn cancel(
    session: Session,
    Path(id): Path<String>,
    Form(request): Form<CancelRequest>,
) -> Result<Redirect> {
    let call = session.api.post(&["jobs", &id, "cancel"]).body(&request);
    let response: CancelResponse = call.json().await?;
    let notice = match response.items.first().map(|item| item.result) {
        Some(CancelResult::AlreadyFinished) => "It had already finished.",
        _ => "Cancellation requested.",
    };
    Ok(back(id, notice))
}

async fn hold(session: Session, Path(id): Path<u64>, is_held: bool) -> Result<Redirect> {
    let request = UpdateRequest {
        hold: Some(is_held),
        ..UpdateRequest::default()
    };
    update(&session, id, request).await?;
    Ok(back(id, if is_held { "Held." } else { "Released." }))
}

async fn control(session: Session, Path(id): Path<String>, verb: &'static str) -> Result<Redirect> {
    let id = load(&session, &id).await?.reference();
    let request = ControlRequest {
        ids: vec![id.job],
        tasks: id.task.map(|index| index.to_string()),
    };
    let call = session.api.post(&[&format!("jobs:{verb}")]).body(&request);
    check(&call.json().await?)?;
    Ok(back(id, format!("The request to {verb} was accepted.")))
}

async fn update(session: &Session, id: u64, mut request: UpdateRequest) -> Result<()> {
    request.ids = vec![id];
    let call = session.api.post(&["jobs:update"]).body(&request);
    check(&call.json().await?)
}

/// Fails unless the job was changed.
fn check(response: &UpdateResponse) -> Result<()> {
    response.items.iter().try_for_each(|job| {
        let Some(reason) = outcome::why_unchanged(job) else {
            return Ok(());
        };
        Err(conflict(format!("job {} is unchanged: {reason}", job.id)))
    })
}

/// New values, and those that the form has shown.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Edit {
    time: String,
    old_time: String,
    nice: String,
    old_nice: String,
    max_running: String,
    old_max_running: String,
    tags: String,
    old_tags: String,
    queue: Option<String>,
}

async fn edit(session: Session, Path(id): Path<u64>, Form(form): Form<Edit>) -> Result<Redirect> {
    fn changed<'a>(new: &'a str, old: &str) -> Option<&'a str> {
        (new != old).then_some(new)
    }
    let time = changed(&form.time, &form.old_time);
    if time.is_some_and(|time| time.trim().is_empty()) {
        return Err(Error::invalid(
            "Time limit",
            "can be changed, but not removed",
        ));
    }
    let number = |label, text: Option<&str>| {
        let text = text.map(|text| if text.trim().is_empty() { "0" } else { text });
        parse_field(label, text, count)
    };
    let max_running = changed(&form.max_running, &form.old_max_running);
    let tags = changed(&form.tags, &form.old_tags).map(|tags| {
        let tags = tags.split(',').map(str::trim).filter(|tag| !tag.is_empty());
        tags.map(String::from).collect()
    });
    let request = UpdateRequest {
        time_limit_seconds: parse_field("Time limit", time, parse::positive_seconds)?,
        nice: number("Nice", changed(&form.nice, &form.old_nice))?.map(i64::from),
        max_running: number("Tasks at once", max_running)?,
        queue: form.queue,
        tags,
        ..UpdateRequest::default()
    };
    if request == UpdateRequest::default() {
        return Ok(back(id, "Nothing was changed."));
    }
    update(&session, id, request).await?;
    Ok(back(id, "Saved."))
}

#[derive(Deserialize)]
struct Extend {
    time: String,
}

async fn extend(
    session: Session,
    Path(id): Path<u64>,
    Form(form): Form<Extend>,
) -> Result<Redirect> {
    let added = parse::positive_seconds(form.time.trim());
    let added = added.map_err(|message| Error::invalid("Add", message))?;
    let limit = load(&session, &id.to_string()).await?.time_limit_seconds;
    let limit = limit.ok_or_else(|| conflict(format!("job {id} has no time limit")))?;
    let limit = limit.saturating_add(added);
    let request = UpdateRequest {
        time_limit_seconds: Some(limit),
        ..UpdateRequest::default()
    };
    update(&session, id, request).await?;
    let limit = format::span(limit);
    Ok(back(id, format!("The time limit is now {limit}.")))
}

#[derive(Clone, Copy, Default, PartialEq, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Tasks {
    #[default]
    All,
    Failed,
    FailedOrCancelled,
}

#[derive(Deserialize)]
struct Rerun {
    #[serde(default)]
    tasks: Tasks,
    #[serde(default)]
    resume: bool,
    memory: Option<String>,
    time: Option<String>,
    key: String,
}

async fn run_again(
    session: Session,
    Path(id): Path<String>,
    Form(form): Form<Rerun>,
) -> Result<Redirect> {
    let mut job = load(&session, &id).await?;
    let JobRef { job: whole, task } = job.reference();
    if task.is_some() {
        job = load(&session, &whole.to_string()).await?;
    }
    let mut selection = Selection {
        tasks: task.map(|index| index.to_string()),
        failed: form.tasks != Tasks::All,
        cancelled: form.tasks == Tasks::FailedOrCancelled,
    };
    if form.resume {
        selection = selection.for_resume(&job);
    }
    let refused = |refusal: Refusal| {
        let error = conflict(refusal.message(whole.into()));
        match refusal {
            Refusal::EnvironmentRebuilt => error.hint("to run it anyway, copy it to a new job"),
            Refusal::DependencyFailed => error.hint("copy it to a new job, and change that there"),
            _ => error,
        }
    };
    let mut request = rerun::request(&job, &selection).map_err(refused)?;
    rerun::check_dependency(&job, &request).map_err(refused)?;
    if let Some(id) = &request.environment {
        let environment = session.api.get(&["uploads", id]).json().await?;
        rerun::check_environment(&job, &environment).map_err(refused)?;
    }
    let memory = parse_field("Memory", form.memory.as_deref(), parse::memory)?;
    let time = parse_field("Time limit", form.time.as_deref(), parse::positive_seconds)?;
    rerun::resize(&mut request, memory, time);
    let mut link = rerun::link(&job, &selection);
    link.resume = form.resume.then_some(true);
    let call = session.api.post(&["jobs"]).query(&link).body(&request);
    let new: SubmitResponse = call.header(IDEMPOTENCY_KEY, form.key).json().await?;
    let notice = format!("Job {} is a rerun of {id}.", new.id);
    // The page of a task does not know the repairs of its job.
    let warnings = [new.warnings, rerun::caveats(&job)].concat();
    Ok(back(new.id, notice).warnings(warnings))
}

async fn mark_lost(session: Session, Path(id): Path<String>) -> Result<Redirect> {
    session.api.post(&["jobs", &id, "mark-lost"]).send().await?;
    Ok(back(id, "Marked as lost."))
}
