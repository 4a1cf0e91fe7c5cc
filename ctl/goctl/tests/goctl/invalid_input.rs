//! Invalid arguments, `#GO` lines and job files: each is reported with its location and a hint,
//! exits with code 2, and sends no request.

use crate::cluster::Cluster;
use crate::home::{Home, assert_contains};

#[test]
fn invalid_arguments_are_rejected() {
    let cluster = Cluster::new();
    let lines = include_str!("invalid_arguments.txt").lines();
    for case in lines.filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let columns: Vec<&str> = case.split(" | ").collect();
        let output = cluster.run(&format!("-o json {}", columns[0]));
        assert_eq!(output.code, 2, "{case}");
        output.assert_rejected(&columns[2..]);
        assert_eq!(output.error()["code"], "USAGE", "{case}");
        assert_eq!(output.error()["field"], columns[1], "{case}");
    }
    let output = cluster.run("ps --columns colour");
    output.assert_exit(2, &["`colour`", "columns: job,name"]);
    assert_eq!(output.stdout, "");
}

/// A script, its invalid line, the invalid option, and expected parts of the message.
type InvalidScript = (&'static str, usize, &'static str, &'static [&'static str]);

const SCRIPTS: [InvalidScript; 17] = [
    (
        "#!/bin/sh\n#GO --memm 1G\n",
        2,
        "--memm",
        &["unexpected", "'--mem'"],
    ),
    ("#GO --mem lots\n", 1, "--mem", &["`lots`", "512M"]),
    ("\n\n# x\n#GO --cpu\n", 4, "--cpu", &["value is required"]),
    ("#GO --name 'a b\n", 1, "#GO", &["quote"]),
    ("#GO\n", 1, "#GO", &["no options"]),
    ("#GO   \n", 1, "#GO", &["no options"]),
    ("#GO --cpu 1 file.txt\n", 1, "file.txt", &["unexpected"]),
    ("#GO --cpu 1\n#GO --time never\n", 2, "--time", &["`never`"]),
    (
        "#GO --wait\n",
        1,
        "--wait",
        &["unexpected", "goctl help submit"],
    ),
    ("#GO -o json\n", 1, "-o", &["unexpected"]),
    ("#GO --file other.toml\n", 1, "--file", &["unexpected"]),
    ("#GO -v data:ro:rw\n", 1, "--volume", &["`:ro:rw`"]),
    (
        "#GO --pull sometimes\n",
        1,
        "--pull",
        &["missing, always, never"],
    ),
    ("#GO -e 'A B=1'\n", 1, "--env", &["`A B`"]),
    ("#GO --network lan\n", 1, "--network", &["none, bridge"]),
    ("#GO -v data/./x\n", 1, "--volume", &["`./x`"]),
    (
        "#GO --output-limit 1Q\n",
        1,
        "--output-limit",
        &["`1Q`", "512M"],
    ),
];

#[test]
fn invalid_directives_are_rejected() {
    let home = Home::offline();
    for (text, line, field, expected) in SCRIPTS {
        home.write("job.sh", text);
        let output = home.run("submit -o json job.sh");
        output.assert_rejected(expected);
        let error = output.error();
        let message = error["message"].as_str().unwrap();
        assert!(message.starts_with(&format!("job.sh:{line}: ")), "{error}");
        assert_eq!(error["field"], field, "{text:?}: {error}");
        assert!(error["hint"].is_string(), "{text:?}: {error}");
    }
}

/// A file for `submit -f`, and expected parts of the message.
const FILES: [(&str, &str, &[&str]); 9] = [
    (
        "job.yaml",
        "hold: later\n",
        &["line 1: hold: use true or false"],
    ),
    (
        "job.toml",
        "argv = [\"a\"]\nmemroy_bytes = 1\n",
        &["line 2", "memroy_bytes", "`memory`"],
    ),
    ("job.toml", "argv = [\"a\"\n", &["line"]),
    ("job.toml", "cpu = \"two\"\n", &["line 1"]),
    ("job.json", "{\"argv\":[\"a\"],}", &["line 1 column"]),
    (
        "job.json",
        "{\"argv\":[\"a\"],\"pull\":\"often\"}",
        &["often", "missing"],
    ),
    ("job.yaml", "argv: a\n", &["argv"]),
    (
        "job.yaml",
        "argv: [a]\nscript: b\n",
        &["both a script and an argv", "remove one"],
    ),
    ("job.txt", "argv: [a]\n", &["unknown file type", ".toml"]),
];

#[test]
fn invalid_job_files_are_rejected() {
    let home = Home::offline();
    for (name, text, message) in FILES {
        home.write(name, text);
        let output = home.run(&format!("submit -f {name}"));
        output.assert_rejected(message);
        assert_contains(&output.stderr, "hint: ");
    }
}

#[test]
fn binary_large_and_empty_scripts_are_rejected() {
    let home = Home::offline();
    let submit = |content: &[u8]| {
        home.write("job.sh", content);
        home.run("submit job.sh")
    };
    submit(b"\x7fELF\xff").assert_rejected(&["byte 4", "after --"]);
    submit(&b"# x\n".repeat(300_000)).assert_rejected(&["larger than 1024 KiB", "--upload"]);
    submit(b"\n \n").assert_rejected(&["is empty"]);
}

#[test]
fn cancel_all_needs_confirmation() {
    let cluster = Cluster::new();
    cluster.submit("");
    let output = cluster.run("cancel all");
    output.assert_exit(2, &["Cancel 1 job", "--yes"]);
    assert_eq!(cluster.state_of(1), "pending");
}

#[test]
fn paths_of_this_computer_point_to_upload() {
    let cluster = Cluster::new();
    for option in ["--input helpers.py", "--input data/x", "-v .:/work"] {
        let output = cluster.run(&format!("submit {option} -- true"));
        assert_contains(&output.stderr, "with --upload");
    }
}

#[test]
fn none_is_a_valid_idle_time() {
    let cluster = Cluster::logged_in_as("admin");
    cluster.ok("admin policy set --idle-timeout 2h");
    let sent = cluster
        .run("admin policy set --idle-timeout none --idle-warning none")
        .accepted();
    assert_eq!(sent["jobs"]["idle_timeout_seconds"], 0);
    assert_eq!(sent["jobs"]["idle_warning_seconds"], 0);
    cluster.ok("admin policy set --app-idle-timeout 2h");
    let sent = cluster.run("admin policy set --app-idle-timeout none");
    assert_eq!(sent.accepted()["app_idle_timeout_seconds"], 0);
}
