//! Classifies failed requests: whether another head should be tried.

use std::time::Duration;

use api_types::header;
use api_types::problem::{Problem, code};
use reqwest::Response;

use crate::error::{CliError, ErrorKind};
use crate::limits::PROBLEM_BYTES_MAX;

/// Why a request to a single head failed.
pub(super) enum SendError {
    /// The connection failed; nothing was sent.
    ConnectFailed(String),
    /// The certificate of the head is invalid; nothing was sent.
    Untrusted(CliError),
    /// The head cannot serve the request now and changed nothing. With the time from `Retry-After`.
    Unavailable(CliError, Option<Duration>),
    /// The connection broke or the outcome is unknown; the request may have taken effect.
    Ambiguous(CliError),
    /// Any head would return this error.
    Permanent(CliError),
}

/// Converts a response with an error status.
pub(super) async fn api_error(mut response: Response) -> SendError {
    let status = response.status();
    let retry_after = response.headers().get("Retry-After");
    let wait = retry_after.and_then(|text| text.to_str().ok()?.parse().ok());
    let request_id = response.headers().get(header::REQUEST_ID);
    let request_id = request_id
        .and_then(|id| id.to_str().ok())
        .unwrap_or_default()
        .to_owned();
    let mut body = Vec::new();
    while body.len() < PROBLEM_BYTES_MAX {
        match response.chunk().await {
            Ok(Some(chunk)) => body.extend_from_slice(&chunk),
            Ok(None) | Err(_) => break,
        }
    }
    let mut problem: Problem = serde_json::from_slice(&body).unwrap_or_default();
    problem.status = status.as_u16();
    if problem.request_id.is_empty() {
        problem.request_id = request_id;
    }
    if problem.title.is_empty() {
        problem.title = status.to_string();
    }
    let unknown = problem.code == code::OUTCOME_UNKNOWN;
    let error = CliError::from_response(problem);
    match status.as_u16() {
        504 | 503 if unknown => SendError::Ambiguous(error),
        503 | 429 => SendError::Unavailable(error, wait.map(Duration::from_secs)),
        _ => SendError::Permanent(error),
    }
}

pub(super) fn all_unreachable(errors: &[String]) -> CliError {
    CliError::new(
        ErrorKind::Unreachable,
        format!("no head is reachable: {}", errors.join("; ")),
    )
    .hint("check the network and the cluster; heads: goctl context list")
}

/// The error for an exceeded `--timeout`.
pub fn timed_out() -> CliError {
    CliError::new(ErrorKind::TimedOut, "--timeout exceeded")
}

/// The error for a response whose body ended early.
pub fn response_interrupted(error: &reqwest::Error) -> CliError {
    CliError::new(
        ErrorKind::Unreachable,
        format!("response interrupted: {}", root_cause(error)),
    )
}

/// The text of the root cause of an error.
pub(super) fn root_cause(error: &dyn std::error::Error) -> String {
    let mut texts = Vec::new();
    let mut next = error.source();
    while let Some(cause) = next {
        texts.push(cause.to_string());
        next = cause.source();
    }
    texts.pop().unwrap_or_else(|| error.to_string())
}

/// The cause of an error, if TLS has failed.
pub(super) fn tls_error<'a>(
    error: &'a (dyn std::error::Error + 'static),
) -> Option<&'a rustls::Error> {
    // `source` of an I/O error skips the error inside it.
    match error.downcast_ref::<std::io::Error>() {
        Some(error) => tls_error(error.get_ref()?),
        None => error.downcast_ref().or_else(|| tls_error(error.source()?)),
    }
}

/// Detects a wrong scheme in the URL of a head: `http` for a port with TLS, or the other way round.
/// Retrying would not help.
pub(super) fn wrong_scheme(head: &str, cause: &str) -> Option<CliError> {
    let (scheme, other) = match head.split_once("://")? {
        ("http", rest) if cause.starts_with("invalid HTTP") => ("http", format!("https://{rest}")),
        ("https", rest) if cause.contains("InvalidContentType") => {
            ("https", format!("http://{rest}"))
        }
        (_, _) => return None,
    };
    let message = format!("{head} does not use {scheme}");
    Some(CliError::new(ErrorKind::Unreachable, message).hint(format!("did you mean {other}?")))
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

    use super::*;

    #[test]
    fn wrong_scheme_suggests_the_other_one() {
        let hint =
            |head: &str, reason: &str| wrong_scheme(head, reason).map(|error| error.hint.unwrap());
        let plain = "invalid HTTP version parsed";
        assert_eq!(
            hint("http://h:1", plain).unwrap(),
            "did you mean https://h:1?"
        );
        let secret = "received corrupt message of type InvalidContentType";
        assert_eq!(
            hint("https://h:1", secret).unwrap(),
            "did you mean http://h:1?"
        );
        assert_eq!(hint("https://h:1", "tls handshake eof"), None);
        assert_eq!(hint("http://h:1", "connection reset"), None);
    }
}
