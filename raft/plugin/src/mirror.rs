//! What a program knows of the cluster, and the changes that bring it up to date.
//!
//! An update reads each class and share, and the nodes in the journal of changes. It reads only the
//! first job of a class.

use std::collections::{BTreeMap, BTreeSet};

use model::jobs::Job;
use model::nodes::Node;
use model::nodes::allocation::Allocation;
use model::scheduling::class::JobClass;
use model::state::JobIdBitmap;
use model::{NodeId, Resources, State, TaskId, Timestamp};
use scheduler::fair_share::FairShare;

use crate::protocol::{self, Changes, Request};

/// The arguments of a pass.
#[derive(Clone, Copy)]
pub(crate) struct Input<'a> {
    pub(crate) state: &'a State,
    pub(crate) in_backoff: &'a BTreeSet<TaskId>,
    pub(crate) now: Timestamp,
}

/// The records that were sent to one process.
#[derive(Default)]
pub(crate) struct Mirror {
    /// A class keeps its id while it has jobs. Ids are not reused.
    class_ids: BTreeMap<u64, JobClass>,
    last_class_id: u64,
    classes: BTreeMap<u64, protocol::Class>,
    nodes: BTreeMap<u64, protocol::Node>,
    attempts: BTreeMap<NodeId, BTreeMap<String, protocol::Attempt>>,
    attempt_count: usize,
    shares: BTreeMap<String, protocol::Share>,
    /// The revision of [`State::node_changes`] that was read last.
    revision: Option<usize>,
}

impl Mirror {
    /// Returns a request with the time and the changes since the last call.
    pub(crate) fn update(&mut self, input: Input<'_>) -> Request {
        let mut request = Request {
            version: protocol::VERSION,
            now_ms: input.now.0,
            classes: self.update_classes(input),
            shares: replace(&mut self.shares, shares(input)),
            ..Request::default()
        };
        for node in self.changed_nodes(input.state) {
            self.update_node(input.state, node, &mut request);
        }
        self.revision = Some(input.state.node_changes().revision());
        request
    }

    pub(crate) fn class(&self, id: &str) -> Option<&JobClass> {
        self.class_ids.get(&id.parse().ok()?)
    }

    pub(crate) fn node(&self, id: &str) -> Option<NodeId> {
        let id = id.parse().ok()?;
        self.nodes.contains_key(&id).then_some(NodeId(id))
    }

    pub(crate) fn attempt_count(&self) -> usize {
        self.attempt_count
    }

    fn update_classes(&mut self, input: Input<'_>) -> Changes<u64, protocol::Class> {
        let known = std::mem::take(&mut self.class_ids).into_iter();
        let known: BTreeMap<_, _> = known.map(|(id, class)| (class, id)).collect();
        let mut classes = BTreeMap::new();
        for (class, jobs) in input.state.pending_classes() {
            let id = known.get(class).copied().unwrap_or_else(|| {
                self.last_class_id += 1;
                self.last_class_id
            });
            self.class_ids.insert(id, class.clone());
            classes.extend(class_record(input, jobs).map(|record| (id, record)));
        }
        replace(&mut self.classes, classes)
    }

    fn changed_nodes(&self, state: &State) -> BTreeSet<NodeId> {
        match self.revision.and_then(|it| state.node_changes().since(it)) {
            Some(changed) => changed.collect(),
            None => {
                let known = self.attempts.keys().copied();
                known.chain(state.nodes().map(|node| node.id)).collect()
            }
        }
    }

    fn update_node(&mut self, state: &State, id: NodeId, request: &mut Request) {
        let allocations = state.allocations_on(id);
        let attempts = allocations.filter_map(|(task, it)| attempt_record(state, id, task, it));
        let known = self.attempts.entry(id).or_default();
        self.attempt_count -= known.len();
        request.attempts.extend(replace(known, attempts.collect()));
        self.attempt_count += known.len();
        // The node of an attempt is always known.
        let is_relevant = |node: &&Node| node.info.capacity.is_some() || !known.is_empty();
        let node = state.node(id).filter(is_relevant);
        let record = node.map(|node| node_record(state, node));
        let before = match record.clone() {
            Some(record) => self.nodes.insert(id.0, record),
            None => self.nodes.remove(&id.0),
        };
        if record.is_none() && known.is_empty() {
            self.attempts.remove(&id);
        }
        if before != record {
            request.nodes.insert(id.0, record);
        }
    }
}

/// The resources that a program may place on a node.
pub(crate) fn free(state: &State, node: &Node) -> Resources {
    match node.is_schedulable() {
        true => Resources {
            gpus: state.free_gpus(node).map(|_| 1).sum(),
            ..state.available(node)
        },
        false => Resources::default(),
    }
}

/// Replaces a table, and returns the difference.
fn replace<K: Ord + Clone, V: PartialEq + Clone>(
    table: &mut BTreeMap<K, V>,
    new: BTreeMap<K, V>,
) -> Changes<K, V> {
    let removed = table.keys().filter(|key| !new.contains_key(key));
    let changed = new.iter().filter(|(key, it)| table.get(key) != Some(it));
    let changed = changed.map(|(key, record)| (key.clone(), Some(record.clone())));
    let changes = changed.chain(removed.map(|key| (key.clone(), None)));
    let changes = changes.collect();
    *table = new;
    changes
}

fn class_record(input: Input<'_>, jobs: &JobIdBitmap) -> Option<protocol::Class> {
    let job = input.state.job(jobs.first()?)?;
    let (spec, placement) = (&job.spec, job.spec.placement());
    let queue = input.state.queue(&spec.queue);
    Some(protocol::Class {
        owner: job.owner.to_string(),
        project: spec.project.clone(),
        queue: spec.queue.clone(),
        queue_priority: queue.map_or(0, |queue| queue.priority),
        nice: spec.nice,
        resources: spec.resources.into(),
        nodes: spec.width(),
        exclusive: placement.exclusive,
        image: spec.image.clone(),
        gpu_model: spec.gpu_model.clone(),
        constraints: placement.required.iter().map(ToString::to_string).collect(),
        time_limit_ms: spec.time_limit.map(|limit| limit.0),
        jobs: jobs.len(),
        first_job: job.id.0,
        first_job_tasks: startable_tasks(input, job),
        waiting_since_ms: job.aging_since().0,
    })
}

/// How many tasks of a job may start now. A gang counts as one.
fn startable_tasks(input: Input<'_>, job: &Job) -> u64 {
    let requeued = || input.state.requeued_tasks_of(job.id);
    if job.is_gang() {
        return u64::from(!requeued().any(|task| input.in_backoff.contains(&task)));
    }
    let ready = requeued().filter(|task| !input.in_backoff.contains(task));
    let new = match &job.array {
        _ if job.has_too_many_requeued() => 0,
        Some(array) => array.eligible.len(),
        None => u64::from(job.is_eligible(0)),
    };
    (new + ready.count() as u64).min(job.placements_left().into())
}

fn attempt_record(
    state: &State,
    node: NodeId,
    task: TaskId,
    allocation: &Allocation,
) -> Option<(String, protocol::Attempt)> {
    let record = protocol::Attempt {
        owner: state.job(task.job)?.owner.to_string(),
        project: allocation.spec.project.clone(),
        queue: allocation.spec.queue.clone(),
        node: node.to_string(),
        resources: allocation.resources.into(),
        since_ms: allocation.since.0,
        ends_at_ms: allocation.ends_at.map(|time| time.0),
        stopping: allocation.is_stopping,
    };
    Some((task.attempt(allocation.number).to_string(), record))
}

fn node_record(state: &State, node: &Node) -> protocol::Node {
    protocol::Node {
        name: node.name.clone(),
        schedulable: node.is_schedulable(),
        runtime: protocol::runtime_name(node.info.runtime),
        labels: node.labels.clone(),
        gpu_models: state.free_gpus(node).map(|it| it.model.clone()).collect(),
        capacity: node.capacity().into(),
        free: free(state, node).into(),
    }
}

fn shares(Input { state, now, .. }: Input<'_>) -> BTreeMap<String, protocol::Share> {
    // Usage decays all the time. Rounded, it changes in few requests.
    let round = |value: f64| (value * 1e6).round() / 1e6;
    let shares = FairShare::of(state, now);
    let records = shares.active().map(|(project, user)| {
        let standing = shares.standing(user, project);
        let record = protocol::Share {
            share: round(standing.share),
            usage: round(standing.usage),
            factor: round(standing.factor),
        };
        (format!("{project}/{user}"), record)
    });
    records.collect()
}
