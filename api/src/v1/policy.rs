//! The cluster-wide policy.

use api_types::cluster::policy::Policy;
use api_types::scheduling::license::LicenseList;

use crate::front_end::extract::Json;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Show the cluster policy. In access lists, users only see themselves and their own projects.
#[utoipa::path(
    get, path = "/policy", tag = "policy", responses((status = 200, body = Policy)),
)]
pub(crate) async fn show_policy(caller: Caller) -> Result<axum::Json<Policy>, Error> {
    Ok(axum::Json(caller.show_policy()?))
}

/// Update the cluster policy. For administrators.
#[utoipa::path(
    put, path = "/policy", tag = "policy", request_body = Policy,
    responses((status = 200, body = Policy)),
)]
pub(crate) async fn put_policy(
    caller: Caller,
    Json(request): Json<Policy>,
) -> Result<axum::Json<Policy>, Error> {
    Ok(axum::Json(caller.put_policy(request).await?))
}

/// List the licenses of the cluster, and how many are in use.
#[utoipa::path(
    get, path = "/licenses", tag = "policy", responses((status = 200, body = LicenseList)),
)]
pub(crate) async fn list_licenses(caller: Caller) -> Result<axum::Json<LicenseList>, Error> {
    Ok(axum::Json(caller.list_licenses()?))
}
