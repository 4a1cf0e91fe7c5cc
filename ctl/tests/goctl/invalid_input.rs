//! Invalid arguments, `#GO` lines and job files: each is reported with its location and a hint,
//! exits with code 2, and sends no request.

mod policy;

use crate::fake_head::{FakeHead, Response};
use crate::support::Home;

/// Arguments, the invalid option, and expected parts of the message.
type InvalidInput = (
    &'static [&'static str],
    &'static str,
    &'static [&'static str],
);

const ARGUMENTS: [InvalidInput; 50] = [
    (
        &["admin", "policy", "set", "--license", "matlab"],
        "--license",
        &["matlab:10"],
    ),
    (
        &["submit", "--output", "slurm-%j.out", "job.sh"],
        "--output",
        &["goctl logs JOB"],
    ),
    (
        &["submit", "--input", "./reads.fq", "job.sh"],
        "--input",
        &["VOLUME/PATH"],
    ),
    (
        &["submit", "-o", "slurm-%j.out", "job.sh"],
        "--format",
        &["goctl logs JOB"],
    ),
    (&["submit", "-J", "align", "job.sh"], "-J", &["--name NAME"]),
    (
        &["submit", "-A", "lab", "job.sh"],
        "-A",
        &["--project NAME"],
    ),
    (&["submit", "--begin=2h", "job.sh"], "--begin", &["+2h"]),
    (&["run", "--gres", "7", "job.sh"], "--gres", &["use --gpus"]),
    (
        &["submit", "-p", "short", "job.sh"],
        "--publish",
        &["--queue NAME"],
    ),
    (
        &["submit", "--cpu", "many", "--", "true"],
        "--cpu",
        &["`many`", "use 2, 0.5 or 500m"],
    ),
    (
        &["submit", "--cpu", "0", "--", "true"],
        "--cpu",
        &["`0`", "use 2"],
    ),
    (
        &["submit", "--cpu=-1", "--", "true"],
        "--cpu",
        &["`-1`", "use 2"],
    ),
    (
        &["submit", "--mem", "8X", "--", "true"],
        "--mem",
        &["`8X`", "512M, 8G"],
    ),
    (
        &["submit", "--mem", "99999999999T", "--", "true"],
        "--mem",
        &["is not a size"],
    ),
    (
        &["submit", "--time", "soon", "--", "true"],
        "--time",
        &["`soon`", "1h30m"],
    ),
    (
        &["submit", "--time", "0", "--", "true"],
        "--time",
        &["greater than 0", "none resets it"],
    ),
    (
        &["submit", "--time", "1:99", "--", "true"],
        "--time",
        &["`1:99`", "2:30:00"],
    ),
    (
        &["submit", "--grace", "1y", "--", "true"],
        "--grace",
        &["`1y`", "30s"],
    ),
    (
        &["submit", "--pull", "often", "--", "true"],
        "--pull",
        &["missing, always, never"],
    ),
    (
        &["submit", "--requeue=always", "--", "true"],
        "--requeue",
        &["'always'"],
    ),
    (
        &["submit", "--env", "1A=2", "--", "true"],
        "--env",
        &["`1A`", "NAME=VALUE"],
    ),
    (
        &["submit", "--env", "=2", "--", "true"],
        "--env",
        &["NAME=VALUE"],
    ),
    (
        &["submit", "--env", "UNSET_HERE", "--", "true"],
        "--env",
        &["not set", "UNSET_HERE=VALUE"],
    ),
    (
        &["submit", "-v", "data:rw", "--", "true"],
        "--volume",
        &["`:rw`", "data:ro"],
    ),
    (
        &["submit", "-v", "/srv/data", "--", "true"],
        "--volume",
        &["goctl volumes"],
    ),
    (
        &["submit", "-v", "data:", "--", "true"],
        "--volume",
        &["NAME or NAME:ro"],
    ),
    (&["submit", "--tag", "", "--", "true"], "--tag", &["--tag"]),
    (
        &["submit", "--memm", "1G", "--", "true"],
        "--memm",
        &["unexpected", "'--mem'"],
    ),
    (
        &["submit", "--wrap", "a", "--file", "b"],
        "--wrap",
        &["cannot be used with"],
    ),
    (
        &["submit", "--wrap", " "],
        "--wrap",
        &["is empty", "use --wrap LINE"],
    ),
    (&["submit"], "SCRIPT", &["nothing to run", "--wrap LINE"]),
    (
        &["run", "-i", "a", "-it", "--", "sh"],
        "--tty",
        &["no terminal", "omit -it"],
    ),
    (
        &["run", "-ti", "debian:12", "sh"],
        "--tty",
        &["no terminal"],
    ),
    (
        &["run", "debian:12", "ls", "-l"],
        "SCRIPT",
        &["--image debian:12 -- ls -l"],
    ),
    (
        &["run", "sort", "-u", "a b"],
        "SCRIPT",
        &["after --: -- sort -u 'a b'"],
    ),
    (
        &["submit", "--mem", "4096", "--", "true"],
        "--mem",
        &["4096 bytes", "4096M"],
    ),
    (&["logs", "-n", "few", "7"], "--tail", &["few"]),
    (
        &["logs", "-n", "3", "--offset", "4", "7"],
        "--tail",
        &["cannot be used with"],
    ),
    (&["submit", "echo"], "SCRIPT", &["echo", "-- echo"]),
    (&["submit", "."], "SCRIPT", &["directory"]),
    (&["submit", "-f", "job.xml"], "--file", &["job.xml"]),
    (&["show", "twelve"], "JOB", &["`twelve`", "job ID"]),
    (&["cancel", "5-3"], "JOB", &["`5-3`", "40-50"]),
    (&["wait"], "JOB", &["required"]),
    (
        &["ps", "--state", "happy"],
        "--state",
        &["`happy`", "pending"],
    ),
    (
        &["ps", "--since", "yesterday"],
        "--since",
        &["`yesterday`", "-6h"],
    ),
    (
        &["ps", "--columns", "colour"],
        "",
        &["`colour`", "columns: job,name"],
    ),
    (&["login", "head1:8443"], "URL", &["https://HOST:PORT"]),
    (&["login", "http://10.0.0.1:1"], "URL", &["not encrypted"]),
    (
        &["admin", "policy", "set", "--lease", "long"],
        "--lease",
        &["`long`"],
    ),
];

#[test]
fn invalid_arguments_are_rejected() {
    let head = FakeHead::new(|_, _| Response::json(200, &serde_json::json!({"items": []})));
    let home = Home::with_heads(&[&head.url()]);
    for (args, field, message) in ARGUMENTS.into_iter().chain(policy::ARGUMENTS) {
        // Columns are only used for tables.
        let table = args.contains(&"--columns");
        let output = match table {
            true => home.run(args),
            false => home.run(&[&["-o", "json"], args].concat()),
        };
        assert_eq!(output.code, 2, "{args:?}: {output:?}");
        assert_eq!(output.stdout, "", "{args:?}");
        for words in message {
            assert!(
                output.stderr.contains(words),
                "{args:?}: no `{words}` in {}",
                output.stderr
            );
        }
        if !table {
            let error = output.error();
            assert_eq!(error["code"], "USAGE", "{args:?}");
            assert_eq!(
                error["field"].as_str().unwrap_or_default(),
                field,
                "{args:?}: {error}"
            );
        }
    }
    let sent = head.calls();
    assert!(sent.iter().all(|call| call == "GET /jobs"), "{sent:?}");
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
    let home = Home::with_heads(&[&FakeHead::unreachable_url()]);
    for (text, line, field, expected) in SCRIPTS {
        home.write("job.sh", text);
        let output = home.run(&["submit", "-o", "json", "job.sh"]);
        assert_eq!(
            (output.code, output.stdout.as_str()),
            (2, ""),
            "{text:?}: {output:?}"
        );
        let error = output.error();
        let place = format!("job.sh:{line}: ");
        let message = error["message"].as_str().unwrap();
        assert!(message.starts_with(&place), "{text:?}: {message}");
        assert_eq!(error["field"], field, "{text:?}: {error}");
        assert!(error["hint"].is_string(), "{text:?}: {error}");
        for words in expected {
            assert!(
                output.stderr.contains(words),
                "{text:?}: no `{words}` in {}",
                output.stderr
            );
        }
    }
}

/// A file for `submit -f`, and expected parts of the message.
const FILES: [(&str, &str, &[&str]); 8] = [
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
    let home = Home::with_heads(&[&FakeHead::unreachable_url()]);
    for (name, text, message) in FILES {
        home.write(name, text);
        let output = home.run(&["submit", "-f", name]);
        assert_eq!(
            (output.code, output.stdout.as_str()),
            (2, ""),
            "{name} {text:?}: {output:?}"
        );
        assert!(output.stderr.contains("hint: "), "{output:?}");
        for words in message {
            assert!(
                output.stderr.contains(words),
                "{name} {text:?}: no `{words}` in {}",
                output.stderr
            );
        }
    }
}

#[test]
fn binary_large_and_empty_scripts_are_rejected() {
    let home = Home::with_heads(&[&FakeHead::unreachable_url()]);
    std::fs::write(home.path("program"), [0x7f, b'E', b'L', b'F', 0xff]).unwrap();
    let output = home.run(&["submit", "program"]);
    assert_eq!(output.code, 2);
    assert!(
        output.stderr.contains("byte 4") && output.stderr.contains("after --"),
        "{output:?}"
    );
    home.write("large.sh", &"# x\n".repeat(300_000));
    let output = home.run(&["submit", "large.sh"]);
    assert_eq!(output.code, 2);
    assert!(
        output.stderr.contains("larger than 1024 KiB") && output.stderr.contains("volume"),
        "{output:?}"
    );
    home.write("empty.sh", "\n \n");
    let output = home.run(&["submit", "empty.sh"]);
    assert!(
        output.code == 2 && output.stderr.contains("is empty"),
        "{output:?}"
    );
}

#[test]
fn cancel_all_needs_confirmation() {
    let list =
        serde_json::json!({"items": [crate::support::job(4, "running", &serde_json::json!({}))]});
    let head = FakeHead::new(move |_, _| Response::json(200, &list));
    let home = Home::with_heads(&[&head.url()]);
    let output = home.run(&["cancel", "all"]);
    assert_eq!(output.code, 2, "{output:?}");
    assert!(
        output.stderr.contains("Cancel 1 job") && output.stderr.contains("--yes"),
        "{output:?}"
    );
    assert_eq!(head.calls(), ["GET /jobs"]);
}
