//! Error responses: RFC 9457 problem details.
//!
//! Programs should use `code`, which is stable. The other texts are for people and may change.

use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The media type of a [`Problem`].
pub const MEDIA_TYPE: &str = "application/problem+json";

/// An error response.
#[serde_with_macros::skip_serializing_none]
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct Problem {
    /// URI that identifies the problem type.
    #[serde(rename = "type", default)]
    pub kind: String,
    /// Short summary of the problem type.
    #[serde(default)]
    pub title: String,
    /// HTTP status code.
    #[serde(default)]
    pub status: u16,
    /// What is wrong with this request.
    #[serde(default)]
    pub detail: String,
    /// Error code: one of [`code`].
    #[serde(default)]
    pub code: String,
    /// Invalid field or parameter, as a path into the request.
    pub field: Option<String>,
    /// How to fix the request.
    pub hint: Option<String>,
    /// ID under which the server has logged the request.
    #[serde(default)]
    pub request_id: String,
    /// All invalid fields, if the request has any.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub errors: Vec<FieldError>,
    /// With `PASSWORD_REQUIRED` of `POST /login:finish`: the `flow` to send with the password.
    pub flow: Option<String>,
}

/// An error in one field of a request.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize, ToSchema)]
pub struct FieldError {
    /// Path of the field in the request, for example `env.HOME` or `tags[3]`.
    pub field: String,
    /// What is wrong with the field.
    pub message: String,
    /// How to fix the field.
    #[serde(default)]
    pub hint: String,
}

/// The values of [`Problem::code`].
pub mod code {
    /// 400: the request cannot be parsed.
    pub const BAD_REQUEST: &str = "BAD_REQUEST";
    /// 401: the bearer token is missing or invalid.
    pub const UNAUTHENTICATED: &str = "UNAUTHENTICATED";
    /// 401: wrong user name or password.
    pub const BAD_CREDENTIALS: &str = "BAD_CREDENTIALS";
    /// 403: the password must be changed at this login.
    pub const PASSWORD_CHANGE_REQUIRED: &str = "PASSWORD_CHANGE_REQUIRED";
    /// 403: the request needs the user's password in addition to the token.
    pub const PASSWORD_REQUIRED: &str = "PASSWORD_REQUIRED";
    /// 403: the user lacks permission.
    pub const FORBIDDEN: &str = "FORBIDDEN";
    /// 404: the object does not exist or is not visible to the user.
    pub const NOT_FOUND: &str = "NOT_FOUND";
    /// 404: the job or task has finished, and the retention policy has removed its records.
    pub const PURGED: &str = "PURGED";
    /// 404: the directory of the attempt does not contain this file.
    pub const FILE_NOT_FOUND: &str = "FILE_NOT_FOUND";
    /// 405: the path does not support this method.
    pub const METHOD_NOT_ALLOWED: &str = "METHOD_NOT_ALLOWED";
    /// 409: the request conflicts with the current state.
    pub const CONFLICT: &str = "CONFLICT";
    /// 409: the path is a directory, not a file.
    pub const IS_A_DIRECTORY: &str = "IS_A_DIRECTORY";
    /// 409: the path is a file, not a directory.
    pub const NOT_A_DIRECTORY: &str = "NOT_A_DIRECTORY";
    /// 409: the path is neither a file nor a directory, but for example a symbolic link.
    pub const NOT_A_FILE: &str = "NOT_A_FILE";
    /// 412: the object has changed since the client read it.
    pub const PRECONDITION_FAILED: &str = "PRECONDITION_FAILED";
    /// 409: a limit of the cluster is reached.
    pub const LIMIT_REACHED: &str = "LIMIT_REACHED";
    /// 410: the requested events have been deleted.
    pub const EVENTS_EXPIRED: &str = "EVENTS_EXPIRED";
    /// 408: the request body did not arrive in time.
    pub const REQUEST_TIMEOUT: &str = "REQUEST_TIMEOUT";
    /// 416: the requested range starts after the end of the file.
    pub const RANGE_NOT_SATISFIABLE: &str = "RANGE_NOT_SATISFIABLE";
    /// 413, 414 or 431: the body, the URI or the headers are too large.
    pub const TOO_LARGE: &str = "TOO_LARGE";
    /// 415: the body is not JSON.
    pub const UNSUPPORTED_MEDIA_TYPE: &str = "UNSUPPORTED_MEDIA_TYPE";
    /// 422: the request has invalid fields or parameters, listed in `errors`.
    pub const INVALID: &str = "INVALID";
    /// 422: the request refers to an object that does not exist or is not accessible. `errors`
    /// names the field.
    pub const REFERENCE_NOT_FOUND: &str = "REFERENCE_NOT_FOUND";
    /// 422: a job requests more than a quota or its queue allows. `errors` names the field.
    pub const QUOTA_EXCEEDED: &str = "QUOTA_EXCEEDED";
    /// 429 or 503: too many requests. Retry after the time in `Retry-After`.
    pub const OVERLOADED: &str = "OVERLOADED";
    /// 500: internal server error.
    pub const INTERNAL: &str = "INTERNAL";
    /// 500: a disk error on this head.
    pub const STORAGE_ERROR: &str = "STORAGE_ERROR";
    /// 502: the node failed to process the request.
    pub const NODE_FAILED: &str = "NODE_FAILED";
    /// 502: the node cannot be reached.
    pub const NODE_UNREACHABLE: &str = "NODE_UNREACHABLE";
    /// 503: there is no leader with a quorum. Nothing was changed.
    pub const NO_LEADER: &str = "NO_LEADER";
    /// 503: this head is shutting down. Nothing was changed.
    pub const SHUTTING_DOWN: &str = "SHUTTING_DOWN";
    /// 503: this head does not have the requested part of the history yet. Use another head.
    pub const HISTORY_UNAVAILABLE: &str = "HISTORY_UNAVAILABLE";
    /// 507: the disk of the leader is almost full. Nothing was changed.
    pub const DISK_FULL: &str = "DISK_FULL";
    /// 504: the change may or may not be committed. Retry only with the same idempotency key.
    pub const OUTCOME_UNKNOWN: &str = "OUTCOME_UNKNOWN";
}
