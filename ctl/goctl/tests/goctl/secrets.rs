//! `goctl secret`: sources of values, which are never printed.

use model::limits::SECRETS_PER_OWNER_MAX;
use serde_json::{Value, json};

use crate::api_errors::assert_problem;
use crate::cluster::Cluster;
use crate::home::Output;
use crate::proxy::Fault;

/// The secret value, which must never be printed.
const VALUE: &str = "hunter2 and more";

/// Runs `secret set` with [`VALUE`] as input, which must be neither printed nor part of a URL.
#[track_caller]
fn set(cluster: &Cluster, arguments: &str) -> Output {
    let output = cluster.run_with_stdin(&format!("secret set {arguments}"), VALUE);
    assert_value_hidden(&output);
    output
}

#[track_caller]
fn assert_value_hidden(output: &Output) {
    let mut visible = format!("{}{}", output.stdout, output.stderr);
    for request in &output.requests {
        visible += &format!("{}{:?}", request.route, request.query);
    }
    assert!(!visible.contains("hunter2"), "{visible}");
}

#[test]
fn secrets_of_users_projects_and_registries_are_listed_and_removed() {
    let cluster = Cluster::logged_in_as("admin");
    cluster.admin("project set lab");
    cluster.ok("project members add lab admin --manager");
    set(&cluster, "db").success();
    set(&cluster, "db --project lab").success();
    let hub = set(&cluster, "hub --registry docker.io --login ada");
    assert_eq!(hub.accepted()["value"], VALUE);
    let expected = "\
SECRET  PROJECT  REGISTRY       CHANGED               BY
db                              2025-11-24T16:00:00Z  admin
hub              ada@docker.io  2025-11-24T16:00:00Z  admin
db      lab                     2025-11-24T16:00:00Z  admin
";
    assert_eq!(cluster.ok("secret --utc"), expected);
    assert_eq!(cluster.ok("secret ls --utc"), expected);
    assert_eq!(cluster.ok("secret ls -o name"), "db\nhub\ndb\n");
    assert_eq!(cluster.ok("secret rm db"), "secret db deleted\n");
    let list = cluster.json("secret ls");
    assert_eq!(list[0]["login"], "ada");
    assert_eq!(list[1]["project"], "lab");
    cluster.ok("secret remove db --project lab");
    assert_eq!(cluster.ok("secret ls -o name"), "hub\n");
}

#[test]
fn values_from_files_and_stdin_are_sent_unchanged() {
    let cluster = Cluster::new();
    cluster.write("key", format!("{VALUE}\n"));
    cluster.write("binary", b"\xff\x00\x01");
    for (arguments, body) in [
        ("db --verbose", json!({"value": VALUE})),
        ("db -f -", json!({"value": VALUE})),
        ("db --file key", json!({"value": format!("{VALUE}\n")})),
        ("db -f binary", json!({"value_base64": "/wAB"})),
    ] {
        let output = set(&cluster, arguments);
        assert_eq!(output.success(), "secret db saved\n");
        assert_eq!(output.body(), body);
    }
    let printed: Value = set(&cluster, "db -o json").success().parse().unwrap();
    assert_eq!(printed, cluster.json("secret ls")[0]);
}

#[test]
fn values_on_the_command_line_are_rejected() {
    let cluster = Cluster::new();
    for value in [
        "'hunter2 x'",
        "-- hunter2",
        "hunter2 x",
        "-hunter2",
        "hunter2 -o json",
    ] {
        let output = set(&cluster, &format!("db {value}"));
        output.assert_rejected(&["not allowed on the command line", "--file FILE"]);
    }
    set(&cluster, "db --value=hunter2").assert_rejected(&[]);
    let variables = cluster.run("GOCTL_SECRET=hunter2 SECRET=hunter2 secret set db");
    variables.assert_rejected(&["the value is empty"]);
}

#[test]
fn invalid_values_are_not_sent() {
    let cluster = Cluster::new();
    cluster.write("large", "a".repeat((64 << 10) + 1));
    cluster.write("empty", "");
    let set = |options| cluster.run(&format!("secret set db {options}"));
    set("").assert_rejected(&["the value is empty"]);
    set("-f empty").assert_rejected(&["the value is empty"]);
    set("-f large").assert_rejected(&["large: larger than 64 KiB", "a volume for data"]);
    set("-f missing").assert_rejected(&["missing: No such file"]);
    set("--registry docker.io").assert_rejected(&["--login"]);
    set("--login ada").assert_rejected(&["--registry"]);
}

#[test]
fn error_messages_do_not_contain_the_value() {
    let cluster = Cluster::new();
    for number in 0..SECRETS_PER_OWNER_MAX {
        let path = format!("/secrets/s{number}");
        let put = cluster
            .head
            .request("alice", "PUT", &path, "{\"value\":\"x\"}");
        assert!(cluster.runtime.block_on(put).status.is_success());
    }
    assert_problem(&set(&cluster, "db -o json"), 409, "LIMIT_REACHED", 5);
    set(&cluster, "db --project default").assert_exit(5, &["FORBIDDEN"]);
    cluster.run("secret rm db").assert_exit(3, &["NOT_FOUND"]);
}

#[test]
fn values_fail_over_but_are_never_stored_locally() {
    let cluster = Cluster::with_two_heads("alice");
    let drop_first = |_: &str, earlier| Fault::DropRequest.only_if(earlier == 0);
    let output = cluster.execute(cluster.command("secret set db"), VALUE, drop_first);
    assert_value_hidden(&output);
    assert_eq!(output.heads(), [0, 1]);
    assert_eq!(output.accepted()["value"], VALUE);
    for entry in std::fs::read_dir(cluster.path("")).unwrap() {
        let text = std::fs::read_to_string(entry.unwrap().path()).unwrap();
        assert!(!text.contains("hunter2"), "{text}");
    }
}
