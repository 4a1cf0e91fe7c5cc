//! Throughput of short tasks that really run: an array of `true` on one worker with three heads, in
//! warm containers and with the `process` runtime. `xargs` and HyperQueue run the same program for
//! comparison, without replication and isolation.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use api_types::jobs::request::JobRequest;
use serde_json::Value;
use tests::cluster::{Cluster, Layout};

use crate::Bench;
use crate::arrays::{cpu_times, print_cpu_per_task};
use crate::command;
use crate::engine::{IMAGE, socket};

use crate::report::{Better, print_line, rate};
use crate::rest::HeadClient;

/// Tasks of each array, unless `SHORT_TASKS` is set.
const TASKS: usize = 10_000;
/// Tasks that fit on the worker at once.
const SLOTS: &str = "32";
const TASK_MIB: u64 = 64;
const TASK_TIMEOUT: Duration = Duration::from_millis(50);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

pub(crate) fn measure(bench: &mut Bench) -> anyhow::Result<()> {
    let tasks = std::env::var("SHORT_TASKS").map_or(Ok(TASKS), |text| text.parse())?;
    let xargs = run_xargs(tasks)?;
    let (process, _) = run_array(bench, "process", None, tasks)?;
    let hyperqueue = run_hyperqueue(tasks)?;
    let (docker, _) = run_array(bench, "docker", Some(IMAGE), tasks)?;
    for (metric, elapsed) in [
        ("xargs_tasks_per_s", xargs),
        ("process_tasks_per_s", process),
        ("hyperqueue_tasks_per_s", hyperqueue),
        ("array_tasks_docker_per_s", docker),
    ] {
        let report = &mut bench.report;
        report.add(metric, rate(tasks, elapsed), "1/s", Better::Higher);
    }
    for (metric, elapsed) in [
        ("process_tasks_to_xargs", process),
        ("docker_tasks_to_xargs", docker),
    ] {
        bench
            .report
            .add_ratio(metric, xargs.div_duration_f64(elapsed));
    }
    let to_hyperqueue = hyperqueue.div_duration_f64(process);
    bench
        .report
        .add_ratio("process_tasks_to_hyperqueue", to_hyperqueue);
    count_system_calls(bench, tasks)
}

/// Compares an array with one of ten times its size.
pub(crate) fn measure_scale(bench: &mut Bench) -> anyhow::Result<()> {
    let tasks = std::env::var("SHORT_TASKS").map_or(Ok(10 * TASKS), |text| text.parse())?;
    let small = run_array(bench, "process", None, tasks)?;
    let large = run_array(bench, "process", None, 10 * tasks)?;
    for (metric, ratio) in [
        (
            "process_tasks_time_tenfold",
            large.0.div_duration_f64(small.0),
        ),
        ("process_tasks_memory_tenfold", large.1 / small.1),
    ] {
        bench.report.add_ratio(metric, ratio);
    }
    Ok(())
}

/// Returns the time from the submission to the end of the last task, and the worker's MiB then.
fn run_array(
    bench: &Bench,
    runtime: &'static str,
    image: Option<&str>,
    tasks: usize,
) -> anyhow::Result<(Duration, f64)> {
    let socket = socket()?;
    let extra_args = ["--cpus", SLOTS, "--log", "warn", "--docker-socket", &socket];
    let cluster = Cluster::start(&Layout {
        heads: 3,
        workers: 1,
        runtime,
        extra_args: extra_args.map(str::to_owned).to_vec(),
    })?;
    let client = HeadClient::of_leader(&cluster)?;
    let job = JobRequest {
        image: image.map(Into::into),
        argv: vec!["/bin/true".into()],
        array: Some(format!("1-{tasks}")),
        cpu: Some(1.0),
        memory_bytes: Some(TASK_MIB << 20),
        ..JobRequest::default()
    };
    bench.runtime.block_on(async {
        let (before, began) = (cpu_times(&cluster)?, Instant::now());
        let id = client.submit(&job).await?;
        let limit = Duration::from_secs(60) + TASK_TIMEOUT * u32::try_from(tasks)?;
        while client.has_active_jobs().await? {
            ensure!(
                began.elapsed() < limit,
                "the array has not ended after {limit:?}"
            );
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        let elapsed = began.elapsed();
        print_cpu_per_task(&cluster, before, tasks)?;
        let job: Value = client.get(&format!("/jobs/{id}")).await?;
        ensure!(job["state"] == "succeeded", "{job}");
        let mib = crate::memory::resident_mib(&cluster, "worker-1")?;
        print_line(&format!(
            "{tasks} tasks: {elapsed:.1?}, worker {mib:.0} MiB"
        ));
        Ok((elapsed, mib))
    })
}

fn run_xargs(tasks: usize) -> anyhow::Result<Duration> {
    let began = Instant::now();
    let status = Command::new("sh")
        .arg("-c")
        .arg(format!("seq {tasks} | xargs -n1 -P{SLOTS} /bin/true"))
        .status()?;
    ensure!(status.success(), "xargs: {status}");
    Ok(began.elapsed())
}

/// Counts on the whole host. That takes time, so it has an array of its own.
fn count_system_calls(bench: &mut Bench, tasks: usize) -> anyhow::Result<()> {
    let cluster = command::start_cluster(3)?;
    let dir = tempfile::tempdir()?;
    let submit = format!("$GOCTL submit --wait --mem {TASK_MIB}M --array 1-{tasks} -- /bin/true");
    command::measure(
        &cluster,
        dir.path(),
        &format!("perf stat -a -x, -e raw_syscalls:sys_enter -o counts -- {submit}"),
    )?;
    let each = command::perf_count(&dir.path().join("counts"))? / f64::from(u32::try_from(tasks)?);
    bench
        .report
        .add("process_task_system_calls", each, "calls", Better::Lower);
    Ok(())
}

fn run_hyperqueue(tasks: usize) -> anyhow::Result<Duration> {
    let python = std::env::var("HYPERQUEUE_PYTHON");
    let python = python.context("HYPERQUEUE_PYTHON is not set: use make bench")?;
    let package = Path::new(env!("CARGO_MANIFEST_DIR"));
    let dir = tempfile::tempdir()?;
    let output = Command::new(python)
        .arg(package.join("benches/end_to_end/run_hyperqueue.py"))
        .args([&tasks.to_string(), SLOTS])
        .current_dir(&dir)
        .stdin(Stdio::null())
        .output()?;
    ensure!(output.status.success(), "HyperQueue: {output:?}");
    let seconds = String::from_utf8(output.stdout)?;
    let seconds = seconds.lines().last().unwrap_or_default().parse()?;
    Ok(Duration::from_secs_f64(seconds))
}
