//! The order in which pending jobs are considered: by priority, then first in, first out. The
//! priority of a job is that of its project, minus the job's nice value.
//!
//! The queue holds only the first job of each equivalence class. If it cannot start, the whole
//! class is dropped, so the cost of a pass depends on the number of classes, not of jobs.

use alloc::collections::BinaryHeap;
use alloc::vec::Vec;
use core::cmp::Reverse;

use model::class::JobClass;
use model::state::JobIdBitmap;
use model::{JobId, State};

/// A priority queue with the next job of each class.
pub(crate) struct PriorityQueue<'a>(BinaryHeap<Candidate<'a>>);

/// The next job of a class.
pub(crate) struct Candidate<'a> {
    priority: i32,
    pub(crate) job: JobId,
    class: &'a JobIdBitmap,
}

impl<'a> PriorityQueue<'a> {
    /// Creates a queue with the first job of each class that passes the filter.
    pub(crate) fn new(state: &'a State, filter: impl Fn(&JobClass) -> bool) -> PriorityQueue<'a> {
        let classes = state.pending_classes().filter(|(class, _)| filter(class));
        let candidates = classes.filter_map(|(class, jobs)| {
            // The project of an unfinished job always exists.
            let project = state.project(&class.spec.project);
            let priority = project.map_or(0, |project| project.priority);
            Some(Candidate {
                priority: i32::from(priority) - i32::from(class.spec.nice),
                job: jobs.first()?,
                class: jobs,
            })
        });
        PriorityQueue(candidates.collect::<Vec<_>>().into())
    }

    /// Removes and returns the next job to consider. The rest of its class is dropped unless
    /// [`PriorityQueue::resume`] adds it back.
    pub(crate) fn pop(&mut self) -> Option<Candidate<'a>> {
        self.0.pop()
    }

    /// Adds the next job of the same class.
    pub(crate) fn resume(&mut self, candidate: &Candidate<'a>) {
        if let Some(job) = candidate.class.after(candidate.job) {
            self.0.push(Candidate { job, ..*candidate });
        }
    }
}

impl Candidate<'_> {
    /// The job and all later jobs of its class.
    pub(crate) fn rest(&self) -> impl Iterator<Item = JobId> {
        self.class.range(self.job..)
    }

    fn rank(&self) -> (i32, Reverse<JobId>) {
        (self.priority, Reverse(self.job))
    }
}

impl Ord for Candidate<'_> {
    fn cmp(&self, other: &Self) -> core::cmp::Ordering {
        self.rank().cmp(&other.rank())
    }
}

impl PartialOrd for Candidate<'_> {
    fn partial_cmp(&self, other: &Self) -> Option<core::cmp::Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Candidate<'_> {
    fn eq(&self, other: &Self) -> bool {
        self.rank() == other.rank()
    }
}

impl Eq for Candidate<'_> {}
