//! Simulates a whole cluster in one thread, with fault injection from a seed.
//!
//! Production code makes the decisions: `State::apply` (on every head, and once more checked by
//! [`crate::oracle`]), the scheduler and the failure detector, the leader's view of each
//! worker, its acknowledgements and registrations, and on the worker the lease, the terms, the
//! attempt table and `next_action`; also the barrier of gangs and the census of blobs.
//!
//! Everything around them is simulated: a log that commits, loses, duplicates and adopts proposals
//! as Raft may; sessions that break, lag and lose one or both directions; an engine that fails,
//! hangs, loses responses and crashes; users who retry; operators; wall clocks that jump; and
//! containers that are removed manually. A session is ordered like a QUIC stream. Duplicates and
//! reordering come from two sessions of one node, and from proposals.
//!
//! Nothing reads the real clock, so a seed and a number of steps always replay the same run. After
//! the steps, faults stop and every job must finish.

mod agents;
mod blobs;
mod engine;
mod ground_truth;
mod heads;
mod images;
mod leader_tasks;
mod membership;
mod nemesis;
mod network;
mod requests;
mod schedules;
mod setup;
mod workload;

use std::collections::BTreeMap;

use anyhow::{Result, bail};
use model::{Millis, Timestamp};

use crate::rng::Rng;
use agents::Agent;
use ground_truth::GroundTruth;
use heads::{Head, Log};
use leader_tasks::LeaderTask;
use network::Link;
use workload::Workload;

/// Wall-clock time at the start of the simulation.
const START_TIME: Timestamp = Timestamp(1_700_000_000_000);
/// Simulated milliseconds in which every job must finish once faults have stopped.
const HEAL_TIME_MAX: u64 = 240_000;
/// Lines of the trace that are retained.
const TRACE_MAX: usize = 120;

/// How often each fault and code path occurred, by name.
pub type Coverage = BTreeMap<&'static str, u64>;

/// A scheduled event.
#[derive(Clone, Debug)]
enum Event {
    /// The oldest open proposal of a head in a term is committed or lost.
    Commit(usize, u64),
    /// A follower applies more of the log.
    Follow(usize),
    /// The heads check whether an election is due.
    Elect,
    /// An elected head has applied the log and starts to lead.
    BecomeLeader(usize, u64),
    /// A deposed leader notices that it no longer leads.
    Depose(usize, u64),
    /// A leader runs one of its tasks.
    RunTask(usize, u64, LeaderTask),
    /// The next message of an agent arrives.
    ToHead(u64),
    /// The next message of a head arrives.
    ToAgent(u64),
    /// An agent sends a heartbeat.
    Heartbeat(u64),
    /// An agent resends updates that are not acknowledged.
    ResendUpdates(u64),
    /// An agent connects to a head.
    Connect(usize, usize),
    /// An agent notices that a session is closed.
    CloseAgentEnd(u64),
    /// A head notices that a session is closed.
    CloseHeadEnd(u64),
    /// An agent checks its lease and runs its attempts.
    Tick(usize, u64),
    /// A user submits or cancels.
    User,
    /// Uploads are sent, copied or lost, and schedules are run.
    Saved,
    /// A fault is injected.
    Nemesis,
    /// Administrators resume drained nodes.
    ResumeNodes,
    /// Operators mark jobs on down nodes as lost.
    MarkJobLost,
    /// A head restarts.
    HeadUp(usize),
    /// An agent restarts.
    AgentUp(usize),
}

struct World {
    rng: Rng,
    now: u64,
    sequence: u64,
    queue: BTreeMap<(u64, u64), Event>,
    healed: bool,
    log: Log,
    heads: Vec<Head>,
    agents: Vec<Agent>,
    links: BTreeMap<u64, Link>,
    users: Workload,
    ground_truth: GroundTruth,
    coverage: Coverage,
    trace: Option<Vec<String>>,
}

/// Runs one seed and returns its coverage.
///
/// # Errors
/// The violated invariant, with the end of the trace.
pub fn run(seed: u64, steps: u64) -> Result<Coverage> {
    let mut world = World::new(seed, None)?;
    let Err(error) = world.run_steps(steps) else {
        return Ok(world.coverage);
    };
    let mut replay = World::new(seed, Some(Vec::new()))?;
    let message = format!("{error:#}");
    let same = replay
        .run_steps(steps)
        .is_err_and(|error| format!("{error:#}") == message);
    let difference = if same {
        ""
    } else {
        "; another run of the seed ends differently"
    };
    let trace = replay.trace.unwrap_or_default().join("\n");
    Err(error.context(format!("{trace}\nafter {} ms{difference}", world.now)))
}

impl World {
    /// Runs the steps with faults, then waits without faults until all jobs have finished.
    fn run_steps(&mut self, steps: u64) -> Result<()> {
        for _ in 0..steps {
            self.step()?;
        }
        self.heal();
        let end = self.now + HEAL_TIME_MAX;
        while !self.is_finished() {
            if self.now > end {
                bail!(
                    "liveness: not finished {HEAL_TIME_MAX} ms after the last fault: {}",
                    self.rest()
                );
            }
            self.step()?;
        }
        self.check_finished_jobs()?;
        self.compare_heads()
    }

    fn step(&mut self) -> Result<()> {
        let Some(((at, _), event)) = self.queue.pop_first() else {
            bail!("the event queue is empty");
        };
        self.now = at;
        self.trace_event(|| format!("{event:?}"));
        match event {
            Event::Commit(head, term) => self.commit(head, term),
            Event::Follow(head) => self.apply_some(head),
            Event::Elect => self.check_leader(),
            Event::BecomeLeader(head, term) => self.become_leader(head, term),
            Event::Depose(head, term) => {
                self.depose(head, term);
                Ok(())
            }
            Event::RunTask(head, term, task) => self.run_task(head, term, task),
            Event::ToHead(link) => {
                self.receive_at_head(link);
                Ok(())
            }
            Event::ToAgent(link) => self.receive_at_agent(link),
            Event::Heartbeat(link) => {
                self.send_heartbeat(link);
                Ok(())
            }
            Event::ResendUpdates(link) => {
                self.resend_updates(link);
                Ok(())
            }
            Event::Connect(agent, head) => {
                self.connect(agent, head);
                Ok(())
            }
            Event::CloseAgentEnd(link) => {
                self.close_agent_end(link);
                Ok(())
            }
            Event::CloseHeadEnd(link) => {
                self.close_head_end(link);
                Ok(())
            }
            Event::Tick(agent, generation) => self.tick(agent, generation),
            Event::User => self.user(),
            Event::Saved => {
                self.schedule_in(30, 200, Event::Saved);
                self.run_schedule();
                self.move_blobs()
            }
            Event::Nemesis => self.inject_fault(),
            Event::ResumeNodes => {
                self.resume_nodes();
                Ok(())
            }
            Event::MarkJobLost => {
                self.mark_job_lost();
                Ok(())
            }
            Event::HeadUp(head) => self.start_head(head),
            Event::AgentUp(agent) => {
                self.start_agent(agent);
                Ok(())
            }
        }
    }

    /// Schedules an event in `min` to `max` milliseconds.
    fn schedule_in(&mut self, min: u64, max: u64, event: Event) {
        let at = self.now + min + self.rng.below(max - min + 1);
        self.schedule_at(at, event);
    }

    fn schedule_at(&mut self, at: u64, event: Event) {
        self.sequence += 1;
        self.queue.insert((at, self.sequence), event);
    }

    /// Returns true with a probability of `permille` in 1,000, and never once faults have stopped.
    fn has_fault(&mut self, permille: u64) -> bool {
        self.rng.below(1_000) < permille && !self.healed
    }

    fn cover(&mut self, mark: &'static str) {
        *self.coverage.entry(mark).or_default() += 1;
    }

    fn trace_event(&mut self, line: impl FnOnce() -> String) {
        let now = self.now;
        if let Some(trace) = &mut self.trace {
            if trace.len() >= TRACE_MAX {
                trace.remove(0);
            }
            trace.push(format!("{now:>7} {}", line()));
        }
    }
}

/// The clock of one node, with drift and a wrong wall-clock time.
#[derive(Clone, Copy, Debug)]
struct Clock {
    /// Drift in parts per million, at most 10,000 (1 %) either way.
    drift: i64,
    /// Offset of the wall clock in milliseconds. It changes when the clock jumps.
    skew: i64,
}

impl Clock {
    fn new(rng: &mut Rng) -> Clock {
        let offset =
            |rng: &mut Rng, max: u64| rng.below(2 * max + 1).cast_signed() - max.cast_signed();
        Clock {
            drift: offset(rng, 10_000),
            skew: offset(rng, 500),
        }
    }

    /// Time since the start. It never jumps.
    fn monotonic(self, now: u64) -> Millis {
        let elapsed = now.cast_signed();
        Millis((elapsed + elapsed * self.drift / 1_000_000).cast_unsigned())
    }

    fn wall(self, now: u64) -> Timestamp {
        Timestamp(
            START_TIME
                .plus(self.monotonic(now))
                .0
                .saturating_add_signed(self.skew),
        )
    }
}
