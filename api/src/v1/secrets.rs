//! Secrets of users and projects. Values are encrypted before they are proposed, and never
//! returned.

use api_types::users::secret::{Secret, SecretList, SecretRequest};
use axum::http::StatusCode;

use crate::front_end::extract::{Json, PathName, PathNames};
use crate::service::Stored;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the caller's secrets, and those of projects that the caller may charge jobs to.
///
/// The response contains no values.
#[utoipa::path(
    get, path = "/secrets", tag = "secrets", responses((status = 200, body = SecretList)),
)]
pub(crate) async fn list_secrets(caller: Caller) -> Result<axum::Json<SecretList>, Error> {
    Ok(axum::Json(caller.list_secrets()?))
}

/// Create or update a secret of the caller.
///
/// New attempts use the new value; running attempts keep the old one.
#[utoipa::path(
    put, path = "/secrets/{name}", tag = "secrets",
    params(("name" = String, Path, description = "Secret name")),
    request_body = SecretRequest,
    responses((status = 200, body = Secret), (status = 201, body = Secret)),
)]
pub(crate) async fn put_secret(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<SecretRequest>,
) -> Result<Stored<Secret>, Error> {
    caller.put_secret(name, request).await
}

/// Delete a secret of the caller. Attempts that need it will fail to start.
#[utoipa::path(
    delete, path = "/secrets/{name}", tag = "secrets",
    params(("name" = String, Path, description = "Secret name")),
    responses((status = 204)),
)]
pub(crate) async fn remove_secret(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    caller.remove_secret(name).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Create or update a secret of a project. For managers of the project.
#[utoipa::path(
    put, path = "/projects/{name}/secrets/{secret}", tag = "secrets",
    params(
        ("name" = String, Path, description = "Project name"),
        ("secret" = String, Path, description = "Secret name"),
    ),
    request_body = SecretRequest,
    responses((status = 200, body = Secret), (status = 201, body = Secret)),
)]
pub(crate) async fn put_project_secret(
    caller: Caller,
    PathNames(project, name): PathNames,
    Json(request): Json<SecretRequest>,
) -> Result<Stored<Secret>, Error> {
    caller.put_project_secret(project, name, request).await
}

/// Delete a secret of a project. For managers of the project.
#[utoipa::path(
    delete, path = "/projects/{name}/secrets/{secret}", tag = "secrets",
    params(
        ("name" = String, Path, description = "Project name"),
        ("secret" = String, Path, description = "Secret name"),
    ),
    responses((status = 204)),
)]
pub(crate) async fn remove_project_secret(
    caller: Caller,
    PathNames(project, name): PathNames,
) -> Result<StatusCode, Error> {
    caller.remove_project_secret(project, name).await?;
    Ok(StatusCode::NO_CONTENT)
}
