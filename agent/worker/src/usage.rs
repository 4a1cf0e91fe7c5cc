//! The recorded usage of this node's attempts (ADR 32).
//!
//! An attempt gets an entry with its first sample, after [`FIRST_SAMPLE`]. Its series is written to
//! its directory once it has run for [`STORE_AFTER`], or a user has read its samples.

mod file;

use std::collections::HashMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use agent_core::attempt_dir::AttemptDir;
use agent_core::usage_recorder::{IdleRule, Reading, UsageRecorder};
use model::jobs::assignment::AttemptRef;
use model::jobs::attempt::Usage;
use model::jobs::idle::IdlePolicy;
use model::jobs::spec::JobSpec;
use model::jobs::usage_series::UsagePoint;
use model::{AttemptId, FencingToken, Millis};
use tokio::sync::watch;

/// Shorter attempts have no series.
pub(crate) const FIRST_SAMPLE: Millis = Millis::seconds(1);
/// The series of shorter attempts is not stored.
const STORE_AFTER: Millis = Millis::seconds(30);
/// A series is stored again after each of its steps, but not more often than this.
const STORE_INTERVAL_MIN: Millis = Millis::seconds(30);
/// A series is stored at least this often.
const STORE_INTERVAL_MAX: Millis = Millis::seconds(300);

/// The usage of the attempts that are being sampled.
pub(crate) struct UsageTable {
    entries: Mutex<HashMap<AttemptId, Entry>>,
    /// The policy and the timeout of apps that the leader has sent last; `None` before that.
    pub(crate) idle_policy: watch::Sender<Option<(IdlePolicy, Millis)>>,
}

struct Entry {
    fencing_token: FencingToken,
    recorder: UsageRecorder,
    latest: Option<UsagePoint>,
    /// The time since the start from which on the series must be stored next.
    store_at: Millis,
    /// True once it has been stored, or is about to be.
    is_stored: bool,
    /// Locked while the file is written.
    writing: Arc<tokio::sync::Mutex<()>>,
}

impl UsageTable {
    pub(crate) fn new() -> UsageTable {
        UsageTable {
            entries: Mutex::default(),

            idle_policy: watch::Sender::new(None),
        }
    }

    /// What happens to the idle attempts of a job.
    pub(crate) fn idle_policy_of(&self, spec: &JobSpec) -> Option<IdlePolicy> {
        let (policy, app_timeout) = (*self.idle_policy.borrow())?;
        Some(policy.for_job(spec.is_app(), app_timeout))
    }

    /// Counts bytes that the owner has sent to an attempt in a job session.
    pub(crate) fn count_input(&self, attempt: AttemptId, data: &[u8]) {
        if let Some(entry) = self.entries().get_mut(&attempt) {
            entry.recorder.count_input(data);
        }
    }

    fn entries(&self) -> MutexGuard<'_, HashMap<AttemptId, Entry>> {
        self.entries.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Creates the entry of an attempt that has run for `age`, unless it exists. Continues a stored
    /// series. Returns the totals of the last reading.
    pub(crate) async fn open(&self, dir: &AttemptDir, age: Millis, shares_network: bool) -> Usage {
        if let Some(entry) = self.entries().get(&dir.attempt) {
            return entry.recorder.totals();
        }
        // Sampling begins this late only after a restart, or on a very busy node.
        let stored = match age > FIRST_SAMPLE.plus(FIRST_SAMPLE) {
            true => file::read(dir).await,
            false => None,
        };
        let entry = Entry {
            fencing_token: dir.fencing_token,
            is_stored: stored.is_some(),
            recorder: stored.unwrap_or_else(|| UsageRecorder::new(shares_network)),
            latest: None,
            store_at: STORE_AFTER,
            writing: Arc::default(),
        };
        let totals = entry.recorder.totals();
        self.entries().insert(dir.attempt, entry);
        totals
    }

    /// Adds a reading, and stores the series in the background if that is due. Without a rule, the
    /// idle time stands still. Returns the idle time.
    pub(crate) fn add(
        &self,
        dir: &AttemptDir,
        reading: &Reading,
        rule: Option<IdleRule>,
    ) -> Option<Millis> {
        let mut entries = self.entries();
        let entry = entries.get_mut(&dir.attempt)?;
        let point = entry.recorder.add(reading)?;
        entry.latest = Some(point);
        if let Some(rule) = rule {
            entry.recorder.track_idle(&point, &rule);
        }
        if reading.at >= entry.store_at
            && let Ok(writing) = entry.writing.clone().try_lock_owned()
        {
            let step = entry.recorder.series.step();
            entry.store_at = (reading.at).plus(step.clamp(STORE_INTERVAL_MIN, STORE_INTERVAL_MAX));
            entry.is_stored = true;
            file::write(dir, entry.recorder.clone(), writing);
        }
        Some(entry.recorder.idle_for)
    }

    /// Adds the last reading of an attempt, stores its series if due, and removes its entry.
    /// Returns the mean utilisation of its GPUs.
    pub(crate) async fn finish(&self, dir: &AttemptDir, reading: &Reading) -> Option<u8> {
        if reading.at >= STORE_AFTER {
            // It may have exited while `goagent` was not running.
            self.open(dir, reading.at, false).await;
        }
        let due = self.entries().get_mut(&dir.attempt).and_then(|entry| {
            let mut recorder = entry.recorder.clone();
            let usage = runtime::usage::merge(recorder.totals(), reading.usage);
            recorder.add(&Reading { usage, ..*reading });
            (entry.is_stored || reading.at >= entry.store_at)
                .then(|| (recorder, entry.writing.clone()))
        });
        if let Some((recorder, writing)) = due {
            // The task logs its errors.
            let _ = file::write(dir, recorder, writing.lock_owned().await).await;
        }
        self.entries()
            .remove(&dir.attempt)?
            .recorder
            .series
            .gpu_percent()
    }

    /// Reads an attempt's entry for a user, who then expects to find the series later too.
    fn watch<T>(&self, attempt: AttemptId, read: impl FnOnce(&Entry) -> T) -> Option<T> {
        let mut entries = self.entries();
        let entry = entries.get_mut(&attempt)?;
        if !entry.is_stored {
            entry.store_at = Millis(0);
        }
        Some(read(entry))
    }

    /// The series of a running or finished attempt; empty if there is none.
    pub(crate) async fn series(&self, dir: &AttemptDir) -> Vec<UsagePoint> {
        let points = |recorder: &UsageRecorder| recorder.series.points().to_vec();
        match self.watch(dir.attempt, |entry| points(&entry.recorder)) {
            Some(points) => points,
            None => (file::read(dir).await.as_ref()).map_or_else(Vec::new, points),
        }
    }

    /// The latest sample of an attempt that a user follows.
    pub(crate) fn follow(&self, attempt: AttemptId) -> Option<UsagePoint> {
        self.watch(attempt, |entry| entry.latest)?
    }

    /// The latest sample of each attempt.
    pub(crate) fn latest(&self, attempts: &[AttemptRef]) -> Vec<Option<UsagePoint>> {
        let entries = self.entries();
        let latest = attempts.iter().map(|it| {
            let entry = entries.get(&it.attempt)?;
            (entry.latest).filter(|_| entry.fencing_token == it.fencing_token)
        });
        latest.collect()
    }
}

#[cfg(test)]
mod tests {
    use model::JobId;

    use super::*;

    fn attempt_dir(dir: &tempfile::TempDir) -> AttemptDir {
        AttemptDir {
            attempt: JobId(1).task().attempt(1),
            fencing_token: FencingToken(1),
            dir: dir.path().into(),
        }
    }

    /// The reading of an attempt that uses one CPU.
    fn reading(seconds: u64) -> Reading {
        let mut reading = Reading::default();
        (reading.at, reading.usage.cpu_micros) = (Millis::seconds(seconds), seconds * 1_000_000);
        reading
    }

    async fn run(table: &UsageTable, dir: &AttemptDir, seconds: std::ops::Range<u64>) {
        table.open(dir, Millis::seconds(seconds.start), false).await;
        for second in seconds {
            table.add(dir, &reading(second), None);
        }
    }

    #[tokio::test]
    async fn series_is_stored_from_thirty_seconds_on() {
        for (seconds, points) in [(29, 0), (30, 30), (241, 121)] {
            let temporary = tempfile::tempdir().unwrap();
            let (table, dir) = (UsageTable::new(), attempt_dir(&temporary));
            run(&table, &dir, 1..seconds).await;
            table.finish(&dir, &reading(seconds)).await;
            assert!(table.entries().is_empty());
            assert_eq!(table.series(&dir).await.len(), points);
            let files = std::fs::read_dir(&dir.dir).unwrap().count();
            assert_eq!(files, points.min(1));
        }
    }

    #[tokio::test]
    async fn series_continues_after_an_exit_during_a_restart() {
        let temporary = tempfile::tempdir().unwrap();
        let (table, dir) = (UsageTable::new(), attempt_dir(&temporary));
        run(&table, &dir, 1..40).await;
        let writing = table.entries()[&dir.attempt].writing.clone();
        drop(writing.lock().await);
        let restarted = UsageTable::new();
        restarted.finish(&dir, &reading(50)).await;
        let points = restarted.series(&dir).await;
        assert_eq!((points.len(), points[30].length), (31, Millis::seconds(20)));
        assert!(points.iter().all(|point| point.cpu().0 == 1_000));
    }

    #[tokio::test]
    async fn damaged_file_is_an_empty_series() {
        let temporary = tempfile::tempdir().unwrap();
        let dir = attempt_dir(&temporary);
        std::fs::write(dir.usage(), "{\"series\":").unwrap();
        assert_eq!(UsageTable::new().series(&dir).await, []);
    }
}
