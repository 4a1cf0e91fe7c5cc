//! Errors of identity providers, one variant per decision of the caller.

use std::error::Error;

/// Why an account could not be authenticated or looked up.
#[derive(Debug, thiserror::Error)]
pub enum IdentityError {
    /// Wrong password or unknown login. The two are not distinguished, so logins cannot be probed.
    #[error("wrong login or password")]
    InvalidCredentials,
    /// More than one LDAP entry matches the login.
    #[error("more than one LDAP entry matches this login: narrow `base` or `filter`")]
    Ambiguous,
    /// The account exists, but its entry lacks a required attribute or has a value that is not
    /// allowed.
    #[error("invalid account entry: {reason}")]
    InvalidEntry {
        /// What is wrong with the entry.
        reason: String,
    },
    /// The provider did not respond, or its response was invalid. Retryable.
    #[error("identity provider unavailable: {reason}")]
    Unavailable {
        /// The operation that failed.
        reason: String,
        /// The underlying error.
        #[source]
        source: Option<Box<dyn Error + Send + Sync>>,
    },
    /// A setting is invalid. Not retryable.
    #[error("{field}: {reason}")]
    Misconfigured {
        /// The configuration key.
        field: &'static str,
        /// The allowed values, and the fix.
        reason: String,
    },
}

impl IdentityError {
    pub(crate) fn invalid_entry(reason: impl Into<String>) -> IdentityError {
        IdentityError::InvalidEntry {
            reason: reason.into(),
        }
    }

    pub(crate) fn unavailable(reason: impl Into<String>) -> IdentityError {
        IdentityError::Unavailable {
            reason: reason.into(),
            source: None,
        }
    }

    pub(crate) fn unavailable_from(
        reason: impl Into<String>,
        source: impl Into<Box<dyn Error + Send + Sync>>,
    ) -> IdentityError {
        IdentityError::Unavailable {
            reason: reason.into(),
            source: Some(source.into()),
        }
    }

    pub(crate) fn misconfigured(field: &'static str, reason: impl Into<String>) -> IdentityError {
        IdentityError::Misconfigured {
            field,
            reason: reason.into(),
        }
    }
}
