//! Error responses: RFC 9457 problem details with a stable code and a hint.
//!
//! Handlers return an [`Error`] of the service or an [`ApiError`], whose responses have no body.
//! [`write_problems`] adds the request ID and writes the body, so that all error responses have
//! one.

use api_types::problem::{MEDIA_TYPE, Problem, code};
use axum::body::Body;
use axum::extract::Request;
use axum::http::{HeaderName, HeaderValue, StatusCode, header};
use axum::middleware::Next;
use axum::response::{IntoResponse, Response};

use crate::limits::{HEADERS_BYTES_MAX, PATH_CHARS_MAX, URI_BYTES_MAX};
use crate::request_id::{ACTIVITY, RequestId};
use crate::service::error::{Code, Error};

/// An error response.
#[derive(Clone, Debug)]
pub(crate) struct ApiError {
    status: StatusCode,
    /// The value of [`Problem::code`].
    code: &'static str,
    error: Error,
}

impl ApiError {
    /// An error that only HTTP has.
    pub(crate) fn new(status: StatusCode, code: &'static str, error: Error) -> ApiError {
        ApiError {
            status,
            code,
            error,
        }
    }

    pub(crate) fn status(&self) -> StatusCode {
        self.status
    }

    pub(crate) fn code(&self) -> &'static str {
        self.code
    }

    pub(crate) fn with_status(self, status: StatusCode) -> ApiError {
        ApiError { status, ..self }
    }

    pub(crate) fn set_status(&mut self, status: StatusCode) {
        self.status = status;
    }

    /// The response body.
    pub(crate) fn body(&self, request_id: &str) -> Problem {
        Problem {
            kind: format!(
                "urn:godocker:problem:{}",
                self.code.to_lowercase().replace('_', "-")
            ),
            title: title(self.code).into(),
            status: self.status.as_u16(),
            detail: self.error.detail.clone(),
            code: self.code.into(),
            field: self.error.field.clone(),
            hint: Some(self.error.hint.to_string()),
            request_id: request_id.into(),
            errors: self.error.errors.clone(),
            flow: self.error.flow.clone(),
        }
    }
}

impl From<Error> for ApiError {
    fn from(error: Error) -> ApiError {
        let (status, code) = match error.code {
            Code::BadRequest => (StatusCode::BAD_REQUEST, code::BAD_REQUEST),
            Code::Unauthenticated => (StatusCode::UNAUTHORIZED, code::UNAUTHENTICATED),
            Code::BadCredentials => (StatusCode::UNAUTHORIZED, code::BAD_CREDENTIALS),
            Code::PasswordChangeRequired => (StatusCode::FORBIDDEN, code::PASSWORD_CHANGE_REQUIRED),
            Code::PasswordRequired => (StatusCode::FORBIDDEN, code::PASSWORD_REQUIRED),
            Code::Forbidden => (StatusCode::FORBIDDEN, code::FORBIDDEN),
            Code::NotFound => (StatusCode::NOT_FOUND, code::NOT_FOUND),
            Code::Purged => (StatusCode::NOT_FOUND, code::PURGED),
            Code::FileNotFound => (StatusCode::NOT_FOUND, code::FILE_NOT_FOUND),
            Code::RequestTimeout => (StatusCode::REQUEST_TIMEOUT, code::REQUEST_TIMEOUT),
            Code::Conflict => (StatusCode::CONFLICT, code::CONFLICT),
            Code::IsADirectory => (StatusCode::CONFLICT, code::IS_A_DIRECTORY),
            Code::NotADirectory => (StatusCode::CONFLICT, code::NOT_A_DIRECTORY),
            Code::NotAFile => (StatusCode::CONFLICT, code::NOT_A_FILE),
            Code::LimitReached => (StatusCode::CONFLICT, code::LIMIT_REACHED),
            Code::EventsExpired => (StatusCode::GONE, code::EVENTS_EXPIRED),
            Code::PreconditionFailed => {
                (StatusCode::PRECONDITION_FAILED, code::PRECONDITION_FAILED)
            }
            Code::TooLarge => (StatusCode::PAYLOAD_TOO_LARGE, code::TOO_LARGE),
            Code::Invalid => (StatusCode::UNPROCESSABLE_ENTITY, code::INVALID),
            Code::ReferenceNotFound => {
                (StatusCode::UNPROCESSABLE_ENTITY, code::REFERENCE_NOT_FOUND)
            }
            Code::QuotaExceeded => (StatusCode::UNPROCESSABLE_ENTITY, code::QUOTA_EXCEEDED),
            Code::TooManyRequests => (StatusCode::TOO_MANY_REQUESTS, code::OVERLOADED),
            Code::Internal => (StatusCode::INTERNAL_SERVER_ERROR, code::INTERNAL),
            Code::Storage => (StatusCode::INTERNAL_SERVER_ERROR, code::STORAGE_ERROR),
            Code::NodeFailed => (StatusCode::BAD_GATEWAY, code::NODE_FAILED),
            Code::NodeUnreachable => (StatusCode::BAD_GATEWAY, code::NODE_UNREACHABLE),
            Code::Overloaded => (StatusCode::SERVICE_UNAVAILABLE, code::OVERLOADED),
            Code::NoLeader => (StatusCode::SERVICE_UNAVAILABLE, code::NO_LEADER),
            Code::ShuttingDown => (StatusCode::SERVICE_UNAVAILABLE, code::SHUTTING_DOWN),
            Code::HistoryUnavailable => {
                (StatusCode::SERVICE_UNAVAILABLE, code::HISTORY_UNAVAILABLE)
            }
            Code::OutcomeUnknown => (StatusCode::GATEWAY_TIMEOUT, code::OUTCOME_UNKNOWN),
            Code::DiskFull => (StatusCode::INSUFFICIENT_STORAGE, code::DISK_FULL),
        };
        ApiError::new(status, code, error)
    }
}

/// The title for an error code.
fn title(error_code: &str) -> &'static str {
    match error_code {
        code::BAD_REQUEST => "Bad request",
        code::UNAUTHENTICATED => "Authentication required",
        code::BAD_CREDENTIALS => "Wrong user name or password",
        code::PASSWORD_CHANGE_REQUIRED => "Password change required",
        code::PASSWORD_REQUIRED => "Password required",
        code::FORBIDDEN => "Permission denied",
        code::NOT_FOUND => "Not found",
        code::PURGED => "Purged from the history",
        code::FILE_NOT_FOUND => "File not found",
        code::METHOD_NOT_ALLOWED => "Method not allowed",
        code::CONFLICT => "Conflict with the current state",
        code::IS_A_DIRECTORY => "Is a directory",
        code::NOT_A_DIRECTORY => "Not a directory",
        code::NOT_A_FILE => "Not a file",
        code::PRECONDITION_FAILED => "The object has changed",
        code::LIMIT_REACHED => "Limit reached",
        code::EVENTS_EXPIRED => "The events have been deleted",
        code::TOO_LARGE => "Too large",
        code::RANGE_NOT_SATISFIABLE => "Range not satisfiable",
        code::REQUEST_TIMEOUT => "Request timeout",
        code::UNSUPPORTED_MEDIA_TYPE => "Unsupported media type",
        code::INVALID => "Invalid request",
        code::REFERENCE_NOT_FOUND => "A referenced object does not exist",
        code::QUOTA_EXCEEDED => "The request exceeds a quota",
        code::OVERLOADED => "Too many requests",
        code::STORAGE_ERROR => "Storage error",
        code::NODE_FAILED => "The node failed to process the request",
        code::NODE_UNREACHABLE => "The node cannot be reached",
        code::NO_LEADER => "No leader with a quorum",
        code::SHUTTING_DOWN => "This head is shutting down",
        code::HISTORY_UNAVAILABLE => "The history is not available on this head",
        code::DISK_FULL => "Not enough disk space",
        code::OUTCOME_UNKNOWN => "The outcome is unknown",
        _ => "Internal server error",
    }
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        ApiError::from(self).into_response()
    }
}

impl IntoResponse for ApiError {
    fn into_response(self) -> Response {
        let mut response = self.status.into_response();
        let headers = response.headers_mut();
        if let Some(seconds) = self.error.retry_after {
            headers.insert(header::RETRY_AFTER, HeaderValue::from(seconds));
        }
        if self.status == StatusCode::UNAUTHORIZED {
            headers.insert(header::WWW_AUTHENTICATE, HeaderValue::from_static("Bearer"));
        }
        response.extensions_mut().insert(self);
        response
    }
}

/// Middleware around all routes that writes the bodies of error responses.
pub(crate) async fn write_problems(request: Request, next: Next) -> Response {
    let id = request.extensions().get::<RequestId>().cloned();
    let id = id.map_or_else(String::new, |RequestId(id)| id);
    let path: String = request.uri().path().chars().take(PATH_CHARS_MAX).collect();
    let request_line = format!("{} {path}", request.method());
    let response = match too_large(&request) {
        Some(error) => error.into_response(),
        None => next.run(request).await,
    };
    let error = match response.extensions().get::<ApiError>().cloned() {
        Some(error) => error,
        // Errors without `ApiError` come from axum. Readiness has its own body.
        None if is_error(&response) && !is_json(&response) => {
            axum_error(response.status(), &request_line)
        }
        None => return response,
    };
    let code = error.code;
    let detail = error.error.detail.as_str();
    let request_id = id.as_str();
    if error.status == StatusCode::INTERNAL_SERVER_ERROR {
        tracing::warn!(code, detail, request_id, "request failed");
    } else if error.status.is_server_error() {
        // In an outage, clients can cause any number of these.
        tracing::warn!(target: ACTIVITY, code, detail, request_id, "request failed");
    }
    let (mut parts, _) = response.into_parts();
    parts.status = error.status;
    parts.headers.remove(header::CONTENT_LENGTH);
    let media_type = HeaderValue::from_static(MEDIA_TYPE);
    parts.headers.insert(header::CONTENT_TYPE, media_type);
    let body = serde_json::to_vec(&error.body(&id)).unwrap_or_default();
    Response::from_parts(parts, Body::from(body))
}

fn is_error(response: &Response) -> bool {
    response.status().is_client_error() || response.status().is_server_error()
}

fn is_json(response: &Response) -> bool {
    let media_type = response.headers().get(header::CONTENT_TYPE);
    media_type.is_some_and(|media_type| media_type == "application/json")
}

/// Converts an error status of axum, usually for an unknown path or method.
fn axum_error(status: StatusCode, request_line: &str) -> ApiError {
    let hint = "see /api/v1/openapi.json for the paths and their methods";
    let (code, detail) = match status {
        StatusCode::NOT_FOUND => (code::NOT_FOUND, "the path does not exist".into()),
        StatusCode::METHOD_NOT_ALLOWED => {
            let detail = "the method is not supported; see the Allow header";
            (code::METHOD_NOT_ALLOWED, detail.into())
        }
        other if other.is_client_error() => (code::BAD_REQUEST, other.to_string()),
        other => return Error::internal(format!("{request_line}: {other}")).into(),
    };
    let detail = format!("{request_line}: {detail}");
    ApiError::new(status, code, Error::unreadable(detail, hint))
}

fn too_large(request: &Request) -> Option<ApiError> {
    let size = |(name, value): (&HeaderName, &HeaderValue)| name.as_str().len() + value.len();
    let headers: usize = request.headers().iter().map(size).sum();
    let uri = request.uri();
    let uri = uri.path().len() + uri.query().map_or(0, str::len);
    let (status, detail, hint) = if headers > HEADERS_BYTES_MAX {
        let status = StatusCode::REQUEST_HEADER_FIELDS_TOO_LARGE;
        let detail =
            format!("the headers have {headers} bytes, at most {HEADERS_BYTES_MAX} are allowed");
        (status, detail, "send fewer or shorter headers")
    } else if uri > URI_BYTES_MAX {
        let detail =
            format!("path and query have {uri} bytes, at most {URI_BYTES_MAX} are allowed");
        (StatusCode::URI_TOO_LONG, detail, "send a shorter URL")
    } else {
        return None;
    };
    let error = Error::unreadable(detail, hint);
    Some(ApiError::new(status, code::TOO_LARGE, error))
}
