//! Checks that no accepted request is lost, from cluster version 3 on.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Result, ensure};
use model::command::{
    CancelJobs, CancelResult, ControlAction, ControlJobs, UpdateJobs, UpdateResult,
};
use model::jobs::Job;
use model::jobs::attempt::{Attempt, Outcome};
use model::jobs::control::StopReason;
use model::jobs::index_set::IndexSet;
use model::jobs::signal::Signal;
use model::jobs::task::Task;
use model::{AttemptId, ChangeSet, Command, Event, JobId, Reply, State};

/// The requests whose effect is still due.
#[derive(Clone, Default)]
pub(crate) struct RequestOracle {
    /// With whether the job itself has asked.
    requeues: BTreeMap<AttemptId, bool>,
    held: BTreeSet<JobId>,
}

/// True if [`RequestOracle::accept`] needs the state before the command.
pub(crate) fn is_request(command: &Command) -> bool {
    matches!(
        unwrapped(command),
        Command::CancelJobs(_) | Command::ControlJobs(_) | Command::UpdateJobs(_)
    )
}

fn unwrapped(command: &Command) -> &Command {
    match command {
        Command::Audited(audited) => &audited.command,
        _ => command,
    }
}

impl RequestOracle {
    /// Checks what a request must change at once, and records the rest.
    pub(crate) fn accept(
        &mut self,
        before: &State,
        command: &Command,
        reply: &Reply,
        after: &State,
    ) -> Result<()> {
        let accepted: Vec<JobId> = match reply {
            _ if before.meta().version < 3 => return Ok(()),
            Reply::Updated(results) => results
                .iter()
                .filter(|(_, result)| *result == UpdateResult::Updated)
                .map(|(id, _)| *id)
                .collect(),
            Reply::Cancelled(results) => results
                .iter()
                .filter(|(_, result)| {
                    matches!(result, CancelResult::Stopping | CancelResult::Cancelled)
                })
                .map(|(id, _)| *id)
                .collect(),
            _ => return Ok(()),
        };
        for (old, new) in accepted
            .into_iter()
            .filter_map(|id| before.job(id).zip(after.job(id)))
        {
            match unwrapped(command) {
                Command::CancelJobs(cancel) => check_cancel(cancel, old, new)?,
                Command::ControlJobs(control) => self.control(control, new, after)?,
                Command::UpdateJobs(update) => self.update(update, old, new)?,
                _ => {}
            }
        }
        Ok(())
    }

    fn control(&mut self, request: &ControlJobs, job: &Job, state: &State) -> Result<()> {
        let mut live = placed(job, request.tasks.as_ref()).filter(|(task, _)| !job.is_ending(task));
        match request.action {
            ControlAction::Suspend => {
                let blocks_rest = job.suspended_by().is_some() && job.pending_count() > 0;
                ensure!(
                    blocks_rest || live.any(|(_, attempt)| stays_suspended(attempt)),
                    "request: a suspension of job {} is lost",
                    job.id
                );
            }
            ControlAction::Resume => {
                let is_overdue = |attempt: &Attempt| {
                    attempt
                        .time_limit(&job.spec)
                        .is_some_and(|limit| attempt.elapsed(state.now()) >= limit)
                };
                let blocks_rest = job.suspended_by().is_some() && request.tasks.is_none();
                ensure!(
                    !blocks_rest
                        && live
                            .all(|(_, attempt)| !stays_suspended(attempt) || is_overdue(attempt)),
                    "request: a resumption of job {} is lost",
                    job.id
                );
            }
            ControlAction::Requeue => {
                let mut count = 0;
                for (task, attempt) in placed(job, request.tasks.as_ref()) {
                    let is_own = request.caller == Some(task.id);
                    let reason = attempt.stop().map(|stop| &stop.reason);
                    let is_preempted = matches!(
                        reason,
                        Some(StopReason::Preemption | StopReason::DrainDeadline)
                    );
                    count += usize::from(reason.is_some() && job.cancel_of(task).is_none());
                    if is_own || !is_preempted {
                        *self
                            .requeues
                            .entry(task.id.attempt(attempt.number))
                            .or_default() |= is_own;
                    }
                }
                ensure!(
                    count > 0 || job.is_gang(),
                    "request: a requeue of job {} stops nothing",
                    job.id
                );
            }
        }
        Ok(())
    }

    fn update(&mut self, request: &UpdateJobs, old: &Job, new: &Job) -> Result<()> {
        let id = new.id;
        if request.hold == Some(true) {
            self.held.insert(id);
        }
        if request.hold == Some(false) {
            let keeps_place =
                self.held.remove(&id) && old.aged_since.0 > 0 && !request.changes_spec();
            ensure!(
                new.held_by.is_none(),
                "request: a release of job {id} is lost"
            );
            ensure!(
                !keeps_place || new.aging_since() == old.aging_since(),
                "request: job {id} has lost its place"
            );
        }
        if request.time_limit.is_some() {
            let goes_on = |(task, attempt): (&Task, &Attempt)| {
                new.cancel_of(task).is_none()
                    && (!attempt.is_timed_out() || attempt.stop().is_some())
            };
            let is_reached = new.pending_count() > 0 || placed(new, None).any(goes_on);
            ensure!(
                is_reached && new.spec.time_limit == request.time_limit,
                "request: a time limit of job {id} is lost"
            );
        }
        Ok(())
    }

    /// Checks the events of any entry against the earlier requests.
    pub(crate) fn observe(
        &mut self,
        state: &State,
        command: &Command,
        changes: &ChangeSet,
    ) -> Result<()> {
        for event in &changes.events {
            match (event, command) {
                (Event::AttemptPlaced { attempt, .. }, Command::CommitPlan(_)) => {
                    ensure!(
                        !self.held.contains(&attempt.task.job),
                        "request: a hold is lost, and {attempt} is placed"
                    );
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
                    let Some(is_own) = self.requeues.remove(attempt) else {
                        continue;
                    };
                    let was_first = matches!(
                        outcome,
                        Outcome::Succeeded | Outcome::Failed | Outcome::OutputFailed
                    );
                    ensure!(
                        *requeued || was_first && !is_own || is_cancelled(state, changes, *attempt),
                        "request: a requeue of {attempt} is lost: {outcome:?}"
                    );
                }
                _ => {}
            }
        }
        Ok(())
    }
}

fn check_cancel(request: &CancelJobs, old: &Job, new: &Job) -> Result<()> {
    for (task, attempt) in placed(new, request.tasks.as_ref()) {
        let id = task.id;
        ensure!(
            new.cancel_of(task).is_some(),
            "request: a cancellation of {id} is lost"
        );
        let signals =
            |attempt: &Attempt| attempt.desired_state(&new.spec).unwrap_or_default().signals;
        let earlier = old
            .tasks
            .get(&id.index)
            .filter(|task| old.is_ending(task))
            .and_then(Task::attempt);
        let is_plain = matches!(request.signal, Signal::Term | Signal::Kill);
        ensure!(
            is_plain || earlier.map(signals) != Some(signals(attempt)),
            "request: a signal for {id} is lost"
        );
    }
    Ok(())
}

fn placed<'a>(
    job: &'a Job,
    only: Option<&'a IndexSet>,
) -> impl Iterator<Item = (&'a Task, &'a Attempt)> {
    job.tasks
        .values()
        .filter(move |task| only.is_none_or(|only| only.contains(task.id.index)))
        .filter_map(|task| Some((task, task.attempt()?)))
}

fn stays_suspended(attempt: &Attempt) -> bool {
    attempt
        .suspension()
        .is_some_and(|suspension| !suspension.resuming)
}

/// A gang that has lost a rank cancels itself.
fn is_cancelled(state: &State, changes: &ChangeSet, attempt: AttemptId) -> bool {
    let id = attempt.task;
    state.job(id.job).is_some_and(|job| job.cancel.is_some())
        || changes.finished_jobs.iter().any(|job| {
            job.id == id.job && (job.cancel.is_some() || job.spec.placement().first_node_only)
        })
        || changes
            .finished_tasks
            .iter()
            .any(|task| task.id == id && task.cancel.is_some())
}
