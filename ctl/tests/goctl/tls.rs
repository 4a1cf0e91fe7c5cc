//! TLS: only heads with a certificate of the cluster's CA are trusted.

use serde_json::json;

use crate::fake_head::{FakeHead, ReceivedRequest, Response};
use crate::support::{Home, Output, finish};

const CA: &str = include_str!("tls/ca.crt");
const OTHER: &str = include_str!("tls/other.crt");

/// A head with a certificate signed by `CA`, which reports `shown` as its CA certificate.
fn head(shown: &'static str) -> FakeHead {
    FakeHead::tls(move |_, request| match request.route().as_str() {
        "GET /cluster" => Response::json(
            200,
            &json!({"name": "lab", "id": "x", "version": "1", "api_version": "1.0",
                "ca_sha256": "", "ca_pem": shown, "heads": []}),
        ),
        "POST /login" => Response::json(
            200,
            &json!({"token": "god_new", "user": "ada", "expires_at": "2027-01-01T00:00:00Z"}),
        ),
        _ => Response::json(200, &json!({"items": []})),
    })
}

fn login(home: &Home, head: &FakeHead, extra: &[&str]) -> Output {
    let url = head.url();
    let args = [&["login", &url, "--user", "ada", "--password-stdin"], extra].concat();
    home.run_with_stdin(&args, "secret\n")
}

/// True if a password or a token was sent.
fn contains_password(requests: &[ReceivedRequest]) -> bool {
    requests
        .iter()
        .any(|request| !request.body.is_empty() || request.header("Authorization").is_some())
}

#[test]
fn login_with_the_correct_fingerprint_succeeds() {
    let head = head(CA);
    let home = Home::new();
    let digest = ctl::client::tls::fingerprint(CA).unwrap();
    let output = login(&home, &head, &["--ca-sha256", &digest.to_uppercase()]);
    assert_eq!(output.code, 0, "{output:?}");
    home.run(&["nodes"]).success();
    assert_eq!(
        head.requests().last().unwrap().header("Authorization"),
        Some("Bearer god_new")
    );
    // The CA is now known from the saved context.
    assert_eq!(login(&home, &head, &[]).code, 0);
}

#[test]
fn login_with_a_ca_file_succeeds() {
    let home = Home::new();
    home.write("ca.crt", CA);
    assert_eq!(login(&home, &head(CA), &["--ca-file", "ca.crt"]).code, 0);
}

#[test]
fn wrong_fingerprint_prevents_sending_the_password() {
    let (head, home) = (head(CA), Home::new());
    let digest = ctl::client::tls::fingerprint(OTHER).unwrap();
    let output = login(&home, &head, &["--ca-sha256", &digest, "-o", "json"]);
    assert_eq!(
        (output.code, &output.error()["field"]),
        (1, &json!("--ca-sha256")),
        "{output:?}"
    );
    assert!(
        !contains_password(&head.requests()),
        "{:?}",
        head.requests()
    );
}

#[test]
fn head_must_have_a_certificate_of_its_reported_ca() {
    let (head, home) = (head(OTHER), Home::new());
    let digest = ctl::client::tls::fingerprint(OTHER).unwrap();
    let output = login(&home, &head, &["--ca-sha256", &digest]);
    assert_eq!(output.code, 1, "{output:?}");
    assert!(
        output
            .stderr
            .contains("not a valid certificate of this cluster"),
        "{output:?}"
    );
    assert!(
        !contains_password(&head.requests()),
        "{:?}",
        head.requests()
    );
}

#[test]
fn unknown_certificate_needs_confirmation() {
    let (head, home) = (head(CA), Home::new());
    let output = login(&home, &head, &[]);
    assert_eq!(output.code, 2, "{output:?}");
    assert!(output.stderr.contains("--ca-sha256"), "{output:?}");
    assert!(
        !contains_password(&head.requests()),
        "{:?}",
        head.requests()
    );
}

#[test]
fn token_is_not_sent_to_a_head_with_another_ca() {
    let (head, home) = (head(CA), Home::new());
    home.write("ca.crt", OTHER);
    home.run(&["context", "add", "lab", &head.url(), "--ca-file", "ca.crt"])
        .success();
    home.write("credentials.toml", "[lab]\ntoken = \"god_secret\"\n");
    let output = home.run(&["nodes"]);
    assert_eq!(output.code, 1, "{output:?}");
    assert_eq!(head.calls(), Vec::<String>::new());
    let other_home = Home::new();
    let mut nobody = other_home.command(&["nodes"]);
    nobody
        .env("GOCTL_SERVER", head.url())
        .env("GOCTL_TOKEN", "god_secret");
    let output = finish(nobody, "");
    assert!(output.stderr.contains("GOCTL_CA_FILE"), "{output:?}");
    assert_eq!(head.calls(), Vec::<String>::new());
}
