//! Errors of goctl and their exit codes.

mod hint;

use std::fmt;

use api_types::problem::{Problem, code};
use notation::format::sanitize;
use notation::usage_error::UsageError;

/// Kinds of error, each with its own exit code.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ErrorKind {
    /// Any other failure, local or on the server.
    Failed,
    /// Invalid command line, directive or job file.
    Usage,
    /// The object does not exist.
    NotFound,
    /// Not logged in, or the token has expired.
    Unauthenticated,
    /// Permission denied, or a limit is reached.
    Forbidden,
    /// No head responds, or the cluster has no quorum.
    Unreachable,
    /// `--timeout` exceeded.
    TimedOut,
    /// Conflict with the current state.
    Conflict,
    /// Interrupted by the user.
    Interrupted,
    /// Standard output was closed; nothing is printed.
    BrokenPipe,
}

impl ErrorKind {
    /// The exit code of goctl.
    pub fn exit_code(self) -> u8 {
        match self {
            ErrorKind::Failed => 1,
            ErrorKind::Usage => 2,
            ErrorKind::NotFound => 3,
            ErrorKind::Unauthenticated => 4,
            ErrorKind::Forbidden => 5,
            ErrorKind::Unreachable => 7,
            ErrorKind::TimedOut => 8,
            ErrorKind::Conflict => 9,
            ErrorKind::Interrupted => 130,
            ErrorKind::BrokenPipe => 141,
        }
    }

    /// The code in JSON errors that do not come from the server.
    pub fn code(self) -> &'static str {
        match self {
            ErrorKind::Failed => "FAILED",
            ErrorKind::Usage => "USAGE",
            ErrorKind::NotFound => code::NOT_FOUND,
            ErrorKind::Unauthenticated => "LOGGED_OUT",
            ErrorKind::Forbidden => code::FORBIDDEN,
            ErrorKind::Unreachable => "UNREACHABLE",
            ErrorKind::TimedOut => "TIMED_OUT",
            ErrorKind::Conflict => code::CONFLICT,
            ErrorKind::Interrupted => "INTERRUPTED",
            ErrorKind::BrokenPipe => "BROKEN_PIPE",
        }
    }

    fn from_problem(problem: &Problem) -> ErrorKind {
        match (problem.status, problem.code.as_str()) {
            (_, code::LIMIT_REACHED) => ErrorKind::Forbidden,
            (401, _) => ErrorKind::Unauthenticated,
            (403, _) => ErrorKind::Forbidden,
            (404, _) => ErrorKind::NotFound,
            (409 | 412, _) => ErrorKind::Conflict,
            (_, code::REFERENCE_NOT_FOUND) => ErrorKind::NotFound,
            (_, code::QUOTA_EXCEEDED) => ErrorKind::Forbidden,
            (422, code::INVALID) => ErrorKind::Usage,
            (503, _) => ErrorKind::Unreachable,
            (_, _) => ErrorKind::Failed,
        }
    }
}

/// An error with a hint on how to fix it.
#[derive(Clone, Debug)]
pub struct CliError {
    /// Kind, which determines the exit code.
    pub kind: ErrorKind,
    /// Message, in one line.
    pub message: String,
    /// How to fix the error.
    pub hint: Option<String>,
    /// The invalid option, file or setting.
    pub field: Option<String>,
    /// Problem details of the response, if the error comes from the server.
    pub problem: Option<Box<Problem>>,
    /// True if the certificate of the server is from a CA that is not trusted.
    pub is_unknown_issuer: bool,
    /// What a download or a read of logs lacks.
    pub missing: Box<[Undelivered]>,
}

/// A file or a task that was not delivered.
#[derive(Clone, Debug, serde::Serialize)]
pub struct Undelivered {
    /// The index of its task, in an array.
    pub task: Option<u32>,
    /// Empty if the whole task is concerned.
    pub path: String,
    /// For people.
    pub reason: String,
}

impl CliError {
    /// Creates an error without a hint.
    pub fn new(kind: ErrorKind, message: impl Into<String>) -> CliError {
        CliError {
            kind,
            message: message.into(),
            hint: None,
            field: None,
            problem: None,
            is_unknown_issuer: false,
            missing: Box::default(),
        }
    }

    /// Creates a usage error.
    pub fn usage(message: impl Into<String>) -> CliError {
        CliError::new(ErrorKind::Usage, message)
    }

    /// Creates an error of kind [`ErrorKind::Failed`].
    pub fn failed(message: impl Into<String>) -> CliError {
        CliError::new(ErrorKind::Failed, message)
    }

    /// Converts the problem details of an error response.
    pub fn from_response(mut problem: Problem) -> CliError {
        sanitize_problem(&mut problem);
        problem.hint = problem.hint.as_deref().map(hint::replace_api_path);
        for invalid in &mut problem.errors {
            invalid.hint = hint::replace_api_path(&invalid.hint);
        }
        let message = match (problem.detail.is_empty(), problem.title.is_empty()) {
            (false, _) => problem.detail.clone(),
            (true, false) => problem.title.clone(),
            (true, true) => format!("the server returned status {}", problem.status),
        };
        let count = problem.errors.len();
        let first = problem.errors.first();
        let message = match first.filter(|_| count > 1) {
            Some(first) if message.starts_with(&first.field) => format!("{count} invalid fields"),
            Some(_) | None => message,
        };
        let mut hint = problem.hint.clone();
        if problem.code == code::UNAUTHENTICATED {
            hint = Some("goctl login URL".into());
        }
        CliError {
            kind: ErrorKind::from_problem(&problem),
            message,
            hint,
            field: None,
            problem: Some(Box::new(problem)),
            is_unknown_issuer: false,
            missing: Box::default(),
        }
    }

    /// Adds a hint.
    pub fn hint(mut self, hint: impl Into<String>) -> CliError {
        self.hint = Some(hint.into());
        self
    }

    /// Adds the name of the invalid option, file or setting.
    pub fn field(mut self, field: impl Into<String>) -> CliError {
        self.field = Some(field.into());
        self
    }

    /// True if the server returned this error code.
    pub fn has_code(&self, code: &str) -> bool {
        self.problem
            .as_ref()
            .is_some_and(|problem| problem.code == code)
    }
}

/// Makes a problem safe for a terminal. It may contain texts of a node or a job.
fn sanitize_problem(problem: &mut Problem) {
    let errors = problem.errors.iter_mut();
    let texts = errors
        .flat_map(|error| [&mut error.field, &mut error.message, &mut error.hint])
        .chain([&mut problem.title, &mut problem.detail])
        .chain([&mut problem.code, &mut problem.request_id])
        .chain(&mut problem.hint);
    for text in texts {
        *text = sanitize(text);
    }
}

impl fmt::Display for CliError {
    /// Formats the error for a terminal, without a trailing newline.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.kind {
            ErrorKind::Interrupted => write!(f, "{}", self.message)?,
            ErrorKind::Failed
            | ErrorKind::Usage
            | ErrorKind::NotFound
            | ErrorKind::Unauthenticated
            | ErrorKind::Forbidden
            | ErrorKind::Unreachable
            | ErrorKind::TimedOut
            | ErrorKind::Conflict
            | ErrorKind::BrokenPipe => write!(f, "error: {}", self.message)?,
        }
        let problem = self.problem.as_deref();
        let errors = problem
            .map(|problem| &problem.errors[..])
            .unwrap_or_default();
        // A single field error is already in the message and the hint.
        let is_single = errors.len() == 1 && self.message.contains(&errors[0].message);
        for field in errors.iter().filter(|_| !is_single) {
            write!(f, "\n  {}: {}", field.field, field.message)?;
            if !field.hint.is_empty() {
                write!(f, " ({})", field.hint)?;
            }
        }
        let shown = |hint: &&String| !is_single && errors.iter().any(|field| field.hint == **hint);
        if let Some(hint) = self.hint.as_ref().filter(|hint| !shown(hint)) {
            write!(f, "\n  hint: {hint}")?;
        }
        if let Some(problem) = problem.filter(|problem| !problem.code.is_empty()) {
            write!(f, "\n  [{}]", problem.code)?;
            if !problem.request_id.is_empty() {
                write!(f, " request {}", problem.request_id)?;
            }
        }
        Ok(())
    }
}

impl std::error::Error for CliError {}

impl From<UsageError> for CliError {
    fn from(error: UsageError) -> CliError {
        CliError {
            hint: error.hint,
            field: error.field,
            ..CliError::usage(error.message)
        }
    }
}

impl From<CliError> for UsageError {
    fn from(error: CliError) -> UsageError {
        UsageError {
            message: error.message,
            hint: error.hint,
            field: error.field,
        }
    }
}

impl From<std::io::Error> for CliError {
    fn from(error: std::io::Error) -> CliError {
        match error.kind() {
            std::io::ErrorKind::BrokenPipe => CliError::new(ErrorKind::BrokenPipe, "broken pipe"),
            _ => CliError::failed(error.to_string()),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn response_cannot_control_the_terminal() {
        let error = CliError::from_response(Problem {
            detail: "a\x1b[2J".into(),
            hint: Some("b\x07c".into()),
            ..Problem::default()
        });
        assert_eq!(error.to_string(), "error: a [2J\n  hint: b c");
    }
}
