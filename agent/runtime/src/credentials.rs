//! Source of registry credentials, which a container engine needs to pull private images.

use agent_core::runtime_error::RuntimeError;
use model::jobs::assignment::AttemptRef;
use transport::message::RegistryCredentials;

/// Source of registry credentials.
#[async_trait::async_trait]
pub trait CredentialProvider: Send + Sync {
    /// Returns the credentials for the registry of the image of this step of the attempt, if its
    /// owner or project has any.
    ///
    /// # Errors
    /// [`RuntimeError::Secret`] if access is denied; [`RuntimeError::NoHeadAvailable`].
    async fn credentials(
        &self,
        attempt: AttemptRef,
        step: usize,
    ) -> Result<Option<RegistryCredentials>, RuntimeError>;
}
