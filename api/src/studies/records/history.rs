//! Reads the earlier versions of steps that lack samples, and of their producers.

use std::collections::BTreeSet;
use std::sync::Arc;

use model::JobId;
use model::files::lineage::ResultTasks;
use results::study::StudyJob;

use super::{JOBS_MAX, Records, Sheets, TASKS_MAX};
use crate::service::error::{Code, Error};

/// The versions of a step that are read, besides the first.
const VERSIONS_MAX: usize = 100;

impl Records<'_> {
    /// Fills the history of the study, as far as the limits of a second study allow.
    /// Call it after [`Records::add_sheets`].
    pub(in crate::studies) async fn add_history(&mut self) -> Result<(), Error> {
        let mut firsts = Vec::new();
        let mut later = Vec::new();
        for step in self.study.steps_in_need_of_history() {
            let first = self.study.jobs[&step].family();
            firsts.push(first);
            later.extend(self.versions_between(first, step));
        }
        let mut reader = Records::new(&self.caller, self.snapshot);
        reader.columns.clone_from(&self.columns);
        let mut sheets = Sheets::default();
        let mut tasks = 0;
        for version in [firsts, later].concat() {
            let jobs = match reader.read_version(version, &mut sheets).await {
                Ok(jobs) => jobs,
                Err(error) if error.code == Code::Conflict => break,
                Err(error) => return Err(error),
            };
            tasks += jobs.iter().map(|job| job.tasks.len()).sum::<u64>();
            if tasks > TASKS_MAX {
                break;
            }
            let by_id = jobs.into_iter().map(|job| (job.id, job));
            self.study.history.extend(by_id);
        }
        Ok(())
    }

    /// A job and the producers of its samples, with their rows.
    async fn read_version(
        &mut self,
        version: JobId,
        sheets: &mut Sheets,
    ) -> Result<Vec<Arc<StudyJob>>, Error> {
        let Some(spec) = self.add(version).await? else {
            return Ok(Vec::new());
        };
        let mut ids = vec![version];
        for input in &spec.attachments().lineage().inputs {
            if input.tasks == ResultTasks::Own || input.column().is_some() {
                ids.extend(input.producer());
            }
        }
        let mut jobs = Vec::new();
        for id in ids {
            self.add(id).await?;
            self.add_sheet(id, sheets).await?;
            jobs.extend(self.study.jobs.get(&id).cloned());
        }
        Ok(jobs)
    }

    /// The last reruns and corrections of `first` before `step`, the newest first.
    fn versions_between(&self, first: JobId, step: JobId) -> Vec<JobId> {
        let state = &self.snapshot.data;
        let mut runs = vec![first];
        if let Some(own) = state.own_relatives(first) {
            runs.extend(&own.reruns);
        }
        let correction = |job: &JobId| state.own_relatives(*job)?.corrected_by;
        let all = runs
            .into_iter()
            .flat_map(|run| std::iter::successors(Some(run), correction));
        let mut versions = BTreeSet::from_iter(all.take(JOBS_MAX));
        versions.retain(|version| first < *version && *version < step);
        versions.into_iter().rev().take(VERSIONS_MAX).collect()
    }
}
