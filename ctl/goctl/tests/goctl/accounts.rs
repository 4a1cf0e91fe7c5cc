//! Permissions, tokens, SSH keys and accounts.

use model::Millis;
use serde_json::json;

use crate::cluster::Cluster;
use crate::home::assert_contains;
use crate::support::{NOW, PASSWORD};

const PUBLIC: &str = "ssh-ed25519 \
    AAAAC3NzaC1lZDI1NTE5AAAAIOyu734Uy7h1htxjkpJKekbyTHwl46namsqToEwn47mp alice@lab";
/// The slash must be encoded in a path.
const FINGERPRINT: &str = "SHA256:HeQ7XfPK5+cbKf/7TUzbOf0JKiWe+NlpImdJ5nzH2bs";

fn id_of(token: &str) -> &str {
    token.split('_').nth(1).unwrap()
}

#[test]
fn can_i_exit_code_reflects_the_permission() {
    let cluster = Cluster::new();
    assert_eq!(cluster.ok("can-i GET /nodes"), "yes\n");
    assert_contains(&cluster.ok("can-i submit"), "yes: for projects, queues");
    assert_contains(&cluster.ok("can-i cancel"), "yes: for your own jobs");
    for line in ["can-i manage-users", "can-i put /users/x"] {
        let output = cluster.run(line);
        assert_eq!(output.stdout, "no: alice is not an administrator\n");
        assert_eq!((output.code, &*output.stderr), (1, ""));
    }
    assert_eq!(cluster.json("can-i GET /nodes"), json!({"allowed": true}));
    let nowhere = cluster.run("can-i GET /nowhere");
    nowhere.assert_exit(2, &["is not an API operation"]);
}

#[test]
fn token_has_the_requested_scopes() {
    let cluster = Cluster::new();
    for (options, scopes) in [
        ("--scope read,jobs", "read,jobs"),
        ("--scope read --scope account", "read,account"),
        ("", "read,jobs,account,admin"),
    ] {
        let output = cluster.run(&format!("token create --utc {options}"));
        let id = id_of(output.success());
        let advice = "use it as GOCTL_TOKEN, it is not shown again";
        let expected = format!("token {id} expires 2025-12-24T16:00:00Z; {advice}\n");
        assert_eq!(output.stderr, expected);
        let list = cluster.ok(&format!(
            "GOCTL_TOKEN={} token list --columns token,scopes",
            output.stdout
        ));
        assert_contains(&list, &format!("{id}  {scopes}\n"));
    }
}

#[test]
fn script_can_create_a_token_that_requires_the_password() {
    let cluster = Cluster::new();
    let token = cluster
        .head
        .token_until("alice", NOW.plus(Millis::seconds(60)));
    cluster.use_token(&cluster.runtime.block_on(token));
    let output = cluster.run("token create --ttl 365d");
    output.assert_exit(5, &["use --password-stdin"]);
    assert_eq!(output.stderr.matches("requires your password").count(), 1);
    let line = "token create --ttl 365d --password-stdin";
    let output = cluster.run_with_stdin(line, &format!("{PASSWORD}\n"));
    cluster.use_token(output.success().trim());
    assert_contains(&cluster.ok("whoami --utc"), "expires 2026-11-24T16:00:00Z");
}

#[test]
fn rotated_token_replaces_the_current_one() {
    let cluster = Cluster::new();
    let own = cluster.token("alice");
    let other = cluster.ok("token create");
    let output = cluster.run(&format!("token rotate {} --ttl 1h --utc", id_of(&other)));
    output.assert_exit(0, &["2025-11-24T17:00:00Z", "use it as GOCTL_TOKEN"]);
    cluster.ok(&format!("GOCTL_TOKEN={} whoami", output.stdout));
    assert_eq!(cluster.run(&format!("GOCTL_TOKEN={other} whoami")).code, 4);
    assert_contains(&cluster.read("credentials.toml"), &own);
    let output = cluster.run(&format!("token rotate {}", id_of(&own)));
    output.assert_exit(0, &["context \"lab\" now uses it"]);
    assert_eq!(output.body(), json!({}));
    assert_eq!(cluster.json("whoami")["token"], id_of(&output.stdout));
}

#[test]
fn keys_are_listed_added_and_removed() {
    let cluster = Cluster::new();
    cluster.write("mine.pub", format!("# mine\n{PUBLIC}\n"));
    cluster.write(".ssh/id_ed25519.pub", PUBLIC);
    for (options, label) in [
        ("mine.pub --label laptop", "laptop"),
        ("-", "alice@lab"),
        ("", "alice@lab"),
    ] {
        let output = cluster.run_with_stdin(&format!("key add {options}"), PUBLIC);
        assert_eq!(
            output.success(),
            format!("key {FINGERPRINT} \"{label}\" added\n")
        );
        let header = format!("{:50}  KIND         ADDED                 LABEL\n", "KEY");
        let row = format!("{FINGERPRINT}  ssh-ed25519  2025-11-24T16:00:00Z  {label}\n");
        assert_eq!(cluster.ok("keys --utc"), header + &row);
        assert_eq!(cluster.ok("key list -o name"), format!("{FINGERPRINT}\n"));
        let removed = cluster.ok(&format!("key remove {FINGERPRINT}"));
        assert_eq!(removed, format!("key {FINGERPRINT} removed\n"));
        assert_eq!(cluster.json("keys"), json!([]));
    }
}

#[test]
fn invalid_public_keys_are_not_sent() {
    let cluster = Cluster::new();
    let secret = "-----BEGIN OPENSSH PRIVATE KEY-----\nb3Bl\n-----END OPENSSH PRIVATE KEY-----\n";
    cluster.write("id", secret);
    cluster.write("two.pub", format!("{PUBLIC}\n{PUBLIC}\n"));
    cluster.write("none.pub", "# nothing\n");
    cluster.write("large.pub", "a".repeat(20_000));
    let add = |file| cluster.run(&format!("key add {file}"));
    add("id").assert_rejected(&["private key", "id.pub"]);
    add("two.pub").assert_rejected(&["2 lines", "one key"]);
    add("none.pub").assert_rejected(&["no key", ".pub file"]);
    add("large.pub").assert_rejected(&["larger than 16 KiB"]);
    add("missing.pub").assert_rejected(&["missing.pub: No such file"]);
    add("").assert_rejected(&[
        "no key file given",
        "id_ed25519.pub",
        "ssh-keygen -t ed25519",
    ]);
}

#[test]
fn omitted_account_options_stay_unchanged() {
    let cluster = Cluster::logged_in_as("admin");
    cluster.admin("user set op --uid 1001 --gid 1002 --groups 100 --home /op --mail op@lab.test");
    cluster.admin("user disable op");
    let mut expected = cluster.json("admin user show op");
    cluster.admin("user set op --groups 7,8 --home /h");
    expected["groups"] = json!([7, 8]);
    expected["home"] = json!("/h");
    assert_eq!(cluster.json("admin user show op"), expected);
    cluster.admin("user set op --mail none --role user");
    expected["role"] = json!("user");
    expected.as_object_mut().unwrap().remove("mail").unwrap();
    assert_eq!(cluster.json("admin user show op"), expected);
}
