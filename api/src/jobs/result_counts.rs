//! Counts the tasks of a job together with those of its repairs.

use api_types::jobs::rerun::ResultCounts;
use api_types::jobs::{Job, JobState};
use model::JobId;
use model::jobs::index_set::IndexSet;

use super::view::View;
use crate::service::Snapshot;
use crate::service::caller::Caller;

/// The jobs that are read for one page. Further repairs are listed by themselves.
const READ_JOBS_MAX: usize = 1_000;

impl Caller {
    /// Adds them to a whole job that has repairs or inherits, if all these jobs can be read.
    pub(crate) async fn add_result_counts(&self, snapshot: &Snapshot, job: &mut Job) {
        let id = JobId(job.id);
        let relatives = snapshot.data.relatives_of(id);
        if job.task.is_none()
            && relatives.is_some_and(|own| !own.repairs.is_empty() || !own.inherits_from.is_empty())
            && let Some(counts) = Box::pin(self.result_counts(snapshot, id)).await
        {
            job.lineage.get_or_insert_default().counts = Some(counts);
        }
    }

    /// Leaves one item for each job with repairs: that job, in the place of the last of them.
    pub(crate) async fn merge_repairs(&self, snapshot: &Snapshot, jobs: Vec<Job>) -> Vec<Job> {
        let state = &snapshot.data;
        let mut merged = Vec::new();
        let mut read = 0;
        for mut job in jobs {
            let id = JobId(job.id);
            let original = state.original_of(id);
            let sources = state.result_sources(id, None);
            let shown = if state.job(original).is_some() {
                original
            } else {
                sources[0]
            };
            read += if id == shown { sources.len() } else { 1 };
            if read > READ_JOBS_MAX {
                merged.push(job);
                continue;
            }
            if sources.len() > 1
                && self.find_results(snapshot, shown.into()).await.is_ok()
                && let Ok(record) = self.find_results(snapshot, original.into()).await
            {
                if id != shown {
                    continue;
                }
                job = record.to_api_as(state, self.service.now(), View::Basic);
            }
            self.add_result_counts(snapshot, &mut job).await;
            merged.push(job);
        }
        merged
    }

    async fn result_counts(&self, snapshot: &Snapshot, id: JobId) -> Option<ResultCounts> {
        let mut counts = ResultCounts::default();
        // The tasks that a newer job has decided.
        let mut succeeded: Vec<IndexSet> = Vec::new();
        for job in snapshot.data.result_sources(id, None) {
            let record = self.find_results(snapshot, job.into()).await.ok()?;
            let spec = record.spec();
            if record.shows_only_status {
                return None;
            }
            let lineage = spec.attachments().lineage();
            let planned = lineage.planned.clone().unwrap_or_default();
            counts.tasks = spec.task_count();
            for (state, tasks) in record.tasks_by_state(&snapshot.data) {
                if !state.is_finished() && planned.part_number.is_none() {
                    counts.unfinished += tasks.len();
                    counts.unfinished_job.get_or_insert(job.0);
                }
                if state != JobState::Succeeded {
                    continue;
                }
                let own = succeeded
                    .iter()
                    .fold(tasks, |rest, newer| rest.difference(newer));
                let inherited = own.intersection(&planned.inherited_tasks()).len();
                counts.succeeded += own.len();
                counts.inherited += inherited;
                if lineage.repairs.is_some() && lineage.repairs != lineage.main_job(job) {
                    counts.repaired += own.len() - inherited;
                }
                succeeded.push(own);
            }
        }
        // Whoever submits a repair can give it any indices.
        (counts.succeeded <= counts.tasks).then_some(counts)
    }
}
