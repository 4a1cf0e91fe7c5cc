//! Fault injection (the nemesis), and the recovery at the end of a run.

use anyhow::Result;
use model::cluster::policy::Timeouts;
use model::command::{DrainNode, MarkJobLost};
use model::nodes::NodeStatus;
use model::users::UserName;
use model::{Command, JobRef, Millis};

use super::agents::Agent;
use super::heads::Waiter;
use super::workload::PREEMPTIBLE_QUEUE;
use super::{Event, World};

impl World {
    pub(super) fn inject_fault(&mut self) -> Result<()> {
        if self.healed {
            return Ok(());
        }
        self.schedule_in(100, 1_200, Event::Nemesis);
        if let Some(agent) = self
            .agent_with_rare_attempt()
            .filter(|_| self.rng.chance(50))
        {
            // Long enough for the node to be down.
            for head in 0..self.heads.len() {
                self.block_link(agent, head, true, true, self.now + 20_000);
            }
            return Ok(());
        }
        let (agent, head) = (
            self.rng.index(self.agents.len()),
            self.rng.index(self.heads.len()),
        );
        match self.rng.below(26) {
            0..2 => self.crash_random_head(head),
            2..4 => self.isolate(head),
            4..6 => self.crash_agent(agent),
            6..9 => self.partition_node(agent),
            9..12 => self.partition_from_head(agent, head),
            12..14 => {
                if let Some(link) = self.rng.pick(&self.links_of_agent(agent)) {
                    self.cover("a session broke");
                    self.close_agent_end(link);
                }
            }
            14..16 => {
                self.cover("an engine hung");
                self.agents[agent].engine.hung_until = self.now + 300 + self.rng.below(9_000);
            }
            16 => self.kill_engine(agent),
            17 => self.drain(agent, true),
            18 => self.drain(agent, false),
            19 => self.change_timeouts(),
            20..22 => self.jump(agent, head),
            22 => self.change_members()?,
            23 => {
                self.cover("an engine failed to start containers");
                self.agents[agent].engine.broken_until = self.now + 1_000 + self.rng.below(15_000);
            }
            _ => self.remove_container(agent),
        }
        Ok(())
    }

    /// An agent with a rank of a gang with one program, or with an attempt that is being stopped
    /// for another. Random faults hit those too rarely.
    fn agent_with_rare_attempt(&mut self) -> Option<usize> {
        // Most preemptions must complete.
        let hits_preemption = self.users.has_preemption && self.rng.chance(10);
        let has_one = |agent: &usize| {
            let mut tasks = self.log.state().tasks_on(self.agents[*agent].node);
            tasks.any(|(job, task)| {
                hits_preemption
                    && job.spec.queue == PREEMPTIBLE_QUEUE
                    && task
                        .attempt()
                        .is_some_and(|attempt| attempt.stop().is_some())
                    || job.spec.placement().first_node_only
                        && !job.spec.requeue
                        && job.cancel.is_none()
            })
        };
        let agents = Vec::from_iter((0..self.agents.len()).filter(has_one));
        if agents.is_empty() {
            None
        } else {
            self.rng.pick(&agents)
        }
    }

    /// Makes a wall clock jump by an hour or by seconds, back or ahead, or corrects it.
    fn jump(&mut self, agent: usize, head: usize) {
        let skew = self.rng.choose([-3_600_000, 0, 3_600_000, 4_000, -4_000]);
        if self.rng.chance(70) {
            self.cover(if self.log.leader == Some(head) {
                "the clock of a leader jumped"
            } else {
                "the clock of a follower jumped"
            });
            self.heads[head].clock.skew = skew;
        } else {
            self.cover("the clock of a node jumped");
            self.agents[agent].clock.skew = skew;
        }
    }

    /// Removes a container behind the agent's back.
    fn remove_container(&mut self, agent: usize) {
        let now = self.now;
        if self.agents[agent].lose_container(&mut self.rng, now) {
            self.cover("a container was removed externally");
        }
    }

    fn crash_random_head(&mut self, head: usize) {
        let down = self.heads.iter().filter(|head| !head.up).count();
        if self.heads[head].up && (down == 0 || self.rng.chance(10)) {
            self.crash_head(head);
            self.schedule_in(200, 5_000, Event::HeadUp(head));
        }
    }

    fn isolate(&mut self, head: usize) {
        self.cover(if self.log.leader == Some(head) {
            "a leader was partitioned"
        } else {
            "a follower was partitioned"
        });
        self.heads[head].partitioned_until = self.now + 200 + self.rng.below(6_000);
    }

    /// Partitions a node from all heads, in one or both directions.
    fn partition_node(&mut self, agent: usize) {
        self.cover("a node was partitioned");
        // Gangs and exclusive jobs are too rare to be hit by chance.
        let jobs = self
            .log
            .state()
            .jobs()
            .filter(|job| job.is_gang() || job.spec.placement().exclusive);
        let node = jobs
            .flat_map(|job| job.tasks.values())
            .find_map(|task| Some(task.attempt()?.node));
        let agent = self
            .agents
            .iter()
            .position(|agent| Some(agent.node) == node)
            .unwrap_or(agent);
        let until = self.now + 500 + self.rng.below(16_000);
        let (up, down) =
            self.rng
                .choose([(true, true), (true, true), (true, false), (false, true)]);
        for head in 0..self.heads.len() {
            self.block_link(agent, head, up, down, until);
        }
    }

    fn partition_from_head(&mut self, agent: usize, head: usize) {
        self.cover("a node was partitioned from one head");
        let until = self.now + 500 + self.rng.below(10_000);
        let (up, down) = self
            .rng
            .choose([(true, true), (true, false), (false, true)]);
        self.block_link(agent, head, up, down, until);
    }

    /// Takes from a new leader its session with a node whose lease it must wait out.
    pub(super) fn partition_from_new_leader(&mut self, head: usize) {
        let has_leased_task = |node| {
            let mut tasks = self.log.state().tasks_on(node);
            tasks.any(|(job, _)| job.spec.requeue)
        };
        let agent = self.agents.iter().position(|it| has_leased_task(it.node));
        let Some(agent) = agent.filter(|_| !self.healed && self.rng.chance(25)) else {
            return;
        };
        self.cover("a new leader had no session with a node");
        if let Some(&link) = self.heads[head].sessions.get(&self.agents[agent].node) {
            self.close_head_end(link);
        }
        self.block_link(agent, head, true, true, self.now + 2_000);
    }

    fn block_link(&mut self, agent: usize, head: usize, up: bool, down: bool, until: u64) {
        let agent = &mut self.agents[agent];
        if up {
            agent.up_blocked_until[head] = until;
        }
        if down {
            agent.down_blocked_until[head] = until;
        }
    }

    fn kill_engine(&mut self, agent: usize) {
        let now = self.now;
        let engine = &mut self.agents[agent].engine;
        engine.hung_until = now + 200;
        if engine.crash(now) > 0 {
            self.cover("an engine crashed with its containers");
        }
    }

    fn drain(&mut self, agent: usize, stop: bool) {
        let node = self.agents[agent].node;
        let reason = stop.then(|| "fault injection".into());
        let deadline = self.users.has_preemption && self.rng.chance(70);
        let deadline = deadline.then(|| self.log.state().now().plus(Millis(500)));
        let command = Command::DrainNode(DrainNode {
            node,
            reason,
            deadline,
        });
        self.call(&command, Waiter::None);
    }

    /// Changes the lease duration. Longer leases given before stay valid.
    fn change_timeouts(&mut self) {
        let timeouts = timeouts(self.rng.choose([4_000, 5_000, 7_000]));
        self.cover("the timeouts were changed");
        self.call(&Command::SetTimeouts(timeouts), Waiter::None);
    }

    /// Stops all faults and restarts what is down.
    pub(super) fn heal(&mut self) {
        self.healed = true;
        for head in 0..self.heads.len() {
            self.heads[head].partitioned_until = 0;
            self.heads[head].full_until = 0;
            self.schedule_in(0, 500, Event::HeadUp(head));
        }
        for agent in 0..self.agents.len() {
            self.agents[agent].engine.hung_until = 0;
            self.agents[agent].engine.broken_until = 0;
            for head in 0..self.heads.len() {
                self.block_link(agent, head, true, true, 0);
            }
            self.schedule_in(0, 500, Event::AgentUp(agent));
        }
        self.schedule_in(2_000, 2_000, Event::ResumeNodes);
    }

    /// Marks a job on a down node as lost, as an operator does who has checked that it has ended.
    pub(super) fn mark_job_lost(&mut self) {
        self.schedule_in(500, 4_000, Event::MarkJobLost);
        let state = self.log.state();
        let lost = |agent: &&Agent| {
            let record = state.node(agent.node);
            record.is_some_and(|node| node.status == NodeStatus::Down)
        };
        let lost = self.agents.iter().filter(lost);
        let attempts = lost.flat_map(|agent| {
            let ended = state.tasks_on(agent.node).filter(|(job, task)| {
                let chain = task
                    .prefetched()
                    .iter()
                    .map(|next| next.attempt_ref(job.id).attempt);
                chain
                    .chain(task.attempt_id())
                    .all(|attempt| agent.has_finished(attempt))
            });
            ended.filter_map(|(_, task)| task.attempt_id())
        });
        let tasks: Vec<JobRef> = attempts.map(|attempt| attempt.task.into()).collect();
        let Some(job) = self.rng.pick(&tasks) else {
            return;
        };
        self.cover("an operator marked a job as lost");
        let by = UserName::from("root");
        self.call(&Command::MarkJobLost(MarkJobLost { job, by }), Waiter::None);
    }

    /// Resumes drained nodes until no node is drained.
    pub(super) fn resume_nodes(&mut self) {
        self.schedule_in(500, 1_000, Event::ResumeNodes);
        for agent in 0..self.agents.len() {
            let known = self.log.state().node(self.agents[agent].node);
            if known.is_some_and(|node| node.drain_reason.is_some()) {
                self.drain(agent, false);
            }
        }
    }
}

/// Shortened timeouts for the simulated clusters.
pub(super) fn timeouts(lease: u64) -> Timeouts {
    Timeouts {
        heartbeat: Millis(700),
        suspect_after: Millis(2_500),
        lease: Millis(lease),
        lease_margin: Millis(2_500),
    }
}
