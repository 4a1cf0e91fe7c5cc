//! Job arrays: the throughput of one, and the time to submit and cancel a large one meanwhile.

use std::time::{Duration, Instant};

use api_types::jobs::request::JobRequest;
use nix::time::clock_getcpuclockid;
use nix::unistd::Pid;
use tests::cluster::Cluster;

use crate::Bench;
use crate::job_throughput::wait_idle;
use crate::report::{Better, millis, percentile, print_line, print_times, rate};
use crate::rest::{HeadClient, job};

const TASKS: usize = 100_000;
const ROUNDS: usize = 41;

fn array(indices: &str) -> JobRequest {
    JobRequest {
        array: Some(indices.into()),
        ..job()
    }
}

/// Returns the CPU time that each node has used.
pub(crate) fn cpu_times(cluster: &Cluster) -> anyhow::Result<Vec<(String, Duration)>> {
    let nodes = cluster.heads().into_iter().chain(cluster.ready_nodes()?);
    let times = nodes.map(|node| {
        let clock = clock_getcpuclockid(Pid::from_raw(cluster.node(&node)?.pid))?;
        Ok((node, clock.now()?.into()))
    });
    times.collect()
}

/// Prints the CPU time of each node since `before`, divided by the number of tasks.
pub(crate) fn print_cpu_per_task(
    cluster: &Cluster,
    before: Vec<(String, Duration)>,
    tasks: usize,
) -> anyhow::Result<()> {
    for ((node, after), (_, before)) in cpu_times(cluster)?.into_iter().zip(before) {
        let per_task = (after - before) / u32::try_from(tasks)?;
        print_line(&format!("{node}: {per_task:.0?} of CPU for each task"));
    }
    Ok(())
}

pub(crate) fn measure(bench: &mut Bench, cluster: &Cluster) -> anyhow::Result<()> {
    let client = HeadClient::of_leader(cluster)?;
    let (mut accepts, mut cancels) = (Vec::new(), Vec::new());
    let elapsed = bench.runtime.block_on(async {
        let before = cpu_times(cluster)?;
        let began = Instant::now();
        client.submit(&array(&format!("1-{TASKS}"))).await?;
        wait_idle(&client).await?;
        let elapsed = began.elapsed();
        print_cpu_per_task(cluster, before, TASKS)?;
        client.ensure_succeeded(1).await?;
        let load = client.submit(&array("1-100000000%20")).await?;
        for _ in 0..ROUNDS {
            let began = Instant::now();
            let id = client.submit(&array("1-1000000%200")).await?;
            accepts.push(began.elapsed());
            let began = Instant::now();
            client.cancel(id).await?;
            cancels.push(began.elapsed());
        }
        client.cancel(load).await?;
        wait_idle(&client).await.map(|()| elapsed)
    })?;
    let metric = "array_tasks_end_to_end_mock_per_s";
    bench
        .report
        .add(metric, rate(TASKS, elapsed), "1/s", Better::Higher);
    for (metric, mut times) in [
        ("array_1m_accept_ms", accepts),
        ("array_1m_cancel_ms", cancels),
    ] {
        print_times(metric, &mut times);
        bench
            .report
            .add(metric, millis(percentile(&times, 50)), "ms", Better::Lower);
    }
    Ok(())
}
