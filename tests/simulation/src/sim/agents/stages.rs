//! The stages around a program. Each may fail, and the agent may crash after each.
//!
//! Checked, from the spec and not from its plan: a program starts only in its turn, after the
//! prolog, with its inputs, and when its gang is ready; a task that has succeeded has copied its
//! outputs, and never over those of a later attempt or before its whole gang has succeeded; an
//! epilog follows each prolog and the exit.
//! A program finds each input once, no file of a lost run, and its checkpoint as its own work.

use std::collections::BTreeSet;
use std::sync::Arc;

use agent_core::barrier::Point;
use agent_core::chain::Turn;
use agent_core::inputs::{InputPart, input_order};
use agent_core::next_action::Action;
use agent_core::outcome::{AttemptOutcome, input_failed};
use agent_core::run_state::{Leftovers, TurnState};
use anyhow::{Context, Result, bail, ensure};
use model::AttemptId;
use model::history::accounting::UsageRecord;
use model::jobs::assignment::{Assignment, AttemptRef, NotStarted};
use model::jobs::attempt::Outcome;

use super::super::World;
use super::AttemptRunner;

/// Milliseconds after which the tasks of a chain that stands are given back.
const STALL_TIMEOUT: u64 = 1_000;

/// What has really happened to an attempt.
#[derive(Clone, Default)]
pub(in crate::sim) struct StagesDone {
    /// False while its directory could have the files of a lost run.
    is_cleared: bool,
    /// The parts that have written to its directory.
    fetched: Vec<InputPart>,
    /// Its prolog has run, and no epilog since.
    is_prepared: bool,
    has_inputs: bool,
    /// Its gang need not wait: it has arrived, or its node was down or too old to call.
    pub(in crate::sim) is_ready: bool,
    lacks_outputs: bool,
    /// A power loss could take what it has written.
    is_unsynced: bool,
}

impl World {
    pub(super) fn run_stage(
        &mut self,
        agent: usize,
        attempt: AttemptId,
        action: &Action,
    ) -> Result<()> {
        let assignment = self.assignment(agent, attempt)?;
        let own = assignment.attempt_ref();
        let fails = self.has_fault(if self.users.has_chains { 2 } else { 80 });
        let is_slow = self.has_fault(700);
        let is_open = self.meet_gang(agent, &assignment, action)?;
        let runs = self.agents[agent].engine.runs(self.now, attempt);
        let truth = &mut self.ground_truth;
        let done = truth.stages.entry(own).or_default();
        let process = self.agents[agent].process.as_mut();
        let run = process
            .and_then(|process| process.runs.get_mut(&attempt))
            .context("no runner")?;
        let stop = run.handle.state.stop;
        let mark = match action {
            Action::WaitForTurn => match run.await_turn(self.now) {
                TurnState::Taken => "a prefetched task had its turn",
                TurnState::Awaited | TurnState::Recalled => return Ok(()),
            },
            Action::MountAhead => {
                ensure!(
                    !self.users.has_hooks,
                    "prolog: {attempt} gets its inputs before it"
                );
                run.state.mounts_ahead = false;
                run.state.stages.inputs = fails;
                "inputs were mounted ahead"
            }
            Action::PrepareStart(_) => {
                ensure!(!self.users.has_hooks, "prolog: {attempt} is prepared first");
                run.state.is_prepared = true;
                "a start was prepared"
            }
            Action::GiveBack => {
                run.state.give_back();
                "a prefetched task was given back"
            }
            Action::Prolog if fails => {
                let result = AttemptOutcome::unstarted(
                    NotStarted::PrologFailed,
                    "prolog failed: exit code 1".into(),
                );
                run.state.on_finalized(result, stop);
                "a prolog failed"
            }
            Action::Prolog => {
                run.state.prolog = false;
                done.is_prepared = true;
                "a prolog ran"
            }
            Action::FetchInputs | Action::CopyOutputs(_) if is_slow => return Ok(()),
            Action::FetchInputs if fails => {
                run.state
                    .on_finalized(input_failed("no such file".into()), stop);
                "an input was missing"
            }
            Action::FetchInputs => return self.fetch_inputs(agent, &assignment),
            Action::WaitForGang | Action::WaitForRanks if !is_open => return Ok(()),
            Action::WaitForGang => {
                run.state.stages.barrier = false;
                "a rank passed the barrier"
            }
            Action::WaitForRanks => {
                run.state.on_exit_barrier(false);
                "a rank waited with its outputs"
            }
            Action::CopyOutputs(_) if fails => {
                run.state.on_outputs(Err("no space left".into()));
                "an output could not be copied"
            }
            Action::CopyOutputs(_) => {
                let attempts = attempt..attempt.task.attempt(u32::MAX);
                let is_last = truth
                    .exit_codes
                    .range(attempts)
                    .all(|(id, _)| *id == attempt);
                ensure!(!runs, "outputs: {attempt} still runs");
                ensure!(is_last, "outputs: {attempt} copies them at the wrong time");
                run.state.on_outputs(Ok(()));
                done.lacks_outputs = false;
                "outputs were copied"
            }
            Action::Epilog(_) => {
                ensure!(!runs, "epilog: {attempt} still runs");
                run.state.epilog = false;
                done.is_prepared = false;
                "an epilog ran"
            }
            Action::SyncFiles(_) => {
                run.state.on_synced(Ok(()));
                done.is_unsynced &= runs;
                "files were synced"
            }
            other => bail!("{other:?} is no stage"),
        };
        self.cover(mark);
        if self.crashes(agent) {
            self.cover("an agent crashed between two stages");
        }
        Ok(())
    }

    pub(super) fn clear_directory(&mut self, agent: usize, attempt: AttemptId) -> Result<()> {
        let own = self.assignment(agent, attempt)?.attempt_ref();
        let runs = self.agents[agent].engine.runs(self.now, attempt);
        ensure!(
            !runs,
            "directory: that of {attempt} is cleared while it runs"
        );
        let done = self.ground_truth.stages.entry(own).or_default();
        done.is_cleared = true;
        done.has_inputs = false;
        if !std::mem::take(&mut done.fetched).is_empty() {
            self.cover("the inputs of an earlier try were removed");
        }
        let run = self.run(agent, attempt).context("no runner")?;
        run.state.leftovers = Leftovers::None;
        Ok(())
    }

    /// The agent may crash after each part.
    fn fetch_inputs(&mut self, agent: usize, assignment: &Assignment) -> Result<()> {
        let own = assignment.attempt_ref();
        for part in input_order(&assignment.spec) {
            let done = self.ground_truth.stages.entry(own).or_default();
            done.fetched.push(part);
            let is_rare = part < InputPart::NamedInputs;
            if self.has_fault(if is_rare { 300 } else { 30 }) {
                self.cover(match part {
                    InputPart::Uploads => "an agent crashed after it had unpacked uploads",
                    InputPart::Results => "an agent crashed after it had fetched results",
                    InputPart::RecordGiven => "an agent crashed after it had recorded inputs",
                    InputPart::NamedInputs => "an agent crashed after it had fetched named inputs",
                    InputPart::Checkpoint => "an agent crashed after it had restored a checkpoint",
                });
                self.crash_agent(agent);
                return Ok(());
            }
        }
        self.ground_truth.stages.entry(own).or_default().has_inputs = true;
        let run = self.run(agent, own.attempt).context("no runner")?;
        run.state.stages.inputs = false;
        self.cover("inputs were fetched");
        Ok(())
    }

    /// True if the action waits at a barrier that is open.
    fn meet_gang(&mut self, agent: usize, own: &Assignment, action: &Action) -> Result<bool> {
        let points: &[Point] = match action {
            Action::WaitForGang => &[Point::Start],
            Action::WaitForRanks => &[Point::Exit, Point::Delivery],
            Action::CopyOutputs(Outcome::Succeeded) => {
                self.check_ranks_before_outputs(own)?;
                return Ok(false);
            }
            _ => return Ok(false),
        };
        let passes = |point: &Point| self.call_barrier(agent, own.attempt_ref(), *point);
        Ok(points.iter().all(passes))
    }

    /// Calls every head that the agent reaches. A response may be lost.
    fn call_barrier(&mut self, agent: usize, own: AttemptRef, point: Point) -> bool {
        self.ground_truth.stages.entry(own).or_default().is_ready = true;
        let (caller, mut is_open) = (&self.agents[agent], false);
        for (index, head) in self.heads.iter().enumerate() {
            if head.up
                && caller.up_blocked_until[index] <= self.now
                && let Some((job, _)) = head.state.placed_attempt(own)
            {
                let response = *head.barriers.arrive(&head.state, job, own, point).borrow();
                is_open |= response && caller.down_blocked_until[index] <= self.now;
            }
        }
        is_open
    }

    fn check_ranks_before_outputs(&mut self, assignment: &Assignment) -> Result<()> {
        let spec = &assignment.spec;
        if spec.version < 5 || spec.placement().first_node_only {
            return Ok(());
        }
        let own = assignment.attempt;
        for rank in 0..spec.placement().nodes.unwrap_or(0) {
            let other = own.task.job.task_at(rank).attempt(own.number);
            let mut agents = self.agents.iter_mut();
            let runs = agents.any(|agent| agent.engine.runs(self.now, other));
            ensure!(
                !runs && self.ground_truth.exit_codes.get(&other) == Some(&0),
                "outputs: {own} copies them although rank {rank} has not succeeded"
            );
        }
        Ok(())
    }

    pub(super) fn check_stages_before_start(
        &mut self,
        agent: usize,
        attempt: AttemptId,
    ) -> Result<()> {
        let assignment = self.assignment(agent, attempt)?;
        let own = assignment.attempt_ref();
        self.check_producers(&assignment)?;
        self.check_handover(&assignment)?;
        let chain_of = |task: &Assignment| task.chain().unwrap_or(task.attempt_ref());
        for other in self.agents[agent].engine.all_running(self.now) {
            let shares = chain_of(&*self.assignment(agent, other)?) == chain_of(&assignment);
            ensure!(
                other == attempt || !shares,
                "turn: {attempt} starts beside {other}"
            );
        }
        let stages = &mut self.ground_truth.stages;
        for rank in 0..assignment.spec.placement().nodes.unwrap_or(0) {
            let other = AttemptRef {
                attempt: attempt.task.job.task_at(rank).attempt(attempt.number),
                ..own
            };
            let is_ready = other == own || stages.entry(other).or_default().is_ready;
            ensure!(is_ready, "barrier: {attempt} starts without rank {rank}");
        }
        let done = stages.entry(own).or_default();
        ensure!(
            done.is_prepared || !self.users.has_hooks,
            "prolog: {attempt} starts without it"
        );
        ensure!(
            done.is_cleared,
            "directory: {attempt} may start among the files of a lost run"
        );
        let fetched = &done.fetched;
        let mut since_checkpoint = fetched
            .iter()
            .skip_while(|part| **part != InputPart::Checkpoint);
        ensure!(
            since_checkpoint.nth(1).is_none(),
            "directory: the checkpoint of {attempt} counts as an input: {fetched:?}"
        );
        ensure!(
            BTreeSet::from_iter(fetched).len() == fetched.len(),
            "directory: {attempt} has inputs of an earlier try: {fetched:?}"
        );
        done.is_unsynced = true;
        if let Some(staging) = &assignment.spec.staging {
            ensure!(done.has_inputs, "inputs: {attempt} starts without them");
            done.lacks_outputs = !staging.outputs.is_empty();
        }
        Ok(())
    }

    pub(super) fn check_epilog(&mut self, agent: usize, attempt: AttemptId) -> Result<()> {
        let own = self.assignment(agent, attempt)?.attempt_ref();
        let done = self.ground_truth.stages.entry(own).or_default();
        ensure!(!done.is_prepared, "epilog: {attempt} ends without it");
        Ok(())
    }

    pub(in crate::sim) fn check_outputs(&mut self, record: &UsageRecord) -> Result<()> {
        let attempt = record.attempt;
        let own = AttemptRef {
            attempt,
            fencing_token: record.result.fencing_token,
        };
        let done = self.ground_truth.stages.entry(own).or_default();
        ensure!(
            record.result.outcome != Outcome::Succeeded || !done.lacks_outputs,
            "outputs: {attempt} has succeeded without them"
        );
        ensure!(
            record.result.outcome != Outcome::Succeeded || !done.is_unsynced,
            "sync: {attempt} has succeeded before it"
        );
        Ok(())
    }

    /// A consumer starts with its inputs, after its producers and their earlier repairs, whose
    /// directories stay meanwhile.
    fn check_producers(&mut self, assignment: &Assignment) -> Result<()> {
        let own = assignment.attempt.task.job;
        for producer in assignment.spec.attachments().lineage().producers() {
            let state = self.log.state();
            let is_source = |job: &&model::jobs::Job| {
                job.id == producer
                    || job.id < own && job.spec.attachments().lineage().repairs == Some(producer)
            };
            let unfinished = state.jobs().find(is_source).map(|job| job.id);
            ensure!(
                unfinished.is_none(),
                "results: {own} starts before {unfinished:?} has ended"
            );
            ensure!(
                state.job(own).is_none() || state.needed_results().contains(&producer),
                "results: those of {producer} may be removed before {own} has ended"
            );
            let done = self.ground_truth.stages.get(&assignment.attempt_ref());
            ensure!(
                done.is_some_and(|done| done.has_inputs),
                "results: {own} starts without them"
            );
            self.cover("a job started with the results of another");
        }
        Ok(())
    }

    pub(super) fn assignment(
        &mut self,
        agent: usize,
        attempt: AttemptId,
    ) -> Result<Arc<Assignment>> {
        let run = self
            .run(agent, attempt)
            .with_context(|| format!("{attempt} has no runner"))?;
        Ok(run.handle.assignment.clone())
    }
}

impl AttemptRunner {
    fn await_turn(&mut self, now: u64) -> TurnState {
        let turn = self
            .handle
            .turn
            .as_ref()
            .map_or(Turn::Now, |turn| *turn.borrow());
        self.turn.take_if(|(before, _)| *before != turn);
        let (_, since) = *self.turn.get_or_insert((turn, now));
        if let Turn::Next(front) = turn {
            self.state.front = Some(front);
        }
        self.state.turn = match turn {
            Turn::Now => TurnState::Taken,
            Turn::Behind(_) | Turn::Next(_) if now < since + STALL_TIMEOUT => TurnState::Awaited,
            Turn::Behind(_) | Turn::Next(_) | Turn::Recalled => TurnState::Recalled,
        };
        self.state.turn
    }
}
