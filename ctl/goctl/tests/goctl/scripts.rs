//! Scripts from Windows editors and other batch systems, and misspelled directives.

mod sheets;

use model::command::Command;
use serde_json::json;

use crate::cluster::Cluster;
use crate::home::{Home, Output};

fn submit(cluster: &Cluster, script: impl AsRef<[u8]>) -> Output {
    cluster.write("job.sh", script);
    cluster.run("submit -q job.sh")
}

#[test]
fn windows_scripts_are_converted() {
    let cluster = Cluster::new();
    let script = "\u{feff}#!/bin/sh\r\n#GO --mem 32M --time 1m\r\nls\r\n";
    let warning = "warning: job.sh has Windows line endings (CRLF): converted to Unix ones\n";
    submit(&cluster, script).assert_output("1\n", warning);
    let spec = cluster.json("show 1 --spec");
    assert_eq!(spec["script"], "#!/bin/sh\n#GO --mem 32M --time 1m\nls\n");
    assert_eq!(spec["memory_bytes"], 32 << 20);
    assert_eq!(spec["time_limit_seconds"], 60);
    let file = "\u{feff}{\"script\": \"#!/bin/sh\\r\\ntrue\\r\\n\"}";
    cluster.write("job.json", file);
    cluster.ok("submit -f job.json");
    assert_eq!(cluster.json("show 2 --spec")["script"], "#!/bin/sh\ntrue\n");
    submit(&cluster, b"\xff\xfel\0s\0\n\0").assert_output("3\n", "");
    assert_eq!(cluster.json("show 3 --spec")["script"], "ls\n");
    submit(&cluster, b"l\0s\0\n\0").assert_rejected(&["not a text file"]);
}

#[test]
fn carriage_returns_in_data_are_preserved() {
    let cluster = Cluster::new();
    let script = "#!/bin/sh\nprintf 'GET / HTTP/1.0\r\n'\n";
    submit(&cluster, script).assert_output("1\n", "");
    assert_eq!(cluster.json("show 1 --spec")["script"], script);
}

#[test]
fn job_file_must_repeat_the_options_of_its_script() {
    let cluster = Cluster::new();
    for (keys, line, cause) in [
        ("", "#GO --mem 64M", "--mem would be ignored"),
        ("env: {B: b}", "#GO -e A=a", "--env would be ignored"),
        ("keep: [b]", "#GO --keep a", "--keep would be ignored"),
        ("", "#GO --each-row s.csv", "--each-row would be ignored"),
        ("", "#SBATCH -a 1-3", "would differ without -a"),
    ] {
        cluster.write("a.yaml", format!("{keys}\nscript: |\n {line}\n true"));
        cluster.run("submit a.yaml").assert_rejected(&[cause]);
        cluster.ok("submit --dry-run --no-directives a.yaml");
    }
    cluster.write("a.yaml", "script: |\n #GO --mem 64M\n true");
    cluster.ok("submit --dry-run --mem 32M a.yaml");
}

#[test]
fn exported_job_repeats_the_options_of_its_script() {
    let cluster = Cluster::permissive();
    cluster.apply(Command::SetClusterVersion(5));
    for (command, line) in [
        ("submit -q -e A=b", "#GO -e A=a --mem auto --tag a --hold"),
        ("submit -q", "#GO --begin +1h --no-requeue --no-exclusive"),
        ("submit -q", "#GO --each-row s.csv --header-row 1"),
        ("submit -q", "#GO --keep ./out/ -d afterok:1 --time 1m"),
        ("submit -q", "#GO --input https://h/a --output o:https://h/"),
        ("slurm sbatch --parsable", "#SBATCH --array=1-3"),
        ("submit -q", "#GO -N 1 --gpus 0 --retry 0 --nice 0"),
        ("submit -q", "#GO --notify none --keep ./"),
    ] {
        cluster.write("s.csv", "sample\na\nb\n");
        cluster.write("job.sh", format!("#!/bin/sh\n{line}\ntrue\n"));
        let job = cluster.ok(&format!("{command} job.sh"));
        cluster.write("s.csv", "");
        cluster.write("job.yaml", cluster.ok(&format!("show {job} --spec")));
        cluster.ok("submit --dry-run -f job.yaml");
    }
}

#[test]
fn line_that_would_change_the_job_is_not_ignored() {
    let cluster = Cluster::new();
    for (script, cause) in [
        ("#!/bin/sh\n#GO--cpu 4\ntrue\n", "write #GO --cpu 4"),
        ("set -e\n#GO --mem 2G\n", "job.sh:2: this #GO line follows"),
        ("#SBATCH --array=1-3\ntrue\n", "goctl slurm sbatch"),
    ] {
        submit(&cluster, script).assert_exit(2, &[cause, "--no-directives"]);
    }
    let ignored = cluster.run("submit -q --no-directives job.sh");
    ignored.assert_output("1\n", "");
    let warning = "warning: job.sh:2: Slurm options are ignored: use #GO lines\n";
    submit(&cluster, "#!/bin/sh\n#SBATCH --mem=2G\n").assert_output("2\n", warning);
    submit(&cluster, "# go on\n##GO --cpu 4\n#GO --mem 2G\n").assert_output("3\n", "");
}

#[test]
fn options_after_the_script_cause_a_warning() {
    let cluster = Cluster::new();
    cluster.write("job.sh", "echo $*\n");
    let output = cluster.run("submit job.sh -n 3 --mem 8G file");
    output.assert_exit(0, &["warning: --mem follows job.sh"]);
    let args = ["-n", "3", "--mem", "8G", "file"];
    let expected = json!({"name": "job", "script": "echo $*\n", "args": args});
    assert_eq!(output.body(), expected);
    for option in ["--dry-run", "--check", "--wait", "--context=test"] {
        let output = cluster.run(&format!("submit job.sh {option}"));
        output.assert_exit(0, &[&format!("{option} follows job.sh")]);
    }
}

#[test]
fn equivalent_slurm_and_docker_options_are_accepted() {
    let line = "submit --job-name a --cpus-per-task 2 --memory 2g --partition short --rm \
        --time 2-00:00:00 -i x -- true";
    let expected = json!({"name": "a", "cpu": 2.0, "memory_bytes": 2_u64 << 30, "queue": "short",
        "time_limit_seconds": 172_800, "image": "x", "argv": ["true"]});
    assert_eq!(Cluster::permissive().run(line).accepted(), expected);
}

#[test]
fn job_files_on_standard_input_keep_their_flags_and_limits() {
    let home = Home::offline();
    for file in [
        "# a job\narray = '1-9%1'\nrequeue = false\nroot = true",
        "array: 1-9%1\nhold: no\nrequeue: No\nroot: yes",
    ] {
        let output = home.run_with_stdin("submit --dry-run -o json --array 2-3 -f -", file);
        let request: serde_json::Value = serde_json::from_str(output.success()).unwrap();
        assert_eq!(
            request,
            json!({"array": "2-3%1", "requeue": false, "run_as_root": true})
        );
    }
}
