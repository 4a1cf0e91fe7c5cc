//! Resource usage of running tasks, and of an attempt over time.

use api_types::jobs::top::{Top, TopQuery};
use api_types::jobs::usage_series::{SeriesQuery, UsagePoint, UsageSeries};
use axum::Json;
use axum::body::Body;
use axum::http::header;
use axum::response::IntoResponse;
use bytes::Bytes;

use crate::front_end::extract::{JobIdPath, Query};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Show the resource usage of an attempt over time.
///
/// The node keeps the series beside the logs, for every attempt that ran for 30 seconds or longer.
/// It has at most 240 points: the longer the attempt, the longer their intervals. `items` is empty
/// if the node has no series.
#[utoipa::path(
    get, path = "/jobs/{id}/usage/series", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)"), SeriesQuery),
    responses((status = 200, body = UsageSeries)),
)]
pub(crate) async fn usage_series(
    caller: Caller,
    JobIdPath(id): JobIdPath,
    Query(query): Query<SeriesQuery>,
) -> Result<Json<UsageSeries>, Error> {
    Ok(Json(caller.usage_series(id, query).await?))
}

/// Stream the resource usage of a running job.
///
/// The response is a stream of server-sent events, one per second; the data of each is a
/// [`UsagePoint`] in JSON. It ends with the attempt, and is empty if no attempt is running.
#[utoipa::path(
    get, path = "/jobs/{id}/usage/stream", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)")),
    responses((status = 200, body = UsagePoint, content_type = "text/event-stream")),
)]
pub(crate) async fn follow_usage(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<impl IntoResponse, Error> {
    let events = caller.follow_usage(id, event).await?;
    let body = events.map_or_else(Body::empty, Body::from_stream);
    Ok(([(header::CONTENT_TYPE, "text/event-stream")], body))
}

fn event(point: &UsagePoint) -> Bytes {
    let data = serde_json::to_string(point).unwrap_or_default();
    format!("event: usage\ndata: {data}\n\n").into()
}

/// Show the tasks on nodes with their current usage, and the load of nodes and queues.
///
/// One request reads the usage of at most 5000 tasks on at most 128 nodes; `partial` says if there
/// are more. The state of the responding head may be slightly stale.
#[utoipa::path(
    get, path = "/top", tag = "cluster", params(TopQuery),
    responses((status = 200, body = Top)),
)]
pub(crate) async fn show_top(
    caller: Caller,
    Query(query): Query<TopQuery>,
) -> Result<Json<Top>, Error> {
    Ok(Json(caller.top(query).await?))
}
