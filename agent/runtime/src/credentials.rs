//! Source of registry credentials, which a container engine needs to pull private images.

use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::AttemptRef;
use model::store::BoxFuture;
use transport::message::RegistryCredentials;

/// Source of registry credentials.
pub trait CredentialProvider: Send + Sync {
    /// Returns the credentials for the registry of the image of this step of the attempt, if its
    /// owner or project has any.
    ///
    /// # Errors
    /// [`RuntimeError::Secret`] if access is denied; [`RuntimeError::NoHeadAvailable`].
    fn credentials(
        &self,
        attempt: AttemptRef,
        step: usize,
    ) -> BoxFuture<'_, Result<Option<RegistryCredentials>, RuntimeError>>;
}
