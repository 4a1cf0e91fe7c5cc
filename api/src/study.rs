//! Studies (ADR 73). [`study::plan`] decides what runs. This module reads what that needs with the
//! permissions of the caller, and submits the plan.

pub(crate) mod checks;
pub(crate) mod declaration;
mod draft;
pub(crate) mod files;
mod images;
mod keys;
mod outcomes;
pub(crate) mod run;
mod submission;
mod tasks;

use api_types::studies::{StepJob, Study, StudyList, StudyQuery};
use axum::http::StatusCode;
use model::jobs::study::{self as stored, StudyChange};
use model::{State, Timestamp};

pub(crate) use self::submission::create;
use crate::convert;
use crate::front_end::extract::{Json, PathName, Query};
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

/// Show a version of a study of the caller.
#[utoipa::path(
    get, path = "/studies/{name}", tag = "jobs",
    params(("name" = String, Path, description = "Study name"), StudyQuery),
    responses((status = 200, body = Study)),
)]
pub(crate) async fn show_study(
    caller: Caller,
    PathName(name): PathName,
    Query(query): Query<StudyQuery>,
) -> Result<Json<Study>, Error> {
    caller.require_reading()?;
    let state = caller.service.linearizable_snapshot().await?.data;
    let study = find(&caller, &state, &name)?;
    let Some(number) = query.version.filter(|number| *number != study.version) else {
        return Ok(Json(to_api(&state, &name, study)));
    };
    let _permit = caller.permit(&caller.service.admission.task_reads)?;
    let keys = keys::read(&caller, &state, &name, study).await?;
    let version = keys.earlier_version(number).ok_or_else(|| {
        let hint = format!("the newest is {}, and the last 20 are known", study.version);
        Error::unknown("version", &number.to_string()).with_hint(hint)
    })?;
    let steps = version.steps.iter().cloned();
    Ok(Json(Study {
        name,
        version: number,
        changed_at: convert::time(Timestamp(version.changed_at)),
        is_running: false,
        steps: steps.map(|(name, job)| StepJob { name, job }).collect(),
    }))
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
        sources: Vec::new(),
    };
    Box::pin(submission::commit(&caller, Vec::new(), change)).await?;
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
