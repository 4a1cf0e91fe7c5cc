//! A reference model of retries, built from commands, events and accounting records alone.
//!
//! Checked: a task is requeued only for a cause that its job names and no more often than it says;
//! such a failure is retried unless a cancellation or the memory prevents it; memory grows only
//! after it ran out, and within the limits of the job; a node drains itself only after failures of
//! two users, and never as the last one. A preempted task is requeued exactly if its job allows it.
//! The first task of a gang that ends decides for all.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use model::history::accounting::UsageRecord;
use model::jobs::attempt::{Attempt, AttemptResult, Outcome};
use model::jobs::control::StopReason;
use model::jobs::retry::{Cause, MemoryGrowth, Retry};
use model::jobs::spec::JobSpec;
use model::users::UserName;
use model::{Bytes, ChangeSet, Command, Event, JobId, Millis, NodeId, State, TaskId, limits};

use crate::rng::Rng;

/// The model.
#[derive(Clone, Default)]
pub(crate) struct RetryOracle {
    specs: BTreeMap<JobId, JobSpec>,
    cancelled: BTreeSet<JobId>,
    tasks: BTreeMap<TaskId, TaskModel>,
    /// For each attempt number of a gang, whether the first task that ended was requeued.
    gangs: BTreeMap<(JobId, u32), bool>,
    /// Users who had a system error on each node.
    affected: BTreeMap<NodeId, BTreeSet<UserName>>,
}

#[derive(Clone, Default)]
struct TaskModel {
    retries: u32,
    requeues: u32,
    preemptions: u32,
    memory_reruns: usize,
    /// Memory and outcome of the last attempt.
    last: Option<(Bytes, Outcome)>,
}

/// Gives a third of all specs random retries.
pub(crate) fn with_random_retry(rng: &mut Rng, mut spec: JobSpec) -> JobSpec {
    let choices = ["2", "1:node", "2:exit=1,timeout", "3:oom", "1:image,exit=7"];
    let retry = rng.choose(choices).parse::<Retry>().ok();
    if let Some(mut retry) = retry.filter(|_| rng.chance(33)) {
        let growth = MemoryGrowth {
            percent: rng.choose([150, 400]),
            max: rng.choose([None, Some(Bytes::mebi(4_096))]),
        };
        retry.delay = Millis(1_000);
        retry.memory = (retry.causes.contains(&Cause::Oom) && rng.chance(70)).then_some(growth);
        spec.requeue |= retry.causes.contains(&Cause::Node);
        spec.retry = Some(Box::new(retry));
    }
    spec
}

impl RetryOracle {
    /// Applies the events of one entry.
    pub(crate) fn observe(
        &mut self,
        state: &State,
        command: &Command,
        changes: &ChangeSet,
    ) -> Result<()> {
        for event in &changes.events {
            match (event, command) {
                (_, Command::Audited(audited)) => {
                    return self.observe(state, &audited.command, changes);
                }
                (Event::JobsSubmitted { first, .. }, Command::SubmitJobs(submit)) => {
                    let specs = submit.specs.iter().cloned();
                    self.specs.extend((first.0..).map(JobId).zip(specs));
                }
                (Event::CancelRequested { job, .. }, _) => {
                    self.cancelled.insert(*job);
                }
                (
                    Event::AttemptFinished {
                        attempt, requeued, ..
                    },
                    _,
                ) => {
                    let mut records = changes.usage_records.iter();
                    let record = records.find(|record| record.attempt == *attempt);
                    self.finished(record.context("no accounting record")?, *requeued)
                        .with_context(|| format!("{event:?}"))?;
                }
                (Event::NodeStatus { node, .. }, _) => {
                    // A gang with one program is cancelled when one of its nodes goes down.
                    let stopped = state.tasks_on(*node).filter(|(_, task)| {
                        let stop = task.attempt().and_then(Attempt::stop);
                        stop.is_some_and(|stop| stop.reason == StopReason::NodeDown)
                    });
                    self.cancelled.extend(stopped.map(|(job, _)| job.id));
                }
                (Event::NodeDrain { node, .. }, Command::UpdateAttempts(_)) => {
                    let users = self.affected.get(node).map_or(0, BTreeSet::len);
                    ensure!(users >= 2, "node {node} is drained because of one user");
                    let is_any_left = state.nodes().any(|node| node.is_schedulable());
                    ensure!(is_any_left, "the last node has drained itself");
                }
                _ => {}
            }
        }
        Ok(())
    }

    fn finished(&mut self, record: &UsageRecord, requeued: bool) -> Result<()> {
        let (id, result) = (record.attempt.task, &record.result);
        let spec = self.specs.get(&id.job).context("the job is unknown")?;
        let is_gang = spec.placement().nodes.is_some();
        let key = if is_gang { id.job.task() } else { id };
        let task = self.tasks.entry(key).or_default();
        if !spec.placement().exclusive {
            check_memory(spec, task.last, record.requested.memory)?;
        }
        task.last = Some((record.requested.memory, result.outcome));
        if matches!(result.outcome, Outcome::SystemError | Outcome::NotStarted) {
            let users = self.affected.entry(result.node).or_default();
            users.insert(record.owner.clone());
        }
        let is_cancelled = self.cancelled.contains(&id.job);
        if is_gang && let Some(first) = self.gangs.get(&(id.job, result.number)) {
            let is_same = requeued == *first || !requeued && is_cancelled;
            ensure!(is_same, "the task does not end like the first of its gang");
            return Ok(());
        }
        (self.gangs).extend(is_gang.then_some(((id.job, result.number), requeued)));
        let causes = causes(result);
        let never_started = result.outcome == Outcome::NotStarted && result.started.is_none();
        let retry = spec.retry.as_ref();
        let retry = retry.filter(|retry| causes.iter().any(|cause| retry.causes.contains(cause)));
        let is_allowed = if result.outcome == Outcome::OutOfMemory
            && spec.auto_memory().is_some_and(|auto| !auto.no_rerun)
        {
            task.memory_reruns += 1;
            task.memory_reruns <= limits::MEMORY_RERUNS_MAX
        } else if let Some(retry) = retry.filter(|_| !never_started) {
            task.retries += 1;
            task.retries <= retry.count
        } else if never_started || spec.requeue && causes == [Cause::Node] {
            task.requeues += 1;
            task.requeues < limits::NODE_FAILURES_MAX
        } else if result.outcome == Outcome::Preempted {
            task.preemptions += 1;
            spec.requeue && task.preemptions < limits::PREEMPTED_ATTEMPTS_MAX
        } else {
            false
        };
        // The other tasks may have started, unless they wait for this one's prolog.
        let is_at_barrier = requeued && result.message.starts_with("prolog failed");
        let is_allowed =
            is_allowed && (!is_gang || !never_started || spec.requeue || is_at_barrier);
        // Requeues on request are checked by `crate::oracle`.
        let requeued = requeued && result.outcome != Outcome::Requeued;
        ensure!(is_allowed || !requeued, "the task must not be requeued");
        // An array cancels itself at its limit of failures.
        let may_cancel = spec.array.iter().any(|array| array.max_failures.is_some());
        let may_end = may_cancel
            || is_cancelled
            // The failure of another task can count too, while the gang is being requeued.
            || is_gang && result.number > 1
            || result.message.starts_with("not retried: more memory");
        ensure!(
            requeued || !is_allowed || may_end,
            "the task must be requeued"
        );
        Ok(())
    }
}

fn causes(result: &AttemptResult) -> Vec<Cause> {
    let code = result.exit.signal.map(|signal| 128 + i32::from(signal));
    let code = code.or(result.exit.code).unwrap_or(0);
    match result.outcome {
        Outcome::SystemError | Outcome::NodeFailed | Outcome::NotStarted => vec![Cause::Node],
        Outcome::ImagePullFailed => vec![Cause::Image],
        Outcome::InputFailed => vec![Cause::Input],
        Outcome::OutOfMemory => vec![Cause::Oom],
        Outcome::TimedOut => vec![Cause::Timeout],
        Outcome::Failed => vec![Cause::Exit, Cause::ExitCode(code.try_into().unwrap_or(0))],
        _ => Vec::new(),
    }
}

/// Checks the memory of an attempt against the attempt before it.
fn check_memory(spec: &JobSpec, last: Option<(Bytes, Outcome)>, memory: Bytes) -> Result<()> {
    let growth = spec.retry.as_ref().and_then(|retry| retry.memory);
    let is_right = match (last, growth) {
        _ if spec.auto_memory().is_some() => {
            spec.auto_memory().is_some_and(|auto| memory <= auto.max)
                && last.is_none_or(|(before, outcome)| {
                    outcome != Outcome::OutOfMemory || before < memory
                })
        }
        (None, _) => memory == spec.resources.memory,
        (Some((before, Outcome::OutOfMemory)), Some(growth)) => {
            let most = before.0 * u64::from(growth.percent) / 100 + (1 << 20);
            before < memory && memory.0 < most && growth.max.is_none_or(|max| memory <= max)
        }
        (Some((before, _)), _) => memory == before,
    };
    ensure!(is_right, "the attempt has {memory} after {last:?}");
    Ok(())
}
