//! Jobs with numbered output lines, and checks of their attempts and files.

use std::path::PathBuf;

use anyhow::{Context, bail, ensure};
use serde_json::Value;
use tests::cluster::eventually;
use tests::live_cluster::{LiveCluster, Program, TestJob};

/// Writes numbered lines to both streams until it finds the file `stop`. Then it writes an end line
/// and exits with the code in `$CODE`.
pub(crate) const COUNTER_SCRIPT: &str = "i=0; while [ ! -e stop ]; do echo line $i; \
    echo line $i >&2; \
    i=$((i+1)); sleep 0.01; done; echo end $i; echo end $i >&2; exit ${CODE:-0}";

/// Submits a script and returns the job id.
pub(crate) fn submit(live: &LiveCluster, args: &[&str], script: &str) -> anyhow::Result<u64> {
    let program = Program::Script(script);
    live.submit(&TestJob { args, program })
}

/// Returns the work directory of an attempt.
pub(crate) fn work_dir(
    live: &LiveCluster,
    agent: &str,
    job: u64,
    attempt: u32,
) -> anyhow::Result<PathBuf> {
    let attempts = live.cluster.node(agent)?.data_dir.join("attempts");
    Ok(attempts.join(format!("{job}-0-{attempt}")).join("work"))
}

/// Returns how many bytes of a job's standard output the agent has copied.
pub(crate) fn copied_bytes(live: &LiveCluster, agent: &str, job: u64) -> anyhow::Result<u64> {
    let log = work_dir(live, agent, job, 1)?.with_file_name("stdout.log");
    Ok(std::fs::metadata(log).map_or(0, |file| file.len()))
}

/// Waits until the agent has copied at least `more` further bytes.
pub(crate) fn wait_output(
    live: &LiveCluster,
    agent: &str,
    job: u64,
    more: u64,
) -> anyhow::Result<()> {
    let before = copied_bytes(live, agent, job)?;
    eventually(&format!("more output of job {job} is copied"), || {
        Ok((copied_bytes(live, agent, job)? >= before + more).then_some(()))
    })
}

/// Creates an empty file in the job's work directory.
pub(crate) fn create_file(
    live: &LiveCluster,
    agent: &str,
    job: u64,
    name: &str,
) -> anyhow::Result<()> {
    let path = work_dir(live, agent, job, 1)?.join(name);
    std::fs::write(&path, "").with_context(|| path.display().to_string())
}

/// Waits until the job has created a file in its work directory.
pub(crate) fn wait_file(
    live: &LiveCluster,
    agent: &str,
    job: u64,
    name: &str,
) -> anyhow::Result<()> {
    let path = work_dir(live, agent, job, 1)?.join(name);
    eventually(&format!("job {job} has created {name}"), || {
        Ok(path.exists().then_some(()))
    })
}

/// Waits until a job has finished with this state and exit code, and returns its only attempt.
pub(crate) fn wait_single_attempt(
    live: &LiveCluster,
    job: u64,
    state: &str,
    code: i64,
) -> anyhow::Result<Value> {
    let job_record = live.wait_finished(job)?;
    ensure!(
        job_record["state"] == state && job_record["exit_code"] == code,
        "job {job} is not {state} with exit code {code}: {job_record:#}"
    );
    let [only] = attempts(&job_record)? else {
        bail!("job {job} has more than one attempt: {job_record:#}");
    };
    Ok(only.clone())
}

/// Returns the attempts of a job.
pub(crate) fn attempts(job: &Value) -> anyhow::Result<&[Value]> {
    let attempts = job["attempts"].as_array().map(Vec::as_slice);
    attempts.context("the job has no attempts")
}

/// Checks that a job has written each numbered line once on both streams, and returns the number of
/// lines.
pub(crate) fn check_output(live: &LiveCluster, job: u64) -> anyhow::Result<u64> {
    let out = live.logs(job, &["--out"])?;
    let err = live.logs(job, &["--err"])?;
    let count = check_numbered_lines(&out).with_context(|| format!("stdout of job {job}"))?;
    let other = check_numbered_lines(&err).with_context(|| format!("stderr of job {job}"))?;
    ensure!(
        count == other,
        "job {job}: {count} lines on stdout, {other} on stderr"
    );
    Ok(count)
}

/// Checks that the lines are `line 0`, `line 1` … `end N`, and returns N.
pub(crate) fn check_numbered_lines(written: &[u8]) -> anyhow::Result<u64> {
    let text = std::str::from_utf8(written)?;
    let mut next = 0;
    for line in text.split_inclusive('\n') {
        if line == format!("end {next}\n") {
            ensure!(text.ends_with(line), "output follows the end line");
            return Ok(next);
        }
        ensure!(line == format!("line {next}\n"), "line {next} is {line:?}");
        next += 1;
    }
    bail!("the output ends after line {next}")
}

/// Returns a node as `goctl nodes` shows it.
pub(crate) fn node(live: &LiveCluster, name: &str) -> anyhow::Result<Value> {
    live.cluster.goctl_json(&["nodes", name])
}
