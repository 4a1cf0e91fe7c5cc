//! Kept jobs (ADR 60): users ask here, the leader copies, and all heads read the copies.

pub(crate) mod checkpoints;
mod kept_paths;
pub(crate) mod losses;
pub(crate) mod result_list;
pub(crate) mod shares;

use std::sync::Arc;

use api_types::files::kept::{self as api, KeptList, KeptQuery};
use api_types::files::storage::LossQuery;
use axum::http::StatusCode;
use model::command::{ChangeResults, ResultsChange};
use model::files::kept::{KeepRequest, KeptJob, WHOLE_DIRECTORY, paths_error, plain_path};
use model::files::lineage::title_error;
use model::users::{Role, Scope, UserName};
use model::{Command, JobId, JobRef, State};
use results::keep::Refusal;

use crate::analyses::status::listed_job;
use crate::backend::files::FileRef;
use crate::front_end::extract::{JobIdPath, Json, OptionalJson, Query};
use crate::jobs::kept_status;
use crate::service::caller::Caller;
use crate::service::error::Error;

const WAIT_FOR_CONSUMER: &str = "wait until that job has ended; to go on all the same, add \
                                 --lose-results (`lose_results=true` in the API)";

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
/// Its owner and administrators may. The status is 404 if a finished job has no file at a path.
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
    let mut records = caller.own_results(&snapshot, id, "keep").await?;
    let mut paths = Vec::from_iter(request.paths.iter().map(|path| plain_path(path)));
    let is_removal = request.remove;
    if paths.is_empty() && !is_removal {
        paths = state
            .kept_job(id.job)
            .map(|kept| kept.request.all_paths())
            .filter(|paths| !paths.is_empty())
            .unwrap_or_else(|| vec![WHOLE_DIRECTORY.into()]);
    }
    if let Some(message) = paths_error(&paths) {
        return Err(Error::invalid(
            "paths",
            message,
            "name a file or folder, as for --download",
        ));
    }
    if is_removal {
        // The jobs from which it inherits are kept in their own right.
        records.retain(|job, _| state.original_of(*job) == state.original_of(id.job));
        for job in records.keys() {
            check_heirs(state, *job, |path| paths.contains(path))?;
            if !request.lose_results {
                check_consumers(state, *job, &paths)?;
            }
        }
    } else {
        let jobs = Vec::from_iter(records.keys().copied());
        kept_paths::check(&caller, &snapshot, id.job, &jobs, &paths).await?;
    }
    let title = request.title.as_deref().map(checked_title).transpose()?;
    let owner = records
        .values()
        .next()
        .map_or(caller.name(), |record| record.owner())
        .clone();
    let mut newest = state.clone();
    for (job, record) in &records {
        let request = KeepRequest {
            name: record.spec().name.clone(),
            paths: paths.clone(),
            uploads: record.spec().attachments().kept_ids(&owner),
            on_volume: record.spec().keep_on().cloned(),
        };
        let wanted = if is_removal {
            ResultsChange::Withdraw(request.paths)
        } else {
            ResultsChange::Keep(request)
        };
        newest = change(&caller, &owner, *job, wanted).await?;
    }
    if let Some(title) = title {
        let job = listed_job(&caller, &snapshot, id.job).await;
        newest = change(&caller, &owner, job, ResultsChange::SetTitle(title)).await?;
    }
    let holder = newest.holder_of(&owner, id.job);
    Ok(Json(list(&newest, holder, records.into_keys())))
}

/// Delete the kept copies of a job and of its repairs. Its owner and administrators may.
///
/// The files on its nodes stay for their usual time. The status is 409 if an unfinished job takes
/// what is kept.
#[utoipa::path(
    delete, path = "/jobs/{id}/kept", tag = "files",
    params(("id" = String, Path, description = "Job (`42`)"), LossQuery),
    responses((status = 204)),
)]
pub(crate) async fn release_job(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<LossQuery>,
) -> Result<StatusCode, Error> {
    let job = whole_job(id)?;
    let state = caller.service.linearizable_snapshot().await?.data;
    let mut status = Err(not_kept(job));
    if let Some(original) = kept_original(&caller, &state, job) {
        return Err(Error::conflict(
            format!("job {job} is a part of the kept results of job {original}"),
            "remove that job, which removes its repairs too",
        ));
    }
    let released = released_with(&caller, &state, job);
    for (job, kept) in &released {
        check_heirs(&state, *job, |_| true)?;
        if query.lose_results != Some(true) {
            check_consumers(&state, *job, &kept.request.paths)?;
        }
    }
    for (job, kept) in released {
        change(&caller, &kept.owner, job, ResultsChange::Release).await?;
        status = Ok(StatusCode::NO_CONTENT);
    }
    status
}

/// Stop keeping the uploaded files, the environment and the images of a job and of its repairs.
///
/// They then expire or can be removed like others, and the job can no longer be repeated. Its
/// results, logs, script and sheet stay. Its owner and administrators may do this.
#[utoipa::path(
    delete, path = "/jobs/{id}/kept/inputs", tag = "files",
    params(("id" = String, Path, description = "Job (`42`)")),
    responses((status = 204)),
)]
pub(crate) async fn release_inputs(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<StatusCode, Error> {
    let named = whole_job(id)?;
    let state = caller.service.linearizable_snapshot().await?.data;
    let jobs = released_with(&caller, &state, named);
    if jobs.is_empty() {
        return Err(not_kept(named));
    }
    for (job, kept) in jobs {
        change(&caller, &kept.owner, job, ResultsChange::ReleaseInputs).await?;
    }
    Ok(StatusCode::NO_CONTENT)
}

/// Fails if a job that has inherited results of this one keeps a path that is to be removed.
pub(super) fn check_heirs(
    state: &State,
    job: JobId,
    is_removed: impl Fn(&String) -> bool,
) -> Result<(), Error> {
    for heir in state.heirs_of(job) {
        if state
            .kept_job(heir)
            .is_some_and(|kept| kept.request.all_paths().iter().any(&is_removed))
        {
            return Err(Error::conflict(
                format!("job {heir} is kept, and has inherited results of job {job}"),
                "remove that job first",
            ));
        }
    }
    Ok(())
}

/// Fails if an unfinished job takes something in these paths from the copy of a job.
fn check_consumers(state: &State, job: JobId, paths: &[String]) -> Result<(), Error> {
    match state.consumer_of_copy(job, paths) {
        Some(consumer) => Err(Error::conflict(
            format!("job {consumer} has not finished, and takes kept results of job {job}"),
            WAIT_FOR_CONSUMER,
        )),
        None => Ok(()),
    }
}

/// A title without the spaces around it.
pub(super) fn checked_title(title: &str) -> Result<String, Error> {
    let title = title.trim();
    match title_error(title) {
        Some(message) => Err(Error::invalid("title", message, "shorten it")),
        None => Ok(title.into()),
    }
}

/// The kept job of which a repair is a part, if the caller may remove that.
pub(super) fn kept_original(caller: &Caller, state: &State, job: JobId) -> Option<JobId> {
    let original = state.original_of(job);
    let may_remove =
        state.kept_job(original)?.holder() == caller.name() || caller.has_role(Role::Admin);
    (original != job && may_remove).then_some(original)
}

/// The kept jobs that go with this one, as far as the caller may remove them.
pub(super) fn released_with<'a>(
    caller: &Caller,
    state: &'a State,
    job: JobId,
) -> Vec<(JobId, &'a KeptJob)> {
    // A repair alone must not take the results of its original with it.
    let mut jobs = vec![job];
    if state.original_of(job) == job {
        jobs = state.result_sources(job, None);
    }
    let kept = jobs
        .into_iter()
        .rev()
        .filter_map(|job| Some((job, state.kept_job(job)?)));
    kept.filter(|(_, kept)| kept.holder() == caller.name() || caller.has_role(Role::Admin))
        .collect()
}

/// Changes what is kept or shared of a job, for its owner. Returns the new state.
pub(crate) async fn change(
    caller: &Caller,
    owner: &UserName,
    job: JobId,
    change: ResultsChange,
) -> Result<Arc<State>, Error> {
    let action = match &change {
        ResultsChange::Keep(request) => format!("keep {}", request.paths.join(", ")),
        ResultsChange::Withdraw(paths) => format!("remove {}", paths.join(", ")),
        ResultsChange::Share { guest, .. } => format!("share with {guest}"),
        ResultsChange::Unshare(guest) => format!("unshare with {guest}"),
        ResultsChange::Release
        | ResultsChange::ReleaseInputs
        | ResultsChange::RemoveCheckpoints
        | ResultsChange::SetTitle(_)
        | ResultsChange::Edit
        | ResultsChange::EditTask(_)
        | ResultsChange::Read(_)
        | ResultsChange::Trim(_) => format!("job {job}"),
    };
    let change = ChangeResults {
        user: owner.clone(),
        job,
        change,
    };
    caller
        .acting_for(owner, &action)
        .apply_and_read(Command::ChangeResults(change.into()))
        .await
}

/// Fails if a new file would change what is kept, or is to be kept, of a finished job.
pub(super) async fn check_replacement(caller: &Caller, file: &FileRef) -> Result<(), Error> {
    let path = &file.path;
    let results = &caller.service.results;
    if results.is_kept(file.attempt, path).await {
        return Err(Error::conflict(
            format!(
                "{path} is kept as job {} has left it",
                file.attempt.task.job
            ),
            "use another path, or goctl keep --remove",
        ));
    }
    let checked = results.check_links_to(file).await;
    checked.map_err(|refusal| refused(refusal, file))
}

pub(super) fn refused(refusal: Refusal, file: &FileRef) -> Error {
    let path = &file.path;
    let job = file.attempt.task.job;
    let of_copy = "see `goctl keep`; to go on all the same, add --lose-results \
                   (`lose_results=true` in the API)";
    let (detail, hint) = match refusal {
        Refusal::Kept => (
            format!("{path} of job {job} is kept, so it would stay readable, also for guests"),
            "to delete it, first use `goctl keep --remove JOB`, and afterwards keep what its node \
             still has; to free only the node, add --node-only (`node_only=true` in the API)",
        ),
        Refusal::OnVolume => (
            format!(
                "{path} of job {job} is on a volume, so it would stay readable, also for guests"
            ),
            "delete its folder on that volume, or end the access with `goctl share --remove`; to \
             free only the node, add --node-only (`node_only=true` in the API)",
        ),
        Refusal::Uncopied => (format!("{path} is yet to be copied from its node"), of_copy),
        Refusal::BeingCopied => (
            format!("{path} is yet to be copied from its node, which has begun"),
            "wait until `goctl keep` shows that the copy has ended",
        ),
        Refusal::Taken(consumer) => (
            format!("job {consumer} has not finished, and takes {path} of job {job}"),
            WAIT_FOR_CONSUMER,
        ),
        Refusal::Inherited(heir) => (
            format!("job {heir} has inherited {path} of job {job}, and would lose it"),
            "to go on all the same, add --lose-results (`lose_results=true` in the API)",
        ),
        Refusal::Unverified(reason) => (
            format!("its node may have the only intact {path}: {reason}"),
            of_copy,
        ),
        Refusal::Linked(link) => (
            format!("{path} is kept through the link {link:.200}"),
            "give that up first with `goctl keep --remove JOB PATH`",
        ),
        Refusal::PartlyKept => (
            format!("{path} is kept, and the folders above it would then lack files that are kept"),
            "to delete it, first use `goctl keep --remove JOB PATH`; to free only the node, keep \
             all the rest with `goctl keep JOB .`, and then add --node-only",
        ),
    };
    Error::conflict(detail, hint)
}

pub(super) fn whole_job(id: JobRef) -> Result<JobId, Error> {
    match id.task {
        Some(_) => Err(Error::invalid(
            "id",
            "a job is kept as a whole",
            "name the job without a task",
        )),
        None => Ok(id.job),
    }
}

fn not_kept(job: JobId) -> Error {
    Error::not_found(format!("kept job {job}")).with_hint("`goctl keep` lists yours")
}

fn list(state: &State, user: &UserName, jobs: impl Iterator<Item = JobId>) -> KeptList {
    KeptList {
        items: jobs
            .filter_map(|job| Some(kept_status::to_api(state, job, state.kept_job(job)?)))
            .collect(),
        usage_bytes: state.kept_usage(user).0,
        quota_bytes: state.keep_quota().0,
    }
}
