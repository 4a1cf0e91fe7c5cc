//! Invariants about what really happened: the containers, not their reported states.
//!
//! * durability: an acknowledged submission is in the log, and its job finishes.
//! * idempotency: one idempotency key makes one job.
//! * at-most-once: an attempt starts at most once, and only after its placement is committed. A
//!   task without requeues and retries starts once. Attempts of a task never overlap on one
//!   node, and on two nodes only if an agent or its engine could not enforce the lease.
//! * oracle: late and duplicate messages change nothing. The allocated resources are those of the
//!   running attempts, and fit. [`crate::invariants`] and [`crate::oracle`] check every entry.
//! * exit: an exit is recorded only once the program has exited, with its exit code.
//! * end: a job that has ended runs nowhere, unless it has a lease that an agent could not enforce.
//! * suspension: an attempt that is suspended in the log is frozen, unless it is being stopped.
//! * request: no accepted request is lost: see `crate::request_oracle`.
//! * stages, checkpoints, blobs, schedule: see the modules of these names.
//! * determinism: all heads have the same state.
//! * liveness: once faults have stopped, every job finishes.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, ensure};
use model::history::accounting::UsageRecord;
use model::jobs::FinishedJob;
use model::jobs::assignment::AttemptRef;
use model::jobs::attempt::Outcome;
use model::jobs::control::StopReason;
use model::{AttemptId, ChangeSet, Command, Event, FencingToken, JobId, NodeId, TaskId};
use transport::message::WorkerCommand;

use super::World;
use super::agents::{SavedCheckpoints, StagesDone};

/// What really happened.
#[derive(Default)]
pub(super) struct GroundTruth {
    /// Committed placements.
    placements: BTreeSet<(AttemptId, NodeId, FencingToken)>,
    /// What has happened to each attempt.
    pub(super) stages: BTreeMap<AttemptRef, StagesDone>,
    /// What each has saved.
    pub(super) checkpoints: SavedCheckpoints,
    /// The revisions of the schedule that have had a run.
    pub(super) runs: BTreeSet<model::LogIndex>,
    /// Exit code of every program that started.
    pub(super) exit_codes: BTreeMap<AttemptId, i32>,
    /// Whether a job may run more than once.
    requeue: BTreeMap<JobId, bool>,
    /// The gangs whose program runs only on their first node.
    one_program: BTreeSet<JobId>,
}

impl World {
    /// Checks that an assignment is committed before it is sent.
    pub(super) fn check_committed(&self, node: NodeId, command: &WorkerCommand) -> Result<()> {
        let WorkerCommand::Assign(assignments) = command else {
            return Ok(());
        };
        for sent in assignments {
            let placement = (sent.attempt, node, sent.fencing_token);
            ensure!(
                self.ground_truth.placements.contains(&placement),
                "at-most-once: {} with token {} is sent to node {node} before it is committed",
                sent.attempt,
                sent.fencing_token
            );
        }
        Ok(())
    }

    /// Checks the start of a program.
    pub(super) fn on_start(&mut self, agent: usize, attempt: AttemptId, code: i32) -> Result<()> {
        self.trace_event(|| format!("  {attempt} starts on agent {agent}"));
        let earlier = self.ground_truth.exit_codes.insert(attempt, code);
        ensure!(
            earlier.is_none(),
            "at-most-once: attempt {attempt} starts a second time"
        );
        let id = |number| TaskId::attempt(attempt.task, number);
        let others = self.ground_truth.exit_codes.range(id(0)..id(u32::MAX));
        let others: Vec<AttemptId> = others.map(|(other, _)| *other).collect();
        let requeue = self.ground_truth.requeue.get(&attempt.task.job).copied();
        ensure!(
            others.len() == 1 || requeue == Some(true),
            "at-most-once: {attempt} starts, but its job must not run twice"
        );
        for other in 0..self.agents.len() {
            let running = self.agents[other].engine.all_running(self.now);
            let duplicate = |one: &AttemptId| one.task == attempt.task && *one != attempt;
            let Some(duplicate) = running.into_iter().find(duplicate) else {
                continue;
            };
            ensure!(
                other != agent,
                "at-most-once: {attempt} starts on agent {agent}, which still runs {duplicate}"
            );
            ensure!(
                !self.agents[other].could_enforce_lease(self.now),
                "at-most-once: {attempt} starts on agent {agent} while {duplicate} runs on {other}"
            );
            self.cover("two attempts ran because an agent could not keep its lease");
        }
        if attempt.number > 1 {
            self.cover("a task was retried");
        }
        Ok(())
    }

    pub(super) fn on_entry(&mut self, command: &Command, changes: &ChangeSet) -> Result<()> {
        match command {
            Command::CommitPlan(_) | Command::UpdateNodeStatus(_) => self.record_placements(),
            Command::AdvanceSchedule(advance) => self.check_run(advance, changes)?,
            _ => {}
        }
        for event in &changes.events {
            if let Event::AttemptFinished {
                outcome: Outcome::Failed,
                requeued: true,
                ..
            } = event
            {
                self.cover("an exit code was retried");
            }
        }
        for job in &changes.finished_jobs {
            self.check_runs_nowhere(job)?;
            match (job.outcome, &job.array, &job.spec.dependency) {
                (Outcome::DependencyFailed, ..) => self.cover("a dependency failed"),
                (Outcome::Failed, Some(_), Some(_)) => self.cover("an array ran after its parents"),
                _ => {}
            }
        }
        if let Command::SubmitJobs(submit) = command {
            let first = self.log.state().meta().next_job - submit.specs.len() as u64;
            for (id, spec) in (first..).zip(&submit.specs) {
                self.ground_truth.requeue.entry(JobId(id)).or_insert(
                    spec.requeue
                        || spec.retry.is_some()
                        || spec.auto_memory().is_some_and(|auto| !auto.no_rerun),
                );
            }
        }
        for event in &changes.events {
            if let Event::AttemptPlaced { attempt, .. } = event
                && let Some(job) = self.log.state().job(attempt.task.job)
                && job.spec.placement().first_node_only
            {
                self.ground_truth.one_program.insert(job.id);
            }
        }
        if let Command::UpdateNodeStatus(_) = command {
            self.cover_gangs_on_down_nodes();
        }
        if let Command::ControlJobs(control) = command {
            let is_requeue = control.action == model::command::ControlAction::Requeue;
            let jobs = control.jobs.iter().filter(|_| is_requeue);
            self.ground_truth
                .requeue
                .extend(jobs.map(|job| (*job, true)));
        }
        if let (Command::CommitPlan(_), [Event::AttemptResumed { .. }, ..]) =
            (command, &*changes.events)
        {
            self.cover("an attempt was resumed when its CPUs became free");
        }
        for record in &changes.usage_records {
            let job = self.log.state().job(record.attempt.task.job);
            if job.is_some_and(|job| job.spec.resources.memory < record.requested.memory) {
                self.cover("a task ran with more memory");
            }
            self.check_outputs(record)?;
            self.accept_checkpoint(command, record);
            self.cover_scheduling(command, record);
            self.attempt_finished(command, record)
                .with_context(|| format!("{:?}", record.result))?;
        }
        Ok(())
    }

    fn record_placements(&mut self) {
        let (state, truth) = (self.log.state(), &mut self.ground_truth);
        for (job, task) in state.tasks() {
            let Some((attempt, placed)) = task.attempt_id().zip(task.attempt()) else {
                continue;
            };
            let own = AttemptRef {
                attempt,
                fencing_token: placed.fencing_token,
            };
            let chain = task
                .prefetched()
                .iter()
                .map(|next| next.attempt_ref(job.id));
            truth.placements.extend(
                chain
                    .chain([own])
                    .map(|next| (next.attempt, placed.node, next.fencing_token)),
            );
            if state.is_down(placed.node) || state.meta().version < 2 {
                truth.stages.entry(own).or_default().is_ready = true;
            }
        }
    }

    fn check_runs_nowhere(&mut self, job: &FinishedJob) -> Result<()> {
        for agent in &mut self.agents {
            let running = agent.engine.all_running(self.now);
            let is_excused = job.spec.requeue && !agent.could_enforce_lease(self.now);
            if let Some(attempt) = running.iter().find(|attempt| attempt.task.job == job.id) {
                ensure!(
                    is_excused,
                    "end: job {} has ended, but {attempt} still runs",
                    job.id
                );
            }
        }
        Ok(())
    }

    fn cover_gangs_on_down_nodes(&mut self) {
        let (state, mut marks) = (self.log.state(), Vec::new());
        for agent in self
            .agents
            .iter_mut()
            .filter(|agent| state.is_down(agent.node))
        {
            let ranks = state
                .tasks_on(agent.node)
                .filter(|(job, _)| job.spec.placement().first_node_only);
            for (_, task) in ranks {
                if task
                    .attempt_id()
                    .is_some_and(|id| agent.engine.runs(self.now, id))
                {
                    marks.push("a gang with one program ran on a node that was down");
                }
                let stop = task.attempt().and_then(|attempt| attempt.stop());
                if stop.is_some_and(|stop| stop.reason == StopReason::NodeDown) {
                    marks.push("a gang was stopped because its node was down");
                }
            }
        }
        marks.into_iter().for_each(|mark| self.cover(mark));
    }

    fn cover_scheduling(&mut self, command: &Command, record: &UsageRecord) {
        let (state, result) = (self.log.state(), &record.result);
        let job = state.job(record.attempt.task.job);
        let is_restarting = job.is_some_and(|job| job.spec.width() > 1 && job.pending_count() > 0);
        let is_exclusive = job.is_some_and(|job| job.spec.placement().exclusive);
        let is_lost = matches!(command, Command::UpdateNodeStatus(_));
        let is_preempted = result.outcome == Outcome::Preempted;
        let is_drained = result.message == StopReason::DrainDeadline.to_string();
        let marks = [
            (is_preempted && !is_drained, "an attempt was preempted"),
            (is_drained, "a drain reached its deadline"),
            (is_restarting && is_preempted, "a gang was preempted"),
            (is_restarting && is_lost, "a gang lost a node"),
            (is_exclusive && is_lost, "an exclusive job lost its node"),
            (is_preempted && is_lost, "a node failed during a preemption"),
        ];
        for (_, mark) in marks.into_iter().filter(|(applies, _)| *applies) {
            self.cover(mark);
        }
    }

    /// Checks that an attempt that ended in the log has really ended.
    fn attempt_finished(&mut self, command: &Command, record: &UsageRecord) -> Result<()> {
        let (attempt, now) = (record.attempt, self.now);
        let agent = self
            .agents
            .iter_mut()
            .find(|agent| agent.node == record.result.node);
        let agent = agent.context("the node has no agent")?;
        let runs = agent.engine.runs(now, attempt);
        if !matches!(command, Command::UpdateAttempts(_)) {
            ensure!(
                !runs || !agent.could_enforce_lease(now),
                "at-most-once: {attempt} is marked lost while its agent may run it"
            );
            self.cover("an attempt was lost with its node");
            return Ok(());
        }
        ensure!(
            !runs,
            "exit: {attempt} is finished in the log, but still runs"
        );
        let code = self.ground_truth.exit_codes.get(&attempt).copied();
        ensure!(
            record.result.outcome != Outcome::NotStarted || code.is_none(),
            "exit: {attempt} is reported as not started, but it started"
        );
        let exited_itself = match record.result.outcome {
            Outcome::Succeeded | Outcome::Failed => true,
            Outcome::Cancelled
            | Outcome::TimedOut
            | Outcome::OutOfMemory
            | Outcome::ImagePullFailed
            | Outcome::StartFailed
            | Outcome::SystemError
            | Outcome::NodeFailed
            | Outcome::NotStarted
            | Outcome::QuotaExceeded
            | Outcome::DependencyFailed
            | Outcome::InputFailed
            | Outcome::OutputFailed
            | Outcome::Requeued
            | Outcome::Preempted
            | Outcome::OutputLimitExceeded
            | Outcome::DiskLimitExceeded => false,
        };
        // The other ranks take the result of the program.
        let only_waits =
            attempt.task.index > 0 && self.ground_truth.one_program.contains(&attempt.task.job);
        ensure!(
            !exited_itself || only_waits || code == record.result.exit.code,
            "exit: {attempt} was recorded with another exit code than {code:?}"
        );
        Ok(())
    }
}
