//! Configuration of an identity provider. It contains no password, and validating it reads no file.

use serde::Deserialize;

pub use crate::account::IdRange;
pub use crate::exec::ExecSettings;
pub use crate::ldap::{Attributes, GroupSettings, LdapSettings};
pub use crate::oidc::OidcSettings;
pub use crate::pam::PamSettings;

use crate::IdentityError;
use crate::validate::{check_cache_ttl, check_timeout};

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
    /// Single sign-on with OpenID Connect.
    Oidc(Box<OidcSettings>),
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
            ProviderConfig::Oidc(oidc) => (oidc.timeout_ms, &oidc.ids),
        };
        check_timeout("timeout_ms", timeout_ms)?;
        check_cache_ttl(self.cache_ttl_ms())?;
        ids.validate()?;
        match self {
            ProviderConfig::Ldap(ldap) => ldap.validate(),
            ProviderConfig::Pam(pam) => pam.validate(),
            ProviderConfig::Exec(exec) => exec.validate(),
            ProviderConfig::Oidc(oidc) => oidc.validate(),
        }
    }

    /// How long an account may be cached, in milliseconds. 0 disables the cache.
    pub fn cache_ttl_ms(&self) -> u64 {
        match self {
            ProviderConfig::Ldap(ldap) => ldap.cache_ttl_ms,
            ProviderConfig::Pam(pam) => pam.cache_ttl_ms,
            ProviderConfig::Exec(exec) => exec.cache_ttl_ms,
            ProviderConfig::Oidc(_) => 0,
        }
    }
}

#[cfg(test)]
#[path = "settings/tests.rs"]
mod tests;
