//! Memory usage of an idle worker, and of a head with many pending jobs.

use std::time::Duration;

use tests::cluster::{Cluster, Layout};
use tests::robustness::memory::resident;

use crate::Bench;
use crate::job_throughput::drain_nodes;
use crate::report::{Better, print_line};
use crate::rest::{HeadClient, job};

const PENDING: usize = 100_000;
/// Jobs per request.
const BATCH: usize = 1_000;
/// Time for the heads to free the memory of the requests themselves.
const SETTLE: Duration = Duration::from_secs(5);

/// Runs on a new cluster whose nodes are drained.
pub(crate) fn measure(bench: &mut Bench) -> anyhow::Result<()> {
    let cluster = Cluster::start(&Layout {
        heads: 3,
        workers: 2,
        runtime: "mock",
        extra_args: ["--log", "warn"].map(str::to_owned).to_vec(),
    })?;
    drain_nodes(&cluster)?;
    let client = HeadClient::of_leader(&cluster)?;
    bench.runtime.block_on(async {
        for _ in 0..PENDING / BATCH {
            client.submit_batch(&job(), BATCH).await?;
        }
        anyhow::Ok(())
    })?;
    std::thread::sleep(SETTLE);
    let mut largest = 0.0_f64;
    for head in cluster.heads() {
        let mib = resident_mib(&cluster, &head)?;
        print_line(&format!(
            "{head}: {mib:.0} MiB resident with {PENDING} jobs pending"
        ));
        largest = largest.max(mib);
    }
    let metric = "head_rss_mb_100k_pending";
    bench.report.add(metric, largest, "MB", Better::Lower);
    let (metric, mib) = ("worker_rss_mb_idle", resident_mib(&cluster, "worker-1")?);
    bench.report.add(metric, mib, "MB", Better::Lower);
    Ok(())
}

/// Returns the resident memory of a node.
pub(crate) fn resident_mib(cluster: &Cluster, node: &str) -> anyhow::Result<f64> {
    let bytes = resident(cluster.node(node)?.pid.cast_unsigned())?;
    Ok(f64::from(u32::try_from(bytes >> 10)?) / 1024.0)
}
