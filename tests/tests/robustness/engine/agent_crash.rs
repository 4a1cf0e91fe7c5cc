//! The agent is killed repeatedly while its containers run.

use std::fs::File;
use std::process::Stdio;

use anyhow::{Context, ensure};
use simulation::rng::Rng;
use tests::cluster::eventually;
use tests::dockerd::docker;
use tests::live_cluster::{LiveCluster, shared_engine};
use tests::robustness::env_or;

use super::fixture::{
    COUNTER_SCRIPT, check_numbered_lines, check_output, copied_bytes, create_file, submit,
    wait_file, wait_output, wait_single_attempt,
};

const WORKER: &str = "worker-1";
/// Number of kills, unless `KILLS` is set.
const KILLS: u64 = 3;
/// Most bytes of output between two kills.
const BYTES_BETWEEN: u64 = 500;

#[test]
fn killed_agent_keeps_its_containers_and_output() -> anyhow::Result<()> {
    let (kills, seed) = (env_or("KILLS", KILLS)?, env_or("SEED", 1)?);
    println!("replay with: SEED={seed} KILLS={kills}");
    let mut rng = Rng::new(seed);
    let mut live = LiveCluster::docker()?;
    let first = submit(&live, &[], COUNTER_SCRIPT)?;
    let other = submit(&live, &["-e", "CODE=5"], COUNTER_SCRIPT)?;
    let exits_while_down = "while [ ! -e go ]; do sleep 0.02; done; echo bye; touch gone; exit 9";
    let exits_while_down = submit(&live, &[], exits_while_down)?;
    for job in [first, other, exits_while_down] {
        live.wait_running(job)?;
    }
    let before = [container(&live, first)?, container(&live, other)?];
    let followed = live.cluster.path().join("followed");
    let mut follower = live
        .cluster
        .goctl_command(&["logs", "-f", "--out", &first.to_string()])?
        .stdout(File::create(&followed)?)
        .stderr(Stdio::null())
        .spawn()?;
    for kill in 1..=kills {
        wait_output(&live, WORKER, first, 1 + rng.below(BYTES_BETWEEN))?;
        live.cluster.kill(WORKER)?;
        if kill == kills {
            create_file(&live, WORKER, exits_while_down, "go")?;
            wait_file(&live, WORKER, exits_while_down, "gone")?;
        }
        let copied_before = [
            copied_bytes(&live, WORKER, first)?,
            copied_bytes(&live, WORKER, other)?,
        ];
        live.cluster.restart(WORKER)?;
        eventually("the agent copies output again", || {
            let now = [
                copied_bytes(&live, WORKER, first)?,
                copied_bytes(&live, WORKER, other)?,
            ];
            Ok((now[0] > copied_before[0] && now[1] > copied_before[1]).then_some(()))
        })?;
    }
    ensure!(
        [container(&live, first)?, container(&live, other)?] == before,
        "the containers were replaced"
    );
    create_file(&live, WORKER, first, "stop")?;
    create_file(&live, WORKER, other, "stop")?;
    let ends = [
        wait_single_attempt(&live, first, "succeeded", 0)?,
        wait_single_attempt(&live, other, "failed", 5)?,
    ];
    for (end, (id, _)) in ends.iter().zip(&before) {
        ensure!(
            end["container"] == id.as_str(),
            "the attempt did not end in container {id}: {end}"
        );
    }
    wait_single_attempt(&live, exits_while_down, "failed", 9)?;
    ensure!(live.logs(exits_while_down, &[])? == b"bye\n");
    let lines = [check_output(&live, first)?, check_output(&live, other)?];
    ensure!(follower.wait()?.success(), "goctl logs -f failed");
    let followed_lines =
        check_numbered_lines(&std::fs::read(&followed)?).context("the output of goctl logs -f")?;
    ensure!(
        followed_lines == lines[0],
        "{followed_lines} of {} lines followed",
        lines[0]
    );
    println!("{kills} kills of the agent, {lines:?} lines");
    Ok(())
}

/// Returns a running job's container id, and its state with the start time.
fn container(live: &LiveCluster, job: u64) -> anyhow::Result<(String, String)> {
    let job_record = live.show(job)?;
    let id = job_record["attempts"][0]["container"].as_str();
    let id = id.context("the attempt has no container")?.to_owned();
    let format = "{{.State.Status}} {{.State.StartedAt}}";
    let state = docker(&shared_engine()?, &["inspect", "--format", format, &id])?;
    ensure!(state.starts_with("running "), "container {id}: {state}");
    Ok((id, state))
}
