//! Identity providers: authenticate users and look up their accounts in LDAP, PAM or a program.
//! [`oidc`] signs them on in a browser.
//!
//! This crate stores nothing and knows nothing of jobs or of Raft. Every failure is an error, never
//! a successful login. [`Account::new`] validates the entries of all providers.

pub mod account;
pub mod cached;
pub mod error;
pub mod exec;
pub mod ldap;
pub mod limits;
pub mod oidc;
pub mod pam;
pub mod secret;
pub mod settings;
mod validate;

mod blocking;
mod sanitize;
mod validated;

pub use account::{Account, IdRange, ProviderEntry};
pub use cached::Cached;
pub use error::IdentityError;
pub use secret::Secret;
pub use settings::ProviderConfig;
use validated::Validated;

/// Authenticates users and looks up accounts.
///
/// Every method has its own time-out and is cancel safe.
#[async_trait::async_trait]
pub trait IdentityProvider: Send + Sync {
    /// Checks a password and returns the account.
    ///
    /// # Errors
    /// [`IdentityError::InvalidCredentials`] for a wrong password and for an unknown login. Any
    /// other error says nothing about the password; the login must be rejected all the same.
    async fn authenticate(&self, login: &str, password: &str) -> Result<Account, IdentityError>;

    /// Returns the current account without a password check; `None` if the login does not exist.
    ///
    /// # Errors
    /// If the provider is unavailable or the account entry is invalid.
    async fn lookup(&self, login: &str) -> Result<Option<Account>, IdentityError>;
}

/// Creates the identity provider for this configuration. It contacts no server and caches nothing:
/// see [`Cached`].
///
/// `secret` is the password of `bind_dn`. OpenID Connect has no passwords: see [`oidc::Oidc`].
///
/// # Errors
/// [`IdentityError::Misconfigured`] with the field and the fix.
pub fn open(
    settings: ProviderConfig,
    secret: Option<Secret>,
) -> Result<Box<dyn IdentityProvider>, IdentityError> {
    settings.validate()?;
    let unexpected_secret = || {
        let reason = "a secret is only allowed with kind = \"ldap\" or \"oidc\": remove it";
        IdentityError::misconfigured("secret", reason)
    };
    Ok(match settings {
        ProviderConfig::Oidc(_) => {
            return Err(IdentityError::misconfigured(
                "kind",
                "oidc checks no passwords",
            ));
        }
        ProviderConfig::Ldap(settings) => {
            Box::new(Validated::new(ldap::Ldap::open(settings, secret)?))
        }
        ProviderConfig::Pam(_) | ProviderConfig::Exec(_) if secret.is_some() => {
            return Err(unexpected_secret());
        }
        ProviderConfig::Pam(settings) => {
            Box::new(Validated::new(pam::PamProvider::open(settings)?))
        }
        ProviderConfig::Exec(settings) => Box::new(Validated::new(exec::Exec::open(settings))),
    })
}
