//! Queues: list, show, configure and remove them.

use api_types::projects::{Queue, QueueList, QueueRequest};
use axum::http::StatusCode;

use crate::front_end::extract::{Json, PathName};
use crate::service::Stored;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the queues that the caller may submit jobs to. Operators see all queues.
#[utoipa::path(
    get, path = "/queues", tag = "queues", responses((status = 200, body = QueueList)),
)]
pub(crate) async fn list_queues(caller: Caller) -> Result<axum::Json<QueueList>, Error> {
    Ok(axum::Json(caller.list_queues()?))
}

/// Show a queue.
#[utoipa::path(
    get, path = "/queues/{name}", tag = "queues",
    params(("name" = String, Path, description = "Queue name")),
    responses((status = 200, body = Queue)),
)]
pub(crate) async fn show_queue(
    caller: Caller,
    PathName(name): PathName,
) -> Result<axum::Json<Queue>, Error> {
    Ok(axum::Json(caller.show_queue(&name)?))
}

/// Create or update a queue. For administrators.
///
/// Jobs that are already in the queue keep the limits they were submitted with.
#[utoipa::path(
    put, path = "/queues/{name}", tag = "queues",
    params(("name" = String, Path, description = "Queue name")),
    request_body = QueueRequest,
    responses((status = 200, body = Queue), (status = 201, body = Queue)),
)]
pub(crate) async fn put_queue(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<QueueRequest>,
) -> Result<Stored<Queue>, Error> {
    caller.put_queue(name, request).await
}

/// Delete a queue that has no active jobs. Resets the queue `default` instead. For administrators.
#[utoipa::path(
    delete, path = "/queues/{name}", tag = "queues",
    params(("name" = String, Path, description = "Queue name")),
    responses((status = 204)),
)]
pub(crate) async fn remove_queue(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    caller.remove_queue(name).await?;
    Ok(StatusCode::NO_CONTENT)
}
