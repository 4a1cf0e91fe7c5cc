//! Permissions, tokens, SSH keys and accounts.

use serde_json::{Value, json};

use crate::fake_head::{FakeHead, Response};
use crate::support::Home;

const PUBLIC: &str = "ssh-ed25519 AAAAC3NzaC1lZDI1NTE5AAAAIHjh ada@lab";

fn nothing() -> Response {
    Response::Complete {
        status: 204,
        headers: Vec::new(),
        body: Vec::new(),
    }
}

#[test]
fn can_i_exit_code_reflects_the_permission() {
    let head = FakeHead::new(|_, request| match request.path.as_str() {
        "/can-i?method=POST&path=%2Fjobs" => Response::json(200, &json!({"allowed": true})),
        "/can-i?method=POST&path=%2Fjobs%3Acancel" => Response::json(
            200,
            &json!({"allowed": true, "reason": "for your own jobs"}),
        ),
        "/can-i?method=PUT&path=%2Fusers%2Fx" => Response::json(
            200,
            &json!({"allowed": false, "reason": "only for administrators"}),
        ),
        _ => Response::problem(422, "INVALID", "GET /nowhere is not an API operation"),
    });
    let home = Home::with_heads(&[&head.url()]);
    assert_eq!(home.run(&["can-i", "submit"]).success(), "yes\n");
    let cancel = home.run(&["can-i", "cancel"]);
    assert_eq!(cancel.success(), "yes: for your own jobs\n");
    for args in [
        &["can-i", "manage-users"][..],
        &["can-i", "put", "/users/x"],
    ] {
        let output = home.run(args);
        assert_eq!(
            (output.code, output.stdout.as_str()),
            (1, "no: only for administrators\n")
        );
        assert_eq!(output.stderr, "");
    }
    let json = home.run(&["can-i", "submit", "-o", "json"]);
    assert_eq!(json.success(), "{\n  \"allowed\": true\n}\n");
    let nowhere = home.run(&["can-i", "GET", "/nowhere"]);
    assert_eq!(
        nowhere.code, 2,
        "must not mean \"not allowed\": {nowhere:?}"
    );
    assert!(
        nowhere.stderr.contains("is not an API operation"),
        "{nowhere:?}"
    );
}

#[test]
fn token_has_the_requested_scopes() {
    let created = json!({"token": "god_t1_s", "id": "t1", "expires_at": "2027-01-01T00:00:00Z"});
    let head = FakeHead::new(move |_, request| match request.route().as_str() {
        "POST /tokens" => Response::json(201, &created),
        _ => Response::json(
            200,
            &json!({"items": [{"id": "t1", "user": "ada", "label": "ci", "scopes": ["read", "jobs"],
                "created_at": "2026-11-01T10:00:00Z", "expires_at": "2027-01-01T00:00:00Z"}]}),
        ),
    });
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["token", "create", "--scope", "read,jobs", "--utc"]);
    assert_eq!(output.success(), "god_t1_s\n");
    let expected = "token t1 expires 2027-01-01T00:00:00Z; use it as GOCTL_TOKEN, it is not shown \
        again\n";
    assert_eq!(output.stderr, expected);
    home.run(&["token", "create", "--scope", "read", "--scope", "account"])
        .success();
    home.run(&["token", "create"]).success();
    let scopes: Vec<Value> = head
        .requests()
        .iter()
        .map(|request| request.json()["scopes"].clone())
        .collect();
    assert_eq!(
        scopes,
        [
            json!(["read", "jobs"]),
            json!(["read", "account"]),
            Value::Null
        ]
    );
    let list = home.run(&["token", "list", "--columns", "token,scopes"]);
    assert_eq!(list.success(), "TOKEN  SCOPES\nt1     read,jobs\n");
}

#[test]
fn script_can_create_a_token_that_requires_the_password() {
    let head = FakeHead::new(|_, request| match request.json()["password"].as_str() {
        Some("secret") => Response::json(
            201,
            &json!({"token": "god_t1_s", "id": "t1", "expires_at": "2027-01-01T00:00:00Z"}),
        ),
        _ => Response::problem(403, "PASSWORD_REQUIRED", "it outlives your token"),
    });
    let home = Home::with_heads(&[&head.url()]);
    let create = ["token", "create", "--ttl", "365d"];
    let output = home.run(&create);
    output.assert_exit(5, &["use --password-stdin"]);
    assert_eq!(output.stderr.matches("it outlives your token").count(), 1);
    let with_password = [&create[..], &["--password-stdin"]].concat();
    assert_eq!(
        home.run_with_stdin(&with_password, "secret\n").success(),
        "god_t1_s\n"
    );
}

#[test]
fn rotated_token_replaces_the_current_one() {
    let created = json!({"token": "god_t2_s", "id": "t2", "expires_at": "2027-01-01T00:00:00Z"});
    let head = FakeHead::new(move |_, _| Response::json(201, &created));
    let home = Home::with_heads(&[&head.url()]);
    let other = home.run(&["token", "rotate", "t1", "--ttl", "1h"]);
    assert_eq!(other.success(), "god_t2_s\n");
    assert!(other.stderr.contains("use it as GOCTL_TOKEN"), "{other:?}");
    assert!(home.read("credentials.toml").contains("god_test_token"));
    let own = home.run(&["token", "rotate", "test"]);
    assert_eq!(own.success(), "god_t2_s\n");
    assert!(
        own.stderr.contains("context \"lab\" now uses it"),
        "{own:?}"
    );
    assert!(home.read("credentials.toml").contains("god_t2_s"));
    assert_eq!(
        head.calls(),
        ["POST /tokens/t1/rotate", "POST /tokens/test/rotate"]
    );
    assert_eq!(head.requests()[0].json(), json!({"ttl_seconds": 3_600}));
    assert_eq!(head.requests()[1].json(), json!({}));
}

fn keys() -> FakeHead {
    let key = json!({"fingerprint": "SHA256:ab/c+d", "key": "ssh-ed25519 AAAA", "label": "laptop",
        "created_at": "2026-11-01T10:00:00Z"});
    FakeHead::new(move |_, request| match request.method.as_str() {
        "POST" => Response::json(201, &key),
        "DELETE" => nothing(),
        _ => Response::json(200, &json!({ "items": [key] })),
    })
}

#[test]
fn keys_are_listed_added_and_removed() {
    let head = keys();
    let home = Home::with_heads(&[&head.url()]);
    let expected = "KEY            KIND         ADDED                 LABEL\n\
        SHA256:ab/c+d  ssh-ed25519  2026-11-01T10:00:00Z  laptop\n";
    assert_eq!(home.run(&["keys", "--utc"]).success(), expected);
    assert_eq!(
        home.run(&["key", "list", "-o", "name"]).success(),
        "SHA256:ab/c+d\n"
    );
    home.write("mine.pub", &format!("# mine\n{PUBLIC}\n"));
    let output = home.run(&["key", "add", "mine.pub", "--label", "laptop"]);
    assert_eq!(output.success(), "key SHA256:ab/c+d \"laptop\" added\n");
    home.run_with_stdin(&["key", "add", "-"], PUBLIC).success();
    std::fs::create_dir(home.path(".ssh")).unwrap();
    home.write(".ssh/id_ed25519.pub", PUBLIC);
    home.run(&["key", "add"]).success();
    let requests = head.requests();
    assert_eq!(
        requests[2].json(),
        json!({"key": PUBLIC, "label": "laptop"})
    );
    assert_eq!(requests[3].json(), json!({ "key": PUBLIC }));
    assert_eq!(requests[4].json(), json!({ "key": PUBLIC }));
    let output = home.run(&["key", "remove", "SHA256:ab/c+d"]);
    assert_eq!(output.success(), "key SHA256:ab/c+d removed\n");
    assert_eq!(head.requests()[5].path, "/keys/SHA256%3Aab%2Fc%2Bd");
}

#[test]
fn invalid_public_keys_are_not_sent() {
    let head = keys();
    let home = Home::with_heads(&[&head.url()]);
    let secret = "-----BEGIN OPENSSH PRIVATE KEY-----\nb3Bl\n-----END OPENSSH PRIVATE KEY-----\n";
    home.write("id", secret);
    home.write("two.pub", &format!("{PUBLIC}\n{PUBLIC}\n"));
    home.write("none.pub", "# nothing\n");
    home.write("large.pub", &"a".repeat(20_000));
    let cases: [(&[&str], &[&str]); 6] = [
        (&["key", "add", "id"], &["private key", "id.pub"]),
        (&["key", "add", "two.pub"], &["2 lines", "one key"]),
        (&["key", "add", "none.pub"], &["no key", ".pub file"]),
        (&["key", "add", "large.pub"], &["larger than 16 KiB"]),
        (
            &["key", "add", "missing.pub"],
            &["missing.pub: No such file"],
        ),
        (
            &["key", "add"],
            &[
                "no key file given",
                "id_ed25519.pub",
                "ssh-keygen -t ed25519",
            ],
        ),
    ];
    for (args, message) in cases {
        let output = home.run(args);
        assert_eq!(output.stdout, "", "{args:?}");
        output.assert_exit(2, message);
    }
    assert_eq!(head.calls(), [""; 0]);
}

#[test]
fn omitted_account_options_stay_unchanged() {
    let account = json!({"name": "ada", "role": "operator", "uid": 1001, "gid": 1002,
        "groups": [100], "home": "/home/ada", "mail": "ada@lab", "created_at": "",
        "disabled": true});
    let head = FakeHead::new(move |_, _| Response::json(200, &account));
    let home = Home::with_heads(&[&head.url()]);
    home.run(&["admin", "user", "set", "ada", "--mail", "none"])
        .success();
    home.run(&[
        "admin", "user", "set", "ada", "--groups", "7,8", "--home", "/h", "--role", "user",
    ])
    .success();
    let unchanged = json!({"role": "operator", "uid": 1001, "gid": 1002, "groups": [100],
        "home": "/home/ada", "disabled": true});
    assert_eq!(head.requests()[1].json(), unchanged);
    let changed = json!({"role": "user", "uid": 1001, "gid": 1002, "groups": [7, 8],
        "home": "/h", "mail": "ada@lab", "disabled": true});
    assert_eq!(head.requests()[3].json(), changed);
}
