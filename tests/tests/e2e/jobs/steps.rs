//! The directory and streams of a program, mounts of the working directory, and init steps.

mod interruptions;
mod mounts;

use std::path::PathBuf;

use anyhow::{Context, ensure};
use api_types::jobs::{Attempt, Job};
use serde_json::{Value, json};
use tests::live_cluster::{IMAGE, LiveCluster};

const WORKER: &str = "worker-1";
/// Uses 0.3 s of CPU time.
const BURN: &str = "until [ $(cut -d ' ' -f 14,15 /proc/$$/stat | { read a b; echo $((a + b)); }) \
    -ge 30 ]; do i=0; while [ $i -lt 20000 ]; do i=$((i + 1)); done; done";

fn sh(script: &str) -> Value {
    json!(["sh", "-c", script])
}

fn step(script: &str) -> Value {
    json!({ "argv": sh(script) })
}

/// Submits a job file with these fields.
pub(super) fn submit(live: &LiveCluster, fields: Value) -> anyhow::Result<u64> {
    let mut job = json!({"cpu": 1, "memory_bytes": 64 << 20, "grace_period_seconds": 1});
    job["image"] = json!(live.is_docker().then_some(IMAGE));
    for (name, value) in serde_json::from_value::<serde_json::Map<_, _>>(fields)? {
        job[name] = value;
    }
    let file = tempfile::Builder::new().suffix(".json").tempfile()?;
    std::fs::write(&file, job.to_string())?;
    let path = file.path().to_string_lossy();
    let id = live.cluster.goctl(&["submit", "-q", "-f", &path])?;
    Ok(id.trim().parse()?)
}

/// A file in the directory of a job's first attempt.
fn path(live: &LiveCluster, id: u64, name: &str) -> anyhow::Result<PathBuf> {
    let attempts = live.cluster.node(WORKER)?.data_dir.join("attempts");
    Ok(attempts.join(format!("{id}-0-1/{name}")))
}

fn read(live: &LiveCluster, id: u64, name: &str) -> anyhow::Result<String> {
    let path = path(live, id, name)?;
    std::fs::read_to_string(&path).context(path.display().to_string())
}

/// Waits until a job has ended in this state after one attempt, and returns that.
fn ended(live: &LiveCluster, id: u64, state: &str) -> anyhow::Result<Attempt> {
    let mut job: Job = serde_json::from_value(live.wait_finished(id)?)?;
    let stderr = read(live, id, "stderr.log").unwrap_or_default();
    ensure!(job.state.as_str() == state, "{stderr}\n{job:#?}");
    ensure!(job.attempts.len() == 1, "{job:#?}");
    Ok(job.attempts.remove(0))
}

fn ensure_message(attempt: &Attempt, part: &str) -> anyhow::Result<()> {
    let message = attempt.message.as_deref().unwrap_or_default();
    ensure!(message.contains(part), "no {part:?} in {attempt:#?}");
    Ok(())
}

fn exit_codes(attempt: &Attempt) -> Vec<i32> {
    attempt.steps.iter().flat_map(|it| it.exit_code).collect()
}

fn check_streams(live: &LiveCluster) -> anyhow::Result<()> {
    // The background process must not delay the end.
    let script = "pwd | sed 's,.*/a/,,'; cat; echo err >&2; sleep 600 & seq 100000";
    let id = submit(
        live,
        json!({
            "init_steps": [
                {"argv": sh("echo old; echo old >&2"), "stdout": "a/b/err", "stderr": "in"},
                {"argv": sh("echo 1; echo 2 >&2; echo 3"), "stdout": "both", "stderr": "both"},
            ],
            "argv": sh(script), "workdir": "a/b", "stdin": "../../in",
            "stdout": "{number}/{node}", "stderr": "err",
        }),
    )?;
    let appended = json!({"argv": sh("echo $0"), "stdout": "out"});
    let appended = submit(
        live,
        json!({
            "init_steps": [appended, appended], "append_output": true,
            "argv": sh("echo own"), "stdout": "/dev/stdout",
        }),
    )?;
    ended(live, id, "succeeded")?;
    let numbers: String = (1..=100_000).map(|it| format!("{it}\n")).collect();
    let output = read(live, id, &format!("work/a/b/{id}/{WORKER}"))?;
    ensure!(output == format!("b\nold\n{numbers}"), "{output:.100}");
    ensure!(read(live, id, "stdout.log")? == format!("old\n1\n2\n3\n{output}"));
    ensure!(read(live, id, "work/both")? == "1\n2\n3\n");
    ensure!(read(live, id, "work/a/b/err")? == "err\n");
    ensure!(read(live, id, "stderr.log")? == "old\nerr\n");
    ended(live, appended, "succeeded")?;
    ensure!(read(live, appended, "work/out")? == "sh\nsh\n");
    ensure!(read(live, appended, "stdout.log")? == "sh\nsh\nown\n");
    Ok(())
}

fn check_unusable_paths(live: &LiveCluster) -> anyhow::Result<()> {
    let fifo = json!({
        "init_steps": [step("mkfifo fifo")], "argv": ["true"], "stdout": "fifo",
        "time_limit_seconds": 15,
    });
    let fifo = submit(live, fifo)?;
    let full = submit(live, json!({"argv": ["echo"], "stdout": "/dev/full"}))?;
    for (field, path) in [
        ("workdir", "/no/such/dir"),
        ("stdin", "absent"),
        ("stderr", "/etc/denied"),
        // In a container, the shim has the node's lease there.
        ("stdin", "/proc/self/fd/6"),
    ] {
        let id = submit(live, json!({"argv": ["true"], field: path}))?;
        ensure_message(&ended(live, id, "start_failed")?, &format!("`{path}`"))?;
    }
    ensure!(ended(live, full, "failed")?.exit_code == Some(125));
    ensure!(read(live, full, "stdout.log")?.contains("`/dev/full`: No space"));
    ended(live, fifo, "timed_out").map(drop)
}

fn check_results(live: &LiveCluster) -> anyhow::Result<()> {
    let all = json!({
        "init_steps": [
            {"argv": sh(&format!("echo $A$B; {BURN}")), "env": {"A": "a"}},
            {"argv": ["no-such-program"], "ignore_error": true},
            {"argv": sh(&format!("{BURN}; echo three; exit 3")), "ignore_error": true},
        ],
        "script": "echo $A$B", "env": {"B": "b"},
    });
    let all = submit(live, all)?;
    let after = |steps: Value| submit(live, json!({"init_steps": steps, "argv": ["echo", "ran"]}));
    let failed = after(json!([step("true"), step("exit 4"), step("echo ran")]))?;
    let missing = after(json!([{"argv": ["no-such-program"]}]))?;
    let chatty = step("head -c 700000 /dev/zero");
    let limited = json!({
        "init_steps": [chatty, chatty], "argv": ["true"], "output_limit_bytes": 1 << 20,
    });
    let limited = submit(live, limited)?;

    let attempt = ended(live, all, "succeeded")?;
    ensure!(exit_codes(&attempt) == [0, 127, 3], "{attempt:#?}");
    let ends: Vec<u64> = attempt.steps.iter().map(|it| it.stdout_end).collect();
    ensure!(ends == [2, 2, 8] && read(live, all, "stdout.log")? == "a\nthree\nb\n");
    ensure!(read(live, all, "stderr.log")?.contains("no-such-program"));
    ensure!(attempt.started_at.as_ref() < Some(&attempt.steps[0].finished_at));
    let cpu_seconds = attempt.usage.context("no usage")?.cpu_seconds;
    ensure!(cpu_seconds > 0.55, "{cpu_seconds}");
    let shown = live.cluster.goctl(&["show", &all.to_string()])?;
    let line = "2. no-such-program: exit code 127, ignored";
    ensure!(shown.contains(line), "{shown}");
    for (id, state, codes) in [
        (failed, "failed", &[0, 4][..]),
        (missing, "start_failed", &[127]),
    ] {
        let attempt = ended(live, id, state)?;
        ensure!(exit_codes(&attempt) == codes, "{attempt:#?}");
        ensure!(attempt.exit_code == codes.last().copied());
        ensure_message(&attempt, &format!("init step {}", codes.len()))?;
        ensure!(read(live, id, "stdout.log")?.is_empty());
    }
    ensure!(ended(live, limited, "output_limit_exceeded")?.steps.len() == 2);
    Ok(())
}

fn check_warm_streams(live: &LiveCluster) -> anyhow::Result<()> {
    let array = json!({"argv": ["pwd"], "array": "0-1", "workdir": "/etc",
        "stdout": "/mnt/go-docker/out-{task}"});
    let id = submit(live, array)?;
    ensure!(live.wait_finished(id)?["state"] == "succeeded");
    let task = live.cluster.goctl_json(&["show", &format!("{id}_0")])?;
    ensure!(task["attempts"][0]["warm"] == true, "{task:#}");
    ensure!(read(live, id, "work/out-0")? == "/etc\n");
    Ok(())
}

fn check_image_rules(live: &LiveCluster) -> anyhow::Result<()> {
    let rules = tempfile::NamedTempFile::new()?;
    std::fs::write(&rules, "deny docker.io/library/denied*\nallow *\n")?;
    let file = rules.path().to_string_lossy();
    (live.cluster).goctl(&["admin", "policy", "images", "--file", &file])?;
    let job = json!({"init_steps": [{"image": "denied:1"}], "argv": ["true"]});
    let error = submit(live, job).err().context("accepted")?;
    ensure!(format!("{error:#}").contains("denied by rule"), "{error:#}");
    Ok(())
}

/// The checks for a node with a runtime plugin.
pub(super) fn check_plugin(live: &LiveCluster) -> anyhow::Result<()> {
    check_streams(live).context("streams")?;
    mounts::check_targets(live).context("mounts")
}

#[test]
fn steps_streams_and_mounts_on_docker() -> anyhow::Result<()> {
    let mut live = LiveCluster::docker()?;
    check_streams(&live).context("streams")?;
    check_unusable_paths(&live).context("unusable paths")?;
    check_warm_streams(&live).context("warm")?;
    check_results(&live).context("results")?;
    mounts::check_targets(&live).context("mounts")?;
    mounts::check_links(&live).context("links")?;
    mounts::check_deleted_file_counts(&live).context("deleted file")?;
    interruptions::check_between_steps(&mut live).context("between steps")?;
    interruptions::check_crashes(&mut live).context("crashes")?;
    check_image_rules(&live).context("image rules")
}

#[test]
fn steps_and_streams_on_the_process_runtime() -> anyhow::Result<()> {
    let mut live = LiveCluster::process()?;
    check_streams(&live).context("streams")?;
    check_unusable_paths(&live).context("unusable paths")?;
    check_results(&live).context("results")?;
    interruptions::check_crashes(&mut live).context("crashes")
}
