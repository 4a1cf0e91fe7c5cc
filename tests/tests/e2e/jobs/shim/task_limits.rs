//! Output and disk limits hold for each task, also if tasks share a container.

use anyhow::ensure;
use tests::live_cluster::LiveCluster;

use crate::jobs::arrays::{submit, wait_for_states};

/// Tasks 0, 1 and 4 stay below each limit, but exceed it together. In a container of its own,
/// `/tmp` is part of the writable layer.
const SCRIPT: &str = "case $GO_TASK_ID in
    2) yes ;;
    3) fallocate -l 20M /tmp/big; sleep 600 ;;
    *) head -c 6000 /dev/zero; fallocate -l 6M /tmp/big ;;
esac";

#[test]
fn docker_limits_hold_for_each_task() -> anyhow::Result<()> {
    let live = LiveCluster::docker()?;
    let limits = ["--array=0-4%1", "--output-limit=8K", "--disk-limit=8M"];
    let warm = submit(&live, &limits, SCRIPT)?;
    let fresh = submit(&live, &[&limits[..], &["--fresh"]].concat(), SCRIPT)?;
    for id in [warm, fresh] {
        let expected = "succeeded 0-1,4; output_limit_exceeded 2; disk_limit_exceeded 3";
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
