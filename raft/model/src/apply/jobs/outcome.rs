//! Corrects the outcome that a node reports with what only the leader knows.

use alloc::format;
use alloc::string::ToString;

use crate::jobs::Job;
use crate::jobs::assignment::ExitReport;
use crate::jobs::attempt::{Attempt, Outcome};
use crate::jobs::control::{Stop, StopReason};
use crate::jobs::idle::IdleLevel;
use crate::jobs::task::Task;
use crate::nodes::NodeStatus;
use crate::state::State;

impl State {
    /// A node knows only that it was requested to stop an attempt, not why. If the program has
    /// ended by itself before, that result counts, except in a gang.
    pub(in crate::apply) fn correct_outcome(
        &self,
        job: &Job,
        task: &Task,
        report: &mut ExitReport,
    ) {
        let stop = task.attempt().and_then(Attempt::stop);
        // The other ranks were stopped, so the program's own result says nothing.
        if let Some(stop) = stop.filter(|stop| stop.reason == StopReason::NodeDown)
            && report.outcome != Outcome::NodeFailed
        {
            set_stopped(report, stop);
        }
        if let Some(first) = job.outcome_of_first_task()
            && (first == Outcome::Succeeded || report.outcome != Outcome::NodeFailed)
        {
            let has_succeeded = first == Outcome::Succeeded;
            let oom_killed = report.status.oom_killed;
            report.outcome = if has_succeeded {
                first
            } else if first == Outcome::Failed && oom_killed {
                Outcome::OutOfMemory
            } else {
                Outcome::Cancelled
            };
            report.status = crate::jobs::attempt::ExitStatus {
                code: has_succeeded.then_some(0),
                signal: None,
                oom_killed,
            };
            report.message.clear();
            return;
        }
        // The first task has the same limit, but may still copy its outputs.
        if report.outcome == Outcome::TimedOut
            && job.spec.only_waits(task.id.index)
            && job.spec.retry.is_none()
            && job
                .spec
                .staging
                .as_ref()
                .is_some_and(|it| !it.outputs.is_empty())
        {
            (report.outcome, report.status) = (Outcome::Succeeded, Default::default());
            report.message.clear();
        }
        let is_cancelled = job.cancel_of(task).is_some();
        let is_stopped = matches!(
            report.outcome,
            Outcome::Cancelled | Outcome::Requeued | Outcome::Preempted
        );
        if is_stopped {
            match stop.filter(|_| !is_cancelled) {
                Some(stop) => set_stopped(report, stop),
                None => report.outcome = Outcome::Cancelled,
            }
            let level = task.attempt().map(|attempt| attempt.idle().level);
            let cancel = job.cancel_of(task).filter(|cancel| cancel.by.is_none());
            if let (Some(IdleLevel::TimedOut), Some(cancel)) = (level, cancel) {
                report.message.clone_from(&cancel.reason);
            }
        } else if report.outcome == Outcome::Failed && job.is_gang() && !is_cancelled {
            self.blame_peers(job, stop, report);
        } else if let Some(stop) = stop.filter(|stop| stop.reason.outcome() == Outcome::Requeued)
            && job.is_gang()
            && !is_cancelled
            && self.meta().version >= 2
        {
            // A gang with a finished task could not start again.
            set_stopped(report, stop);
        }
    }

    /// The tasks of a gang fail when one of them is stopped or its node fails, and may report that
    /// first.
    fn blame_peers(&self, job: &Job, stop: Option<&Stop>, report: &mut ExitReport) {
        let attempts = || job.tasks.values().filter_map(Task::attempt);
        if let Some(stop) = stop.or_else(|| attempts().find_map(Attempt::stop)) {
            return set_stopped(report, stop);
        }
        let mut nodes = attempts().filter_map(|attempt| self.node(attempt.node));
        let silent = nodes.find(|node| node.status == NodeStatus::Suspect);
        if let Some(node) = silent.filter(|_| job.spec.requeue) {
            report.outcome = Outcome::NodeFailed;
            report.message = format!("failed while node {} did not respond", node.name);
        }
    }
}

fn set_stopped(report: &mut ExitReport, stop: &Stop) {
    report.outcome = stop.reason.outcome();
    if !matches!(stop.reason, StopReason::Requeue(_)) {
        report.message = stop.reason.to_string();
    }
}
