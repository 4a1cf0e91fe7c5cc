//! Protection against cross-site request forgery (CSRF), and the content security policy.
//!
//! Browsers name the origin of each request, and pages cannot forge that. So a change is accepted
//! only from a page of this head, and forms need no token.

use axum::extract::Request;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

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
