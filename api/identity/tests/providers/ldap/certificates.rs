//! Tests of certificate verification: credentials are only sent to a server with a valid
//! certificate for its name from a configured CA.

use super::ca::TestCa;
use super::slapd::{FAR_YEAR, Slapd, settings};
use super::{open, unavailable};

/// Checks that requests over implicit TLS and StartTLS fail with this CA; returns the errors.
async fn check_untrusted(slapd: &Slapd, ca_pem: &str) -> Vec<String> {
    let mut errors = Vec::new();
    for server in [
        format!("\"ldaps://localhost:{}\"", slapd.tls_port),
        format!("\"ldap://localhost:{}\"", slapd.port),
    ] {
        let settings = settings(&server, ca_pem) + "bind_dn = \"cn=reader,o=site\"\n";
        let provider = open(&settings);
        errors.push(unavailable(
            provider.authenticate("ada", "ada's secret").await,
        ));
        unavailable(provider.lookup("ada").await);
    }
    errors
}

#[tokio::test]
async fn certificate_of_another_ca_is_rejected() {
    let (slapd, _) = Slapd::trusted();
    let other = TestCa::new("other");
    for error in check_untrusted(&slapd, &other.pem).await {
        assert!(error.contains("UnknownIssuer"), "{error}");
    }
}

#[tokio::test]
async fn certificate_for_another_name_is_rejected() {
    let test_ca = TestCa::new("site");
    let server_cert = test_ca.issue(&["ldap.other.example", "127.0.0.2"], FAR_YEAR);
    let slapd = Slapd::start(Some((&test_ca.pem, &server_cert)));
    for error in check_untrusted(&slapd, &test_ca.pem).await {
        assert!(error.contains("not valid for name"), "{error}");
    }
}

#[tokio::test]
async fn expired_certificate_is_rejected() {
    let test_ca = TestCa::new("site");
    let server_cert = test_ca.issue(&["localhost"], 2_021);
    let slapd = Slapd::start(Some((&test_ca.pem, &server_cert)));
    for error in check_untrusted(&slapd, &test_ca.pem).await {
        assert!(error.contains("expired"), "{error}");
    }
}

#[tokio::test]
async fn server_without_tls_is_rejected() {
    let slapd = Slapd::start(None);
    let test_ca = TestCa::new("site");
    let server = format!("\"ldap://localhost:{}\"", slapd.port);
    let provider = open(&settings(&server, &test_ca.pem));
    let error = unavailable(provider.authenticate("ada", "ada's secret").await);
    assert!(error.contains("rejected StartTLS"), "{error}");
    let server = format!("\"ldaps://localhost:{}\"", slapd.port);
    let provider = open(&settings(&server, &test_ca.pem));
    let error = unavailable(provider.lookup("ada").await);
    assert!(
        error.contains("TLS handshake") || error.contains("closed the connection"),
        "{error}"
    );
}

#[tokio::test]
async fn next_server_is_used_if_one_is_unavailable_or_untrusted() {
    let (slapd, ca) = Slapd::trusted();
    let (untrusted, _) = Slapd::trusted();
    let hung = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let hung_port = hung.local_addr().unwrap().port();
    let servers = format!(
        "\"ldaps://localhost:1\", \"ldaps://localhost:{}\", \"ldaps://localhost:{hung_port}\", \
         \"ldaps://localhost:{}\"",
        untrusted.tls_port, slapd.tls_port
    );
    // The time-out that skips the hung server also applies to the working one, which may need more
    // time on a busy machine.
    for timeout_ms in [500, 5_000, 30_000] {
        let more = format!("bind_dn = \"cn=reader,o=site\"\nnetwork_timeout_ms = {timeout_ms}\n");
        let provider = open(&(settings(&servers, &ca) + &more));
        let correct = provider.authenticate("ada", "ada's secret").await;
        let wrong = provider.authenticate("ada", "wrong").await;
        if correct.is_ok() && super::is_denied(&wrong) {
            drop(slapd);
            unavailable(provider.authenticate("ada", "ada's secret").await);
            return;
        }
        unavailable(correct.and(wrong));
    }
    panic!("the working server was not used");
}

#[tokio::test]
async fn tls_1_2_and_1_3_are_accepted_and_older_versions_rejected() {
    let test_ca = TestCa::new("site");
    let server_cert = test_ca.issue(&["localhost"], FAR_YEAR);
    let slapd_with = |version: &str| {
        // GnuTLS disables old versions by default.
        let suite = "NORMAL:%COMPAT:+SHA1:+SIGN-ECDSA-SHA1:-VERS-ALL";
        let more = format!("TLSCipherSuite {suite}:+VERS-TLS{version}\n");
        Slapd::with(Some((&test_ca.pem, &server_cert)), &more)
    };
    for version in ["1.2", "1.3"] {
        let slapd = slapd_with(version);
        let provider = open(&slapd.settings(&test_ca.pem));
        let result = provider.authenticate("ada", "ada's secret").await;
        assert!(result.is_ok(), "TLS {version}: {result:?}");
    }
    for version in ["1.0", "1.1"] {
        for error in check_untrusted(&slapd_with(version), &test_ca.pem).await {
            assert!(error.contains("TLS handshake"), "TLS {version}: {error}");
        }
    }
}
