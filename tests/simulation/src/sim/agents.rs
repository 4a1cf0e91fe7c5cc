//! Simulated agents: the production decisions, carried out step by step on a disk that survives
//! crashes and an engine that fails.

use std::collections::BTreeMap;

use agent_core::attempt_table::{AttemptHandle, AttemptTable};
use agent_core::chain::Turn;
use agent_core::lease_deadline::{LeaseDeadline, PersistedLease};
use agent_core::probe_state::ProbeState;
use agent_core::progress::{AttemptProgress, PersistedAttempt};
use agent_core::run_state::RunState;
use agent_core::session_state::{TermOrder, compare_term};
use model::jobs::assignment::Assignment;
use model::jobs::plan::AttemptPlan;
use model::nodes::NodeInfo;
use model::{AttemptId, Millis, NodeId};
use transport::message::{HeartbeatAck, ToHead, ToWorker, WorkerCommand};

use super::engine::Engine;
use super::{Clock, Event, World};
use crate::rng::Rng;

mod attempts;
mod checkpoints;
mod control;
mod gpus;
mod stages;

pub(super) use checkpoints::SavedCheckpoints;
pub(super) use stages::StagesDone;

/// The boot id of every node. Nodes do not reboot here, only agents restart.
const BOOT: u128 = 7;

/// An agent on a worker node.
pub(super) struct Agent {
    pub(super) node: NodeId,
    pub(super) info: NodeInfo,
    pub(super) clock: Clock,
    pub(super) engine: Engine,
    /// Per head: until when messages to that head are blocked.
    pub(super) up_blocked_until: Vec<u64>,
    /// Per head: until when messages from that head are blocked.
    pub(super) down_blocked_until: Vec<u64>,
    disk: Disk,
    /// Number of starts. Identifies the current process.
    generation: u64,
    /// Memory of the running process, `None` while the agent is down.
    pub(super) process: Option<Process>,
    /// When the agent or its engine last failed to act.
    last_failure: u64,
    /// When the lease expired, or `u64::MAX` while it is valid.
    lease_expired_at: u64,
}

/// State that survives a crash of the agent.
#[derive(Default)]
struct Disk {
    attempts: BTreeMap<AttemptId, (Assignment, PersistedAttempt)>,
    term: u64,
    lease: PersistedLease,
}

/// State that is lost in a crash.
pub(super) struct Process {
    /// Session with each head.
    pub(super) sessions: BTreeMap<usize, u64>,
    pub(super) attempts: AttemptTable,
    runs: BTreeMap<AttemptId, AttemptRunner>,
    lease: LeaseDeadline,
    lease_expired: bool,
    heartbeat: Millis,
    probe_state: ProbeState,
    probe_requested: bool,
}

/// An attempt in progress.
struct AttemptRunner {
    handle: AttemptHandle,
    reconciler: agent_core::control::AttemptReconciler,
    state: RunState,
    /// Its place in its chain, and since when it has that.
    turn: Option<(Turn, u64)>,
    /// Earliest time of the next action.
    not_before: u64,
    failures: u32,
    stopping_since: Option<u64>,
    sigterm_sent: bool,
    killed_at: Option<u64>,
    removed: bool,
}

impl AttemptRunner {
    fn new(handle: AttemptHandle, has_hooks: bool) -> (AttemptId, AttemptRunner) {
        let run = AttemptRunner {
            state: RunState::new(
                &handle,
                AttemptPlan::of(&handle.assignment).stages,
                has_hooks,
            ),
            reconciler: Default::default(),
            turn: None,
            not_before: 0,
            failures: 0,
            stopping_since: None,
            sigterm_sent: false,
            killed_at: None,
            removed: false,
            handle,
        };
        (run.handle.assignment.attempt, run)
    }
}

impl Agent {
    pub(super) fn new(node: NodeId, info: NodeInfo, clock: Clock, heads: usize) -> Agent {
        Agent {
            node,
            info,
            clock,
            engine: Engine::default(),
            up_blocked_until: vec![0; heads],
            down_blocked_until: vec![0; heads],
            disk: Disk::default(),
            generation: 0,
            process: None,
            last_failure: 0,
            lease_expired_at: u64::MAX,
        }
    }

    /// True if the agent was able to enforce its lease: it is up, and neither it nor the engine has
    /// failed since the lease expired.
    pub(super) fn could_enforce_lease(&self, now: u64) -> bool {
        let hung = self.engine.hung_until > now;
        self.process.is_some() && !hung && self.last_failure < self.lease_expired_at
    }

    /// True if no attempt and no container is left.
    pub(super) fn is_idle(&self) -> bool {
        self.disk.attempts.is_empty() && self.process.is_some() && self.engine.is_empty()
    }

    /// True if the attempt neither runs here nor can start any more.
    pub(super) fn has_finished(&self, attempt: AttemptId) -> bool {
        let is_finished = |(_, state): &(Assignment, PersistedAttempt)| match state.progress {
            AttemptProgress::Accepted | AttemptProgress::Running(_) => false,
            AttemptProgress::Finished(_) => true,
        };
        self.disk.attempts.get(&attempt).is_none_or(is_finished) && !self.engine.has(attempt)
    }

    /// Removes a container behind the agent's back. Only one that was never started, or whose start
    /// the agent has requested or recorded: if a container starts and is removed while the agent is
    /// down, it cannot be told from one that never started.
    pub(super) fn lose_container(&mut self, rng: &mut Rng, now: u64) -> bool {
        let runs = self.process.as_ref().map(|process| &process.runs);
        let is_start_requested = |attempt: &AttemptId| {
            runs.and_then(|runs| runs.get(attempt))
                .is_some_and(|run| run.state.start_requested)
        };
        let start_known = |attempt: &AttemptId| match self.disk.attempts.get(attempt) {
            Some((_, state)) => match state.progress {
                AttemptProgress::Accepted => is_start_requested(attempt),
                AttemptProgress::Running(_) | AttemptProgress::Finished(_) => true,
            },
            None => false,
        };
        let removable = self.engine.attempts(now).into_iter();
        let removable: Vec<AttemptId> = removable
            .filter(|(attempt, started)| !*started || start_known(attempt))
            .map(|(attempt, _)| attempt)
            .collect();
        let Some(attempt) = rng.pick(&removable) else {
            return false;
        };
        self.engine.remove_externally(attempt);
        true
    }

    /// Describes the remaining attempts for error messages.
    pub(super) fn rest(&self) -> String {
        format!(
            "{:?}",
            self.disk
                .attempts
                .values()
                .map(|(a, s)| (a.attempt, s))
                .collect::<Vec<_>>()
        )
    }
}

impl World {
    pub(super) fn start_agent(&mut self, agent: usize) {
        let now = self.now;
        let started = &mut self.agents[agent];
        if started.process.is_some() {
            return;
        }
        let span = LeaseDeadline::resume(started.disk.lease, BOOT);
        let has_lease = span.remaining(started.clock.monotonic(now)) > Millis(0);
        let persisted = started.disk.attempts.values().cloned().collect();
        let (table, handles) = AttemptTable::resume(persisted, has_lease);
        started.process = Some(Process {
            sessions: BTreeMap::new(),
            attempts: table,
            runs: handles
                .into_iter()
                .map(|handle| AttemptRunner::new(handle, self.users.has_hooks))
                .collect(),
            lease: span,
            lease_expired: false,
            heartbeat: Millis(1_000),
            probe_state: ProbeState::new(started.clock.monotonic(now)),
            probe_requested: false,
        });
        started.generation += 1;
        started.last_failure = now;
        started.lease_expired_at = if has_lease { u64::MAX } else { now };
        let generation = started.generation;
        self.schedule_in(1, 80, Event::Tick(agent, generation));
        for head in 0..self.heads.len() {
            self.schedule_in(1, 200, Event::Connect(agent, head));
        }
    }

    pub(super) fn crash_agent(&mut self, agent: usize) {
        if self.agents[agent].process.take().is_none() {
            return;
        }
        self.cover("an agent crashed");
        self.trace_event(|| format!("  agent {agent} crashes"));
        for link in self.links_of_agent(agent) {
            self.close_agent_end(link);
        }
        self.schedule_in(100, 12_000, Event::AgentUp(agent));
    }

    pub(super) fn on_connected(&mut self, agent: usize, head: usize, link: u64) {
        let Some(process) = &mut self.agents[agent].process else {
            return;
        };
        process.sessions.insert(head, link);
        if let Some(reason) = process.probe_state.unhealthy_reason() {
            let condition = Some(reason.to_owned());
            self.send_to_head(link, ToHead::Condition(condition));
        }
    }

    /// Probes the engine if a probe is due, and reports a changed condition to every head.
    fn run_health_probe(&mut self, agent: usize) {
        let now = self.now;
        let probed = &mut self.agents[agent];
        let clock = probed.clock.monotonic(now);
        let Some(process) = probed.process.as_mut() else {
            return;
        };
        if process
            .probe_state
            .next_probe(process.probe_requested)
            .is_none_or(|at| at > clock)
        {
            return;
        }
        process.probe_requested = false;
        let before = process.probe_state.unhealthy_reason().map(str::to_owned);
        let outcome = probed.engine.probe(now);
        let outcome = outcome.map_err(|error| error.to_string());
        process.probe_state.record_probe(clock, outcome);
        let condition = process.probe_state.unhealthy_reason().map(str::to_owned);
        let links: Vec<u64> = process.sessions.values().copied().collect();
        if condition == before {
            return;
        }
        self.cover(match condition {
            Some(_) => "a node reported that it is unhealthy",
            None => "a node reported that it is healthy again",
        });
        for link in links {
            self.send_to_head(link, ToHead::Condition(condition.clone()));
        }
    }

    pub(super) fn send_heartbeat(&mut self, link: u64) {
        let Some(open) = self.links.get_mut(&link).filter(|open| open.agent_end) else {
            return;
        };
        let agent = &self.agents[open.agent];
        let every = agent
            .process
            .as_ref()
            .map_or(1_000, |process| process.heartbeat.0);
        let Some(number) = open.session.next_heartbeat(agent.clock.monotonic(self.now)) else {
            self.cover("an agent closed a silent session");
            self.close_agent_end(link);
            return;
        };
        self.send_to_head(link, ToHead::Heartbeat(number));
        self.schedule_in(every, every + 50, Event::Heartbeat(link));
    }

    pub(super) fn resend_updates(&mut self, link: u64) {
        let Some(open) = self.links.get_mut(&link).filter(|open| open.agent_end) else {
            return;
        };
        open.session.resend();
        let agent = open.agent;
        self.report(agent);
        self.schedule_in(4_000, 5_000, Event::ResendUpdates(link));
    }

    pub(super) fn handle_message(
        &mut self,
        agent: usize,
        link: u64,
        message: ToWorker,
    ) -> anyhow::Result<()> {
        match message {
            ToWorker::HeartbeatAck(ack) => self.on_heartbeat_ack(agent, link, &ack),
            ToWorker::ConnectData => {}
            ToWorker::Command { term, command } => {
                if self.accept_term(agent, term) {
                    self.run_command(agent, command);
                } else {
                    self.cover("a command of a deposed leader was rejected");
                }
            }
        }
        Ok(())
    }

    fn accept_term(&mut self, agent: usize, term: u64) -> bool {
        let disk = &mut self.agents[agent].disk;
        match compare_term(term, disk.term) {
            TermOrder::Stale => return false,
            TermOrder::Current => {}
            TermOrder::Newer => disk.term = term,
        }
        true
    }

    fn on_heartbeat_ack(&mut self, agent: usize, link: u64, ack: &HeartbeatAck) {
        let Some(open) = self.links.get_mut(&link) else {
            return;
        };
        let sent = open.session.heartbeat_acked(ack.number);
        let Some(leader) = ack.leader else {
            open.session.on_follower();
            return;
        };
        if !self.accept_term(agent, leader.term) {
            return;
        }
        if let Some(sent) = sent {
            self.renew(agent, sent, Millis(leader.lease_ms));
        }
        let new = self
            .links
            .get_mut(&link)
            .is_some_and(|open| open.session.on_leader(leader.term));
        let Some(process) = self.agents[agent].process.as_mut().filter(|_| new) else {
            return;
        };
        let attempt_refs = process.attempts.attempts();
        let term = leader.term;
        self.send_to_head(
            link,
            ToHead::Attempts {
                term,
                attempts: attempt_refs,
            },
        );
        self.report(agent);
    }

    fn renew(&mut self, agent: usize, sent: Millis, length: Millis) {
        let now = self.now;
        let renewed = &mut self.agents[agent];
        let Some(process) = renewed.process.as_mut() else {
            return;
        };
        if let Some(until) = process.lease.renew(sent, length) {
            renewed.disk.lease = PersistedLease {
                until_boot_ms: until.0,
                boot_id: BOOT,
            };
        }
        // A stop that failed while the lease was expired is repeated only after its backoff.
        let is_backing_off = renewed.last_failure >= renewed.lease_expired_at
            && now <= renewed.last_failure + attempts::BACKOFF_MAX;
        if process.lease.remaining(renewed.clock.monotonic(now)) > Millis(0) && !is_backing_off {
            renewed.lease_expired_at = u64::MAX;
        }
    }

    fn run_command(&mut self, agent: usize, command: WorkerCommand) {
        let now = self.now;
        let worker = &mut self.agents[agent];
        let Some(process) = worker.process.as_mut() else {
            return;
        };
        match command {
            WorkerCommand::Assign(assignments) => {
                let has_lease = process.lease.remaining(worker.clock.monotonic(now)) > Millis(0);
                for new in assignments {
                    if process.attempts.make_room(new.attempt_ref()).is_some() {
                        process.attempts.mark_removed(new.attempt);
                        process.attempts.remove(new.attempt);
                    }
                    if !process.attempts.is_new(new.attempt) {
                        continue;
                    }
                    let state = PersistedAttempt {
                        progress: AttemptProgress::Accepted,
                        stop: None,
                    };
                    let written = (new.clone(), state.clone());
                    worker.disk.attempts.insert(new.attempt, written);
                    let handle = process.attempts.insert(new.into(), state, has_lease);
                    process.runs.extend(
                        handle.map(|handle| AttemptRunner::new(handle, self.users.has_hooks)),
                    );
                }
                if !has_lease {
                    self.cover("an assignment arrived without a lease");
                }
            }
            WorkerCommand::Recall(attempt_refs) => process.attempts.recall(&attempt_refs),
            WorkerCommand::Stop(stops) => process.attempts.stop(&stops),
            WorkerCommand::Control(states) => process.attempts.set_desired(&states),
            WorkerCommand::AckRunning(attempt_refs) => process.attempts.ack_running(&attempt_refs),
            WorkerCommand::AckExited(attempt_refs) => process.attempts.ack_exited(&attempt_refs),
        }
    }

    /// Sends unacknowledged updates to the leader.
    fn report(&mut self, agent: usize) {
        let Some(process) = &self.agents[agent].process else {
            return;
        };
        let links: Vec<u64> = process.sessions.values().copied().collect();
        for link in links {
            let Some(open) = self
                .links
                .get_mut(&link)
                .filter(|open| open.session.is_leader())
            else {
                continue;
            };
            let Some(process) = &self.agents[agent].process else {
                return;
            };
            let updates = open.session.unsent_updates(&process.attempts);
            if !updates.is_empty() {
                self.send_to_head(link, ToHead::StatusUpdates(updates));
            }
        }
    }

    pub(super) fn tick(&mut self, agent: usize, generation: u64) -> anyhow::Result<()> {
        let now = self.now;
        let ticked = &mut self.agents[agent];
        let Some(process) = ticked
            .process
            .as_mut()
            .filter(|_| ticked.generation == generation)
        else {
            return Ok(());
        };
        let has_lease = process.lease.remaining(ticked.clock.monotonic(now)) > Millis(0);
        if !has_lease && !process.lease_expired {
            let stopped = process.attempts.stop_on_lease_expiry();
            ticked.lease_expired_at = ticked.lease_expired_at.min(now);
            if stopped > 0 {
                self.cover("a lease expired");
            }
        }
        let Some(process) = self.agents[agent].process.as_mut() else {
            return Ok(());
        };
        process.lease_expired = !has_lease;
        let attempts: Vec<AttemptId> = process.runs.keys().copied().collect();
        for attempt in attempts {
            self.run_attempt(agent, attempt)?;
            if self.agents[agent].process.is_none() {
                return Ok(());
            }
        }
        self.run_health_probe(agent);
        self.schedule_in(20, 80, Event::Tick(agent, generation));
        Ok(())
    }
}
