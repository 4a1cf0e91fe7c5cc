//! Job arrays.

use anyhow::{Context, ensure};
use tests::cluster::eventually;
use tests::live_cluster::{LiveCluster, Program, TestJob};

pub(super) fn submit(live: &LiveCluster, args: &[&str], script: &str) -> anyhow::Result<u64> {
    let program = Program::Script(script);
    live.submit(&TestJob { args, program })
}

/// The tasks of an array by state: `succeeded 1-6; failed 7`.
pub(super) fn states(live: &LiveCluster, id: u64) -> anyhow::Result<String> {
    let job: api_types::job::Job = serde_json::from_value(live.show(id)?)?;
    let groups = job.array.context("the job is no array")?.states.into_iter();
    let groups = groups.map(|group| {
        format!(
            "{} {}",
            group.state.as_str(),
            group.indices.unwrap_or_default()
        )
    });
    Ok(groups.collect::<Vec<_>>().join("; "))
}

pub(super) fn wait_for_states(live: &LiveCluster, id: u64, expected: &str) -> anyhow::Result<()> {
    eventually(expected, || {
        let actual = states(live, id)?;
        ensure!(actual == expected, "{actual}");
        Ok(Some(()))
    })
}

pub(super) fn exit_code(live: &LiveCluster, args: &[&str]) -> anyhow::Result<i32> {
    let status = live.cluster.goctl_output(args)?.status;
    status.code().context("goctl was killed")
}

/// The output of all tasks of a job, once it has finished.
fn output(live: &LiveCluster, id: u64) -> anyhow::Result<String> {
    live.wait_finished(id)?;
    live.cluster
        .goctl(&["logs", "--stdout", &format!("{id}_*")])
}

fn bounds_are_exact(live: &LiveCluster) -> anyhow::Result<()> {
    for (array, expected) in [("1:10:4", "1 5 9 "), ("08-09,0,8", "0 8 9 "), ("5-5", "5 ")] {
        let id = submit(live, &["--array", array], "printf '%s ' $GO_TASK_ID")?;
        let actual = output(live, id)?;
        ensure!(actual == expected, "{array}: {actual}");
    }
    for array in ["5-1", "", "1-3%0", "0-100000000"] {
        let code = exit_code(live, &["submit", "--array", array, "--", "true"])?;
        ensure!(code == 2, "`{array}`: {code}");
    }
    Ok(())
}

fn failed_tasks_run_again(live: &LiveCluster) -> anyhow::Result<()> {
    let script =
        "echo $GO_TASK_ID/$GO_TASK_COUNT; case $GO_TASK_ID$FIXED in 2) exit 3;; 4) exit 1; esac";
    let id = submit(live, &["--array", "1-5"], script)?;
    ensure!(exit_code(live, &["wait", &id.to_string()])? == 3);
    ensure!(exit_code(live, &["wait", &format!("{id}_4")])? == 1);
    let rerun = ["rerun", "-q", "--failed", "-e", "FIXED=y", &id.to_string()];
    let again = live.cluster.goctl(&rerun)?.trim().parse()?;
    ensure!(output(live, again)? == "2/5\n4/5\n");
    wait_for_states(live, again, "succeeded 2,4")?;
    wait_for_states(live, id, "succeeded 1,3,5; failed 2,4")
}

fn tasks_are_cancelled_and_limited(live: &LiveCluster) -> anyhow::Result<()> {
    let id = submit(live, &["--array", "1-100000000%2"], "exec sleep 600")?;
    wait_for_states(live, id, "pending 3-100000000; running 1-2")?;
    live.cluster
        .goctl(&["cancel", &format!("{id}_2,{id}_[3,10-100000000]")])?;
    wait_for_states(
        live,
        id,
        "pending 5-9; running 1,4; cancelled 2-3,10-100000000",
    )?;
    live.cluster
        .goctl(&["update", &id.to_string(), "--max-running", "3"])?;
    wait_for_states(
        live,
        id,
        "pending 6-9; running 1,4-5; cancelled 2-3,10-100000000",
    )?;
    live.cluster.goctl(&["cancel", &id.to_string()])?;
    wait_for_states(live, id, "cancelled 1-100000000")?;
    let task = live.cluster.goctl_json(&["show", &format!("{id}_6")])?;
    ensure!(
        task["attempt"].is_null(),
        "started after the cancellation: {task}"
    );
    ensure!(exit_code(live, &["show", &format!("{id}_0")])? == 3);
    Ok(())
}

fn check_arrays(live: &LiveCluster) -> anyhow::Result<()> {
    bounds_are_exact(live)?;
    failed_tasks_run_again(live)?;
    tasks_are_cancelled_and_limited(live)
}

#[test]
fn docker_runs_arrays() -> anyhow::Result<()> {
    check_arrays(&LiveCluster::docker()?)
}

#[test]
fn process_runs_arrays() -> anyhow::Result<()> {
    check_arrays(&LiveCluster::process()?)
}

#[test]
fn every_task_has_its_entry_and_its_files() -> anyhow::Result<()> {
    let live = LiveCluster::process()?;
    let file = live.cluster.path().join("entries");
    let path = file.to_str().context("the path is not UTF-8")?;
    for (option, text, expected) in [
        ("--each-line", "\u{feff}a b\r\n\r\n$c", "a b\n$c\n"),
        ("--from-json", r#"["a b", {"k": 1}]"#, "a b\n{\"k\":1}\n"),
    ] {
        std::fs::write(&file, text)?;
        let id = submit(&live, &[option, path], r#"echo "$GO_ENTRY" | tee entry"#)?;
        ensure!(output(&live, id)? == expected, "{option}");
        let listing = live
            .cluster
            .goctl(&["files", "ls", &format!("{id}_1"), "work"])?;
        ensure!(listing.contains("entry"), "{listing}");
    }
    Ok(())
}
