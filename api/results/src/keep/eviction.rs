//! Decides whether a kept copy can stand for the directories of its job on the nodes.

use std::path::Path;
use std::sync::Arc;

use model::JobId;
use model::files::kept::Trimmed;
use model::files::kept::index::{EntryKind, Omission, TaskEntry};

use crate::cluster::Results;
use crate::copy::{StoredCopy, Walk};
use crate::error::ReadError;
use crate::paths::{WORK, covers, kept_path};

impl Results {
    /// True if the copy of a job, with its folders on a volume, has all that the last attempts of
    /// its tasks have written. It reads only the index.
    pub async fn has_whole_copy(&self, job: JobId) -> Result<bool, ReadError> {
        Ok(self.open_whole_copy(job).await?.is_some())
    }

    /// The first of these jobs that a full node may remove before it expires. Its whole copy has
    /// just been read back.
    pub async fn first_evictable(&self, jobs: &[JobId]) -> Option<JobId> {
        for &job in jobs {
            match Box::pin(self.prepare_eviction(job)).await {
                Ok(true) => return Some(job),
                Ok(false) => {}
                Err(error) => tracing::debug!(%job, %error, "cannot verify a kept copy"),
            }
        }
        None
    }

    async fn prepare_eviction(&self, job: JobId) -> Result<bool, ReadError> {
        if self.log.state().need_for(job).is_some() {
            return Ok(false);
        }
        let Some(copy) = self.open_whole_copy(job).await? else {
            return Ok(false);
        };
        // A copy has nothing of earlier attempts.
        for (_, page) in &copy.manifest.tasks {
            for task in copy.task_page(*page).await?.iter() {
                let record = task.record.as_ref();
                let attempts = record.map_or(&copy.manifest.job.attempts, |own| &own.attempts);
                let mut earlier = attempts.iter().rev().skip(1);
                if earlier.any(|attempt| attempt.started.is_some()) {
                    return Ok(false);
                }
            }
        }
        for blob in copy.blobs() {
            self.verify_blob(&copy, blob).await?;
        }
        let all = Trimmed {
            files: true,
            logs: true,
        };
        self.record_trim(job, all).await?;
        // Its owner may have given up the copy, or a consumer may have come, during the read.
        let state = self.log.state();
        let current = state.kept_job(job).and_then(|kept| kept.copy.as_ref());
        let is_current = current.is_some_and(|current| current.location.id == copy.place.copy);
        Ok(is_current && state.need_for(job).is_none())
    }

    async fn open_whole_copy(&self, job: JobId) -> Result<Option<Arc<StoredCopy>>, ReadError> {
        let state = self.log.state();
        let Some(kept) = state.kept_job(job).filter(|_| state.has_sound_copy(job)) else {
            return Ok(None);
        };
        let Some(copy) = self.open_copy(job).await? else {
            return Ok(None);
        };
        if covers(kept, WORK) {
            return Ok(Some(copy));
        }
        // An outline lacks the files that were put there later.
        if state.edited_before(job).is_some() {
            return Ok(None);
        }
        for (_, page) in &copy.manifest.tasks {
            for task in copy.task_page(*page).await?.iter() {
                let has_others = has_other_files(&copy, task).await;
                if self.checked(&copy.place, has_others).await? {
                    return Ok(None);
                }
            }
        }
        Ok(Some(copy))
    }
}

/// True if a task may have written something beside its kept paths.
async fn has_other_files(copy: &StoredCopy, task: &TaskEntry) -> Result<bool, ReadError> {
    let Some(attempt) = copy.attempt_of(task).filter(|last| last.started.is_some()) else {
        return Ok(false);
    };
    let Some(outline) = task.outline else {
        return Ok(true);
    };
    let keep_on = attempt.publication().and(copy.manifest.job.spec.keep_on());
    let mut walk = Walk::new(outline, Path::new(WORK));
    while let Some((_, entry)) = walk.next(copy).await? {
        let is_published = keep_on
            .zip(kept_path(&entry.path))
            .is_some_and(|(keep_on, path)| keep_on.covers(&path));
        let is_replaceable = match entry.kind {
            EntryKind::Directory | EntryKind::NotKept(Omission::Script | Omission::Evicted) => true,
            // Only a folder has attributes, and the task may have written into it.
            EntryKind::NotKept(Omission::Input) => entry.attributes.is_none(),
            _ => is_published,
        };
        if !is_replaceable {
            return Ok(true);
        }
    }
    Ok(false)
}
