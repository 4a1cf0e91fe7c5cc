//! The history: a new head fetches it after it has joined, and the retention policy purges it.

use anyhow::ensure;
use tests::cluster::{Cluster, eventually};
use tests::console::words;
use tests::large_history::{self, NEW_HEAD, NewHead};
use tests::live_cluster::tolerate_stalls;

use crate::fixture::wait_state;

const TASKS: u32 = 2_000;
/// The log is so short that a new head needs a snapshot.
const ENV: [(&str, &str); 2] = [
    ("GODOCKER_RAFT__SNAPSHOT_THRESHOLD", "5"),
    ("GODOCKER_RAFT__TRAILING_LOGS", "1"),
];

#[test]
fn new_head_fetches_the_history_and_retention_purges_it() -> anyhow::Result<()> {
    let layout = large_history::layout("process");
    let mut cluster = Cluster::start_in(tempfile::tempdir()?, &layout, &ENV)?;
    tolerate_stalls(&cluster)?;
    cluster.goctl(&words("admin policy set --history-segment-size 32K"))?;
    let array = "submit --cpu 0.1 --mem 16M --array 1-2 -- echo retained";
    cluster.goctl(&words(array))?;
    wait_state(&cluster, 1, "succeeded")?;
    let plain = large_history::fill(&mut cluster, TASKS)?;
    let last = cluster.goctl_json(&words("admin raft status"))?["applied"].as_u64();
    eventually("the log of the history is purged", || {
        tolerate_stalls(&cluster)?;
        let status = cluster.goctl_json(&words("admin raft status"))?;
        Ok((status["snapshot"].as_u64() > last).then_some(()))
    })?;

    let head = NewHead::join(&mut cluster)?;
    head.wait_voting(&cluster)?;
    eventually("the new head has the history", || {
        let log = cluster.log_of(NEW_HEAD);
        Ok(log.contains("the history is complete").then_some(()))
    })?;
    let last_array = plain + u64::from(TASKS) / 10 + 1;
    for line in [
        "ps --ended -n 0 -o json",
        "show 1_2 -o json",
        &format!("show {last_array}_777 -o json"),
        "usage report --by state -o csv",
        "admin audit -o json",
    ] {
        let (new, old) = (
            head.goctl(&cluster, &words(line))?,
            cluster.goctl(&words(line))?,
        );
        ensure!(new == old, "{line}: {new} instead of {old}");
    }
    let report = cluster.goctl_json(&words("usage report"))?;
    assert_eq!(report[0]["attempts"], TASKS + 3);
    let output = eventually("the worker has a session with the new head", || {
        head.goctl(&cluster, &words("logs 1_2")).map(Some)
    })?;
    assert_eq!(output, "retained\n");

    cluster.goctl(&words("admin policy set --history-max-size 256K"))?;
    for line in [format!("show {plain}"), format!("logs {last_array}_1")] {
        eventually("the new head has purged the job", || {
            let error = head.goctl(&cluster, &words(&line)).err();
            Ok(error.filter(|error| error.to_string().contains("purged from the history")))
        })?;
    }
    let report = cluster.goctl_json(&words("usage report"))?;
    assert_eq!(report[0]["attempts"], TASKS + 3);
    for (condition, state) in [
        ("afterok", "succeeded"),
        ("afternotok", "dependency_failed"),
    ] {
        let line = format!("submit -q --cpu 0.1 --mem 16M -d {condition}:{plain} -- true");
        let id = head.goctl(&cluster, &words(&line))?.trim().parse()?;
        wait_state(&cluster, id, state)?;
    }
    Ok(())
}
