//! Errors of handlers. [`layout`](crate::layout) shows them as a page, or in the form.

use api_types::problem::{FieldError, Problem, code};
use axum::Extension;
use axum::http::StatusCode;
use axum::response::{IntoResponse, Response};
use maud::{Markup, Render, html};

pub(crate) type Result<T, E = Error> = std::result::Result<T, E>;

/// A problem that the API has reported, or that the web UI has found itself.
#[derive(Clone, Debug)]
pub(crate) struct Error(pub(crate) Box<Problem>);

impl Error {
    pub(crate) fn new(status: StatusCode, code: &str, detail: impl Into<String>) -> Error {
        Error::from(Problem {
            title: status.canonical_reason().unwrap_or_default().into(),
            status: status.as_u16(),
            code: code.into(),
            detail: detail.into(),
            ..Problem::default()
        })
    }

    pub(crate) fn bad_request(detail: impl Into<String>) -> Error {
        Error::new(StatusCode::BAD_REQUEST, code::BAD_REQUEST, detail)
    }

    /// A field of a form or of the query has an invalid value.
    pub(crate) fn invalid(field: &str, message: impl std::fmt::Display) -> Error {
        let detail = format!("{field}: {message}");
        Error::new(StatusCode::UNPROCESSABLE_ENTITY, code::INVALID, detail)
    }

    pub(crate) fn not_found(detail: impl Into<String>) -> Error {
        Error::new(StatusCode::NOT_FOUND, code::NOT_FOUND, detail)
    }

    /// The name of a new object is in use.
    pub(crate) fn exists(name: &str) -> Error {
        Error::invalid("Name", format!("{name} already exists"))
    }

    /// An object has changed since its form was shown.
    pub(crate) fn changed() -> Error {
        let detail = "someone has changed this since you opened the page";
        Error::new(
            StatusCode::PRECONDITION_FAILED,
            code::PRECONDITION_FAILED,
            detail,
        )
        .hint("nothing was saved; reload the page, then repeat your change")
    }

    pub(crate) fn internal(cause: impl std::fmt::Display) -> Error {
        tracing::error!(%cause, "cannot render a page");
        let detail = "internal server error";
        Error::new(StatusCode::INTERNAL_SERVER_ERROR, code::INTERNAL, detail)
    }

    /// Adds how to fix the request.
    pub(crate) fn hint(mut self, hint: impl Into<String>) -> Error {
        self.0.hint = Some(hint.into());
        self
    }

    /// Whether the error has this [`code`].
    pub(crate) fn is(&self, code: &str) -> bool {
        self.0.code == code
    }

    pub(crate) fn status(&self) -> StatusCode {
        StatusCode::from_u16(self.0.status).unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
    }
}

impl From<Problem> for Error {
    fn from(problem: Problem) -> Error {
        Error(Box::new(problem))
    }
}

impl Render for Error {
    fn render(&self) -> Markup {
        let problem = &self.0;
        let field = |error: &FieldError| {
            let (message, hint) = (with_code(&error.message), with_code(&error.hint));
            html! { li { code { (error.field) } " " (message) "; " (hint) } }
        };
        html! {
            div .alert.bad role="alert" data-field=[&problem.field] {
                p .sentence { (with_code(&problem.detail)) }
                @if problem.errors.len() > 1 {
                    ul { @for error in &problem.errors { (field(error)) } }
                } @else if let Some(hint) = &problem.hint {
                    p .sentence.muted { (with_code(hint)) }
                }
                @if self.status().is_server_error() && !problem.request_id.is_empty() {
                    p .muted { "Request " code { (problem.request_id) } }
                }
            }
        }
    }
}

/// Shows the parts of a message that are in backticks as code.
pub(crate) fn with_code(message: &str) -> Markup {
    html! {
        @for (index, part) in message.split('`').enumerate() {
            @if index % 2 == 1 { code { (part) } } @else { (part) }
        }
    }
}

impl IntoResponse for Error {
    fn into_response(self) -> Response {
        (self.status(), Extension(self)).into_response()
    }
}

/// The error for content that a node has not sent completely.
pub(crate) fn interrupted(cause: impl std::fmt::Display) -> Error {
    let detail = format!("the transfer from the node was interrupted: {cause}");
    Error::new(StatusCode::BAD_GATEWAY, code::NODE_UNREACHABLE, detail).hint("try again")
}
