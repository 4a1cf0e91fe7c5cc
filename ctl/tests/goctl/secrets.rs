//! `goctl secret`: sources of values, which are never printed.

use serde_json::{Value, json};

use crate::fake_head::{FakeHead, ReceivedRequest, Response};
use crate::support::{Home, Output, finish};

/// The secret value, which must never be printed.
const VALUE: &str = "hunter2 and more";

fn secret(name: &str) -> Value {
    json!({"name": name, "created_at": "2026-11-01T10:00:00Z",
        "changed_at": "2026-11-02T10:00:00Z", "changed_by": "ada"})
}

/// A head that accepts secrets.
fn secrets_head() -> FakeHead {
    FakeHead::new(|_, request| match request.method.as_str() {
        "PUT" => Response::json(200, &secret(request.path.rsplit('/').next().unwrap())),
        "DELETE" => Response::Complete {
            status: 204,
            headers: Vec::new(),
            body: Vec::new(),
        },
        _ => {
            let mut lab = secret("db");
            lab["project"] = json!("lab");
            let mut hub = secret("hub");
            (hub["registry"], hub["login"]) = (json!("docker.io"), json!("ada"));
            Response::json(200, &json!({"items": [secret("db"), hub, lab]}))
        }
    })
}

#[track_caller]
fn assert_value_hidden(output: &Output) {
    for part in [VALUE, "hunter2"] {
        assert!(
            !output.stdout.contains(part) && !output.stderr.contains(part),
            "{output:?}"
        );
    }
}

#[test]
fn secrets_are_listed_without_their_values() {
    let head = secrets_head();
    let home = Home::with_heads(&[&head.url()]);
    let expected = "\
SECRET  PROJECT  REGISTRY       CHANGED               BY
db                              2026-11-02T10:00:00Z  ada
hub              ada@docker.io  2026-11-02T10:00:00Z  ada
db      lab                     2026-11-02T10:00:00Z  ada
";
    assert_eq!(home.run(&["secret", "--utc"]).success(), expected);
    assert_eq!(home.run(&["secret", "ls", "--utc"]).success(), expected);
    let json: Value =
        serde_json::from_str(home.run(&["secret", "ls", "-o", "json"]).success()).unwrap();
    assert_eq!(json[0], secret("db"));
    assert_eq!(
        (&json[1]["login"], &json[2]["project"]),
        (&json!("ada"), &json!("lab"))
    );
    assert_eq!(
        home.run(&["secret", "ls", "-o", "name"]).success(),
        "db\nhub\ndb\n"
    );
}

#[test]
fn values_from_files_and_stdin_are_sent_unchanged() {
    let head = secrets_head();
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run_with_stdin(&["secret", "set", "db", "--verbose"], VALUE);
    assert_eq!(output.success(), "secret db saved\n");
    assert_value_hidden(&output);
    home.write("key", &format!("{VALUE}\n"));
    assert_value_hidden(&home.run(&["secret", "set", "key", "--file", "key"]));
    std::fs::write(home.path("binary"), b"\xff\x00\x01").unwrap();
    home.run(&["secret", "set", "bin", "-f", "binary"])
        .success();
    let json = home.run_with_stdin(&["secret", "set", "db", "-f", "-", "-o", "json"], VALUE);
    assert_value_hidden(&json);
    assert_eq!(
        serde_json::from_str::<Value>(json.success()).unwrap(),
        secret("db")
    );
    let requests = head.requests();
    let bodies: Vec<Value> = requests.iter().map(ReceivedRequest::json).collect();
    let with_end = format!("{VALUE}\n");
    let expected = [
        json!({ "value": VALUE }),
        json!({ "value": with_end }),
        json!({"value_base64": "/wAB"}),
        json!({ "value": VALUE }),
    ];
    assert_eq!(bodies, expected);
    let named = requests
        .iter()
        .any(|request| request.path.contains("hunter2"));
    assert!(!named, "a value must not be in a path");
}

#[test]
fn secrets_can_belong_to_users_projects_and_registries() {
    let head = secrets_head();
    let home = Home::with_heads(&[&head.url()]);
    home.run_with_stdin(&["secret", "set", "db", "--project", "lab"], VALUE)
        .success();
    let hub = [
        "secret",
        "set",
        "hub",
        "--registry",
        "docker.io",
        "--login",
        "ada",
    ];
    home.run_with_stdin(&hub, VALUE).success();
    let gone = home.run(&["secret", "rm", "db"]);
    assert_eq!(gone.success(), "secret db deleted\n");
    home.run(&["secret", "remove", "db", "--project", "lab"])
        .success();
    let calls = [
        "PUT /projects/lab/secrets/db",
        "PUT /secrets/hub",
        "DELETE /secrets/db",
        "DELETE /projects/lab/secrets/db",
    ];
    assert_eq!(head.calls(), calls);
    let login = json!({"value": VALUE, "registry": "docker.io", "login": "ada"});
    assert_eq!(head.requests()[1].json(), login);
}

#[test]
fn values_on_the_command_line_are_rejected() {
    let head = secrets_head();
    let home = Home::with_heads(&[&head.url()]);
    let typed: [&[&str]; 5] = [
        &["secret", "set", "db", VALUE],
        &["secret", "set", "db", "--", VALUE],
        &["secret", "set", "db", "hunter2", "and", "more"],
        &["secret", "set", "db", "-hunter2"],
        &["secret", "set", "db", VALUE, "-o", "json"],
    ];
    for args in typed {
        let output = home.run(args);
        assert_eq!(output.stdout, "", "{args:?}");
        assert_value_hidden(&output);
        output.assert_exit(2, &["not allowed on the command line", "--file FILE"]);
    }
    let output = home.run(&["secret", "set", "db", "--value=hunter2"]);
    assert_eq!(output.code, 2, "{output:?}");
    assert_value_hidden(&output);
    let mut command = home.command(&["secret", "set", "db"]);
    command.env("GOCTL_SECRET", VALUE).env("SECRET", VALUE);
    let output = finish(command, "");
    assert_eq!(output.code, 2, "variables must be ignored: {output:?}");
    assert_eq!(head.calls(), [""; 0]);
}

#[test]
fn invalid_values_are_not_sent() {
    let head = secrets_head();
    let home = Home::with_heads(&[&head.url()]);
    home.write("large", &"a".repeat((64 << 10) + 1));
    home.write("empty", "");
    let cases: [(&[&str], &[&str]); 6] = [
        (&["secret", "set", "db"], &["the value is empty"]),
        (
            &["secret", "set", "db", "-f", "empty"],
            &["the value is empty"],
        ),
        (
            &["secret", "set", "db", "-f", "large"],
            &["large: larger than 64 KiB", "a volume for data"],
        ),
        (
            &["secret", "set", "db", "-f", "missing"],
            &["missing: No such file"],
        ),
        (
            &["secret", "set", "hub", "--registry", "docker.io"],
            &["--login"],
        ),
        (&["secret", "set", "hub", "--login", "ada"], &["--registry"]),
    ];
    for (args, message) in cases {
        let output = home.run(args);
        assert_eq!(output.stdout, "", "{args:?}");
        output.assert_exit(2, message);
    }
    assert_eq!(head.calls(), [""; 0]);
}

#[test]
fn error_messages_do_not_contain_the_value() {
    let head = FakeHead::new(|_, request| match request.route().as_str() {
        "PUT /secrets/db" => {
            Response::problem(409, "LIMIT_REACHED", "secrets of one owner: at most 64")
        }
        "PUT /projects/lab/secrets/db" => {
            Response::problem(403, "FORBIDDEN", "only for managers of lab")
        }
        _ => Response::problem(404, "NOT_FOUND", "secret db"),
    });
    let home = Home::with_heads(&[&head.url()]);
    let full = home.run_with_stdin(&["secret", "set", "db", "-o", "json"], VALUE);
    assert_eq!(
        (full.code, &full.error()["code"]),
        (5, &json!("LIMIT_REACHED"))
    );
    let denied = home.run_with_stdin(&["secret", "set", "db", "--project", "lab"], VALUE);
    assert_eq!(denied.code, 5, "{denied:?}");
    let gone = home.run(&["secret", "rm", "db"]);
    assert_eq!(gone.code, 3, "{gone:?}");
    for output in [full, denied, gone] {
        assert_value_hidden(&output);
    }
}

#[test]
fn values_fail_over_but_are_never_stored_locally() {
    let head = secrets_head();
    let failing = FakeHead::new(|_, _| Response::Close);
    let home = Home::with_heads(&[&failing.url(), &head.url()]);
    let output = home.run_with_stdin(&["secret", "set", "db"], VALUE);
    assert_value_hidden(&output);
    assert_eq!(output.success(), "secret db saved\n");
    assert_eq!(head.requests()[0].json()["value"], VALUE);
    for entry in std::fs::read_dir(home.path("")).unwrap() {
        let text = std::fs::read_to_string(entry.unwrap().path()).unwrap();
        assert!(!text.contains("hunter2"), "{text}");
    }
}
