//! Container throughput: jobs of `true` through the whole scheduler on one node, compared with the
//! same containers created, started, awaited and removed directly on the same engine. The rounds
//! alternate, so that a host that slows down slows both.

use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Context, ensure};
use api_types::jobs::request::JobRequest;
use serde_json::{Value, json};
use tests::cluster::{Cluster, Layout};
use tokio::task::JoinSet;

use crate::Bench;
use crate::job_throughput::wait_idle;
use crate::report::{Better, print_line, rate};
use crate::rest::HeadClient;

pub(crate) const IMAGE: &str = "godocker/busybox:1";
/// Containers per round.
const ROUND: usize = 64;
const ROUNDS: usize = 3;
/// Concurrent containers: as many jobs of this size as fit on the node's two CPUs.
const CONCURRENCY: usize = 8;
const JOB_CPUS: f64 = 0.25;
const NODE_CPUS: &str = "2";
const JOB_MIB: u64 = 64;
/// Timeout of an engine call.
const CALL_TIMEOUT: Duration = Duration::from_secs(60);

/// The socket of the engine.
pub(crate) fn socket() -> anyhow::Result<String> {
    std::env::var("GODOCKER_TEST_DOCKER").context("GODOCKER_TEST_DOCKER is not set: use make bench")
}

pub(crate) fn measure(bench: &mut Bench) -> anyhow::Result<()> {
    let socket = socket()?;
    let extra_args = [
        "--cpus",
        NODE_CPUS,
        "--log",
        "warn",
        "--docker-socket",
        &socket,
    ];
    let cluster = Cluster::start(&Layout {
        heads: 1,
        workers: 0,
        runtime: "docker",
        extra_args: extra_args.map(str::to_owned).to_vec(),
    })?;
    let rest = HeadClient::of_leader(&cluster)?;
    let direct = Arc::new(DirectClient::new(&socket)?);
    let (mut job_rate, mut direct_rate) = (Duration::ZERO, Duration::ZERO);
    for _ in 0..ROUNDS {
        direct_rate += bench.runtime.block_on(DirectClient::round(&direct))?;
        job_rate += bench.runtime.block_on(job_round(&rest))?;
    }
    let (job_rate, direct_rate) = (
        rate(ROUND * ROUNDS, job_rate),
        rate(ROUND * ROUNDS, direct_rate),
    );
    print_line(&format!(
        "containers of `true`, {CONCURRENCY} at once: {job_rate:.2}/s as jobs, \
         {direct_rate:.2}/s directly"
    ));
    let (report, ratio) = (&mut bench.report, job_rate / direct_rate);
    report.add("docker_raw_per_s", direct_rate, "1/s", Better::Higher);
    report.add_ratio("docker_rate_ratio", ratio);
    Ok(())
}

async fn job_round(rest: &HeadClient) -> anyhow::Result<Duration> {
    let job = JobRequest {
        image: Some(IMAGE.into()),
        argv: vec!["true".into()],
        cpu: Some(JOB_CPUS),
        memory_bytes: Some(JOB_MIB << 20),
        ..JobRequest::default()
    };
    let began = Instant::now();
    rest.submit_batch(&job, ROUND).await?;
    wait_idle(rest).await?;
    let elapsed = began.elapsed();
    rest.ensure_succeeded(ROUND).await?;
    Ok(elapsed)
}

/// A direct client of the engine.
struct DirectClient {
    http: reqwest::Client,
    dir: tempfile::TempDir,
    next: AtomicUsize,
}

impl DirectClient {
    fn new(socket: &str) -> anyhow::Result<DirectClient> {
        let path = PathBuf::from(socket.trim_start_matches("unix://"));
        let http = reqwest::Client::builder()
            .unix_socket(path)
            .no_proxy()
            .timeout(CALL_TIMEOUT)
            .build()?;
        Ok(DirectClient {
            http,
            dir: tempfile::tempdir()?,
            next: AtomicUsize::new(0),
        })
    }

    async fn round(client: &Arc<DirectClient>) -> anyhow::Result<Duration> {
        let began = Instant::now();
        let remaining = Arc::new(AtomicUsize::new(ROUND));
        let mut loops = JoinSet::new();
        for _ in 0..CONCURRENCY {
            let (client, remaining) = (Arc::clone(client), Arc::clone(&remaining));
            loops.spawn(async move {
                let take = |remaining: usize| remaining.checked_sub(1);
                while remaining
                    .try_update(Ordering::Relaxed, Ordering::Relaxed, take)
                    .is_ok()
                {
                    client.run_container().await?;
                }
                anyhow::Ok(())
            });
        }
        while let Some(result) = loops.join_next().await {
            result??;
        }
        Ok(began.elapsed())
    }

    /// Creates, starts, awaits and removes one container.
    async fn run_container(&self) -> anyhow::Result<()> {
        let number = self.next.fetch_add(1, Ordering::Relaxed);
        let name = format!("plain-{}-{number}", std::process::id());
        let work = self.dir.path().join(&name);
        std::fs::create_dir(&work)?;
        let post = |path: String| {
            self.http
                .post(format!("http://engine/v1.41/containers/{path}"))
        };
        let create = post(format!("create?name={name}")).json(&body(&work.to_string_lossy()));
        call(create).await?;
        call(post(format!("{name}/start"))).await?;
        let result = call(post(format!("{name}/wait"))).await?;
        ensure!(result["StatusCode"] == 0, "{name}: {result}");
        let url = format!("http://engine/v1.41/containers/{name}?v=1&force=1");
        call(self.http.delete(url)).await?;
        Ok(())
    }
}

async fn call(request: reqwest::RequestBuilder) -> anyhow::Result<Value> {
    let response = request.send().await?;
    let status = response.status();
    let text = response.text().await?;
    ensure!(status.is_success(), "the engine: {status}: {text}");
    Ok(serde_json::from_str(&text).unwrap_or_default())
}

/// Returns the options that `docker run` sends for the limits and isolation of a job of this size.
/// The agent also sets `NetworkDisabled`, which `docker run` cannot, and which makes starts faster.
fn body(work: &str) -> Value {
    json!({
        "Image": IMAGE,
        "Cmd": ["true"],
        "User": "65534:65534",
        "WorkingDir": "/mnt/go-docker",
        "HostConfig": {
            "Memory": JOB_MIB << 20,
            "MemorySwap": JOB_MIB << 20,
            "NanoCpus": 250_000_000,
            "PidsLimit": 4096,
            "CgroupnsMode": "private",
            "Mounts": [{"Type": "bind", "Source": work, "Target": "/mnt/go-docker"}],
            "NetworkMode": "none",
            "IpcMode": "private",
            "CapDrop": ["ALL"],
            "SecurityOpt": ["no-new-privileges"],
            "Init": true,
            "LogConfig": {"Type": "local", "Config": {"max-file": "1", "compress": "false"}},
        },
    })
}
