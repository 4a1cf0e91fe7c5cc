//! Tests of the LDAP identity provider: against a real `slapd`, which each test starts, and against
//! fake servers that misbehave.

mod accounts;
mod ca;
mod certificates;
mod corpus;
mod injection;
mod invalid_responses;
mod network_faults;
mod slapd;

use identity::{IdentityError, IdentityProvider, ProviderConfig, Secret};

use crate::is_denied;

/// Opens the provider. The secret is the password of slapd's service account. Time-outs that the
/// test does not set are so long that they only end a hang.
fn open(settings: &str) -> Box<dyn IdentityProvider> {
    let mut settings: toml::Table = toml::from_str(settings).unwrap();
    for (key, ms) in [("network_timeout_ms", 60_000), ("timeout_ms", 120_000)] {
        settings.entry(key).or_insert(toml::Value::Integer(ms));
    }
    let settings: ProviderConfig = settings.try_into().unwrap();
    let secret = matches!(&settings, ProviderConfig::Ldap(ldap) if ldap.bind_dn.is_some());
    identity::open(
        settings,
        secret.then(|| Secret::new(slapd::READER_PASSWORD)),
    )
    .unwrap()
}

/// The error with all its sources, on one line.
fn error_chain<T: std::fmt::Debug>(result: Result<T, IdentityError>) -> String {
    let error = result.unwrap_err();
    let mut text = error.to_string();
    let mut source = std::error::Error::source(&error);
    while let Some(cause) = source {
        text += &format!(": {cause}");
        source = cause.source();
    }
    text
}

/// Like [`error_chain`], for an error that must be `Unavailable`.
fn unavailable<T: std::fmt::Debug>(result: Result<T, IdentityError>) -> String {
    assert!(
        matches!(result, Err(IdentityError::Unavailable { .. })),
        "{result:?}"
    );
    error_chain(result)
}
