//! Contexts and configuration files.

use std::os::unix::fs::PermissionsExt;

use serde_json::json;

use crate::fake_head::{FakeHead, Response};
use crate::support::{Home, finish};

#[test]
fn contexts_are_added_used_renamed_and_removed() {
    let home = Home::new();
    home.run(&["context", "add", "a", "http://127.0.0.1:1"])
        .success();
    home.run(&[
        "context",
        "add",
        "b",
        "http://127.0.0.1:2",
        "http://127.0.0.1:3",
    ])
    .success();
    assert_eq!(home.run(&["context", "current"]).success(), "a\n");
    home.run(&["context", "use", "b"]).success();
    home.run(&["context", "rename", "b", "c"]).success();
    assert_eq!(home.run(&["context", "current"]).success(), "c\n");
    let table = home.run(&["context", "list"]);
    let expected = "\
CONTEXT  CURRENT  USER  HEADS
a                 -     http://127.0.0.1:1
c        *        -     http://127.0.0.1:2 http://127.0.0.1:3
";
    assert_eq!(table.success(), expected);
    assert_eq!(
        home.run(&["contexts", "ls", "-o", "name"]).success(),
        "a\nc\n"
    );
    home.run(&["context", "remove", "c"]).success();
    let output = home.run(&["context", "current"]);
    assert_eq!(output.code, 3, "{output:?}");
}

#[test]
fn option_or_variable_selects_the_context() {
    let a = FakeHead::new(|_, _| Response::json(200, &json!({"items": []})));
    let b = FakeHead::new(|_, _| Response::json(200, &json!({"items": []})));
    let home = Home::new();
    home.run(&["context", "add", "a", &a.url()]).success();
    home.run(&["context", "add", "b", &b.url()]).success();
    home.run(&["nodes", "-c", "b"]).success();
    let mut command = home.command(&["nodes"]);
    command.env("GOCTL_CONTEXT", "b");
    finish(command, "").success();
    assert_eq!((a.calls().len(), b.calls().len()), (0, 2));
    let unknown = home.run(&["nodes", "-c", "nowhere", "-o", "json"]);
    assert_eq!(unknown.code, 3);
    assert_eq!(unknown.error()["hint"], "contexts: a, b");
}

#[test]
fn token_is_sent_but_never_printed() {
    let head = FakeHead::new(|_, _| Response::json(200, &json!({"items": []})));
    let home = Home::with_heads(&[&head.url()]);
    home.run(&["nodes"]).success();
    let mut command = home.command(&["nodes"]);
    command.env("GOCTL_TOKEN", "god_other");
    finish(command, "").success();
    let sent: Vec<_> = head
        .requests()
        .iter()
        .map(|a| a.header("Authorization").unwrap().to_owned())
        .collect();
    assert_eq!(sent, ["Bearer god_test_token", "Bearer god_other"]);
    home.run(&["context", "add", "x", "http://127.0.0.1:1"])
        .success();
    for name in ["config.toml", "credentials.toml"] {
        let mode = std::fs::metadata(home.path(name))
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o600, "{name}");
    }
    let verbose = home.run(&["nodes", "--verbose"]);
    assert!(
        verbose.stderr.contains("> GET ") && verbose.stderr.contains("/nodes"),
        "{verbose:?}"
    );
    assert!(
        !format!("{verbose:?}").contains("god_test_token"),
        "{verbose:?}"
    );
    assert!(
        !home
            .run(&["config", "show"])
            .success()
            .contains("god_test_token")
    );
}

#[test]
fn configurations_in_one_directory_have_separate_logins() {
    let head = FakeHead::new(|_, request| match request.route().as_str() {
        "GET /cluster" => Response::json(
            200,
            &json!({"name": "lab", "id": "x", "version": "9.9", "api_version": "1.0",
                "ca_sha256": "", "ca_pem": "", "heads": []}),
        ),
        "POST /login" => {
            let user = request.json()["user"].as_str().unwrap().to_owned();
            let token = format!("god_{user}");
            let expires_at = "2027-01-01T00:00:00Z";
            Response::json(
                200,
                &json!({"token": token, "user": user, "expires_at": expires_at}),
            )
        }
        _ => Response::json(200, &json!({"items": []})),
    });
    let home = Home::new();
    let run = |user: &str, args: &[&str]| {
        let mut command = home.command(args);
        command.env("GOCTL_CONFIG", home.path(&format!("{user}.toml")));
        finish(command, "secret\n").success();
    };
    for user in ["ann", "ben"] {
        let url = head.url();
        run(user, &["login", &url, "--user", user, "--password-stdin"]);
    }
    for user in ["ann", "ben"] {
        run(user, &["nodes"]);
        let sent = head.requests().pop().unwrap();
        let token = format!("Bearer god_{user}");
        assert_eq!(sent.header("Authorization"), Some(token.as_str()));
    }
}

#[test]
fn context_token_is_not_sent_to_another_server() {
    let head = FakeHead::new(|_, request| match request.header("Authorization") {
        Some(_) => Response::json(200, &json!({"items": []})),
        None => Response::problem(401, "UNAUTHENTICATED", "the bearer token is missing"),
    });
    let home = Home::with_heads(&[&FakeHead::unreachable_url()]);
    let run = |token: Option<&str>| {
        let mut command = home.command(&["nodes"]);
        command.env("GOCTL_SERVER", format!(" {}/,\n", head.url()));
        command.envs(token.map(|token| ("GOCTL_TOKEN", token)));
        finish(command, "")
    };
    run(None).assert_exit(
        4,
        &["the bearer token is missing", "set GOCTL_TOKEN as well"],
    );
    run(Some("god_other")).success();
    let own = Home::with_heads(&[&head.url()]);
    let mut command = own.command(&["nodes"]);
    command.env("GOCTL_SERVER", head.url());
    finish(command, "").success();
    let sent: Vec<_> = head
        .requests()
        .iter()
        .map(|request| request.header("Authorization").map(str::to_owned))
        .collect();
    let bearer = |token: &str| Some(format!("Bearer {token}"));
    assert_eq!(sent, [None, bearer("god_other"), bearer("god_test_token")]);
}

#[test]
fn variables_are_trimmed_and_validated() {
    let head = FakeHead::new(|_, _| Response::json(200, &json!({"items": []})));
    let home = Home::with_heads(&[&head.url()]);
    let run = |name: &str, value: &str| {
        let mut command = home.command(&["nodes"]);
        command.env(name, value);
        finish(command, "")
    };
    run("GOCTL_TOKEN", "god_other\n").success();
    assert_eq!(
        head.requests()[0].header("Authorization"),
        Some("Bearer god_other")
    );
    run("GOCTL_CONTEXT", "lab\n").success();
    run("GOCTL_CONTEXT", "").success();
    run("GOCTL_FORMAT", "").success();
    assert_eq!(run("GOCTL_FORMAT", "json\r\n").success(), "[]\n");
    let request = head.calls().len();
    run("GOCTL_TOKEN", "god_a\ngod_b").assert_exit(2, &["GOCTL_TOKEN", "line breaks"]);
    run("GOCTL_TOKEN", "\"god_a\"").assert_exit(2, &["GOCTL_TOKEN", "quotes"]);
    run("GOCTL_FORMAT", "xml").assert_exit(2, &["GOCTL_FORMAT", "`xml`", "jsonl"]);
    run("GOCTL_SERVER", "head1").assert_exit(2, &["GOCTL_SERVER", "https://HOST:PORT"]);
    assert_eq!(head.calls().len(), request, "no request must be sent");
}

#[test]
fn concurrent_changes_are_not_lost() {
    let home = Home::new();
    let names: Vec<String> = (0..12).map(|number| format!("c{number}")).collect();
    let add = |name: &String| {
        let mut command = home.command(&["context", "add", name, "http://127.0.0.1:1"]);
        command.spawn().unwrap()
    };
    let children: Vec<_> = names.iter().map(add).collect();
    for mut child in children {
        assert!(child.wait().unwrap().success());
    }
    let mut found: Vec<String> = home
        .run(&["context", "list", "-o", "name"])
        .success()
        .lines()
        .map(str::to_owned)
        .collect();
    found.sort_by_key(|name| name[1..].parse::<u32>().unwrap());
    assert_eq!(found, names);
}

#[test]
fn symlinked_configuration_stays_a_symlink() {
    let home = Home::new();
    home.write("real.toml", "");
    std::os::unix::fs::symlink("real.toml", home.path("config.toml")).unwrap();
    home.run(&["context", "add", "a", "http://127.0.0.1:1"])
        .success();
    assert!(home.path("config.toml").is_symlink());
    assert!(home.read("real.toml").contains("127.0.0.1:1"));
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
        "[context.lab]\nheads = [\"ftp://h\"]\n",
        "is not an https URL",
    ),
    (
        "config.toml",
        "[context.lab]\nheads = [\"http://10.0.0.1:1\"]\n",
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
        let home = Home::with_heads(&["http://127.0.0.1:1"]);
        home.write(name, text);
        let output = home.run(&["ps", "-c", "lab"]);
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
        "current = \"lab\"\n[context.lab]\nheads = [\"https://127.0.0.1:1\"]\nca_sha256 = \"{}\"\n\
         ca = \"\"\"\n-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n\"\"\"\n",
        "0".repeat(64)
    );
    home.write("config.toml", &text);
    let output = home.run(&["ps", "-o", "json"]);
    assert_eq!(
        (output.code, &output.error()["field"]),
        (1, &json!("ca_sha256")),
        "{output:?}"
    );
}

#[test]
fn missing_home_directory_is_reported() {
    let home = Home::new();
    let mut command = home.command(&["ps"]);
    command.env_remove("HOME").env_remove("GOCTL_CONFIG");
    let output = finish(command, "");
    assert!(
        output.stderr.contains("HOME is not set") && output.stderr.contains("GOCTL_CONFIG"),
        "{output:?}"
    );
}
