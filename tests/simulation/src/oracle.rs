//! A reference model of jobs and nodes, built from commands and events alone.
//!
//! It does not look at how `apply` decides. It checks that the emitted events are consistent, and
//! compares its own sums with the state. Checked: ids are never reused; a task has one active
//! attempt; attempts are numbered in order; a node's allocated resources are the requests of its
//! active attempts, and fitted its capacity at placement; a finished job allocates nothing; every
//! finished attempt has one accounting record.

mod chains;
mod control;

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context, Result, bail, ensure};
use model::jobs::assignment::AttemptEvent;
use model::jobs::attempt::Outcome;
use model::nodes::NodeStatus;
use model::{
    AttemptId, Bytes, ChangeSet, Command, EntryMeta, Event, FencingToken, JobId, NodeId, Reply,
    Resources, State,
};

/// The model.
#[derive(Clone, Default)]
pub struct Oracle {
    jobs: BTreeMap<JobId, JobModel>,
    /// Finished jobs. Their ids must not be reused.
    finished: BTreeSet<JobId>,
    nodes: BTreeMap<NodeId, NodeModel>,
    removed: BTreeSet<NodeId>,
    records: BTreeSet<AttemptId>,
    suspend_keeps_cpu: bool,
    /// Tasks that were put into chains, and not given back.
    prefetched: BTreeMap<AttemptId, (NodeId, FencingToken)>,
}

#[derive(Clone)]
struct JobModel {
    requested: Resources,
    requeueable: bool,
    exclusive: bool,
    is_gang: bool,
    cancelled: bool,
    /// Unfinished tasks that have been placed.
    tasks: BTreeMap<u32, TaskModel>,
}

#[derive(Clone, Default)]
struct TaskModel {
    finished_attempts: u32,
    active: Option<(NodeId, FencingToken)>,
    started: bool,
    control: control::ControlModel,
    /// Copied from the state; [`crate::retry_oracle`] checks it.
    grown_memory: Option<Bytes>,
    /// The capacity of its node at the placement, which an exclusive task has.
    node_capacity: Resources,
}

#[derive(Clone, Default)]
struct NodeModel {
    /// What it offers.
    capacity: Option<Resources>,
    /// What it offered when it first registered, or was last resumed.
    approved: Option<Resources>,
    ready: bool,
    drained: bool,
}

impl Oracle {
    /// Applies the events of one entry.
    ///
    /// # Errors
    /// The first event that contradicts the earlier ones.
    pub fn observe(
        &mut self,
        at: EntryMeta,
        command: &Command,
        reply: &Reply,
        changes: &ChangeSet,
    ) -> Result<()> {
        let command: &Command = match command {
            Command::Audited(audited) => &audited.command,
            _ => command,
        };
        self.record_capacity(command, reply);
        self.record_requests(command, reply);
        for event in &changes.events {
            if let Event::JobFinished { job, .. } = event {
                self.take_back(command, Some(*job));
            }
            self.event(at, command, event, changes)
                .with_context(|| format!("{event:?}"))?;
        }
        self.take_back(command, None);
        for task in &changes.finished_tasks {
            if let Some(job) = self.jobs.get_mut(&task.id.job) {
                job.tasks.remove(&task.id.index);
            }
        }
        for usage in &changes.usage_records {
            ensure!(
                self.records.insert(usage.attempt),
                "{} has two accounting records",
                usage.attempt
            );
        }
        let ends = |event: &&Event| matches!(event, Event::AttemptFinished { .. });
        let count = changes.events.iter().filter(ends).count();
        ensure!(
            count == changes.usage_records.len(),
            "finished attempts and accounting records do not match"
        );
        let ends = |event: &&Event| matches!(event, Event::JobFinished { .. });
        let count = changes.events.iter().filter(ends).count();
        ensure!(
            count == changes.finished_jobs.len(),
            "finished jobs and their events do not match"
        );
        Ok(())
    }

    /// Records what the events leave out: the capacity that a node registers with.
    fn record_capacity(&mut self, command: &Command, reply: &Reply) {
        if let Reply::Rejected(_) = reply {
            return;
        }
        if let Command::RegisterNode(register) = command {
            let tracked_node = self.nodes.entry(register.node).or_default();
            tracked_node.capacity = register.info.capacity;
            tracked_node.approved = tracked_node.approved.or(register.info.capacity);
        }
        if let Command::DrainNode(drain) = command
            && let Some(node) = self.nodes.get_mut(&drain.node)
            && drain.reason.is_none()
        {
            node.approved = node.capacity;
        }
    }

    fn event(
        &mut self,
        at: EntryMeta,
        command: &Command,
        event: &Event,
        changes: &ChangeSet,
    ) -> Result<()> {
        match event {
            Event::JobsSubmitted { first, count, .. } => self.submitted(command, *first, *count),
            Event::CancelRequested { job, tasks, .. } => {
                self.job_model(*job)?.cancelled |= tasks.is_none();
                Ok(())
            }
            Event::AttemptPlaced { attempt, node, .. } => match command {
                Command::CommitPlan(_) => self.placed(at, *attempt, *node),
                _ => self.took_turn(*attempt, *node),
            },
            Event::AttemptStarted { attempt, node, .. } => self.started(command, *attempt, *node),
            Event::AttemptFinished {
                attempt,
                node,
                requeued,
                ..
            } => {
                self.check_end(command, *attempt, *node)?;
                self.attempt_finished(*attempt, *node, *requeued, changes)
            }
            Event::AttemptIdle { .. } | Event::JobUpdated { .. } => Ok(()),
            Event::AttemptSuspended { attempt, .. } => self.suspended(command, *attempt),
            Event::AttemptResumed { attempt, node, .. } => self.resumed(command, *attempt, *node),
            Event::JobFinished { job, outcome, .. } => self.job_finished(*job, *outcome, changes),
            Event::NodeJoined { node, .. } => self.joined(command, *node),
            Event::NodeStatus { node, status } => {
                self.node_model(*node)?.ready = *status == NodeStatus::Ready;
                Ok(())
            }
            Event::NodeDrain { node, reason } => {
                self.node_model(*node)?.drained = reason.is_some();
                Ok(())
            }
            Event::NodeRemoved { node, .. } => {
                let has_allocations = self.allocated(*node) != Resources::default();
                ensure!(
                    !has_allocations,
                    "a node with allocated resources was removed"
                );
                ensure!(
                    self.nodes.remove(node).is_some(),
                    "the node was already removed"
                );
                self.removed.insert(*node);
                Ok(())
            }
        }
    }

    fn joined(&mut self, command: &Command, node: NodeId) -> Result<()> {
        let unused = !self.nodes.contains_key(&node) && !self.removed.contains(&node);
        ensure!(unused, "the node id was used before");
        let info = if let Command::InitCluster(init) = command {
            &init.head_info
        } else if let Command::RedeemJoinToken(redeem) = command {
            &redeem.info
        } else if let Command::Recover(recover) = command {
            &recover.info
        } else {
            bail!("a node joined without a join command")
        };
        let tracked_node = NodeModel {
            capacity: info.capacity,
            ..NodeModel::default()
        };
        self.nodes.insert(node, tracked_node);
        Ok(())
    }

    fn submitted(&mut self, command: &Command, first: JobId, count: u32) -> Result<()> {
        let Command::SubmitJobs(submit) = command else {
            bail!("jobs were created without a submit command")
        };
        ensure!(
            submit.specs.len() == count as usize,
            "created {count} jobs for another number of specs"
        );
        for (id, spec) in (first.0..).map(JobId).zip(&submit.specs) {
            let unused = !self.finished.contains(&id) && !self.jobs.contains_key(&id);
            ensure!(unused && id.0 > 0, "the job id {id} was used before");
            let tracked = JobModel {
                // All GPUs that are shared here have 16 GiB.
                requested: Resources {
                    gpu_parts: u32::try_from(spec.placement().gpu_share.0 >> 30)? * 1_000 / 16,
                    ..spec.resources
                },
                requeueable: spec.requeue,
                exclusive: spec.placement().exclusive,
                is_gang: spec.placement().nodes.is_some(),
                cancelled: false,
                tasks: BTreeMap::new(),
            };
            self.jobs.insert(id, tracked);
        }
        Ok(())
    }

    fn placed(&mut self, at: EntryMeta, attempt: AttemptId, node: NodeId) -> Result<()> {
        let capacity = self.node_model(node)?.usable();
        let tracked = self.task_model(attempt)?;
        tracked.node_capacity = capacity;
        ensure!(
            tracked.active.is_none(),
            "the task already has an active attempt"
        );
        ensure!(
            attempt.number == tracked.finished_attempts + 1,
            "the attempt is numbered out of order"
        );
        tracked.active = Some((node, FencingToken(at.index.0)));
        tracked.started = false;
        let allocated_now = self.allocated(node);
        let tracked_node = self.node_model(node)?;
        ensure!(
            tracked_node.ready && !tracked_node.drained,
            "placed on a node that is not ready or is drained"
        );
        ensure!(
            capacity.fits(&allocated_now),
            "the node has a capacity of {capacity}, and {allocated_now} are allocated"
        );
        Ok(())
    }

    fn started(&mut self, command: &Command, attempt: AttemptId, node: NodeId) -> Result<()> {
        let tracked = self.task_model(attempt)?;
        let (placed_on, fencing_token) = tracked.active.context("the attempt was not placed")?;
        ensure!(
            placed_on == node,
            "the attempt started on another node than it was placed on"
        );
        let runs = |event: &AttemptEvent| match event {
            AttemptEvent::Running(_) | AttemptEvent::PortsBound(..) => true,
            AttemptEvent::Exited(exit) => exit.start_info.is_some(),
            AttemptEvent::Control(_) => false,
        };
        let reported_by_node = reported(command, node, attempt, fencing_token, runs);
        ensure!(reported_by_node, "the node did not report the start");
        ensure!(
            attempt.number == tracked.finished_attempts + 1,
            "an older attempt started"
        );
        ensure!(!tracked.started, "the attempt started twice");
        tracked.started = true;
        Ok(())
    }

    /// Checks who ended an attempt: a report of its node, an operator, or (only if the job may be
    /// requeued) the failure detector.
    fn check_end(&mut self, command: &Command, attempt: AttemptId, node: NodeId) -> Result<()> {
        let tracked = self.task_model(attempt)?;
        let (_, fencing_token) = tracked.active.context("the attempt was not placed")?;
        let ends = |event: &AttemptEvent| matches!(event, AttemptEvent::Exited(_));
        let node_failed = matches!(command, Command::UpdateNodeStatus(_));
        let marked_lost = matches!(command, Command::MarkJobLost(mark)
            if mark.job.job == attempt.task.job);
        let reported_by_node = reported(command, node, attempt, fencing_token, ends);
        ensure!(
            reported_by_node
                || marked_lost
                || (node_failed && self.job_model(attempt.task.job)?.requeueable),
            "the attempt finished without a report, an operator or a requeueable node failure"
        );
        Ok(())
    }

    fn attempt_finished(
        &mut self,
        attempt: AttemptId,
        node: NodeId,
        requeued: bool,
        changes: &ChangeSet,
    ) -> Result<()> {
        let tracked = self.task_model(attempt)?;
        let (placed_on, fencing_token) = tracked
            .active
            .take()
            .context("the attempt was not active")?;
        ensure!(placed_on == node, "the attempt was placed on {placed_on}");
        tracked.started = false;
        let is_requested = std::mem::take(&mut tracked.control).requeue_requested;
        tracked.finished_attempts += 1;
        ensure!(
            attempt.number == tracked.finished_attempts,
            "the attempt is numbered out of order"
        );
        let usage = changes
            .usage_records
            .iter()
            .find(|usage| usage.attempt == attempt);
        let usage = usage.context("the attempt has no accounting record")?;
        ensure!(
            usage.result.fencing_token == fencing_token && usage.result.node == node,
            "the accounting record is of another attempt"
        );
        let ends = changes
            .finished_jobs
            .iter()
            .any(|finished| finished.id == attempt.task.job);
        let mut finished_tasks = changes.finished_tasks.iter();
        let ends = ends || finished_tasks.any(|finished| finished.id == attempt.task);
        ensure!(ends || requeued, "a task must be requeued or finish");
        let is_cancelled = self.job_model(attempt.task.job)?.cancelled;
        ensure!(!requeued || !is_cancelled, "a cancelled task was requeued");
        // The tasks of a gang are also stopped for each other.
        let is_gang = self.job_model(attempt.task.job)?.is_gang;
        let is_returned = usage.result.started.is_none()
            && ["has pinned", "GPU"]
                .iter()
                .any(|cause| usage.result.message.contains(cause));
        let was_stopped = usage.result.outcome == Outcome::Requeued && !is_gang;
        ensure!(
            !was_stopped || requeued && (is_requested || is_returned),
            "nobody has requeued the task"
        );
        Ok(())
    }

    fn job_finished(&mut self, job: JobId, outcome: Outcome, changes: &ChangeSet) -> Result<()> {
        let tracked = self
            .jobs
            .remove(&job)
            .context("the job was already finished")?;
        self.finished.insert(job);
        ensure!(
            tracked.tasks.values().all(|task| task.active.is_none()),
            "the finished job has an active attempt"
        );
        let record = changes
            .finished_jobs
            .iter()
            .find(|finished| finished.id == job)
            .context("the finished job has no record")?;
        ensure!(
            record.outcome == outcome,
            "the job record has the outcome {:?}",
            record.outcome
        );
        let plain = tracked.tasks.get(&0).filter(|_| record.array.is_none());
        let attempts = plain.map_or(0, |task| task.finished_attempts);
        let omitted = record.attempts.last().and_then(|last| last.omitted());
        ensure!(
            record.attempts.len() == (attempts - omitted.unwrap_or_default().count) as usize,
            "the job record has {} of {attempts} attempts",
            record.attempts.len()
        );
        Ok(())
    }

    fn job_model(&mut self, job: JobId) -> Result<&mut JobModel> {
        self.jobs
            .get_mut(&job)
            .with_context(|| format!("job {job} is not active"))
    }

    fn task_model(&mut self, attempt: AttemptId) -> Result<&mut TaskModel> {
        let tasks = &mut self.job_model(attempt.task.job)?.tasks;
        Ok(tasks.entry(attempt.task.index).or_default())
    }

    fn node_model(&mut self, node: NodeId) -> Result<&mut NodeModel> {
        self.nodes
            .get_mut(&node)
            .with_context(|| format!("node {node} is not in the cluster"))
    }

    fn allocated(&self, node: NodeId) -> Resources {
        let placed_on = |tracked: &&TaskModel| {
            tracked
                .active
                .is_some_and(|(placed_on, _)| placed_on == node)
        };
        let mut sum = Resources::default();
        for job in self.jobs.values() {
            for task in job.tasks.values().filter(placed_on) {
                let mut requested = job.requested;
                requested.memory = task.grown_memory.unwrap_or(requested.memory);
                if job.exclusive {
                    requested.cpu = task.node_capacity.cpu;
                    requested.memory = task.node_capacity.memory;
                }
                sum = sum.plus(&task.control.allocated(requested));
            }
        }
        sum
    }

    /// Records automatic memory, and that of requeued tasks, with which placements must fit.
    ///
    /// # Errors
    /// A running task has grown beyond its node.
    pub fn record_memory(&mut self, state: &State) -> Result<()> {
        for task in state.requeued_tasks() {
            if let Ok(tracked) = self.task_model(task.id.attempt(1)) {
                tracked.grown_memory = task.grown_memory;
            }
        }
        let mut grown_on = Vec::new();
        for job in state.jobs().filter(|job| job.spec.auto_memory().is_some()) {
            let requested = &mut self.job_model(job.id)?.requested.memory;
            let before = std::mem::replace(requested, job.spec.resources.memory);
            for task in job.tasks.values() {
                let Some(attempt) = task.attempt() else {
                    continue;
                };
                let memory = job.resources_of(Some(task)).memory;
                let tracked = &mut self.task_model(task.id.attempt(1))?.grown_memory;
                let had = tracked.replace(memory).unwrap_or(before);
                ensure!(memory >= had, "task {} has lost memory", task.id);
                grown_on.extend((memory > had).then_some(attempt.node));
            }
        }
        for node in grown_on {
            let fits = self.allocated(node).memory <= self.node_model(node)?.usable().memory;
            ensure!(fits, "a task has grown beyond the memory of node {node}");
        }
        Ok(())
    }

    /// Compares the model with the state.
    ///
    /// # Errors
    /// The first difference.
    pub fn compare(&self, state: &State) -> Result<()> {
        ensure!(
            state.jobs().map(|job| &job.id).eq(self.jobs.keys()),
            "the active jobs differ"
        );
        ensure!(
            state.nodes().map(|node| &node.id).eq(self.nodes.keys()),
            "the nodes differ"
        );
        for job in state.jobs() {
            let tracked = self.jobs.get(&job.id).context("the job is unknown")?;
            ensure!(
                job.tasks.keys().eq(tracked.tasks.keys()),
                "the tasks of job {} differ",
                job.id
            );
            for (task, tracked) in job.tasks.values().zip(tracked.tasks.values()) {
                let active = task
                    .attempt()
                    .map(|attempt| (attempt.node, attempt.fencing_token));
                ensure!(
                    active == tracked.active,
                    "task {} has the attempt {active:?}, expected {:?}",
                    task.id,
                    tracked.active
                );
                let started = task
                    .attempt()
                    .is_some_and(|attempt| attempt.started().is_some());
                ensure!(
                    started == tracked.started,
                    "task {} differs in whether it has started",
                    task.id
                );
            }
        }
        for node in self.nodes.keys() {
            let (expected, allocated_now) = (self.allocated(*node), state.allocated(*node));
            ensure!(
                expected == allocated_now,
                "node {node} has {allocated_now} allocated, expected {expected}"
            );
        }
        Ok(())
    }
}

impl NodeModel {
    fn usable(&self) -> Resources {
        let offered = self.capacity.unwrap_or_default();
        self.approved.map_or(offered, |it| it.min(&offered))
    }
}

/// True if the command contains a matching report of this node about exactly this attempt.
fn reported(
    command: &Command,
    node: NodeId,
    attempt: AttemptId,
    fencing_token: FencingToken,
    is_expected: impl Fn(&AttemptEvent) -> bool,
) -> bool {
    let Command::UpdateAttempts(status) = command else {
        return false;
    };
    status.updates.iter().any(|(from, report)| {
        let same = report.attempt == attempt && report.fencing_token == fencing_token;
        *from == node && same && is_expected(&report.event)
    })
}
