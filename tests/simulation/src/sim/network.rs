//! Sessions between agents and heads. Each direction is ordered, has latency, and can be blocked.
//! The two ends notice at different times that a session is closed. Messages in flight are then
//! lost, or arrive late from a session that has been replaced.

use std::collections::VecDeque;

use model::nodes::NodeInfo;
use model::{Millis, NodeId};
use transport::message::{HeartbeatAck, LeaderLease, ToHead, ToWorker, WorkerCommand};

use agent_core::session_state::SessionState;
use agent_core::worker_view::WorkerView;

use super::{Event, World};

/// One session.
pub(super) struct Link {
    pub(super) agent: usize,
    pub(super) head: usize,
    pub(super) node: NodeId,
    pub(super) info: NodeInfo,
    /// The head's view of the worker.
    pub(super) view: WorkerView,
    /// The agent's session state.
    pub(super) session: SessionState,
    /// When the head last received a message, on its own clock.
    pub(super) last_received: Millis,
    /// The reported condition that keeps the node from running attempts.
    pub(super) condition: Option<String>,
    to_head: Direction<ToHead>,
    to_agent: Direction<ToWorker>,
    pub(super) agent_end: bool,
    pub(super) head_end: bool,
}

/// One direction.
struct Direction<T> {
    messages: VecDeque<T>,
    last: u64,
}

impl<T> Default for Direction<T> {
    fn default() -> Self {
        Direction {
            messages: VecDeque::new(),
            last: 0,
        }
    }
}

impl Link {
    pub(super) fn new(agent: usize, head: usize, node: NodeId, info: NodeInfo) -> Link {
        Link {
            agent,
            head,
            node,
            info,
            view: WorkerView::default(),
            session: SessionState::default(),
            last_received: Millis(0),
            condition: None,
            to_head: Direction::default(),
            to_agent: Direction::default(),
            agent_end: true,
            head_end: true,
        }
    }
}

impl World {
    /// Sends a message from the agent.
    pub(super) fn send_to_head(&mut self, link: u64, message: ToHead) {
        let delay = self.delay();
        let Some(open) = self.links.get_mut(&link).filter(|open| open.agent_end) else {
            return;
        };
        open.to_head.messages.push_back(message);
        open.to_head.last = open.to_head.last.max(self.now + delay) + 1;
        let at = open.to_head.last;
        self.schedule_at(at, Event::ToHead(link));
    }

    /// Sends a message from the head.
    fn send_to_agent(&mut self, link: u64, message: ToWorker) {
        let delay = self.delay();
        let Some(open) = self.links.get_mut(&link).filter(|open| open.head_end) else {
            return;
        };
        open.to_agent.messages.push_back(message);
        open.to_agent.last = open.to_agent.last.max(self.now + delay) + 1;
        let at = open.to_agent.last;
        self.schedule_at(at, Event::ToAgent(link));
    }

    pub(super) fn send_command(&mut self, link: u64, term: u64, command: WorkerCommand) {
        self.send_to_agent(link, ToWorker::Command { term, command });
    }

    /// Latency: mostly short, and longer when a packet is lost and retransmitted.
    fn delay(&mut self) -> u64 {
        if self.has_fault(50) {
            100 + self.rng.below(600)
        } else {
            1 + self.rng.below(20)
        }
    }

    pub(super) fn receive_at_head(&mut self, link: u64) {
        let Some(open) = self.links.get_mut(&link) else {
            return;
        };
        let (agent, head) = (open.agent, open.head);
        if self.agents[agent].up_blocked_until[head] > self.now {
            self.schedule_in(100, 500, Event::ToHead(link));
            return;
        }
        let now = self.heads[head].clock.monotonic(self.now);
        let Some(message) = open.to_head.messages.pop_front() else {
            return;
        };
        if !open.head_end || !self.heads[head].up {
            return;
        }
        open.last_received = now;
        let node = open.node;
        match message {
            ToHead::Heartbeat(number) => self.ack_heartbeat(link, head, node, number),
            ToHead::Attempts { term, attempts } => open.view.reset(term, attempts),
            ToHead::Condition(condition) => open.condition = condition,
            ToHead::StatusUpdates(reports) if self.heads[head].leading_term.is_some() => {
                let inbox = self.heads[head].inboxes.entry(node).or_default();
                inbox.put(reports);
            }
            // Disk usage and certificates are not simulated.
            ToHead::StatusUpdates(_)
            | ToHead::DiskUsage(_)
            | ToHead::Certificate(_)
            | ToHead::Warnings(_) => {}
        }
    }

    fn ack_heartbeat(&mut self, link: u64, head: usize, node: NodeId, number: u64) {
        let timeouts = self.heads[head].state.policy().timeouts;
        let term = self.heads[head]
            .leading_term
            .filter(|_| !self.heads[head].is_marked_down(node));
        let leader = term.map(|term| LeaderLease {
            term,
            lease_ms: timeouts.lease.0,
        });
        let ack = HeartbeatAck {
            app_idle_timeout: Default::default(),
            time: None,
            number,
            leader,
            heartbeat_ms: timeouts.heartbeat.0,
            idle: Default::default(),
            certificate: Default::default(),
            cluster_version: None,
            heads: Vec::new(),
        };
        self.send_to_agent(link, ToWorker::HeartbeatAck(ack));
    }

    pub(super) fn receive_at_agent(&mut self, link: u64) -> anyhow::Result<()> {
        let Some(open) = self.links.get_mut(&link) else {
            return Ok(());
        };
        let (agent, head) = (open.agent, open.head);
        if self.agents[agent].down_blocked_until[head] > self.now {
            self.schedule_in(100, 500, Event::ToAgent(link));
            return Ok(());
        }
        let Some(message) = open.to_agent.messages.pop_front() else {
            return Ok(());
        };
        if open.agent_end {
            self.trace_event(|| format!("  agent {agent} receives {message:?}"));
            self.handle_message(agent, link, message)?;
        }
        Ok(())
    }

    pub(super) fn connect(&mut self, agent: usize, head: usize) {
        let worker = &self.agents[agent];
        let Some(process) = worker.process.as_ref() else {
            return;
        };
        if process.sessions.contains_key(&head) {
            return;
        }
        let is_blocked =
            worker.up_blocked_until[head].max(worker.down_blocked_until[head]) > self.now;
        if is_blocked || !self.heads[head].up {
            self.schedule_in(100, 900, Event::Connect(agent, head));
            return;
        }
        let node = worker.node;
        self.sequence += 1;
        let (number, info) = (self.sequence, worker.info.clone());
        let mut link = Link::new(agent, head, node, info);
        link.last_received = self.heads[head].clock.monotonic(self.now);
        self.links.insert(number, link);
        self.on_connected(agent, head, number);
        if let Some(previous) = self.heads[head].sessions.insert(node, number) {
            // Messages that are already received may still be handled.
            self.schedule_in(0, 400, Event::CloseHeadEnd(previous));
        }
        self.cover("a session opened");
        self.schedule_in(1, 50, Event::Heartbeat(number));
        self.schedule_in(4_000, 5_000, Event::ResendUpdates(number));
    }

    /// Closes the agent's end.
    pub(super) fn close_agent_end(&mut self, link: u64) {
        let Some(open) = self.links.get_mut(&link).filter(|open| open.agent_end) else {
            return;
        };
        open.agent_end = false;
        let (agent, head) = (open.agent, open.head);
        if let Some(process) = &mut self.agents[agent].process
            && process.sessions.get(&head) == Some(&link)
        {
            process.sessions.remove(&head);
        }
        self.schedule_in(20, 800, Event::Connect(agent, head));
        self.schedule_in(0, 2_000, Event::CloseHeadEnd(link));
        self.remove_closed(link);
    }

    /// Closes the head's end.
    pub(super) fn close_head_end(&mut self, link: u64) {
        let Some(open) = self.links.get_mut(&link).filter(|open| open.head_end) else {
            return;
        };
        open.head_end = false;
        let (head, node) = (open.head, open.node);
        if self.heads[head].sessions.get(&node) == Some(&link) {
            self.heads[head].sessions.remove(&node);
        }
        self.schedule_in(0, 1_000, Event::CloseAgentEnd(link));
        self.remove_closed(link);
    }

    fn remove_closed(&mut self, link: u64) {
        let is_closed = |open: &Link| !open.agent_end && !open.head_end;
        if self.links.get(&link).is_some_and(is_closed) {
            self.links.remove(&link);
        }
    }

    pub(super) fn links_of_head(&self, head: usize) -> Vec<u64> {
        let of = self.links.iter().filter(|(_, link)| link.head == head);
        of.map(|(number, _)| *number).collect()
    }

    pub(super) fn links_of_agent(&self, agent: usize) -> Vec<u64> {
        let of = self.links.iter().filter(|(_, link)| link.agent == agent);
        of.map(|(number, _)| *number).collect()
    }
}
