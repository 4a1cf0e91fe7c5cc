//! Login, logout, and the current user.

use api_types::problem::{MEDIA_TYPE, Problem};
use api_types::users::login::{LoginCode, LoginRequest, LoginResponse, WhoAmI};
use axum::extract::State;
use axum::http::StatusCode;

use crate::front_end::extract::Json;
use crate::limits::PASSWORD_REQUEST_BYTES_MAX;
use crate::service::Service;
use crate::service::caller::{Caller, RequestInfo};
use crate::service::error::Error;

/// Log in with a password and create a bearer token.
///
/// If the password must be changed, the request needs a new one in `new_password`.
#[utoipa::path(
    post, path = "/login", tag = "login", request_body = LoginRequest,
    responses(
        (status = 200, body = LoginResponse),
        (status = 401, body = Problem, content_type = MEDIA_TYPE,
            description = "Wrong user name or password"),
        (status = 403, body = Problem, content_type = MEDIA_TYPE,
            description = "The password must be changed, or the account is disabled"),
        (status = 429, body = Problem, content_type = MEDIA_TYPE,
            description = "Too many failed logins; retry after the time in `Retry-After`"),
    ),
)]
pub(crate) async fn log_in(
    State(service): State<Service>,
    info: RequestInfo,
    Json(request): Json<LoginRequest, PASSWORD_REQUEST_BYTES_MAX>,
) -> Result<axum::Json<LoginResponse>, Error> {
    Ok(axum::Json(service.log_in(info, request).await?))
}

/// Create a one-time code that logs the caller in elsewhere, such as in a browser.
#[utoipa::path(
    post, path = "/login-codes", tag = "login", responses((status = 201, body = LoginCode)),
)]
pub(crate) async fn create_login_code(
    caller: Caller,
) -> Result<(StatusCode, axum::Json<LoginCode>), Error> {
    let code = caller.create_login_code().await?;
    Ok((StatusCode::CREATED, axum::Json(code)))
}

/// Log in with a one-time code and create a bearer token.
///
/// The token has the scopes of the one that created the code, and does not expire after it.
#[utoipa::path(
    post, path = "/login:code", tag = "login", request_body = LoginCode,
    responses(
        (status = 200, body = LoginResponse),
        (status = 401, body = Problem, content_type = MEDIA_TYPE,
            description = "The code is invalid, has expired, or has been used"),
    ),
)]
pub(crate) async fn log_in_with_code(
    State(service): State<Service>,
    info: RequestInfo,
    Json(request): Json<LoginCode, PASSWORD_REQUEST_BYTES_MAX>,
) -> Result<axum::Json<LoginResponse>, Error> {
    Ok(axum::Json(service.log_in_with_code(info, &request).await?))
}

/// Revoke the token of this request.
#[utoipa::path(post, path = "/logout", tag = "login", responses((status = 204)))]
pub(crate) async fn log_out(caller: Caller) -> Result<StatusCode, Error> {
    caller.log_out().await?;
    Ok(StatusCode::NO_CONTENT)
}

/// Show the user and the token of this request.
#[utoipa::path(get, path = "/whoami", tag = "login", responses((status = 200, body = WhoAmI)))]
pub(crate) async fn who_am_i(caller: Caller) -> Result<axum::Json<WhoAmI>, Error> {
    Ok(axum::Json(caller.who_am_i()?))
}
