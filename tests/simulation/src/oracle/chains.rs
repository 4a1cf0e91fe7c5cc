//! The reference model of chains. Checked: without a plan, only a task that a plan has prefetched
//! is placed, on that node; it is pending again only after that node has given it back.

use anyhow::{Context, Result, ensure};
use model::jobs::assignment::AttemptEvent;
use model::{AttemptId, Command, EntryMeta, FencingToken, JobId, NodeId, State};

use super::Oracle;

impl Oracle {
    /// Records the tasks that an entry has prefetched, which have no events.
    ///
    /// # Errors
    /// A task is on two nodes.
    pub fn record_chains(&mut self, at: EntryMeta, state: &State, command: &Command) -> Result<()> {
        if !matches!(command, Command::CommitPlan(plan) if !plan.prefetches.is_empty()) {
            return Ok(());
        }
        let token = FencingToken(at.index.0);
        for (job, task) in state.tasks() {
            for next in task
                .prefetched()
                .iter()
                .filter(|next| next.fencing_token == token)
            {
                let node = task.attempt().context("a chain has no attempt")?.node;
                let id = next.attempt_ref(job.id).attempt;
                let may_start = job.held_by.is_none() && !self.job_model(job.id)?.cancelled;
                ensure!(may_start, "{id} is prefetched, but held or cancelled");
                let earlier = self.prefetched.insert(id, (node, token));
                ensure!(earlier.is_none(), "{id} is prefetched twice");
            }
        }
        Ok(())
    }

    pub(super) fn took_turn(&mut self, attempt: AttemptId, node: NodeId) -> Result<()> {
        let place = self.prefetched.get(&attempt).copied();
        let place = place
            .filter(|(own, _)| *own == node)
            .context("it was not prefetched there")?;
        let earlier = self.task_model(attempt)?.active.replace(place);
        ensure!(earlier.is_none(), "the task already has an active attempt");
        Ok(())
    }

    /// Forgets the tasks that a command gives back, of one job or of all.
    pub(super) fn take_back(&mut self, command: &Command, only: Option<JobId>) {
        let Command::UpdateAttempts(status) = command else {
            return;
        };
        for (node, update) in &status.updates {
            let task = update.attempt.task;
            let place = (*node, update.fencing_token);
            if matches!(&update.event, AttemptEvent::Exited(exit) if exit.is_given_back())
                && only.is_none_or(|job| job == task.job)
                && self.prefetched.get(&update.attempt) == Some(&place)
                && let Some(job) = self.jobs.get_mut(&task.job)
                && job
                    .tasks
                    .get(&task.index)
                    .is_none_or(|own| own.active == Some(place) && !own.started)
            {
                self.prefetched.remove(&update.attempt);
                job.tasks.remove(&task.index);
            }
        }
    }
}
