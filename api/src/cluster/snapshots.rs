//! Backups of the cluster.

use api_types::cluster::snapshot::{SnapshotRequest, parse_passphrase};
use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use model::command::Command;
use model::users::{Role, Scope};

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
    caller.require(Scope::Admin, Role::Admin)?;
    let hint = "generate one: openssl rand -base64 32";
    let passphrase = parse_passphrase(&request.passphrase);
    let passphrase = passphrase.map_err(|reason| Error::invalid("passphrase", reason, hint))?;
    // No key leaves the head before its audit event is committed. After that entry, this head
    // also has every change that was acknowledged before the request.
    caller.apply_and_read(Command::AuthorizeBackup).await?;
    let backend = caller.service.backend();
    let content = backend.save_snapshot(passphrase.into()).await?;
    let headers = [(header::CONTENT_TYPE, "application/octet-stream")];
    Ok((headers, Body::from_stream(content)).into_response())
}
