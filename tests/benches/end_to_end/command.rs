//! Measures the time and the memory of whole commands.

use std::path::Path;
use std::process::{Command, Stdio};
use std::time::Instant;

use anyhow::{Context, ensure};
use tests::cluster::{Cluster, Layout, binary};

/// The CPU time of [`computation`].
const COMPUTATION_SECONDS: f64 = 0.1;
const CALIBRATION_ROUNDS: f64 = 2e6;

/// What a command has used.
#[derive(Clone, Copy)]
pub(crate) struct Cost {
    pub(crate) seconds: f64,
    pub(crate) peak_mib: f64,
}

/// Starts heads, and one worker that runs processes.
pub(crate) fn start_cluster(heads: u32) -> anyhow::Result<Cluster> {
    let extra_args = ["--cpus", "32", "--log", "warn"]
        .map(str::to_owned)
        .to_vec();
    Cluster::start(&Layout {
        heads,
        workers: 1,
        runtime: "process",
        extra_args,
    })
}

/// Returns a command that computes for 0.1 s on this host, and prints a sum. Beside tasks that
/// sleep, the cluster's own work would run on idle cores and cost no time. The image has the
/// BusyBox of the host, so the program is the same in both.
pub(crate) fn computation(cluster: &Cluster, dir: &Path) -> anyhow::Result<String> {
    let line = |rounds: f64| {
        format!("busybox awk \"BEGIN {{ while (n++ < {rounds:.0}) sum += n % 7; print sum }}\"")
    };
    let seconds = measure(cluster, dir, &line(CALIBRATION_ROUNDS))?.seconds;
    Ok(line(CALIBRATION_ROUNDS * COMPUTATION_SECONDS / seconds))
}

/// Runs a shell line in `dir`, with `$GOCTL` for this cluster. Its output goes to the files
/// `stdout` and `stderr` there. Earlier writes are flushed first, so that it does not pay for them.
pub(crate) fn measure(cluster: &Cluster, dir: &Path, line: &str) -> anyhow::Result<Cost> {
    nix::unistd::sync();
    let began = Instant::now();
    let status = Command::new("/usr/bin/time")
        .args([
            "-o",
            "peak",
            "-f",
            "%M",
            "sh",
            "-ec",
            &format!("exec >stdout 2>stderr; {line}"),
        ])
        .env("GOCTL", binary("goctl")?)
        .env("GOCTL_CONFIG", cluster.path().join("goctl.toml"))
        .current_dir(dir)
        .stdin(Stdio::null())
        .status()?;
    let seconds = began.elapsed().as_secs_f64();
    let read = |name| std::fs::read_to_string(dir.join(name));
    ensure!(status.success(), "{line}: {}", read("stderr")?);
    Ok(Cost {
        seconds,
        peak_mib: read("peak")?.trim().parse::<f64>()? / 1024.0,
    })
}

/// The first counter in a file of `perf stat -x,`.
pub(crate) fn perf_count(file: &Path) -> anyhow::Result<f64> {
    let text = std::fs::read_to_string(file)?;
    let mut counts = text
        .lines()
        .filter_map(|line| line.split_once(',')?.0.parse().ok());
    counts.next().with_context(|| format!("perf: {text}"))
}
