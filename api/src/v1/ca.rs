//! The certificate authority (CA): its status, its rotation, and the lifetime of certificates.

use api_types::cluster::ca::{CaRequest, CaStatus};

use crate::front_end::extract::Json;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Show the CA of the cluster and the certificates of its nodes. For operators.
#[utoipa::path(get, path = "/ca", tag = "ca", responses((status = 200, body = CaStatus)))]
pub(crate) async fn show_ca(caller: Caller) -> Result<axum::Json<CaStatus>, Error> {
    Ok(axum::Json(caller.show_ca()?))
}

/// Set the lifetime of node certificates. For administrators.
///
/// Connected nodes renew their certificates at once.
#[utoipa::path(
    put, path = "/ca", tag = "ca", request_body = CaRequest,
    responses((status = 200, body = CaStatus)),
)]
pub(crate) async fn put_ca(
    caller: Caller,
    Json(request): Json<CaRequest>,
) -> Result<axum::Json<CaStatus>, Error> {
    Ok(axum::Json(caller.put_ca(request).await?))
}

/// Begin to replace the CA. For administrators.
///
/// The old CA is distrusted once all nodes that are not down have a certificate of the new one.
/// `GET /ca` shows the progress.
#[utoipa::path(post, path = "/ca/rotate", tag = "ca", responses((status = 200, body = CaStatus)))]
pub(crate) async fn rotate_ca(caller: Caller) -> Result<axum::Json<CaStatus>, Error> {
    Ok(axum::Json(caller.rotate_ca().await?))
}

/// Distrust the old CA now, without waiting for the remaining nodes. For administrators.
#[utoipa::path(post, path = "/ca/finish", tag = "ca", responses((status = 200, body = CaStatus)))]
pub(crate) async fn finish_ca_rotation(caller: Caller) -> Result<axum::Json<CaStatus>, Error> {
    Ok(axum::Json(caller.finish_ca_rotation().await?))
}
