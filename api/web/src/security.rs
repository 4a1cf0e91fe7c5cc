//! Protection against cross-site request forgery (CSRF), the content security policy, and the
//! login that private pages require.
//!
//! Browsers name the origin of each request, and pages cannot forge that. So a change is accepted
//! only from a page of this head, and forms need no token.

use api_types::problem::code;
use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::api::with_query;
use crate::error::{Error, Result};
use crate::form::Redirect;
use crate::session::Session;

/// No inline scripts or styles, and nothing from other hosts.
const POLICY: &str = "default-src 'self'; img-src 'self' data:; object-src 'none'; \
    frame-ancestors 'none'; base-uri 'none'; form-action 'self'";

/// [`POLICY`], but with inline styles, which xterm.js needs.
pub(crate) const POLICY_WITH_INLINE_STYLES: &str = "default-src 'self'; \
    style-src 'self' 'unsafe-inline'; img-src 'self' data:; object-src 'none'; \
    frame-ancestors 'none'; base-uri 'none'; form-action 'self'";

/// Middleware of all routes of the web UI.
pub(crate) async fn protect(request: Request, next: Next) -> Response {
    let is_read = matches!(*request.method(), Method::GET | Method::HEAD)
        && !request.headers().contains_key(header::UPGRADE);
    if !is_read && !is_same_origin(&request) {
        let text = "Changes are accepted only from pages of this cluster. \
            Programs use the REST API at /api/v1.\n";
        return (StatusCode::FORBIDDEN, text).into_response();
    }
    let mut response = next.run(request).await;
    for (name, value) in [
        ("content-security-policy", POLICY),
        ("cache-control", "no-store"),
        ("x-content-type-options", "nosniff"),
        ("referrer-policy", "same-origin"),
        ("cross-origin-opener-policy", "same-origin"),
        ("cross-origin-resource-policy", "same-origin"),
    ] {
        let entry = response.headers_mut().entry(name);
        entry.or_insert(HeaderValue::from_static(value));
    }
    response
}

/// False if a page of another origin has embedded or fetched the address.
pub(crate) fn is_visit(headers: &HeaderMap) -> bool {
    text(headers, "sec-fetch-site").is_none_or(|site| site == "same-origin")
        || text(headers, "sec-fetch-dest") == Some("document")
}

/// Another port of the same host is another origin: a job may listen there.
fn is_same_origin(request: &Request) -> bool {
    let headers = request.headers();
    if let Some(site) = text(headers, "sec-fetch-site") {
        return site == "same-origin";
    }
    let authority = request.uri().authority().map(|name| name.as_str());
    let origin = text(headers, "origin").and_then(|origin| origin.strip_prefix("https://"));
    origin.is_some() && origin == authority.or(text(headers, "host"))
}

fn text<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    headers.get(name)?.to_str().ok()
}

/// Middleware of the routes that need a session. Without one, it redirects to the login page.
pub(crate) async fn require_session(mut request: Request, next: Next) -> Result<Response> {
    if let Some(error) = request.extensions_mut().remove::<Error>() {
        return Err(error);
    }
    if request.extensions().get::<Session>().is_some() {
        return Ok(next.run(request).await);
    }
    if request.method() != Method::GET {
        // A redirect would lose what the user has typed.
        let detail = "your session has ended";
        let error = Error::new(StatusCode::UNAUTHORIZED, code::UNAUTHENTICATED, detail);
        return Err(error.hint("log in again in another tab, then repeat this"));
    }
    let next = request.uri().path_and_query().map(|path| path.as_str());
    let next = next.filter(|path| *path != "/");
    Ok(Redirect::to(with_query("/login", &[("next", next)])).into_response())
}
