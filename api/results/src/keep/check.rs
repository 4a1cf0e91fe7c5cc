//! Reads copies back, so that damage is recorded before a user needs them. It deletes nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use model::command::RepairStep;
use model::files::kept::index::CopyRoot;
use model::files::upload::Blob;
use model::{JobId, LogIndex, State};
use tokio::time::{Instant, sleep};

use crate::cluster::Results;
use crate::copy::StoredCopy;
use crate::error::ReadError;

/// Bytes per second that a check reads of the bucket, and what a request counts at least.
const RATE: u32 = 32 << 20;
const REQUEST_BYTES_MIN: u32 = 256 << 10;

/// The place at which a check of the bucket continues.
pub struct BucketCheck {
    job: JobId,
    /// The number of the blobs of its copy that have been read.
    blobs: usize,
    /// The least time between two checks of one copy.
    interval: Duration,
    /// When the copies were checked that are not due again.
    checked_at: BTreeMap<JobCopy, Instant>,
}

/// A job, and the ID of its copy.
type JobCopy = (JobId, LogIndex);

impl BucketCheck {
    /// Begins at one of the copies, so that frequent restarts leave none unchecked.
    pub fn new(state: &State, random: usize) -> BucketCheck {
        let copies = copies_in_bucket(state);
        let first = copies.get(random % copies.len().max(1));
        BucketCheck::starting_at(first.map_or(JobId(0), |(job, _)| *job))
    }

    fn starting_at(job: JobId) -> BucketCheck {
        BucketCheck {
            job,
            blobs: 0,
            interval: Duration::ZERO,
            checked_at: BTreeMap::new(),
        }
    }

    /// Skips the copies that it has checked within this time. Providers charge for each request.
    #[must_use]
    pub fn with_interval(self, interval: Duration) -> BucketCheck {
        BucketCheck { interval, ..self }
    }

    /// Compares the next copies with the list of their objects.
    pub async fn list_next(&mut self, results: &Results, count: usize) -> Result<(), ReadError> {
        let due = self.turn(copies_in_bucket(&results.log.state()), Instant::now());
        for (job, copy) in due.into_iter().take(count) {
            self.move_to(JobId(job.0 + 1));
            unless_damage(results.verify_list(job).await)?;
            self.checked_at.insert((job, copy), Instant::now());
        }
        Ok(())
    }

    /// Reads about this many bytes of the next copies, and none twice.
    pub async fn read_next(&mut self, results: &Results, mut bytes: u64) -> Result<(), ReadError> {
        let due = self.turn(copies_in_bucket(&results.log.state()), Instant::now());
        for (job, copy) in due {
            if self.job != job {
                self.move_to(job);
            }
            let read = self.read_copy(results, &mut bytes).await;
            if read.is_ok() && bytes == 0 {
                break;
            }
            self.move_to(JobId(job.0 + 1));
            unless_damage(read)?;
            self.checked_at.insert((job, copy), Instant::now());
        }
        Ok(())
    }

    fn move_to(&mut self, job: JobId) {
        self.job = job;
        self.blobs = 0;
    }

    async fn read_copy(&mut self, results: &Results, bytes: &mut u64) -> Result<(), ReadError> {
        let Some(copy) = results.open_copy(self.job).await? else {
            return Ok(());
        };
        let is_whole = self.blobs == 0;
        for blob in copy.blobs().into_iter().skip(self.blobs) {
            if *bytes == 0 {
                return Ok(());
            }
            let counted = blob.size.max(REQUEST_BYTES_MIN);
            *bytes = bytes.saturating_sub(counted.into());
            sleep(Duration::from_secs(counted.into()) / RATE).await;
            results.verify_blob(&copy, blob).await?;
            self.blobs += 1;
        }
        // An administrator may have put the objects back.
        if is_whole
            && results
                .log
                .state()
                .kept_job(self.job)
                .is_some_and(|kept| kept.is_lost())
        {
            results
                .record_repair(self.job, RepairStep::Intact(copy.place.copy))
                .await?;
        }
        Ok(())
    }

    /// Those of these copies that are due, from this place once around.
    fn turn(&mut self, mut copies: Vec<JobCopy>, now: Instant) -> Vec<JobCopy> {
        let interval = self.interval;
        self.checked_at
            .retain(|_, at| now.duration_since(*at) < interval);
        copies.retain(|copy| !self.checked_at.contains_key(copy));
        let earlier = copies.partition_point(|(job, _)| *job < self.job);
        copies.rotate_left(earlier);
        copies
    }
}

fn copies_in_bucket(state: &State) -> Vec<JobCopy> {
    let copies = state.kept_jobs_from(JobId(0)).filter_map(|(job, kept)| {
        let location = kept.copy.as_ref()?.location;
        location.is_in_bucket.then_some((job, location.id))
    });
    copies.collect()
}

impl Results {
    /// Verifies the copies on the heads whose records contradict the marks of their blobs: those
    /// that were lost before version 4, and those whose blobs are back.
    pub async fn review_losses(&self) -> Result<(), ReadError> {
        let state = self.log.state();
        let has_losses = state.uploads().lost_count() > 0
            || state.unsettled_kept_jobs().any(|(_, kept)| kept.is_lost());
        if !has_losses {
            return Ok(());
        }
        for (job, kept) in Vec::from_iter(state.kept_jobs_from(JobId(0))) {
            let Some(copy) = kept
                .copy
                .as_ref()
                .filter(|copy| !copy.location.is_in_bucket)
            else {
                continue;
            };
            let is_due = if state.is_copy_lost(job) {
                kept.damage.is_none()
            } else {
                kept.is_lost()
            };
            if is_due && self.verify(job).await.is_ok() {
                self.record_repair(job, RepairStep::Intact(copy.location.id))
                    .await?;
            }
        }
        Ok(())
    }

    /// Reads all blobs of the copy of a job. It goes on after damage, so that heads drop all of it.
    pub(super) async fn verify(&self, job: JobId) -> Result<(), ReadError> {
        let Some(copy) = self.open_copy(job).await? else {
            return Ok(());
        };
        let mut result = Ok(());
        for blob in copy.blobs() {
            let verified = self.verify_blob(&copy, blob).await;
            unless_damage(verified.clone())?;
            result = result.and(verified);
        }
        result
    }

    /// Reads a blob from the store itself.
    pub(super) async fn verify_blob(&self, copy: &StoredCopy, blob: Blob) -> Result<(), ReadError> {
        let read = copy.store.uncached.read(&copy.place, blob).await;
        self.checked(&copy.place, read).await.map(drop)
    }

    /// Also writes the root of a copy that has none.
    async fn verify_list(&self, job: JobId) -> Result<(), ReadError> {
        let Some(copy) = self.open_copy(job).await? else {
            return Ok(());
        };
        let listed = self.bucket()?.listed(&copy.place).await?;
        let present = BTreeSet::from_iter(listed.blobs);
        for blob in copy.blobs() {
            if !present.contains(&blob) {
                self.verify_blob(&copy, blob).await?;
            }
        }
        let kept = self.log.state().kept_job(job).cloned().unwrap_or_default();
        if !listed.has_root
            && !kept.awaits_copy()
            && let Some(current) = kept.copy
            && current.location.id == copy.place.copy
        {
            let root = CopyRoot {
                owner: kept.owner,
                paths: kept.request.paths,
                copy: current,
            };
            self.bucket()?.write_root(&copy.place, &root).await?;
        }
        Ok(())
    }
}

/// Damage has been recorded, and is no reason to end a check.
fn unless_damage(result: Result<(), ReadError>) -> Result<(), ReadError> {
    result.or_else(|error| {
        if error.is_damage() {
            Ok(())
        } else {
            Err(error)
        }
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn copy_is_due_once_in_the_interval_unless_it_is_replaced() {
        let interval = Duration::from_secs(100);
        let mut check = BucketCheck::starting_at(JobId(2)).with_interval(interval);
        let [first, replaced, replacement, last] =
            [(1, 10), (2, 20), (2, 40), (3, 30)].map(|(job, id)| (JobId(job), LogIndex(id)));
        let start = Instant::now();
        check.checked_at.extend([(replaced, start), (last, start)]);
        let copies = vec![first, replacement, last];
        let soon = check.turn(copies.clone(), start + interval / 2);
        assert_eq!(soon, [replacement, first]);
        let later = check.turn(copies, start + interval);
        assert_eq!(later, [replacement, last, first]);
    }
}
