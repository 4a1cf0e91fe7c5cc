//! Scripts from Windows editors and other batch systems, and misspelled directives.

use serde_json::json;

use crate::fake_head::{FakeHead, Response};
use crate::support::Home;

fn accepts() -> FakeHead {
    FakeHead::new(|_, _| Response::json(201, &json!({"id": 7, "name": "x", "replayed": false})))
}

#[test]
fn windows_scripts_are_converted() {
    let head = accepts();
    let home = Home::with_heads(&[&head.url()]);
    home.write(
        "job.sh",
        "\u{feff}#!/bin/sh\r\n#GO --mem 32M --time 1m\r\necho $1\r\n",
    );
    let output = home.run(&["submit", "-q", "job.sh"]);
    assert_eq!(output.success(), "7\n");
    assert_eq!(
        output.stderr,
        "warning: job.sh has Windows line endings (CRLF): converted to Unix ones\n"
    );
    let sent = head.requests()[0].json();
    assert_eq!(
        sent["script"],
        "#!/bin/sh\n#GO --mem 32M --time 1m\necho $1\n"
    );
    assert_eq!(
        (&sent["memory_bytes"], &sent["time_limit_seconds"]),
        (&json!(32 << 20), &json!(60))
    );
    home.write(
        "job.json",
        "\u{feff}{\"script\": \"#!/bin/sh\\r\\ntrue\\r\\n\"}",
    );
    home.run(&["submit", "-f", "job.json"]).success();
    assert_eq!(head.requests()[1].json()["script"], "#!/bin/sh\ntrue\n");
    let utf16: Vec<u8> = "\u{feff}true\n"
        .encode_utf16()
        .flat_map(u16::to_le_bytes)
        .collect();
    std::fs::write(home.path("wide.sh"), utf16).unwrap();
    home.run(&["submit", "wide.sh"])
        .assert_exit(2, &["UTF-16", "save it as UTF-8"]);
}

#[test]
fn carriage_returns_in_data_are_preserved() {
    let head = accepts();
    let home = Home::with_heads(&[&head.url()]);
    let script = "#!/bin/sh\nprintf 'GET / HTTP/1.0\r\n'\n";
    home.write("job.sh", script);
    let output = home.run(&["submit", "-q", "job.sh"]);
    assert_eq!((output.success(), output.stderr.as_str()), ("7\n", ""));
    assert_eq!(head.requests()[0].json()["script"], script);
}

/// Scripts and the expected warnings.
const SCRIPTS: [(&str, &str); 5] = [
    (
        "#!/bin/sh\n#GO--cpu 4\ntrue\n",
        "job.sh:2: this line is ignored: write #GO --cpu 4",
    ),
    (
        "# GO --cpu 4\ntrue\n",
        "job.sh:1: this line is ignored: write #GO --cpu 4",
    ),
    (
        "#!/bin/sh\n#SBATCH --mem=2G\n#SBATCH --time=10\n",
        "job.sh:2: Slurm options are ignored: use #GO lines",
    ),
    (
        "#!/bin/sh\nset -e\n#GO --mem 2G\n",
        "job.sh:3: this #GO line is ignored: it must precede the first line of code",
    ),
    ("#!/bin/sh\n# go on\n##GO --cpu 4\n#GO --mem 2G\n", ""),
];

#[test]
fn ignored_directives_cause_warnings() {
    let head = accepts();
    let home = Home::with_heads(&[&head.url()]);
    for (script, warning) in SCRIPTS {
        home.write("job.sh", script);
        let output = home.run(&["submit", "-q", "job.sh"]);
        let expected = match warning {
            "" => String::new(),
            warning => format!("warning: {warning}\n"),
        };
        assert_eq!(
            (output.success(), &output.stderr),
            ("7\n", &expected),
            "{script}"
        );
    }
    let output = home.run(&["submit", "-q", "--no-directives", "job.sh"]);
    assert_eq!(output.stderr, "");
}

#[test]
fn options_after_the_script_cause_a_warning() {
    let head = accepts();
    let home = Home::with_heads(&[&head.url()]);
    home.write("job.sh", "echo $*\n");
    let output = home.run(&["submit", "job.sh", "-n", "3", "--mem", "8G", "file"]);
    output.success();
    assert!(
        output.stderr.contains("warning: --mem follows job.sh"),
        "{output:?}"
    );
    assert_eq!(
        head.requests()[0].json(),
        json!({"name": "job", "script": "echo $*\n", "args": ["-n", "3", "--mem", "8G", "file"]})
    );
    for option in ["--dry-run", "--check", "--wait", "--context=test"] {
        let output = home.run(&["submit", "job.sh", option]);
        assert!(
            output.stderr.contains(&format!("{option} follows job.sh")),
            "{output:?}"
        );
    }
}

#[test]
fn equivalent_slurm_and_docker_options_are_accepted() {
    let head = accepts();
    let home = Home::with_heads(&[&head.url()]);
    let line = "submit --job-name a --cpus-per-task 2 --memory 2g --partition short --rm \
        --time 2-00:00:00 -i x -- true";
    home.run(&line.split_whitespace().collect::<Vec<_>>())
        .success();
    let expected = json!({"name": "a", "cpu": 2.0, "memory_bytes": 2_u64 << 30, "queue": "short",
        "time_limit_seconds": 172_800, "image": "x", "argv": ["true"]});
    assert_eq!(head.requests()[0].json(), expected);
}
