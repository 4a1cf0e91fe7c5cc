//! Forms and queries, and the response to a form that has succeeded.
//!
//! A name may be repeated to fill a `Vec`. An empty value is `None` in an `Option`.

use std::time::Duration;

use api_types::problem::code;
use axum::Extension;
use axum::body::to_bytes;
use axum::extract::{FromRequest, FromRequestParts, Request};
use axum::http::StatusCode;
use axum::http::request::Parts;
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use serde::de::DeserializeOwned;

use crate::error::{Error, Result};
use crate::limits::{ANONYMOUS_FORM_BYTES_MAX, FORM_BYTES_MAX, FORM_TIMEOUT};
use crate::session::Session;

/// The fields of a form.
pub(crate) struct Form<T>(pub(crate) T);

/// The parameters in the address.
pub(crate) struct Query<T>(pub(crate) T);

impl<T: DeserializeOwned, S: Sync> FromRequest<S> for Form<T> {
    type Rejection = Error;

    async fn from_request(request: Request, _: &S) -> Result<Self> {
        parse(&read_body(request).await?).map(Form)
    }
}

impl<T: DeserializeOwned, S: Sync> FromRequestParts<S> for Query<T> {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, _: &S) -> Result<Self> {
        parse(parts.uri.query().unwrap_or_default().as_bytes()).map(Query)
    }
}

/// Reads the body of a form within the limits of size and time.
pub(crate) async fn read_body(request: Request) -> Result<Bytes> {
    let limit = match request.extensions().get::<Session>() {
        Some(_) => FORM_BYTES_MAX,
        None => ANONYMOUS_FORM_BYTES_MAX,
    };
    read_limited(request, limit, FORM_TIMEOUT).await
}

/// Reads a body of at most `limit` bytes.
pub(crate) async fn read_limited(
    request: Request,
    limit: usize,
    timeout: Duration,
) -> Result<Bytes> {
    crate::budget::charge_body(&request, limit)?;
    let read = tokio::time::timeout(timeout, to_bytes(request.into_body(), limit)).await;
    let read = read.map_err(|_| {
        let detail = format!("the form did not arrive within {timeout:?}");
        Error::new(StatusCode::REQUEST_TIMEOUT, code::REQUEST_TIMEOUT, detail).hint("try again")
    })?;
    read.map_err(|_| {
        let detail = format!("the form is larger than {} KiB", limit >> 10);
        Error::new(StatusCode::PAYLOAD_TOO_LARGE, code::TOO_LARGE, detail)
            .hint("shorten its longest field")
    })
}

fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T> {
    let fields = serde_html_form::Deserializer::from_bytes(bytes);
    serde_path_to_error::deserialize(fields)
        .map_err(|error| Error::invalid(&error.path().to_string(), error.inner()))
}

/// Parses an optional field with a parser of [`notation::parse`]. The error names the field.
pub(crate) fn parse_field<T>(
    field: &str,
    text: Option<&str>,
    parser: impl Fn(&str) -> Result<T, String>,
) -> Result<Option<T>> {
    let text = text.map(str::trim).filter(|text| !text.is_empty());
    let value = text.map(parser).transpose();
    value.map_err(|message| Error::invalid(field, message))
}

/// Sends the browser to another page, which shows a notice once.
#[derive(Clone, Debug)]
pub(crate) struct Redirect {
    pub(crate) location: String,
    pub(crate) notice: Option<String>,
    /// They follow the notice.
    pub(crate) warnings: Vec<String>,
}

impl Redirect {
    /// Redirects to a path on this head. Anything else, such as another host, is replaced by `/`.
    pub(crate) fn to(path: impl Into<String>) -> Redirect {
        let path = path.into();
        let is_plain = path.bytes().all(|b| b.is_ascii_graphic() && b != b'\\');
        let is_local = is_plain && path.starts_with('/') && !path.starts_with("//");
        Redirect {
            location: if is_local { path } else { "/".into() },
            notice: None,
            warnings: Vec::new(),
        }
    }

    /// Redirects to another origin. The URL must come from the API, never from the request.
    pub(crate) fn external(location: String) -> Redirect {
        Redirect {
            location,
            notice: None,
            warnings: Vec::new(),
        }
    }

    pub(crate) fn notice(self, text: impl Into<String>) -> Redirect {
        let notice = Some(text.into());
        Redirect { notice, ..self }
    }

    pub(crate) fn warnings(self, warnings: Vec<String>) -> Redirect {
        Redirect { warnings, ..self }
    }
}

impl IntoResponse for Redirect {
    fn into_response(self) -> Response {
        Extension(self).into_response()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn redirects_stay_on_this_head() {
        assert_eq!(Redirect::to("/jobs?a=1").location, "/jobs?a=1");
        for path in ["https://a.test", "//a.test", "/\\a.test", "/\t/a.test", ""] {
            assert_eq!(Redirect::to(path).location, "/", "{path}");
        }
    }
}
