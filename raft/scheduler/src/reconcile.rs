//! Reconciles a node: compares the attempts that the state assigns to it with those that it has.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;
use model::jobs::array::ArrayTask;

use model::jobs::Job;
use model::jobs::assignment::{Assignment, AttemptRef, Mount, StopCause, StopRequest};
use model::jobs::control::DesiredState;
use model::jobs::signal::Signal;
use model::jobs::spec::JobSpec;
use model::unit::Millis;
use model::{NodeId, State};

use crate::volume_paths::VolumePaths;

/// Actions that a node must take.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct NodeActions {
    /// Attempts to start.
    pub assign: Vec<Assignment>,
    /// Attempts to stop.
    pub stop: Vec<StopRequest>,
    /// Attempts that were changed since their placement.
    pub control: Vec<(AttemptRef, DesiredState)>,
    /// Prefetched tasks to give back, unless they have started.
    pub recall: Vec<AttemptRef>,
}

/// Returns the actions that bring a node to its desired state. Both sides are ordered by id, so
/// they are merged in one pass.
pub fn reconcile(state: &State, node: NodeId, running: &BTreeSet<AttemptRef>) -> NodeActions {
    let mut actions = NodeActions::default();
    // The tasks of an array share one copy of its spec.
    let mut specs = BTreeMap::new();
    let mut prefetched = BTreeSet::new();
    let mut may_continue = BTreeMap::new();
    let known = running;
    let mut running = running.iter().peekable();
    for (job, task) in state.tasks_on(node) {
        let Some(attempt) = task.attempt() else {
            continue;
        };
        let expected = AttemptRef {
            attempt: task.id.attempt(attempt.number),
            fencing_token: attempt.fencing_token,
        };
        while let Some(orphan) = running.next_if(|orphan| **orphan < expected) {
            actions.stop.push(stop_orphan(orphan));
        }
        let chain = attempt.chain.as_ref().map(|chain| chain.first);
        for next in task.prefetched() {
            let next_ref = next.attempt_ref(job.id);
            prefetched.insert(next_ref);
            if !known.contains(&next_ref) && !state.predates_recovery(next.fencing_token) {
                let spec = specs.entry(job.id).or_insert_with(|| job.spec.for_task());
                actions.assign.push(assignment(
                    state,
                    job,
                    node,
                    Arc::clone(spec),
                    next_ref,
                    chain,
                ));
            }
            let check = || crate::prefetch::may_continue(state, job, node, state.now());
            if next.cancel.is_some()
                || !attempt.may_be_followed()
                || !*may_continue.entry(job.id).or_insert_with(check)
            {
                actions.recall.push(next_ref);
            }
        }
        if running.next_if_eq(&&expected).is_none() {
            if state.predates_recovery(attempt.fencing_token) {
                continue;
            }
            let spec = specs.entry(job.id).or_insert_with(|| job.spec.for_task());
            let mut spec = Arc::clone(spec);
            let resources = model::Resources {
                gpu_parts: spec.resources.gpu_parts,
                ..job.resources_of(Some(task))
            };
            if resources != spec.resources {
                let spec = Arc::make_mut(&mut spec);
                // The node would reject a maximum for retries below the memory of a whole node.
                (spec.resources, spec.retry) = (resources, None);
            }
            actions.assign.push(Assignment {
                gpus: attempt.gpus.clone(),
                ..assignment(state, job, node, spec, expected, chain)
            });
        }
        let desired = attempt.desired_state(&job.spec);
        actions
            .control
            .extend(desired.map(|desired| (expected, desired)));
        let stop_grace = attempt.stop().map(|_| job.spec.stop_grace_period());
        let stop = match job.cancel_of(task) {
            Some(cancel) => {
                let grace = stop_grace
                    .into_iter()
                    .fold(job.grace_period(cancel), Millis::min);
                Some((StopCause::Cancel, grace, cancel.signal))
            }
            None => stop_grace.map(|grace| (StopCause::Requeue, grace, Signal::Term)),
        };
        if let Some((cause, mut grace, signal)) = stop {
            // At its time limit, such a rank stays until the program has ended (ADR 56).
            let first = job.tasks.get(&0).and_then(|first| first.attempt());
            if job.spec.only_waits(task.id.index) && attempt.is_timed_out() && first.is_none() {
                grace = Millis(0);
            }
            actions.stop.push(StopRequest {
                attempt: expected.attempt,
                fencing_token: expected.fencing_token,
                cause,
                grace,
                signal,
            });
        }
    }
    actions.stop.extend(running.map(stop_orphan));
    actions.stop.retain(|stop| {
        !prefetched.contains(&AttemptRef {
            attempt: stop.attempt,
            fencing_token: stop.fencing_token,
        })
    });
    // A node must learn of the tasks of a chain in their order.
    actions
        .assign
        .sort_by_key(|new| new.chain().map(|_| (new.fencing_token, new.attempt)));
    actions
}

/// Stops an attempt that is not in the state.
fn stop_orphan(running: &AttemptRef) -> StopRequest {
    StopRequest {
        attempt: running.attempt,
        fencing_token: running.fencing_token,
        cause: StopCause::Orphaned,
        grace: Millis(0),
        signal: Signal::Kill,
    }
}

/// Builds the self-contained assignment of one attempt.
fn assignment(
    state: &State,
    job: &Job,
    node: NodeId,
    spec: Arc<JobSpec>,
    placed: AttemptRef,
    chain: Option<AttemptRef>,
) -> Assignment {
    let spec = if spec.only_waits(placed.attempt.task.index) {
        Arc::new(spec.for_waiting_task())
    } else {
        spec
    };
    let owner = state.user(&job.owner.0);
    let mounts = job.spec.volumes.iter().filter_map(|mount| {
        let volume = state.volume(&mount.name)?;
        Some(Mount {
            // If the account has lost its user id since, the node will not find this directory.
            host_path: volume
                .host_path_for(owner?, &job.spec.project)
                .unwrap_or_else(|| volume.host_path.clone()),
            sub_path: mount.sub_path.clone(),
            mount_path: volume.mount_path.clone(),
            // Root in the container could otherwise write to the volume as root.
            writable: volume.writable && !mount.read_only && !job.spec.run_as_root,
        })
    });
    let paths = VolumePaths::of(state, job);
    Assignment {
        attempt: placed.attempt,
        fencing_token: placed.fencing_token,
        node: state
            .node(node)
            .map(|it| it.name.clone())
            .unwrap_or_default(),
        owner: job.owner.clone(),
        ids: owner.and_then(|user| user.ids.clone()),
        spec,
        mounts: mounts.collect(),
        hidden_paths: paths.hidden,
        visible_paths: paths.visible,
        staging: state
            .staging_access(job, placed.attempt.task, node)
            .map(Box::new),
        stop_on_lease_expiry: job.spec.requeue,
        array: (job.spec.array.as_ref().zip(job.array.as_ref())).map(|(spec, array)| ArrayTask {
            chain: chain.filter(|first| *first != placed),
            ..spec.task(placed.attempt.task.index, array)
        }),
        gpus: Vec::new(),
    }
}
