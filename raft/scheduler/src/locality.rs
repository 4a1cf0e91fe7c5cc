//! Lets a task that takes its own sample run on the node that has it. No task waits for that node.

use alloc::collections::{BTreeMap, BTreeSet};

use model::command::Placement;
use model::files::lineage::ResultTasks;
use model::{JobId, NodeId, State};

/// How many pending tasks of its array a task may pass. Each gap is a range in the state.
const LOOKAHEAD_MAX: usize = 256;
/// Classes among which [`consumers`] looks, and the arrays that it returns.
const CLASSES_MAX: usize = 256;
const CONSUMERS_MAX: usize = 16;

/// For some arrays: the node with the sample of each task.
pub type SampleNodes = BTreeMap<JobId, BTreeMap<u32, NodeId>>;

/// The arrays that are next in their classes, and whose tasks take their own samples.
pub fn consumers(state: &State) -> BTreeSet<JobId> {
    let jobs = state
        .first_jobs_of_classes()
        .take(CLASSES_MAX)
        .filter(|job| {
            let mut inputs = job.spec.attachments().lineage().inputs.iter();
            !job.is_gang() && inputs.any(|input| input.tasks == ResultTasks::Own)
        });
    jobs.map(|job| job.id).take(CONSUMERS_MAX).collect()
}

/// Gives each place to a task whose sample is there. New tasks of an array have equal requests.
pub(crate) fn exchange_tasks(placements: &mut [Placement], state: &State, samples: &SampleNodes) {
    for (id, nodes) in samples {
        let Some(job) = state.job(*id) else { continue };
        let is_new = |placement: &Placement| {
            placement.task.job == *id && job.is_eligible(placement.task.index)
        };
        let mut placed = BTreeSet::from_iter(
            placements
                .iter()
                .filter(|one| is_new(one))
                .map(|one| one.task.index),
        );
        for placement in placements.iter_mut().filter(|one| is_new(one)) {
            let is_here = |index: &u32| nodes.get(index) == Some(&placement.node);
            if is_here(&placement.task.index) {
                continue;
            }
            let other = job
                .eligible()
                .take(LOOKAHEAD_MAX)
                .find(|index| is_here(index) && !placed.contains(index));
            if let Some(other) = other {
                placed.remove(&placement.task.index);
                placed.insert(other);
                placement.task.index = other;
            }
        }
    }
}
