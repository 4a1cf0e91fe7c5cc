//! Runs the real scheduler and state machine in virtual time, with nodes that never fail and start
//! attempts at once. Start times are estimated with it, and `goctl simulate` compares policies.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use model::Bytes;
use model::jobs::control::ControlEvent;

use model::command::{CommitPlan, UpdateAttempts};
use model::jobs::Job;
use model::jobs::assignment::{AttemptEvent, ExitReport, StatusUpdate};
use model::jobs::attempt::{ExitStatus, Outcome, StartInfo, Usage};
use model::limits::STATUS_UPDATES_MAX;
use model::{
    AttemptId, ChangeSet, Command, EntryMeta, Event, LogIndex, Millis, NodeId, Reply, State,
    TaskId, Timestamp,
};

/// A copy of a state with a clock of its own.
#[derive(Clone)]
pub struct Simulation {
    state: State,
    now: Timestamp,
    index: LogIndex,
    /// When attempts end, and how. Entries of attempts that have ended earlier are ignored.
    ends: BTreeMap<(Timestamp, AttemptId), Outcome>,
    /// See [`Simulation::use_memory`].
    peaks: BTreeMap<AttemptId, Bytes>,
    /// When attempts come to need more than their memory.
    growths: BTreeMap<(Timestamp, AttemptId), Bytes>,
}

impl Simulation {
    /// Starts from a state. Its attempts never end unless [`Simulation::end_at`] says when.
    pub fn new(state: State, now: Timestamp) -> Simulation {
        // Ids of new nodes are log indexes.
        let index = LogIndex(state.nodes().map(|node| node.id.0).fold(1, u64::max));
        Simulation {
            state,
            now,
            index,
            ends: BTreeMap::new(),
            peaks: BTreeMap::new(),
            growths: BTreeMap::new(),
        }
    }

    /// The current state.
    pub fn state(&self) -> &State {
        &self.state
    }

    /// The index of the last command.
    pub fn index(&self) -> LogIndex {
        self.index
    }

    /// The virtual time.
    pub fn now(&self) -> Timestamp {
        self.now
    }

    /// The argument of [`crate::Scheduler::plan`].
    pub fn in_backoff(&self) -> BTreeSet<TaskId> {
        crate::backoff::by_wall_clock(&self.state, self.now)
    }

    /// Applies a command at the virtual time.
    pub fn apply(&mut self, command: Command) -> (Reply, ChangeSet) {
        self.index.0 += 1;
        let (index, time) = (self.index, self.now);
        self.state.apply(EntryMeta { index, time }, command)
    }

    /// Applies a plan, starts its attempts and returns them. `runtime` says how long each would run
    /// without a time limit. Preempted attempts end at the next [`Simulation::advance_to`].
    pub fn commit(
        &mut self,
        plan: CommitPlan,
        mut runtime: impl FnMut(&Job, TaskId) -> Millis,
    ) -> Vec<AttemptId> {
        let preempted: Vec<_> = plan.preemptions.iter().map(|it| it.attempt.task).collect();
        let (_, changes) = self.apply(Command::CommitPlan(plan));
        preempted
            .into_iter()
            .for_each(|task| self.end_if_stopping(task));
        let mut started = Vec::new();
        for event in changes.events {
            if let Event::AttemptPlaced { attempt, .. } = event
                && let Some(job) = self.state.job(attempt.task.job)
            {
                let (wanted, limit) = (runtime(job, attempt.task), job.spec.time_limit);
                let (length, outcome) = match limit.filter(|limit| wanted > *limit) {
                    Some(limit) => (limit, Outcome::TimedOut),
                    None => (wanted, Outcome::Succeeded),
                };
                self.ends.insert((self.now.plus(length), attempt), outcome);
                started.push(attempt);
            }
        }
        let running = AttemptEvent::Running(StartInfo {
            at: self.now,
            ..StartInfo::default()
        });
        self.report(started.iter().map(|id| (*id, running.clone())).collect());
        started
    }

    /// Lets an attempt succeed at this time.
    pub fn end_at(&mut self, attempt: AttemptId, time: Timestamp) {
        self.ends.insert((time, attempt), Outcome::Succeeded);
    }

    /// Lets an attempt reach this peak of memory at this time. If it cannot get that much, it ends.
    pub fn use_memory(&mut self, attempt: AttemptId, peak: Bytes, time: Timestamp) {
        self.peaks.insert(attempt, peak);
        if self.exceeds_memory(attempt, peak) {
            self.growths.insert((time, attempt), peak);
        }
    }

    fn exceeds_memory(&self, attempt: AttemptId, used: Bytes) -> bool {
        self.state
            .task(attempt.task)
            .is_some_and(|(job, task)| used > job.resources_of(Some(task)).memory)
    }

    /// The next time at which an attempt grows or ends, or a timer of the state expires.
    pub fn next_event(&self) -> Option<Timestamp> {
        let timer = self.state.next_timer(self.now);
        self.next_ends()
            .next()
            .into_iter()
            .chain(timer)
            .chain(self.growths.keys().next().map(|(time, _)| *time))
            .min()
    }

    /// The ends of the attempts, in order.
    pub fn next_ends(&self) -> impl ExactSizeIterator<Item = Timestamp> {
        self.ends.keys().map(|(time, _)| *time)
    }

    /// Sets the clock forward, ends the attempts that are due, and returns the changes.
    pub fn advance_to(&mut self, time: Timestamp) -> Vec<ChangeSet> {
        self.now = self.now.max(time);
        while let Some(entry) = self
            .growths
            .first_entry()
            .filter(|next| next.key().0 <= self.now)
        {
            let ((at, attempt), used) = entry.remove_entry();
            self.report(
                [(
                    attempt,
                    AttemptEvent::Control(ControlEvent::MemoryNeeded(used)),
                )]
                .into(),
            );
            if self.exceeds_memory(attempt, used) {
                self.ends.insert((at, attempt), Outcome::OutOfMemory);
            }
        }
        let mut exits = Vec::new();
        while let Some(entry) = self.ends.first_entry().filter(|it| it.key().0 <= self.now) {
            let ((exited_at, attempt), outcome) = entry.remove_entry();
            let report = ExitReport {
                start_info: None,
                exited_at,
                outcome,
                status: ExitStatus::default(),
                usage: Usage {
                    memory_peak: self.peaks.remove(&attempt).unwrap_or_default(),
                    ..Usage::default()
                },
                message: String::new(),
                results: None,
                not_started: None,
            };
            exits.push((attempt, AttemptEvent::Exited(report)));
        }
        let jobs: BTreeSet<_> = exits.iter().map(|(id, _)| id.task.job).collect();
        let changes = self.report(exits);
        // The end of one task can stop the rest of its gang or array.
        let jobs = jobs.into_iter().filter_map(|id| self.state.job(id));
        let jobs = jobs.filter(|job| job.is_gang() || job.cancel.is_some());
        let tasks = jobs.flat_map(|job| job.tasks.values().map(|task| task.id));
        for task in tasks.collect::<Vec<_>>() {
            self.end_if_stopping(task);
        }
        changes
    }

    fn end_if_stopping(&mut self, id: TaskId) {
        let task = self.state.task(id).filter(|(job, it)| job.is_stopping(it));
        if let Some(attempt) = task.and_then(|(_, task)| task.attempt_id()) {
            self.ends.insert((self.now, attempt), Outcome::Cancelled);
        }
    }

    fn report(&mut self, events: Vec<(AttemptId, AttemptEvent)>) -> Vec<ChangeSet> {
        let updates = events
            .into_iter()
            .filter_map(|(id, event)| self.status_update(id, event));
        let (mut updates, mut changes): (Vec<_>, _) = (updates.collect(), Vec::new());
        while !updates.is_empty() {
            let rest = updates.split_off(updates.len().min(STATUS_UPDATES_MAX));
            changes.push(
                self.apply(Command::UpdateAttempts(UpdateAttempts { updates }))
                    .1,
            );
            updates = rest;
        }
        changes
    }

    fn status_update(&self, id: AttemptId, event: AttemptEvent) -> Option<(NodeId, StatusUpdate)> {
        let attempt = self.state.task(id.task)?.1.attempt()?;
        let update = StatusUpdate {
            attempt: id,
            fencing_token: attempt.fencing_token,
            event,
        };
        Some((attempt.node, update))
    }
}
