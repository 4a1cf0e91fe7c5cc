//! Assigns request IDs, adds common headers, and logs requests.
//!
//! Headers, queries and bodies are not logged, because they can contain secrets.

use std::any::Any;
use std::time::Instant;

use api_types::header::REQUEST_ID;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderName, HeaderValue, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::credentials::random_hex;
use crate::limits::PATH_CHARS_MAX;
use crate::request_id::{ACTIVITY, CURRENT, RequestId};
use crate::service::caller::Caller;
use crate::service::error::Error;

/// Maximum length of a request ID chosen by the client.
const ID_BYTES_MAX: usize = 64;

/// Middleware around the whole router.
pub(crate) async fn log_request(mut request: Request, next: Next) -> Response {
    let started = Instant::now();
    let id = RequestId(client_request_id(request.headers()).unwrap_or_else(random_hex));
    let method = request.method().clone();
    let path: String = crate::peer::logged_path(request.uri())
        .chars()
        .take(PATH_CHARS_MAX)
        .collect();
    request.extensions_mut().insert(id.clone());
    let mut response = CURRENT.scope(Some(id.0.clone()), next.run(request)).await;
    add_headers(response.headers_mut(), &id.0);
    let status = response.status().as_u16();
    let request_id = id.0.as_str();
    let ms = u64::try_from(started.elapsed().as_millis()).unwrap_or(u64::MAX);
    let user = response.extensions().get::<Caller>();
    let user = user.map(|caller| tracing::field::display(caller.name().clone()));
    if response.status().is_server_error() {
        tracing::warn!(target: ACTIVITY, %method, path, status, ms, user, request_id, "request");
    } else if user.is_some() && !method.is_safe() {
        tracing::info!(target: ACTIVITY, %method, path, status, ms, user, request_id, "request");
    } else {
        tracing::debug!(%method, path, status, ms, user, request_id, "request");
    }
    response
}

/// Converts a panic in a handler to a response.
#[allow(clippy::needless_pass_by_value, reason = "the layer's signature")]
pub(crate) fn on_panic(cause: Box<dyn Any + Send + 'static>) -> Response {
    let text = cause.downcast_ref::<String>().map(String::as_str);
    let text = text
        .or_else(|| cause.downcast_ref::<&str>().copied())
        .unwrap_or("no text");
    tracing::error!(panic = text, "a handler panicked");
    Error::internal("internal server error").into_response()
}

fn client_request_id(headers: &HeaderMap) -> Option<String> {
    let text = headers.get(REQUEST_ID)?.to_str().ok()?;
    let is_allowed = |b: u8| b.is_ascii_alphanumeric() || b == b'-' || b == b'_';
    let is_valid = !text.is_empty() && text.len() <= ID_BYTES_MAX && text.bytes().all(is_allowed);
    is_valid.then(|| text.into())
}

/// Adds the headers that all responses have.
fn add_headers(headers: &mut HeaderMap, id: &str) {
    if let Ok(value) = HeaderValue::from_str(id) {
        headers.insert(HeaderName::from_static("x-request-id"), value);
    }
    headers.insert(
        HeaderName::from_static("godocker-release"),
        HeaderValue::from_static(env!("CARGO_PKG_VERSION")),
    );
    headers
        .entry(header::CACHE_CONTROL)
        .or_insert(HeaderValue::from_static("no-store"));
    headers.insert(
        header::X_CONTENT_TYPE_OPTIONS,
        HeaderValue::from_static("nosniff"),
    );
}
