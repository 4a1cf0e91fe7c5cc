//! How jobs finish: exit codes, signals, limits, cancellation.

use anyhow::ensure;
use serde_json::{Value, json};

use tests::cluster::eventually;
use tests::live_cluster::{LiveCluster, Program, TestJob};

/// A program with its expected result.
struct Case {
    program: Program<'static>,
    args: &'static [&'static str],
    state: &'static str,
    exit_code: Value,
    signal: Value,
    oom_killed: bool,
}

impl Case {
    fn of(script: &'static str, state: &'static str, exit_code: i32) -> Case {
        let (program, exit_code) = (Program::Script(script), json!(exit_code));
        Case {
            program,
            args: &[],
            state,
            exit_code,
            signal: Value::Null,
            oom_killed: false,
        }
    }
}

/// Allocates too much memory in a child process, and continues. The child is the preferred victim
/// of the OOM killer and the only process that allocates: another allocation would trigger the OOM
/// killer again, which could kill the whole job.
const EXCEED_MEMORY: &str = "(echo 1000 >/proc/self/oom_score_adj; \
    exec dd if=/dev/zero of=/dev/null bs=200M count=1); exit 3";

fn cases() -> Vec<Case> {
    let argv = |argv: &'static [&'static str], state, code| Case {
        program: Program::Argv(argv),
        ..Case::of("", state, code)
    };
    vec![
        Case::of("true", "succeeded", 0),
        argv(&["/nonexistent/program"], "start_failed", 127),
        Case {
            args: &["-e", "CODE=9"],
            ..Case::of("exit $CODE", "failed", 9)
        },
        Case {
            signal: json!(9),
            ..Case::of("kill -KILL $$; sleep 60", "failed", 137)
        },
        Case {
            args: &["--time", "3s"],
            signal: json!(9),
            ..Case::of(
                "trap '' TERM; while :; do sleep 0.1; done",
                "timed_out",
                137,
            )
        },
        Case {
            args: &["--mem", "16M"],
            oom_killed: true,
            ..Case::of(EXCEED_MEMORY, "out_of_memory", 3)
        },
    ]
}

pub(super) fn check_all(live: &LiveCluster) -> anyhow::Result<()> {
    let cases = cases();
    let mut ids = Vec::new();
    for case in &cases {
        ids.push(live.submit(&TestJob {
            args: case.args,
            program: case.program,
        })?);
    }
    for (case, id) in cases.iter().zip(ids) {
        let job = live.wait_finished(id)?;
        let actual = (&job["state"], &job["exit_code"], &job["oom_killed"]);
        let expected = (&json!(case.state), &case.exit_code, &json!(case.oom_killed));
        ensure!(
            actual == expected,
            "job {id}: {actual:?}, expected {expected:?}\n{job:#}"
        );
        // Docker reports only the exit code. The process runtime also knows the signal.
        if live.reports_signals() && !case.signal.is_null() {
            ensure!(job["signal"] == case.signal, "job {id}: {job:#}");
        }
    }
    Ok(())
}

/// Waits until a job has installed its signal handler.
pub(super) fn wait_ready(live: &LiveCluster, id: u64) -> anyhow::Result<()> {
    live.wait_running(id)?;
    eventually("the job is ready", || {
        Ok((live.logs(id, &[])? == b"ready\n").then_some(()))
    })
}

/// Cancels a job that ignores SIGTERM, so that SIGKILL follows after the grace period, and a
/// pending job.
fn check_cancellation(live: &LiveCluster) -> anyhow::Result<()> {
    let program = Program::Script("trap '' TERM; echo ready; while :; do sleep 0.1; done");
    let id = live.submit(&TestJob {
        args: &["--grace", "1s"],
        program,
    })?;
    wait_ready(live, id)?;
    live.cluster
        .goctl(&["cancel", &id.to_string(), "--reason", "wrong genome"])?;
    let job = live.wait_finished(id)?;
    ensure!(
        job["state"] == "cancelled" && job["exit_code"] == 137,
        "{job:#}"
    );
    ensure!(job["cancel"]["reason"] == "wrong genome", "{job:#}");

    // A second cancellation can shorten the grace period.
    let program = Program::Script("trap '' TERM; echo ready; while :; do sleep 0.1; done");
    let args = &["--grace", "10m"];
    let id = live.submit(&TestJob { args, program })?;
    wait_ready(live, id)?;
    live.cluster.goctl(&["cancel", &id.to_string()])?;
    live.cluster
        .goctl(&["cancel", &id.to_string(), "--grace", "0s"])?;
    let job = live.wait_finished(id)?;
    ensure!(
        job["state"] == "cancelled" && job["exit_code"] == 137,
        "{job:#}"
    );

    let program = Program::Script("true");
    let id = live.submit(&TestJob {
        args: &["--cpu", "64", "--mem", "8000M"],
        program,
    })?;
    let pending = live.submit(&TestJob {
        args: &["--cpu", "65"],
        program,
    })?;
    live.cluster.goctl(&["cancel", &pending.to_string()])?;
    let job = live.wait_finished(pending)?;
    ensure!(
        job["state"] == "cancelled" && job["exit_code"].is_null(),
        "{job:#}"
    );
    ensure!(live.wait_finished(id)?["state"] == "succeeded");
    Ok(())
}

#[test]
fn docker_jobs_end_as_expected() -> anyhow::Result<()> {
    let live = LiveCluster::docker()?;
    check_all(&live)?;
    check_cancellation(&live)
}

#[test]
fn process_jobs_end_as_expected() -> anyhow::Result<()> {
    let live = LiveCluster::process()?;
    check_all(&live)?;
    check_cancellation(&live)
}
