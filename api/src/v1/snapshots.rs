//! Backups of the cluster.

use api_types::cluster::snapshot::SnapshotRequest;
use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};

use crate::front_end::extract::Json;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Take a backup of the cluster, and download it. For administrators.
///
/// It has the state, the history and the keys of the cluster, encrypted with the passphrase. Any
/// head with a quorum takes it, one at a time. A complete file ends with its SHA-256.
#[utoipa::path(
    post, path = "/snapshots", tag = "raft", request_body = SnapshotRequest,
    responses((status = 200, body = Vec<u8>, content_type = "application/octet-stream")),
)]
pub(crate) async fn save_snapshot(
    caller: Caller,
    Json(request): Json<SnapshotRequest>,
) -> Result<Response, Error> {
    let content = caller.save_snapshot(&request).await?;
    let headers = [(header::CONTENT_TYPE, "application/octet-stream")];
    Ok((headers, Body::from_stream(content)).into_response())
}
