//! The states of the tasks of a job together with those of its repairs.

use std::collections::BTreeMap;

use api_types::analyses::run::ResultState;
use api_types::jobs::JobState;
use model::jobs::index_set::IndexSet;
use model::{JobId, JobRef};

use crate::service::Snapshot;
use crate::service::caller::Caller;
use crate::service::error::Error;

/// A job that is no array has the task 0.
pub(crate) struct JointTasks {
    pub(crate) all: IndexSet,
    pub(crate) succeeded: IndexSet,
    /// Without those that have succeeded in another of the jobs.
    pub(crate) unfinished: IndexSet,
    is_array: bool,
    /// The newest first.
    jobs: Vec<(JobId, BTreeMap<JobState, IndexSet>)>,
}

impl JointTasks {
    pub(crate) async fn read(
        caller: &Caller,
        snapshot: &Snapshot,
        job: JobId,
    ) -> Result<JointTasks, Error> {
        let mut joint = JointTasks {
            all: IndexSet::default(),
            succeeded: IndexSet::default(),
            unfinished: IndexSet::default(),
            is_array: false,
            jobs: Vec::new(),
        };
        for id in snapshot.data.result_sources(job, None) {
            let record = caller.find_results(snapshot, id.into()).await?;
            let by_state = record.tasks_by_state(&snapshot.data);
            for (state, tasks) in &by_state {
                joint.all.extend(tasks);
                if *state == JobState::Succeeded {
                    joint.succeeded.extend(tasks);
                } else if !state.is_finished() {
                    joint.unfinished.extend(tasks);
                }
            }
            joint.is_array = record.array().is_some();
            joint.jobs.push((id, by_state));
        }
        joint.unfinished = joint.unfinished.difference(&joint.succeeded);
        Ok(joint)
    }

    /// The task with the result for an index, or else the newest one, and its state.
    pub(crate) fn task(&self, index: u32) -> Option<(JobRef, JobState)> {
        let mut candidates = self.jobs.iter().filter_map(|(job, by_state)| {
            let (state, _) = by_state.iter().find(|(_, tasks)| tasks.contains(index))?;
            let task = self.is_array.then_some(index);
            Some((JobRef { job: *job, task }, *state))
        });
        if self.succeeded.contains(index) {
            candidates.find(|(_, state)| *state == JobState::Succeeded)
        } else if self.unfinished.contains(index) {
            candidates.find(|(_, state)| !state.is_finished())
        } else {
            candidates.next()
        }
    }

    /// The tasks that have finished without success in all jobs.
    pub(crate) fn failed(&self) -> IndexSet {
        self.all
            .difference(&self.succeeded)
            .difference(&self.unfinished)
    }

    /// True if the last try of a task without a result was cancelled.
    pub(crate) fn has_cancelled_task(&self) -> bool {
        let mut open = self.failed();
        for (_, by_state) in &self.jobs {
            for (state, tasks) in by_state {
                let rest = open.difference(tasks);
                if *state == JobState::Cancelled && rest.len() < open.len() {
                    return true;
                }
                open = rest;
            }
        }
        false
    }

    /// The last of the jobs.
    pub(crate) fn newest_job(&self) -> Option<JobId> {
        self.jobs.first().map(|(job, _)| *job)
    }
}

/// The state of several steps together.
pub(crate) fn state_of(steps: &[JointTasks]) -> ResultState {
    if steps.iter().any(|step| !step.unfinished.is_empty()) {
        ResultState::Running
    } else if steps.iter().all(|it| it.succeeded.len() == it.all.len()) {
        ResultState::Succeeded
    } else {
        ResultState::Failed
    }
}
