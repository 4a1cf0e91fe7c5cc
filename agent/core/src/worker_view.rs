//! A leader's view of one worker: the attempts that it is known to have, and the commands that are
//! still to be sent.
//!
//! No I/O. The session locks the view from reading the state until the commands are queued.
//! Otherwise an acknowledgement that removes an attempt could be overtaken by a command to run it,
//! made from an older state.

use std::collections::{BTreeMap, BTreeSet};

use model::jobs::assignment::{
    Assignment, AttemptEvent, AttemptRef, ExitReport, StatusUpdate, StopRequest,
};
use model::jobs::attempt::Outcome;
use model::unit::Millis;
use model::{NodeId, State};
use transport::message::WorkerCommand;

/// Maximum assignments or stops per message: the worker syncs its state database once for each.
const COMMANDS_PER_MESSAGE: usize = 512;
/// Maximum bytes of assignments per message, unless it has only one; far below the frame limit.
const BYTES_PER_MESSAGE: usize = 1 << 20;

/// Attempts that a worker is known to have, in one leader's term.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct WorkerView {
    term: u64,
    attempts: BTreeSet<AttemptRef>,
    /// Attempts that it was requested to stop, with the grace period.
    stopping: BTreeMap<AttemptRef, Millis>,
    /// The revisions of the desired states that it was sent.
    revisions: BTreeMap<AttemptRef, u64>,
    /// Prefetched tasks that it was requested to give back.
    recalled: BTreeSet<AttemptRef>,
}

/// Committed status updates of one node, to be acknowledged.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Acks {
    /// Attempts whose start is committed.
    pub running: Vec<AttemptRef>,
    /// Attempts whose exit is committed.
    pub exited: Vec<AttemptRef>,
}

impl WorkerView {
    /// Starts a new term with the attempts that the worker reports.
    pub fn reset(&mut self, term: u64, attempts: Vec<AttemptRef>) {
        *self = WorkerView {
            term,
            attempts: attempts.into_iter().collect(),
            ..WorkerView::default()
        };
    }

    /// True if the worker has reported its attempts in this term. Until then it gets no commands.
    pub fn is_synced(&self, term: u64) -> bool {
        self.term == term
    }

    /// True if the worker has reported its attempts in this term, and none is left.
    pub fn is_idle(&self, term: u64) -> bool {
        self.is_synced(term) && self.attempts.is_empty()
    }

    /// Returns the commands that bring the worker to the committed state, and marks them as sent.
    pub fn pending_commands(
        &mut self,
        term: u64,
        node: NodeId,
        state: &State,
    ) -> Vec<WorkerCommand> {
        if !self.is_synced(term) {
            return Vec::new();
        }
        let mut diff = scheduler::reconcile::reconcile(state, node, &self.attempts);
        self.attempts
            .extend(diff.assign.iter().map(Assignment::attempt_ref));
        diff.stop.retain(|stop| self.needs_sending(stop));
        let stop = diff.stop.chunks(COMMANDS_PER_MESSAGE);
        let stop: Vec<WorkerCommand> = stop
            .map(|chunk| WorkerCommand::Stop(chunk.to_vec()))
            .collect();
        let mut commands = to_messages(diff.assign);
        diff.recall.retain(|attempt| self.recalled.insert(*attempt));
        // Before the stops, which would let the next tasks start.
        commands.extend(
            diff.recall
                .chunks(COMMANDS_PER_MESSAGE)
                .map(|chunk| WorkerCommand::Recall(chunk.to_vec())),
        );
        commands.extend(stop);
        diff.control.retain(|(attempt, desired)| {
            self.revisions.insert(*attempt, desired.revision) != Some(desired.revision)
        });
        let control = diff.control.chunks(COMMANDS_PER_MESSAGE);
        commands.extend(control.map(|chunk| WorkerCommand::Control(chunk.to_vec())));
        commands
    }

    /// Returns an exit for each attempt from before a recovery that the worker does not have. It
    /// may have ended in the lost part of the log, so it is not assigned again.
    pub fn lost_attempts(&self, term: u64, node: NodeId, state: &State) -> Vec<StatusUpdate> {
        if !self.is_synced(term) || state.fence().is_none() {
            return Vec::new();
        }
        let placed = state.tasks_on(node).filter_map(|(_, task)| {
            Some(AttemptRef {
                attempt: task.attempt_id()?,
                fencing_token: task.attempt()?.fencing_token,
            })
        });
        let lost = placed
            .filter(|it| state.predates_recovery(it.fencing_token) && !self.attempts.contains(it));
        let exit = |lost: AttemptRef| StatusUpdate {
            attempt: lost.attempt,
            fencing_token: lost.fencing_token,
            event: AttemptEvent::Exited(ExitReport::without_start(
                state.now(),
                Outcome::NodeFailed,
                "its result was lost in a recovery of the cluster",
            )),
        };
        lost.map(exit).collect()
    }

    /// True if the stop has not been sent yet, or now has a shorter grace period.
    fn needs_sending(&mut self, stop: &StopRequest) -> bool {
        let attempt = AttemptRef {
            attempt: stop.attempt,
            fencing_token: stop.fencing_token,
        };
        let sent = self.stopping.insert(attempt, stop.grace);
        sent.is_none_or(|grace| stop.grace < grace)
    }

    /// Returns the acknowledgements for committed updates, and marks them as sent. An exit is final
    /// even if it was committed too late to count: the worker may remove the attempt.
    pub fn acknowledge(&mut self, term: u64, acks: Acks) -> Vec<WorkerCommand> {
        if !self.is_synced(term) {
            return Vec::new();
        }
        for attempt in &acks.exited {
            self.attempts.remove(attempt);
            self.stopping.remove(attempt);
            self.revisions.remove(attempt);
            self.recalled.remove(attempt);
        }
        let running = (!acks.running.is_empty()).then_some(WorkerCommand::AckRunning(acks.running));
        let exited = (!acks.exited.is_empty()).then_some(WorkerCommand::AckExited(acks.exited));
        running.into_iter().chain(exited).collect()
    }
}

/// Splits assignments into messages within both limits.
fn to_messages(assignments: Vec<Assignment>) -> Vec<WorkerCommand> {
    let mut messages = Vec::new();
    let (mut message, mut bytes) = (Vec::new(), 0);
    for assignment in assignments {
        let access = assignment.staging.as_ref().map(model::format::encode);
        let array = assignment.array.as_ref().map(model::format::encode);
        let encoded = [access, array].into_iter().flatten();
        let size = assignment.spec.heap_bytes() + encoded.map(|part| part.len()).sum::<usize>();
        let full = bytes + size > BYTES_PER_MESSAGE || message.len() >= COMMANDS_PER_MESSAGE;
        if full && !message.is_empty() {
            messages.push(WorkerCommand::Assign(std::mem::take(&mut message)));
            bytes = 0;
        }
        bytes += size;
        message.push(assignment);
    }
    if !message.is_empty() {
        messages.push(WorkerCommand::Assign(message));
    }
    messages
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use model::jobs::array::ArrayTask;
    use model::jobs::gang::GangNode;
    use model::jobs::spec::{JobSpec, Program, VolumeMount};
    use model::{FencingToken, JobId, limits};

    use super::*;

    fn assignment(job: u64, script_bytes: usize) -> Assignment {
        let program = Program::Script {
            text: "#".repeat(script_bytes),
            args: Vec::new(),
        };
        Assignment {
            attempt: JobId(job).task().attempt(1),
            fencing_token: FencingToken(job),
            owner: "alice".into(),
            ids: None,
            spec: Arc::new(JobSpec {
                program,
                ..JobSpec::default()
            }),
            hidden_paths: Vec::new(),
            visible_paths: Vec::new(),
            mounts: Vec::new(),
            staging: None,
            gpus: Vec::new(),
            node: "n1".into(),
            stop_on_lease_expiry: false,
            array: None,
        }
    }

    fn task_of_largest_gang() -> Option<ArrayTask> {
        let host = GangNode {
            name: "x".repeat(limits::NAME_BYTES_MAX),
            address: "x".repeat(limits::ADDR_BYTES_MAX),
            cpu: limits::CPU_MAX,
        };
        Some(ArrayTask {
            hosts: vec![host; limits::GANG_NODES_MAX as usize].into(),
            ..ArrayTask::default()
        })
    }

    #[test]
    fn messages_with_long_host_lists_fit_a_frame() {
        let rank = |job| Assignment {
            array: task_of_largest_gang(),
            ..assignment(job, 10)
        };
        for message in to_messages((1..=12).map(rank).collect()) {
            assert!(model::format::encode(&message).len() < transport::limits::FRAME_MAX);
        }
    }

    /// An operator removed the node while it was down; now it has reconnected.
    #[test]
    fn removed_node_stops_all_its_attempts() {
        let attempt_ref = AttemptRef {
            attempt: JobId(7).task().attempt(1),
            fencing_token: FencingToken(7),
        };
        let mut view = WorkerView::default();
        view.reset(3, vec![attempt_ref]);
        let commands = view.pending_commands(3, NodeId(9), &State::default());
        let [WorkerCommand::Stop(stops)] = &commands[..] else {
            panic!("{commands:?}");
        };
        assert_eq!((stops.len(), stops[0].attempt), (1, attempt_ref.attempt));
        assert!(!view.is_idle(3));
        view.acknowledge(
            3,
            Acks {
                exited: vec![attempt_ref],
                ..Acks::default()
            },
        );
        assert!(view.is_idle(3) && !view.is_idle(4));
    }

    /// A message above the frame limit would close the session, again and again.
    #[test]
    fn messages_with_long_scripts_fit_a_frame() {
        let long = (1..=20).map(|job| assignment(job, 1 << 20)).collect();
        let messages = to_messages(long);
        assert_eq!(messages.len(), 20);
        let largest = messages
            .iter()
            .map(|message| model::format::encode(message).len());
        assert!(largest.max() < Some(transport::limits::FRAME_MAX));
        let short = (1..=1_000).map(|job| assignment(job, 10)).collect();
        assert_eq!(to_messages(short).len(), 2);
        let mixed =
            (1..=20).map(|job| assignment(job, if job % 2 == 0 { 1 << 20 } else { 900_000 }));
        assert_eq!(to_messages(mixed.collect()).len(), 20);
    }

    /// A job above the frame limit would close the session of one node after the other.
    #[test]
    fn largest_job_fits_a_frame() {
        let text = |bytes| "x".repeat(bytes);
        let mut largest = assignment(1, limits::SCRIPT_BYTES_MAX);
        let volume = |at| VolumeMount {
            name: format!("v{at}"),
            read_only: false,
            sub_path: text(limits::PATH_BYTES_MAX),
        };
        let mut spec = JobSpec::clone(&largest.spec);
        spec.name = "large".into();
        spec.resources = model::Resources {
            cpu: limits::CPU_MIN,
            memory: limits::MEMORY_MIN,
            gpus: 0,
            ..Default::default()
        };
        spec.volumes = (0..limits::JOB_VOLUMES_MAX).map(volume).collect();
        let value = limits::EXEC_BYTES_MAX / 32 - 2;
        spec.env = (10..42)
            .map(|at| (format!("V{at}"), text(value - 1)))
            .collect();
        assert_eq!(spec.validate(), Vec::new());
        spec.env[0].1.push_str(&text(1_000));
        assert!(!spec.validate().is_empty());
        let path = || text(limits::PATH_BYTES_MAX);
        let mount = |_| model::jobs::assignment::Mount {
            host_path: path(),
            sub_path: path(),
            mount_path: path(),
            writable: false,
        };
        largest.mounts = (0..limits::JOB_VOLUMES_MAX).map(mount).collect();
        largest.spec = Arc::new(spec);
        largest.array = task_of_largest_gang();
        let bytes = model::format::encode(&WorkerCommand::Assign(vec![largest])).len();
        assert!(bytes < transport::limits::FRAME_MAX, "{bytes} bytes");
    }
}
