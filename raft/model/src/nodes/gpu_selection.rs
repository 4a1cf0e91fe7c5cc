//! Selects the GPUs of an attempt.

use alloc::vec::Vec;

use super::gpu::Gpu;
use crate::jobs::attempt::Outcome;
use crate::jobs::spec::JobSpec;
use crate::jobs::task::Task;
use crate::{Bytes, NodeId};

/// True if a task of the job finds its GPUs among these.
pub fn are_enough<'a>(gpus: impl Iterator<Item = &'a Gpu>, spec: &JobSpec) -> bool {
    let (filter, count) = (spec.gpu_filter(), spec.gpu_count() as usize);
    gpus.filter(|gpu| filter.accepts(gpu)).take(count).count() == count
}

/// Selects the GPUs of a task on a node; `None` if too few have room. Each comes with the memory
/// that shares have of it. The scheduler and `apply` both use this, so they agree on what is left.
///
/// It prefers those on which the task has not failed, and then the fullest shared one.
pub fn select<'a>(
    gpus: impl Iterator<Item = (&'a Gpu, Bytes)>,
    spec: &JobSpec,
    (node, requeued): (NodeId, Option<&Task>),
) -> Option<Vec<&'a Gpu>> {
    let (filter, count) = (spec.gpu_filter(), spec.gpu_count() as usize);
    let left = |gpu: &Gpu, shared: Bytes| {
        gpu.memory
            .0
            .saturating_sub(shared.0)
            .saturating_sub(gpu.overhead.0)
    };
    let mut found = Vec::from_iter(gpus.filter(|(gpu, shared)| {
        filter.accepts(gpu)
            && (shared.0 == 0
                || spec
                    .gpu_share()
                    .is_some_and(|share| share.0 <= left(gpu, *shared)))
    }));
    found.sort_by_key(|(gpu, shared)| {
        let earlier = requeued.iter().flat_map(|task| &task.finished_attempts);
        let failures = earlier.filter(|result| {
            result.node == node
                && !matches!(result.outcome, Outcome::Requeued | Outcome::Preempted)
                && result
                    .record
                    .iter()
                    .any(|record| record.gpus.contains(&gpu.id))
        });
        (
            failures.count(),
            if shared.0 > 0 {
                left(gpu, *shared)
            } else {
                u64::MAX
            },
        )
    });
    Some(found.get(..count)?.iter().map(|(gpu, _)| *gpu).collect())
}
