//! Crashes of `goagent`, stops and suspensions during and between steps.

use std::net::TcpListener;
use std::process::Command;

use anyhow::ensure;
use serde_json::{Value, json};
use tests::cluster::eventually;
use tests::live_cluster::{IMAGE, LiveCluster, shared_engine};

use super::{WORKER, ended, ensure_message, exit_codes, path, read, sh, step, submit};
use crate::fixture::wait_state;

fn wait_output(live: &LiveCluster, id: u64, text: &str) -> anyhow::Result<()> {
    eventually(&format!("job {id} prints {text:?}"), || {
        Ok(read(live, id, "stdout.log")?.contains(text).then_some(()))
    })
}

fn docker(args: &[&str]) -> anyhow::Result<()> {
    let mut docker = Command::new("docker");
    let output = docker.args(["-H", &shared_engine()?]).args(args).output()?;
    ensure!(output.status.success(), "{output:?}");
    Ok(())
}

pub(super) fn check_crashes(live: &mut LiveCluster) -> anyhow::Result<()> {
    let waits = |name| format!("echo {name}; until [ -e {name} ]; do sleep 0.1; done; echo end");
    let held = json!({"init_steps": [step(&waits("a")), step(&waits("b"))], "argv": sh("echo c")});
    let held = submit(live, held)?;
    wait_output(live, held, "a")?;
    // Short steps, so that each crash finds these jobs in other phases.
    let steps: Vec<Value> = (1..=9).map(|it| step(&format!("echo {it}"))).collect();
    let short = json!({"init_steps": steps, "argv": sh("echo main")});
    let short = [submit(live, short.clone())?, submit(live, short)?];
    for number in ["2", "4", "6"] {
        wait_output(live, short[0], number)?;
        live.cluster.kill(WORKER)?;
        live.cluster.restart(WORKER)?;
    }
    live.cluster.kill(WORKER)?;
    std::fs::write(path(live, held, "work/a")?, "")?;
    wait_output(live, held, "end")?;
    live.cluster.restart(WORKER)?;
    wait_output(live, held, "b")?;
    std::fs::write(path(live, held, "work/b")?, "")?;

    ensure!(exit_codes(&ended(live, held, "succeeded")?) == [0, 0]);
    ensure!(read(live, held, "stdout.log")? == "a\nend\nb\nend\nc\n");
    for id in short {
        ensure!(exit_codes(&ended(live, id, "succeeded")?) == [0; 9]);
        let output = read(live, id, "stdout.log")?;
        ensure!(output == "1\n2\n3\n4\n5\n6\n7\n8\n9\nmain\n", "{output}");
    }
    Ok(())
}

/// The image of the second step comes from a registry that never answers.
pub(super) fn check_between_steps(live: &mut LiveCluster) -> anyhow::Result<()> {
    let registry = TcpListener::bind("127.0.0.1:0")?;
    let image = format!("{}/late:1", registry.local_addr()?);
    let between = |time_limit: Option<u64>| {
        let steps = json!([step("echo 1"), {"image": image, "argv": ["echo", "2"]}]);
        let job = json!({"init_steps": steps, "argv": ["true"], "time_limit_seconds": time_limit});
        let id = submit(live, job)?;
        eventually("the first step is reported", || {
            Ok((live.show(id)?["attempts"][0]["steps"][0]["exit_code"] == 0).then_some(id))
        })
    };
    let limited = between(Some(8))?;
    let cancelled = between(None)?;
    live.cluster.goctl(&["cancel", &cancelled.to_string()])?;
    let suspended = between(None)?;
    live.cluster.goctl(&["suspend", &suspended.to_string()])?;
    wait_state(&live.cluster, suspended, "suspended")?;
    for (id, state) in [(cancelled, "cancelled"), (limited, "timed_out")] {
        let attempt = ended(live, id, state)?;
        ensure!(exit_codes(&attempt) == [0], "{attempt:#?}");
        ensure_message(&attempt, "init step 2 has not run")?;
    }

    docker(&["tag", IMAGE, &image])?;
    live.cluster.kill(WORKER)?;
    live.cluster.restart(WORKER)?;
    ended(live, submit(live, json!({"argv": ["true"]}))?, "succeeded")?;
    ensure!(read(live, suspended, "stdout.log")? == "1\n");
    live.cluster.goctl(&["resume", &suspended.to_string()])?;
    ended(live, suspended, "succeeded")?;
    ensure!(read(live, suspended, "stdout.log")? == "1\n2\n");
    docker(&["rmi", &image])
}
