//! Simulated heads and their Raft log, with only the guarantees that Raft gives.
//!
//! There is one sequence of entries. A leader with a quorum commits its proposals in order. At an
//! election, some open proposals of the previous leader are adopted and the rest are lost.
//! Followers lag. A restarted head loads its state from its records. A deposed leader keeps acting
//! as leader for a while.

use std::collections::BTreeMap;

use agent_core::barrier::Barriers;
use agent_core::node_lifecycle;
use agent_core::update_inbox::UpdateInbox;
use anyhow::{Context, Result, bail, ensure};
use model::command::encode_command;
use model::files::census::Blobs;
use model::format::decode;
use model::jobs::assignment::StatusUpdate;
use model::nodes::NodeStatus;
use model::{ChangeSet, Command, EntryMeta, LogIndex, NodeId, Reply, State};
use scheduler::Scheduler;
use scheduler::backoff::BackoffTracker;
use scheduler::failure_detector::FailureDetector;

use super::leader_tasks::LeaderTask;
use super::{Clock, Event, World};
use crate::invariants::{Replica, reload};

/// Longest time that a deposed leader acts as leader: openraft's `is_leading` turns false after an
/// election timeout without a quorum.
const LEADER_TIMEOUT: u64 = 1_000;
/// A follower that is more entries behind receives a snapshot, because the leader purged its log.
const SNAPSHOT_THRESHOLD: usize = 12;

/// The committed log.
pub(super) struct Log {
    pub(super) entries: Vec<Entry>,
    /// The state after all entries, with every invariant checked.
    pub(super) replica: Replica,
    pub(super) term: u64,
    pub(super) leader: Option<usize>,
    /// The voting heads.
    pub(super) voters: Vec<usize>,
    index: u64,
    proposals: BTreeMap<u64, Proposal>,
    last_proposal_id: u64,
    leaderless_since: Option<u64>,
}

/// A committed entry and its result.
pub(super) struct Entry {
    at: EntryMeta,
    command: Command,
    result: (Reply, ChangeSet),
}

struct Proposal {
    head: usize,
    term: u64,
    time: model::Timestamp,
    command: Command,
    waiter: Waiter,
}

/// Who waits for the response to a proposal.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum Waiter {
    /// A task of a leader.
    Task(usize, u64, LeaderTask),
    /// A user's submission, by request number.
    Submit(usize),
    /// A user's cancellation of a request.
    Cancel(usize),
    /// No one.
    None,
}

/// One head.
pub(super) struct Head {
    pub(super) up: bool,
    pub(super) clock: Clock,
    pub(super) state: State,
    /// Number of entries in the state.
    pub(super) applied: usize,
    /// The term in which it acts as leader.
    pub(super) leading_term: Option<u64>,
    pub(super) failure_detector: FailureDetector,
    pub(super) retries: BackoffTracker,
    pub(super) scheduler: Scheduler,
    pub(super) inboxes: BTreeMap<NodeId, UpdateInbox>,
    /// Tasks that wait for a response.
    pub(super) pending_tasks: Vec<LeaderTask>,
    /// The status updates that are being committed.
    pub(super) pending_updates: Vec<(NodeId, StatusUpdate)>,
    pub(super) sessions: BTreeMap<NodeId, u64>,
    /// The node statuses that are being committed. Nodes that they mark as down get no lease.
    pub(super) pending_status: Vec<(NodeId, NodeStatus)>,
    /// Until when it is partitioned from the other heads.
    pub(super) partitioned_until: u64,
    pub(super) barriers: Barriers,
    pub(super) blobs: Blobs,
    /// Until when its disk has no room for blobs.
    pub(super) full_until: u64,
}

impl Log {
    pub(super) fn new() -> Log {
        Log {
            entries: Vec::new(),
            replica: Replica::default(),
            term: 0,
            leader: None,
            voters: vec![0, 1, 2],
            index: 1,
            proposals: BTreeMap::new(),
            last_proposal_id: 0,
            leaderless_since: None,
        }
    }

    pub(super) fn state(&self) -> &State {
        &self.replica.state
    }
}

impl Head {
    pub(super) fn new(clock: Clock) -> Head {
        Head {
            up: true,
            clock,
            state: State::default(),
            applied: 0,
            leading_term: None,
            failure_detector: FailureDetector::new(model::Millis(0)),
            retries: BackoffTracker::default(),
            scheduler: Scheduler::default(),
            inboxes: BTreeMap::new(),
            pending_tasks: Vec::new(),
            pending_updates: Vec::new(),
            sessions: BTreeMap::new(),
            pending_status: Vec::new(),
            partitioned_until: 0,
            barriers: Barriers::default(),
            blobs: Blobs::new(),
            full_until: 0,
        }
    }

    fn stop_leading(&mut self) {
        self.leading_term = None;
        self.inboxes.clear();
        self.pending_tasks.clear();
        self.pending_updates.clear();
        self.pending_status.clear();
    }

    pub(super) fn is_marked_down(&self, node: NodeId) -> bool {
        node_lifecycle::newly_down(&self.pending_status).contains(&node)
    }
}

impl World {
    /// Proposes a command as the head that believes it is leader.
    pub(super) fn propose(&mut self, head: usize, term: u64, command: &Command, waiter: Waiter) {
        let time = self.heads[head].clock.wall(self.now);
        // Refuses what the cluster version lacks, and omits what is optional.
        let Ok(bytes) = encode_command(self.heads[head].state.meta().version, command) else {
            return;
        };
        let command: Command = decode(&bytes).expect("an encoded command decodes");
        let may_duplicate = match waiter {
            Waiter::Task(
                _,
                _,
                LeaderTask::RegisterNodes
                | LeaderTask::UpdateNodeStatus
                | LeaderTask::ClearPreviousLeases,
            ) => false,
            Waiter::Task(_, _, _) | Waiter::Submit(_) | Waiter::Cancel(_) | Waiter::None => true,
        };
        let duplicated = may_duplicate && self.has_fault(30);
        for copy in 0..1 + u64::from(duplicated) {
            self.log.last_proposal_id += 1;
            let proposal_id = self.log.last_proposal_id;
            let waiter = if copy == 0 { waiter } else { Waiter::None };
            let command = command.clone();
            let proposal = Proposal {
                head,
                term,
                time,
                command,
                waiter,
            };
            self.log.proposals.insert(proposal_id, proposal);
            self.schedule_in(3, 60, Event::Commit(head, term));
        }
        if duplicated {
            self.cover("a proposal was duplicated");
        }
    }

    /// Commits the oldest open proposal of a leader, or loses it if the head no longer leads.
    pub(super) fn commit(&mut self, head: usize, term: u64) -> Result<()> {
        let of = |p: &Proposal| p.head == head && p.term == term;
        let first = self.log.proposals.iter().find(|(_, p)| of(p));
        let Some(proposal_id) = first.map(|(proposal_id, _)| *proposal_id) else {
            return Ok(());
        };
        let is_leading =
            self.heads[head].up && self.log.leader == Some(head) && self.log.term == term;
        if is_leading && !self.has_quorum(head) {
            self.schedule_in(50, 200, Event::Commit(head, term));
            return Ok(());
        }
        let Some(proposal) = self.log.proposals.remove(&proposal_id) else {
            return Ok(());
        };
        if !is_leading {
            self.cover("a proposal was lost");
            return self.respond(proposal.waiter, None);
        }
        let waiter = proposal.waiter;
        let reply = self.append(proposal)?;
        self.follow(head, self.log.entries.len())?;
        if self.has_fault(40) {
            self.cover("a response was lost");
            return self.respond(waiter, None);
        }
        self.respond(waiter, Some(reply))
    }

    fn append(&mut self, proposal: Proposal) -> Result<Reply> {
        let at = EntryMeta {
            index: self.next_index(),
            time: proposal.time,
        };
        self.trace_event(|| format!("  entry {} {:?}", at.index, proposal.command));
        self.append_at(at, proposal.command)
    }

    pub(super) fn next_index(&mut self) -> LogIndex {
        self.log.index += 1;
        LogIndex(self.log.index)
    }

    pub(super) fn append_at(&mut self, at: EntryMeta, command: Command) -> Result<Reply> {
        let result = self.log.replica.step(at, &command);
        let result = result.with_context(|| format!("oracle: entry {command:?}"))?;
        self.on_entry(&command, &result.1)?;
        let reply = result.0.clone();
        self.log.entries.push(Entry {
            at,
            command,
            result,
        });
        Ok(reply)
    }

    fn respond(&mut self, waiter: Waiter, reply: Option<Reply>) -> Result<()> {
        match waiter {
            Waiter::Task(head, term, task) => {
                self.on_task_reply(head, term, task, reply.as_ref());
                Ok(())
            }
            Waiter::Submit(request) => self.on_submit_reply(request, reply),
            Waiter::Cancel(request) => {
                self.on_cancel_reply(request, reply.as_ref());
                Ok(())
            }
            Waiter::None => Ok(()),
        }
    }

    /// Applies the log up to entry `end`, and checks that the results are those of other heads.
    pub(super) fn follow(&mut self, head: usize, end: usize) -> Result<()> {
        let head = &mut self.heads[head];
        for entry in self.log.entries.iter().take(end).skip(head.applied) {
            let result = head.state.apply(entry.at, entry.command.clone());
            ensure!(
                result == entry.result,
                "determinism: this head returned {result:?} for {:?}, others {:?}",
                entry.command,
                entry.result
            );
        }
        head.applied = head.applied.max(end);
        Ok(())
    }

    pub(super) fn apply_some(&mut self, head: usize) -> Result<()> {
        self.schedule_in(20, 250, Event::Follow(head));
        let leader = self.log.leader.filter(|leader| self.heads[*leader].up);
        let leader_reachable = leader.is_some_and(|leader| self.connected(leader, head));
        if self.heads[head].up && leader_reachable {
            let behind = self.log.entries.len() - self.heads[head].applied;
            if behind > SNAPSHOT_THRESHOLD && leader != Some(head) {
                return self.receive_snapshot(head);
            }
            let lag = if self.healed { 0 } else { self.rng.below(4) };
            let count = behind.saturating_sub(usize::try_from(lag).unwrap_or(0));
            return self.follow(head, self.heads[head].applied + count);
        }
        Ok(())
    }

    /// True if two heads can reach each other.
    pub(super) fn connected(&self, one: usize, other: usize) -> bool {
        let is_isolated = |head: usize| self.heads[head].partitioned_until > self.now;
        one == other || !(is_isolated(one) || is_isolated(other))
    }

    pub(super) fn has_quorum(&self, head: usize) -> bool {
        let reachable = |other: &&usize| self.heads[**other].up && self.connected(head, **other);
        let voters = &self.log.voters;
        voters.contains(&head) && voters.iter().filter(reachable).count() * 2 > voters.len()
    }

    pub(super) fn check_leader(&mut self) -> Result<()> {
        self.schedule_in(100, 300, Event::Elect);
        let leader = self.log.leader;
        let is_leading = leader.is_some_and(|head| self.heads[head].up && self.has_quorum(head));
        if is_leading {
            self.log.leaderless_since = None;
            if self.has_fault(8) {
                self.cover("a leader was voted out");
                return self.elect();
            }
            return Ok(());
        }
        let since = *self.log.leaderless_since.get_or_insert(self.now);
        if self.now - since >= 300 {
            return self.elect();
        }
        Ok(())
    }

    fn elect(&mut self) -> Result<()> {
        let electable = |head: &usize| self.heads[*head].up && self.has_quorum(*head);
        let electable: Vec<usize> = self.log.voters.iter().copied().filter(electable).collect();
        let Some(new) = self.rng.pick(&electable) else {
            return Ok(());
        };
        let (old, old_term) = (self.log.leader, self.log.term);
        self.adopt_proposals(old_term)?;
        self.log.term += 1;
        self.next_index();
        self.log.leader = Some(new);
        self.log.leaderless_since = None;
        if let Some(old) = old.filter(|old| self.heads[*old].up) {
            self.schedule_in(0, LEADER_TIMEOUT, Event::Depose(old, old_term));
        }
        self.schedule_in(2, 150, Event::BecomeLeader(new, self.log.term));
        Ok(())
    }

    /// Commits some open proposals of the previous leader, as if a quorum had received them.
    fn adopt_proposals(&mut self, term: u64) -> Result<()> {
        let open = self.log.proposals.iter().filter(|(_, p)| p.term == term);
        let open: Vec<u64> = open.map(|(proposal_id, _)| *proposal_id).collect();
        let count = self.rng.index(open.len() + 1);
        for proposal_id in open.into_iter().take(count) {
            if let Some(proposal) = self.log.proposals.remove(&proposal_id) {
                self.cover("the next leader adopted a proposal");
                let waiter = proposal.waiter;
                self.append(proposal)?;
                self.respond(waiter, None)?;
            }
        }
        Ok(())
    }

    pub(super) fn become_leader(&mut self, head: usize, term: u64) -> Result<()> {
        let elected = self.log.leader == Some(head) && self.log.term == term;
        if !elected || !self.heads[head].up {
            return Ok(());
        }
        self.follow(head, self.log.entries.len())?;
        let now = self.heads[head].clock.monotonic(self.now);
        self.heads[head].stop_leading();
        self.heads[head].leading_term = Some(term);
        self.heads[head].failure_detector = FailureDetector::new(now);
        self.heads[head].retries = BackoffTracker::default();
        self.heads[head].scheduler = Scheduler::default();
        self.cover("a head became leader");
        self.partition_from_new_leader(head);
        for task in LeaderTask::ALL {
            self.schedule_in(1, 50, Event::RunTask(head, term, task));
        }
        Ok(())
    }

    pub(super) fn depose(&mut self, head: usize, term: u64) {
        if self.heads[head].leading_term == Some(term) {
            self.heads[head].stop_leading();
        }
    }

    pub(super) fn crash_head(&mut self, head: usize) {
        self.cover("a head crashed");
        if self.log.leader == Some(head) {
            self.log.leader = None;
        }
        let crashed = &mut self.heads[head];
        crashed.up = false;
        crashed.stop_leading();
        crashed.sessions.clear();
        crashed.barriers = Barriers::default();
        let links: Vec<u64> = self.links_of_head(head);
        for link in links {
            self.close_head_end(link);
            self.schedule_in(0, 1_500, Event::CloseAgentEnd(link));
        }
    }

    /// Restarts a head from its records. It applies newer entries later.
    pub(super) fn start_head(&mut self, head: usize) -> Result<()> {
        if self.heads[head].up {
            return Ok(());
        }
        self.heads[head].state = reload(&self.heads[head].state)?;
        self.heads[head].up = true;
        Ok(())
    }

    /// Checks that all heads have byte for byte the same state in the end.
    pub(super) fn compare_heads(&mut self) -> Result<()> {
        self.log.replica.check_disk()?;
        let end = self.log.entries.len();
        for head in 0..self.heads.len() {
            self.follow(head, end)?;
            let (state, expected) = (&self.heads[head].state, self.log.state());
            let keys: Vec<_> = expected.records().collect();
            ensure!(
                keys.iter().cloned().eq(state.records()),
                "determinism: head {head} has other records"
            );
            for key in keys {
                if state.record(&key) != expected.record(&key) {
                    bail!("determinism: {key:?} differs on head {head}");
                }
            }
        }
        Ok(())
    }
}
