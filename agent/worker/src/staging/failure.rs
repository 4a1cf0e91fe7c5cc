//! Why a request of a transfer has failed, and whether it is worth another try.

use agent_core::error_chain::error_chain;
use agent_core::runtime_error::first_line;
use reqwest::{Response, StatusCode};

/// Bytes of an error response that are searched for its cause.
const BODY_BYTES_MAX: usize = 4 << 10;

/// A failed request.
pub(super) struct Failure {
    pub(super) message: String,
    pub(super) is_transient: bool,
    /// The code of the error, if the server has sent one as S3 does.
    pub(super) s3_code: Option<String>,
    /// True if the server has answered that there is no such file.
    pub(super) is_missing: bool,
}

impl Failure {
    pub(super) fn transient(message: String) -> Failure {
        Failure {
            message,
            s3_code: None,
            is_missing: false,
            is_transient: true,
        }
    }

    /// Describes a response with an unexpected status.
    pub(super) async fn of_response(mut response: Response) -> Failure {
        let mut body = Vec::new();
        while body.len() < BODY_BYTES_MAX
            && let Ok(Some(chunk)) = response.chunk().await
        {
            body.extend_from_slice(&chunk);
        }
        let body = String::from_utf8_lossy(&body);
        let mut failure = Failure::of_body(response.status(), &body);
        let region = response.headers().get("x-amz-bucket-region");
        let region = region
            .and_then(|name| name.to_str().ok())
            .or(element(&body, "Region"));
        if let Some(region) =
            region.filter(|_| matches!(response.status().as_u16(), 301 | 307 | 400))
        {
            failure.message += &format!(" (the bucket needs region={:.40})", first_line(region));
        }
        failure
    }

    /// Describes an error with the code and the message of an S3 server, if `body` has them.
    pub(super) fn of_body(status: StatusCode, body: &str) -> Failure {
        let code = element(body, "Code");
        let mut message = format!("HTTP {status}");
        for text in code.into_iter().chain(element(body, "Message")) {
            message += &format!(": {:.200}", first_line(&text.replace("&#39;", "'")));
        }
        Failure {
            message,
            s3_code: code.map(String::from),
            is_missing: status == StatusCode::NOT_FOUND,
            is_transient: matches!(status.as_u16(), 408 | 429 | 500 | 502..=504)
                || matches!(code, Some("RequestTimeout" | "InternalError" | "SlowDown")),
        }
    }
}

impl From<String> for Failure {
    fn from(message: String) -> Failure {
        Failure {
            message,
            s3_code: None,
            is_missing: false,
            is_transient: false,
        }
    }
}

impl From<reqwest::Error> for Failure {
    /// Omits the URL, which may contain a signature.
    fn from(error: reqwest::Error) -> Failure {
        let is_invalid = error.is_builder();
        let message = error_chain(&error.without_url());
        Failure {
            s3_code: None,
            is_missing: false,
            is_transient: !is_invalid && !message.contains("invalid peer certificate"),
            message,
        }
    }
}

/// The text of an XML element. The parsers of `rusty_s3` require a namespace, which some servers
/// omit.
pub(super) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    rest.split_once('<').map(|(text, _)| text)
}
