//! Samples the resident memory of processes (`VmRSS` in `/proc/PID/status`).

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use anyhow::Context;

const SAMPLE_INTERVAL: Duration = Duration::from_millis(100);

/// A running measurement.
pub struct MemorySampler {
    stop: Arc<AtomicBool>,
    growth: Arc<AtomicU64>,
    thread: Option<JoinHandle<()>>,
}

impl MemorySampler {
    /// Starts to sample these processes.
    ///
    /// # Errors
    /// If a process does not exist.
    pub fn watch(pids: &[u32]) -> anyhow::Result<MemorySampler> {
        let baseline = pids.iter().map(|pid| Ok((*pid, resident(*pid)?)));
        let baseline: Vec<(u32, u64)> = baseline.collect::<anyhow::Result<_>>()?;
        let (stop, growth) = (
            Arc::new(AtomicBool::new(false)),
            Arc::new(AtomicU64::new(0)),
        );
        let (stopped, max) = (stop.clone(), growth.clone());
        let thread = std::thread::spawn(move || {
            while !stopped.load(Ordering::Relaxed) {
                for (pid, initial) in &baseline {
                    // A process that has exited uses no memory.
                    let now = resident(*pid).unwrap_or(0);
                    max.fetch_max(now.saturating_sub(*initial), Ordering::Relaxed);
                }
                std::thread::sleep(SAMPLE_INTERVAL);
            }
        });
        Ok(MemorySampler {
            stop,
            growth,
            thread: Some(thread),
        })
    }

    /// Returns the largest growth of any process, in bytes.
    pub fn growth(&self) -> u64 {
        self.growth.load(Ordering::Relaxed)
    }
}

impl Drop for MemorySampler {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        if let Some(thread) = self.thread.take() {
            let _ = thread.join();
        }
    }
}

/// Returns the resident memory of a process in bytes.
///
/// # Errors
/// If the process does not exist.
pub fn resident(pid: u32) -> anyhow::Result<u64> {
    let text = std::fs::read_to_string(format!("/proc/{pid}/status"))?;
    let line = text.lines().find_map(|line| line.strip_prefix("VmRSS:"));
    let kibi = line.and_then(|rest| rest.trim().split(' ').next()?.parse::<u64>().ok());
    Ok(kibi.context("no VmRSS in /proc/PID/status")? << 10)
}
