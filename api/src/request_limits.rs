//! Concurrency limits of HTTP requests: how many may be in progress, and how large their bodies.
//!
//! A request is first authenticated from its headers. It then counts against its user, or without a
//! token against its address. Administrators are not affected by the load of other clients. Probes
//! take no permit.

use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::body::{Body, HttpBody, to_bytes};
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use tokio::time::{Instant, timeout_at};

use crate::admission::Admission;
use crate::admission::connections::Connection;
use crate::admission::pool::{Client, Permit, hold_until_sent, run_to_completion};
use crate::limits::{
    self, BODY_BYTES_PER_SECOND_MIN, BODY_TIMEOUT, LARGE_BODY_BYTES, PASSWORD_REQUEST_BYTES_MAX,
    REQUEST_KIB_MIN,
};
use crate::peer::client;
use crate::request_id::with_current_id;
use crate::service::caller::Caller;
use crate::service::error::{Code, Error};

/// The permit for the body of a request, held until the response.
#[derive(Clone, Debug, Default)]
pub(crate) struct BodyPermit(Arc<Mutex<Option<Permit>>>);

impl Admission {
    /// Counts a response against its user until it is sent or dropped.
    async fn until_sent(
        &self,
        client: &Client,
        reads: bool,
        response: Response,
    ) -> Result<Response, Error> {
        let bytes = response.body().size_hint().exact().unwrap_or(0);
        let kib = usize::try_from(bytes / 1024).unwrap_or(usize::MAX);
        if kib < limits::COUNTED_RESPONSE_KIB_MIN {
            return Ok(response);
        }
        let permit = match self.response_kib.acquire(client, kib) {
            Ok(permit) => permit,
            Err(error) if reads => return Err(error),
            // The client must learn the result of a change.
            Err(_) => return Ok(response),
        };
        let (parts, body) = response.into_parts();
        let bytes = to_bytes(body, usize::MAX).await;
        let bytes = bytes.map_err(|error| Error::internal(error.to_string()))?;
        let body = Body::from(hold_until_sent(bytes, permit));
        Ok(Response::from_parts(parts, body))
    }
}

impl BodyPermit {
    /// Stores the permit of a body. Waits if the user has too many large bodies in progress.
    pub(crate) async fn keep(&self, permit: Permit, large: bool) {
        let permit = if large {
            permit.activate(1).await
        } else {
            permit
        };
        let mut slot = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        *slot = Some(permit);
    }
}

/// Middleware of authenticated requests that respond immediately.
pub(crate) async fn short(
    caller: Caller,
    mut request: Request,
    next: Next,
) -> Result<Response, Error> {
    let limits = &caller.service.admission;
    let is_read = is_read(request.method());
    let pool = if is_read {
        &limits.short_reads
    } else {
        &limits.short_changes
    };
    let permit = caller.permit(pool)?.activate(1).await;
    let body = BodyPermit::default();
    request.extensions_mut().insert(body.clone());
    let handler = with_current_id(next.run(request));
    let response = run_to_completion((permit, body), handler).await?;
    limits.until_sent(&caller.client(), is_read, response).await
}

/// Middleware of authenticated requests that wait or stream. The service takes their permits.
pub(crate) async fn long_running(
    caller: Caller,
    request: Request,
    next: Next,
) -> Result<Response, Error> {
    let limits = &caller.service.admission;
    let is_read = is_read(request.method());
    let response = next.run(request).await;
    limits.until_sent(&caller.client(), is_read, response).await
}

/// Middleware of authenticated requests that counts their connection against the user. If the user
/// has too many, the connection is closed after the response.
pub(crate) async fn count_user(request: Request, next: Next) -> Response {
    let extensions = request.extensions();
    if let Some(connection) = extensions.get::<Connection>()
        && let Some(caller) = extensions.get::<Caller>()
        && let Err(error) = connection.set_user(|pool| caller.permit(pool))
    {
        return ([(header::CONNECTION, "close")], error).into_response();
    }
    next.run(request).await
}

fn is_read(method: &Method) -> bool {
    matches!(*method, Method::GET | Method::HEAD)
}

/// Middleware of login requests: reads the whole body first. Until then, the request only counts
/// against its connection, so that slow requests do not use up the limits of their address.
pub(crate) async fn read_first(request: Request, next: Next) -> Result<Response, Error> {
    let (parts, body) = request.into_parts();
    let connection = parts.extensions.get::<Connection>();
    let slot = connection.map(Connection::acquire_unfinished).transpose()?;
    let body = read_body(&parts, body, PASSWORD_REQUEST_BYTES_MAX, None).await?;
    drop(slot);
    Ok(next.run(Request::from_parts(parts, Body::from(body))).await)
}

/// The announced size of a body.
pub(crate) fn content_length(headers: &HeaderMap) -> Option<u64> {
    let text = headers.get(header::CONTENT_LENGTH)?.to_str().ok()?;
    text.parse().ok()
}

/// Reads a request body, with limits for size and time, and optionally for the client's total.
pub(crate) async fn read_body(
    parts: &Parts,
    body: Body,
    limit: usize,
    limits: Option<&Admission>,
) -> Result<Bytes, Error> {
    let hint = "split the request, or put data into a volume or the image";
    let too_large = || Error::too_large("the body", limit, hint);
    if content_length(&parts.headers).is_some_and(|bytes| bytes > limit as u64) {
        return Err(too_large());
    }
    let client = client(&parts.extensions);
    let permit = limits.map(|limits| limits.request_kib.acquire(&client, REQUEST_KIB_MIN));
    let mut permit = permit.transpose()?;
    let bytes = collect(body, limit, permit.as_mut()).await?;
    let bytes = bytes.ok_or_else(too_large)?;
    if let (Some(permit), Some(body_permit)) = (permit, parts.extensions.get::<BodyPermit>()) {
        body_permit
            .keep(permit, bytes.len() >= LARGE_BODY_BYTES)
            .await;
    }
    Ok(bytes)
}

/// The buffer of a body has room for at most this many times the bytes that have arrived.
const RESERVED_FACTOR_MAX: usize = 8;

/// Collects a body. Returns `None` if it is larger than `limit`. Permits are taken for the bytes
/// that have arrived, not for the announced length, so that an announcement alone does not block
/// others. The timeout grows with the bytes received.
async fn collect(
    body: Body,
    limit: usize,
    mut permit: Option<&mut Permit>,
) -> Result<Option<Bytes>, Error> {
    let announced = axum::body::HttpBody::size_hint(&body).lower();
    let announced = usize::try_from(announced).unwrap_or(limit).min(limit);
    let mut received = BytesMut::new();
    let mut chunks = body.into_data_stream();
    let started_at = Instant::now();
    loop {
        let extra_time =
            Duration::from_millis((received.len() * 1000 / BODY_BYTES_PER_SECOND_MIN) as u64);
        let next = timeout_at(started_at + BODY_TIMEOUT + extra_time, chunks.next()).await;
        let Some(chunk) = next.map_err(|_elapsed| request_timeout(received.len()))? else {
            return Ok(Some(received.freeze()));
        };
        let chunk = chunk.map_err(|error| {
            let detail = format!("the request body was interrupted: {error}");
            Error::unreadable(detail, "send the whole body")
        })?;
        let length = received.len() + chunk.len();
        if length > limit {
            return Ok(None);
        }
        if let Some(permit) = &mut permit {
            let more = (length / 1024 + 1).saturating_sub(permit.count());
            if more > 0 {
                permit.grow(more)?;
            }
        }
        // Each step of growth copies the bytes so far. An announcement alone reserves nothing.
        if length >= announced / RESERVED_FACTOR_MAX {
            received.reserve(announced.saturating_sub(received.len()));
        }
        received.extend_from_slice(&chunk);
    }
}

fn request_timeout(received: usize) -> Error {
    let first = BODY_TIMEOUT.as_secs();
    let rate = BODY_BYTES_PER_SECOND_MIN >> 10;
    let detail = format!(
        "received only {received} bytes of the body in time: {first} s, and 1 s per {rate} KiB"
    );
    Error::new(Code::RequestTimeout, detail, "send it without pauses")
}
