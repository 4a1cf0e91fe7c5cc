//! How a proxy command names the job to the SSH gateway.
//!
//! The job is normally the SSH user name. `ssh 42.go` cannot set that, so its proxy command sends
//! [`target_line`] before the bytes of the SSH client. That line is not protected. The gateway
//! therefore repeats the job in its [`identification`], which the key exchange authenticates, and
//! the proxy command compares it.

use std::fmt::Display;

/// Start of the [`target_line`].
pub const TARGET_PREFIX: &str = "Job: ";
/// The identification of the gateway (RFC 4253, section 4.2) if it has received no [`target_line`].
pub const IDENTIFICATION: &str = "SSH-2.0-GODocker";

/// The line that names a job (`42`) or task (`42_7`), with CR LF.
pub fn target_line(target: impl Display) -> String {
    format!("{TARGET_PREFIX}{target}\r\n")
}

/// The identification of the gateway in response to a [`target_line`], without CR LF.
pub fn identification(target: impl Display) -> String {
    format!("{IDENTIFICATION} job {target}")
}
