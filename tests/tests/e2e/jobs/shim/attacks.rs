//! Jobs attack their shim. They can end themselves, but cannot reach its files, outlive a limit, or
//! make the node look faulty.

use std::path::Path;
use std::process::Command;

use anyhow::{Context, ensure};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use tests::live_cluster::LiveCluster;

use crate::jobs::arrays::submit;

/// Maximum size of `goshim`, in bytes.
const SHIM_BYTES_MAX: u64 = 3_000_000;
/// The attacks in `attacks.c`, with the states in which the job may finish.
const ATTACKS: [(&str, &[&str]); 8] = [
    ("access", &["failed"]),
    ("open-files", &["failed"]),
    ("file-size", &["failed"]),
    ("address-space", &["failed"]),
    ("cpu-time", &["failed"]),
    ("oom", &["out_of_memory"]),
    // On a busy host, orphans that are not reaped yet can use up the job's memory.
    ("orphans", &["timed_out", "out_of_memory"]),
    ("fork-bomb", &["timed_out", "out_of_memory"]),
];

fn stdout_of(command: &mut Command) -> anyhow::Result<String> {
    let output = command.output().with_context(|| format!("{command:?}"))?;
    ensure!(output.status.success(), "{command:?}: {output:?}");
    Ok(String::from_utf8(output.stdout)?)
}

/// A script that contains the compiled `attacks.c`, and runs the attack named by `$ATTACK`.
fn script() -> anyhow::Result<String> {
    let dir = tempfile::tempdir()?;
    let program = dir.path().join("attacks");
    let source = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/e2e/jobs/shim/attacks.c");
    let mut compile = Command::new("musl-gcc");
    compile.args(["-static", "-s", "-Wall", "-Werror", "-o"]);
    stdout_of(compile.args([&program, &source]))?;
    let encoded = STANDARD.encode(std::fs::read(program)?);
    Ok(format!(
        "base64 -d > attacks <<END\n{encoded}\nEND\nchmod +x attacks; exec ./attacks $ATTACK"
    ))
}

/// Runs all attacks with each of the options.
fn check_attacks(live: &LiveCluster, options: &[&str]) -> anyhow::Result<()> {
    let (script, mut jobs) = (script()?, Vec::new());
    for option in options {
        for (attack, states) in ATTACKS {
            let variable = format!("--env=ATTACK={attack}");
            let time = match states.contains(&"timed_out") {
                true => "--time=1s",
                false => "--time=1m",
            };
            let id = submit(live, &[option, time, "--mem=16M", &variable], &script)?;
            jobs.push((id, option, attack, states));
        }
    }
    let mut failures = Vec::new();
    for (id, option, attack, states) in jobs {
        let job = live.wait_finished(id)?;
        let output = String::from_utf8(live.logs(id, &[])?)?;
        let is_unharmed = output == "begin\nend\n" && job["exit_code"] == 42;
        if !states.iter().any(|state| job["state"] == *state) || attack == "access" && !is_unharmed
        {
            let (state, code, message) = (&job["state"], &job["exit_code"], &job["message"]);
            failures.push(format!(
                "{attack} {option}: {state} {code} {message} {output:?}"
            ));
        }
    }
    ensure!(failures.is_empty(), "{}", failures.join("\n"));
    let next = live.wait_finished(submit(live, &[], "true")?)?;
    ensure!(next["state"] == "succeeded", "{next:#}");
    Ok(())
}

fn check_executable(live: &LiveCluster) -> anyhow::Result<()> {
    let dir = live.cluster.node("worker-1")?.data_dir.join("shims");
    let mut files = std::fs::read_dir(dir)?.flatten();
    let shim = files.find(|file| file.file_name().to_string_lossy().starts_with("goshim"));
    let shim = shim.context("goshim is not installed")?;
    let size = shim.metadata()?.len();
    ensure!(size <= SHIM_BYTES_MAX, "goshim has {size} bytes");
    let mut read = Command::new("readelf");
    let headers = stdout_of(read.args(["--segments", "--dynamic"]).arg(shim.path()))?;
    let is_dynamic = headers.contains("INTERP") || headers.contains("NEEDED");
    ensure!(headers.contains("LOAD") && !is_dynamic, "{headers}");
    Ok(())
}

#[test]
fn docker_jobs_cannot_misuse_their_shim() -> anyhow::Result<()> {
    let live = LiveCluster::docker()?;
    live.cluster
        .goctl(&["admin", "policy", "set", "--root-everyone"])?;
    check_attacks(&live, &["--fresh", "--root", "--warm"])
}

#[test]
fn process_jobs_cannot_misuse_their_shim() -> anyhow::Result<()> {
    let live = LiveCluster::process()?;
    check_attacks(&live, &["--fresh"])?;
    check_executable(&live)
}
