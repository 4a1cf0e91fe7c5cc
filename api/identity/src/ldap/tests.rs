//! Injection attempts against a real server. They bypass the login syntax check, so that they reach
//! the filters.

#[allow(
    dead_code,
    reason = "shared with the integration tests, which use all of it"
)]
#[path = "../../tests/providers/ldap/ca.rs"]
mod ca;
#[path = "../../tests/providers/ldap/corpus.rs"]
pub(crate) mod corpus;
#[allow(
    dead_code,
    reason = "shared with the integration tests, which use all of it"
)]
#[path = "../../tests/providers/ldap/slapd.rs"]
mod slapd;

use super::*;
use crate::ProviderConfig;
use slapd::Slapd;

fn ldap(settings: &str) -> Ldap {
    let ProviderConfig::Ldap(mut settings) = toml::from_str(settings).unwrap() else {
        panic!("not LDAP: {settings}");
    };
    settings.network_timeout_ms = 60_000;
    settings.timeout_ms = 120_000;
    Ldap::open(settings, Some(Secret::new(slapd::READER_PASSWORD))).unwrap()
}

/// No entry matches these logins exactly. The server ignores case and surrounding spaces, so it may
/// return an entry, but with another login.
#[tokio::test]
async fn injected_login_finds_no_account() {
    let (slapd, ca) = Slapd::trusted();
    let simple = slapd.settings(&ca);
    let nested = simple.replace("(uid={login})", "(|(uid={login})(cn=x{login}*))");
    for provider in [ldap(&simple), ldap(&nested)] {
        for line in &corpus::lines() {
            // `query` skips the checks of `identity::open`.
            let found = provider.query(line, None).await;
            assert!(matches!(found, Ok(None)), "{line:?}: {found:?}");
            let result = provider.query(line, Some("ada's secret")).await;
            assert!(!matches!(result, Ok(Some(_))), "{line:?}: {result:?}");
        }
        assert!(
            provider
                .query("ada", Some("ada's secret"))
                .await
                .unwrap()
                .is_some()
        );
    }
}

#[test]
fn bind_dn_requires_a_secret_and_vice_versa() {
    let text = slapd::settings("\"ldaps://a\"", "x");
    let open = |text: &str, secret: Option<&str>| {
        let ProviderConfig::Ldap(settings) = toml::from_str(text).unwrap() else {
            panic!("not LDAP: {text}");
        };
        let opened = Ldap::open(settings, secret.map(Secret::new));
        opened
            .err()
            .map(|error| error.to_string())
            .unwrap_or_default()
    };
    let with_bind_dn = format!("{text}bind_dn = \"cn=a\"\n");
    for (text, secret) in [
        (&text, Some("x")),
        (&with_bind_dn, None),
        (&with_bind_dn, Some("")),
    ] {
        let error = open(text, secret);
        assert!(error.starts_with("bind_dn: "), "{error}");
    }
    // `ca_pem` is invalid in this configuration, and is checked next.
    assert!(open(&with_bind_dn, Some("x")).starts_with("ca_pem: "));
}
