//! Lets the ranks of a gang start together.
//!
//! Each rank repeats its call at every head until one has seen all, so a head needs to store
//! nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use model::jobs::Job;
use model::jobs::assignment::AttemptRef;
use model::{FencingToken, JobId, State};
use tokio::sync::watch;

/// The barriers of unfinished jobs.
#[derive(Default)]
pub struct Barriers(Mutex<BTreeMap<(JobId, FencingToken), Barrier>>);

#[derive(Default)]
struct Barrier {
    arrived: BTreeSet<u32>,
    is_open: watch::Sender<bool>,
}

impl Barriers {
    /// Records that an attempt is ready. The receiver is true once it may start.
    pub fn arrive(&self, state: &State, job: &Job, own: AttemptRef) -> watch::Receiver<bool> {
        let mut barriers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (job.id, own.fencing_token);
        if !barriers.contains_key(&key) {
            barriers.retain(|(other, _), _| *other != job.id && state.job(*other).is_some());
        }
        let barrier = barriers.entry(key).or_default();
        barrier.arrived.insert(own.attempt.task.index);
        let is_ready = |rank| match job.tasks.get(&rank) {
            Some(task) => task.attempt().is_some_and(|attempt| {
                barrier.arrived.contains(&rank)
                    || attempt.started().is_some()
                    || state.is_down(attempt.node) && job.cancel.is_none()
            }),
            None => job.cancel.is_none(),
        };
        // Nodes of version 1 do not call.
        if state.meta().version < 2 || (0..job.spec.width()).all(is_ready) {
            barrier.is_open.send_replace(true);
        }
        barrier.is_open.subscribe()
    }
}

#[cfg(test)]
mod tests {
    use model::command::InitCluster;
    use model::jobs::attempt::{Attempt, Phase};
    use model::jobs::spec::JobSpec;
    use model::jobs::task::{Task, TaskState};
    use model::scheduling::placement::PlacementSpec;
    use model::{ClusterId, Command, EntryMeta, LogIndex, NodeId, Timestamp};

    use super::*;

    fn upgraded_state() -> State {
        let init = Command::InitCluster(InitCluster {
            cluster: ClusterId([7; 16]),
            name: "lab".into(),
            head_name: "h1".into(),
            head_key: [1; 32],
            head_info: Default::default(),
            admin: "root".into(),
            admin_password: String::new(),
            timeouts: Default::default(),
        });
        let mut state = State::default();
        for (index, command) in (2..).zip([init, Command::SetClusterVersion(2)]) {
            let (index, time) = (LogIndex(index), Timestamp(index));
            state.apply(EntryMeta { index, time }, command);
        }
        state
    }

    /// A gang of three ranks, of which these are on nodes.
    fn gang(ranks: &[u32]) -> Job {
        let placement = PlacementSpec {
            nodes: Some(3),
            ..PlacementSpec::default()
        };
        let spec = JobSpec {
            placement: Some(placement.into()),
            ..JobSpec::default()
        };
        let mut job = Job {
            spec: spec.into(),
            ..Job::default()
        };
        for rank in ranks {
            let attempt = Attempt {
                number: 1,
                node: NodeId((*rank).into()),
                fencing_token: FencingToken(1),
                placed_at: Timestamp(0),
                eligible_at: Timestamp(0),
                phase: Phase::Assigned,
                ports: Vec::new(),
                control: None,
                gpus: Vec::new(),
                whole_node: None,
                gpu_parts: 0,
                deadline: None,
                chain: None,
            };
            let task = Task {
                id: job.id.task_at(*rank),
                state: TaskState::Placed(attempt),
                finished_attempts: Vec::new(),
                started_at: None,
                grown_memory: None,
                cancel: None,
            };
            job.tasks.insert_mut(*rank, task);
        }
        job
    }

    fn arrive(barriers: &Barriers, job: &Job, rank: u32, token: u64) -> watch::Receiver<bool> {
        let own = AttemptRef {
            attempt: job.id.task_at(rank).attempt(1),
            fencing_token: FencingToken(token),
        };
        barriers.arrive(&upgraded_state(), job, own)
    }

    #[test]
    fn ranks_start_only_when_all_of_one_placement_have_arrived() {
        let (barriers, job) = (Barriers::default(), gang(&[0, 1, 2]));
        let first = arrive(&barriers, &job, 0, 1);
        for rank in [0, 1, 1] {
            let early = arrive(&barriers, &job, rank, 1);
            assert!(
                !*early.borrow(),
                "rank {rank} starts before rank 2 is ready"
            );
        }
        assert!(*arrive(&barriers, &job, 2, 1).borrow() && *first.borrow());
        assert!(!*arrive(&barriers, &job, 2, 2).borrow());
    }

    #[test]
    fn no_rank_starts_after_another_has_failed() {
        let (barriers, mut job) = (Barriers::default(), gang(&[0, 1]));
        job.cancel = Some(Box::default());
        for rank in [0, 1] {
            assert!(!*arrive(&barriers, &job, rank, 1).borrow());
        }
    }
}
