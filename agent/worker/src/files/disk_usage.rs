//! Disk usage of job directories: totals of finished attempts by user and project.
//!
//! A finished attempt is measured once, and again after its files were changed through the API. The
//! result is stored in its metadata, so that a restarted `goagent` need not measure again.

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use agent_core::attempt_dir::AttemptDir;
use model::files::disk_usage::{DiskUsage, RemainingQuota};
use model::projects::quota::QuotaSubject;
use model::{AttemptId, Bytes, FencingToken, JobId};
use runtime::attempt_meta::AttemptMeta;
use tokio::sync::watch;

use super::attempt_dirs::AttemptDirs;
use super::layers::Layer;
use super::measured_usage::measured;

/// Change of the totals after which they are reported immediately.
const REPORT_NOW_BYTES: u64 = 64 << 20;
/// Interval at which smaller changes are reported.
pub(crate) const REPORT_INTERVAL: Duration = Duration::from_secs(60);

/// Disk usage of the finished attempts on this node.
pub(crate) struct DiskUsageTable {
    storage: AttemptDirs,
    table: Arc<Mutex<UsageTable>>,
    published: watch::Sender<Option<DiskUsage>>,
}

#[derive(Default)]
struct UsageTable {
    attempts: BTreeMap<AttemptId, FinishedAttempt>,
    /// Each counts once, however many attempts use it.
    layers: BTreeMap<Layer, FinishedAttempt>,
    /// The logs of silent tasks.
    arrays: BTreeMap<JobId, FinishedAttempt>,
    totals: BTreeMap<QuotaSubject, u64>,
    /// Bytes of uploads that are not in the totals yet.
    reserved: BTreeMap<QuotaSubject, u64>,
    /// Bytes added and removed since the last report.
    changed_bytes: u64,
}

/// Disk usage of a finished attempt.
struct FinishedAttempt {
    /// Shared by neighbouring attempts, such as the tasks of an array.
    subjects: Arc<[QuotaSubject]>,
    bytes: u64,
}

/// The part of the disk quotas that one upload uses. Must be dropped only after the directory has
/// been measured again.
pub(crate) struct QuotaReservation {
    table: Arc<Mutex<UsageTable>>,
    quotas: Vec<RemainingQuota>,
    bytes: u64,
}

impl FinishedAttempt {
    fn of(meta: &AttemptMeta) -> FinishedAttempt {
        let user = std::iter::once(QuotaSubject::User(meta.owner.as_str().into()));
        let project =
            (!meta.project.is_empty()).then(|| QuotaSubject::Project(meta.project.clone()));
        FinishedAttempt {
            subjects: user.chain(project).collect(),
            bytes: meta.bytes.unwrap_or(0),
        }
    }
}

impl QuotaReservation {
    /// Adds bytes that are about to be written.
    ///
    /// # Errors
    /// [`ErrorKind::QuotaExceeded`] if a quota leaves fewer.
    pub(crate) fn grow(&mut self, bytes: u64) -> io::Result<()> {
        let mut table = self.table.lock().unwrap_or_else(PoisonError::into_inner);
        if let Some(quota) = self
            .quotas
            .iter()
            .find(|quota| table.remaining(quota) < bytes)
        {
            let reason = format!("the disk quota of {} is exceeded", quota.subject);
            return Err(io::Error::new(ErrorKind::QuotaExceeded, reason));
        }
        for quota in &self.quotas {
            *table.reserved.entry(quota.subject.clone()).or_default() += bytes;
        }
        self.bytes += bytes;
        Ok(())
    }
}

impl Drop for QuotaReservation {
    fn drop(&mut self) {
        let mut table = self.table.lock().unwrap_or_else(PoisonError::into_inner);
        for quota in &self.quotas {
            decrease(&mut table.reserved, &quota.subject, self.bytes);
        }
    }
}

impl DiskUsageTable {
    /// Creates an empty table.
    pub(crate) fn new(storage: AttemptDirs) -> DiskUsageTable {
        DiskUsageTable {
            storage,
            table: Arc::default(),
            published: watch::Sender::new(None),
        }
    }

    /// Subscribes to the reported totals; `None` until the metadata has been read.
    pub(crate) fn subscribe(&self) -> watch::Receiver<Option<DiskUsage>> {
        self.published.subscribe()
    }

    /// Creates an empty reservation for an upload.
    pub(crate) fn reservation(&self, quotas: Vec<RemainingQuota>) -> QuotaReservation {
        QuotaReservation {
            table: self.table.clone(),
            quotas,
            bytes: 0,
        }
    }

    /// Reads the metadata of all attempts except the running ones. Measures those that have not
    /// been measured yet. Blocks.
    pub(crate) fn read(&self, running: &BTreeSet<AttemptId>) {
        for attempt in self
            .storage
            .list_meta()
            .filter(|attempt| !running.contains(attempt))
        {
            let attempt_dir = self.storage.attempt_dir(attempt, FencingToken(0));
            match self.storage.read_meta(attempt) {
                Ok(Some(meta)) if meta.bytes.is_some() => self.insert(attempt, &meta),
                Ok(Some(meta)) => self.measure_with(&attempt_dir, meta),
                Ok(None) => {}
                Err(error) => tracing::warn!(%attempt, %error, "cannot read attempt metadata"),
            }
        }
        self.measure_arrays();
        self.report();
    }

    /// Counts the logs of a silent task.
    pub(crate) fn add_logs(&self, job: JobId, owner: &AttemptMeta, bytes: u64) {
        if bytes > 0 {
            let added = FinishedAttempt {
                bytes,
                ..FinishedAttempt::of(owner)
            };
            let mut table = self.table();
            table.add(&added);
            table
                .arrays
                .entry(job)
                .and_modify(|array| array.bytes += bytes)
                .or_insert(added);
        }
    }

    /// Logs that are added meanwhile may count only from the next call.
    pub(crate) fn measure_arrays(&self) {
        let arrays = self.storage.arrays.log_usage();
        let mut table = self.table();
        for old in std::mem::take(&mut table.arrays).values() {
            table.subtract(old);
        }
        for (job, meta) in arrays {
            let usage = FinishedAttempt::of(&meta);
            table.add(&usage);
            table.arrays.insert(job, usage);
        }
    }

    /// Measures the directory of a finished attempt. Blocks.
    pub(crate) fn measure(&self, attempt_dir: &AttemptDir) {
        match self.storage.read_meta(attempt_dir.attempt) {
            Ok(Some(meta)) => self.measure_with(attempt_dir, meta),
            Ok(None) => {}
            Err(error) => {
                tracing::warn!(
                    attempt = %attempt_dir.attempt,
                    %error,
                    "cannot read attempt metadata"
                )
            }
        }
        if self.table().changed_bytes >= REPORT_NOW_BYTES {
            self.report();
        }
    }

    /// Measures the directory again if its attempt has finished, and reports any change at once:
    /// jobs may be waiting for the space that their user has freed. Blocks.
    pub(crate) fn measure_again(&self, attempt_dir: &AttemptDir) {
        let finished = self.table().attempts.contains_key(&attempt_dir.attempt);
        if finished {
            self.measure_after_removal(attempt_dir);
            self.report();
        }
    }

    /// Like [`DiskUsageTable::measure`]. An empty directory loses its layers first. Blocks.
    pub(crate) fn measure_after_removal(&self, attempt_dir: &AttemptDir) {
        let layers = &self.storage.layers;
        if layers.of(&attempt_dir.dir).is_some()
            && let Ok(Some(meta)) = self.storage.read_meta(attempt_dir.attempt)
            && layers
                .release_if_empty(&attempt_dir.dir, &meta)
                .unwrap_or(false)
        {
            layers.gc();
            self.prune();
        }
        self.measure(attempt_dir);
    }

    fn measure_with(&self, attempt_dir: &AttemptDir, mut meta: AttemptMeta) {
        if !attempt_dir.dir.exists() {
            return;
        }
        let bytes = match measured(attempt_dir, &meta) {
            Ok(usage) => usage.at_least(meta.disk_limit),
            Err(error) => {
                tracing::warn!(
                    attempt = %attempt_dir.attempt,
                    %error,
                    "cannot measure a job directory"
                );
                return;
            }
        };
        if let Err(error) = self
            .storage
            .write_usage(attempt_dir.attempt, &mut meta, bytes)
        {
            tracing::warn!(attempt = %attempt_dir.attempt, %error, "cannot write attempt metadata");
        }
        self.insert(attempt_dir.attempt, &meta);
    }

    fn insert(&self, attempt: AttemptId, meta: &AttemptMeta) {
        let mut finished = FinishedAttempt::of(meta);
        let stack = self.storage.layers.of(&self.storage.local_dir(attempt));
        for layer in stack.into_iter().flat_map(|stack| stack.0) {
            self.insert_layer(layer);
        }
        let mut table = self.table();
        if let Some((_, neighbour)) = table.attempts.range(..attempt).next_back()
            && neighbour.subjects == finished.subjects
        {
            finished.subjects = neighbour.subjects.clone();
        }
        table.add(&finished);
        if let Some(previous) = table.attempts.insert(attempt, finished) {
            table.subtract(&previous);
        }
    }

    fn insert_layer(&self, layer: Layer) {
        let mut table = self.table();
        if !table.layers.contains_key(&layer)
            && let Some(meta) = layer.meta()
        {
            let usage = FinishedAttempt::of(&meta);
            table.add(&usage);
            table.layers.insert(layer, usage);
        }
    }

    /// Removes attempts whose metadata has been deleted by garbage collection. Directories on
    /// shared storage that is unavailable still count. Blocks.
    pub(crate) fn prune(&self) {
        self.measure_arrays();
        // Listed first: an attempt that finishes meanwhile already has metadata.
        let counted: Vec<AttemptId> = self.table().attempts.keys().copied().collect();
        let existing: BTreeSet<AttemptId> = self.storage.list_meta().collect();
        let layers = Vec::from_iter(self.table().layers.keys().cloned());
        for layer in layers {
            // An eviction changes its size.
            let meta = if layer.is_complete() {
                layer.meta()
            } else {
                None
            };
            let mut table = self.table();
            if let Some(old) = table.layers.remove(&layer) {
                table.subtract(&old);
            }
            if let Some(usage) = meta.as_ref().map(FinishedAttempt::of) {
                table.add(&usage);
                table.layers.insert(layer, usage);
            }
        }
        let mut table = self.table();
        for attempt in counted.iter().filter(|attempt| !existing.contains(attempt)) {
            if let Some(removed) = table.attempts.remove(attempt) {
                table.subtract(&removed);
            }
        }
    }

    /// Reports the totals if they have changed.
    pub(crate) fn report(&self) {
        let report = self.table().report();
        self.published.send_if_modified(|current| {
            let new = current.as_ref() != Some(&report);
            if new {
                *current = Some(report);
            }
            new
        });
    }

    fn table(&self) -> MutexGuard<'_, UsageTable> {
        self.table.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Subtracts bytes from a total, and removes it at zero.
fn decrease(totals: &mut BTreeMap<QuotaSubject, u64>, subject: &QuotaSubject, bytes: u64) {
    if let Some(total) = totals.get_mut(subject) {
        *total = total.saturating_sub(bytes);
        if *total == 0 {
            totals.remove(subject);
        }
    }
}

impl UsageTable {
    /// What a quota leaves after the changes that the head did not know.
    fn remaining(&self, quota: &RemainingQuota) -> u64 {
        let allowed = quota.bytes.0.saturating_add(quota.reported.0);
        let used = [&self.totals, &self.reserved].map(|bytes| bytes.get(&quota.subject).copied());
        used.into_iter()
            .flatten()
            .fold(allowed, u64::saturating_sub)
    }

    fn add(&mut self, finished: &FinishedAttempt) {
        self.changed_bytes = self.changed_bytes.saturating_add(finished.bytes);
        for subject in &*finished.subjects {
            let total = self.totals.entry(subject.clone()).or_default();
            *total = total.saturating_add(finished.bytes);
        }
    }

    fn subtract(&mut self, finished: &FinishedAttempt) {
        self.changed_bytes = self.changed_bytes.saturating_add(finished.bytes);
        for subject in &*finished.subjects {
            decrease(&mut self.totals, subject, finished.bytes);
        }
    }

    /// Returns the totals, and resets the count of changes.
    fn report(&mut self) -> DiskUsage {
        self.changed_bytes = 0;
        let totals = self.totals.iter();
        let subjects = totals.map(|(subject, bytes)| (subject.clone(), Bytes(*bytes)));
        DiskUsage {
            by_subject: subjects.collect(),
        }
        .bounded()
    }
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests")]

    use std::fs;
    use std::path::Path;

    use model::{ClusterId, JobId};
    use runtime::mock::MockRuntime;

    use super::*;
    use crate::files::disk_limit::{DiskLimitExcess, wait_disk_limit};

    const KIB: u64 = 1 << 10;

    fn storage(dir: &Path) -> AttemptDirs {
        AttemptDirs::new(dir.to_owned(), ClusterId([7; 16]))
    }

    /// Creates the directory of a finished attempt, with a file of this size.
    fn attempt(dir: &Path, job: u64, user: &str, project: &str, bytes: u64) -> AttemptDir {
        let attempt_dir = storage(dir).attempt_dir(JobId(job).task().attempt(1), FencingToken(job));
        fs::create_dir_all(attempt_dir.work()).unwrap();
        write(&attempt_dir, bytes);
        let meta = AttemptMeta {
            owner: user.into(),
            uid: nix::unistd::geteuid().as_raw().max(1),
            gid: nix::unistd::getegid().as_raw().max(1),
            groups: Vec::new(),
            project: project.into(),
            bytes: None,
            disk_limit: None,
            closed: false,
            shared: None,
        };
        storage(dir).write_meta(attempt_dir.attempt, &meta).unwrap();
        attempt_dir
    }

    fn runtime(dir: &Path) -> MockRuntime {
        MockRuntime::new(&dir.join("mock"), None).unwrap()
    }

    fn write(attempt_dir: &AttemptDir, bytes: u64) {
        let content = vec![7; usize::try_from(bytes).unwrap()];
        fs::write(attempt_dir.work().join("out"), content).unwrap();
    }

    fn published(disk_usage: &DiskUsageTable) -> BTreeMap<String, u64> {
        let published = disk_usage.subscribe().borrow().clone().unwrap();
        let totals = published.by_subject.into_iter();
        totals
            .map(|(subject, bytes)| (subject.to_string(), bytes.0 / KIB))
            .collect()
    }

    #[test]
    fn totals_are_by_user_and_project_and_survive_a_restart() {
        let dir = tempfile::tempdir().unwrap();
        let first = attempt(dir.path(), 1, "ada", "lab", 300 * KIB);
        attempt(dir.path(), 2, "bob", "lab", 500 * KIB);
        let running = [attempt(dir.path(), 3, "ada", "other", 100 * KIB).attempt].into();
        let disk_usage = DiskUsageTable::new(storage(dir.path()));
        assert_eq!(*disk_usage.subscribe().borrow(), None);
        disk_usage.read(&running);
        let before = published(&disk_usage);
        assert!((300..330).contains(&before["user ada"]), "{before:?}");
        assert!((500..530).contains(&before["user bob"]), "{before:?}");
        assert!((800..860).contains(&before["project lab"]), "{before:?}");
        assert!(!before.contains_key("project other"), "it is still running");

        // A restart reads the metadata; only a new measurement shows the larger file.
        write(&first, 900 * KIB);
        let restarted = DiskUsageTable::new(storage(dir.path()));
        restarted.read(&running);
        assert_eq!(published(&restarted), before);
        restarted.measure_again(&first);
        assert!((900..930).contains(&published(&restarted)["user ada"]));

        restarted.prune();
        assert!(restarted.table().attempts.contains_key(&first.attempt));
        fs::remove_dir_all(&first.dir).unwrap();
        fs::remove_file(first.dir.with_extension("meta")).unwrap();
        restarted.prune();
        restarted.report();
        assert!(!published(&restarted).contains_key("user ada"));
    }

    #[test]
    fn only_large_changes_are_reported_immediately() {
        let dir = tempfile::tempdir().unwrap();
        let disk_usage = DiskUsageTable::new(storage(dir.path()));
        disk_usage.read(&BTreeSet::new());
        let small = attempt(dir.path(), 1, "ada", "lab", 4 * KIB);
        disk_usage.measure(&small);
        assert!(published(&disk_usage).is_empty());
        let large = attempt(dir.path(), 2, "bob", "lab", REPORT_NOW_BYTES);
        disk_usage.measure(&large);
        assert_eq!(published(&disk_usage).len(), 3);
    }

    #[tokio::test]
    async fn disk_limit_is_detected() {
        let dir = tempfile::tempdir().unwrap();
        let attempt_dir = attempt(dir.path(), 1, "ada", "lab", 300 * KIB);
        let (storage, runtime) = (storage(dir.path()), runtime(dir.path()));
        let excess = wait_disk_limit(
            &storage,
            &runtime,
            &attempt_dir,
            Vec::new(),
            Some(Bytes(256 * KIB)),
            Default::default(),
        );
        assert_eq!(excess.await, DiskLimitExcess::Size);
        let below_limit = wait_disk_limit(
            &storage,
            &runtime,
            &attempt_dir,
            Vec::new(),
            Some(Bytes(900 * KIB)),
            Default::default(),
        );
        let waited = tokio::time::timeout(Duration::from_millis(100), below_limit);
        assert!(waited.await.is_err());
    }

    #[tokio::test]
    async fn incomplete_measurement_counts_as_the_whole_limit() {
        let dir = tempfile::tempdir().unwrap();
        let attempt_dir = attempt(dir.path(), 1, "ada", "lab", 4 * KIB);
        let deep = "d/".repeat(safepath::limits::WALK_DEPTH_MAX + 1);
        let deep = attempt_dir.work().join(deep);
        fs::create_dir_all(&deep).unwrap();
        fs::write(deep.join("file"), vec![1; 2_000 << 10]).unwrap();
        let storage = storage(dir.path());
        let limit = Some(Bytes(900_000 * KIB));
        let runtime = runtime(dir.path());
        let excess = wait_disk_limit(
            &storage,
            &runtime,
            &attempt_dir,
            Vec::new(),
            limit,
            Default::default(),
        )
        .await;
        assert_eq!(excess, DiskLimitExcess::Unmeasurable);

        let disk_usage = DiskUsageTable::new(storage.clone());
        disk_usage.read(&BTreeSet::new());
        let unlimited = published(&disk_usage)["user ada"];
        assert!((2_000..2_900).contains(&unlimited), "{unlimited} KiB");
        let mut meta = storage.read_meta(attempt_dir.attempt).unwrap().unwrap();
        meta.disk_limit = Some(900_000 * KIB);
        storage.write_meta(attempt_dir.attempt, &meta).unwrap();
        disk_usage.measure_again(&attempt_dir);
        disk_usage.report();
        assert_eq!(published(&disk_usage)["user ada"], 900_000);
    }
}
