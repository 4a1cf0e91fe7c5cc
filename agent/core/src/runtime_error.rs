//! Errors of a runtime: whether a call may be retried depends on the variant.

use std::path::PathBuf;

/// Why a call to a runtime failed.
#[derive(Debug, thiserror::Error)]
pub enum RuntimeError {
    /// The image is not available: unknown, denied by its registry, or absent and not to be pulled.
    /// Do not retry.
    #[error("image {image}: {reason}")]
    Image {
        /// The image that the job names.
        image: String,
        /// The engine's message.
        reason: String,
    },
    /// Other nodes may have the image that the job has pinned, but this one cannot get it.
    #[error("this node cannot get the version of {image} that the job has pinned: {reason}")]
    LacksImage {
        /// The image that the job names.
        image: String,
        /// What the node has found instead.
        reason: String,
    },
    /// The program cannot be executed. Do not retry.
    #[error("cannot start: {reason}")]
    StartFailed {
        /// The engine's message.
        reason: String,
        /// The exit code that `docker run` would have: 126 not executable, 127 not found.
        code: i32,
    },
    /// The engine rejected the request. Do not retry.
    #[error("invalid container request: {reason}")]
    InvalidRequest {
        /// The engine's message.
        reason: String,
    },
    /// The job may not use a secret, or the secret cannot be mounted on this node. Do not retry.
    #[error("secrets: {reason}")]
    Secret {
        /// The reason; never contains a secret's value.
        reason: String,
    },
    /// No head answered. Retry.
    #[error("no head sent the {what} of the attempt within {seconds} s")]
    NoHeadAvailable {
        /// What was requested.
        what: &'static str,
        /// The timeout.
        seconds: u64,
    },
    /// The engine did not answer in time, so the state is unknown. Retry.
    #[error("container engine timed out on `{call}` after {seconds} s")]
    TimedOut {
        /// The name of the call.
        call: &'static str,
        /// The timeout.
        seconds: u64,
    },
    /// The engine is not reachable or failed, so the state is unknown. Retry.
    #[error("container engine failed on `{call}`: {reason}")]
    Unavailable {
        /// The name of the call.
        call: &'static str,
        /// The engine's message.
        reason: String,
    },
    /// The storage of job directories is not mounted or belongs to another cluster. Nothing was
    /// created.
    #[error("{reason}")]
    Storage {
        /// Which storage, why, and what to do.
        reason: String,
    },
    /// An I/O error on this node's disk.
    #[error("{path}: {source}")]
    Io {
        /// The file or directory.
        path: PathBuf,
        /// The I/O error.
        #[source]
        source: std::io::Error,
    },
    /// The attempt does not exist on this node.
    #[error("no such container")]
    NotFound,
}

/// Longest error text to store or report, in bytes.
const ERROR_BYTES_MAX: usize = 1_000;

/// The first line of an error text. Cuts a long one in the middle, because both ends matter.
pub fn first_line(text: &str) -> String {
    let line = text.trim().lines().next().unwrap_or_default();
    let line = line.replace(char::is_control, "");
    if line.len() <= ERROR_BYTES_MAX {
        return line;
    }
    let half = ERROR_BYTES_MAX / 2;
    let head = line.floor_char_boundary(half);
    let tail = line.ceil_char_boundary(line.len() - half);
    format!("{} … {}", &line[..head], &line[tail..])
}
