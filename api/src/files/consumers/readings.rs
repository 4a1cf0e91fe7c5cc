//! Records which results a task reads, where that does not follow from the ids of the jobs.

use api_types::jobs::JobState;
use model::command::{ChangeResults, ResultsChange};
use model::files::repetition::Reading;
use model::jobs::index_set::IndexSet;
use model::{Command, JobId, TaskId};

use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// What a head is about to send for one input of a task.
pub(super) struct Delivery<'a> {
    pub(super) task: TaskId,
    pub(super) position: usize,
    /// Each result comes from the first of these in which its task has succeeded.
    pub(super) sources: &'a [JobId],
    /// The one task that is taken, or else all.
    pub(super) index: Option<u32>,
}

impl Delivery<'_> {
    /// Commits it if a later repair takes part, or an earlier job is still running.
    pub(super) async fn record(&self, caller: &Caller, snapshot: &Snapshot) -> Result<(), Error> {
        let state = &snapshot.data;
        let consumer = self.task.job;
        let is_running = |job: &JobId| state.job(*job).is_some();
        let is_early = self
            .sources
            .iter()
            .any(|job| *job < consumer && is_running(job));
        let own = state.own_relatives(consumer);
        let is_recorded = state
            .job(consumer)
            .is_some_and(|job| job.spec.attachments().lineage().records_readings);
        if !is_recorded || own.is_some_and(|own| own.has_lost_readings) {
            return Ok(());
        }
        let known = own.map_or(&[][..], |own| &own.readings);
        let is_usual = |jobs: &[JobId]| !is_early && jobs.iter().all(|job| *job < consumer);
        if known.is_empty() && is_usual(self.sources) {
            return Ok(());
        }
        let used = self.used_sources(caller, snapshot).await?;
        let input = u32::try_from(self.position).unwrap_or(u32::MAX);
        let earlier = known
            .iter()
            .find(|one| one.input == input && one.tasks.contains(self.task.index));
        if earlier.is_none() && is_usual(&used) {
            return Ok(());
        }
        let is_certain = self.index.is_some() && used.len() == 1 || !used.iter().any(is_running);
        let reading = Reading {
            input,
            tasks: self.task.index.into(),
            sources: is_certain.then_some(used),
        };
        if earlier.is_some_and(|earlier| earlier.sources == reading.sources) {
            return Ok(());
        }
        let change = ChangeResults {
            user: caller.name().clone(),
            job: consumer,
            change: ResultsChange::Read(reading),
        };
        let committed = caller
            .service
            .propose_internal(Command::ChangeResults(change.into()))
            .await?;
        caller.service.applied(committed).await.map(drop)
    }

    /// Those that deliver at least one result. Any may deliver the files of a failed task.
    async fn used_sources(
        &self,
        caller: &Caller,
        snapshot: &Snapshot,
    ) -> Result<Vec<JobId>, Error> {
        let consumer = snapshot.data.job(self.task.job);
        let takes_failed =
            consumer.is_some_and(|job| job.spec.attachments().lineage().allows_failed);
        let mut used = Vec::new();
        let mut delivered: Vec<IndexSet> = Vec::new();
        for &job in self.sources {
            let record = caller.find_results(snapshot, job.into()).await?;
            let mut groups = record.tasks_by_state(&snapshot.data);
            let mut tasks = groups.remove(&JobState::Succeeded).unwrap_or_default();
            if let Some(index) = self.index {
                tasks = tasks.subset([index]);
            }
            let tasks = delivered
                .iter()
                .fold(tasks, |rest, other| rest.difference(other));
            if !tasks.is_empty() || takes_failed {
                used.push(job);
                delivered.push(tasks);
            }
        }
        Ok(used)
    }
}
