//! The order in which a pass considers pending tasks.
//!
//! The queue holds only the next job of each equivalence class, so the cost of a pass depends on
//! the number of classes, not of jobs. It has two levels, because a placement lowers the priority
//! of all jobs of its association: the classes of each association, and the associations.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, BinaryHeap};
use alloc::vec::Vec;
use core::cmp::{Ordering, Reverse};
use core::iter::Peekable;

use model::account::UserName;
use model::class::PendingJob;
use model::job::Job;
use model::state::JobIdBitmap;
use model::{JobId, State, TaskId};

use crate::policy::Policy;
use crate::request::Request;

/// The place of a job in the queue; higher goes first.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Rank {
    /// Jobs go before those that they may preempt, which would otherwise take the resources back.
    /// A promoted job that cannot be preempted goes before all.
    tier: usize,
    is_promoted: bool,
    priority: Priority,
    job: Reverse<JobId>,
}

/// Computes ranks.
pub(crate) struct Ranking<'a> {
    state: &'a State,
    /// The priorities of the preemptible queues.
    preemptible: BTreeSet<u8>,
    pub(crate) policy: &'a mut dyn Policy,
}

/// The position of a pass in one class.
pub(crate) struct ClassCursor<'a> {
    pub(crate) job: PendingJob<'a>,
    /// True until the first task is placed, if it goes ahead of its turn.
    pub(crate) is_promoted: bool,
    jobs: &'a JobIdBitmap,
    /// The job with the indices of its remaining requests, once the first was read.
    requests: Option<(&'a Job, Peekable<Indices<'a>>)>,
    /// How many more of them may start.
    placements_left: u32,
}

pub(crate) type Indices<'a> = Box<dyn Iterator<Item = u32> + 'a>;

/// The classes that the pass has yet to consider.
pub(crate) struct PendingQueue<'a> {
    classes: Vec<Option<ClassCursor<'a>>>,
    /// Indices of `classes` by their rank without the priority of the association.
    lanes: Vec<BinaryHeap<(Rank, usize)>>,
    lane_indices: BTreeMap<Lane<'a>, usize>,
    /// Indices of `lanes` by the rank of their first class. A rank may have dropped since.
    heads: BinaryHeap<(Rank, usize)>,
    /// The lane that was popped last, which is not in `heads`.
    open_lane: Option<usize>,
}

/// An association. Its jobs keep their order during a pass.
type Lane<'a> = (&'a UserName, &'a str);

/// A number with a total order.
#[derive(Clone, Copy)]
struct Priority(f64);

impl<'a> Ranking<'a> {
    pub(crate) fn new(state: &'a State, policy: &'a mut dyn Policy) -> Ranking<'a> {
        let preemptible = state.queues().filter(|queue| queue.preemptible);
        Ranking {
            state,
            preemptible: preemptible.map(|queue| queue.priority).collect(),
            policy,
        }
    }

    pub(crate) fn rank(&self, job: PendingJob<'_>, is_promoted: bool) -> Rank {
        self.with_association(self.job_rank(job, is_promoted), job)
    }

    /// The priority of the job's queue, if that may preempt another.
    pub(crate) fn preemption_priority(&self, job: PendingJob<'_>) -> Option<u8> {
        let lowest = self.preemptible.first()?;
        Some(self.state.queue(&job.spec.queue)?.priority).filter(|priority| priority > lowest)
    }

    /// Of how many priorities the job may preempt queues.
    pub(crate) fn tier(&self, job: PendingJob<'_>) -> usize {
        let lower = |priority| self.preemptible.range(..priority).count();
        self.preemption_priority(job).map_or(0, lower)
    }

    fn job_rank(&self, job: PendingJob<'_>, is_promoted: bool) -> Rank {
        let is_preemptible =
            || (self.state.queue(&job.spec.queue)).is_some_and(|it| it.preemptible);
        Rank {
            tier: match is_promoted && !is_preemptible() {
                true => usize::MAX,
                false => self.tier(job),
            },
            is_promoted,
            priority: Priority(match is_promoted {
                true => 0.0,
                false => self.policy.job_priority(job),
            }),
            job: Reverse(job.id),
        }
    }

    fn with_association(&self, mut rank: Rank, job: PendingJob<'_>) -> Rank {
        if !rank.is_promoted {
            rank.priority.0 += self
                .policy
                .association_priority(job.owner, &job.spec.project);
        }
        rank
    }
}

impl<'a> ClassCursor<'a> {
    /// Points to the first job of a class.
    pub(crate) fn new((job, jobs): (PendingJob<'a>, &'a JobIdBitmap)) -> ClassCursor<'a> {
        ClassCursor {
            job,
            is_promoted: false,
            jobs,
            requests: None,
            placements_left: 0,
        }
    }

    /// Returns the next request of the class without consuming it. Moves on to later jobs while
    /// the current one has none.
    pub(crate) fn peek(
        &mut self,
        state: &'a State,
        in_backoff: &'a BTreeSet<TaskId>,
    ) -> Option<Request<'a>> {
        let mut next = self.job.id;
        loop {
            if let Some((job, indices)) = &mut self.requests {
                if let Some(index) = indices.peek().filter(|_| self.placements_left > 0) {
                    return Some(Request::new(job, *index));
                }
                (next, self.is_promoted) = (self.jobs.after(job.id)?, false);
            }
            let job = state.job(next)?;
            self.job = job.into();
            self.placements_left = job.placements_left();
            self.requests = Some((job, request_indices(state, job, in_backoff).peekable()));
        }
    }

    /// Consumes the request that [`ClassCursor::peek`] has returned.
    pub(crate) fn advance(&mut self) {
        self.placements_left = self.placements_left.saturating_sub(1);
        self.skip();
    }

    /// Passes over that request, which leaves its place in the limit of an array to the next one.
    pub(crate) fn skip(&mut self) {
        self.is_promoted = false;
        self.requests
            .as_mut()
            .and_then(|(_, indices)| indices.next());
    }

    /// The current job and all later jobs of its class.
    pub(crate) fn rest(&self) -> impl Iterator<Item = JobId> {
        self.jobs.range(self.job.id..)
    }
}

/// The tasks of a job that may start now; of a gang only the first.
pub(crate) fn request_indices<'a>(
    state: &'a State,
    job: &'a Job,
    in_backoff: &'a BTreeSet<TaskId>,
) -> Indices<'a> {
    if job.is_gang() {
        let mut tasks = state.requeued_tasks_of(job.id);
        let is_ready = !tasks.any(|task| in_backoff.contains(&task));
        return Box::new(is_ready.then_some(0).into_iter());
    }
    let tasks = state.placeable_tasks(job);
    let tasks = tasks.filter(move |task| !in_backoff.contains(task));
    Box::new(tasks.map(|task| task.index))
}

impl<'a> PendingQueue<'a> {
    pub(crate) fn new(classes: Vec<ClassCursor<'a>>, ranking: &Ranking<'_>) -> PendingQueue<'a> {
        let mut queue = PendingQueue {
            classes: Vec::new(),
            lanes: Vec::new(),
            lane_indices: BTreeMap::new(),
            heads: BinaryHeap::new(),
            open_lane: None,
        };
        for class in classes {
            queue.push(class, ranking);
        }
        for lane in 0..queue.lanes.len() {
            queue.push_head(lane, ranking);
        }
        queue
    }

    /// Removes the class whose job goes next. It is dropped unless it is pushed again.
    pub(crate) fn pop(&mut self, ranking: &Ranking<'_>) -> Option<(Rank, ClassCursor<'a>)> {
        if let Some(lane) = self.open_lane.take() {
            self.push_head(lane, ranking);
        }
        loop {
            let (stored, lane) = self.heads.pop()?;
            let rank = self.head_rank(lane, ranking)?;
            if rank >= stored {
                let (_, index) = self.lanes[lane].pop()?;
                self.open_lane = Some(lane);
                return Some((rank, self.classes[index].take()?));
            }
            self.heads.push((rank, lane));
        }
    }

    /// Returns the class that was popped last.
    pub(crate) fn push(&mut self, class: ClassCursor<'a>, ranking: &Ranking<'_>) {
        let lane = *(self
            .lane_indices
            .entry((class.job.owner, &class.job.spec.project)))
        .or_insert_with(|| {
            self.lanes.push(BinaryHeap::new());
            self.lanes.len() - 1
        });
        let rank = ranking.job_rank(class.job, class.is_promoted);
        self.lanes[lane].push((rank, self.classes.len()));
        self.classes.push(Some(class));
    }

    fn push_head(&mut self, lane: usize, ranking: &Ranking<'_>) {
        let rank = self.head_rank(lane, ranking);
        self.heads.extend(rank.map(|rank| (rank, lane)));
    }

    fn head_rank(&self, lane: usize, ranking: &Ranking<'_>) -> Option<Rank> {
        let (rank, index) = self.lanes[lane].peek()?;
        Some(ranking.with_association(*rank, self.classes[*index].as_ref()?.job))
    }
}

impl Ord for Priority {
    fn cmp(&self, other: &Priority) -> Ordering {
        self.0.total_cmp(&other.0)
    }
}

impl PartialOrd for Priority {
    fn partial_cmp(&self, other: &Priority) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Priority {
    fn eq(&self, other: &Priority) -> bool {
        self.cmp(other) == Ordering::Equal
    }
}

impl Eq for Priority {}
