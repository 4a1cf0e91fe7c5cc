//! Reads copies back, so that damage is recorded before a user needs them. It deletes nothing.

use std::collections::BTreeSet;
use std::time::Duration;

use model::command::RepairStep;
use model::files::kept::index::CopyRoot;
use model::files::upload::Blob;
use model::{JobId, State};
use tokio::time::sleep;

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
}

impl BucketCheck {
    /// Begins at one of the copies, so that frequent restarts leave none unchecked.
    pub fn new(state: &State, random: usize) -> BucketCheck {
        let first = BucketCheck {
            job: JobId(0),
            blobs: 0,
        };
        let jobs = first.turn(state);
        let job = jobs.get(random % jobs.len().max(1));
        job.map_or(first, |job| BucketCheck {
            job: *job,
            blobs: 0,
        })
    }

    /// Compares the next copies with the list of their objects.
    pub async fn list_next(&mut self, results: &Results, count: usize) -> Result<(), ReadError> {
        let jobs = self.turn(&results.log.state());
        for job in jobs.into_iter().take(count) {
            self.job = JobId(job.0 + 1);
            unless_damage(results.verify_list(job).await)?;
        }
        Ok(())
    }

    /// Reads about this many bytes of the next copies, and none twice.
    pub async fn read_next(&mut self, results: &Results, mut bytes: u64) -> Result<(), ReadError> {
        let jobs = self.turn(&results.log.state());
        for job in jobs {
            if self.job != job {
                *self = BucketCheck { job, blobs: 0 };
            }
            let read = self.read_copy(results, &mut bytes).await;
            if read.is_ok() && bytes == 0 {
                break;
            }
            *self = BucketCheck {
                job: JobId(job.0 + 1),
                blobs: 0,
            };
            unless_damage(read)?;
        }
        Ok(())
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

    /// The jobs with a copy in the bucket, from this place once around.
    fn turn(&self, state: &State) -> Vec<JobId> {
        let all = state.kept_jobs_from(JobId(0));
        let in_bucket = all.filter(|(_, kept)| {
            kept.copy
                .as_ref()
                .is_some_and(|copy| copy.location.is_in_bucket)
        });
        let mut jobs = Vec::from_iter(in_bucket.map(|(job, _)| job));
        let earlier = jobs.partition_point(|job| *job < self.job);
        jobs.rotate_left(earlier);
        jobs
    }
}

impl Results {
    /// Verifies the copies on the heads whose records contradict the marks of their blobs: those
    /// that were lost before version 4, and those whose blobs are back.
    pub async fn review_losses(&self) -> Result<(), ReadError> {
        let state = self.log.state();
        let has_losses = state.uploads().lost_count() > 0
            || state.unsettled_kept_jobs().any(|(_, kept)| kept.is_lost());
        if !self.has_attributes() || !has_losses {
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
