//! Readers of large files that stall: they need little memory, do not delay others, and leave
//! nothing behind when they disconnect.

use std::fs;
use std::path::Path;

use anyhow::{Context, ensure};
use tests::cluster::{Cluster, eventually};
use tests::robustness::memory::MemorySampler;

use super::downloader::{Download, Downloader, content};
use super::{one_node, run};

/// Readers of one file. A node allows 16 open files per owner.
const READERS: usize = 10;
/// Readers of an archive that contains the file.
const ARCHIVES: usize = 2;
/// Size of the sparse file, far larger than the memory that all readers may use.
const FILE_BYTES: u64 = 1 << 30;
/// Size of the log, larger than all buffers of one reader.
const LOG_BYTES: usize = 32 << 20;
/// Memory per reader in a head or an agent: the flow control window (`transport::limits`), and as
/// much again for TLS, HTTP and the current frame.
const READER_BYTES: u64 =
    2 * transport::limits::DATA_WINDOW_FRAMES as u64 * transport::limits::FILE_FRAME_MAX as u64;
/// Growth of a process for other reasons.
const OTHER_BYTES: u64 = 24 << 20;
/// Most bytes per reader in the kernel's socket buffers.
const KERNEL_BYTES: u64 = 16 << 20;

/// The flag of file descriptors that only mark a path, and cannot be read (`open(2)`).
const O_PATH: u32 = 0o10_000_000;

/// Returns the read positions of a process in its open files of that name.
fn positions(pid: i32, name: &str) -> anyhow::Result<Vec<u64>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(format!("/proc/{pid}/fd"))? {
        let entry = entry?;
        // The file may have been closed meanwhile.
        let Ok(target) = fs::read_link(entry.path()) else {
            continue;
        };
        if target.file_name() != Path::new(name).file_name() {
            continue;
        }
        let fdinfo = format!("/proc/{pid}/fdinfo/{}", entry.file_name().to_string_lossy());
        let Ok(text) = fs::read_to_string(fdinfo) else {
            continue;
        };
        let number = |name: &str| {
            let line = text.lines().find_map(|line| line.strip_prefix(name));
            line.map(str::trim).with_context(|| name.to_owned())
        };
        // O_PATH descriptors are not read.
        if u32::from_str_radix(number("flags:")?, 8)? & O_PATH == 0 {
            found.push(number("pos:")?.parse()?);
        }
    }
    found.sort_unstable();
    Ok(found)
}

/// Waits until the readers have stalled, and returns their positions.
fn wait_stalled(pid: i32, name: &str, readers: usize) -> anyhow::Result<Vec<u64>> {
    let (mut last, mut unchanged) = (Vec::new(), 0);
    eventually("the readers have stalled", || {
        let now = positions(pid, name)?;
        unchanged = if now == last && now.len() == readers {
            unchanged + 1
        } else {
            0
        };
        last = now;
        // This is checked every 20 ms.
        Ok((unchanged >= 50).then(|| last.clone()))
    })
}

#[test]
fn stalled_readers_use_little_memory_and_delay_no_one() -> anyhow::Result<()> {
    let cluster = Cluster::start(&one_node())?;
    let script = format!("truncate -s {FILE_BYTES} large; echo small > small");
    let job = run(&cluster, &script)?.to_string();
    let downloader = Downloader::new(&cluster)?;
    let (head, agent) = (cluster.heads().remove(0), "worker-1");
    let pid = cluster.node(agent)?.pid;
    // Allocate one-time memory before the measurement.
    cluster.goctl(&["files", "get", &job, "work/small", "-"])?;
    let pids = [cluster.node(&head)?.pid, pid].map(i32::cast_unsigned);
    let memory = MemorySampler::watch(&pids)?;

    let path = content(&job, "work/large");
    let archive = format!("/jobs/{job}/files/archive?format=tar");
    let mut readers: Vec<Download> = Vec::new();
    for _ in 0..READERS {
        readers.push(downloader.start(&path, &[], 200)?);
    }
    for _ in 0..ARCHIVES {
        readers.push(downloader.start(&archive, &[], 200)?);
    }
    for reader in &mut readers {
        downloader.read(reader, 1)?;
    }
    let positions_read = wait_stalled(pid, "large", readers.len())?;
    let ahead = READER_BYTES + KERNEL_BYTES;
    ensure!(
        positions_read
            .iter()
            .all(|positions_read| *positions_read < ahead),
        "{positions_read:?}"
    );
    downloader.wait_streams(readers.len() as u64)?;

    // Other transfers work at the same head and node.
    let small = cluster.goctl(&["files", "get", &job, "work/small", "-"])?;
    ensure!(small == "small\n", "{small}");
    let other = run(&cluster, "echo other > file")?.to_string();
    let log = cluster.goctl(&["files", "get", &other, "work/file", "-"])?;
    ensure!(log == "other\n", "{log}");
    cluster.goctl(&["logs", &other])?;

    let limit = readers.len() as u64 * READER_BYTES + OTHER_BYTES;
    let growth = memory.growth();
    ensure!(
        growth < limit,
        "{} readers use {growth} bytes, at most {limit} are allowed",
        readers.len()
    );
    let mut first = readers.swap_remove(0);
    let target = first.read.len() + (64 << 20);
    downloader.read(&mut first, target)?;
    ensure!(first.read.iter().all(|byte| *byte == 0));

    drop(first);
    drop(readers);
    downloader.wait_streams(0)?;
    eventually("the agent has closed the file", || {
        Ok(positions(pid, "large")?.is_empty().then_some(()))
    })?;
    let growth = memory.growth();
    ensure!(
        growth < limit,
        "{growth} bytes, at most {limit} are allowed"
    );
    Ok(())
}

#[test]
fn stalled_log_readers_use_little_memory() -> anyhow::Result<()> {
    let cluster = Cluster::start(&one_node())?;
    let job = run(&cluster, &format!("head -c {LOG_BYTES} /dev/zero"))?;
    let downloader = Downloader::new(&cluster)?;
    let (head, worker) = (cluster.node("head-1")?.pid, cluster.node("worker-1")?.pid);
    let memory = MemorySampler::watch(&[head, worker].map(i32::cast_unsigned))?;

    let mut readers = Vec::new();
    for _ in 0..READERS {
        readers.push(downloader.start(&format!("/jobs/{job}/logs"), &[], 200)?);
    }
    wait_stalled(worker, "stdout.log", READERS)?;
    let (growth, limit) = (memory.growth(), READERS as u64 * READER_BYTES + OTHER_BYTES);
    ensure!(
        growth < limit,
        "{growth} bytes, at most {limit} are allowed"
    );
    downloader.read(&mut readers[0], LOG_BYTES)?;
    ensure!(readers[0].read.len() == LOG_BYTES);
    Ok(())
}
