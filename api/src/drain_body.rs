//! Reads and discards the rest of rejected request bodies (lingering close).
//!
//! If the server closes a connection while the client still sends, the client sees a connection
//! reset instead of the response. So the rest of a rejected body is discarded before the response
//! is sent, up to [`DRAIN_BYTES_MAX`] and [`DRAIN_TIMEOUT`].

use std::pin::Pin;
use std::sync::{Arc, Mutex, PoisonError};
use std::task::{Context, Poll};

use axum::body::{Body, Bytes, HttpBody};
use axum::extract::Request;
use axum::http::{StatusCode, header};
use axum::middleware::Next;
use axum::response::Response;
use http_body::{Frame, SizeHint};
use tokio::time::timeout;

use crate::admission::connections::Connection;
use crate::limits::{DRAIN_BYTES_MAX, DRAIN_TIMEOUT};

/// Middleware that delays error responses until the request body was received.
pub(crate) async fn drain_rejected_body(request: Request, next: Next) -> Response {
    // With `Expect: 100-continue`, the client has not started to send the body.
    if request.headers().contains_key(header::EXPECT) {
        return next.run(request).await;
    }
    let connection = request.extensions().get::<Connection>().cloned();
    let unread = Unread::default();
    let track = |body| {
        Body::new(TrackedBody {
            body: Some(body),
            unread: unread.clone(),
        })
    };
    let response = next.run(request.map(track)).await;
    let body = unread.lock().unwrap_or_else(PoisonError::into_inner).take();
    let status = response.status();
    let is_error = status.is_client_error() || status.is_server_error();
    // After a timeout of the body, there is no point in waiting again.
    if let Some(body) = body
        && is_error
        && status != StatusCode::REQUEST_TIMEOUT
        // Limited per connection.
        && let Ok(_slot) = connection.as_ref().map(Connection::acquire_unfinished).transpose()
    {
        // The response is sent in any case.
        let _ = timeout(DRAIN_TIMEOUT, discard(body)).await;
    }
    response
}

async fn discard(mut body: Body) {
    let mut remaining = DRAIN_BYTES_MAX;
    loop {
        let frame = std::future::poll_fn(|cx| Pin::new(&mut body).poll_frame(cx)).await;
        let Some(Ok(frame)) = frame else { return };
        let bytes = frame.data_ref().map_or(0, Bytes::len);
        match remaining.checked_sub(bytes) {
            Some(rest) => remaining = rest,
            None => return,
        }
    }
}

/// The rest of a body that was not read to its end.
type Unread = Arc<Mutex<Option<Body>>>;

/// A body that stores its rest in `unread` when it is dropped.
struct TrackedBody {
    body: Option<Body>,
    unread: Unread,
}

impl HttpBody for TrackedBody {
    type Data = Bytes;
    type Error = axum::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, axum::Error>>> {
        let Some(body) = &mut self.body else {
            return Poll::Ready(None);
        };
        let polled = Pin::new(body).poll_frame(cx);
        if let Poll::Ready(None | Some(Err(_))) = polled {
            self.body = None;
        }
        polled
    }

    fn is_end_stream(&self) -> bool {
        self.body.as_ref().is_none_or(HttpBody::is_end_stream)
    }

    fn size_hint(&self) -> SizeHint {
        let body = self.body.as_ref().map(HttpBody::size_hint);
        body.unwrap_or_else(|| SizeHint::with_exact(0))
    }
}

impl Drop for TrackedBody {
    fn drop(&mut self) {
        let rest = self.body.take().filter(|body| !body.is_end_stream());
        *self.unread.lock().unwrap_or_else(PoisonError::into_inner) = rest;
    }
}
