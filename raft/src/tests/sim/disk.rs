//! Simulated disk of one head: latency, failpoints, and data loss in a crash.

use std::fs;
use std::io;
use std::path::Path;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use super::rng::Rng;
use crate::failpoints::Failpoint;
use crate::tests::stores;

/// Highest latency of a healthy disk, in ms.
pub(super) const HEALTHY_LATENCY_MS: u64 = 4;

/// How a head crashes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Crash {
    /// `kill -9`: everything written to the page cache survives.
    Kill,
    /// Power failure: unsynced data may be lost.
    Power,
}

#[derive(Debug)]
pub(super) struct Disk {
    /// The highest latency, in ms.
    latency_ms: AtomicU64,
    /// The failpoint at which the disk freezes, and after how many hits.
    armed: Mutex<Option<(Failpoint, u64)>>,
    frozen: AtomicBool,
    rng: Mutex<Rng>,
}

impl Disk {
    pub(super) fn new(seed: u64, node: u64) -> Disk {
        Disk {
            latency_ms: AtomicU64::new(HEALTHY_LATENCY_MS),
            armed: Mutex::new(None),
            frozen: AtomicBool::new(false),
            rng: Mutex::new(Rng::new(seed, &format!("disk {node}"))),
        }
    }

    pub(super) fn latency(&self) -> Duration {
        let max_ms = self.latency_ms.load(Ordering::Relaxed);
        let micros = self.rng.lock().unwrap().range(100..max_ms * 1_000);
        Duration::from_micros(micros)
    }

    pub(super) fn slow_down(&self, max_ms: u64) {
        self.latency_ms.store(max_ms, Ordering::Relaxed);
    }

    /// Freezes the disk at the `times`th hit of this failpoint.
    pub(super) fn arm(&self, point: Failpoint, times: u64) {
        *self.armed.lock().unwrap() = Some((point, times));
    }

    /// Cancels [`Disk::arm`].
    pub(super) fn disarm(&self) {
        *self.armed.lock().unwrap() = None;
    }

    /// Makes the disk work again after a restart.
    pub(super) fn unfreeze(&self) {
        self.disarm();
        self.frozen.store(false, Ordering::Relaxed);
    }

    pub(super) fn is_frozen(&self) -> bool {
        self.frozen.load(Ordering::Relaxed)
    }

    /// Handles a hit of a failpoint.
    pub(super) fn at(&self, point: Failpoint) -> io::Result<()> {
        let mut armed = self.armed.lock().unwrap();
        if let Some((at, times)) = &mut *armed
            && *at == point
        {
            *times -= 1;
            if *times == 0 {
                *armed = None;
                self.frozen.store(true, Ordering::Relaxed);
            }
        }
        if self.is_frozen() {
            return Err(io::Error::other("the disk is frozen"));
        }
        Ok(())
    }

    /// Copies what a crash at this moment leaves of the directory. Call [`Disk::restore`] once the
    /// head has stopped.
    pub(super) fn after_crash(&self, dir: &Path, crash: Crash) -> tempfile::TempDir {
        let image = stores::crash_image(dir);
        match crash {
            Crash::Kill => {}
            Crash::Power => self.truncate_wal(image.path()),
        }
        image
    }

    /// Replaces the directory of a crashed head by what the crash left.
    pub(super) fn restore(dir: &Path, image: tempfile::TempDir) {
        fs::remove_dir_all(dir).unwrap();
        fs::rename(image.keep(), dir).unwrap();
    }

    /// Truncates the state machine's write-ahead log at a random position, because it is never
    /// synced. (The log store syncs every group and buffers unsynced data in its process.)
    fn truncate_wal(&self, dir: &Path) {
        let Ok(generations) = fs::read_dir(dir.join("state")) else {
            return;
        };
        let mut generations: Vec<_> = generations.map(|entry| entry.unwrap().path()).collect();
        generations.sort();
        for generation in generations.iter().filter(|path| path.is_dir()) {
            if let Some(newest) = stores::files(generation, "log").last() {
                let length = fs::metadata(newest).unwrap().len();
                let length_after = self.rng.lock().unwrap().range(0..length + 1);
                let file = fs::OpenOptions::new().write(true).open(newest).unwrap();
                file.set_len(length_after).unwrap();
            }
        }
    }
}
