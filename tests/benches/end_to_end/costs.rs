//! The costs behind `docs/src/admin/sizing.md`: CPU time, memory, disk and network for each idle
//! worker and for each job. They depend little on other load, but the traffic is that of the whole
//! loopback device: on a busy host, run this in a network namespace.

use std::time::{Duration, Instant};

use anyhow::Context;
use api_types::cluster::raft::RaftStatus;
use api_types::jobs::request::{BatchSubmitRequest, BatchSubmitResponse, JobRequest};
use model::cluster::policy::Timeouts;
use nix::time::clock_getcpuclockid;
use nix::unistd::Pid;
use tests::cluster::{Cluster, Layout};
use tokio::time::{interval, sleep};

use crate::Bench;
use crate::job_throughput::{drain_nodes, wait_idle};
use crate::memory::resident_mib;
use crate::report::{Better, Report};
use crate::rest::{HeadClient, job};

const WORKERS: u32 = 10;
/// Time for which an idle cluster is measured, after half as much for it to settle.
const IDLE_WINDOW: Duration = Duration::from_secs(10);
/// Jobs that are submitted one by one, so that they share no log entries, and their interval.
const SINGLE_JOBS: u32 = 300;
const SINGLE_INTERVAL: Duration = Duration::from_millis(100);
/// Jobs that are submitted in batches, and the size of a batch.
const BATCHED_JOBS: u32 = 20_000;
const BATCH: u32 = 500;
/// Bytes of the command of each job. No two jobs have the same.
const COMMAND_BYTES: usize = 1_024;

/// Counters of a cluster, or their growth.
#[derive(Clone, Copy)]
struct Cost {
    /// CPU seconds of the busiest head.
    head_cpu: f64,
    /// Bytes that the head which writes most has written to its disk.
    written: f64,
    /// Bytes of all IP packets between nodes, and from and to the client.
    traffic: f64,
}

impl Cost {
    /// `self - weight * other`, divided by `count`.
    fn without(self, other: Cost, weight: f64, count: f64) -> Cost {
        Cost {
            head_cpu: (self.head_cpu - weight * other.head_cpu) / count,
            written: (self.written - weight * other.written) / count,
            traffic: (self.traffic - weight * other.traffic) / count,
        }
    }
}

pub(crate) fn measure(bench: &mut Bench) -> anyhow::Result<()> {
    let alone = bench.runtime.block_on(idle_cost(&start(0)?))?;
    let cluster = start(WORKERS)?;
    for head in cluster.heads() {
        cluster.goctl(&["admin", "node", "drain", &head, "--reason", "measuring"])?;
    }
    let client = HeadClient::of_leader(&cluster)?;
    let report = &mut bench.report;
    bench.runtime.block_on(async {
        let idle = idle_cost(&cluster).await?;
        let worker = idle.without(alone, 1.0, WORKERS.into());
        add(report, "idle_head_millicores", alone.head_cpu * 1e3, "");
        add(report, "idle_heads_traffic", alone.traffic, "B/s");
        add(report, "idle_worker_traffic", worker.traffic, "B/s");
        measure_jobs(report, &cluster, &client, idle).await
    })?;
    drop(cluster);
    bench.runtime.block_on(measure_pending(&mut bench.report))
}

fn add(report: &mut Report, metric: &'static str, value: f64, unit: &'static str) {
    report.add(metric, value, unit, Better::Lower);
}

/// Starts three heads with the default heartbeat interval and log level.
fn start(workers: u32) -> anyhow::Result<Cluster> {
    let Timeouts {
        heartbeat, lease, ..
    } = Timeouts::default();
    let args = format!(
        "--log info --cpus 64 --memory-mib 100000 --heartbeat-ms {} --lease-ms {}",
        heartbeat.0, lease.0
    );
    Cluster::start(&Layout {
        heads: 3,
        workers,
        runtime: "mock",
        extra_args: args.split(' ').map(str::to_owned).collect(),
    })
}

/// The cost of one second without jobs.
async fn idle_cost(cluster: &Cluster) -> anyhow::Result<Cost> {
    sleep(IDLE_WINDOW / 2).await;
    let idle = async {
        sleep(IDLE_WINDOW).await;
        Ok(())
    };
    let (cost, seconds) = cost_of(cluster, idle).await?;
    Ok(cost.without(cost, 0.0, seconds))
}

async fn measure_jobs(
    report: &mut Report,
    cluster: &Cluster,
    client: &HeadClient,
    idle: Cost,
) -> anyhow::Result<()> {
    let one_by_one = async {
        let mut ticks = interval(SINGLE_INTERVAL);
        for number in 0..SINGLE_JOBS {
            ticks.tick().await;
            client.submit(&distinct_job(number)).await?;
        }
        wait_idle(client).await
    };
    let (cost, seconds) = cost_of(cluster, one_by_one).await?;
    let single = cost.without(idle, seconds, SINGLE_JOBS.into());
    add(report, "single_job_head_cpu", single.head_cpu * 1e6, "µs");
    add(report, "single_job_written", single.written, "B");
    add(report, "single_job_traffic", single.traffic, "B");
    let in_batches = async {
        submit_batches(client).await?;
        wait_idle(client).await
    };
    let (cost, seconds) = cost_of(cluster, in_batches).await?;
    client.ensure_succeeded(BATCHED_JOBS.try_into()?).await?;
    let batched = cost.without(idle, seconds, BATCHED_JOBS.into());
    add(report, "batched_job_head_cpu", batched.head_cpu * 1e6, "µs");
    add(report, "batched_job_written", batched.written, "B");
    add(report, "batched_job_traffic", batched.traffic, "B");
    let history = client.get::<RaftStatus>("/raft").await?.history_bytes;
    let each = history / u64::from(SINGLE_JOBS + BATCHED_JOBS);
    add(report, "job_history", u32::try_from(each)?.into(), "B");
    let mib = resident_mib(cluster, &cluster.leader()?)?;
    add(report, "head_rss_mb_after_jobs", mib, "MB");
    Ok(())
}

/// The memory that pending jobs add to a new cluster's heads.
async fn measure_pending(report: &mut Report) -> anyhow::Result<()> {
    let cluster = start(0)?;
    drain_nodes(&cluster)?;
    let (client, leader) = (HeadClient::of_leader(&cluster)?, cluster.leader()?);
    let before = resident_mib(&cluster, &leader)?;
    submit_batches(&client).await?;
    sleep(IDLE_WINDOW).await;
    let growth = resident_mib(&cluster, &leader)? - before;
    add(report, "idle_head_rss_mb", before, "MB");
    let each = growth * f64::from(1 << 20) / f64::from(BATCHED_JOBS);
    add(report, "pending_job_head_memory", each, "B");
    Ok(())
}

async fn submit_batches(client: &HeadClient) -> anyhow::Result<()> {
    for batch in 0..BATCHED_JOBS / BATCH {
        let jobs = (batch * BATCH..(batch + 1) * BATCH).map(distinct_job);
        let request = BatchSubmitRequest {
            file: None,
            scripts: Vec::new(),
            jobs: jobs.collect(),
        };
        let _: BatchSubmitResponse = client.post("/jobs:batch", &request).await?;
    }
    Ok(())
}

fn distinct_job(number: u32) -> JobRequest {
    JobRequest {
        argv: vec!["true".into(), format!("{number:0COMMAND_BYTES$}")],
        ..job()
    }
}

/// Returns what the work has cost, and the seconds that it took.
async fn cost_of(
    cluster: &Cluster,
    work: impl Future<Output = anyhow::Result<()>>,
) -> anyhow::Result<(Cost, f64)> {
    let (before, started) = (counters(cluster)?, Instant::now());
    work.await?;
    let (after, seconds) = (counters(cluster)?, started.elapsed().as_secs_f64());
    let heads = after.into_iter().zip(before);
    let heads = heads.map(|(after, before)| after.without(before, 1.0, 1.0));
    let most = heads.reduce(|a, b| Cost {
        head_cpu: a.head_cpu.max(b.head_cpu),
        written: a.written.max(b.written),
        traffic: a.traffic,
    });
    Ok((most.context("no heads")?, seconds))
}

/// The counters of each head.
fn counters(cluster: &Cluster) -> anyhow::Result<Vec<Cost>> {
    let traffic = first_number_after("/proc/net/dev", "lo:")?;
    let heads = cluster.heads().into_iter().map(|head| {
        let pid = cluster.node(&head)?.pid;
        let cpu = Duration::from(clock_getcpuclockid(Pid::from_raw(pid))?.now()?);
        Ok(Cost {
            head_cpu: cpu.as_secs_f64(),
            written: first_number_after(&format!("/proc/{pid}/io"), "write_bytes:")?,
            traffic,
        })
    });
    heads.collect()
}

pub(crate) fn first_number_after(path: &str, key: &str) -> anyhow::Result<f64> {
    let text = std::fs::read_to_string(path)?;
    let rest = text.lines().find_map(|it| it.trim().strip_prefix(key));
    let number = rest.and_then(|rest| rest.split_whitespace().next());
    Ok(number
        .with_context(|| format!("{path}: no {key}"))?
        .parse()?)
}
