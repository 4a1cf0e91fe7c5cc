//! Contexts and configuration files.

use std::os::unix::fs::PermissionsExt;

use serde_json::json;

use crate::cluster::Cluster;
use crate::home::{Home, UNREACHABLE, assert_contains};
use crate::proxy::Fault;
use crate::support::PASSWORD;

#[test]
fn contexts_are_added_used_renamed_and_removed() {
    let home = Home::new();
    home.ok("context add a http://127.0.0.1:0");
    home.ok("context add b http://127.0.0.1:0 http://localhost:0");
    assert_eq!(home.ok("context current"), "a\n");
    home.ok("context use b");
    home.ok("context rename b c");
    assert_eq!(home.ok("context current"), "c\n");
    let table = home.run("context list");
    let expected = "\
CONTEXT  CURRENT  USER  HEADS
a                 -     http://127.0.0.1:0
c        *        -     http://127.0.0.1:0 http://localhost:0
";
    assert_eq!(table.success(), expected);
    assert_eq!(home.ok("contexts ls -o name"), "a\nc\n");
    home.ok("context remove c");
    let output = home.run("context current");
    assert_eq!(output.code, 3, "{output:?}");
}

#[test]
fn option_or_variable_selects_the_context() {
    let cluster = Cluster::new();
    cluster.ok(&format!("context add b {}", cluster.listen(1)));
    assert_eq!(cluster.run("nodes").heads(), [0]);
    assert_eq!(cluster.run("nodes -c b").heads(), [1]);
    assert_eq!(cluster.run("GOCTL_CONTEXT=b nodes").heads(), [1]);
    let unknown = cluster.run("nodes -c nowhere -o json");
    assert_eq!(unknown.code, 3);
    assert_eq!(unknown.error()["hint"], "contexts: b, lab");
}

#[test]
fn token_is_sent_but_never_printed() {
    let cluster = Cluster::new();
    assert_eq!(cluster.ok("whoami -o name"), "alice\n");
    cluster.ok(&format!("context add x {UNREACHABLE}"));
    for name in ["config.toml", "credentials.toml"] {
        let metadata = cluster.path(name).metadata().unwrap();
        assert_eq!(metadata.permissions().mode() & 0o777, 0o600, "{name}");
    }
    let verbose = cluster.run("nodes --verbose");
    verbose.assert_exit(0, &["> GET ", "/nodes"]);
    for text in [verbose.stdout, verbose.stderr, cluster.ok("config show")] {
        assert!(!text.contains(&cluster.token("alice")), "{text}");
    }
}

#[test]
fn configurations_in_one_directory_have_separate_logins() {
    let cluster = Cluster::logged_out();
    let run = |user: &str, line: &str| {
        let config = cluster.path(&format!("{user}.toml"));
        cluster.run_with_stdin(&format!("GOCTL_CONFIG={config:?} {line}"), PASSWORD)
    };
    for user in ["alice", "bob"] {
        let line = format!("login {} --user {user} --password-stdin", cluster.url);
        run(user, &line).success();
    }
    for user in ["alice", "bob"] {
        assert_eq!(run(user, "whoami -o name").success().trim(), user);
    }
}

#[test]
fn context_token_is_not_sent_to_another_server() {
    let cluster = Cluster::new();
    let line = format!("GOCTL_SERVER=' {}/,\n' whoami -o name", cluster.listen(1));
    let output = cluster.run(&line);
    output.assert_exit(4, &["bearer token", "set GOCTL_TOKEN as well"]);
    assert_eq!(output.headers("Authorization"), [None]);
    let token = cluster.token("bob");
    assert_eq!(cluster.ok(&format!("GOCTL_TOKEN={token} {line}")), "bob\n");
    cluster.ok(&format!("GOCTL_SERVER={} whoami", cluster.url));
}

#[test]
fn variables_are_trimmed_and_validated() {
    let cluster = Cluster::new();
    let line = format!("GOCTL_TOKEN='{}\n' whoami -o name", cluster.token("bob"));
    assert_eq!(cluster.ok(&line), "bob\n");
    let run = |name, value| cluster.run(&format!("{name}='{value}' ps"));
    run("GOCTL_CONTEXT", "lab\n").success();
    run("GOCTL_CONTEXT", "").success();
    run("GOCTL_FORMAT", "").success();
    assert_eq!(run("GOCTL_FORMAT", "json\r\n").success(), "[]\n");
    run("GOCTL_TOKEN", "god_a\ngod_b").assert_rejected(&["GOCTL_TOKEN", "line breaks"]);
    run("GOCTL_TOKEN", "\"god_a\"").assert_rejected(&["GOCTL_TOKEN", "quotes"]);
    run("GOCTL_FORMAT", "xml").assert_rejected(&["GOCTL_FORMAT", "`xml`", "jsonl"]);
    run("GOCTL_SERVER", "localhost:0").assert_rejected(&["GOCTL_SERVER", "https://HOST:PORT"]);
}

#[test]
fn concurrent_changes_are_not_lost() {
    let home = Home::new();
    let names: Vec<String> = (10..22).map(|number| format!("c{number}")).collect();
    let add = |name| home.command(&format!("context add {name} {UNREACHABLE}"));
    let children: Vec<_> = names.iter().map(|name| add(name).spawn()).collect();
    for child in children {
        assert!(child.unwrap().wait().unwrap().success());
    }
    assert_eq!(home.ok("context list -o name").trim(), names.join("\n"));
}

#[test]
fn symlinked_configuration_stays_a_symlink() {
    let home = Home::new();
    home.write("real.toml", "");
    std::os::unix::fs::symlink("real.toml", home.path("config.toml")).unwrap();
    home.ok("context add a http://127.0.0.1:0");
    assert!(home.path("config.toml").is_symlink());
    assert!(home.read("real.toml").contains("127.0.0.1:0"));
}

/// Invalid files and the expected messages.
const BROKEN: [(&str, &str, &str); 6] = [
    (
        "config.toml",
        "current = \"lab\"\n[context.lab]\nheds = []\n",
        "config.toml:3: unknown field",
    ),
    ("config.toml", "current = \"lab\n", "config.toml:1:"),
    (
        "config.toml",
        "[context.lab]\nheads = [\"ftp://localhost:0\"]\n",
        "is not an https URL",
    ),
    (
        "config.toml",
        "[context.lab]\nheads = [\"http://0.0.0.0:0\"]\n",
        "is not encrypted",
    ),
    ("config.toml", "[context.lab]\nheads = []\n", "has no heads"),
    (
        "credentials.toml",
        "[lab]\ntokn = 1\n",
        "credentials.toml:2: unknown field",
    ),
];

#[test]
fn invalid_files_are_reported_with_their_line() {
    for (name, text, message) in BROKEN {
        let home = Home::offline();
        home.write(name, text);
        let output = home.run("ps -c lab");
        assert!((1..=2).contains(&output.code), "{output:?}");
        assert!(
            output.stderr.contains(message),
            "{message}: {}",
            output.stderr
        );
    }
}

#[test]
fn certificate_must_match_its_fingerprint() {
    let home = Home::new();
    let text = format!(
        "current = \"lab\"\n[context.lab]\nheads = [\"https://127.0.0.1:0\"]\nca_sha256 = \"{}\"\n\
         ca = \"\"\"\n-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n\"\"\"\n",
        "0".repeat(64)
    );
    home.write("config.toml", &text);
    let output = home.run("ps -o json");
    assert_eq!(
        (output.code, &output.error()["field"]),
        (1, &json!("ca_sha256")),
        "{output:?}"
    );
}

#[test]
fn missing_home_directory_is_reported() {
    let home = Home::new();
    let mut command = home.command("ps");
    command.env_remove("HOME").env_remove("GOCTL_CONFIG");
    let output = home.execute(command, "", |_, _| Fault::None);
    assert_contains(&output.stderr, "HOME is not set");
    assert_contains(&output.stderr, "GOCTL_CONFIG");
}
