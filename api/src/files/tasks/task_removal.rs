//! Removes a path from the directories of many tasks.

use std::time::{Duration, Instant};

use api_types::files::record::{TaskRemoval, TaskRemovalQuery};
use api_types::files::storage::FileRemovalQuery;
use axum::response::Response;
use model::JobRef;
use model::users::{Role, Scope};

use crate::files::changes::record_response;
use crate::front_end::extract::{JobIdPath, Query};
use crate::jobs::record::JobRecord;
use crate::jobs::tasks::{Selection, Tasks};
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// A request ends after the task that exceeds one of these.
const PAGE_TIME_MAX: Duration = Duration::from_secs(2);
const FAILURES_MAX: usize = 100;

/// Remove a file or directory of many finished tasks, in all their attempts.
///
/// Each task is treated as by `DELETE /jobs/{id}/files/content`. Repeat the request with `cursor`
/// until the response has no `next_cursor`.
#[utoipa::path(
    delete, path = "/jobs/{id}/tasks/files", tag = "files",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)"), TaskRemovalQuery),
    responses((status = 200, body = TaskRemoval)),
)]
pub(crate) async fn remove_task_files(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<TaskRemovalQuery>,
) -> Response {
    let event = caller.start_event(&query.path);
    let result = Box::pin(remove_page(&caller, id, &query)).await;
    record_response(event, result.map(axum::Json))
}

async fn remove_page(
    caller: &Caller,
    id: JobRef,
    query: &TaskRemovalQuery,
) -> Result<TaskRemoval, Error> {
    caller.require(Scope::Jobs, Role::User)?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    let selection = Selection {
        indices: query.tasks.as_deref(),
        states: None,
        first: query.cursor.unwrap_or(0),
    };
    let mut tasks = Tasks::select(caller, &snapshot, id, selection).await?;
    caller.require_owner_of_files(&tasks.record, id)?;
    let deadline = Instant::now() + PAGE_TIME_MAX;
    let mut page = TaskRemoval::default();
    let mut has_progress = false;
    while let Some(index) = tasks.advance().await? {
        if has_progress && (Instant::now() > deadline || page.failures.len() >= FAILURES_MAX) {
            page.next_cursor = Some(index);
            break;
        }
        has_progress = true;
        let task = JobRef {
            job: id.job,
            task: tasks.record.array().map(|_| index),
        };
        match remove_in_task(caller, &tasks.record, task, query).await {
            Ok(true) => page.removed += 1,
            Ok(false) => page.absent += 1,
            Err(error) => {
                let failure = format!("{task}: {}; {}", error.detail, error.hint);
                page.failures.push(failure);
            }
        }
    }
    Ok(page)
}

/// Returns false if no attempt has the path.
async fn remove_in_task(
    caller: &Caller,
    record: &JobRecord<'_>,
    task: JobRef,
    query: &TaskRemovalQuery,
) -> Result<bool, Error> {
    if !record.is_finished() {
        let hint = "repeat the command when it has, or name only this task";
        return Err(Error::conflict("it has not finished", hint));
    }
    let last = record.attempt(None)?.map_or(0, |last| last.id.number);
    let mut has_removed = false;
    for number in (1..=last).rev() {
        // The record of a task with very many attempts omits some.
        if !matches!(record.attempt(Some(number)), Ok(Some(attempt)) if attempt.started) {
            continue;
        }
        let query = FileRemovalQuery {
            path: query.path.clone(),
            attempt: Some(number),
            node_only: query.node_only,
            lose_results: query.lose_results,
        };
        match Box::pin(caller.remove_file(task, query)).await {
            Ok(()) => has_removed = true,
            Err(error) if matches!(error.code, Code::FileNotFound | Code::NotFound) => {}
            Err(error) => return Err(error),
        }
    }
    Ok(has_removed)
}
