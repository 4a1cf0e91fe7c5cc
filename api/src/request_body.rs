//! Reads request bodies, with limits for their size and time.

use std::time::Duration;

use axum::body::Body;
use axum::extract::Request;
use axum::http::request::Parts;
use axum::http::{HeaderMap, header};
use axum::middleware::Next;
use axum::response::Response;
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use tokio::time::{Instant, timeout_at};

use crate::connections::Connection;
use crate::limits::{
    BODY_BYTES_PER_SECOND_MIN, BODY_TIMEOUT, LARGE_BODY_BYTES, PASSWORD_REQUEST_BYTES_MAX,
    REQUEST_KIB_MIN,
};
use crate::peer::client;
use crate::request_limits::{BodyPermit, RequestLimits};
use crate::service::error::{Code, Error};
use crate::service::pool::Permit;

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
    limits: Option<&RequestLimits>,
) -> Result<Bytes, Error> {
    let hint = "split the request, or put data into a volume or the image";
    let too_large = || Error::too_large("the body", limit, hint);
    if content_length(&parts.headers).is_some_and(|bytes| bytes > limit as u64) {
        return Err(too_large());
    }
    let client = client(&parts.extensions);
    let permit = limits.map(|limits| limits.request_kib(&client, REQUEST_KIB_MIN));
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

/// Collects a body. Returns `None` if it is larger than `limit`. Permits are taken for the bytes
/// that have arrived, not for the announced length, so that an announcement alone does not block
/// others. The timeout grows with the bytes received.
async fn collect(
    body: Body,
    limit: usize,
    mut permit: Option<&mut Permit>,
) -> Result<Option<Bytes>, Error> {
    let (mut received, mut chunks) = (BytesMut::new(), body.into_data_stream());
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
        received.extend_from_slice(&chunk);
    }
}

fn request_timeout(received: usize) -> Error {
    let (first, rate) = (BODY_TIMEOUT.as_secs(), BODY_BYTES_PER_SECOND_MIN >> 10);
    let detail = format!(
        "received only {received} bytes of the body in time: {first} s, and 1 s per {rate} KiB"
    );
    Error::new(Code::RequestTimeout, detail, "send it without pauses")
}
