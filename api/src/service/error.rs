//! Errors of the service. Front ends convert them to the error responses of their protocol.

use std::borrow::Cow;
use std::ops::Deref;

use api_types::problem::FieldError;
use model::command::Rejection;
use model::store::StoreError;

use crate::backend::BackendError;
use crate::backend::files::FileError;
use crate::limits::FIELD_ERRORS_MAX;

/// Why an operation failed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Error(Box<Details>);

/// The content of an [`Error`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub(crate) struct Details {
    pub(crate) code: Code,
    /// What is wrong with this request.
    pub(crate) detail: String,
    /// The invalid field or parameter, as a path into the request.
    pub(crate) field: Option<String>,
    /// How to fix the request.
    pub(crate) hint: Cow<'static, str>,
    /// All invalid fields, if the request has any.
    pub(crate) errors: Vec<FieldError>,
    /// Seconds to wait before retrying.
    pub(crate) retry_after: Option<u64>,
    /// The encrypted state with which a sign-on continues.
    pub(crate) flow: Option<String>,
}

/// The kind of an [`Error`]. Each calls for a different reaction of the client.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Code {
    /// The request cannot be parsed.
    BadRequest,
    /// The token is missing or invalid.
    Unauthenticated,
    /// Wrong user name or password.
    BadCredentials,
    PasswordChangeRequired,
    /// The request needs the user's password in addition to the token.
    PasswordRequired,
    Forbidden,
    /// The object does not exist or is not visible to the user.
    NotFound,
    /// The retention policy has removed the records.
    Purged,
    /// The directory of the attempt does not contain this file.
    FileNotFound,
    Conflict,
    /// The path is a directory, not a file.
    IsADirectory,
    /// The path is a file, not a directory.
    NotADirectory,
    /// The path is neither a file nor a directory.
    NotAFile,
    /// The object has changed since the client read it.
    PreconditionFailed,
    /// A limit of the cluster is reached.
    LimitReached,
    /// The requested events have been deleted.
    EventsExpired,
    /// Data of the client did not arrive in time.
    RequestTimeout,
    TooLarge,
    /// The request has invalid fields.
    Invalid,
    /// A field refers to an object that does not exist or is not accessible.
    ReferenceNotFound,
    /// A job requests more than a quota or its queue allows.
    QuotaExceeded,
    /// This client sends too many requests.
    TooManyRequests,
    /// All clients together send too many requests.
    Overloaded,
    Internal,
    /// A disk error on this head.
    Storage,
    NodeFailed,
    NodeUnreachable,
    NoLeader,
    ShuttingDown,
    HistoryUnavailable,
    DiskFull,
    /// The change may or may not be committed.
    OutcomeUnknown,
}

impl Code {
    /// True if the request may be valid, but the server failed to process it.
    pub(crate) fn is_server_error(self) -> bool {
        matches!(
            self,
            Code::Overloaded
                | Code::Internal
                | Code::Storage
                | Code::NodeFailed
                | Code::NodeUnreachable
                | Code::NoLeader
                | Code::ShuttingDown
                | Code::HistoryUnavailable
                | Code::DiskFull
                | Code::OutcomeUnknown
        )
    }
}

impl Deref for Error {
    type Target = Details;

    fn deref(&self) -> &Details {
        &self.0
    }
}

impl Error {
    pub(crate) fn new(
        code: Code,
        detail: impl Into<String>,
        hint: impl Into<Cow<'static, str>>,
    ) -> Error {
        Error(Box::new(Details {
            code,
            detail: detail.into(),
            field: None,
            hint: hint.into(),
            errors: Vec::new(),
            retry_after: None,
            flow: None,
        }))
    }

    pub(crate) fn with_code(mut self, code: Code) -> Error {
        self.0.code = code;
        self
    }

    pub(crate) fn with_field(mut self, field: impl Into<String>) -> Error {
        self.0.field = Some(field.into());
        self
    }

    pub(crate) fn with_hint(mut self, hint: impl Into<Cow<'static, str>>) -> Error {
        self.0.hint = hint.into();
        self
    }

    pub(crate) fn with_flow(mut self, flow: String) -> Error {
        self.0.flow = Some(flow);
        self
    }

    pub(crate) fn with_retry_after(mut self, seconds: u64) -> Error {
        self.0.retry_after = Some(seconds.max(1));
        self
    }

    /// The request cannot be parsed.
    pub(crate) fn unreadable(
        detail: impl Into<String>,
        hint: impl Into<Cow<'static, str>>,
    ) -> Error {
        Error::new(Code::BadRequest, detail, hint)
    }

    pub(crate) fn not_found(what: impl std::fmt::Display) -> Error {
        let hint =
            "check the name or ID; objects that you may not see are also reported as missing";
        Error::new(Code::NotFound, format!("there is no {what}"), hint)
    }

    /// There is no object of this kind with the name in the request.
    pub(crate) fn unknown(kind: &str, name: &str) -> Error {
        let shown: String = name.chars().take(40).collect();
        Error::not_found(format_args!("{kind} {shown}"))
    }

    pub(crate) fn forbidden(
        detail: impl Into<String>,
        hint: impl Into<Cow<'static, str>>,
    ) -> Error {
        Error::new(Code::Forbidden, detail, hint)
    }

    /// The token is missing or invalid.
    pub(crate) fn unauthenticated(detail: impl Into<String>) -> Error {
        let hint = "log in with POST /api/v1/login (`goctl login`) and send the token as \
                    `Authorization: Bearer …`";
        Error::new(Code::Unauthenticated, detail, hint)
    }

    /// The object has changed since the client read it.
    pub(crate) fn changed(detail: impl Into<String>) -> Error {
        let hint = "nothing was changed; read the object again, then retry";
        Error::new(Code::PreconditionFailed, detail, hint)
    }

    /// One invalid field.
    pub(crate) fn invalid(
        field: impl Into<String>,
        message: impl Into<String>,
        hint: impl Into<String>,
    ) -> Error {
        Error::invalid_fields(vec![FieldError {
            field: field.into(),
            message: message.into(),
            hint: hint.into(),
        }])
    }

    /// Several invalid fields. The first one becomes the detail.
    pub(crate) fn invalid_fields(mut errors: Vec<FieldError>) -> Error {
        errors.truncate(FIELD_ERRORS_MAX);
        let first = errors.first().cloned().unwrap_or_default();
        let detail = format!("{}: {}", first.field, first.message);
        let mut error = Error::new(Code::Invalid, detail, first.hint).with_field(first.field);
        error.0.errors = errors;
        error
    }

    /// A size limit is exceeded.
    pub(crate) fn too_large(what: &str, limit: usize, hint: &'static str) -> Error {
        let detail = format!("{what} is too large: at most {limit} bytes");
        Error::new(Code::TooLarge, detail, hint)
    }

    /// This head is overloaded.
    pub(crate) fn overloaded(detail: impl Into<String>) -> Error {
        let hint = "nothing was changed; retry after the time in Retry-After, or use another head";
        Error::new(Code::Overloaded, detail, hint).with_retry_after(1)
    }

    /// This client sends too many requests.
    pub(crate) fn slow_down(detail: impl Into<String>, seconds: u64) -> Error {
        let hint = "nothing was changed; retry after the time in Retry-After";
        Error::new(Code::TooManyRequests, detail, hint).with_retry_after(seconds)
    }

    /// The change is committed, but this head has not applied it in time.
    pub(crate) fn not_yet_applied() -> Error {
        let detail = "the change is committed, but this head has not applied it yet";
        let hint = "read the object again shortly, or use another head; do not repeat the change";
        Error::new(Code::OutcomeUnknown, detail, hint)
    }

    pub(crate) fn internal(detail: impl Into<String>) -> Error {
        let hint = "report this bug with the request ID; the log of the head has details";
        Error::new(Code::Internal, detail, hint)
    }

    pub(crate) fn conflict(detail: impl Into<String>, hint: &'static str) -> Error {
        Error::new(Code::Conflict, detail, hint)
    }
}

impl From<StoreError> for Error {
    fn from(error: StoreError) -> Error {
        let (code, hint, retry_after) = match &error {
            StoreError::NoLeader => {
                let hint = "nothing was changed; retry shortly, or use another head";
                (Code::NoLeader, hint, Some(1))
            }
            StoreError::Overloaded => {
                let hint = "nothing was changed; retry after the time in Retry-After";
                (Code::Overloaded, hint, Some(1))
            }
            StoreError::NoSpace => {
                let hint = "nothing was changed; an administrator must free space in the data \
                            directory of the leader";
                (Code::DiskFull, hint, Some(10))
            }
            StoreError::OutcomeUnknown => {
                let hint = "the change may or may not be committed: check first, or retry a \
                            submission with the same Idempotency-Key";
                (Code::OutcomeUnknown, hint, None)
            }
            StoreError::Storage(_) => {
                let hint = "use another head, and ask an administrator to check this one";
                (Code::Storage, hint, None)
            }
            StoreError::HistoryUnavailable => {
                let hint = "use another head, or retry when this one has fetched the history";
                (Code::HistoryUnavailable, hint, Some(1))
            }
            StoreError::Stopped => {
                let hint = "nothing was changed; use another head";
                (Code::ShuttingDown, hint, Some(1))
            }
        };
        let mut converted = Error::new(code, public_text(&error), hint);
        converted.0.retry_after = retry_after;
        converted
    }
}

/// The text for clients. Details of storage errors are only logged.
pub(crate) fn public_text(error: &StoreError) -> String {
    match error {
        StoreError::Storage(what) => {
            tracing::error!(what, "storage error");
            "storage error on this head".into()
        }
        StoreError::NoLeader
        | StoreError::Overloaded
        | StoreError::NoSpace
        | StoreError::OutcomeUnknown
        | StoreError::HistoryUnavailable
        | StoreError::Stopped => error.to_string(),
    }
}

impl From<Rejection> for Error {
    fn from(rejection: Rejection) -> Error {
        match rejection {
            Rejection::NotFound { kind, name } => Error::not_found(format!("{kind} {name}")),
            Rejection::Conflict { what } => Error::conflict(
                what,
                "nothing was changed; retry when this no longer applies",
            ),
            Rejection::LimitExceeded { name, limit } => {
                let detail = format!("limit reached: {name}, at most {limit}");
                let hint = "remove some, request fewer at once, or wait until some have finished";
                Error::new(Code::LimitReached, detail, hint)
            }
            Rejection::Forbidden { what } => Error::forbidden(what, "ask an administrator"),
            Rejection::InvalidToken => Error::unauthenticated("the token is no longer valid"),
            Rejection::Changed { what } => Error::changed(what),
            Rejection::Invalid { field, message } => {
                Error::invalid(field, message, "correct the field")
            }
            Rejection::QuotaExceeded { field, message } => {
                Error::invalid(field, message, "request less").with_code(Code::QuotaExceeded)
            }
            Rejection::FailedPrecondition { what } => Error::conflict(
                what,
                "nothing was changed; see `goctl admin upgrade status`",
            ),
        }
    }
}

impl From<BackendError> for Error {
    fn from(error: BackendError) -> Error {
        let detail = error.to_string();
        match error {
            BackendError::Missing => {
                let hint = "nodes delete the output of an attempt some time after its end";
                Error::new(Code::NotFound, detail, hint)
            }
            BackendError::File(error, _) => file_error(error, detail),
            BackendError::Unreachable(_) => {
                let hint = "retry; see `goctl nodes` for the status of the node";
                Error::new(Code::NodeUnreachable, detail, hint).with_retry_after(1)
            }
            BackendError::NotLeading(Some(_)) => {
                let hint = "send the request to the leader: see GET /api/v1/cluster";
                Error::conflict(detail, hint)
            }
            BackendError::NotLeading(None) => Error::from(StoreError::NoLeader),
            BackendError::Rejected(_) => {
                Error::conflict(detail, "see GET /api/v1/raft for the members")
            }
            BackendError::Failed(what) => {
                tracing::error!(what, "request failed");
                Error::internal("this head failed to process the request")
            }
            BackendError::Store(error) => Error::from(error),
        }
    }
}

impl From<results::ReadError> for Error {
    fn from(error: results::ReadError) -> Error {
        BackendError::from(error).into()
    }
}

fn file_error(error: FileError, detail: String) -> Error {
    let (code, hint) = match error {
        FileError::NoDirectory => {
            let hint = "nodes delete the files of an attempt some time after its end";
            (Code::NotFound, hint)
        }
        FileError::Missing => {
            let hint = "list the directory: GET /jobs/{id}/files (`goctl files ls`)";
            (Code::FileNotFound, hint)
        }
        FileError::InvalidPath => {
            let hint = "use a path relative to the directory of the attempt, for example \
                        work/out.txt";
            return Error::new(Code::Invalid, detail, hint).with_field("path");
        }
        FileError::IsDirectory => {
            let hint = "list the directory, or download it as an archive";
            (Code::IsADirectory, hint)
        }
        FileError::NotDirectory => {
            let hint = "the path is a file: download it instead";
            (Code::NotADirectory, hint)
        }
        FileError::NotFile => {
            let hint = "only regular files and directories can be read";
            (Code::NotAFile, hint)
        }
        FileError::Denied => {
            let hint = "the job's user lacks permission; uploads must be below `work`";
            (Code::Forbidden, hint)
        }
        FileError::TooLarge => {
            let hint = "use a volume for large data, or split the request";
            (Code::TooLarge, hint)
        }
        FileError::NoSpace => {
            let hint = "nothing was changed; remove files, or ask an administrator for space on \
                        the node or a larger quota";
            (Code::DiskFull, hint)
        }
        FileError::Retry => {
            let hint = "retry after the time in Retry-After";
            return Error::new(Code::Overloaded, detail, hint).with_retry_after(1);
        }
        FileError::Aborted => {
            let hint = "nothing was changed; upload the file again";
            (Code::BadRequest, hint)
        }
        FileError::Timeout => {
            let hint = "nothing was changed; upload the file without pauses";
            (Code::RequestTimeout, hint)
        }
        FileError::NodeUnavailable => {
            let hint = "the files are on that node: retry when `goctl nodes` shows it as ready";
            return Error::new(Code::NodeUnreachable, detail, hint).with_retry_after(1);
        }
        FileError::StoreUnavailable => {
            let hint = "retry later; administrators see the cause in `goctl admin health`";
            return Error::new(Code::NodeUnreachable, detail, hint).with_retry_after(1);
        }
        FileError::Damaged => {
            let hint = "`goctl keep` shows whether it can be repaired; an administrator may have \
                        it in a backup";
            (Code::Conflict, hint)
        }
        FileError::Failed => {
            let hint = "ask an administrator to check the log of the node";
            (Code::NodeFailed, hint)
        }
    };
    Error::new(code, detail, hint)
}
