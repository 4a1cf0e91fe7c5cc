//! Clients of the configured identity providers on this head.

use std::collections::HashMap;
use std::path::{Component, Path};
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use identity::oidc::{Oidc, OidcSettings};
use identity::{Account, Cached, IdentityError, IdentityProvider, ProviderConfig, Secret};
use model::{Millis, State, users};

use crate::backend::Backend;
use crate::service::blocking;
use crate::service::error::Error;

/// Seconds after which clients retry if a provider does not respond.
const RETRY_SECONDS: u64 = 5;

/// Open clients by provider name, with the configuration that they were created from.
#[derive(Default)]
pub(crate) struct IdentityClients(Mutex<HashMap<String, ConfiguredClient>>);

/// An open client and its configuration.
type ConfiguredClient = (users::IdentityProvider, Arc<dyn IdentityProvider>);

impl IdentityClients {
    pub(crate) fn open(
        &self,
        backend: &dyn Backend,
        record: &users::IdentityProvider,
    ) -> Result<Arc<dyn IdentityProvider>, Error> {
        let mut open = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some((config, provider)) = open.get(&record.name)
            && config == record
        {
            return Ok(provider.clone());
        }
        let (config, secret) = load_config(backend, record)?;
        let lifetime = Duration::from_millis(cache_ttl(&config).0);
        let provider = identity::open(config, secret);
        let provider = provider.map_err(|error| config_error(&record.name, &error.to_string()))?;
        let provider: Arc<dyn IdentityProvider> = Arc::new(Cached::new(provider, lifetime));
        open.insert(record.name.clone(), (record.clone(), provider.clone()));
        Ok(provider)
    }

    /// Looks up an account, possibly from the cache of this head.
    pub(crate) async fn lookup(
        &self,
        backend: &dyn Backend,
        record: &users::IdentityProvider,
        login: &str,
    ) -> Result<Option<Account>, Error> {
        let result = self.open(backend, record)?.lookup(login).await;
        result.map_err(|error| lookup_error(&record.name, &error))
    }
}

/// The settings of a provider for single sign-on; `None` for one that checks passwords.
pub(crate) fn oidc_settings(record: &users::IdentityProvider) -> Option<OidcSettings> {
    match serde_json::from_str(&record.settings).ok()? {
        ProviderConfig::Oidc(settings) => Some(*settings),
        ProviderConfig::Ldap(_) | ProviderConfig::Pam(_) | ProviderConfig::Exec(_) => None,
    }
}

/// True for providers that check passwords and look up accounts.
pub(crate) fn is_directory(record: &users::IdentityProvider) -> bool {
    // This runs for every request, so most settings are not parsed.
    !record.settings.contains("oidc") || oidc_settings(record).is_none()
}

/// Creates the client of a provider for single sign-on.
pub(crate) async fn open_oidc(
    backend: &dyn Backend,
    state: &State,
    name: &str,
) -> Result<Oidc, Error> {
    let unknown = || Error::unknown("provider for single sign-on named", name);
    let record = state.identity_provider(name).ok_or_else(unknown)?;
    let settings = oidc_settings(record).ok_or_else(unknown)?;
    let secret = decrypt_secret(backend, &record.ciphertext)?;
    blocking::run_if(true, || Oidc::open(settings, secret))
        .await?
        .map_err(|error| config_error(name, &error.to_string()))
}

/// Parses the configuration of a provider and decrypts its secret.
fn load_config(
    backend: &dyn Backend,
    record: &users::IdentityProvider,
) -> Result<(ProviderConfig, Option<Secret>), Error> {
    let secret = decrypt_secret(backend, &record.ciphertext)?;
    let config = parse(&record.settings, backend.identity_programs())
        .map_err(|reason| config_error(&record.name, &reason))?;
    Ok((config, secret))
}

/// Parses a JSON configuration. Programs that a head runs as root must be in the directory
/// `programs`, where only root can install them. Otherwise a stolen administrator token would give
/// root access.
pub(crate) fn parse(text: &str, programs: &Path) -> Result<ProviderConfig, String> {
    // In two steps, so that errors have no position: it would not be that in the user's file.
    let config = serde_json::from_str(text)
        .and_then(serde_json::from_value)
        .map_err(|error| error.to_string())?;
    let (field, path) = match &config {
        ProviderConfig::Exec(exec) => ("command", exec.command.first().map(Path::new)),
        ProviderConfig::Pam(pam) => ("pam_dir", pam.pam_dir.as_deref()),
        ProviderConfig::Ldap(_) | ProviderConfig::Oidc(_) => return Ok(config),
    };
    let inside = |path: &Path| {
        let has_parent_dir = path.components().any(|part| part == Component::ParentDir);
        path.starts_with(programs) && !has_parent_dir
    };
    match path {
        Some(path) if path.is_absolute() && !inside(path) => Err(format!(
            "{field}: must be in {} on every head",
            programs.display()
        )),
        Some(_) | None => Ok(config),
    }
}

fn decrypt_secret(backend: &dyn Backend, ciphertext: &[u8]) -> Result<Option<Secret>, Error> {
    if ciphertext.is_empty() {
        return Ok(None);
    }
    let plaintext = backend.decrypt(ciphertext);
    let bytes = plaintext.ok_or_else(|| Error::internal("decrypting the secret failed"))?;
    let text = String::from_utf8(bytes);
    let text = text.map_err(|_| Error::internal("the decrypted secret is not UTF-8"))?;
    Ok(Some(Secret::new(text)))
}

/// Looks up an account at the provider, without the cache.
pub(crate) async fn lookup_now(
    backend: &dyn Backend,
    record: &users::IdentityProvider,
    login: &str,
) -> Result<Option<Account>, Error> {
    let (config, secret) = load_config(backend, record)?;
    let client = identity::open(config, secret);
    let client = client.map_err(|error| config_error(&record.name, &error.to_string()))?;
    let result = client.lookup(login).await;
    result.map_err(|error| lookup_error(&record.name, &error))
}

/// Time for which a provider's responses are cached: the configured TTL, at least one second.
pub(crate) fn cache_ttl(config: &ProviderConfig) -> Millis {
    Millis(config.cache_ttl_ms().max(1_000))
}

/// Converts an error of a provider. Its details are only logged.
pub(crate) fn lookup_error(name: &str, error: &IdentityError) -> Error {
    tracing::warn!(provider = name, %error, "identity provider request failed");
    match error {
        IdentityError::InvalidEntry { reason } => {
            let hint = "ask the administrator of the identity provider to correct the entry";
            Error::forbidden(format!("identity provider {name}: {reason}"), hint)
        }
        IdentityError::Ambiguous => {
            let hint = "ask an administrator to narrow the filter of the identity provider";
            Error::forbidden(
                format!("identity provider {name}: more than one entry matches"),
                hint,
            )
        }
        IdentityError::InvalidCredentials => {
            Error::unauthenticated("the identity provider rejected the credentials")
        }
        IdentityError::Unavailable { .. } | IdentityError::Misconfigured { .. } => {
            let detail = format!("identity provider {name} is unavailable");
            Error::overloaded(detail).with_retry_after(RETRY_SECONDS)
        }
    }
}

fn config_error(name: &str, reason: &str) -> Error {
    tracing::error!(
        provider = name,
        reason,
        "opening the identity provider failed"
    );
    let detail = format!("identity provider {name} cannot be used on this head");
    Error::overloaded(detail).with_retry_after(RETRY_SECONDS)
}

impl std::fmt::Debug for IdentityClients {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("IdentityClients").finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn programs_must_be_in_the_configured_directory() {
        let read = |config: serde_json::Value| {
            let config = parse(&config.to_string(), Path::new("/etc/godocker/identity"));
            config.map(drop)
        };
        let exec = |program: &str| serde_json::json!({"kind": "exec", "command": [program]});
        assert_eq!(read(exec("/etc/godocker/identity/accounts")), Ok(()));
        for program in [
            "/bin/sh",
            "/etc/godocker/identity/../../../bin/sh",
            "/etc/godocker/identity-2/accounts",
        ] {
            let reason = read(exec(program)).unwrap_err();
            assert!(
                reason.starts_with("command: must be in /etc/godocker/identity"),
                "{reason}"
            );
        }
        let pam = |dir: &str| serde_json::json!({"kind": "pam", "pam_dir": dir});
        assert!(read(pam("/tmp/pam.d")).is_err());
        assert_eq!(read(pam("/etc/godocker/identity/pam.d")), Ok(()));
        assert_eq!(read(serde_json::json!({"kind": "pam"})), Ok(()));
    }
}
