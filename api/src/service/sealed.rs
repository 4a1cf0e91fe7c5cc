//! Values that a client carries from one head to another, but can neither read nor forge.

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;

use super::Service;
use super::error::Error;

impl Service {
    /// Encrypts a text for one purpose. The result needs no escaping in URLs and cookies.
    pub(crate) fn seal(&self, purpose: &str, text: &str) -> Result<String, Error> {
        let ciphertext = self.backend().encrypt_for(purpose, text.as_bytes());
        Ok(URL_SAFE_NO_PAD.encode(ciphertext.ok_or_else(|| Error::internal("encryption failed"))?))
    }

    /// `None` unless a head has sealed the text for this purpose.
    pub(crate) fn unseal(&self, purpose: &str, sealed: &str) -> Option<String> {
        let ciphertext = URL_SAFE_NO_PAD.decode(sealed).ok()?;
        String::from_utf8(self.backend().decrypt_for(purpose, &ciphertext)?).ok()
    }
}
