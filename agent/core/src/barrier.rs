//! Lets the ranks of a gang start together, and deliver their outputs only if all have succeeded.
//!
//! Each rank repeats its call at every head until one has seen all, so a head needs to store
//! nothing.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Mutex, PoisonError};

use model::jobs::Job;
use model::jobs::assignment::AttemptRef;
use model::{FencingToken, JobId, NodeId, State};
use tokio::sync::watch;

/// The barriers of unfinished jobs.
#[derive(Default)]
pub struct Barriers(Mutex<BTreeMap<(JobId, FencingToken, Point), Barrier>>);

/// Where the ranks wait for each other.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Point {
    /// They have their containers and inputs.
    Start,
    /// Their programs have succeeded. A rank that fails never arrives, and the others are stopped.
    Exit,
    /// They know that all have succeeded. So a node that has failed while its rank waited, and
    /// cannot deliver, keeps the others from doing so.
    Delivery,
}

#[derive(Default)]
struct Barrier {
    arrived: BTreeSet<u32>,
    is_open: watch::Sender<bool>,
}

impl Barriers {
    /// Records that an attempt has reached a point. The receiver is true once it may go on.
    pub fn arrive(
        &self,
        state: &State,
        job: &Job,
        own: AttemptRef,
        point: Point,
    ) -> watch::Receiver<bool> {
        let mut barriers = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        let key = (job.id, own.fencing_token, point);
        if !barriers.contains_key(&key) {
            barriers.retain(|(other, token, _), _| match *other == job.id {
                true => *token == own.fencing_token,
                false => state.job(*other).is_some(),
            });
        }
        let barrier = barriers.entry(key).or_default();
        barrier.arrived.insert(own.attempt.task.index);
        let is_ready = |rank| {
            // A rank that has finished without success has cancelled its job.
            let Some(task) = job.tasks.get(&rank) else {
                return job.cancel.is_none();
            };
            let Some(attempt) = task.attempt() else {
                return false;
            };
            let need_not_call = match point {
                Point::Start => {
                    attempt.started().is_some()
                        || state.is_down(attempt.node) && job.cancel.is_none()
                }
                Point::Exit | Point::Delivery => job.spec.only_waits(rank),
            };
            need_not_call || barrier.arrived.contains(&rank)
        };
        if (0..job.spec.width()).all(is_ready) {
            barrier.is_open.send_replace(true);
        }
        barrier.is_open.subscribe()
    }
}

/// The ranks that only run steps, and so end after the first. Before that one delivers its outputs,
/// their nodes must confirm that they have lost no process for lack of memory.
pub fn ranks_to_ask(job: &Job) -> Vec<(NodeId, AttemptRef)> {
    if !job.spec.fails_on_oom_kill() {
        return Vec::new();
    }
    let tasks = job.tasks.values();
    let waiting = tasks.filter(|task| job.spec.only_waits(task.id.index));
    let placed = waiting.filter_map(|task| {
        let attempt = task.attempt()?;
        let own = AttemptRef {
            attempt: task.id.attempt(attempt.number),
            fencing_token: attempt.fencing_token,
        };
        Some((attempt.node, own))
    });
    placed.collect()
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
        reach(barriers, job, rank, token, Point::Start)
    }

    fn reach(
        barriers: &Barriers,
        job: &Job,
        rank: u32,
        token: u64,
        point: Point,
    ) -> watch::Receiver<bool> {
        let own = AttemptRef {
            attempt: job.id.task_at(rank).attempt(1),
            fencing_token: FencingToken(token),
        };
        barriers.arrive(&upgraded_state(), job, own, point)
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
    fn ranks_deliver_only_when_all_have_succeeded() {
        let barriers = Barriers::default();
        let mut job = gang(&[0, 1, 2]);
        let may_deliver = |job: &Job, rank| *reach(&barriers, job, rank, 1, Point::Exit).borrow();
        for rank in 0..3 {
            arrive(&barriers, &job, rank, 1);
        }
        assert!(!may_deliver(&job, 0) && !may_deliver(&job, 1));
        job.tasks.remove_mut(&2);
        job.cancel = Some(Box::default());
        assert!(!may_deliver(&job, 0), "rank 2 has failed");
        job.cancel = None;
        assert!(may_deliver(&job, 0), "rank 2 has delivered its outputs");
    }

    #[test]
    fn rank_that_is_lost_while_it_waits_lets_no_other_deliver() {
        let (barriers, job) = (Barriers::default(), gang(&[0, 1, 2]));
        let passes = |rank, point| *reach(&barriers, &job, rank, 1, point).borrow();
        assert!(!passes(0, Point::Exit) && !passes(1, Point::Exit) && passes(2, Point::Exit));
        assert!(!passes(2, Point::Delivery));
        assert!(passes(1, Point::Exit) && !passes(1, Point::Delivery));
        assert!(passes(0, Point::Exit) && passes(0, Point::Delivery));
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
