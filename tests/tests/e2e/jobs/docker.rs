//! Features of the Docker runtime: pull policies, users, usage and image digests.

use anyhow::ensure;
use tests::live_cluster::{LiveCluster, Program, TestJob};

#[test]
fn missing_image_fails_the_job_with_the_reason() -> anyhow::Result<()> {
    check_missing_images(&LiveCluster::docker()?)
}

pub(super) fn check_missing_images(live: &LiveCluster) -> anyhow::Result<()> {
    let program = Program::Script("true");
    for args in [
        &["--image", "godocker/absent:1", "--pull", "never"] as &[&str],
        &["--image", "127.0.0.1:1/absent:1"],
        &["--pull", "always"],
    ] {
        let id = live.submit(&TestJob { args, program })?;
        let job = live.wait_finished(id)?;
        ensure!(job["state"] == "image_pull_failed", "{args:?}: {job:#}");
        let message = job["message"].as_str().unwrap_or_default();
        ensure!(message.contains("image"), "{args:?}: {job:#}");
        ensure!(job["exit_code"].is_null(), "{args:?}: {job:#}");
        ensure!(live.logs(id, &[])?.is_empty());
    }
    let id = live.submit(&TestJob {
        args: &["--pull", "never"],
        program,
    })?;
    ensure!(live.wait_finished(id)?["state"] == "succeeded");
    Ok(())
}

#[test]
fn container_runs_without_privileges_and_reports_its_usage() -> anyhow::Result<()> {
    let live = LiveCluster::docker()?;
    let script = "id -u; pwd; grep CapEff /proc/self/status; i=0; while [ $i -lt 200000 ]; do \
                  i=$((i+1)); done";
    let id = live.submit(&TestJob {
        args: &[],
        program: Program::Script(script),
    })?;
    let job = live.wait_finished(id)?;
    let expected = "65534\n/mnt/go-docker\nCapEff:\t0000000000000000\n";
    let found = String::from_utf8(live.logs(id, &[])?)?;
    ensure!(found == expected, "{found}");
    let usage = &job["usage"];
    ensure!(
        usage["cpu_seconds"]
            .as_f64()
            .is_some_and(|seconds| seconds > 0.05),
        "{job:#}"
    );
    ensure!(
        usage["memory_peak_bytes"]
            .as_u64()
            .is_some_and(|peak| peak > 0),
        "{job:#}"
    );
    let attempt = &job["attempts"][0];
    ensure!(
        attempt["container"]
            .as_str()
            .is_some_and(|id| id.len() == 64),
        "{job:#}"
    );
    ensure!(
        attempt["image_digest"]
            .as_str()
            .is_some_and(|d| d.starts_with("sha256:")),
        "{job:#}"
    );
    Ok(())
}
