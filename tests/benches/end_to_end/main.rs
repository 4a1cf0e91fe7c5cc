//! End-to-end benchmarks: from a submission to the disks of a quorum, to the start of the job, and
//! to its end.
//!
//! Clients, heads, agents and the container engine share one host. All numbers are from this run. A
//! request that fails or is rejected aborts the run.
//!
//!     make bench                              optimised build, all benchmarks
//!     make bench PROFILE=test                 the profile that tests use
//!     BENCH=submit,failover make bench        only these benchmarks, without a report
//!     HISTORY_TASKS=100000 make bench         a smaller history than 5,000,000 tasks
//!     KEPT_JOBS=2000 make bench               search fewer kept jobs than 20,000
//!     PLAN_SAMPLES=10000 make bench           run a smaller study than one of 100,000
//!     READ_TASKS=500 make bench               arrays of 500 and 5,000 tasks, not ten times that
//!     SAMPLES=300 make bench                  no study of 3,000 samples
//!     WORKERS=1000 make bench                 fewer simulated workers than 10,000
//!     WEB_JOBS=10000 make bench               fewer jobs than 1,000,000 behind the web pages
//!     WEB_PAGES=40 WEB_SECONDS=10 make bench  fewer open pages than 1,000, for less than 300 s
//!
//! The results are printed. A full run also writes them to `target/bench/report.json`.

mod analyses;
mod apps;
mod array_reads;
mod arrays;
mod command;
mod corrections;
mod costs;
mod engine;
mod etcd;
mod everyday;
mod failover;
mod gpus;
mod history;
mod host;
mod images;
mod job_throughput;
mod memory;
mod options;
mod plan;
mod ratios;
mod report;
mod rest;
mod results;
mod short_tasks;
mod small_files;
mod start_latency;
mod studies;
mod submissions;
mod transfers;
mod volume_study;
mod web;
mod workers;

use report::Report;
use tests::cluster::{Cluster, Layout};
use tokio::runtime::Runtime;

/// The benchmarks, in order.
const PARTS: [&str; 28] = [
    "plan",
    "start",
    "throughput",
    "arrays",
    "submit",
    "memory",
    "failover",
    "history",
    "web",
    "engine",
    "everyday",
    "tasks",
    "scale",
    "options",
    "files",
    "apps",
    "transfers",
    "python",
    "reads",
    "results",
    "corrections",
    "studies",
    "analyses",
    "volume",
    "images",
    "gpus",
    "workers",
    "sizing",
];

/// State shared by all benchmarks.
pub(crate) struct Bench {
    pub(crate) runtime: Runtime,
    pub(crate) report: Report,
}

fn main() -> anyhow::Result<()> {
    transport::tls::install_crypto();
    let selection = std::env::var("BENCH").unwrap_or_default();
    let selected: Vec<&str> = selection
        .split(',')
        .filter(|name| !name.is_empty())
        .collect();
    for name in &selected {
        anyhow::ensure!(PARTS.contains(name), "BENCH={name}: one of {PARTS:?}");
    }
    let is_selected = |part: &str| selected.is_empty() || selected.contains(&part);
    let mut bench = Bench {
        runtime: Runtime::new()?,
        report: Report::default(),
    };
    host::print_host()?;
    // First, because it measures the growth of this process.
    if is_selected("plan") {
        plan::measure(&mut bench.report)?;
    }
    if ["start", "throughput", "arrays", "submit"]
        .into_iter()
        .any(is_selected)
    {
        run_on_three_heads(&mut bench, is_selected)?;
    }
    if is_selected("memory") {
        memory::measure(&mut bench)?;
    }
    if is_selected("failover") {
        failover::measure(&mut bench)?;
    }
    if is_selected("history") {
        history::measure(&mut bench)?;
    }
    if is_selected("web") {
        web::measure(&mut bench)?;
    }
    if is_selected("engine") {
        engine::measure(&mut bench)?;
    }
    if is_selected("everyday") {
        everyday::measure(&mut bench.report)?;
    }
    if is_selected("tasks") {
        short_tasks::measure(&mut bench)?;
    }
    // Only on request, because it takes as long as all others together.
    if selected.contains(&"scale") {
        short_tasks::measure_scale(&mut bench)?;
    }
    if is_selected("files") {
        small_files::measure(&mut bench.report)?;
    }
    if is_selected("options") {
        options::measure(&mut bench.report)?;
    }
    if is_selected("apps") {
        apps::measure(&mut bench)?;
    }
    if is_selected("transfers") {
        transfers::measure(&mut bench.report)?;
    }
    if is_selected("python") {
        transfers::python::measure(&mut bench.report)?;
    }
    if is_selected("reads") {
        array_reads::measure(&mut bench.report)?;
    }
    if is_selected("images") {
        images::measure(&mut bench.report)?;
    }
    if is_selected("gpus") {
        gpus::measure(&mut bench.report)?;
    }
    if is_selected("results") {
        results::measure(&mut bench.report)?;
    }
    if is_selected("volume") {
        volume_study::measure(&mut bench.report)?;
    }
    if is_selected("corrections") {
        corrections::measure(&mut bench.report)?;
    }
    if is_selected("studies") {
        studies::measure(&mut bench.report)?;
    }
    if is_selected("analyses") {
        analyses::measure(&mut bench)?;
    }
    if is_selected("workers") {
        workers::measure(&mut bench.report)?;
    }
    if is_selected("sizing") {
        costs::measure(&mut bench)?;
    }
    if selected.is_empty() {
        bench.report.write()?;
    }
    let violations = &bench.report.violations;
    anyhow::ensure!(violations.is_empty(), "{}", violations.join("\n"));
    Ok(())
}

/// Runs the benchmarks without faults and containers: three heads, two agents, mock runtime.
fn run_on_three_heads(bench: &mut Bench, is_selected: impl Fn(&str) -> bool) -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let execution_log = dir.path().join("execution.log");
    // Enough resources for all jobs at once, so that none of them waits.
    let resources = ["--cpus", "2000", "--memory-mib", "1000000"];
    let options = ["--log", "warn", "--mock-trace"];
    let mut extra_args: Vec<String> = resources
        .into_iter()
        .chain(options)
        .map(str::to_owned)
        .collect();
    extra_args.push(execution_log.display().to_string());
    let cluster = Cluster::start(&Layout {
        heads: 3,
        workers: 2,
        runtime: "mock",
        extra_args,
    })?;
    host::measure_syncs(&cluster.path())?;
    if is_selected("start") {
        start_latency::measure(bench, &cluster, &execution_log)?;
    }
    if is_selected("throughput") {
        job_throughput::measure(bench, &cluster)?;
    }
    if is_selected("arrays") {
        arrays::measure(bench, &cluster)?;
    }
    if is_selected("submit") {
        job_throughput::drain_nodes(&cluster)?;
        submissions::measure(bench, &cluster)?;
        etcd::measure(&mut bench.report, &cluster)?;
    }
    Ok(())
}
