//! A reference model of labels, reservations, gangs and preemption.
//!
//! Checked: a task is placed only on a node with its labels, and not into a reservation; a gang is
//! placed whole and on different nodes, and no part of it runs on alone; an attempt is preempted
//! only by a plan, for a queue with a higher priority or after the deadline of a drain.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use anyhow::{Context, Result, bail, ensure};
use model::jobs::Job;
use model::jobs::attempt::Outcome;
use model::jobs::control::StopReason;
use model::jobs::spec::JobSpec;
use model::scheduling::placement::PlacementSpec;
use model::scheduling::reservation::Reservation;
use model::{AttemptId, ChangeSet, Command, Event, JobId, NodeId, Reply, State, Timestamp};

use crate::rng::Rng;

/// The model.
#[derive(Clone, Default)]
pub(crate) struct PlacementOracle {
    labels: BTreeMap<(NodeId, String), String>,
    reservations: BTreeMap<String, Reservation>,
    drain_deadlines: BTreeMap<NodeId, Option<Timestamp>>,
    /// The attempts that were requested to stop, and whether that is a preemption.
    stops: BTreeMap<AttemptId, bool>,
}

/// Makes some specs exclusive, and some gangs of `width` nodes.
pub(crate) fn add_random_placement(rng: &mut Rng, spec: &mut JobSpec, width: u32, percent: u64) {
    let can_be_gang = spec.array.is_none() && spec.retry.iter().all(|it| it.memory.is_none());
    let placement = PlacementSpec {
        exclusive: rng.chance(percent / 2),
        nodes: (can_be_gang && rng.chance(percent)).then_some(width),
        ..spec.placement().clone()
    };
    spec.placement = (placement != PlacementSpec::default()).then(|| Arc::new(placement));
}

impl PlacementOracle {
    /// Applies one entry.
    pub(crate) fn observe(
        &mut self,
        state: &State,
        command: &Command,
        reply: &Reply,
        changes: &ChangeSet,
    ) -> Result<()> {
        if !matches!(reply, Reply::Rejected(_)) {
            self.record(state, command);
        }
        let mut placed: BTreeMap<JobId, BTreeSet<NodeId>> = BTreeMap::new();
        for event in &changes.events {
            if let Event::AttemptPlaced { attempt, node, .. } = event
                && matches!(command, Command::CommitPlan(_))
            {
                let job = state.job(attempt.task.job).context("the job is missing")?;
                self.check_node(job, *node, state.now())?;
                placed.entry(job.id).or_default().insert(*node);
            }
        }
        for record in &changes.usage_records {
            self.check_outcome(record.attempt, record.result.outcome)?;
        }
        for job in state.jobs() {
            check_gang(job, placed.get(&job.id))?;
            self.check_stops(state, job, command)?;
        }
        Ok(())
    }

    fn record(&mut self, state: &State, command: &Command) {
        match command {
            Command::Audited(audited) => self.record(state, &audited.command),
            Command::LabelNode(label) => {
                for (key, value) in &label.labels {
                    let key = (label.node, key.clone());
                    self.labels.remove(&key);
                    self.labels.extend(value.clone().map(|value| (key, value)));
                }
            }
            Command::PutReservation(new) => {
                self.reservations.insert(new.name.clone(), new.clone());
            }
            Command::RemoveReservation(name) => drop(self.reservations.remove(name)),
            Command::Expire => self.reservations.retain(|_, it| it.ends_at > state.now()),
            Command::ExpireBy(time) => {
                let time = state.now().min(*time);
                self.reservations.retain(|_, it| it.ends_at > time);
            }
            Command::DrainNode(drain) => {
                let deadline = drain.reason.as_ref().and(drain.deadline);
                self.drain_deadlines.insert(drain.node, deadline);
            }
            _ => {}
        }
    }

    fn check_node(&self, job: &Job, node: NodeId, now: Timestamp) -> Result<()> {
        for selector in &job.spec.placement().required {
            let value = self.labels.get(&(node, selector.key.clone()));
            let is_named = |value| selector.values.is_empty() || selector.values.contains(value);
            let matches = value.is_some_and(is_named) != selector.negated;
            ensure!(matches, "node {node} does not match {selector}");
        }
        let end = job.spec.time_limit.map(|limit| now.plus(limit));
        let end = end.map(|end| end.plus(job.spec.grace_period));
        for it in self.reservations.values() {
            let is_apart = it
                .nodes
                .as_ref()
                .is_some_and(|nodes| !nodes.contains(&node))
                || it.access.allows(&job.owner, &job.spec.project)
                || end.is_some_and(|end| end <= it.starts_at)
                || it.ends_at <= now;
            ensure!(is_apart, "job {} runs into reservation {}", job.id, it.name);
        }
        Ok(())
    }

    /// The tasks of a gang have the same attempt numbers, and can share the cause of their end.
    fn check_outcome(&self, id: AttemptId, outcome: Outcome) -> Result<()> {
        let mut of_job = (self.stops.iter()).filter(|(it, _)| it.task.job == id.task.job);
        let is_wrong = outcome == Outcome::Preempted
            && !of_job.any(|(it, preempts)| *preempts && it.number == id.number);
        ensure!(!is_wrong, "nobody has preempted {id}");
        Ok(())
    }

    /// Checks the reason of each new request to stop an attempt.
    fn check_stops(&mut self, state: &State, job: &Job, command: &Command) -> Result<()> {
        for task in job.tasks.values() {
            let Some((id, attempt)) = task.attempt_id().zip(task.attempt()) else {
                continue;
            };
            let Some(stop) = attempt.stop().filter(|_| !self.stops.contains_key(&id)) else {
                continue;
            };
            let preemptions = match command {
                Command::CommitPlan(plan) => plan.preemptions.as_slice(),
                _ => &[],
            };
            let mut requests = preemptions.iter().filter(|it| it.attempt == id);
            let queue = |job: &Job| state.queue(&job.spec.queue);
            let is_allowed = match stop.reason {
                StopReason::Requeue(_) => matches!(command, Command::ControlJobs(_)),
                StopReason::GangRestart => job.spec.placement().nodes.is_some(),
                StopReason::NodeDown => {
                    job.spec.placement().first_node_only && state.is_down(attempt.node)
                }
                StopReason::DrainDeadline => {
                    let deadline = self.drain_deadlines.get(&attempt.node).copied().flatten();
                    deadline.is_some_and(|it| it <= state.now()) && requests.next().is_some()
                }
                StopReason::Preemption => {
                    let own = queue(job).context("the queue is missing")?;
                    let mut queues = requests.filter_map(|it| queue(state.job(it.by?)?));
                    own.preemptible && queues.any(|other| other.priority > own.priority)
                }
            };
            ensure!(is_allowed, "{id} must not be {}", stop.reason);
            let preempts = [StopReason::Preemption, StopReason::DrainDeadline];
            self.stops.insert(id, preempts.contains(&stop.reason));
        }
        Ok(())
    }
}

/// `placed` are the nodes on which this entry has placed tasks of the job.
fn check_gang(job: &Job, placed: Option<&BTreeSet<NodeId>>) -> Result<()> {
    let Some((width, array)) = job.spec.placement().nodes.zip(job.array.as_ref()) else {
        return Ok(());
    };
    if let Some(nodes) = placed.filter(|nodes| nodes.len() != width as usize) {
        bail!("gang {} of {width} is placed on {nodes:?}", job.id);
    }
    let mut on_nodes = job.tasks.values().filter(|task| task.attempt().is_some());
    let lacks_task = job.pending_count() > 0 || !array.unsuccessful.is_empty();
    ensure!(
        !lacks_task || on_nodes.all(|task| job.is_stopping(task)),
        "a part of gang {} runs on alone",
        job.id
    );
    Ok(())
}
