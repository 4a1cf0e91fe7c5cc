//! Settings of the PAM identity provider.

use std::path::PathBuf;

use serde::Deserialize;

use crate::account::is_login;
use crate::limits::{CACHE_TTL_MS, TIMEOUT_MS};
use crate::{IdRange, IdentityError};

/// Configuration of the node's own accounts, with PAM for passwords.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct PamSettings {
    /// The name of the PAM service, a file in `/etc/pam.d`.
    #[serde(default = "default_service")]
    pub service: String,
    /// A directory of PAM services instead of `/etc/pam.d`. Needs libpam 1.4.
    #[serde(default)]
    pub pam_dir: Option<PathBuf>,
    /// The time-out of a request, in milliseconds. PAM modules delay their response to a wrong
    /// password.
    #[serde(default = "default_timeout")]
    pub timeout_ms: u64,
    /// How long an account may be cached, in milliseconds.
    #[serde(default = "default_cache_ttl")]
    pub cache_ttl_ms: u64,
    /// Minimum ids of accounts.
    #[serde(default)]
    pub ids: IdRange,
}

fn default_service() -> String {
    "godocker".into()
}

fn default_timeout() -> u64 {
    TIMEOUT_MS
}

fn default_cache_ttl() -> u64 {
    CACHE_TTL_MS
}

impl Default for PamSettings {
    fn default() -> PamSettings {
        PamSettings {
            service: default_service(),
            pam_dir: None,
            timeout_ms: default_timeout(),
            cache_ttl_ms: default_cache_ttl(),
            ids: IdRange::default(),
        }
    }
}

impl PamSettings {
    pub(crate) fn validate(&self) -> Result<(), IdentityError> {
        // The syntax of a login also excludes path separators.
        if !is_login(&self.service) {
            let reason = "must be the name of a file in /etc/pam.d: letters, digits, `.`, `_`, `-`";
            return Err(IdentityError::misconfigured("service", reason));
        }
        let dir = self.pam_dir.as_ref();
        if dir.is_some_and(|dir| !dir.is_absolute()) {
            let reason = "must be an absolute path: remove it to use /etc/pam.d";
            return Err(IdentityError::misconfigured("pam_dir", reason));
        }
        Ok(())
    }
}
