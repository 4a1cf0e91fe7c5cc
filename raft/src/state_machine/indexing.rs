//! Stores finished jobs with their secondary indexes, and deletes them.

use model::jobs::FinishedJob;

use super::keys::{self, IndexedField};
use crate::database::WriteBatch;

/// Stores finished jobs with all their index entries.
pub(crate) fn put(batch: &mut WriteBatch, jobs: &[&FinishedJob]) {
    for job in jobs {
        batch.put(keys::finished_job(job.id), model::format::encode(job));
    }
    for key in index_keys(jobs) {
        batch.put(key, []);
    }
}

/// Deletes what [`put`] has stored.
pub(crate) fn delete(batch: &mut WriteBatch, jobs: &[&FinishedJob]) {
    for job in jobs {
        batch.delete(keys::finished_job(job.id));
    }
    for key in index_keys(jobs) {
        batch.delete(key);
    }
}

/// The keys are sorted, which makes RocksDB's memtable inserts cheaper.
fn index_keys(jobs: &[&FinishedJob]) -> Vec<Vec<u8>> {
    let mut all = Vec::new();
    for job in jobs {
        let key = |field, value: &str| keys::by_index(field, value, job.finished_at, job.id);
        all.extend([
            keys::by_time(job.finished_at, job.id),
            keys::by_owner(&job.owner, job.finished_at, job.id),
            key(IndexedField::Project, &job.spec.project),
            key(IndexedField::Queue, &job.spec.queue),
            key(IndexedField::Image, &job.spec.image),
            key(IndexedField::State, job.outcome.as_str()),
        ]);
        all.extend(job.spec.tags.iter().map(|tag| key(IndexedField::Tag, tag)));
    }
    all.sort_unstable();
    all
}
