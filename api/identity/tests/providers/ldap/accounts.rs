//! Tests of authentication and account lookup against a real server.

use std::process::Command;

use identity::IdentityError;

use super::ca::TestCa;
use super::slapd::{FAR_YEAR, Slapd};
use super::{error_chain, is_denied, open, unavailable};

const GROUPS: &str = r#"
[groups]
base = "ou=groups,o=site"
filter = "(|(memberUid={login})(member={dn}))"
"#;

fn invalid_entry<T: std::fmt::Debug>(result: Result<T, IdentityError>) -> String {
    assert!(
        matches!(result, Err(IdentityError::InvalidEntry { .. })),
        "{result:?}"
    );
    error_chain(result)
}

#[tokio::test]
async fn correct_password_authenticates_with_implicit_tls_and_start_tls() {
    let (slapd, ca) = Slapd::trusted();
    let implicit = slapd.settings(&ca);
    let secure = format!("ldaps://localhost:{}", slapd.tls_port);
    let start_tls = implicit.replace(&secure, &format!("ldap://localhost:{}", slapd.port));
    let by_address = implicit.replace("localhost", "127.0.0.1");
    for settings in [implicit, start_tls, by_address] {
        let provider = open(&settings);
        let ada = provider.authenticate("ada", "ada's secret").await.unwrap();
        assert_eq!(
            (ada.login.as_str(), ada.uid, ada.gid),
            ("ada", 2_001, 3_000)
        );
        assert_eq!(ada.home.as_deref(), Some("/home/ada"));
        assert_eq!(ada.mail.as_deref(), Some("ada@site.example"));
        assert!(ada.groups.is_empty() && ada.group_names.is_empty());
        assert_eq!(provider.lookup("ada").await.unwrap(), Some(ada));
    }
}

#[tokio::test]
async fn wrong_password_and_unknown_login_give_the_same_error() {
    let (slapd, ca) = Slapd::trusted();
    let provider = open(&slapd.settings(&ca));
    let wrong = error_chain(provider.authenticate("ada", "wrong").await);
    let unknown = error_chain(provider.authenticate("nobody", "wrong").await);
    assert_eq!(
        (wrong.as_str(), &wrong),
        ("wrong login or password", &unknown)
    );
    for (login, password) in [
        ("ada", "bob's secret"),
        ("ada", "ada's secret "),
        ("ada", "Ada's secret"),
        ("ADA", "ada's secret"),
        ("mute", "anything"),
        ("reader", "reads, no more"),
    ] {
        let result = provider.authenticate(login, password).await;
        assert!(is_denied(&result), "{login}: {result:?}");
    }
    assert_eq!(provider.lookup("nobody").await.unwrap(), None);
    assert_eq!(provider.lookup("ADA").await.unwrap(), None);
}

#[tokio::test]
async fn empty_password_is_rejected_without_a_request() {
    let (slapd, ca) = Slapd::trusted();
    // This server accepts a bind with an empty password as anonymous.
    let mut whoami = Command::new("ldapwhoami");
    whoami.args(["-x", "-D", "uid=ada,ou=people,o=site", "-w", "", "-H"]);
    whoami.arg(format!("ldap://127.0.0.1:{}", slapd.port));
    let output = whoami.output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    assert!(
        output.status.success() && stdout.trim() == "anonymous",
        "{output:?}"
    );

    let settings = slapd.settings(&ca);
    let provider = open(&settings);
    assert!(is_denied(&provider.authenticate("ada", "").await));
    drop(slapd);
    // Without a server, any request would fail with `Unavailable`.
    assert!(is_denied(&provider.authenticate("ada", "").await));
    assert!(is_denied(
        &provider.authenticate("ada", "ada's\0secret").await
    ));
    unavailable(provider.authenticate("ada", "ada's secret").await);
}

#[tokio::test]
async fn invalid_or_ambiguous_entry_is_rejected() {
    let (slapd, ca) = Slapd::trusted();
    let provider = open(&slapd.settings(&ca));
    for (login, expected) in [
        ("bare", "no `uidNumber`"),
        ("toor", "user id 0"),
        ("rootgroup", "primary group id 0"),
        ("daemon", "user id 500"),
        ("carl", "more than one `uid`"),
        ("relative", "home directory"),
    ] {
        let password = format!("{login}'s secret");
        let error = invalid_entry(provider.authenticate(login, &password).await);
        assert!(error.contains(expected), "{login}: {error}");
        assert_eq!(invalid_entry(provider.lookup(login).await), error);
        // The error is only revealed with the correct password.
        assert!(
            is_denied(&provider.authenticate(login, "wrong").await),
            "{login}"
        );
    }
    let twin = provider.authenticate("twin", "twin's secret").await;
    assert!(matches!(twin, Err(IdentityError::Ambiguous)), "{twin:?}");
    let twin = provider.lookup("twin").await;
    assert!(matches!(twin, Err(IdentityError::Ambiguous)), "{twin:?}");
}

#[tokio::test]
async fn groups_are_found_by_login_and_by_dn() {
    let (slapd, ca) = Slapd::trusted();
    let provider = open(&(slapd.settings(&ca) + GROUPS));
    let ada = provider.authenticate("ada", "ada's secret").await.unwrap();
    assert_eq!(ada.groups, [4_000], "group 10 (wheel) is below gid_min");
    assert_eq!(ada.group_names, ["curators", "lab", "wheel"]);
    let bob = provider.lookup("bob").await.unwrap().unwrap();
    assert_eq!((bob.groups, bob.group_names.len()), (vec![4_000, 4_001], 2));
    let odd = provider.authenticate("odd", "odd's secret").await.unwrap();
    assert_eq!(
        (odd.groups.len(), odd.group_names),
        (0, vec!["curators".to_owned()])
    );
    let admin = provider.lookup("admin").await.unwrap().unwrap();
    assert!(admin.groups.is_empty() && admin.group_names.is_empty());
}

#[tokio::test]
async fn more_groups_than_the_size_limit_are_rejected() {
    let test_ca = TestCa::new("site");
    let server_cert = test_ca.issue(&["localhost"], FAR_YEAR);
    let slapd = Slapd::with(Some((&test_ca.pem, &server_cert)), "sizelimit 2\n");
    let provider = open(&(slapd.settings(&test_ca.pem) + GROUPS));
    let error = invalid_entry(provider.authenticate("ada", "ada's secret").await);
    assert!(
        error.contains("more groups than the server's size limit"),
        "{error}"
    );
    assert!(provider.authenticate("bob", "bob's secret").await.is_ok());
}

#[tokio::test]
async fn attributes_and_minimum_ids_are_configurable() {
    let (slapd, ca) = Slapd::trusted();
    let more = "[attributes]\nhome = \"sn\"\nmail = \"cn\"\n[ids]\nuid_min = 500\n";
    let provider = open(&(slapd.settings(&ca) + more));
    // `home` is read from `sn`, a surname, which is not a path.
    assert!(invalid_entry(provider.lookup("daemon").await).contains("home directory"));
    let provider = open(&(slapd.settings(&ca) + "[ids]\nuid_min = 500\n"));
    assert_eq!(provider.lookup("daemon").await.unwrap().unwrap().uid, 500);
}

#[tokio::test]
async fn anonymous_search_works_where_the_server_allows_it() {
    let (slapd, ca) = Slapd::trusted();
    let with_reader = slapd.settings(&ca);
    let without = with_reader.replace("bind_dn = \"cn=reader,o=site\"\n", "");
    let open_base = without.replace("ou=people,o=site", "ou=open,o=site");
    let provider = open(&open_base);
    assert!(provider.authenticate("eve", "eve's secret").await.is_ok());
    assert!(is_denied(&provider.authenticate("eve", "wrong").await));
    // Anonymous clients cannot read the other accounts.
    let provider = open(&without);
    assert!(provider.authenticate("ada", "ada's secret").await.is_err());
    assert!(!matches!(provider.lookup("ada").await, Ok(Some(_))));
}

#[tokio::test]
async fn referrals_are_not_followed() {
    let (slapd, ca) = Slapd::trusted();
    // A referral below the base DN is skipped.
    let provider = open(&slapd.settings(&ca));
    assert!(provider.lookup("ada").await.unwrap().is_some());
    assert_eq!(provider.lookup("zoe").await.unwrap(), None);
    // A referral at the base DN is an error.
    let settings = slapd
        .settings(&ca)
        .replace("ou=people,o=site", "ou=elsewhere,ou=people,o=site");
    let error = unavailable(open(&settings).authenticate("ada", "ada's secret").await);
    assert!(error.contains("code 10"), "{error}");
}

#[tokio::test]
async fn failed_bind_of_the_service_account_is_unavailable() {
    let (slapd, ca) = Slapd::trusted();
    for bind_dn in [
        "cn=stranger,o=site",
        "uid=ada,ou=people,o=site",
        "no name at all",
    ] {
        let provider = open(&slapd.settings(&ca).replace("cn=reader,o=site", bind_dn));
        let error = unavailable(provider.authenticate("ada", "ada's secret").await);
        assert!(error.contains("bind_dn"), "{error}");
        unavailable(provider.lookup("ada").await);
    }
    let settings = slapd
        .settings(&ca)
        .replace("ou=people,o=site", "ou=nowhere,o=site");
    unavailable(open(&settings).lookup("ada").await);
}
