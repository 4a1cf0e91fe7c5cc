//! Removes the directories of old attempts, and unused environments and images.

use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::{Arc, Weak};
use std::time::{Duration, UNIX_EPOCH};

use agent_core::clock;
use agent_core::trusted_time::TrustedTime;
use model::{Millis, Timestamp};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep};
use worker::{NeededResults, Runner};

use crate::config::Config;
use crate::identity::{self, DataDir};

/// Interval of the garbage collection of attempt directories, in trusted time.
const GC_INTERVAL: Millis = Millis::seconds(3_600);
/// How long an environment stays on a node without a use.
const ENVIRONMENT_RETENTION: Millis = Millis::seconds(14 * 86_400);
/// Interval at which the stored [`NeededResults`] are renewed while there is enough space.
const ANSWER_INTERVAL: Duration = Duration::from_secs(60);
/// Interval at which free disk space is checked.
const FREE_SPACE_INTERVAL: Duration = Duration::from_secs(10);

/// How long the directories of finished attempts are kept, and the time by which that is counted.
pub(super) struct Retention {
    max_age: Millis,
    /// While the disk is short of space.
    min_age: Millis,
    /// True if `min_age` also holds for directories without a copy.
    evicts_unkept: bool,
    trusted: TrustedTime,
    /// Has the trusted time for the next start.
    file: PathBuf,
    /// Has the last [`NeededResults`].
    needed_file: PathBuf,
}

/// The ages by the wall clock from which directories are removed.
struct Ages {
    expired: Duration,
    /// While the disk is short of space, for those with a verified copy.
    copied: Duration,
    /// While the disk is short of space, for all others.
    unkept: Duration,
}

impl Retention {
    pub(super) fn open(config: &Config, dir: &DataDir) -> Retention {
        let file = dir.trusted_time();
        let stored = identity::read(&file)
            .ok()
            .and_then(|text| text.trim().parse().ok());
        let last_attempt = || {
            let modified = dir.attempts().metadata().ok()?.modified().ok()?;
            u64::try_from(modified.duration_since(UNIX_EPOCH).ok()?.as_millis()).ok()
        };
        let time = stored
            .or_else(last_attempt)
            .map_or_else(clock::now, Timestamp);
        Retention {
            max_age: Millis(config.storage.retention_days.saturating_mul(86_400_000)),
            min_age: Millis(config.storage.retention_min_hours.saturating_mul(3_600_000)),
            evicts_unkept: config.storage.evict_unkept,
            trusted: TrustedTime::new(time, clock::read_with(None)),
            file,
            needed_file: dir.needed_results(),
        }
    }

    /// Advances the trusted time.
    fn ages(&mut self, of_head: Option<Timestamp>) -> Ages {
        self.trusted
            .advance(clock::read_with(of_head), self.max_age);
        let [expired, copied] = [self.max_age, self.min_age]
            .map(|age| Duration::from_millis(self.trusted.apparent_age(age).0));
        Ages {
            expired,
            copied,
            unkept: if self.evicts_unkept { copied } else { expired },
        }
    }

    /// Ends when the runner is dropped.
    pub(super) async fn run(mut self, runner: Weak<Runner>) {
        let mut asked_at = Instant::now();
        let mut last_gc = Timestamp(0);
        let mut verified = BTreeSet::new();
        // A head may still have the report of an earlier start.
        let mut may_count_as_full = true;
        while let Some(runner) = runner.upgrade() {
            runner.gc_images().await;
            let ages = self.ages(runner.time_of_head());
            let is_due = self.trusted.time().0.abs_diff(last_gc.0) >= GC_INTERVAL.0;
            let is_low = is_low_on_space(&runner).await;
            let mut needed = None;
            if is_due || is_low || asked_at.elapsed() >= ANSWER_INTERVAL {
                asked_at = Instant::now();
                needed = runner.needed_results().await;
            }
            if is_due && needed.is_some() {
                last_gc = self.trusted.time();
                verified.clear();
            }
            let has_head = needed.is_some();
            let environment_age = self.trusted.apparent_age(ENVIRONMENT_RETENTION);
            let file = self.file.clone();
            let needed_file = self.needed_file.clone();
            let remover = runner.clone();
            let removed = spawn_blocking(move || {
                if is_due && let Some(needed) = &needed {
                    remover.gc(ages.expired, needed);
                    // An older time only keeps directories longer.
                    let _ = identity::write(&file, last_gc.0.to_string().as_bytes(), 0o644);
                }
                remover.gc_uploads(Duration::from_millis(environment_age.0));
                if is_low {
                    // A full disk cannot wait for a head.
                    let stored = NeededResults::load(&needed_file);
                    remover.free_space(ages.unkept, needed.as_ref().or(stored.as_ref()));
                }
                // Last, so that there is room for it.
                if let Some(needed) = needed
                    && let Err(error) = needed.store(&needed_file)
                {
                    tracing::warn!(%error, "cannot store which results are needed");
                }
            });
            if let Err(error) = removed.await {
                tracing::error!(%error, "garbage collection of attempt directories failed");
            }
            if is_low && has_head {
                runner.evict_copied(ages.copied, &mut verified).await;
            }
            if is_low && is_low_on_space(&runner).await {
                may_count_as_full = true;
                runner.report_full(true).await;
            } else if may_count_as_full {
                may_count_as_full = !runner.report_full(false).await;
            }
            drop(runner);
            sleep(FREE_SPACE_INTERVAL).await;
        }
    }
}

async fn is_low_on_space(runner: &Arc<Runner>) -> bool {
    let runner = runner.clone();
    let is_low = spawn_blocking(move || runner.is_low_on_space()).await;
    is_low.unwrap_or(false)
}
