//! Kept jobs (ADR 60): users ask here, the leader copies, and all heads read the copies.

pub(crate) mod cache;
mod copier;
pub(crate) mod reader;
pub(crate) mod runner;
pub(crate) mod status;
mod writer;

use api_types::files::kept::{self as api, KeptList, KeptQuery};
use axum::http::StatusCode;
use model::command::{ChangeResults, ResultsChange};
use model::files::kept::{KeepRequest, KeptJob, WHOLE_DIRECTORY, paths_error, plain_path};
use model::users::{Role, Scope, UserName};
use model::{Command, JobId, JobRef, State};

use crate::front_end::extract::{JobIdPath, Json, OptionalJson, Query};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List kept jobs.
#[utoipa::path(
    get, path = "/kept", tag = "files", params(KeptQuery),
    responses((status = 200, body = KeptList)),
)]
pub(crate) async fn list_kept(
    caller: Caller,
    Query(query): Query<KeptQuery>,
) -> Result<Json<KeptList>, Error> {
    caller.require_reading()?;
    let user = query.user.map_or_else(|| caller.name().clone(), UserName);
    if user != *caller.name() {
        caller.require(Scope::Admin, Role::Admin)?;
    }
    let _permit = caller.permit(&caller.service.admission.overviews)?;
    let state = caller.service.linearizable_snapshot().await?.data;
    Ok(Json(list(
        &state,
        &user,
        state.kept_jobs_of(&user).map(|(job, _)| job),
    )))
}

/// Keep results of a job and of its repairs, with their logs, uploads and environment.
///
/// They are copied in the background, once the job has finished. `lineage.kept` of each job in the
/// response tells when that is done. Reads of these paths are then answered from the copy.
#[utoipa::path(
    post, path = "/jobs/{id}/kept", tag = "files",
    params(("id" = String, Path, description = "Job (`42`)")),
    request_body = api::KeepRequest,
    responses((status = 200, body = KeptList)),
)]
pub(crate) async fn keep_job(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    OptionalJson(request): OptionalJson<api::KeepRequest>,
) -> Result<Json<KeptList>, Error> {
    let snapshot = caller.service.linearizable_snapshot().await?;
    let state = &snapshot.data;
    let records = caller.own_results(&snapshot, id, "keep").await?;
    let mut paths = Vec::from_iter(request.paths.iter().map(|path| plain_path(path)));
    if paths.is_empty() {
        paths = state.kept_job(id.job).map_or_else(
            || vec![WHOLE_DIRECTORY.into()],
            |kept| kept.request.paths.clone(),
        );
    }
    if let Some(message) = paths_error(&paths) {
        return Err(Error::invalid(
            "paths",
            message,
            "name a file or folder, as for --download",
        ));
    }
    let mut newest = state.clone();
    for (job, record) in &records {
        let request = KeepRequest {
            name: record.spec().name.clone(),
            paths: paths.clone(),
            uploads: record.spec().attachments().ids().collect(),
        };
        let change = ChangeResults {
            user: caller.name().clone(),
            job: *job,
            change: ResultsChange::Keep(request),
        };
        newest = caller
            .apply_and_read(Command::ChangeResults(change.into()))
            .await?;
    }
    Ok(Json(list(&newest, caller.name(), records.into_keys())))
}

/// Delete the kept copies of a job and of its repairs. Its owner and administrators may.
///
/// The files on its nodes stay for their usual time.
#[utoipa::path(
    delete, path = "/jobs/{id}/kept", tag = "files",
    params(("id" = String, Path, description = "Job (`42`)")),
    responses((status = 204)),
)]
pub(crate) async fn release_job(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<StatusCode, Error> {
    let JobRef { job, task: None } = id else {
        return Err(Error::invalid(
            "id",
            "a job is kept as a whole",
            "name the job without a task",
        ));
    };
    let state = caller.service.linearizable_snapshot().await?.data;
    let mut status =
        Err(Error::not_found(format!("kept job {job}")).with_hint("`goctl keep` lists yours"));
    // A repair alone must not take the results of its original with it.
    let jobs = if state.original_of(job) == job {
        state.result_sources(job, None)
    } else {
        vec![job]
    };
    for job in jobs {
        if let Some(kept) = state
            .kept_job(job)
            .filter(|kept| kept.owner == *caller.name() || caller.has_role(Role::Admin))
        {
            let change = ChangeResults {
                user: kept.owner.clone(),
                job,
                change: ResultsChange::Release,
            };
            caller.apply(Command::ChangeResults(change.into())).await?;
            status = Ok(StatusCode::NO_CONTENT);
        }
    }
    status
}

/// True if a path in the directory of an attempt is, or is in, a kept one.
pub(super) fn covers(kept: &KeptJob, path: &str) -> bool {
    kept.request
        .paths
        .iter()
        .any(|top| notation::result_paths::unescape(path).starts_with(copier::record_path(top)))
}

fn list(state: &State, user: &UserName, jobs: impl Iterator<Item = JobId>) -> KeptList {
    KeptList {
        items: jobs
            .filter_map(|job| Some(status::to_api(state, job, state.kept_job(job)?)))
            .collect(),
        usage_bytes: state.kept_usage(user).0,
        quota_bytes: state.keep_quota().0,
    }
}
