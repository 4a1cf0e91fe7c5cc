//! Job throughput without containers: jobs are submitted, scheduled, run by the mock runtime, and
//! recorded as finished on every head.

use std::time::{Duration, Instant};

use anyhow::ensure;
use tests::cluster::Cluster;

use crate::Bench;
use crate::report::{Better, print_line, rate};
use crate::rest::{BATCH_MAX, HeadClient, job};

const ROUNDS: usize = 3;
const TASKS: usize = 2 * BATCH_MAX;
/// Timeout until all jobs have finished.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(120);
const POLL_INTERVAL: Duration = Duration::from_millis(20);

pub(crate) fn measure(bench: &mut Bench, cluster: &Cluster) -> anyhow::Result<()> {
    let client = HeadClient::of_leader(cluster)?;
    let mut rates = Vec::new();
    for round in 1..=ROUNDS {
        let began = Instant::now();
        bench.runtime.block_on(async {
            for _ in 0..TASKS / BATCH_MAX {
                client.submit_batch(&job(), BATCH_MAX).await?;
            }
            anyhow::Ok(())
        })?;
        let submitted = began.elapsed();
        bench.runtime.block_on(wait_idle(&client))?;
        let elapsed = began.elapsed();
        bench.runtime.block_on(client.ensure_succeeded(BATCH_MAX))?;
        let per_s = rate(TASKS, elapsed);
        print_line(&format!(
            "round {round}: {TASKS} tasks in {elapsed:.2?}, {per_s:.0}/s"
        ));
        print_line(&format!(
            "         (all were submitted after {submitted:.2?})"
        ));
        rates.push(per_s);
    }
    rates.sort_unstable_by(f64::total_cmp);
    let median = rates[ROUNDS / 2];
    let metric = "tasks_end_to_end_mock_per_s";
    bench.report.add(metric, median, "1/s", Better::Higher);
    Ok(())
}

/// Drains all nodes, so that no further job is placed.
pub(crate) fn drain_nodes(cluster: &Cluster) -> anyhow::Result<()> {
    for node in cluster.ready_nodes()? {
        cluster.goctl(&["admin", "node", "drain", &node, "--reason", "measuring"])?;
    }
    Ok(())
}

/// Waits until no job is active.
pub(crate) async fn wait_idle(client: &HeadClient) -> anyhow::Result<()> {
    let began = Instant::now();
    while client.has_active_jobs().await? {
        ensure!(
            began.elapsed() < DRAIN_TIMEOUT,
            "jobs are still active after {DRAIN_TIMEOUT:?}"
        );
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Ok(())
}
