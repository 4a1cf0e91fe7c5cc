//! Configuration of an identity provider. It contains no password, and validating it reads no file.

use std::time::Duration;

use serde::Deserialize;

pub use crate::account::IdRange;
pub use crate::exec::ExecSettings;
pub use crate::ldap::{Attributes, GroupSettings, LdapSettings};
pub use crate::pam::PamSettings;

use crate::IdentityError;
use crate::limits::{CACHE_TTL_MS_MAX, SETTING_BYTES_MAX, TIMEOUT_MS_MAX};

/// Configuration of one identity provider.
#[derive(Clone, PartialEq, Eq, Debug, Deserialize)]
#[serde(tag = "kind", rename_all = "lowercase")]
pub enum ProviderConfig {
    /// LDAP servers.
    Ldap(Box<LdapSettings>),
    /// The node's own accounts (NSS), with PAM for passwords.
    Pam(PamSettings),
    /// An external program.
    Exec(ExecSettings),
}

impl ProviderConfig {
    /// Checks all settings.
    ///
    /// # Errors
    /// [`IdentityError::Misconfigured`] for the first setting that is wrong.
    pub fn validate(&self) -> Result<(), IdentityError> {
        let (timeout_ms, ids) = match self {
            ProviderConfig::Ldap(ldap) => (ldap.timeout_ms, &ldap.ids),
            ProviderConfig::Pam(pam) => (pam.timeout_ms, &pam.ids),
            ProviderConfig::Exec(exec) => (exec.timeout_ms, &exec.ids),
        };
        check_timeout("timeout_ms", timeout_ms)?;
        check_cache_ttl(self.cache_ttl_ms())?;
        ids.validate()?;
        match self {
            ProviderConfig::Ldap(ldap) => ldap.validate(),
            ProviderConfig::Pam(pam) => pam.validate(),
            ProviderConfig::Exec(exec) => exec.validate(),
        }
    }

    /// How long an account may be cached, in milliseconds. 0 disables the cache.
    pub fn cache_ttl_ms(&self) -> u64 {
        match self {
            ProviderConfig::Ldap(ldap) => ldap.cache_ttl_ms,
            ProviderConfig::Pam(pam) => pam.cache_ttl_ms,
            ProviderConfig::Exec(exec) => exec.cache_ttl_ms,
        }
    }
}

pub(crate) fn check_timeout(field: &'static str, ms: u64) -> Result<(), IdentityError> {
    if (1..=TIMEOUT_MS_MAX).contains(&ms) {
        return Ok(());
    }
    let reason = format!("{ms} is not between 1 and {TIMEOUT_MS_MAX}: use 10000 for most sites");
    Err(IdentityError::misconfigured(field, reason))
}

fn check_cache_ttl(ms: u64) -> Result<(), IdentityError> {
    if ms <= CACHE_TTL_MS_MAX {
        return Ok(());
    }
    let reason = format!("{ms} is more than {CACHE_TTL_MS_MAX}: deleted accounts would stay valid");
    Err(IdentityError::misconfigured("cache_ttl_ms", reason))
}

/// Checks that a setting is one non-empty line of at most [`SETTING_BYTES_MAX`] bytes.
pub(crate) fn check_text(field: &'static str, text: &str) -> Result<(), IdentityError> {
    if (1..=SETTING_BYTES_MAX).contains(&text.len()) && !text.contains(char::is_control) {
        return Ok(());
    }
    let reason = format!("must be one line of 1 to {SETTING_BYTES_MAX} bytes");
    Err(IdentityError::misconfigured(field, reason))
}

/// Converts a validated time-out.
pub(crate) fn millis(ms: u64) -> Duration {
    Duration::from_millis(ms)
}

#[cfg(test)]
#[path = "settings/tests.rs"]
mod tests;
