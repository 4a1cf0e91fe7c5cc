//! The order in which a pass considers pending tasks.
//!
//! The queue holds only the next job of each equivalence class, so the cost of a pass depends on
//! the number of classes, not of jobs. It has two levels, because a placement lowers the priority
//! of all jobs of its association: the classes of each association, and the associations.

use alloc::boxed::Box;
use alloc::collections::{BTreeSet, BinaryHeap};
use alloc::vec::Vec;
use core::cmp::{Ordering, Reverse};
use core::iter::Peekable;

use model::jobs::Job;
use model::state::JobIdBitmap;
use model::{JobId, Resources, State, TaskId};

use crate::policy::{PendingJob, PriorityPolicy};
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
    policy: Box<dyn PriorityPolicy + 'a>,
    placements: usize,
}

/// The position of a pass in one class.
pub(crate) struct ClassCursor<'a> {
    pub(crate) job: PendingJob<'a>,
    /// True until the first task is placed, if it goes ahead of its turn.
    pub(crate) is_promoted: bool,
    /// All jobs of the class, once a later one was needed.
    jobs: Option<&'a JobIdBitmap>,
    /// The job with the indices of its remaining requests, once the first was read.
    requests: Option<(&'a Job, Peekable<Indices<'a>>)>,
    /// How many more of them may start.
    placements_left: u32,
}

pub(crate) type Indices<'a> = Box<dyn Iterator<Item = u32> + 'a>;

/// The classes that the pass has yet to consider.
pub(crate) struct PendingQueue<'a> {
    classes: Vec<Option<ClassCursor<'a>>>,
    associations: Vec<AssociationQueue>,
    /// Indices of `associations` by the rank of their first class. A rank may have dropped since.
    order: BinaryHeap<(Rank, usize)>,
    /// The association and class that were popped last. The former is not in `order`.
    popped: Option<(usize, usize)>,
    /// No class before this index has the property of [`PendingQueue::has_remaining`].
    scan_position: usize,
}

/// The classes of one user in one project.
struct AssociationQueue {
    /// Indices of classes by their rank without `priority`. This order lasts for the pass.
    classes: BinaryHeap<(Rank, usize)>,
    /// Its part of the priorities, and the number of placements after which it was computed.
    priority: Option<(f64, usize)>,
}

/// A number with a total order.
#[derive(Clone, Copy)]
struct Priority(f64);

impl<'a> Ranking<'a> {
    pub(crate) fn new(state: &'a State, policy: Box<dyn PriorityPolicy + 'a>) -> Ranking<'a> {
        let preemptible = state.queues().filter(|queue| queue.preemptible);
        Ranking {
            state,
            preemptible: preemptible.map(|queue| queue.priority).collect(),
            policy,
            placements: 0,
        }
    }

    pub(crate) fn rank(&self, job: PendingJob<'_>, is_promoted: bool) -> Rank {
        let priority = self.policy.association_priority(job.owner, job.project);
        self.job_rank(job, is_promoted).plus(priority)
    }

    /// Tells the policy of a placement.
    pub(crate) fn record_placement(&mut self, job: &Job, resources: &Resources) {
        self.policy.record_placement(job, resources);
        self.placements += 1;
    }

    /// The priority of the job's queue, if that may preempt another.
    pub(crate) fn preemption_priority(&self, job: PendingJob<'_>) -> Option<u8> {
        let lowest = self.preemptible.first()?;
        Some(self.state.queue(job.queue)?.priority).filter(|priority| priority > lowest)
    }

    /// Of how many priorities the job may preempt queues.
    pub(crate) fn tier(&self, job: PendingJob<'_>) -> usize {
        let lower = |priority| self.preemptible.range(..priority).count();
        self.preemption_priority(job).map_or(0, lower)
    }

    fn job_rank(&self, job: PendingJob<'_>, is_promoted: bool) -> Rank {
        let is_preemptible = || (self.state.queue(job.queue)).is_some_and(|it| it.preemptible);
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
}

impl Rank {
    /// Adds the priority of the job's association.
    fn plus(mut self, priority: f64) -> Rank {
        if !self.is_promoted {
            self.priority.0 += priority;
        }
        self
    }
}

impl<'a> ClassCursor<'a> {
    /// Points to the first job of a class.
    pub(crate) fn new(job: PendingJob<'a>) -> ClassCursor<'a> {
        ClassCursor {
            job,
            is_promoted: false,
            jobs: None,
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
                (next, self.is_promoted) = (self.jobs(state)?.after(self.job.id)?, false);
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
    pub(crate) fn rest(&mut self, state: &'a State) -> impl Iterator<Item = JobId> + use<'a> {
        let (jobs, current) = (self.jobs(state), self.job.id);
        jobs.into_iter().flat_map(move |jobs| jobs.range(current..))
    }

    fn jobs(&mut self, state: &'a State) -> Option<&'a JobIdBitmap> {
        self.jobs = self.jobs.or_else(|| state.jobs_of_class(&self.job.class()));
        self.jobs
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
    /// The classes of each association must be next to each other.
    pub(crate) fn new(classes: Vec<ClassCursor<'a>>, ranking: &Ranking<'_>) -> PendingQueue<'a> {
        let association = |class: &ClassCursor<'a>| (class.job.owner, class.job.project);
        let chunks = classes.chunk_by(|one, other| association(one) == association(other));
        let mut indices = 0..;
        let associations = chunks.map(|chunk| {
            let ranks = (chunk.iter()).map(|class| ranking.job_rank(class.job, class.is_promoted));
            AssociationQueue {
                classes: ranks.zip(&mut indices).collect(),
                priority: None,
            }
        });
        let mut queue = PendingQueue {
            associations: associations.collect(),
            classes: classes.into_iter().map(Some).collect(),
            order: BinaryHeap::new(),
            popped: None,
            scan_position: 0,
        };
        for association in 0..queue.associations.len() {
            queue.push_association(association, ranking);
        }
        queue
    }

    /// True if any class has a property. It must be the same property in each call, and one that a
    /// class cannot gain.
    pub(crate) fn has_remaining(
        &mut self,
        has_property: impl Fn(&ClassCursor<'a>) -> bool,
    ) -> bool {
        let rest = self.classes[self.scan_position..].iter();
        let lacks = |class: &&Option<_>| !class.as_ref().is_some_and(&has_property);
        self.scan_position += rest.take_while(lacks).count();
        self.scan_position < self.classes.len()
    }

    /// Removes the class whose job goes next. It is dropped unless it is put back.
    pub(crate) fn pop(&mut self, ranking: &Ranking<'_>) -> Option<(Rank, ClassCursor<'a>)> {
        if let Some((association, _)) = self.popped.take() {
            self.push_association(association, ranking);
        }
        loop {
            let (stored, association) = self.order.pop()?;
            let rank = self.first_rank(association, ranking)?;
            if rank >= stored {
                let (_, index) = self.associations[association].classes.pop()?;
                self.popped = Some((association, index));
                return Some((rank, self.classes[index].take()?));
            }
            self.order.push((rank, association));
        }
    }

    /// Puts back the class that was popped last, with the rank of its current job.
    pub(crate) fn put_back(&mut self, class: ClassCursor<'a>, ranking: &Ranking<'_>) {
        if let Some((association, index)) = self.popped {
            let rank = ranking.job_rank(class.job, class.is_promoted);
            self.associations[association].classes.push((rank, index));
            self.classes[index] = Some(class);
        }
    }

    fn push_association(&mut self, association: usize, ranking: &Ranking<'_>) {
        let rank = self.first_rank(association, ranking);
        self.order.extend(rank.map(|rank| (rank, association)));
    }

    fn first_rank(&mut self, association: usize, ranking: &Ranking<'_>) -> Option<Rank> {
        let AssociationQueue { classes, priority } = &mut self.associations[association];
        let (rank, index) = *classes.peek()?;
        let job = &self.classes[index].as_ref()?.job;
        priority.take_if(|(_, placements)| *placements != ranking.placements);
        let (priority, _) = priority.get_or_insert_with(|| {
            let priority = ranking.policy.association_priority(job.owner, job.project);
            (priority, ranking.placements)
        });
        Some(rank.plus(*priority))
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
