//! `goctl simulate --from-cluster` replays what a real cluster has run.

use tests::cluster::{Cluster, Layout};
use tests::console::words;
use tests::live_cluster::tolerate_stalls;

use crate::fixture::wait_state;

#[test]
fn history_of_a_cluster_is_replayed() -> anyhow::Result<()> {
    let resources = words("--cpus 2 --memory-mib 1024");
    let cluster = Cluster::start(&Layout {
        heads: 1,
        workers: 0,
        runtime: "process",
        extra_args: resources.into_iter().map(String::from).collect(),
    })?;
    tolerate_stalls(&cluster)?;
    cluster.goctl(&words("admin queue set short --max-time 1h"))?;
    for options in [
        "--array 1-2 --queue short",
        "--dependency afterok:1 --nodes 1",
        "--hold",
    ] {
        let line = format!("submit --cpu 2 --mem 16M {options} -- sleep 0.2");
        cluster.goctl(&words(&line))?;
    }
    wait_state(&cluster, 2, "succeeded")?;

    let rows = cluster.goctl_json(&words("simulate --from-cluster --policy fifo"))?;
    for (index, policy) in ["recorded", "fifo"].into_iter().enumerate() {
        let row = &rows[index];
        assert_eq!((&row["policy"], &row["jobs"]), (&policy.into(), &2.into()));
        // The three tasks run one after the other.
        assert!(row["makespan_seconds"].as_f64() >= Some(0.6), "{row}");
        assert!(row["wait_max_seconds"].as_f64() >= Some(0.1), "{row}");
    }
    let earlier = cluster.goctl(&words("simulate --from-cluster --until 1h"));
    assert!(format!("{:#}", earlier.unwrap_err()).contains("no jobs to replay"));
    Ok(())
}
