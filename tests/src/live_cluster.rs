//! A cluster that runs real jobs, with workers on a Docker engine or on the `process`
//! runtime. Jobs are submitted with `goctl`.

use crate::cluster::{Cluster, Layout, Permanent, eventually};
use anyhow::{Context, ensure};
use serde_json::Value;

/// The job image on the Docker runtime.
pub const IMAGE: &str = "godocker/busybox:1";

/// A cluster that runs real jobs.
pub struct LiveCluster {
    /// The cluster.
    pub cluster: Cluster,
    docker: bool,
}

/// A job to submit.
pub struct TestJob<'a> {
    /// Extra arguments of `goctl submit`.
    pub args: &'a [&'a str],
    /// The program.
    pub program: Program<'a>,
}

/// The program of a job.
#[derive(Clone, Copy)]
pub enum Program<'a> {
    /// A shell script.
    Script(&'a str),
    /// An argument vector.
    Argv(&'a [&'a str]),
}

/// Returns the socket of the shared Docker engine. Tests must not inject faults into it.
///
/// # Errors
/// If `GODOCKER_TEST_DOCKER` is not set.
pub fn shared_engine() -> anyhow::Result<String> {
    std::env::var("GODOCKER_TEST_DOCKER")
        .context("GODOCKER_TEST_DOCKER is not set: use make test, or packaging/docker.sh start")
}

/// Keeps the nodes of a cluster from becoming suspect when a busy host stalls them for seconds.
///
/// # Errors
/// If the policy cannot be changed.
pub fn tolerate_stalls(cluster: &Cluster) -> anyhow::Result<()> {
    let args = ["admin", "policy", "set", "--suspect-after", "9s"];
    cluster.goctl(&args).map(drop)
}

impl LiveCluster {
    /// Starts a cluster with one worker on the shared engine.
    ///
    /// # Errors
    /// If there is no shared engine, or the cluster does not start.
    pub fn docker() -> anyhow::Result<LiveCluster> {
        LiveCluster::on(&shared_engine()?, 1)
    }

    /// Starts a cluster with several workers on an engine.
    ///
    /// # Errors
    /// If the cluster does not start.
    pub fn on(engine: &str, workers: u32) -> anyhow::Result<LiveCluster> {
        let extra_args = vec!["--docker-socket".into(), engine.into()];
        LiveCluster::start("docker", 1, workers, extra_args)
    }

    /// Starts a cluster with three heads and two workers, on an engine or else on the `process`
    /// runtime.
    ///
    /// # Errors
    /// If the cluster does not start.
    pub fn replicated(engine: Option<&str>) -> anyhow::Result<LiveCluster> {
        let Some(engine) = engine else {
            return LiveCluster::start("process", 3, 2, Vec::new());
        };
        let extra_args = vec!["--docker-socket".into(), engine.into()];
        LiveCluster::start("docker", 3, 2, extra_args)
    }

    /// Starts a cluster with three heads and two workers on an engine, with environment variables
    /// for every process.
    ///
    /// # Errors
    /// If the cluster does not start.
    pub fn replicated_with(engine: &str, env: &[(&str, &str)]) -> anyhow::Result<LiveCluster> {
        let live = LiveCluster::with_nodes(engine, 3, 2, env)?;
        tolerate_stalls(&live.cluster)?;
        Ok(live)
    }

    /// Starts a cluster with several heads and one worker on an engine, with environment variables
    /// for every process.
    ///
    /// # Errors
    /// If the cluster does not start.
    pub fn with(engine: &str, heads: u32, env: &[(&str, &str)]) -> anyhow::Result<LiveCluster> {
        LiveCluster::with_nodes(engine, heads, 1, env)
    }

    fn with_nodes(
        engine: &str,
        heads: u32,
        workers: u32,
        env: &[(&str, &str)],
    ) -> anyhow::Result<LiveCluster> {
        let dir = tempfile::Builder::new()
            .prefix("godocker-test-")
            .tempdir()?;
        let extra_args = ["--docker-socket", engine, "--cpus", "64"];
        let layout = Layout {
            heads,
            workers,
            runtime: "docker",
            extra_args: extra_args.map(String::from).into(),
        };
        Ok(LiveCluster {
            cluster: Cluster::start_in(dir, &layout, env)?,
            docker: true,
        })
    }

    /// Starts a cluster with one worker on the `process` runtime.
    ///
    /// # Errors
    /// If the cluster does not start.
    pub fn process() -> anyhow::Result<LiveCluster> {
        LiveCluster::processes(1)
    }

    /// Starts a cluster with several workers on the `process` runtime.
    ///
    /// # Errors
    /// If the cluster does not start.
    pub fn processes(workers: u32) -> anyhow::Result<LiveCluster> {
        LiveCluster::start("process", 1, workers, Vec::new())
    }

    /// Starts a cluster with one worker on a runtime plugin, `exec:PATH`. Its jobs have an image.
    ///
    /// # Errors
    /// If the cluster does not start.
    pub fn plugin(runtime: String) -> anyhow::Result<LiveCluster> {
        let mut live = LiveCluster::start(runtime.leak(), 1, 1, Vec::new())?;
        live.docker = true;
        Ok(live)
    }

    fn start(
        runtime: &'static str,
        heads: u32,
        workers: u32,
        mut extra_args: Vec<String>,
    ) -> anyhow::Result<LiveCluster> {
        extra_args.extend(["--cpus", "64", "--memory-mib", "8192"].map(String::from));
        let cluster = Cluster::start(&Layout {
            heads,
            workers,
            runtime,
            extra_args,
        })?;
        tolerate_stalls(&cluster)?;
        Ok(LiveCluster {
            cluster,
            docker: runtime == "docker",
        })
    }

    /// True if the jobs run on a Docker engine.
    pub fn is_docker(&self) -> bool {
        self.docker
    }

    /// True if the runtime reports a signal as such, and not as an exit code of 128 and more.
    pub fn reports_signals(&self) -> bool {
        !self.docker
    }

    /// Submits a job and returns its id.
    ///
    /// # Errors
    /// If it is rejected.
    pub fn submit(&self, case: &TestJob<'_>) -> anyhow::Result<u64> {
        let script = tempfile::NamedTempFile::new()?;
        let mut args = vec![
            "submit", "-q", "--cpu", "0.2", "--mem", "64M", "--grace", "1s",
        ];
        if self.docker {
            args.extend(["--image", IMAGE]);
        }
        args.extend(case.args);
        let path = script.path().to_str().context("the path is not UTF-8")?;
        match case.program {
            Program::Script(text) => {
                std::fs::write(script.path(), text)?;
                args.push(path);
            }
            Program::Argv(argv) => {
                args.push("--");
                args.extend(argv);
            }
        }
        Ok(self.cluster.goctl(&args)?.trim().parse()?)
    }

    /// Waits until a job has finished, and returns it.
    ///
    /// # Errors
    /// If it does not finish in time.
    pub fn wait_finished(&self, id: u64) -> anyhow::Result<Value> {
        eventually(&format!("job {id} has finished"), || {
            let job = self.show(id)?;
            Ok(job["finished_at"].is_string().then_some(job))
        })
    }

    /// Waits until a job is running.
    ///
    /// # Errors
    /// If it does not start in time, or has already finished.
    pub fn wait_running(&self, id: u64) -> anyhow::Result<()> {
        eventually(&format!("job {id} is running"), || {
            let job = self.show(id)?;
            if job["finished_at"].is_string() {
                return Err(Permanent(format!("the job has finished: {job}")).into());
            }
            Ok((job["state"] == "running").then_some(()))
        })
    }

    /// Returns a job as `goctl show` prints it.
    ///
    /// # Errors
    /// If no head responds.
    pub fn show(&self, id: u64) -> anyhow::Result<Value> {
        self.cluster.goctl_json(&["show", &id.to_string()])
    }

    /// Returns a job's output, byte for byte.
    ///
    /// # Errors
    /// If it cannot be read.
    pub fn logs(&self, id: u64, extra_args: &[&str]) -> anyhow::Result<Vec<u8>> {
        let id = id.to_string();
        let args: Vec<&str> = ["logs", &id].iter().chain(extra_args).copied().collect();
        let output = self.cluster.goctl_output(&args)?;
        ensure!(
            output.status.success(),
            "{}",
            String::from_utf8_lossy(&output.stderr)
        );
        Ok(output.stdout)
    }
}
