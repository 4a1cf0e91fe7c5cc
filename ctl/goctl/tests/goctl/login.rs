//! `login`, `logout` and `whoami`, with an unencrypted head on localhost.

use std::io::Write;

use serde_json::json;

use crate::cluster::Cluster;
use crate::home::{Home, assert_contains};
use crate::proxy::Fault;
use crate::support::PASSWORD;

fn login_line(url: &str) -> String {
    format!("login {url} --user alice --password-stdin --utc")
}

#[test]
fn login_replaces_a_one_time_password() {
    let cluster = Cluster::logged_out();
    cluster
        .runtime
        .block_on(cluster.head.set_password("alice", true));
    let login = |input: &str| cluster.run_with_stdin(&login_line(&cluster.url), input);
    login(PASSWORD).assert_exit(5, &["second line"]);
    let expected = "logged in as alice to cluster lab (2 heads), expires 2025-12-01T16:00:00Z; \
        saved as context \"lab\"\n";
    login(&format!("{PASSWORD}\nsecond password\n")).assert_output("", expected);
    let config = cluster.read("config.toml");
    assert_contains(&config, &cluster.direct_url.replace("http", "https"));
    assert!(!config.contains("god_"), "{config}");
    assert_eq!(cluster.ok("whoami -o name"), "alice\n");
    login("second password\n").success();
}

#[test]
fn whoami_prints_the_account_and_its_projects() {
    let cluster = Cluster::logged_in_as("op");
    cluster.admin("user set op --uid 1001 --gid 1002 --groups 100,200 --home /home/op");
    for (project, member) in [("lab", "op"), ("mine", "op --manager"), ("theirs", "bob")] {
        cluster.admin(&format!("project set {project}"));
        let line = format!("project members add {project} {member}");
        cluster.run_as("admin", &line).success();
    }
    cluster.use_token(cluster.ok("token create --scope read,jobs").trim());
    let me = cluster.json("whoami");
    assert_eq!(me["user"]["uid"], 1001);
    assert_eq!(me["scopes"], json!(["read", "jobs"]));
    assert_eq!(me["projects"], json!(["default", "lab", "mine"]));
    let synced = Fault::alter(|me| {
        me["user"]["identity_provider"] = json!("campus");
        me["user"]["synced_at"] = me["user"]["created_at"].clone();
    });
    let expected = format!(
        "user      op\nrole      operator\nruns as   1001:1002\ngroups    100, 200\n\
         home      /home/op\nprovider  campus, synced 2025-11-24T16:00:00Z\n\
         projects  default, lab, mine\ncluster   lab\nhead      {}\n\
         token     {}, expires 2025-12-24T16:00:00Z\nscopes    read,jobs\n",
        cluster.url,
        me["token"].as_str().unwrap()
    );
    let output = cluster.run_with_faults("whoami --utc", [synced]);
    assert_eq!(output.success(), expected);
}

#[test]
fn failed_login_saves_nothing() {
    let cluster = Cluster::logged_out();
    let line = login_line(&cluster.url);
    let output = cluster.run_with_stdin(&line, "wrong\n");
    output.assert_exit(4, &["BAD_CREDENTIALS"]);
    assert!(!cluster.path("config.toml").exists() && !cluster.path("credentials.toml").exists());
    assert_eq!(cluster.run(&line).code, 2, "an empty password is not sent");
}

#[test]
fn prompts_need_a_terminal() {
    let cluster = Cluster::logged_out();
    let output = cluster.run(&format!("login {} --user alice", cluster.url));
    output.assert_exit(2, &["cannot prompt for input: Password"]);
    assert_contains(&output.stderr, "hint: use --password-stdin");
}

#[test]
fn expired_token_suggests_a_login() {
    let cluster = Cluster::new();
    cluster.use_token(cluster.ok("token create --ttl 1m").trim());
    cluster.advance(61);
    cluster
        .run("whoami")
        .assert_exit(4, &["has expired", "hint: goctl login"]);
    let nowhere = Home::new().run("whoami");
    nowhere.assert_exit(4, &["goctl login https://"]);
}

#[test]
fn logout_deletes_the_token_without_a_reachable_head() {
    let cluster = Cluster::new();
    assert_eq!(cluster.run("logout").stderr, "logged out of \"lab\"\n");
    assert_eq!(cluster.read("credentials.toml"), "");
    assert_eq!(cluster.run_as("alice", "whoami").code, 4);
    assert_eq!(cluster.run("logout").code, 4);
    let home = Home::offline();
    home.run("logout").assert_exit(7, &["may still be valid"]);
    assert_eq!(home.read("credentials.toml"), "");
}

#[test]
fn default_user_is_the_local_one_or_admin_for_root() {
    let cluster = Cluster::logged_out();
    let login = |variable, password| {
        let line = format!("{variable} login {} --password-stdin", cluster.url);
        cluster.run_with_stdin(&line, password)
    };
    assert_eq!(login("LOGNAME=bob", "wrong").body()["user"], "bob");
    assert_eq!(login("USER=root", "wrong").body()["user"], "admin");
    let unnamed = login("", "wrong");
    if rustix::process::geteuid().is_root() {
        assert_eq!(unnamed.body()["user"], "admin");
    } else {
        unnamed.assert_exit(2, &["no user name", "--user"]);
    }
    login("USER=alice", PASSWORD).assert_exit(0, &["logged in as alice"]);
    // The user of the last login takes precedence.
    login("USER=root", PASSWORD).assert_exit(0, &["logged in as alice"]);
}

#[test]
fn wrong_url_scheme_is_reported_immediately() {
    let cluster = Cluster::logged_out();
    let secure = cluster.listen_with_tls();
    let output = cluster.run(&login_line(&secure.replace("https:", "http:")));
    output.assert_exit(7, &["does not use http", &secure]);
}

#[test]
fn concurrent_logins_are_not_lost() {
    let cluster = Cluster::logged_out();
    let logins = (0..10).map(|number| {
        let line = login_line(&cluster.direct_url) + &format!(" --context-name c{number}");
        let mut child = cluster.command(&line).spawn().unwrap();
        writeln!(child.stdin.take().unwrap(), "{PASSWORD}").unwrap();
        child
    });
    for mut child in logins.collect::<Vec<_>>() {
        assert!(child.wait().unwrap().success());
    }
    for number in 0..10 {
        cluster.ok(&format!("-c c{number} whoami"));
    }
}
