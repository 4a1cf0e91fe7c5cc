//! TLS: only heads with a certificate of the cluster's CA are trusted.

use ctl::client::tls::fingerprint;
use serde_json::{Value, json};

use crate::cluster::Cluster;
use crate::home::Output;
use crate::proxy::Fault;
use crate::support::PASSWORD;

const CA: &str = include_str!("tls/ca.crt");
const OTHER: &str = include_str!("tls/other.crt");

/// A cluster whose head has a certificate signed by [`CA`].
fn secure() -> Cluster {
    let mut cluster = Cluster::logged_out();
    cluster.url = cluster.listen_with_tls();
    cluster
}

/// Logs in at a head that reports `shown` as its CA certificate.
fn login(cluster: &Cluster, shown: &'static str, options: &str) -> Output {
    let url = &cluster.url;
    let line = format!("login {url} --user alice --password-stdin {options}");
    cluster.execute(cluster.command(&line), PASSWORD, |route, _| {
        Fault::alter(move |info| info["ca_pem"] = json!(shown)).only_if(route == "GET /cluster")
    })
}

/// The option that trusts this CA.
fn pin(ca: &str) -> String {
    format!("--ca-sha256 {}", fingerprint(ca).unwrap().to_uppercase())
}

#[track_caller]
fn assert_no_credentials_sent(output: &Output) {
    assert_eq!(output.body(), Value::Null);
    assert!(output.headers("Authorization").iter().all(Option::is_none));
}

#[test]
fn login_with_the_correct_fingerprint_succeeds() {
    let cluster = secure();
    login(&cluster, CA, &pin(CA)).success();
    assert_eq!(cluster.ok("whoami -o name"), "alice\n");
    // The CA is now known from the saved context.
    login(&cluster, CA, "").success();
}

#[test]
fn login_with_a_ca_file_succeeds() {
    let cluster = secure();
    cluster.write("ca.crt", CA);
    login(&cluster, CA, "--ca-file ca.crt").success();
}

#[test]
fn incomplete_ca_file_is_refused_in_words() {
    let cluster = secure();
    cluster.write("ca.crt", &CA[..CA.len() / 2]);
    let output = login(&cluster, CA, "--ca-file ca.crt");
    assert_eq!(output.code, 1);
    assert!(output.stderr.contains("incomplete, damaged or not PEM"));
}

#[test]
fn wrong_fingerprint_prevents_sending_the_password() {
    let output = login(&secure(), CA, &format!("{} -o json", pin(OTHER)));
    assert_eq!(output.code, 1);
    assert_eq!(output.error()["field"], "--ca-sha256");
    assert_no_credentials_sent(&output);
}

#[test]
fn head_must_have_a_certificate_of_its_reported_ca() {
    let output = login(&secure(), OTHER, &pin(OTHER));
    output.assert_exit(1, &["not a valid certificate of this cluster"]);
    assert_no_credentials_sent(&output);
}

#[test]
fn unknown_certificate_needs_confirmation() {
    let output = login(&secure(), CA, "");
    output.assert_exit(2, &["--ca-sha256"]);
    assert_no_credentials_sent(&output);
}

#[test]
fn token_is_not_sent_to_a_head_with_another_ca() {
    let cluster = secure();
    let url = &cluster.url;
    let output = cluster.run(&format!("GOCTL_SERVER={url} GOCTL_TOKEN=god_a_b nodes"));
    output.assert_exit(1, &["GOCTL_CA_FILE"]);
    assert!(output.requests.is_empty());
    cluster.write("ca.crt", OTHER);
    cluster.ok(&format!("context add lab {url} --ca-file ca.crt"));
    cluster.use_token(&cluster.token("alice"));
    let output = cluster.run("nodes");
    output.assert_exit(1, &["not a valid certificate of this cluster"]);
    assert!(output.requests.is_empty());
}
