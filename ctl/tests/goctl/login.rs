//! `login`, `logout` and `whoami`, with an unencrypted head on localhost.

use std::io::Write;
use std::os::unix::fs::MetadataExt;

use serde_json::{Value, json};

use crate::fake_head::{FakeHead, ReceivedRequest, Response};
use crate::support::{Home, finish};

/// A head with the account `ada` and the one-time password `first`.
fn head() -> FakeHead {
    FakeHead::new(|_, request| match request.route().as_str() {
        "GET /cluster" => Response::json(
            200,
            &json!({
            "name": "lab", "id": "x", "version": "9.9", "api_version": "1.0", "ca_sha256": "",
            "ca_pem": "", "heads": [
                {"id": 2, "name": "head-2", "url": "https://head-2:8443", "leader": true},
            ]}),
        ),
        "POST /login" => login(&request.json()),
        "POST /logout" => Response::Complete {
            status: 204,
            headers: Vec::new(),
            body: Vec::new(),
        },
        "GET /whoami" => whoami(request),
        "GET /projects" => Response::json(
            200,
            &json!({"items": [
                project("default", true, &[], &[]), project("lab", false, &["bob", "ada"], &[]),
                project("mine", false, &[], &["ada"]), project("theirs", false, &["bob"], &[]),
            ]}),
        ),
        _ => Response::problem(404, "NOT_FOUND", "no such thing"),
    })
}

fn login(body: &Value) -> Response {
    let token = json!({"token": "god_new", "user": "ada", "expires_at": "2027-01-01T00:00:00Z"});
    match (
        body["password"].as_str().unwrap(),
        body["new_password"].as_str(),
    ) {
        ("second", None) | ("first", Some("second")) => Response::json(200, &token),
        ("first", _) => Response::problem(403, "PASSWORD_CHANGE_REQUIRED", "for one login only"),
        _ => Response::problem(401, "BAD_CREDENTIALS", "wrong user name or password"),
    }
}

fn project(name: &str, open_to_all: bool, members: &[&str], managers: &[&str]) -> Value {
    json!({"name": name, "open_to_all": open_to_all, "members": members, "managers": managers,
        "jobs_shared": false, "closed": false, "priority": 50, "quota": {}})
}

fn whoami(request: &ReceivedRequest) -> Response {
    if request.header("Authorization") != Some("Bearer god_new") {
        return Response::problem(401, "UNAUTHENTICATED", "no valid token");
    }
    Response::json(
        200,
        &json!({
            "user": {"name": "ada", "role": "operator", "created_at": "2026-01-01T00:00:00Z",
                "uid": 1001, "gid": 1002, "groups": [100, 200], "home": "/home/ada",
                "identity_provider": "campus", "synced_at": "2026-11-01T10:00:00Z"},
            "token": "new", "expires_at": "2027-01-01T00:00:00Z", "cluster": "lab",
            "scopes": ["read", "jobs"],
        }),
    )
}

#[test]
fn login_replaces_a_one_time_password() {
    let head = head();
    let home = Home::new();
    let url = head.url();
    let args = ["login", &url, "--user", "ada", "--password-stdin", "--utc"];
    let output = home.run_with_stdin(&args, "first\n");
    assert_eq!(output.code, 5, "no new password: {output:?}");
    assert!(output.stderr.contains("second line"), "{output:?}");
    let output = home.run_with_stdin(&args, "first\nsecond\n");
    assert_eq!(output.success(), "");
    let expected = "logged in as ada to cluster lab (2 heads), expires 2027-01-01T00:00:00Z; saved \
        as context \"lab\"\n";
    assert_eq!(output.stderr, expected);
    assert!(home.read("config.toml").contains("https://head-2:8443"));
    assert!(!home.read("config.toml").contains("god_new"));
    let me = home.run(&["whoami", "--utc"]);
    let expected = format!(
        "user      ada\nrole      operator\nruns as   1001:1002\ngroups    100, 200\n\
         home      /home/ada\nprovider  campus, synced 2026-11-01T10:00:00Z\n\
         projects  default, lab, mine\ncluster   lab\nhead      {url}\n\
         token     new, expires 2027-01-01T00:00:00Z\nscopes    read,jobs\n"
    );
    assert_eq!(me.success(), expected);
    let json: Value = serde_json::from_str(home.run(&["whoami", "-o", "json"]).success()).unwrap();
    assert_eq!(json["user"]["uid"], 1001);
    assert_eq!(json["scopes"], json!(["read", "jobs"]));
    assert_eq!(json["projects"], json!(["default", "lab", "mine"]));
    assert_eq!(home.run(&["whoami", "-o", "name"]).success(), "ada\n");
}

#[test]
fn failed_login_saves_nothing() {
    let head = head();
    let home = Home::new();
    let args = [
        "login",
        &head.url(),
        "--user",
        "ada",
        "--password-stdin",
        "-o",
        "json",
    ];
    let output = home.run_with_stdin(&args, "wrong\n");
    assert_eq!(
        (output.code, &output.error()["code"]),
        (4, &json!("BAD_CREDENTIALS"))
    );
    assert!(!home.path("config.toml").exists() && !home.path("credentials.toml").exists());
    assert_eq!(
        home.run_with_stdin(&args, "").code,
        2,
        "an empty password must not be sent"
    );
}

#[test]
fn prompts_need_a_terminal() {
    let head = head();
    let home = Home::new();
    let output = home.run(&["login", &head.url(), "--user", "ada"]);
    assert_eq!(output.code, 2, "{output:?}");
    assert!(
        output.stderr.contains("cannot prompt for input: Password"),
        "{output:?}"
    );
    assert!(
        output.stderr.contains("hint: use --password-stdin"),
        "{output:?}"
    );
}

#[test]
fn expired_token_suggests_a_login() {
    let head = head();
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["whoami"]);
    assert_eq!(output.code, 4);
    assert!(output.stderr.contains("hint: goctl login"), "{output:?}");
    let nowhere = Home::new().run(&["whoami"]);
    assert_eq!(nowhere.code, 4);
    assert!(
        nowhere.stderr.contains("goctl login https://"),
        "{nowhere:?}"
    );
}

#[test]
fn logout_deletes_the_token_without_a_reachable_head() {
    let head = head();
    let home = Home::with_heads(&[&head.url()]);
    assert_eq!(home.run(&["logout"]).stderr, "logged out of \"lab\"\n");
    assert_eq!(home.read("credentials.toml"), "");
    assert_eq!(home.run(&["logout"]).code, 4);
    let home = Home::with_heads(&[&FakeHead::unreachable_url()]);
    let output = home.run(&["logout"]);
    assert_eq!(output.code, 7);
    assert!(output.stderr.contains("may still be valid"), "{output:?}");
    assert_eq!(home.read("credentials.toml"), "");
}

#[test]
fn default_user_is_the_local_one_or_admin_for_root() {
    let head = head();
    let url = head.url();
    let login = |home: &Home, variable: &str, value: &str| {
        let mut command = home.command(&["login", &url, "--password-stdin"]);
        command.env(variable, value);
        finish(command, "wrong\n")
    };
    for (variable, value) in [("USER", "ada"), ("LOGNAME", "bob"), ("USER", "root")] {
        login(&Home::new(), variable, value).assert_exit(4, &["wrong user name"]);
    }
    // The user of the last login takes precedence.
    let home = Home::new();
    home.run_with_stdin(
        &["login", &url, "--user", "ada", "--password-stdin"],
        "second\n",
    );
    login(&home, "USER", "root");
    let sent: Vec<Value> = head
        .requests()
        .iter()
        .filter(|request| request.method == "POST")
        .map(|request| request.json()["user"].clone())
        .collect();
    assert_eq!(sent, ["ada", "bob", "admin", "ada", "ada"]);
    let unnamed = Home::new().run_with_stdin(&["login", &url, "--password-stdin"], "wrong\n");
    if std::fs::metadata("/proc/self").unwrap().uid() == 0 {
        unnamed.assert_exit(4, &["wrong user name"]);
        assert_eq!(head.requests().pop().unwrap().json()["user"], "admin");
    } else {
        unnamed.assert_exit(2, &["no user name", "--user"]);
    }
}

#[test]
fn wrong_url_scheme_is_reported_immediately() {
    let secure = FakeHead::tls(|_, _| Response::Close);
    let plain = secure.url().replace("https:", "http:");
    let output = Home::new().run(&["login", &plain, "--user", "ada"]);
    output.assert_exit(7, &["does not use http", &secure.url()]);
}

#[test]
fn concurrent_logins_are_not_lost() {
    let head = head();
    let home = Home::new();
    let logins = (0..10).map(|number| {
        let name = format!("c{number}");
        let args = [
            "login",
            &head.url(),
            "--user",
            "ada",
            "--password-stdin",
            "--context-name",
            &name,
        ];
        let mut child = home.command(&args).spawn().unwrap();
        child.stdin.take().unwrap().write_all(b"second\n").unwrap();
        child
    });
    for mut child in logins.collect::<Vec<_>>() {
        assert!(child.wait().unwrap().success());
    }
    for number in 0..10 {
        let name = format!("c{number}");
        assert_eq!(
            home.run(&["-c", &name, "whoami", "-o", "name"]).success(),
            "ada\n"
        );
    }
}
