//! User accounts, passwords and quotas.

use api_types::projects::{Quota, QuotaStatus};
use api_types::query::PageQuery;
use api_types::users::{PasswordRequest, User, UserList, UserRequest};
use axum::http::StatusCode;

use crate::front_end::extract::{Json, PathName, Query};
use crate::service::Stored;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// List the user accounts, ordered by name. For administrators.
#[utoipa::path(
    get, path = "/users", tag = "users", params(PageQuery),
    responses((status = 200, body = UserList)),
)]
pub(crate) async fn list_users(
    caller: Caller,
    Query(query): Query<PageQuery>,
) -> Result<axum::Json<UserList>, Error> {
    Ok(axum::Json(caller.list_users(query)?))
}

/// Show a user account. Administrators can see all accounts, other users only their own.
#[utoipa::path(
    get, path = "/users/{name}", tag = "users",
    params(("name" = String, Path, description = "User name")),
    responses((status = 200, body = User)),
)]
pub(crate) async fn show_user(
    caller: Caller,
    PathName(name): PathName,
) -> Result<axum::Json<User>, Error> {
    Ok(axum::Json(caller.show_user(&name)?))
}

/// Create or update a user account. For administrators.
///
/// A new account has no password until one is set. Disabling an account revokes its tokens.
#[utoipa::path(
    put, path = "/users/{name}", tag = "users",
    params(("name" = String, Path, description = "User name")),
    request_body = UserRequest,
    responses((status = 200, body = User), (status = 201, body = User)),
)]
pub(crate) async fn put_user(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<UserRequest>,
) -> Result<Stored<User>, Error> {
    caller.put_user(name, request).await
}

/// Set a password. Users need their current one; administrators can set that of any user.
///
/// Revokes all tokens of the user except the one of this request.
#[utoipa::path(
    put, path = "/users/{name}/password", tag = "users",
    params(("name" = String, Path, description = "User name")),
    request_body = PasswordRequest,
    responses((status = 204)),
)]
pub(crate) async fn set_password(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<PasswordRequest>,
) -> Result<StatusCode, Error> {
    caller.set_password(name, request).await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Show the quota and usage of a user. Operators can see those of all users, others only their own.
#[utoipa::path(
    get, path = "/users/{name}/quota", tag = "users",
    params(("name" = String, Path, description = "User name")),
    responses((status = 200, body = QuotaStatus)),
)]
pub(crate) async fn user_quota(
    caller: Caller,
    PathName(name): PathName,
) -> Result<axum::Json<QuotaStatus>, Error> {
    Ok(axum::Json(caller.user_quota(&name)?))
}

/// Set the quota of a user, which replaces the cluster default. For administrators.
#[utoipa::path(
    put, path = "/users/{name}/quota", tag = "users",
    params(("name" = String, Path, description = "User name")),
    request_body = Quota,
    responses((status = 200, body = QuotaStatus)),
)]
pub(crate) async fn put_quota(
    caller: Caller,
    PathName(name): PathName,
    Json(request): Json<Quota>,
) -> Result<axum::Json<QuotaStatus>, Error> {
    Ok(axum::Json(caller.put_quota(name, request).await?))
}

/// Remove the quota of a user, so that the cluster default applies. For administrators.
#[utoipa::path(
    delete, path = "/users/{name}/quota", tag = "users",
    params(("name" = String, Path, description = "User name")),
    responses((status = 200, body = QuotaStatus)),
)]
pub(crate) async fn remove_quota(
    caller: Caller,
    PathName(name): PathName,
) -> Result<axum::Json<QuotaStatus>, Error> {
    Ok(axum::Json(caller.remove_quota(name).await?))
}

/// Reset the core-hours, GiB-hours and fair share usage of a user. For administrators.
#[utoipa::path(
    delete, path = "/users/{name}/quota/usage", tag = "users",
    params(("name" = String, Path, description = "User name")),
    responses((status = 204)),
)]
pub(crate) async fn reset_user_usage(
    caller: Caller,
    PathName(name): PathName,
) -> Result<StatusCode, Error> {
    caller.reset_user_usage(name).await?;
    Ok(StatusCode::NO_CONTENT)
}
