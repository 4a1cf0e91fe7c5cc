//! Ends the wait of jobs for their dependency and begin time.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::format;
use alloc::string::String;
use alloc::sync::Arc;

use crate::apply::{ApplyContext, invalid, limit_exceeded, not_found};
use crate::command::{ObjectKind, Rejection, SubmitJobs};
use crate::id::JobId;
use crate::jobs::attempt::Outcome;
use crate::jobs::dependency::{After, Condition, FinishedParent, Parent, Trigger};
use crate::jobs::index_set::IndexSet;
use crate::jobs::spec::JobSpec;
use crate::jobs::{FinishedJob, Job, Wait};
use crate::limits::{EVALUATION_STEPS_MAX, SUBMIT_CONDITIONS_MAX};
use crate::since;
use crate::state::DependencyStatus;
use crate::table::RecordKey;
use crate::unit::Timestamp;

/// At submission.
impl ApplyContext<'_> {
    /// Checks the parents of a submission, and replaces references to its members by their ids. The
    /// API has checked that the user may see the others.
    pub(in crate::apply) fn resolve_parents(
        &self,
        submit: &mut SubmitJobs,
    ) -> Result<(), Rejection> {
        if submit
            .specs
            .iter()
            .map(JobSpec::condition_count)
            .sum::<usize>()
            > SUBMIT_CONDITIONS_MAX
        {
            return Err(limit_exceeded(
                "conditions in one submission",
                SUBMIT_CONDITIONS_MAX,
            ));
        }
        for position in 0..submit.specs.len() {
            let (earlier, rest) = submit.specs.split_at_mut(position);
            let Some(mut dependency) = rest[0].dependency.take() else {
                continue;
            };
            for condition in &mut Arc::make_mut(&mut dependency).conditions {
                let Condition::After(parent, after) = condition else {
                    continue;
                };
                let (id, spec) = self.find_parent(*parent, earlier)?;
                match spec {
                    Some(spec) if *after == After::Corresponding => {
                        rest[0]
                            .check_corresponds(spec)
                            .map_err(|error| invalid("dependency", error))?;
                    }
                    // It was still active when the API looked. The API reads it and tries again.
                    None if after.trigger() != Trigger::End
                        && !submit.finished_parents.contains_key(&id) =>
                    {
                        let what = format!("job {id} finished during the submission");
                        return Err(Rejection::Changed { what });
                    }
                    Some(_) | None => {}
                }
                *parent = Parent::Job(id);
            }
            rest[0].dependency = Some(dependency);
        }
        Ok(())
    }

    /// The id of a parent, and its spec unless it has finished.
    fn find_parent<'a>(
        &'a self,
        parent: Parent,
        earlier: &'a [JobSpec],
    ) -> Result<(JobId, Option<&'a JobSpec>), Rejection> {
        match parent {
            Parent::Job(id) if self.state.was_issued(id) => {
                Ok((id, self.state.job(id).map(|job| &*job.spec)))
            }
            Parent::Job(id) => Err(not_found(ObjectKind::Job, id)),
            Parent::BatchIndex(position) => {
                let spec = earlier.get(position as usize).ok_or_else(|| {
                    let own = earlier.len();
                    invalid(
                        "dependency",
                        format!("job @{own} can only depend on jobs before it, not on @{position}"),
                    )
                })?;
                Ok((
                    JobId(self.state.meta.next_job + u64::from(position)),
                    Some(spec),
                ))
            }
        }
    }
}

/// When a parent changes.
impl ApplyContext<'_> {
    pub(in crate::apply) fn notify_dependents(&mut self, parent: JobId, trigger: Trigger) {
        if self.has_dependents(parent, trigger) {
            self.triggers.insert((parent, trigger));
        }
    }

    fn has_dependents(&self, parent: JobId, trigger: Trigger) -> bool {
        self.state.dependents.contains_key(&(parent, trigger))
    }

    /// Marks the notified dependents for the scheduler.
    pub(in crate::apply) fn mark_dependents(&mut self) {
        while let Some(key) = self.triggers.pop_first() {
            if let Some(jobs) = self.state.dependents.get(&key) {
                self.state.unevaluated.extend(jobs);
            }
        }
    }

    /// Keeps what present and future dependents need of a job that leaves the state.
    pub(in crate::apply) fn record_for_dependents(&mut self, job: &FinishedJob) {
        if job.outcome != Outcome::Succeeded {
            let key = self.state.set_unsuccessful(job.id);
            self.mark_dirty(key);
        }
        if self.state.has(since::UNNEEDED_JOBS)
            && job.outcome == Outcome::DependencyFailed
            && self.state.awaits_absent_failure(&job.spec)
        {
            let key = self.state.set_unneeded(job.id);
            self.mark_dirty(key);
        }
        self.keep_parent(job.id, || job.as_parent());
        self.notify_dependents(job.id, Trigger::Start);
        self.notify_dependents(job.id, Trigger::End);
        // The next job of this name may be a singleton.
        if let Some(next) = self.state.first_job_named(&job.owner, &job.spec.name)
            && next > job.id
            && self.state.job(next).is_some_and(|next| next.wait.is_some())
        {
            self.state.unevaluated.insert(next);
        }
    }

    /// Stores a finished parent if waiting jobs need it.
    pub(in crate::apply) fn keep_parent(
        &mut self,
        id: JobId,
        parent: impl FnOnce() -> FinishedParent,
    ) {
        let is_needed =
            self.has_dependents(id, Trigger::Start) || self.has_dependents(id, Trigger::TaskEnd);
        if !is_needed || self.state.job(id).is_some() {
            return;
        }
        // A stored record is replaced only to add the tasks.
        let parent = parent();
        if !parent.unsuccessful.is_empty() || !self.state.finished_parents.contains_key(&id) {
            self.state.finished_parents.insert_mut(id, parent);
            self.mark_dirty(RecordKey::FinishedParent(id));
            self.prune_parent(id);
        }
    }

    /// Removes what no waiting job needs of a finished parent.
    fn prune_parent(&mut self, id: JobId) {
        if self.has_dependents(id, Trigger::TaskEnd) {
            return;
        }
        let Some(parent) = self.state.finished_parents.get_mut(&id) else {
            return;
        };
        parent.unsuccessful = IndexSet::default();
        if !self.has_dependents(id, Trigger::Start) {
            self.state.finished_parents.remove_mut(&id);
        }
        self.mark_dirty(RecordKey::FinishedParent(id));
    }
}

/// Evaluation.
impl ApplyContext<'_> {
    /// Evaluates waiting jobs, and the dependents of those that fail, up to a limit of work. The
    /// others stay marked for the next plan.
    pub(in crate::apply) fn evaluate_jobs(&mut self, jobs: &[JobId]) {
        let (mut queue, mut steps) = (VecDeque::from(jobs.to_vec()), 0);
        while let Some(id) = queue.pop_front().filter(|_| steps < EVALUATION_STEPS_MAX) {
            steps += self
                .state
                .job(id)
                .map_or(1, |job| self.evaluation_steps(job));
            self.evaluate_job(id);
            let dependents = self
                .triggers
                .iter()
                .filter_map(|key| self.state.dependents.get(key));
            let room = EVALUATION_STEPS_MAX.saturating_sub(queue.len());
            queue.extend(dependents.flat_map(|jobs| jobs.iter()).take(room));
            self.mark_dependents();
        }
    }

    fn evaluation_steps(&self, job: &Job) -> usize {
        let parents = corresponding_parents(&job.spec).filter_map(|id| self.state.job(id));
        let finished =
            corresponding_parents(&job.spec).filter_map(|id| self.state.finished_parents.get(&id));
        let finished = finished.map(|parent| parent.unsuccessful.range_count());
        let size = |job: &Job| {
            job.tasks.size() + job.array.as_ref().map_or(1, |array| array.range_count())
        };
        job.spec.condition_count()
            + parents
                .chain([job])
                .map(size)
                .chain(finished)
                .sum::<usize>()
    }

    /// Makes waiting tasks eligible, or fails them if they never can be.
    fn evaluate_job(&mut self, id: JobId) {
        self.state.unevaluated.remove(id);
        let Some(job) = self.state.job(id).filter(|job| job.wait.is_some()) else {
            return;
        };
        let spec = job.spec.clone();
        let until: Option<Timestamp> = match self.state.dependency_status(job) {
            DependencyStatus::Satisfied(from) => Some(from).max(spec.begin_at),
            DependencyStatus::Undecided(_) => None,
            DependencyStatus::Failed(condition) => {
                return self.finish_pending_tasks(
                    id,
                    None,
                    Outcome::DependencyFailed,
                    failure(self.state, condition),
                );
            }
        };
        for parent in corresponding_parents(&spec) {
            let failed = self
                .waiting_tasks(id)
                .intersection(&self.state.unsuccessful_tasks(parent));
            if !failed.is_empty() {
                let message = failure(
                    self.state,
                    Condition::After(Parent::Job(parent), After::Corresponding),
                );
                self.finish_pending_tasks(id, Some(&failed), Outcome::DependencyFailed, message);
            }
        }
        if until.is_none_or(|until| until > self.now()) {
            return self.set_wait(id, Some(Wait { until }));
        }
        let parents = corresponding_parents(&spec).filter_map(|parent| self.state.job(parent));
        let mut own = self.waiting_tasks(id);
        for (_, delegated) in spec.attachments().lineage().parts(id) {
            own = own.difference(delegated);
        }
        let eligible = parents.fold(own, |tasks, parent| tasks.difference(&parent.unfinished()));
        if spec.array.is_none() || !eligible.is_empty() {
            let now = self.now();
            self.update_job(id, |job| {
                // An array has one time for all tasks: that of those that have waited longest.
                if job.eligible().next().is_none() {
                    job.restart_wait(now);
                }
            });
        }
        if !eligible.is_empty() {
            self.update_array(id, |array| {
                array.waiting = array.waiting.difference(&eligible);
                array.eligible.extend(&eligible);
            });
        }
        let still_waits = !self.waiting_tasks(id).is_empty();
        self.set_wait(id, still_waits.then(Wait::default));
        self.forfeit_blocked_promotion(id);
    }

    /// The waiting tasks of an array; empty for a plain job.
    fn waiting_tasks(&self, id: JobId) -> IndexSet {
        let array = self.state.job(id).and_then(|job| job.array.as_ref());
        array.map(|array| array.waiting.clone()).unwrap_or_default()
    }

    /// Changes or ends the wait of a job, if it waits.
    pub(in crate::apply) fn set_wait(&mut self, id: JobId, wait: Option<Wait>) {
        let differs = |job: &&Job| {
            job.wait
                .as_deref()
                .is_some_and(|current| Some(*current) != wait)
        };
        let Some(spec) = self
            .state
            .job(id)
            .filter(differs)
            .map(|job| job.spec.clone())
        else {
            return;
        };
        self.update_job(id, |job| job.wait = wait.map(Box::new));
        if wait.is_none() {
            spec.parents()
                .for_each(|(parent, _)| self.prune_parent(parent));
        }
    }
}

fn corresponding_parents(spec: &JobSpec) -> impl Iterator<Item = JobId> {
    spec.parents()
        .filter_map(|(id, after)| (after == After::Corresponding).then_some(id))
}

/// Why a condition can never be satisfied.
fn failure(state: &crate::State, condition: Condition) -> String {
    let cause = match condition {
        Condition::After(Parent::Job(id), _) if state.is_unneeded(id) => "that job was not needed",
        Condition::After(_, After::NotOk) => "that job succeeded",
        Condition::After(_, After::Corresponding) => "tasks of that job did not succeed",
        Condition::After(..) | Condition::Singleton => "that job did not succeed",
    };
    format!("requires {condition}, but {cause}")
}
