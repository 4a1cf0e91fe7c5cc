//! A reference model of when tasks may start, built from commands and events alone.
//!
//! Checked: a task is placed only if its job has it, it has neither finished nor been cancelled,
//! and hold, limit, begin time and dependency allow it; a job fails for its dependency only if that
//! is impossible; an array records as succeeded exactly the tasks that did.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use model::command::{SubmitJobs, UpdateResult};
use model::jobs::attempt::Outcome;
use model::jobs::dependency::{After, Condition, Parent};
use model::jobs::index_set::IndexSet;
use model::jobs::spec::JobSpec;
use model::users::UserName;
use model::{ChangeSet, Command, Event, JobId, Reply, State, TaskId, Timestamp};

/// The model: all jobs that were ever submitted.
#[derive(Clone, Default)]
pub(crate) struct TaskOracle {
    jobs: BTreeMap<JobId, JobModel>,
    cluster_version: u8,
}

#[derive(Clone, Default)]
struct JobModel {
    owner: UserName,
    spec: JobSpec,
    /// The first job of its submission.
    first: JobId,
    held: bool,
    /// 0: no limit.
    max_running: u32,
    has_started: bool,
    placed: BTreeSet<u32>,
    /// `None` is the whole job.
    cancelled: Vec<Option<IndexSet>>,
    /// The tasks that finished on a node, and whether they succeeded.
    finished: BTreeMap<u32, bool>,
    outcome: Option<Outcome>,
    /// It waited for a failure that did not happen.
    is_unneeded: bool,
}

impl TaskOracle {
    /// Applies the events of one entry.
    pub(crate) fn observe(
        &mut self,
        now: Timestamp,
        command: &Command,
        reply: &Reply,
        changes: &ChangeSet,
    ) -> Result<()> {
        if let Command::Audited(audited) = command {
            return self.observe(now, &audited.command, reply, changes);
        }
        if let (Command::SetClusterVersion(version), Reply::Done) = (command, reply) {
            self.cluster_version = self.cluster_version.max(*version);
        }
        if let (Command::UpdateJobs(update), Reply::Updated(results)) = (command, reply) {
            for (id, _) in results
                .iter()
                .filter(|(_, result)| *result == UpdateResult::Updated)
            {
                let job = self.job(*id)?;
                job.held = update.hold.unwrap_or(job.held);
                job.max_running = update.max_running.unwrap_or(job.max_running);
            }
        }
        for event in &changes.events {
            self.event(now, command, event)
                .with_context(|| format!("{event:?}"))?;
        }
        for job in &changes.finished_jobs {
            let (Some(array), Some(spec)) = (&job.array, &job.spec.array) else {
                continue;
            };
            let recorded = spec.tasks().difference(&array.all_unsuccessful());
            let finished = self.job(job.id)?.finished.iter();
            let succeeded = finished.filter_map(|(index, succeeded)| succeeded.then_some(*index));
            ensure!(
                recorded.iter().eq(succeeded),
                "job {} wrongly has {recorded} succeeded",
                job.id
            );
        }
        Ok(())
    }

    /// These have no event. [`crate::oracle`] checks them.
    pub(crate) fn forget_given_back(&mut self, state: &State) {
        for job in state.jobs() {
            if let Some(model) = self.jobs.get_mut(&job.id) {
                model.placed.retain(|index| job.tasks.contains_key(index));
            }
        }
    }

    fn event(&mut self, now: Timestamp, command: &Command, event: &Event) -> Result<()> {
        match (event, command) {
            (Event::JobsSubmitted { first, .. }, Command::SubmitJobs(submit)) => {
                self.submitted(*first, submit)
            }
            (Event::CancelRequested { job, .. }, Command::CancelJobs(cancel)) => {
                self.job(*job)?.cancelled.push(cancel.tasks.clone())
            }
            (Event::AttemptPlaced { attempt, .. }, Command::CommitPlan(_)) => {
                self.placed(attempt.task, now)?
            }
            // A prefetched task may have started before a hold or a cancellation.
            (Event::AttemptPlaced { attempt, .. }, _) => {
                self.job(attempt.task.job)?
                    .placed
                    .insert(attempt.task.index);
            }
            (Event::AttemptStarted { attempt, .. }, _) => {
                self.job(attempt.task.job)?.has_started = true
            }
            (
                Event::AttemptFinished {
                    attempt,
                    outcome,
                    requeued,
                    ..
                },
                _,
            ) => {
                let (job, index) = (self.job(attempt.task.job)?, attempt.task.index);
                job.placed.remove(&index);
                job.finished
                    .extend((!requeued).then_some((index, *outcome == Outcome::Succeeded)));
            }
            (Event::JobFinished { job, outcome, .. }, _) => {
                let is_wrong = *outcome == Outcome::DependencyFailed
                    && self.job(*job)?.spec.array.is_none()
                    && self.is_satisfied(job.task(), true);
                ensure!(!is_wrong, "the dependency could still be satisfied");
                self.job(*job)?.outcome = Some(*outcome);
                self.job(*job)?.is_unneeded = self.cluster_version >= 2
                    && *outcome == Outcome::DependencyFailed
                    && self.no_failure_blocks(&self.jobs[job]);
            }
            _ => {}
        }
        Ok(())
    }

    fn submitted(&mut self, first: JobId, submit: &SubmitJobs) {
        for (id, spec) in (first.0..).map(JobId).zip(&submit.specs) {
            let limit = spec.array.as_ref().and_then(|array| array.max_running);
            let job = JobModel {
                owner: submit.by.clone(),
                spec: spec.clone(),
                first,
                held: spec.hold,
                max_running: limit.map_or(0, u32::from),
                ..JobModel::default()
            };
            self.jobs.insert(id, job);
        }
    }

    fn placed(&mut self, task: TaskId, now: Timestamp) -> Result<()> {
        ensure!(
            self.is_satisfied(task, false),
            "the dependency is not satisfied"
        );
        let (job, index) = (self.job(task.job)?, task.index);
        ensure!(job.has_task(index), "the job has no such task");
        ensure!(!job.finished.contains_key(&index), "the task has finished");
        let covers =
            |tasks: &Option<IndexSet>| tasks.as_ref().is_none_or(|tasks| tasks.contains(index));
        ensure!(!job.cancelled.iter().any(covers), "the task is cancelled");
        ensure!(
            !job.held && job.spec.begin_at <= Some(now),
            "the job may not start yet"
        );
        job.placed.insert(index);
        ensure!(
            job.max_running == 0 || job.placed.len() <= job.max_running as usize,
            "the array exceeds its limit"
        );
        Ok(())
    }

    /// Whether the dependency of a task holds, if conditions that are not decided are `undecided`.
    fn is_satisfied(&self, task: TaskId, undecided: bool) -> bool {
        let job = &self.jobs[&task.job];
        let Some(dependency) = &job.spec.dependency else {
            return true;
        };
        let holds = |condition: &Condition| self.decide(task, *condition).unwrap_or(undecided);
        match dependency.any {
            true => dependency.conditions.iter().any(holds),
            false => dependency.conditions.iter().all(holds),
        }
    }

    fn decide(&self, task: TaskId, condition: Condition) -> Option<bool> {
        let job = &self.jobs[&task.job];
        let Condition::After(parent, after) = condition else {
            let mut earlier = self.jobs.range(..task.job).map(|(_, other)| other);
            let blocks = |other: &JobModel| {
                other.outcome.is_none()
                    && other.owner == job.owner
                    && other.spec.name == job.spec.name
            };
            return (!earlier.any(blocks)).then_some(true);
        };
        let parent = self.parent(job, parent);
        let succeeded = parent.outcome.map(|outcome| outcome == Outcome::Succeeded);
        match after {
            After::Ok => succeeded,
            After::NotOk => succeeded.map(|succeeded| !succeeded && !parent.is_unneeded),
            After::Any => succeeded.map(|_| true),
            After::Start(_) => (parent.has_started || succeeded.is_some()).then_some(true),
            After::Corresponding => parent.finished.get(&task.index).copied(),
        }
    }

    /// True if some finished parents block a job, and none of these has failed.
    fn no_failure_blocks(&self, job: &JobModel) -> bool {
        let conditions = job.spec.dependency.iter().flat_map(|all| &all.conditions);
        let blocking = conditions.filter_map(|condition| {
            let Condition::After(parent, after) = *condition else {
                return None;
            };
            let parent = self.parent(job, parent);
            let succeeded = parent.outcome? == Outcome::Succeeded;
            let failed = !succeeded && !parent.is_unneeded;
            match after {
                After::Ok | After::Corresponding => (!succeeded).then_some(failed),
                After::NotOk => (!failed).then_some(failed),
                After::Any | After::Start(_) => None,
            }
        });
        blocking.max() == Some(false)
    }

    fn parent(&self, job: &JobModel, parent: Parent) -> &JobModel {
        &self.jobs[&match parent {
            Parent::Job(id) => id,
            Parent::BatchIndex(position) => JobId(job.first.0 + u64::from(position)),
        }]
    }

    fn job(&mut self, id: JobId) -> Result<&mut JobModel> {
        self.jobs
            .get_mut(&id)
            .context("the job was never submitted")
    }
}

impl JobModel {
    fn has_task(&self, index: u32) -> bool {
        let array = self.spec.array.as_ref();
        array.map_or(index < self.spec.width(), |array| {
            array.tasks().contains(index)
        })
    }
}
