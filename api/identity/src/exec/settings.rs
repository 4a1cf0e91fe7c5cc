//! Settings of an identity provider that runs a program.

use serde::Deserialize;

use crate::limits::{ARGV_MAX, CACHE_TTL_MS, SETTING_BYTES_MAX, TIMEOUT_MS};
use crate::{IdRange, IdentityError};

/// Configuration with `kind = "exec"`.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct ExecSettings {
    /// The program's absolute path and its arguments. No shell is involved.
    pub command: Vec<String>,
    /// The time-out of a request, in milliseconds. The program is killed afterwards.
    #[serde(default = "default_timeout")]
    pub timeout_ms: u64,
    /// How long an account may be cached, in milliseconds.
    #[serde(default = "default_cache_ttl")]
    pub cache_ttl_ms: u64,
    /// Minimum ids of accounts.
    #[serde(default)]
    pub ids: IdRange,
}

fn default_timeout() -> u64 {
    TIMEOUT_MS
}

fn default_cache_ttl() -> u64 {
    CACHE_TTL_MS
}

impl ExecSettings {
    pub(crate) fn validate(&self) -> Result<(), IdentityError> {
        let invalid = |reason: String| Err(IdentityError::misconfigured("command", reason));
        if self
            .command
            .first()
            .is_none_or(|program| !program.starts_with('/'))
        {
            return invalid("must start with the program's absolute path".into());
        }
        if self.command.len() > ARGV_MAX {
            return invalid(format!("more than {ARGV_MAX} arguments"));
        }
        let unusable = |arg: &String| arg.contains('\0') || arg.len() > SETTING_BYTES_MAX;
        if self.command.iter().any(unusable) {
            return invalid(format!(
                "an argument is longer than {SETTING_BYTES_MAX} bytes or contains NUL"
            ));
        }
        Ok(())
    }
}
