//! Output and disk limits hold for each task, also if tasks share a container.

use anyhow::ensure;
use tests::live_cluster::LiveCluster;

use crate::jobs::arrays::{states, submit, wait_for_states};

/// Tasks 0, 1 and 4 stay below each limit, but exceed it together. In a container of its own,
/// `/tmp` is part of the writable layer.
const SCRIPT: &str = "case $GO_TASK_ID in
    2) yes ;;
    3) fallocate -l 20M /tmp/big; sleep 600 ;;
    5) fallocate -l 20M /tmp/big ;;
    *) head -c 6000 /dev/zero; fallocate -l 6M /tmp/big ;;
esac";

#[test]
fn docker_limits_hold_for_each_task() -> anyhow::Result<()> {
    let live = LiveCluster::docker()?;
    let limits = ["--array=0-5%1", "--output-limit=8K", "--disk-limit=8M"];
    let warm = submit(&live, &limits, SCRIPT)?;
    let fresh = submit(&live, &[&limits[..], &["--fresh"]].concat(), SCRIPT)?;
    for id in [warm, fresh] {
        let expected = "succeeded 0-1,4; output_limit_exceeded 2; disk_limit_exceeded 3,5";
        wait_for_states(&live, id, expected)?;
        for (task, bytes) in [(1, 6_000), (2, 8 << 10), (4, 6_000)] {
            let task = format!("{id}_{task}");
            let output = live.cluster.goctl(&["logs", "--stdout", &task])?;
            ensure!(output.len() == bytes, "{task}: {} bytes", output.len());
            let page = live.cluster.goctl(&["show", &task])?;
            let is_warm = |line: &str| line.split_whitespace().eq(["container", "warm"]);
            ensure!(page.lines().any(is_warm) == (id == warm), "{page}");
        }
    }
    Ok(())
}

/// The array is large enough for silent tasks, and task 2 looks like one.
#[test]
fn process_tasks_that_exit_at_once_cannot_exceed_the_disk_limit() -> anyhow::Result<()> {
    let live = LiveCluster::process()?;
    let script = "case $GO_TASK_ID in
        1) head -c 3M /dev/zero >big ;;
        2) head -c 3M /dev/zero >/tmp/big ;;
        3) fallocate -l 3M big; exit 1 ;;
        4) head -c 500K /dev/zero >small ;;
    esac";
    let id = submit(&live, &["--array=0-63", "--disk-limit=1M"], script)?;
    live.wait_finished(id)?;
    let actual = states(&live, id)?;
    ensure!(
        actual == "succeeded 0,4-63; disk_limit_exceeded 1-3",
        "over the limit: {actual}"
    );
    Ok(())
}
