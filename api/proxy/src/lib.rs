//! A reverse proxy for HTTP and WebSockets between a browser and an app. Heads and `goctl` use it.
//!
//! The caller decides who gets in, and opens the connections. This package keeps other origins out
//! of the app, and the credentials of the cluster away from it.

mod early_response;
mod headers;
mod upstream;

use std::sync::Arc;

use bytes::Bytes;
use http_body_util::combinators::UnsyncBoxBody;
use http_body_util::{BodyExt, Full};
use hyper::header::{self, HeaderValue};
use hyper::{Response, StatusCode};

pub use headers::{COOKIE, authority, cookie_pairs, cookies, is_foreign, is_navigation};
pub use upstream::{Error, Upstream};

/// The path at which a browser exchanges the query for a cookie. It never reaches the app.
pub const ENTER_PATH: &str = "/.godocker/enter";

/// The body of requests and responses.
pub type Body = UnsyncBoxBody<Bytes, BoxError>;

type BoxError = Box<dyn std::error::Error + Send + Sync>;

/// A response of the proxy itself, as plain text.
pub fn message(status: StatusCode, text: &str) -> Response<Body> {
    let mut response = Response::new(boxed(Full::from(format!("{text}\n"))));
    *response.status_mut() = status;
    for (name, value) in [
        (header::CONTENT_TYPE, "text/plain; charset=utf-8"),
        (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
        (header::CACHE_CONTROL, "no-store"),
        (header::REFERRER_POLICY, "no-referrer"),
    ] {
        response
            .headers_mut()
            .insert(name, HeaderValue::from_static(value));
    }
    response
}

/// The response to a request for which [`is_foreign`] holds.
pub fn refusal() -> Response<Body> {
    message(
        StatusCode::FORBIDDEN,
        "An app accepts requests only from its own pages.",
    )
}

/// Sends the browser on. `cookie` is `NAME=VALUE`, with optional attributes.
pub fn redirect(location: &str, cookie: Option<&str>) -> Response<Body> {
    let mut response = message(StatusCode::SEE_OTHER, "");
    let cookie = cookie.map(|cookie| format!("{cookie}; Path=/; HttpOnly; SameSite=Lax"));
    for (name, value) in [
        (header::LOCATION, Some(location)),
        (header::SET_COOKIE, cookie.as_deref()),
    ] {
        if let Some(Ok(value)) = value.map(HeaderValue::from_str) {
            response.headers_mut().insert(name, value);
        }
    }
    response
}

/// Keeps `guard` until the last byte of a body is dropped, which the server may do long after it
/// has read the body.
pub fn with_guard(body: Body, guard: impl Send + Sync + 'static) -> Body {
    struct Guarded<G> {
        data: Bytes,
        _guard: Arc<G>,
    }
    impl<G> AsRef<[u8]> for Guarded<G> {
        fn as_ref(&self) -> &[u8] {
            &self.data
        }
    }
    let guard = Arc::new(guard);
    boxed(body.map_frame(move |frame| {
        frame.map_data(|data| {
            Bytes::from_owner(Guarded {
                data,
                _guard: guard.clone(),
            })
        })
    }))
}

fn boxed(
    body: impl hyper::body::Body<Data = Bytes, Error: Into<BoxError>> + Send + 'static,
) -> Body {
    body.map_err(Into::into).boxed_unsync()
}
