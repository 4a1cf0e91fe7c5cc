//! An identity provider wrapper that rejects malformed logins and passwords before any request.
//!
//! [`crate::open`] wraps every provider in it, so the providers need not check their input.

use crate::account::{is_login, is_password};
use crate::{Account, IdentityError, IdentityProvider};

/// Rejects malformed input and forwards everything else to the inner provider.
pub(crate) struct Validated<D> {
    inner: D,
}

impl<D: IdentityProvider> Validated<D> {
    /// Wraps a provider.
    pub(crate) fn new(inner: D) -> Validated<D> {
        Validated { inner }
    }
}

#[async_trait::async_trait]
impl<D: IdentityProvider> IdentityProvider for Validated<D> {
    async fn authenticate(&self, login: &str, password: &str) -> Result<Account, IdentityError> {
        if is_login(login) && is_password(password) {
            return self.inner.authenticate(login, password).await;
        }
        Err(IdentityError::InvalidCredentials)
    }

    async fn lookup(&self, login: &str) -> Result<Option<Account>, IdentityError> {
        if is_login(login) {
            return self.inner.lookup(login).await;
        }
        Ok(None)
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use super::*;

    /// A provider that marks each forwarded request with `Ambiguous`.
    struct Forwarded;

    #[async_trait::async_trait]
    impl IdentityProvider for Forwarded {
        async fn authenticate(&self, _: &str, _: &str) -> Result<Account, IdentityError> {
            Err(IdentityError::Ambiguous)
        }

        async fn lookup(&self, _: &str) -> Result<Option<Account>, IdentityError> {
            Err(IdentityError::Ambiguous)
        }
    }

    #[tokio::test]
    async fn malformed_input_is_not_forwarded() {
        let provider = Validated::new(Forwarded);
        let authenticate = async |login: &str, password: &str| {
            provider.authenticate(login, password).await.unwrap_err()
        };
        for login in ["", "a b", "*", "a)(uid=*", "-a", "a\0", "é"] {
            assert!(
                matches!(provider.lookup(login).await, Ok(None)),
                "{login:?}"
            );
            let error = authenticate(login, "x").await;
            assert!(
                matches!(error, IdentityError::InvalidCredentials),
                "{login:?}"
            );
        }
        for password in ["", "a\0b"] {
            let error = authenticate("ada", password).await;
            assert!(
                matches!(error, IdentityError::InvalidCredentials),
                "{password:?}"
            );
        }
        let error = provider.lookup("ada").await.unwrap_err();
        assert!(matches!(error, IdentityError::Ambiguous));
        assert!(matches!(
            authenticate("ada", "x").await,
            IdentityError::Ambiguous
        ));
    }
}
