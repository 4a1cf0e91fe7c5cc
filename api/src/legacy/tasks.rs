//! Submits, shows, lists and changes jobs.

use api_types::jobs::JobState;
use api_types::jobs::request::{BatchCancelRequest, CancelRequest, CancelResult};
use api_types::jobs::update::{ControlRequest, UpdateRequest, UpdateResponse, UpdateResult};
use api_types::query::JobQuery;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use model::JobRef;
use model::command::ControlAction;
use serde::Deserialize;
use serde_json::json;

use super::request::{self, Document, TaskUser, Text};
use super::{LIST_MAX, Reply, document, job_ref, message, retry};
use crate::credentials::random_hex;
use crate::front_end::extract::{Json, PathName, PathNames, Query};
use crate::limits::{PAGE_MAX, SPEC_BYTES_MAX};
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// A list ends when it has this size.
const LIST_BYTES_MAX: usize = 8 << 20;
/// Maximum number of jobs that a list skips.
const SKIPPED_MAX: usize = 50_000;
/// Maximum number of pages of jobs that one request reads.
const PAGES_MAX: usize = 100;

#[derive(Deserialize)]
pub(super) struct Filter {
    project: Option<String>,
    tag: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Change {
    name: String,
    value: Text,
}

pub(super) async fn submit(
    mut caller: Caller,
    Json(document): Json<Document, SPEC_BYTES_MAX>,
) -> Reply {
    let (request, user) = request::job_request(document)?;
    let owner = user.id.as_deref().unwrap_or(&caller.name().0);
    let owner = caller.job_owner(owner).await?;
    check_ids(&user, &owner)?;
    if owner.name != *caller.name() {
        caller.request.text += &format!(" for {}", owner.name);
    }
    let key = random_hex();
    let submit = || caller.submit_job_for(&owner.name, Some(key.clone()), request.clone());
    match retry(submit).await {
        // Scripts match this text.
        Ok(submitted) => Ok(axum::Json(json!({"msg": "Task added", "id": submitted.id}))),
        // The client prints the reason only with status 400.
        Err(error) if error.code == Code::Forbidden => {
            Err(Error::unreadable(&error.detail, error.hint.clone()))
        }
        Err(error) => Err(error),
    }
}

/// A job runs with the Unix IDs of its owner's account.
fn check_ids(user: &TaskUser, owner: &model::users::User) -> Result<(), Error> {
    let ids = owner.ids.as_ref();
    for (field, requested, own) in [
        ("user.uid", user.uid, ids.map(|ids| ids.uid)),
        ("user.gid", user.gid, ids.map(|ids| ids.gid)),
    ] {
        if requested.is_some() && requested != own {
            let message = format!("differs from that of the account {}", owner.name);
            let hint = "omit it, or ask an administrator to change the account";
            return Err(Error::invalid(field, message, hint));
        }
    }
    Ok(())
}

pub(super) async fn show(caller: Caller, PathName(id): PathName) -> Reply {
    let volumes = caller.list_volumes()?.items;
    let task = caller.read_job(job_ref(&id)?, |job, spec| {
        document::task(job, spec, &volumes)
    });
    Ok(axum::Json(task.await?))
}

pub(super) async fn show_status(caller: Caller, PathName(id): PathName) -> Reply {
    let status = caller.read_job(job_ref(&id)?, |job, _| document::status(job));
    let status = status.await?;
    Ok(axum::Json(json!({"status": status})))
}

pub(super) async fn list_active(
    caller: Caller,
    Query(filter): Query<Filter>,
) -> Result<Response, Error> {
    list(&caller, query(filter, false), 0, LIST_MAX).await
}

pub(super) async fn list_all_active(
    caller: Caller,
    Query(filter): Query<Filter>,
) -> Result<Response, Error> {
    list(&caller, query(filter, true), 0, LIST_MAX).await
}

pub(super) async fn list_over(
    caller: Caller,
    range: PathNames,
    Query(filter): Query<Filter>,
) -> Result<Response, Error> {
    list_finished(&caller, query(filter, false), range).await
}

pub(super) async fn list_all_over(
    caller: Caller,
    range: PathNames,
    Query(filter): Query<Filter>,
) -> Result<Response, Error> {
    list_finished(&caller, query(filter, true), range).await
}

fn query(filter: Filter, all_users: bool) -> JobQuery {
    JobQuery {
        project: filter.project,
        tag: filter.tag,
        all_users: all_users.then_some(true),
        limit: Some(PAGE_MAX),
        ..JobQuery::default()
    }
}

async fn list_finished(
    caller: &Caller,
    mut query: JobQuery,
    PathNames(skip, limit): PathNames,
) -> Result<Response, Error> {
    let skip = skip.parse().ok().filter(|skip| *skip <= SKIPPED_MAX);
    let (Some(skip), Ok(limit)) = (skip, limit.parse::<usize>()) else {
        let message = format!("skip and limit must be numbers, and skip at most {SKIPPED_MAX}");
        let hint = "use `goctl ps --all --until TIME` for older jobs";
        return Err(Error::invalid("path", message, hint));
    };
    let states = JobState::ALL.into_iter().filter(|it| it.is_finished());
    query.state = Some(states.map(JobState::as_str).collect::<Vec<_>>().join(","));
    // The limit 0 means all.
    let limit = Some(limit).filter(|limit| (1..LIST_MAX).contains(limit));
    list(caller, query, skip, limit.unwrap_or(LIST_MAX)).await
}

async fn list(
    caller: &Caller,
    mut query: JobQuery,
    skip: usize,
    limit: usize,
) -> Result<Response, Error> {
    let mut body = String::from("[");
    let mut count = 0;
    let end = skip + limit;
    for _ in 0..PAGES_MAX {
        query.limit = Some(u32::try_from(end - count).map_or(PAGE_MAX, |it| it.min(PAGE_MAX)));
        let visited = caller.visit_jobs(&query, |job, spec| {
            if count >= skip && body.len() < LIST_BYTES_MAX {
                body.push_str(if count > skip { "," } else { "" });
                body.push_str(&document::summary(job, spec).to_string());
            }
            count += 1;
        });
        query.cursor = visited.await?;
        if query.cursor.is_none() || count >= end || body.len() >= LIST_BYTES_MAX {
            break;
        }
    }
    body.push(']');
    Ok(([(header::CONTENT_TYPE, "application/json")], body).into_response())
}

pub(super) async fn kill(caller: Caller, PathName(id): PathName) -> Reply {
    let id = job_ref(&id)?;
    retry(|| caller.cancel_job(id, CancelRequest::default())).await?;
    Ok(message("kill requested"))
}

pub(super) async fn kill_all(
    caller: Caller,
    PathName(login): PathName,
    Query(filter): Query<Filter>,
) -> Reply {
    let mut query = query(filter, false);
    query.user = Some(login);
    for _ in 0..PAGES_MAX {
        let mut request = BatchCancelRequest::default();
        let visited = caller.visit_jobs(&query, |job, _| request.ids.push(job.id));
        query.cursor = visited.await?;
        if !request.ids.is_empty() {
            let cancelled = retry(|| caller.cancel_jobs(request.clone())).await?;
            let mut results = cancelled.items.iter().map(|item| item.result);
            if results.any(|result| result == CancelResult::NotFound) {
                let hint = "ask the owner, a manager of the project or an operator";
                return Err(Error::forbidden("you may not kill some of the jobs", hint));
            }
        }
        if query.cursor.is_none() {
            return Ok(message("kill requested"));
        }
    }
    let detail = "there are too many jobs: only the newest were killed";
    Err(Error::conflict(detail, "repeat the request"))
}

pub(super) async fn suspend(caller: Caller, PathName(id): PathName) -> Reply {
    control(&caller, job_ref(&id)?, ControlAction::Suspend).await?;
    Ok(message("suspend requested"))
}

pub(super) async fn resume(caller: Caller, PathName(id): PathName) -> Reply {
    control(&caller, job_ref(&id)?, ControlAction::Resume).await?;
    Ok(message("resume requested"))
}

async fn control(caller: &Caller, id: JobRef, action: ControlAction) -> Result<(), Error> {
    let request = ControlRequest {
        ids: vec![id.job.0],
        tasks: id.task.map(|index| index.to_string()),
    };
    check_updated(retry(|| caller.control_jobs(action, request.clone())).await?)
}

pub(super) async fn update(
    caller: Caller,
    PathName(id): PathName,
    Json(change): Json<Change>,
) -> Reply {
    let id = job_ref(&id)?;
    if change.name != "maxlifespan" || id.task.is_some() {
        let message = "only `maxlifespan` of a job or a whole array can be changed";
        return Err(Error::invalid("name", message, "see `goctl update --help`"));
    }
    let seconds = request::seconds(&change.value.trimmed().unwrap_or_default())?;
    let request = UpdateRequest {
        ids: vec![id.job.0],
        time_limit_seconds: Some(seconds),
        ..UpdateRequest::default()
    };
    check_updated(retry(|| caller.update_jobs(request.clone())).await?)?;
    Ok(message("Task updated"))
}

fn check_updated(response: UpdateResponse) -> Result<(), Error> {
    let mut items = response.items.into_iter();
    match items.find(|item| item.result != UpdateResult::Updated) {
        None => Ok(()),
        Some(item) if item.result == UpdateResult::NotFound => {
            Err(Error::not_found(format!("active job {}", item.id)))
        }
        Some(item) => {
            let not_running = || format!("job {} is not running", item.id);
            let detail = item.message.unwrap_or_else(not_running);
            Err(Error::conflict(detail, "see `goctl show`"))
        }
    }
}
