//! Random arrays, dependencies and automatic sizes.

use std::num::NonZeroU32;
use std::sync::Arc;

use model::Bytes;
use model::jobs::array::ArraySpec;
use model::jobs::dependency::{After, Condition, Dependency, Parent};
use model::jobs::sizing::{AutoMemory, Sizing};
use model::jobs::spec::JobSpec;

use crate::rng::Rng;

/// Returns a small array. All have the same indices, so that they can depend on each other by task.
pub(crate) fn array(rng: &mut Rng) -> Arc<ArraySpec> {
    Arc::new(ArraySpec {
        indices: "1-5:2".parse().unwrap_or_default(),
        only: rng.choose(["", "", "", "3-5:2"]).parse().ok(),
        max_running: NonZeroU32::new(rng.choose([0, 0, 1, 2])),
        max_failures: NonZeroU32::new(rng.choose([0, 0, 0, 1])),
        entries: Vec::new(),
    })
}

/// True if every array can depend on this job by task.
pub(crate) fn is_whole_array(spec: &JobSpec) -> bool {
    spec.array
        .as_ref()
        .is_some_and(|array| array.only.is_none())
}

/// Returns a valid dependency of a job on parents, each with its [`is_whole_array`].
pub(crate) fn dependency(
    rng: &mut Rng,
    spec: &JobSpec,
    parents: &[(Parent, bool)],
) -> Arc<Dependency> {
    let any = rng.chance(20);
    let conditions =
        (0..1 + rng.below(2)).map(|_| match rng.pick(parents).filter(|_| rng.chance(90)) {
            Some((parent, true)) if spec.array.is_some() && !any => {
                Condition::After(parent, After::Corresponding)
            }
            Some((parent, _)) => Condition::After(
                parent,
                rng.choose([After::Ok, After::NotOk, After::Any, After::Start(0)]),
            ),
            None => Condition::Singleton,
        });
    Arc::new(Dependency {
        any,
        conditions: conditions.collect(),
    })
}

/// Makes the memory of a job automatic, if its other options allow that. Needs version 3.
pub(crate) fn add_sizing(rng: &mut Rng, spec: &mut JobSpec) {
    let memory = AutoMemory {
        initial: spec.resources.memory,
        max: Bytes::mebi(4_096),
        is_max_given: true,
        no_rerun: spec.retry.is_none() && !spec.requeue && rng.chance(50),
    };
    let sizing = Sizing {
        memory: Some(memory),
        estimates_time: rng.chance(50),
        ..Sizing::default()
    };
    spec.sizing = spec.needs_fixed_memory().is_none().then(|| sizing.into());
}
