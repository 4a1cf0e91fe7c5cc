//! Adds tasks to chains, and takes them out: to run, or to be pending again.

use alloc::boxed::Box;
use alloc::string::String;
use alloc::vec::Vec;

use crate::apply::ApplyContext;
use crate::id::{FencingToken, JobId, NodeId, TaskId};
use crate::jobs::assignment::AttemptRef;
use crate::jobs::attempt::{Attempt, AttemptResult, Outcome, Phase};
use crate::jobs::control::Suspension;
use crate::jobs::prefetch::{
    CHAIN_TASKS_MAX, Chain, Prefetch, Prefetched, SHORT_TASK, SHORT_TASKS_MIN,
};
use crate::jobs::task::{Task, TaskState};
use crate::since;
use crate::table::RecordKey;

impl ApplyContext<'_> {
    /// Adds up to `max` eligible tasks to a chain. Returns how many.
    pub(in crate::apply) fn prefetch(&mut self, order: &Prefetch, max: usize) -> Option<usize> {
        let job = self.state.job(order.chain.attempt.task.job)?;
        let task = self
            .state
            .tasks_of_job_on(job, order.node)
            .find(|task| task.chain() == Some(order.chain))?;
        let behind = task.id;
        let attempt = task.attempt().filter(|attempt| attempt.may_be_followed())?;
        if !self
            .state
            .may_prefetch(job, self.state.node(attempt.node)?, self.now())
        {
            return None;
        }
        let room = CHAIN_TASKS_MAX.saturating_sub(task.prefetched().len());
        let indices = job
            .array
            .as_ref()?
            .eligible
            .subset(job.eligible().take(room.min(max).min(order.count.into())));
        let added = Vec::from_iter(indices.iter().map(|index| Prefetched {
            index,
            fencing_token: FencingToken(self.at.index.0),
            at: self.now(),
            time_limit: job.spec.time_limit,
            cancel: None,
        }));
        self.update_array(behind.job, |array| {
            for index in indices.iter() {
                array.eligible.remove(index);
            }
            array.prefetched.extend(&indices);
        });
        let count = added.len();
        self.update_chain(behind, |tasks| tasks.extend(added));
        Some(count)
    }

    /// Changes the tasks behind a placed one.
    pub(in crate::apply) fn update_chain<T>(
        &mut self,
        id: TaskId,
        change: impl FnOnce(&mut Vec<Prefetched>) -> T,
    ) -> Option<T> {
        let mut task = self.state.task(id)?.1.clone();
        let first = task.chain()?;
        let TaskState::Placed(attempt) = &mut task.state else {
            return None;
        };
        let chain = attempt.chain.get_or_insert_with(|| {
            Box::new(Chain {
                first,
                tasks: Vec::new(),
            })
        });
        let result = change(&mut chain.tasks);
        self.put_task(task);
        Some(result)
    }

    /// Places the first of `tasks` after `previous`, with the others behind it.
    pub(in crate::apply) fn continue_chain(
        &mut self,
        job: JobId,
        previous: &Attempt,
        tasks: &[Prefetched],
    ) -> Option<()> {
        let (next, rest) = tasks.split_first()?;
        let chain = Chain {
            first: previous.chain.as_ref()?.first,
            tasks: rest.into(),
        };
        let job = self.state.job(job)?;
        let id = job.id.task_at(next.index);
        let task = Task {
            id,
            state: TaskState::Placed(Attempt {
                number: 1,
                node: previous.node,
                fencing_token: next.fencing_token,
                placed_at: next.at,
                eligible_at: job.eligible_at.min(next.at),
                phase: Phase::Assigned,
                ports: Vec::new(),
                control: None,
                gpus: Vec::new(),
                whole_node: None,
                gpu_parts: 0,
                deadline: None,
                chain: Some(Box::new(chain)),
            }),
            finished_attempts: Vec::new(),
            started_at: None,
            grown_memory: None,
            cancel: next.cancel.clone(),
        };
        // It may have started before its node has heard of a change of the array.
        let suspension = job.suspended_by().and(previous.suspension());
        let has_changed = suspension.is_some() || next.time_limit != job.spec.time_limit;
        self.update_array(id.job, |array| array.prefetched.remove(id.index));
        self.start_attempt(task, false);
        if has_changed {
            self.update_control(id, |control| {
                control.suspension = suspension.map(|previous| Suspension {
                    id: control.revision,
                    frozen_at: None,
                    cpu_released: false,
                    ..previous.clone()
                });
            });
        }
        Some(())
    }

    /// Places a prefetched task whose update has overtaken the exit of the task before it. Both
    /// have resources until that exit is sent again.
    pub(in crate::apply) fn split_chain(&mut self, node: NodeId, at: AttemptRef) -> Option<()> {
        let (task, position) = self.state.find_prefetched(node, at)?;
        let (id, previous) = (task.id, task.attempt()?.clone());
        let rest = self.update_chain(id, |tasks| tasks.split_off(position))?;
        self.continue_chain(id.job, &previous, &rest)
    }

    /// Makes a task eligible again that its node has given back. `None` if it was not prefetched.
    pub(in crate::apply) fn take_back(&mut self, node: NodeId, given: AttemptRef) -> Option<()> {
        let id = given.attempt.task;
        let cancel = match self.state.find_prefetched(node, given) {
            Some((task, position)) => {
                self.update_chain(task.id, |tasks| tasks.remove(position))?
                    .cancel
            }
            None => self.remove_from_front(given)?.cancel,
        };
        let job = self.state.job(id.job)?;
        let is_cancelled = cancel.is_some() || job.cancel.is_some();
        let tasks = job.spec.array.as_ref()?.indices.subset([id.index]);
        self.update_array(id.job, |array| {
            array.prefetched.remove(id.index);
            array.eligible.extend(&tasks);
            // Otherwise it could be put behind the same long task again.
            array.short_tasks = 0;
        });
        if is_cancelled {
            self.finish_pending_tasks(id.job, Some(&tasks), Outcome::Cancelled, String::new());
        }
        Some(())
    }

    /// Undoes the placement of a task that has reached the front of its chain, and has not started.
    fn remove_from_front(&mut self, given: AttemptRef) -> Option<Task> {
        let (job, task) = self.state.task(given.attempt.task)?;
        let task = task.clone();
        let attempt = task
            .attempt()
            .filter(|attempt| attempt.started().is_none())?;
        attempt
            .chain
            .as_ref()
            .filter(|chain| chain.first != given)?;
        let (association, resources) = (
            (job.owner.clone(), job.spec.project.clone()),
            job.spec.resources,
        );
        self.update_allocated(association, |sum| sum.minus(&resources));
        self.mark_dirty(RecordKey::Task(task.id));
        self.state.remove_task(task.id);
        self.continue_chain(task.id.job, attempt, task.prefetched());
        Some(task)
    }

    /// Updates [`crate::jobs::array::Array::short_tasks`].
    pub(in crate::apply) fn count_short_task(&mut self, job: JobId, result: &AttemptResult) {
        let Some(array) = self.state.job(job).and_then(|job| job.array.as_ref()) else {
            return;
        };
        let has_exited = matches!(result.outcome, Outcome::Succeeded | Outcome::Failed);
        let count = if has_exited && result.elapsed() <= SHORT_TASK {
            SHORT_TASKS_MIN.min(array.short_tasks + 1)
        } else {
            0
        };
        if count != array.short_tasks && self.state.has(since::PREFETCHING) {
            self.update_array(job, |array| array.short_tasks = count);
        }
    }
}
