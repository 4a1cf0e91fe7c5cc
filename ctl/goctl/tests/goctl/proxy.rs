//! A layer in front of the real API. It shows each request to the test, which chooses a fault.

use std::collections::BTreeMap;
use std::future::pending;
use std::sync::mpsc::Sender;

use axum::Router;
use axum::body::{Body, Bytes, to_bytes};
use axum::extract::{Query, Request};
use axum::http::header::{CONTENT_LENGTH, RETRY_AFTER};
use axum::http::{HeaderMap, StatusCode};
use axum::response::{IntoResponse, Response};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use serde_json::Value;
use tokio::sync::oneshot;
use tower::ServiceExt;

/// A request of `goctl`.
#[derive(Debug)]
pub(crate) struct SentRequest {
    /// The index of the head that received the request.
    pub(crate) head: usize,
    /// Method and path, without the prefix of the API and the query: `GET /jobs`.
    pub(crate) route: String,
    pub(crate) query: BTreeMap<String, String>,
    pub(crate) headers: HeaderMap,
    pub(crate) body: Bytes,
}

/// What happens to a request or its response.
pub(crate) enum Fault {
    None,
    /// The connection closes before the API receives the request.
    DropRequest,
    /// The connection closes after the API has handled the request.
    DropResponse,
    /// The API never receives the request, and the connection stays open.
    Hang,
    /// The request hangs, and the user presses Ctrl-C.
    Interrupt,
    /// The connection closes after this text of the response.
    CutAfter(&'static str),
    /// The body of the response never ends.
    Stall,
    /// The API returns at most this many items.
    PageSize(u32),
    /// A long poll ends at once.
    PollTimeout,
    /// The response has these seconds in `Retry-After`.
    RetryAfter(u32),
    /// The JSON of the response is changed.
    Alter(Box<dyn FnOnce(&mut Value) + Send>),
    /// The future runs after the API has opened a stream, and before the stream is read.
    AfterOpening(BoxFuture<'static, ()>),
    /// The request has another method.
    Method(axum::http::Method),
    /// A server that is not a head responds.
    Foreign(StatusCode, Vec<u8>),
}

/// What the test learns while `goctl` runs.
pub(crate) enum Event {
    Request(Box<SentRequest>, oneshot::Sender<Fault>),
    Exited(std::process::Output),
}

impl SentRequest {
    pub(crate) fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }
}

impl Fault {
    pub(crate) fn alter(change: impl FnOnce(&mut Value) + Send + 'static) -> Fault {
        Fault::Alter(Box::new(change))
    }

    pub(crate) fn only_if(self, condition: bool) -> Fault {
        if condition { self } else { Fault::None }
    }
}

/// Wraps the API as the head with this index.
pub(crate) fn router(api: Router, head: usize, events: Sender<Event>) -> Router {
    Router::new().fallback(move |request: Request| async move {
        let (parts, body) = request.into_parts();
        let body = to_bytes(body, usize::MAX).await.unwrap();
        let path = parts.uri.path().trim_start_matches(api_types::PREFIX);
        let sent = SentRequest {
            head,
            route: format!("{} {path}", parts.method),
            query: Query::try_from_uri(&parts.uri).unwrap().0,
            headers: parts.headers.clone(),
            body: body.clone(),
        };
        let (reply, fault) = oneshot::channel();
        events.send(Event::Request(Box::new(sent), reply)).unwrap();
        let fault = fault.await.unwrap_or(Fault::DropRequest);
        forward(api, Request::from_parts(parts, body.into()), fault).await
    })
}

async fn forward(api: Router, mut request: Request, fault: Fault) -> Response {
    match fault {
        Fault::DropRequest => close_connection(),
        Fault::Hang | Fault::Interrupt => pending().await,
        Fault::Foreign(status, body) => return (status, body).into_response(),
        Fault::PageSize(items) => set_parameter(&mut request, "limit", items),
        Fault::PollTimeout => set_parameter(&mut request, "timeout", 0),
        Fault::Method(ref method) => *request.method_mut() = method.clone(),
        _ => {}
    }
    let (mut parts, mut body) = api.oneshot(request).await.unwrap().into_parts();
    match fault {
        Fault::DropResponse => close_connection(),
        Fault::CutAfter(text) => body = cut_after(body, text).await,
        Fault::RetryAfter(seconds) => drop(parts.headers.insert(RETRY_AFTER, seconds.into())),
        Fault::AfterOpening(action) => action.await,
        Fault::Stall => {
            parts.headers.remove(CONTENT_LENGTH);
            body = Body::from_stream(body.into_data_stream().chain(stream::pending()));
        }
        Fault::Alter(change) => {
            let bytes = to_bytes(body, usize::MAX).await.unwrap();
            let mut value = serde_json::from_slice(&bytes).unwrap();
            change(&mut value);
            parts.headers.remove(CONTENT_LENGTH);
            body = value.to_string().into();
        }
        _ => {}
    }
    Response::from_parts(parts, body)
}

/// Ends the task that owns the connection, without the message of a panic.
fn close_connection() -> ! {
    std::panic::resume_unwind(Box::new(()))
}

fn set_parameter(request: &mut Request, name: &str, value: u32) {
    let pairs = request.uri().query().unwrap_or_default().split('&');
    let others: Vec<&str> = pairs.filter(|pair| !pair.starts_with(name)).collect();
    let path = request.uri().path();
    let uri = format!("{path}?{name}={value}&{}", others.join("&"));
    *request.uri_mut() = uri.parse().unwrap();
}

async fn cut_after(body: Body, end: &str) -> Body {
    let mut chunks = body.into_data_stream();
    let mut text = String::new();
    while !text.contains(end) {
        text.push_str(str::from_utf8(&chunks.next().await.unwrap().unwrap()).unwrap());
    }
    text.truncate(text.find(end).unwrap() + end.len());
    let error = async {
        // The server flushes the text only when the body is not ready.
        tokio::task::yield_now().await;
        Err("connection lost")
    };
    Body::from_stream(stream::iter([Ok(text)]).chain(stream::once(error)))
}
