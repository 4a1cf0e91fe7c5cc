//! Kept jobs (ADR 60): users ask here, the leader copies, and all heads read the copies.

pub(crate) mod cache;
mod copier;
pub(crate) mod reader;
pub(crate) mod runner;
pub(crate) mod status;
mod writer;

use std::path::PathBuf;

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
    let user = listed_user(&caller, query)?;
    let _permit = caller.permit(&caller.service.admission.overviews)?;
    let state = caller.service.linearizable_snapshot().await?.data;
    Ok(Json(list(
        &state,
        &user,
        state.kept_jobs_of(&user).map(|(job, _)| job),
    )))
}

/// The user whose storage is asked for. Only an administrator may name another.
pub(super) fn listed_user(caller: &Caller, query: KeptQuery) -> Result<UserName, Error> {
    caller.require_reading()?;
    let user = query.user.map_or_else(|| caller.name().clone(), UserName);
    if user != *caller.name() {
        caller.require(Scope::Admin, Role::Admin)?;
    }
    Ok(user)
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
    let is_removal = request.remove;
    if paths.is_empty() && !is_removal {
        paths = state
            .kept_job(id.job)
            .filter(|kept| !kept.request.paths.is_empty())
            .map_or_else(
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
            uploads: record.spec().attachments().kept_ids(caller.name()),
        };
        let change = ChangeResults {
            user: caller.name().clone(),
            job: *job,
            change: if is_removal {
                ResultsChange::Withdraw(request.paths)
            } else {
                ResultsChange::Keep(request)
            },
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
    let original = state.original_of(job);
    if original != job
        && state
            .kept_job(original)
            .is_some_and(|kept| kept.owner == *caller.name() || caller.has_role(Role::Admin))
    {
        return Err(Error::conflict(
            format!("job {job} is a part of the kept results of job {original}"),
            "remove that job, which removes its repairs too",
        ));
    }
    // A repair alone must not take the results of its original with it.
    let jobs = if original == job {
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

/// Fails if the removal of a path from its node would lose what is to be kept, or would leave a
/// folder there that lacks kept files.
pub(super) fn check_removal(kept: &KeptJob, path: &str) -> Result<(), Error> {
    let removed = notation::result_paths::unescape(path);
    let mut tops = kept
        .request
        .paths
        .iter()
        .map(|top| PathBuf::from(copier::record_path(top)));
    if !covers(kept, path) && !tops.any(|top| top.starts_with(&removed)) {
        return Ok(());
    }
    if kept.needs_nodes() {
        return Err(Error::conflict(
            format!("{path} is yet to be copied from its node"),
            "see goctl keep, or give it up with goctl keep --remove JOB",
        ));
    }
    if covers(kept, "work") {
        return Ok(());
    }
    Err(Error::conflict(
        format!("the folders above {path} would then lack files that are kept"),
        "remove what you do not need, keep all the rest with goctl keep JOB . and then remove it",
    ))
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
