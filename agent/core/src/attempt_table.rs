//! Table of the node's attempts: stop requests, and status updates for the leader.
//!
//! No I/O and no clock. Everything that is inserted has been persisted before. The tasks that run
//! the attempts receive stop requests and acknowledgements through watch channels.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;
use std::sync::Arc;

use model::AttemptId;
use model::jobs::assignment::{
    Assignment, AttemptEvent, AttemptRef, StatusUpdate, StopCause, StopRequest,
};
use model::jobs::attempt::Usage;
use model::jobs::control::{ControlEvent, DesiredState};
use model::jobs::signal::Signal;
use model::jobs::spec::JobSpec;
use model::unit::Millis;
use model::users::UserName;
use tokio::sync::watch;

use crate::chain::{self, Chains, Position, Turn};
use crate::progress::{AttemptProgress, PersistedAttempt, StopCondition};

/// The attempts of one node.
#[derive(Debug, Default)]
pub struct AttemptTable {
    entries: BTreeMap<AttemptId, Entry>,
    /// Outbox: attempts with a status update, by sequence number.
    outbox: BTreeMap<u64, AttemptId>,
    last_sequence: u64,
    /// Attempts that have had no status update yet.
    starting: BTreeSet<AttemptId>,
    chains: Chains,
    /// The sequence number of the last update of a task that ends a chain.
    chain_end: Option<u64>,
}

#[derive(Debug)]
struct Entry {
    attempt_ref: AttemptRef,
    owner: UserName,
    stop_on_lease_expiry: bool,
    /// Latest status update, with its sequence number.
    report: Option<(u64, StatusUpdate)>,
    stop: watch::Sender<Option<StopCondition>>,
    desired: watch::Sender<Option<DesiredState>>,
    /// Reported whenever there is no start or exit to report.
    control_event: Option<ControlEvent>,
    exit_acked: watch::Sender<bool>,
    removed: watch::Sender<bool>,
    usage: Option<Usage>,
    position: Option<Position>,
}

/// Everything that is needed to run one attempt.
#[derive(Debug)]
pub struct AttemptHandle {
    /// The assignment.
    pub assignment: Arc<Assignment>,
    /// The persisted state.
    pub state: PersistedAttempt,
    /// Current stop request.
    pub stop_request: watch::Receiver<Option<StopCondition>>,
    /// The latest desired state that this process has received.
    pub desired: watch::Receiver<Option<DesiredState>>,
    /// True once the leader has acknowledged the exit.
    pub exit_acked: watch::Receiver<bool>,
    /// For each previous attempt of the same task on this node, true once its container is removed.
    /// This attempt must not start before all are true.
    pub previous_attempts: Vec<watch::Receiver<bool>>,
    /// Set for a prefetched task that is not known to have started.
    pub turn: Option<watch::Receiver<Turn>>,
    /// True if an earlier process has accepted it, and it waits behind no other task.
    pub may_have_begun: bool,
    /// True if an earlier process has accepted it.
    pub is_resumed: bool,
}

impl AttemptTable {
    /// Creates the table from the persisted attempts, and returns a handle for each.
    pub fn resume(
        mut restored: Vec<(Assignment, PersistedAttempt)>,
        lease_valid: bool,
    ) -> (AttemptTable, Vec<AttemptHandle>) {
        let mut table = AttemptTable::default();
        // Chains need this order. Attempts of a task are in it too.
        restored.sort_by_key(|(assignment, _)| (assignment.fencing_token, assignment.attempt));
        let handles = restored.into_iter().filter_map(|(assignment, persisted)| {
            let assignment = Arc::new(assignment);
            let handle = table.insert(assignment, persisted, lease_valid)?;
            Some(AttemptHandle {
                may_have_begun: handle.turn.iter().all(|turn| *turn.borrow() == Turn::Now),
                is_resumed: true,
                ..handle
            })
        });
        let handles = handles.collect();
        // Their job may have been cancelled meanwhile.
        table.recall(&table.attempts());
        (table, handles)
    }

    /// After a reboot, stops the restored attempts that would start another step: files of their
    /// earlier steps may be lost, and their time limit refers to the previous boot.
    pub fn stop_steps_after_reboot(&self, restored: &[AttemptHandle]) {
        for AttemptHandle {
            assignment, state, ..
        } in restored
        {
            if let Some(running) = state.progress.running()
                && running.steps.is_before_main(assignment.spec.main_step())
                && let Some(entry) = self.entries.get(&assignment.attempt)
            {
                entry.request_stop(LEASE_EXPIRED);
            }
        }
    }

    /// True if the attempt is not in the table.
    pub fn is_new(&self, attempt: AttemptId) -> bool {
        !self.entries.contains_key(&attempt)
    }

    /// Adds an attempt; `None` if it is already present. An assignment may arrive late: if the
    /// lease has expired, an attempt that may be requeued is stopped before it starts.
    ///
    /// The leader assigns an attempt only after the previous ones of the task have ended. Any that
    /// is left here is stopped and waited for ([`AttemptHandle::previous_attempts`]).
    pub fn insert(
        &mut self,
        assignment: Arc<Assignment>,
        persisted: PersistedAttempt,
        lease_valid: bool,
    ) -> Option<AttemptHandle> {
        if !self.is_new(assignment.attempt) {
            return None;
        }
        let attempt_ref = assignment.attempt_ref();
        let (stop, stops) = watch::channel(persisted.stop);
        let (desired, desired_receiver) = watch::channel(None);
        let (exit_acked, exit_acked_receiver) = watch::channel(false);
        let task = attempt_ref.attempt.task;
        let siblings = self.entries.range(task.attempt(0)..=task.attempt(u32::MAX));
        let (mut previous_attempts, mut superseded) = (Vec::new(), false);
        for (sibling, entry) in siblings {
            if *sibling < attempt_ref.attempt {
                entry.request_stop(SUPERSEDED);
                previous_attempts.push(entry.removed.subscribe());
            } else {
                superseded = true;
            }
        }
        let position = chain::position(&assignment);
        let turn = position
            .map(|position| self.chains.insert(position))
            .filter(|_| {
                assignment.chain().is_some() && persisted.progress == AttemptProgress::Accepted
            });
        let entry = Entry {
            position,
            attempt_ref,
            owner: assignment.owner.clone(),
            stop_on_lease_expiry: assignment.stop_on_lease_expiry,
            report: None,
            stop,
            desired,
            control_event: None,
            exit_acked,
            removed: watch::Sender::new(false),
            usage: None,
        };
        if superseded {
            entry.request_stop(SUPERSEDED);
        }
        if entry.stop_on_lease_expiry && !lease_valid {
            entry.request_stop(LEASE_EXPIRED);
        }
        self.entries.insert(attempt_ref.attempt, entry);
        self.starting.insert(attempt_ref.attempt);
        if let Some(event) = pending_event(&assignment.spec, &persisted.progress) {
            self.set_update(attempt_ref, event);
        }
        Some(AttemptHandle {
            turn,
            may_have_begun: false,
            is_resumed: false,
            assignment,
            state: persisted,
            stop_request: stops,
            desired: desired_receiver,
            exit_acked: exit_acked_receiver,
            previous_attempts,
        })
    }

    /// Requests that attempts stop.
    pub fn stop(&self, stops: &[StopRequest]) {
        for stop in stops {
            let attempt_ref = AttemptRef {
                attempt: stop.attempt,
                fencing_token: stop.fencing_token,
            };
            let condition = StopCondition {
                cause: stop.cause,
                grace: stop.grace,
                signal: stop.signal,
            };
            self.request_stop(attempt_ref, condition);
        }
    }

    /// Requests that prefetched tasks are given back.
    pub fn recall(&self, attempts: &[AttemptRef]) {
        for position in attempts
            .iter()
            .filter_map(|attempt| self.get(*attempt)?.position)
        {
            self.chains.recall(&position);
        }
    }

    /// True while a prefetched task waits, or the leader does not know that it was given back.
    pub fn has_prefetched(&self) -> bool {
        self.entries.iter().any(|(attempt, entry)| {
            let is_prefetched = entry
                .position
                .is_some_and(|(first, ..)| first != entry.attempt_ref);
            is_prefetched && (self.starting.contains(attempt) || entry.report.is_some())
        })
    }

    /// Lets the next task of the chain start, because nothing of this attempt runs any more.
    pub fn end_turn(&mut self, attempt: AttemptId) {
        if let Some(position) = self.entries.get(&attempt).and_then(|entry| entry.position) {
            self.chains.remove(&position);
        }
    }

    /// A task that was given back can be assigned again under the same id, which acknowledges that.
    /// Returns a receiver that is closed once the old entry is removed.
    pub fn make_room(&self, new: AttemptRef) -> Option<watch::Receiver<bool>> {
        let entry = self
            .entries
            .get(&new.attempt)
            .filter(|entry| entry.attempt_ref < new)?;
        let (_, update) = entry.report.as_ref()?;
        matches!(&update.event, AttemptEvent::Exited(report) if report.is_given_back()).then(|| {
            entry.exit_acked.send_replace(true);
            entry.removed.subscribe()
        })
    }

    /// Requests that one attempt stops.
    pub fn request_stop(&self, attempt_ref: AttemptRef, condition: StopCondition) {
        if let Some(entry) = self.get(attempt_ref) {
            entry.request_stop(condition);
        }
    }

    /// Passes desired states on to their attempts, unless they have newer ones.
    pub fn set_desired(&self, states: &[(AttemptRef, DesiredState)]) {
        for (attempt_ref, new) in states {
            let Some(entry) = self.get(*attempt_ref) else {
                continue;
            };
            entry.desired.send_if_modified(|current| {
                let is_newer = current.is_none_or(|current| current.revision < new.revision);
                if is_newer {
                    *current = Some(*new);
                }
                is_newer
            });
        }
    }

    /// Sets the uncommitted control event of a running attempt. Returns true if it has changed.
    pub fn set_control_event(
        &mut self,
        attempt_ref: AttemptRef,
        event: Option<ControlEvent>,
    ) -> bool {
        let entry = self.entries.get_mut(&attempt_ref.attempt);
        let Some(entry) = entry.filter(|entry| entry.control_event != event) else {
            return false;
        };
        entry.control_event = event;
        let outdated = entry
            .report
            .take_if(|(_, report)| !is_start(report) && !is_exit(report));
        if let Some((sequence, _)) = outdated {
            self.outbox.remove(&sequence);
        }
        self.report_control_event(attempt_ref);
        true
    }

    fn report_control_event(&mut self, attempt_ref: AttemptRef) {
        let entry = self.get(attempt_ref).filter(|entry| entry.report.is_none());
        if let Some(event) = entry.and_then(|entry| entry.control_event.clone()) {
            self.set_update(attempt_ref, AttemptEvent::Control(event));
        }
    }

    /// Stops all attempts that may be requeued, after the lease has expired. Returns how many.
    pub fn stop_on_lease_expiry(&self) -> usize {
        let affected = self
            .entries
            .values()
            .filter(|entry| entry.stop_on_lease_expiry);
        affected
            .inspect(|entry| entry.request_stop(LEASE_EXPIRED))
            .count()
    }

    /// Removes acknowledged starts from the outbox.
    pub fn ack_running(&mut self, attempts: &[AttemptRef]) {
        for attempt in attempts {
            let entry = self.entries.get_mut(&attempt.attempt);
            let Some(entry) = entry.filter(|entry| entry.attempt_ref == *attempt) else {
                continue;
            };
            let acked = entry.report.take_if(|(_, report)| is_start(report));
            if let Some((sequence, _)) = acked {
                self.outbox.remove(&sequence);
                self.report_control_event(*attempt);
            }
        }
    }

    /// Marks exits as acknowledged: the attempts are removed once nothing of them is running.
    pub fn ack_exited(&self, attempts: &[AttemptRef]) {
        for entry in attempts.iter().filter_map(|attempt| self.get(*attempt)) {
            entry.exit_acked.send_replace(true);
        }
    }

    /// Marks the container as removed, which unblocks the task's next attempt.
    pub fn mark_removed(&self, attempt: AttemptId) {
        if let Some(entry) = self.entries.get(&attempt) {
            entry.removed.send_replace(true);
        }
    }

    /// Removes an attempt.
    pub fn remove(&mut self, attempt: AttemptId) {
        let entry = self.entries.remove(&attempt);
        self.starting.remove(&attempt);
        if let Some((sequence, _)) = entry.and_then(|entry| entry.report) {
            self.outbox.remove(&sequence);
        }
    }

    /// Puts an event into the outbox. It replaces the attempt's previous one.
    pub fn set_update(&mut self, attempt_ref: AttemptRef, event: AttemptEvent) {
        if matches!(event, AttemptEvent::Exited(_)) {
            self.end_turn(attempt_ref.attempt);
        }
        let Some(entry) = self.entries.get_mut(&attempt_ref.attempt) else {
            return;
        };
        self.starting.remove(&attempt_ref.attempt);
        self.last_sequence += 1;
        if entry
            .position
            .is_some_and(|at| at.0 != attempt_ref && !self.chains.is_followed(&at))
        {
            self.chain_end = Some(self.last_sequence);
        }
        let report = StatusUpdate {
            attempt: attempt_ref.attempt,
            fencing_token: attempt_ref.fencing_token,
            event,
        };
        // Bounded again: records of an older release may contain texts that heads reject.
        let previous = entry.report.replace((self.last_sequence, report.bounded()));
        if let Some((sequence, _)) = previous {
            self.outbox.remove(&sequence);
        }
        self.outbox.insert(self.last_sequence, attempt_ref.attempt);
    }

    /// The number of attempts that have had no status update yet; 0 until the leader knows that a
    /// chain has ended, because the tasks of other chains cannot use its resources.
    pub fn starting(&self) -> usize {
        if self
            .chain_end
            .is_some_and(|sequence| self.outbox.contains_key(&sequence))
        {
            return 0;
        }
        self.starting.len()
    }

    /// True if a later task of its chain takes the resources of this attempt.
    pub fn is_followed(&self, attempt: AttemptId) -> bool {
        let position = self.entries.get(&attempt).and_then(|entry| entry.position);
        position.is_some_and(|position| self.chains.is_followed(&position))
    }

    /// Stores the latest usage sample of an attempt.
    pub fn set_usage(&mut self, attempt: AttemptId, usage: Usage) {
        if let Some(entry) = self.entries.get_mut(&attempt) {
            entry.usage = Some(usage);
        }
    }

    /// Returns an attempt with its latest usage sample.
    pub fn usage(&self, attempt: AttemptId) -> Option<(AttemptRef, Option<Usage>)> {
        let entry = self.entries.get(&attempt)?;
        Some((entry.attempt_ref, entry.usage))
    }

    /// For each attempt that may be requeued, returns a receiver that is true once its container is
    /// removed.
    pub fn requeued(&self) -> Vec<watch::Receiver<bool>> {
        let affected = self
            .entries
            .values()
            .filter(|entry| entry.stop_on_lease_expiry);
        affected.map(|entry| entry.removed.subscribe()).collect()
    }

    /// Returns the owner of an attempt.
    pub fn owner(&self, attempt: AttemptId) -> Option<&UserName> {
        Some(&self.entries.get(&attempt)?.owner)
    }

    /// Returns all attempts.
    pub fn attempts(&self) -> Vec<AttemptRef> {
        self.entries
            .values()
            .map(|entry| entry.attempt_ref)
            .collect()
    }

    /// Returns the unacknowledged status updates after sequence number `after` (0 for all), oldest
    /// first, and the last sequence number.
    pub fn updates_after(&self, after: u64) -> (Vec<StatusUpdate>, u64) {
        let newer = self
            .outbox
            .range((Bound::Excluded(after), Bound::Unbounded));
        let entries = newer.filter_map(|(_, attempt)| self.entries.get(attempt));
        let reports = entries.filter_map(|entry| Some(entry.report.as_ref()?.1.clone()));
        (reports.collect(), self.last_sequence)
    }

    /// True if the attempt is in the table and has not exited.
    pub fn is_running(&self, attempt: AttemptId) -> bool {
        let exited = |entry: &Entry| {
            entry
                .report
                .as_ref()
                .is_some_and(|(_, report)| is_exit(report))
        };
        self.entries
            .get(&attempt)
            .is_some_and(|entry| !exited(entry))
    }

    fn get(&self, attempt_ref: AttemptRef) -> Option<&Entry> {
        let entry = self.entries.get(&attempt_ref.attempt);
        entry.filter(|entry| entry.attempt_ref == attempt_ref)
    }
}

/// Stops an attempt that may be requeued after the node's lease has expired.
const LEASE_EXPIRED: StopCondition = StopCondition {
    cause: StopCause::LeaseExpired,
    grace: Millis(0),
    signal: Signal::Kill,
};

/// Stops an attempt that has been followed by a later one of the same task.
const SUPERSEDED: StopCondition = StopCondition {
    cause: StopCause::Orphaned,
    grace: Millis(0),
    signal: Signal::Kill,
};

/// True if the container of a previous attempt remains; see [`AttemptHandle::previous_attempts`].
pub fn any_remaining(previous_attempts: &[watch::Receiver<bool>]) -> bool {
    previous_attempts.iter().any(|removed| !*removed.borrow())
}

impl Entry {
    /// The first request sets cause and signal. A later one can only shorten the grace period.
    fn request_stop(&self, new: StopCondition) {
        self.stop.send_if_modified(|current| {
            let stricter = current.is_none_or(|current| new.grace < current.grace);
            if stricter {
                *current = Some(StopCondition {
                    grace: new.grace,
                    ..current.unwrap_or(new)
                });
            }
            stricter
        });
    }
}

/// Returns the event to report for a restored attempt. With published ports it is `None` until the
/// runtime has been asked for them.
fn pending_event(spec: &JobSpec, progress: &AttemptProgress) -> Option<AttemptEvent> {
    match progress {
        AttemptProgress::Accepted => None,
        AttemptProgress::Running(_) if !spec.ports.is_empty() => None,
        AttemptProgress::Running(running) => Some(AttemptEvent::Running(running.started.clone())),
        AttemptProgress::Finished(report) => Some(AttemptEvent::Exited(report.clone())),
    }
}

fn is_start(report: &StatusUpdate) -> bool {
    matches!(
        report.event,
        AttemptEvent::Running(_) | AttemptEvent::PortsBound(..)
    )
}

fn is_exit(report: &StatusUpdate) -> bool {
    match report.event {
        AttemptEvent::Running(_) | AttemptEvent::PortsBound(..) | AttemptEvent::Control(_) => false,
        AttemptEvent::Exited(_) => true,
    }
}
