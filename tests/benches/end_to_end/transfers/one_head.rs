//! The ways of a large file with one head: their speed, and the memory of all programs.

use std::collections::BTreeMap;
use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use anyhow::{Context, ensure};
use tests::cluster::Cluster;

use super::{LARGE_BYTES, RUNS, fastest};
use crate::command::{self, Cost, start_cluster};
use crate::report::{Report, print_line};

/// The transfers of one file, on a new cluster.
struct Run {
    /// By the name of the way.
    costs: BTreeMap<&'static str, Cost>,
    head_peak_mib: f64,
    worker_peak_mib: f64,
}

/// `dir` has the files `large/file` and `tenth/file`.
pub(super) fn measure(report: &mut Report, dir: &Path, curl: Cost) -> anyhow::Result<()> {
    let tenth = transfer(dir, "tenth")?;
    let mut runs = Vec::new();
    for _ in 0..RUNS {
        runs.push(transfer(dir, "large")?);
    }
    let mut goctl_mib = 0_f64;
    for (way, small) in &tenth.costs {
        let cost = fastest(runs.iter().map(|run| run.costs[way]).collect());
        let times = Vec::from_iter(runs.iter().map(|run| run.costs[way].seconds));
        print_line(&format!("{way}: {times:.2?} s, {:.0} MiB", cost.peak_mib));
        report.add_ratio(
            &format!("{way}_1gb_one_head_to_curl"),
            curl.seconds / cost.seconds,
        );
        goctl_mib = goctl_mib.max(cost.peak_mib - small.peak_mib);
    }
    let added_mib = 0.9 * LARGE_BYTES as f64 / f64::from(1 << 20);
    for (program, growth_mib) in [
        ("goctl", goctl_mib),
        ("head", runs[0].head_peak_mib - tenth.head_peak_mib),
        ("worker", runs[0].worker_peak_mib - tenth.worker_peak_mib),
    ] {
        report.add_ratio(
            &format!("transfer_{program}_memory_per_byte"),
            growth_mib / added_mib,
        );
    }
    Ok(())
}

fn transfer(dir: &Path, folder: &str) -> anyhow::Result<Run> {
    let volume = tempfile::tempdir()?;
    fs::set_permissions(&volume, fs::Permissions::from_mode(0o777))?;
    let cluster = start_cluster(1)?;
    let run = |line: &str| command::measure(&cluster, dir, line);
    let verify = || run(&format!("cmp back/file {folder}/file; rm -r back"));
    let host_path = volume.path().display();
    run(&format!(
        "$GOCTL admin volume set nas --path {host_path} --mount /mnt --rw"
    ))?;
    let mut costs = BTreeMap::new();
    let mut time = |way, arguments: &str| {
        costs.insert(way, run(&format!("$GOCTL {arguments}"))?);
        anyhow::Ok(())
    };

    time(
        "upload",
        &format!("submit --hold --upload {folder} -- cp -r {folder} out"),
    )?;
    run("$GOCTL release 1; $GOCTL wait 1")?;
    time("get", "files get 1 work/out back")?;
    time("get_again", "files get 1 work/out/file back/file --force")?;
    verify()?;
    run("mkdir back")?;
    time("get_file", "files get 1 work/out/file back")?;
    verify()?;
    time(
        "results_of",
        "run --results-of 1:out -- stat -c %s out/file",
    )?;
    let size: u64 = fs::read_to_string(dir.join("stdout"))?.trim().parse()?;
    ensure!(
        size == dir.join(folder).join("file").metadata()?.len(),
        "the consumer has got {size} bytes"
    );
    time("keep", "keep 1 out")?;
    time("cp_to_volume", &format!("cp {folder} nas:"))?;
    time("cp_from_volume", &format!("cp nas:{folder} back"))?;
    verify()?;
    let head_peak_mib = peak_mib(&cluster, "head-1")?;
    let worker_peak_mib = peak_mib(&cluster, "worker-1")?;
    print_line(&format!(
        "{folder}: head {head_peak_mib:.0} MiB, worker {worker_peak_mib:.0} MiB"
    ));
    Ok(Run {
        costs,
        head_peak_mib,
        worker_peak_mib,
    })
}

/// The most resident memory that a node has had.
fn peak_mib(cluster: &Cluster, node: &str) -> anyhow::Result<f64> {
    let status = fs::read_to_string(format!("/proc/{}/status", cluster.node(node)?.pid))?;
    let line = status.lines().find_map(|line| line.strip_prefix("VmHWM:"));
    let kib = line.context("no VmHWM")?.trim_end_matches("kB").trim();
    Ok(kib.parse::<f64>()? / 1024.0)
}
