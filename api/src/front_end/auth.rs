//! Authentication with the `Authorization` header.

use axum::extract::{FromRequestParts, Request, State};
use axum::http::request::Parts;
use axum::http::{HeaderMap, header};
use axum::middleware::Next;
use axum::response::Response;
use base64::prelude::{BASE64_STANDARD, Engine};

use crate::peer;
use crate::peer::JobPeer;
use crate::service::Service;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Middleware of all routes that need a token. Rejects requests without a valid one, even if the
/// handler does not extract the [`Caller`].
pub(crate) async fn bearer(
    State(service): State<Service>,
    request: Request,
    next: Next,
) -> Result<Response, Error> {
    let token = bearer_token(request.headers()).map(str::to_owned);
    authenticate(&service, token, request, next).await
}

/// Like [`bearer`], but the token may also be the password of Basic authentication.
pub(super) async fn bearer_or_basic(
    State(service): State<Service>,
    request: Request,
    next: Next,
) -> Result<Response, Error> {
    let token = token_of(request.headers());
    authenticate(&service, token, request, next).await
}

/// A job acts as itself, whatever token it has found.
async fn authenticate(
    service: &Service,
    token: Result<String, Error>,
    request: Request,
    next: Next,
) -> Result<Response, Error> {
    let info = peer::request_info(request.method(), request.uri(), request.extensions());
    let caller = match request.extensions().get::<JobPeer>() {
        Some(job) => service.job_caller(job.attempt, info).await?,
        None => service.authenticate(&token?, info).await?,
    };
    Ok(run_as(caller, request, next).await)
}

async fn run_as(mut caller: Caller, mut request: Request, next: Next) -> Response {
    let revision = request.headers().get(api_types::header::REVISION);
    caller.revision = revision
        .and_then(|value| value.to_str().ok()?.parse().ok())
        .unwrap_or(1);
    request.extensions_mut().insert(caller.clone());
    let mut response = next.run(request).await;
    response.extensions_mut().insert(caller);
    response
}

impl<S: Sync> FromRequestParts<S> for Caller {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self, Error> {
        // Set by `run_as`. Routes without that middleware have no caller.
        let caller = parts.extensions.get::<Caller>().cloned();
        caller.ok_or_else(|| Error::unauthenticated("the bearer token is missing"))
    }
}

/// The bearer token, or the password of Basic authentication.
pub(crate) fn token_of(headers: &HeaderMap) -> Result<String, Error> {
    basic_password(headers).map_or_else(|| bearer_token(headers).map(str::to_owned), Ok)
}

fn basic_password(headers: &HeaderMap) -> Option<String> {
    let text = headers.get(header::AUTHORIZATION)?.to_str().ok()?;
    let (scheme, encoded) = text.split_once(' ')?;
    let encoded = scheme.eq_ignore_ascii_case("basic").then_some(encoded)?;
    let decoded = String::from_utf8(BASE64_STANDARD.decode(encoded.trim()).ok()?).ok()?;
    Some(decoded.split_once(':')?.1.to_owned())
}

fn bearer_token(headers: &HeaderMap) -> Result<&str, Error> {
    let Some(value) = headers.get(header::AUTHORIZATION) else {
        return Err(Error::unauthenticated("the bearer token is missing"));
    };
    let text = value.to_str().unwrap_or_default();
    let (scheme, token) = text.split_once(' ').unwrap_or_default();
    if !scheme.eq_ignore_ascii_case("bearer") {
        let detail = "the Authorization header must be `Bearer TOKEN`";
        return Err(Error::unauthenticated(detail));
    }
    Ok(token.trim())
}
