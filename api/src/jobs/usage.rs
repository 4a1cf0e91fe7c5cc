//! The resource usage of an attempt over time, from its node.

use api_types::jobs::LiveUsage;
use api_types::jobs::usage_series::{self as api, SeriesQuery, UsageSeries};
use axum::body::Body;
use axum::http::header;
use axum::response::IntoResponse;
use bytes::Bytes;
use futures_util::TryStreamExt;
use model::jobs::usage_series::UsagePoint;
use model::users::{Role, Scope};
use model::{JobRef, Millis};

use super::view::usage_to_api;
use crate::backend::samples::AttemptLocation;
use crate::convert::{self, cpu};
use crate::files::stream::{JobStream, from_node};
use crate::front_end::extract::{JobIdPath, Json, Query};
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
    caller.require(Scope::Read, Role::User)?;
    let _permit = caller.stream_permit()?;
    let Some((at, _)) = find_started(&caller, id, query.attempt).await? else {
        return Ok(Json(UsageSeries::default()));
    };
    let _node_permit = caller.node_permit(at.node)?;
    let attempt = at.attempt;
    let points = from_node(caller.service.backend().samples().series(at)).await?;
    Ok(Json(UsageSeries {
        attempt: Some(attempt.to_string()),
        items: points.iter().map(point).collect(),
    }))
}

/// Stream the resource usage of a running job.
///
/// The response is a stream of server-sent events, one per second; the data of each is a
/// [`UsagePoint`] in JSON. It ends with the attempt, and is empty if no attempt is running.
#[utoipa::path(
    get, path = "/jobs/{id}/usage/stream", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)")),
    responses((status = 200, body = api::UsagePoint, content_type = "text/event-stream")),
)]
pub(crate) async fn follow_usage(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<impl IntoResponse, Error> {
    let events = usage_events(&caller, id).await?;
    let body = events.map_or_else(Body::empty, Body::from_stream);
    Ok(([(header::CONTENT_TYPE, "text/event-stream")], body))
}

/// Show the resources that a job uses now, or used in its last attempt.
#[utoipa::path(
    get, path = "/jobs/{id}/usage", tag = "jobs",
    params(("id" = String, Path, description = "Job (`42`) or task (`42_7`)")),
    responses((status = 200, body = LiveUsage)),
)]
pub(crate) async fn job_usage(
    caller: Caller,
    JobIdPath(id): JobIdPath,
) -> Result<Json<LiveUsage>, Error> {
    caller.require(Scope::Read, Role::User)?;
    let _permit = caller.stream_permit()?;
    let snapshot = caller.service.linearizable_snapshot().await?;
    let record = caller.find_job(&snapshot, id).await?;
    let job = record.to_api(&snapshot.data, caller.service.now());
    let mut response = LiveUsage {
        job: id.job.0,
        attempt: job.attempt,
        node: job.node,
        time: convert::time(caller.service.now()),
        live: false,
        usage: job.usage,
    };
    if let Some(attempt) = record.attempt(None)?
        && attempt.started
        && !attempt.finished
    {
        let _node_permit = caller.node_permit(attempt.node)?;
        let usage =
            caller
                .service
                .backend()
                .usage(attempt.id, attempt.node, record.owner().clone());
        let usage = from_node(usage).await?;
        response.live = usage.is_some();
        response.usage = usage.as_ref().map(usage_to_api);
    }
    Ok(Json(response))
}

/// Streams the samples of the running attempt as server-sent events. `None` if none runs.
async fn usage_events(caller: &Caller, id: JobRef) -> Result<Option<JobStream>, Error> {
    caller.require(Scope::Read, Role::User)?;
    let permit = caller.stream_permit()?;
    let Some((at, false)) = find_started(caller, id, None).await? else {
        return Ok(None);
    };
    let permits = (permit, caller.node_permit(at.node)?);
    let samples = caller.service.backend().samples();
    let points = from_node(samples.follow(at, caller.name().clone())).await?;
    let content = Box::pin(points.map_ok(move |it| event(&point(&it))));
    Ok(Some(JobStream::new(
        content,
        caller.clone(),
        id.job,
        permits,
    )))
}

/// Finds an attempt that has started, and whether it has finished.
async fn find_started(
    caller: &Caller,
    id: JobRef,
    number: Option<u32>,
) -> Result<Option<(AttemptLocation, bool)>, Error> {
    let snapshot = caller.service.linearizable_snapshot().await?;
    let record = caller.find_job(&snapshot, id).await?;
    let attempt = record.attempt(number)?.filter(|it| it.started);
    Ok(attempt.map(|info| {
        let location = AttemptLocation {
            attempt: info.id,
            node: info.node,
            owner: record.owner().clone(),
        };
        (location, info.finished)
    }))
}

/// Converts a point to its REST form.
pub(crate) fn point(point: &UsagePoint) -> api::UsagePoint {
    let seconds = |time: Millis| time.0 as f64 / 1_000.0;
    let permille = |time: Millis| time.0.saturating_mul(1_000) / point.length.0.max(1);
    api::UsagePoint {
        offset_seconds: seconds(point.end),
        interval_seconds: seconds(point.length),
        cpu: cpu(point.cpu()),
        cpu_peak: cpu(point.cpu_peak),
        memory_bytes: point.memory.0,
        memory_peak_bytes: point.memory_peak.0,
        processes: point.processes,
        io_read_bytes: point.io_read.0,
        io_written_bytes: point.io_written.0,
        network_received_bytes: point.network.map(|it| it.received.0),
        network_sent_bytes: point.network.map(|it| it.sent.0),
        gpu_percent: point.gpu.map(|it| permille(it.busy) as f64 / 10.0),
        gpu_peak_percent: point.gpu.map(|it| it.percent_peak),
        gpu_memory_bytes: point.gpu.map(|it| it.memory_peak.0),
    }
}

fn event(point: &api::UsagePoint) -> Bytes {
    let data = serde_json::to_string(point).unwrap_or_default();
    format!("event: usage\ndata: {data}\n\n").into()
}
