//! The tasks of a leader: production decisions, run one at a time.

use agent_core::{node_lifecycle, status_updates};
use model::command::{UpdateAttempts, UpdateNodeStatus};
use model::jobs::assignment::StatusUpdate;
use model::{Command, NodeId, Reply, limits};

use super::heads::Waiter;
use super::{Event, World};

/// A periodic task of a leader.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) enum LeaderTask {
    Schedule,
    Dispatch,
    CommitUpdates,
    RegisterNodes,
    UpdateNodeStatus,
    ClearPreviousLeases,
}

impl LeaderTask {
    pub(super) const ALL: [LeaderTask; 6] = [
        LeaderTask::Schedule,
        LeaderTask::Dispatch,
        LeaderTask::CommitUpdates,
        LeaderTask::RegisterNodes,
        LeaderTask::UpdateNodeStatus,
        LeaderTask::ClearPreviousLeases,
    ];
}

impl World {
    pub(super) fn run_task(
        &mut self,
        head: usize,
        term: u64,
        task: LeaderTask,
    ) -> anyhow::Result<()> {
        if !self.heads[head].up || self.heads[head].leading_term != Some(term) {
            return Ok(());
        }
        self.schedule_in(20, 200, Event::RunTask(head, term, task));
        if self.heads[head].pending_tasks.contains(&task) {
            return Ok(());
        }
        match task {
            LeaderTask::Schedule => self.place(head, term)?,
            LeaderTask::Dispatch => self.dispatch(head, term)?,
            LeaderTask::CommitUpdates => self.commit_updates(head, term),
            LeaderTask::RegisterNodes => self.register(head, term),
            LeaderTask::UpdateNodeStatus => self.update_node_status(head, term),
            LeaderTask::ClearPreviousLeases => self.clear_previous_leases(head, term),
        }
        Ok(())
    }

    fn propose_task(&mut self, head: usize, term: u64, task: LeaderTask, command: &Command) {
        self.heads[head].pending_tasks.push(task);
        self.propose(head, term, command, Waiter::Task(head, term, task));
    }

    pub(super) fn on_task_reply(
        &mut self,
        head: usize,
        term: u64,
        task: LeaderTask,
        reply: Option<&Reply>,
    ) {
        if self.heads[head].leading_term != Some(term) {
            return;
        }
        self.heads[head]
            .pending_tasks
            .retain(|pending| *pending != task);
        if task == LeaderTask::UpdateNodeStatus && reply.is_some() {
            self.heads[head].pending_status.clear();
        }
        let batch = std::mem::take(&mut self.heads[head].pending_updates);
        if task != LeaderTask::CommitUpdates {
            self.heads[head].pending_updates = batch;
        } else if reply == Some(&Reply::Done) {
            self.acknowledge(head, term, &batch);
        }
    }

    fn place(&mut self, head: usize, term: u64) -> anyhow::Result<()> {
        let leader = &mut self.heads[head];
        let now = leader.clock.monotonic(self.now);
        let wall = leader.clock.wall(self.now);
        let in_backoff = leader.retries.in_backoff(&leader.state, now, wall);
        let mut plan = leader
            .scheduler
            .plan(&leader.state, &in_backoff, leader.state.now());
        let fresh = || scheduler::plan(&leader.state, &in_backoff, leader.state.now());
        anyhow::ensure!(
            plan.is_empty() || plan == fresh(),
            "a new scheduler does not make the plan {plan:?}"
        );
        plan.prefetches = scheduler::prefetch::plan(&leader.state, leader.state.now());
        // Sometimes retries a task on the node where it failed, as in a cluster with no other node.
        for placement in &mut plan.placements {
            let task = leader.state.task(placement.task);
            let last = task.and_then(|(_, task)| task.finished_attempts.last());
            if let Some(last) = last.filter(|_| self.rng.chance(30)) {
                placement.node = last.node;
            }
        }
        if !plan.is_empty() {
            self.propose_task(head, term, LeaderTask::Schedule, &Command::CommitPlan(plan));
        }
        Ok(())
    }

    fn dispatch(&mut self, head: usize, term: u64) -> anyhow::Result<()> {
        let sessions: Vec<(NodeId, u64)> = self.sessions(head);
        for (node, link) in sessions {
            if self.heads[head].is_marked_down(node) {
                continue;
            }
            let state = self.heads[head].state.clone();
            let Some(link_now) = self.links.get_mut(&link) else {
                continue;
            };
            let commands = link_now.view.pending_commands(term, node, &state);
            for command in commands {
                self.check_committed(node, &command)?;
                self.send_command(link, term, command);
            }
        }
        Ok(())
    }

    pub(super) fn sessions(&self, head: usize) -> Vec<(NodeId, u64)> {
        let sessions = self.heads[head].sessions.iter();
        sessions.map(|(node, link)| (*node, *link)).collect()
    }

    fn commit_updates(&mut self, head: usize, term: u64) {
        let mut batch: Vec<(NodeId, StatusUpdate)> = Vec::new();
        for (node, inbox) in &mut self.heads[head].inboxes {
            let reports = inbox.take(limits::STATUS_UPDATES_MAX - batch.len(), usize::MAX);
            batch.extend(reports.into_iter().map(|report| (*node, report)));
            if self.rng.chance(30) {
                break;
            }
        }
        let (new_updates, applied) = status_updates::split(&self.heads[head].state, batch);
        self.acknowledge(head, term, &applied);
        if new_updates.is_empty() {
            return;
        }
        self.heads[head].pending_updates.clone_from(&new_updates);
        let command = Command::UpdateAttempts(UpdateAttempts {
            updates: new_updates,
        });
        self.propose_task(head, term, LeaderTask::CommitUpdates, &command);
    }

    fn acknowledge(&mut self, head: usize, term: u64, batch: &[(NodeId, StatusUpdate)]) {
        for (node, committed) in status_updates::acks_by_node(batch) {
            let Some(link) = self.heads[head].sessions.get(&node).copied() else {
                continue;
            };
            let Some(link_now) = self.links.get_mut(&link) else {
                continue;
            };
            for command in link_now.view.acknowledge(term, committed) {
                self.send_command(link, term, command);
            }
        }
    }

    fn register(&mut self, head: usize, term: u64) {
        let now = self.heads[head].clock.monotonic(self.now);
        let suspect_after = self.heads[head].state.policy().timeouts.suspect_after;
        for (node, link) in self.sessions(head) {
            let Some(link) = self.links.get(&link) else {
                continue;
            };
            let alive = now.0.saturating_sub(link.last_received.0) < suspect_after.0;
            let state = &self.heads[head].state;
            let Some(node_record) = state.node(node) else {
                continue;
            };
            let change = node_lifecycle::node_changes(
                state,
                node_record,
                &link.info,
                link.condition.as_deref(),
            )
            .next();
            if alive
                && link.view.is_synced(term)
                && let Some(command) = change
            {
                self.propose_task(head, term, LeaderTask::RegisterNodes, &command);
                return;
            }
        }
    }

    fn update_node_status(&mut self, head: usize, term: u64) {
        if !self.heads[head].pending_status.is_empty() {
            // The outcome of the proposal is unknown: propose the same again.
            let nodes = self.heads[head].pending_status.clone();
            let command = Command::UpdateNodeStatus(UpdateNodeStatus { nodes });
            self.propose_task(head, term, LeaderTask::UpdateNodeStatus, &command);
            return;
        }
        for (node, link) in self.sessions(head) {
            if let Some(link) = self.links.get(&link) {
                self.heads[head]
                    .failure_detector
                    .record_heartbeat(node, link.last_received);
            }
        }
        let leader = &mut self.heads[head];
        let now = leader.clock.monotonic(self.now);
        let due = leader.failure_detector.overdue(&leader.state, now);
        if !due.is_empty() {
            // No heartbeat arrives between this check and the proposal, so the statuses stay due.
            self.heads[head].pending_status.clone_from(&due);
            let command = Command::UpdateNodeStatus(UpdateNodeStatus { nodes: due });
            self.propose_task(head, term, LeaderTask::UpdateNodeStatus, &command);
        }
    }

    /// Clears the leases given under previous timeouts, once they have expired.
    fn clear_previous_leases(&mut self, head: usize, term: u64) {
        let leader = &mut self.heads[head];
        let now = leader.clock.monotonic(self.now);
        if let Some(expired) = leader.failure_detector.expired_leases(&leader.state, now) {
            self.cover("previous leases expired");
            let command = Command::ClearPreviousLeases(expired);
            self.propose_task(head, term, LeaderTask::ClearPreviousLeases, &command);
        }
    }
}
