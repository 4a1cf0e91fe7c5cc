//! Start latency on an idle cluster: from before a submission to the start of the job, by the boot
//! clock that the mock runtime writes to its execution log.

use std::path::Path;
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use nix::time::{ClockId, clock_gettime};
use tests::cluster::Cluster;

use crate::Bench;
use crate::job_throughput::wait_idle;
use crate::report::{Better, millis, percentile, print_times};
use crate::rest::{HeadClient, job};

const STARTS: usize = 300;
/// Timeout of a job's start.
const START_TIMEOUT: Duration = Duration::from_secs(30);
const POLL_INTERVAL: Duration = Duration::from_millis(2);

pub(crate) fn measure(
    bench: &mut Bench,
    cluster: &Cluster,
    execution_log: &Path,
) -> anyhow::Result<()> {
    let client = HeadClient::of_leader(cluster)?;
    let mut times = Vec::with_capacity(STARTS);
    for _ in 0..STARTS {
        let before = Duration::from(clock_gettime(ClockId::CLOCK_BOOTTIME)?);
        let id = bench.runtime.block_on(client.submit(&job()))?;
        let at = wait_start(execution_log, id)?;
        times.push(at.saturating_sub(before));
        bench.runtime.block_on(wait_idle(&client))?;
    }
    print_times("submit until the call that starts it, idle", &mut times);
    for (metric, percent) in [
        ("submit_to_start_call_ms_p50", 50),
        ("submit_to_start_call_ms_p99", 99),
    ] {
        let latency = millis(percentile(&times, percent));
        bench.report.add(metric, latency, "ms", Better::Lower);
    }
    Ok(())
}

/// Waits until a job's first attempt has started, and returns the time since boot.
fn wait_start(execution_log: &Path, job: u64) -> anyhow::Result<Duration> {
    let began = Instant::now();
    let prefix = format!("begin {job}_0#1 ");
    loop {
        let text = std::fs::read_to_string(execution_log).unwrap_or_default();
        let complete = text.rsplit_once('\n').map_or("", |(complete, _)| complete);
        if let Some(line) = complete
            .lines()
            .rev()
            .find(|line| line.starts_with(&prefix))
        {
            let micros = line.rsplit(' ').next().context("incomplete line")?;
            return Ok(Duration::from_micros(micros.parse()?));
        }
        ensure!(began.elapsed() < START_TIMEOUT, "job {job} does not start");
        std::thread::sleep(POLL_INTERVAL);
    }
}
