//! Classifies the engine's errors about registries, and replaces their text.
//!
//! The engine quotes the registry's response. An image reference can name any host, so that may
//! come from a service that only the node can reach (server-side request forgery).

use PullErrorKind::{Node, Permanent, Transient};

/// Whether a failed pull is retried.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum PullErrorKind {
    /// A retry would get the same response.
    Permanent,
    /// A retry may succeed.
    Transient,
    /// The node has failed, not the image.
    Node,
}

const DENIED: &str = "access denied: the repository does not exist, or requires a login";
const NOT_FOUND: &str = "not found in the registry: check the name and the tag";
const INVALID_RESPONSE: &str = "invalid response from the registry";
pub(super) const TIMED_OUT: &str = "the registry sent no data in time";
const RATE_LIMITED: &str = "registry rate limit reached";
const CORRUPTED: &str = "a layer or manifest does not match its digest";
const OTHER: &str = "the pull failed: an administrator can find the cause in the node's log";

/// Part of the engine's error, its kind, and the message for users. The first match applies.
const ERRORS: [(&str, PullErrorKind, &str); 30] = [
    (" response body: ", Transient, INVALID_RESPONSE),
    (": malformed ", Transient, INVALID_RESPONSE),
    ("unexpected HTTP status", Transient, INVALID_RESPONSE),
    (": permission denied", Transient, OTHER),
    ("denied", Permanent, DENIED),
    ("unauthorized", Permanent, DENIED),
    ("no basic auth credentials", Permanent, DENIED),
    ("authentication required", Permanent, DENIED),
    ("401 Unauthorized", Permanent, DENIED),
    ("403 Forbidden", Permanent, DENIED),
    ("no match for platform", Permanent, "no matching platform"),
    ("no matching manifest", Permanent, "no matching platform"),
    ("manifest unknown", Permanent, NOT_FOUND),
    ("not found", Permanent, NOT_FOUND),
    ("invalid reference", Permanent, "invalid image reference"),
    ("verification failed", Transient, CORRUPTED),
    ("unexpected commit digest", Transient, CORRUPTED),
    ("toomanyrequests", Transient, RATE_LIMITED),
    ("rate limit", Transient, RATE_LIMITED),
    ("429 Too Many Requests", Transient, RATE_LIMITED),
    ("x509: ", Transient, "untrusted registry certificate"),
    ("no such host", Transient, "registry host not found"),
    ("connection refused", Transient, "connection refused"),
    ("sent no data", Transient, TIMED_OUT),
    ("i/o timeout", Transient, TIMED_OUT),
    ("Timeout exceeded", Transient, TIMED_OUT),
    // The engine's prefix for a registry error without a known code.
    ("unknown: ", Transient, OTHER),
    ("error from registry", Transient, OTHER),
    ("unexpected status", Transient, INVALID_RESPONSE),
    ("no space left on device", Node, "no space left on device"),
];

/// Logs an error of the engine. Returns its kind and the message for users.
pub(super) fn classify(reference: &str, error: &str) -> (PullErrorKind, &'static str) {
    let text = model::text::truncated(error.to_owned());
    tracing::info!(reference, error = text, "registry request failed");
    let known = ERRORS.iter().find(|(part, ..)| error.contains(part));
    known.map_or((Transient, OTHER), |(_, kind, message)| (*kind, message))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn responses_are_classified_and_never_quoted() {
        for (error, expected) in [
            (
                "HTTP 404 response body: secret no space left on device",
                (Transient, INVALID_RESPONSE),
            ),
            (
                "authentication required - incorrect username or password",
                (Permanent, DENIED),
            ),
            (
                "unexpected status from HEAD request to u: 403 Forbidden",
                (Permanent, DENIED),
            ),
            (
                "error from registry: You have reached your pull rate limit",
                (Transient, RATE_LIMITED),
            ),
            (
                "error from registry: no space left on device",
                (Transient, OTHER),
            ),
            (
                "no match for platform in manifest: not found",
                (Permanent, "no matching platform"),
            ),
            ("denied: secret", (Permanent, DENIED)),
            (
                "received unexpected HTTP status: 500 no space left on device",
                (Transient, INVALID_RESPONSE),
            ),
            (
                "write /layer: no space left on device",
                (Node, "no space left on device"),
            ),
        ] {
            assert_eq!(classify("a:1", error), expected, "{error}");
        }
    }
}
