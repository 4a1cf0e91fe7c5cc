//! The web UI: HTML that a head renders from the responses of its own REST API.
//!
//! It calls the API in the same process, with the token of the session cookie. So it has the
//! permissions, limits and audit log of the API, and no state of its own.
//!
//! A request passes [`security`], [`session`] and [`budget`], then its handler in [`pages`].
//! The handler returns a [`page::Page`], which [`layout`] completes.

mod api;
mod assets;
mod budget;
mod error;
mod form;
mod layout;
mod limits;
mod live;
mod page;
mod pages;
mod security;
mod session;
mod settings;
mod ui;

use axum::Router;
use axum::extract::{Request, State};
use axum::middleware::from_fn;
use axum::response::{IntoResponse, Response};
use axum::routing::get;
use tower::ServiceExt;
use tower_http::catch_panic::CatchPanicLayer;
use tower_http::compression::{CompressionLayer, CompressionLevel};

use crate::api::Api;
use crate::error::Error;

/// Prefixes of the paths of the REST API, the original's API and GA4GH TES. Clients of the original
/// add a slash if the URL of the server ends in one.
const API_PREFIXES: [&str; 4] = ["/api/", "//api/", "/ga4gh/", "/v1/"];
/// Further paths of the API.
const UNVERSIONED_API_PATHS: [&str; 3] = ["/metrics", "/readyz", "/livez"];

/// Adds the web UI to the routes of the REST API. Pass it to [`::api::serve`], which provides
/// the limits of its memory.
pub fn router(api: Router) -> Router {
    let private = pages::private_routes()
        .route("/live", get(live::follow))
        .route_layer(from_fn(security::require_session));
    // Only pages are compressed. Downloads keep their length and their ranges.
    let compression = CompressionLayer::new()
        .quality(CompressionLevel::Precise(limits::GZIP_LEVEL))
        .compress_when(|_, _, headers: &_, _: &_| page::is_html(headers));
    let pages = private
        .merge(pages::public_routes())
        .fallback(not_found)
        .layer(from_fn(layout::render))
        .layer(compression)
        .layer(from_fn(budget::limit))
        .layer(from_fn(session::identify))
        .route("/assets/{version}/{name}", get(assets::serve))
        .layer(from_fn(security::protect))
        .layer(CatchPanicLayer::new());
    Router::new().fallback(dispatch).with_state((api, pages))
}

/// Passes a request to the API or to the pages, before a router adds its match to the request.
async fn dispatch(State((api, pages)): State<(Router, Router)>, mut request: Request) -> Response {
    let path = request.uri().path();
    let has_prefix = API_PREFIXES.iter().any(|prefix| path.starts_with(prefix));
    if has_prefix || UNVERSIONED_API_PATHS.contains(&path) {
        return api.oneshot(request).await.into_response();
    }
    let client = Api::new(api, request.extensions().clone());
    request.extensions_mut().insert(client);
    pages.oneshot(request).await.into_response()
}

async fn not_found() -> Error {
    Error::not_found("there is no page at this address")
}
