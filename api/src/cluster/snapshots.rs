//! Backups of the cluster.

use api_types::cluster::snapshot::{SnapshotRequest, parse_passphrase};
use axum::body::Body;
use axum::http::header;
use axum::response::{IntoResponse, Response};
use model::command::Command;
use model::users::{Role, Scope};

use crate::backend::BackendError;
use crate::front_end::extract::Json;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// Take a backup of the cluster, and download it. For administrators.
///
/// It has the state, the history and the keys of the cluster, encrypted with the passphrase. Any
/// head with a quorum takes it, one at a time. A complete file ends with its SHA-256. The status is
/// 409 if the backup would lack uploads that are not marked as lost, unless the request allows
/// that.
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
    let allow_incomplete = request.allow_incomplete.unwrap_or(false);
    let content = backend.save_snapshot(passphrase.into(), allow_incomplete);
    let content = content.await.map_err(|error| match error {
        BackendError::Rejected(gap) => {
            let hint = "start the heads that are down, or set `allow_incomplete` to save the rest";
            Error::conflict(gap, hint)
        }
        // An administrator may see the cause.
        BackendError::Failed(cause) => {
            tracing::error!(cause, "cannot take a backup");
            Error::new(Code::Storage, cause, "correct that, or use another head")
        }
        other => other.into(),
    })?;
    let headers = [(header::CONTENT_TYPE, "application/octet-stream")];
    Ok((headers, Body::from_stream(content)).into_response())
}
