//! The disk limit of attempts, while they run and after each exit.
//!
//! A job could hide files from a measurement, by renaming them while its directories are read or by
//! passing deleted ones between its processes. If that is possible, it is measured again while its
//! processes are frozen.

use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use agent_core::attempt_dir::AttemptDir;
use model::Bytes;
use runtime::Runtime;
use runtime::usage::CgroupPaths;
use safepath::PathError;
use safepath::limits::{WALK_DEPTH_MAX, WALK_ENTRIES_MAX};
use tokio::sync::Mutex;
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, timeout};

use super::attempt_dirs::AttemptDirs;
use super::extra_files::{self, OPEN_FILES_MAX};
use super::measured_usage::{MeasuredUsage, measured, measured_usage};

/// Minimum interval at which a running attempt is measured.
const MEASURE_INTERVAL: Duration = Duration::from_secs(2);
/// Time before the first measurement.
const FIRST_MEASURE_DELAY: Duration = Duration::from_millis(500);
/// Pause between two measurements, as a multiple of their duration, up to [`PAUSE_MAX`]. Between
/// two with frozen processes there is no upper limit.
const PAUSE_FACTOR: u32 = 20;
/// Maximum pause: a job whose directory is slow to measure must not exceed its limit unnoticed.
const PAUSE_MAX: Duration = Duration::from_secs(5);
/// Longest time for which processes are frozen.
const FREEZE_MAX: Duration = Duration::from_secs(10);

/// How an attempt exceeds its disk limit.
#[derive(Clone, Copy, PartialEq, Eq, Default, Debug)]
pub enum DiskLimitExcess {
    /// Its files are larger than the limit.
    #[default]
    Size,
    /// It has so many files that they cannot be measured.
    Unmeasurable,
}

impl DiskLimitExcess {
    /// Describes it for users.
    pub fn describe(self, limit: Bytes) -> String {
        match self {
            DiskLimitExcess::Size => format!("wrote more than {limit}"),
            DiskLimitExcess::Unmeasurable => format!(
                "its files cannot be compared with {limit}: more than {WALK_ENTRIES_MAX} files, \
                 {OPEN_FILES_MAX} open ones, or {WALK_DEPTH_MAX} nested directories"
            ),
        }
    }
}

/// A running attempt, and where its files are.
#[derive(Clone)]
struct RunningAttempt {
    storage: AttemptDirs,
    attempt_dir: AttemptDir,
    mount_points: Vec<PathBuf>,
    extra_files: Vec<PathBuf>,
    cgroup: Option<CgroupPaths>,
}

/// Why an attempt could not be measured.
#[derive(Debug, thiserror::Error)]
enum MeasureError {
    #[error(transparent)]
    Path(#[from] PathError),
    #[error("cannot read attempt metadata: {0}")]
    Meta(#[from] io::Error),
}

impl RunningAttempt {
    fn new(storage: &AttemptDirs, attempt_dir: &AttemptDir, mount_points: Vec<PathBuf>) -> Self {
        RunningAttempt {
            storage: storage.clone(),
            attempt_dir: attempt_dir.clone(),
            mount_points,
            extra_files: Vec::new(),
            cgroup: None,
        }
    }

    /// Measures all files of the attempt. `None` if that fails.
    async fn measure(&self) -> Option<MeasuredUsage> {
        let attempt = self.clone();
        match spawn_blocking(move || attempt.measure_blocking()).await {
            Ok(Ok(usage)) => return Some(usage),
            Ok(Err(error)) => tracing::warn!(%error, "cannot measure a running attempt"),
            Err(error) => tracing::error!(%error, "measuring the disk usage failed"),
        }
        None
    }

    fn measure_blocking(&self) -> Result<MeasuredUsage, MeasureError> {
        let Some(meta) = self.storage.read_meta(self.attempt_dir.attempt)? else {
            return Ok(MeasuredUsage::default());
        };
        let mut usage = measured(&self.attempt_dir, &meta)?;
        let pids = self.cgroup.as_ref().map(CgroupPaths::pids);
        let pids = pids.unwrap_or_default();
        let extra =
            extra_files::measured(&pids, &self.mount_points, &meta.ids()?, &self.extra_files)?;
        // Inputs count unless the job has deleted them. They are listed only if that can matter.
        let (layers, dir) = (&self.storage.layers, &self.attempt_dir.dir);
        if let Some(inputs) = layers.of(dir).map(|stack| stack.bytes())
            && meta.disk_limit
                <= Some(
                    inputs
                        .saturating_add(usage.bytes)
                        .saturating_add(extra.bytes),
                )
        {
            usage = measured_usage(&layers.open(dir, meta.ids()?, false)?.root)?;
        }
        usage.add(&extra);
        Ok(usage)
    }

    /// Measures the attempt while its processes are frozen. `None` if that fails, or takes longer
    /// than [`FREEZE_MAX`].
    async fn measure_frozen(&self, suspended: &Mutex<bool>) -> Option<MeasuredUsage> {
        let suspended = suspended.lock().await;
        if *suspended {
            return timeout(FREEZE_MAX, self.measure()).await.ok()?;
        }
        let cgroup = self.cgroup.clone()?;
        let frozen = spawn_blocking(move || cgroup.freeze()).await.ok()??;
        let usage = timeout(FREEZE_MAX, self.measure()).await;
        drop(frozen);
        usage.ok()?
    }
}

/// True if a measurement must be repeated with frozen processes, before it stops the job or because
/// the job may have hidden files. `recently`: the processes were frozen not long ago.
fn must_freeze(usage: &MeasuredUsage, limit: Bytes, recently: bool) -> bool {
    let may_hide = usage.modified || usage.written >= limit.0;
    excess(usage, limit).is_some() || (may_hide && !recently)
}

fn excess(usage: &MeasuredUsage, limit: Bytes) -> Option<DiskLimitExcess> {
    if usage.bytes >= limit.0 {
        return Some(DiskLimitExcess::Size);
    }
    usage.more.then_some(DiskLimitExcess::Unmeasurable)
}

/// Returns the pause after a measurement of this duration.
fn measure_pause(duration: Duration) -> Duration {
    (duration * PAUSE_FACTOR).clamp(MEASURE_INTERVAL, PAUSE_MAX)
}

/// Compares the files of an attempt with its limit after the exit of a step or of its program. It
/// may have written them since its last measurement, or while `goagent` was not running.
pub(crate) async fn excess_after_exit(
    storage: &AttemptDirs,
    runtime: &dyn Runtime,
    attempt_dir: &AttemptDir,
    limit: Bytes,
) -> Option<DiskLimitExcess> {
    let mut attempt = RunningAttempt::new(storage, attempt_dir, Vec::new());
    // If the engine fails, the job directory still counts.
    attempt.extra_files = runtime.extra_files(attempt_dir).await.unwrap_or_default();
    let unlisted = runtime.unlisted_bytes(attempt_dir).await.unwrap_or(0);
    let mut usage = attempt.measure().await.unwrap_or_default();
    usage.bytes = usage.bytes.saturating_add(unlisted);
    excess(&usage, limit)
}

/// Waits until a running attempt exceeds its disk limit. Pending forever without a limit.
/// `suspended` is locked by whoever uses the freezer, and true while the attempt must stay frozen.
/// `mount_points` are those of parts of its working directory, where deleted files remain writable.
pub async fn wait_disk_limit(
    storage: &AttemptDirs,
    runtime: &dyn Runtime,
    attempt_dir: &AttemptDir,
    mount_points: Vec<PathBuf>,
    limit: Option<Bytes>,
    suspended: Arc<Mutex<bool>>,
) -> DiskLimitExcess {
    let Some(limit) = limit else {
        return std::future::pending().await;
    };
    let mut attempt = RunningAttempt::new(storage, attempt_dir, mount_points);
    // Short jobs end before this, and cause no request to the engine.
    sleep(FIRST_MEASURE_DELAY).await;
    let mut next_freeze = Instant::now();
    loop {
        // Both are constant while the attempt runs. If the engine does not respond, the rest is
        // measured.
        if attempt.extra_files.is_empty()
            && let Ok(Ok(found)) = timeout(MEASURE_INTERVAL, runtime.extra_files(attempt_dir)).await
        {
            attempt.extra_files = found;
        }
        attempt.cgroup = attempt.cgroup.or_else(|| runtime.cgroup(attempt_dir));
        let started = Instant::now();
        let mut usage = attempt.measure().await.unwrap_or_default();
        if must_freeze(&usage, limit, Instant::now() < next_freeze) {
            let frozen = Instant::now();
            usage = attempt.measure_frozen(&suspended).await.unwrap_or(usage);
            next_freeze = Instant::now() + frozen.elapsed() * PAUSE_FACTOR;
        }
        if let Some(excess) = excess(&usage, limit) {
            return excess;
        }
        sleep(measure_pause(started.elapsed())).await;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pause_after_a_slow_measurement_is_limited() {
        assert_eq!(measure_pause(Duration::ZERO), MEASURE_INTERVAL);
        assert_eq!(measure_pause(Duration::from_secs(60)), PAUSE_MAX);
    }

    #[test]
    fn processes_are_frozen_only_if_files_may_be_hidden() {
        let usage = |bytes, written, modified, more| MeasuredUsage {
            bytes,
            written,
            modified,
            more,
        };
        let cases = [
            (usage(99, 99, false, false), [false, false]),
            // Renamed files may have been missed.
            (usage(1, 1, true, false), [true, false]),
            // It has written more than it seems to have.
            (usage(1, 100, false, false), [true, false]),
            // Nothing is stopped because of files that were counted twice.
            (usage(100, 1, false, false), [true, true]),
            (usage(1, 1, false, true), [true, true]),
        ];
        for (usage, expected) in cases {
            let frozen = [false, true].map(|recently| must_freeze(&usage, Bytes(100), recently));
            assert_eq!(frozen, expected, "{usage:?}");
        }
    }
}
