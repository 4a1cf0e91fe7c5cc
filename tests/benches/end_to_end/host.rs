//! Describes the host, without which the results mean nothing.

use std::fs::File;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::process::Command;
use std::time::Instant;

use crate::report::{print_line, print_times};

const SYNCS: usize = 200;
const SYNC_BYTES: usize = 4_096;

/// Prints the hardware, the kernel and the build profile.
pub(crate) fn print_host() -> anyhow::Result<()> {
    let cpuinfo = std::fs::read_to_string("/proc/cpuinfo")?;
    let model = cpuinfo
        .lines()
        .find_map(|line| line.strip_prefix("model name"))
        .map_or("unknown", |text| text.trim_start_matches(['\t', ':', ' ']));
    let memory = std::fs::read_to_string("/proc/meminfo")?;
    let kib = memory
        .lines()
        .next()
        .and_then(|line| line.split_whitespace().nth(1));
    let gib = kib
        .and_then(|kib| kib.parse::<u64>().ok())
        .map_or(0, |kib| kib >> 20);
    let cores = std::thread::available_parallelism()?;
    let kernel = std::fs::read_to_string("/proc/sys/kernel/osrelease")?;
    let kernel = kernel.trim();
    print_line(&format!(
        "{cores} cores of {model}, {gib} GiB, Linux {kernel}"
    ));
    let build = if cfg!(debug_assertions) {
        "development build"
    } else {
        "optimised build"
    };
    let load = std::fs::read_to_string("/proc/loadavg")?;
    let load = load.split_whitespace().next().unwrap_or_default();
    print_line(&format!("{build}; load before the run {load}"));
    print_line("clients, heads, agents and the disk share this host");
    Ok(())
}

/// Measures the latency of small synced writes, the lower bound of every acknowledgement.
pub(crate) fn measure_syncs(dir: &Path) -> anyhow::Result<()> {
    let output = Command::new("findmnt")
        .args(["-no", "FSTYPE", "-T"])
        .arg(dir)
        .output();
    let file_system =
        output.map(|output| String::from_utf8_lossy(&output.stdout).trim().to_owned());
    let file_system = file_system.unwrap_or_else(|_| "unknown".into());
    print_line(&format!("data on {file_system} in {}", dir.display()));
    let path = dir.join("sync-measure");
    let file = File::create(&path)?;
    let mut times = Vec::with_capacity(SYNCS);
    for at in 0..SYNCS {
        let began = Instant::now();
        file.write_all_at(&[7; SYNC_BYTES], (at * SYNC_BYTES) as u64)?;
        file.sync_data()?;
        times.push(began.elapsed());
    }
    std::fs::remove_file(path)?;
    print_times("write and sync of 4 KiB", &mut times);
    Ok(())
}
