//! Studies (ADR 73). [`study::plan`] decides what runs. This module reads what that needs with the
//! permissions of the caller, and submits the plan.

pub(crate) mod checks;
mod declaration;
mod files;
mod keys;
mod outcomes;
pub(crate) mod run;

use api_types::studies::{StepJob, Study, StudyList};
use axum::http::StatusCode;
use model::State;
use model::jobs::study::{self as stored, StudyChange};

use crate::convert;
use crate::front_end::extract::{Json, PathName};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the caller's studies.
#[utoipa::path(
    get, path = "/studies", tag = "jobs", responses((status = 200, body = StudyList)),
)]
pub(crate) async fn list_studies(caller: Caller) -> Result<Json<StudyList>, Error> {
    caller.require_reading()?;
    let state = caller.service.linearizable_snapshot().await?.data;
    let studies = state.studies_of(caller.name());
    let items = studies.map(|(name, study)| to_api(&state, name, study));
    Ok(Json(StudyList {
        items: items.collect(),
    }))
}

/// Show the newest version of a study of the caller.
#[utoipa::path(
    get, path = "/studies/{name}", tag = "jobs",
    params(("name" = String, Path, description = "Study name")),
    responses((status = 200, body = Study)),
)]
pub(crate) async fn show_study(
    caller: Caller,
    PathName(name): PathName,
) -> Result<Json<Study>, Error> {
    caller.require_reading()?;
    let state = caller.service.linearizable_snapshot().await?.data;
    Ok(Json(to_api(&state, &name, find(&caller, &state, &name)?)))
}

/// Forget a study that is not running. Its jobs and their results stay.
#[utoipa::path(
    delete, path = "/studies/{name}", tag = "jobs",
    params(("name" = String, Path, description = "Study name")),
    responses((status = 204)),
)]
pub(crate) async fn remove_study(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    let state = caller.service.linearizable_snapshot().await?.data;
    let study = find(&caller, &state, &name)?;
    checks::refuse_running(&state, &name, study)?;
    let change = StudyChange {
        name,
        replaces: Some(study.keys),
        keys: None,
        steps: Vec::new(),
        uploads: Vec::new(),
    };
    Box::pin(run::submit(&caller, Vec::new(), change)).await?;
    Ok(StatusCode::NO_CONTENT)
}

fn find<'a>(caller: &Caller, state: &'a State, name: &str) -> Result<&'a stored::Study, Error> {
    let study = state.study(caller.name(), name);
    study.ok_or_else(|| Error::unknown("study", name).with_hint("`goctl study` lists yours"))
}

fn to_api(state: &State, name: &str, study: &stored::Study) -> Study {
    let steps = study.steps.iter().map(|(name, job)| StepJob {
        name: name.clone(),
        job: job.0,
    });
    Study {
        name: name.into(),
        version: study.version,
        changed_at: convert::time(study.changed_at),
        is_running: state.active_step(study).is_some(),
        steps: steps.collect(),
    }
}
