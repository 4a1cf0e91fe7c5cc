//! Corrects the outcome that a node reports with what only the leader knows.

use alloc::format;
use alloc::string::ToString;

use crate::jobs::Job;
use crate::jobs::assignment::ExitReport;
use crate::jobs::attempt::{Attempt, ExitStatus, Outcome, SURVIVED_OOM_KILL};
use crate::jobs::control::{Stop, StopReason};
use crate::jobs::idle::IdleLevel;
use crate::jobs::spec::JobSpec;
use crate::jobs::task::Task;
use crate::nodes::NodeStatus;
use crate::since;
use crate::state::State;

impl State {
    /// A node knows only that it was requested to stop an attempt, not why. If the program has
    /// ended by itself before, that result counts, except in a gang and after its own requeue.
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
        // A rank that only waits would otherwise have the success of the program.
        let lacks_memory = report.status.oom_killed && job.spec.fails_on_oom_kill();
        if lacks_memory && job.outcome_of_first_task() == Some(Outcome::Succeeded) {
            return set_out_of_memory(report);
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
            report.status = ExitStatus {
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
            && job.spec.staging.as_ref().is_some_and(|it| it.has_outputs())
        {
            if lacks_memory {
                return set_out_of_memory(report);
            }
            (report.outcome, report.status) = (Outcome::Succeeded, Default::default());
            report.message.clear();
        }
        let is_cancelled = job.cancel_of(task).is_some();
        if !is_cancelled && self.has(since::STRICT_CONTROL) && requeue_wins(task, report.outcome) {
            report.outcome = Outcome::Requeued;
            return;
        }
        let is_stopped = matches!(
            report.outcome,
            Outcome::Cancelled | Outcome::Requeued | Outcome::Preempted
        );
        if is_stopped {
            match stop.filter(|_| !is_cancelled) {
                Some(stop) => set_stopped(report, stop),
                None => {
                    // Its node has described the earlier stop as a requeue.
                    if stop.is_some() && self.has(since::STRICT_CONTROL) {
                        report.message = "cancelled".into();
                    }
                    report.outcome = Outcome::Cancelled;
                }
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
            && self.has(since::GANG_REQUEUES)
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

/// Only the program's own end precedes a requeue, and only one that it has not asked for itself.
fn requeue_wins(task: &Task, outcome: Outcome) -> bool {
    let is_own = task.attempt().and_then(Attempt::own_requeue) == Some(&Ok(()));
    let stop = task.attempt().and_then(Attempt::stop);
    let is_requested = stop.is_some_and(|stop| matches!(stop.reason, StopReason::Requeue(_)));
    let has_ended_by_itself = matches!(
        outcome,
        Outcome::Succeeded | Outcome::Failed | Outcome::OutputFailed
    );
    is_own || is_requested && !has_ended_by_itself
}

/// Adds what has happened to the attempt to the message of its node.
pub(super) fn explain(spec: &JobSpec, attempt: &Attempt, report: &mut ExitReport) {
    if let Some(Err(reason)) = attempt.own_requeue() {
        report.message = format!("not requeued: {reason}");
    } else if attempt.enforced_time_limit(spec) != attempt.time_limit(spec) {
        report.message = "stopped: time limit reached before its node had the new one".into();
    } else if let Some(growth) = attempt.growth()
        && growth.granted > growth.first
        && report.outcome == Outcome::Succeeded
        && report.message.is_empty()
    {
        report.message = format!("its memory has grown in place from {}", growth.first);
    }
}

fn set_out_of_memory(report: &mut ExitReport) {
    report.outcome = Outcome::OutOfMemory;
    report.status = ExitStatus::OUT_OF_MEMORY;
    report.message = SURVIVED_OOM_KILL.into();
}

fn set_stopped(report: &mut ExitReport, stop: &Stop) {
    report.outcome = stop.reason.outcome();
    if !matches!(stop.reason, StopReason::Requeue(_)) {
        report.message = stop.reason.to_string();
    }
}
