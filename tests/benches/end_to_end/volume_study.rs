//! A study whose reads and results are on a volume, on workers whose disks hold a third of either.

use std::path::PathBuf;
use std::process::Command;

use anyhow::ensure;
use nix::sys::signal::Signal;
use tests::cluster::{Cluster, Layout};

use crate::command;
use crate::costs::first_number_after;
use crate::report::Report;

const SAMPLES: u32 = 24;
const SAMPLE_MB: u32 = 200;
const DISK_MB: u32 = SAMPLES * SAMPLE_MB / 3;
const WORKERS: [&str; 2] = ["worker-1", "worker-2"];
/// The default reserves are as large as these disks.
const SMALL_RESERVES: [(&str, &str); 2] = [
    ("GODOCKER_STORAGE__MIN_FREE_MIB", "64"),
    ("GODOCKER_RAFT__MIN_FREE_MIB", "64"),
];
const STUDY: &str = "\
    $GOCTL submit --wrap 'head -c 4000000 /dev/urandom >index'
    $GOCTL submit --each-row samples.csv --input 'nas/raw/{row.fastq}' --results-of 1:index \
        --keep bam --keep-on nas/study --wrap 'test -s index && mkdir bam && cat $fastq >bam/a.bam'
    timeout 600 $GOCTL run --results-of 2:bam --download report \
        --wrap 'cat bam/*/a.bam | cksum >report'";

struct Usage {
    /// All bytes on loopback. Those that pass a head count twice.
    traffic: f64,
    /// The peak memory of each node and of `goctl`.
    peaks_kib: Vec<f64>,
}

/// A mount that ends with this value.
struct Disk(PathBuf);

pub(crate) fn measure(report: &mut Report) -> anyhow::Result<()> {
    let small = run(SAMPLE_MB / 10)?;
    let large = run(SAMPLE_MB)?;
    let bytes = f64::from(SAMPLES * SAMPLE_MB) * 1e6;
    report.add_ratio(
        "volume_study_traffic_percent",
        100.0 * large.traffic / bytes,
    );
    let peaks = large.peaks_kib.iter().zip(&small.peaks_kib);
    let growth = peaks
        .map(|(large, small)| large / small)
        .fold(0.0, f64::max);
    report.add_ratio("volume_study_memory_tenfold", growth);
    Ok(())
}

fn run(sample_mb: u32) -> anyhow::Result<Usage> {
    let dir = tempfile::tempdir()?;
    let mut cluster = Cluster::start(&Layout {
        heads: 1,
        workers: 2,
        runtime: "process",
        extra_args: ["--cpus", "2", "--log", "warn"].map(String::from).into(),
    })?;
    let mut disks = Vec::new();
    for name in WORKERS {
        cluster.stop_node(name, Signal::SIGTERM)?;
        let data = cluster.node(name)?.data_dir.clone();
        let mount = format!(
            "truncate -s {DISK_MB}MB {name}.img; /sbin/mkfs.ext4 -q -d {data} {name}.img
            mount -o loop {name}.img {data}",
            data = data.display()
        );
        command::measure(&cluster, dir.path(), &mount)?;
        disks.push(Disk(data));
        cluster.restart_with(name, &SMALL_RESERVES)?;
    }
    let shell = |line: &str| command::measure(&cluster, dir.path(), line);
    shell(&format!(
        "mkdir -p nas/raw; chmod 777 . nas; head -c {sample_mb}MB /dev/urandom >reads
        echo sample,fastq >samples.csv
        for n in $(seq {SAMPLES}); do ln reads nas/raw/$n.fq; echo s$n,$n.fq >>samples.csv; done
        cat nas/raw/* | cksum >expected
        $GOCTL admin volume set nas --path $PWD/nas --mount /mnt --rw"
    ))?;
    let before = first_number_after("/proc/net/dev", "lo:")?;
    let mut peaks_kib = vec![shell(STUDY)?.peak_mib * 1024.0];
    let traffic = first_number_after("/proc/net/dev", "lo:")? - before;
    let read = |name| std::fs::read_to_string(dir.path().join(name));
    ensure!(
        read("report")? == read("expected")?,
        "the merge has read other bytes"
    );
    for name in cluster.heads().iter().map(String::as_str).chain(WORKERS) {
        let status = format!("/proc/{}/status", cluster.node(name)?.pid);
        peaks_kib.push(first_number_after(&status, "VmHWM:")?);
    }
    for name in WORKERS {
        cluster.stop_node(name, Signal::SIGTERM)?;
    }
    Ok(Usage { traffic, peaks_kib })
}

impl Drop for Disk {
    fn drop(&mut self) {
        // The directory of the cluster then cannot be removed, which shows the failure.
        let _ = Command::new("umount").arg("--lazy").arg(&self.0).status();
    }
}
