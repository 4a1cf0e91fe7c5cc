//! Extractors for request bodies and parameters. Errors name the field, or the line and column.

use api_types::problem::code;
use axum::extract::{FromRequest, FromRequestParts, Path, Query as AxumQuery, Request};
use axum::http::request::Parts;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::{IntoResponse, Response};
use model::JobRef;
use serde::Serialize;
use serde::de::DeserializeOwned;
use serde_json::error::Category;

use super::error::ApiError;
use crate::app::AppState;
use crate::limits::{BODY_BYTES_MAX, ECHO_CHARS_MAX, LARGE_BODY_BYTES};
use crate::request_limits::read_body;
use crate::service::blocking;
use crate::service::error::Error;

/// The JSON body of a response, or of a request with at most `MAX` bytes.
pub(crate) struct Json<T, const MAX: usize = BODY_BYTES_MAX>(pub(crate) T);

/// An optional JSON body. The default value if it is absent.
pub(crate) struct OptionalJson<T>(pub(crate) T);

/// Query parameters.
pub(crate) struct Query<T>(pub(crate) T);

/// A name in the path.
pub(crate) struct PathName(pub(crate) String);

/// Two names in the path.
pub(crate) struct PathNames(pub(crate) String, pub(crate) String);

/// A job ID in the path.
pub(crate) struct JobIdPath(pub(crate) JobRef);

impl<T: DeserializeOwned + Send + 'static, const MAX: usize> FromRequest<AppState>
    for Json<T, MAX>
{
    type Rejection = ApiError;

    async fn from_request(request: Request, app: &AppState) -> Result<Self, ApiError> {
        check_media_type(request.headers())?;
        let (parts, body) = request.into_parts();
        let bytes = read_body(&parts, body, MAX, Some(&app.service.admission)).await?;
        let large = bytes.len() >= LARGE_BODY_BYTES;
        Ok(Json(blocking::run_if(large, move || parse(&bytes)).await??))
    }
}

impl<T: DeserializeOwned + Default> FromRequest<AppState> for OptionalJson<T> {
    type Rejection = ApiError;

    async fn from_request(request: Request, app: &AppState) -> Result<Self, ApiError> {
        let media_type = check_media_type(request.headers());
        let (parts, body) = request.into_parts();
        let bytes = read_body(&parts, body, BODY_BYTES_MAX, Some(&app.service.admission)).await?;
        if bytes.is_empty() {
            return Ok(OptionalJson(T::default()));
        }
        media_type?;
        Ok(OptionalJson(parse(&bytes)?))
    }
}

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        axum::Json(self.0).into_response()
    }
}

/// Accepts JSON, also if the media type is missing. Rejects compressed bodies.
fn check_media_type(headers: &HeaderMap) -> Result<(), ApiError> {
    let unsupported = |field: &str, detail: &str, hint: &'static str| {
        let error = Error::unreadable(detail, hint).with_field(field);
        let status = StatusCode::UNSUPPORTED_MEDIA_TYPE;
        Err(ApiError::new(status, code::UNSUPPORTED_MEDIA_TYPE, error))
    };
    let encoding = headers.get(header::CONTENT_ENCODING);
    if encoding.is_some_and(|encoding| !encoding.as_bytes().eq_ignore_ascii_case(b"identity")) {
        let detail = "compressed request bodies are not supported";
        return unsupported(
            "Content-Encoding",
            detail,
            "send it without Content-Encoding",
        );
    }
    let Some(kind) = headers.get(header::CONTENT_TYPE) else {
        return Ok(());
    };
    let kind = kind.to_str().unwrap_or_default();
    let kind = kind.split(';').next().unwrap_or_default().trim();
    if kind.eq_ignore_ascii_case("application/json") {
        return Ok(());
    }
    let detail = "the content type must be application/json";
    let hint = "send it with `Content-Type: application/json`";
    unsupported("Content-Type", detail, hint)
}

/// Parses JSON. "Bad request" for invalid JSON, "invalid" if it does not match the schema.
pub(crate) fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Error> {
    if let Err(error) = std::str::from_utf8(bytes) {
        let detail = format!("the body is not UTF-8 at byte {}", error.valid_up_to());
        return Err(Error::unreadable(detail, "send JSON in UTF-8"));
    }
    if bytes.trim_ascii_start().first() == Some(&b'[') {
        // serde would accept a list as the fields of a struct in their order.
        let hint = "send an object: {\"field\": …}; see the schema in /api/v1/openapi.json";
        return Err(Error::invalid(
            "body",
            "must be an object, not a list",
            hint,
        ));
    }
    if let Ok(value) = serde_json::from_slice(bytes) {
        return Ok(value);
    }
    // Parse again to find the position of the error, which is too expensive for valid requests.
    let mut json = serde_json::Deserializer::from_slice(bytes);
    let value = serde_path_to_error::deserialize(&mut json).map_err(|error| {
        let path = error.path().to_string();
        json_error(&path, error.inner())
    })?;
    json.end().map_err(|error| json_error(".", &error))?;
    Ok(value)
}

fn json_error(path: &str, error: &serde_json::Error) -> Error {
    match error.classify() {
        Category::Data => {
            let text = error.to_string();
            let message = text.split(" at line ").next().unwrap_or_default();
            let field = field_of(path, message, "body");
            let hint = "see the schema in /api/v1/openapi.json";
            Error::invalid(truncate(&field), truncate(message), hint)
        }
        Category::Syntax | Category::Eof | Category::Io => {
            let detail = format!("the body is not JSON: {}", truncate(&error.to_string()));
            let hint = format!("look at line {}, column {}", error.line(), error.column());
            Error::unreadable(detail, hint)
        }
    }
}

/// Shortens client input for error messages.
fn truncate(text: &str) -> String {
    let mut shown: String = text.chars().take(ECHO_CHARS_MAX).collect();
    if shown.len() < text.len() {
        shown.push('…');
    }
    shown
}

/// The field that an error is about. For errors about a field name, `path` is the enclosing object.
fn field_of(path: &str, message: &str, root: &str) -> String {
    let about_name = ["unknown field `", "missing field `", "duplicate field `"];
    let name = about_name
        .iter()
        .find_map(|start| message.strip_prefix(start));
    let name = name.and_then(|rest| rest.split('`').next());
    match (path, name) {
        ("." | "", None) => root.into(),
        ("." | "", Some(name)) => name.into(),
        (path, Some(name)) if path == name || path.ends_with(&format!(".{name}")) => path.into(),
        (path, Some(name)) => format!("{path}.{name}"),
        (path, None) => path.into(),
    }
}

impl<T: DeserializeOwned> FromRequestParts<AppState> for Query<T> {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, _: &AppState) -> Result<Self, Error> {
        let parsed = AxumQuery::<T>::try_from_uri(&parts.uri);
        parsed
            .map(|AxumQuery(value)| Query(value))
            .map_err(|rejection| {
                let text = rejection.body_text();
                let message = text
                    .rsplit_once("query string: ")
                    .map_or(&*text, |(_, rest)| rest);
                let (path, message) = message.split_once(": ").unwrap_or(("", message));
                let hint = "see the parameters in /api/v1/openapi.json";
                let field = field_of(path, message, "query");
                Error::invalid(truncate(&field), truncate(message), hint)
            })
    }
}

impl FromRequestParts<AppState> for PathName {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, app: &AppState) -> Result<Self, Error> {
        path(parts, app).await.map(PathName)
    }
}

impl FromRequestParts<AppState> for PathNames {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, app: &AppState) -> Result<Self, Error> {
        let (first, second) = path(parts, app).await?;
        Ok(PathNames(first, second))
    }
}

async fn path<T: DeserializeOwned + Send>(parts: &mut Parts, app: &AppState) -> Result<T, Error> {
    let path = Path::<T>::from_request_parts(parts, app).await;
    path.map(|Path(value)| value).map_err(|rejection| {
        let hint = "use percent-encoded UTF-8";
        Error::unreadable(rejection.body_text(), hint).with_field("path")
    })
}

impl FromRequestParts<AppState> for JobIdPath {
    type Rejection = Error;

    async fn from_request_parts(parts: &mut Parts, app: &AppState) -> Result<Self, Error> {
        let PathName(text) = PathName::from_request_parts(parts, app).await?;
        text.parse().map(JobIdPath).map_err(|_| {
            let shown: String = text.chars().take(40).collect();
            let detail = format!("`{shown}` is not a job ID");
            Error::unreadable(detail, "use a number from 1, as in /jobs/12 or /jobs/12_7")
                .with_field("id")
        })
    }
}
