//! Charges requests, forms and unread pages to the [`PageMemory`] of the head.

use api::{PageMemory, PageMemoryFull};
use api_types::problem::code;
use api_types::users::Role;
use axum::Extension;
use axum::body::{HttpBody, to_bytes};
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::error::{Error, Result};
use crate::page::is_html;
use crate::session::Session;

pub(crate) use api::PagePermit as Permit;

impl From<PageMemoryFull> for Error {
    fn from(full: PageMemoryFull) -> Error {
        let status = StatusCode::TOO_MANY_REQUESTS;
        Error::new(status, code::OVERLOADED, full.to_string())
            .hint("close some tabs, and try again")
    }
}

/// Charges the body of a request that is about to be read, up to `limit` bytes.
pub(crate) fn charge_body(request: &Request, limit: usize) -> Result<()> {
    let bytes = content_length(request.headers()).map_or(limit, |bytes| bytes.min(limit));
    let permit = request.extensions().get::<Permit>();
    permit.map_or(Ok(()), |permit| Ok(permit.grow(bytes)?))
}

fn content_length(headers: &HeaderMap) -> Option<usize> {
    let length = headers.get(header::CONTENT_LENGTH)?;
    length.to_str().ok()?.parse().ok()
}

/// Middleware of all pages.
pub(crate) async fn limit(
    Extension(memory): Extension<PageMemory>,
    request: Request,
    next: Next,
) -> Response {
    let response = async move {
        let permit = match request.extensions().get::<Session>() {
            Some(session) => memory.admit_user(session.name(), session.has_role(Role::Admin))?,
            None => memory.admit_anonymous(request.extensions())?,
        };
        respond(permit, request, next).await
    };
    // In a task, so that a client cannot release the permit by cancelling while the work goes on.
    let response = tokio::spawn(response).await.map_err(Error::internal);
    response.flatten().unwrap_or_else(|error| {
        let hint = error.0.hint.as_deref().unwrap_or_default();
        (error.status(), format!("{}\n{hint}\n", error.0.detail)).into_response()
    })
}

async fn respond(permit: Permit, mut request: Request, next: Next) -> Result<Response> {
    request.extensions_mut().insert(permit.clone());
    let response = next.run(request).await;
    // A compressed page has no length yet. Other streams hold a permit themselves.
    if !is_html(response.headers()) && response.body().size_hint().exact().is_none() {
        return Ok(response);
    }
    let (parts, body) = response.into_parts();
    let bytes = to_bytes(body, usize::MAX).await.map_err(Error::internal)?;
    Ok(Response::from_parts(parts, permit.until_sent(bytes)?))
}
